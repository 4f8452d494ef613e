//! Delta debugging: removes steps, and then fields, while a walk still fails.

use super::grammar::{Grammar, Step};

/// Each replay starts two servers.
const REPLAYS_MAX: usize = 200;

/// Returns the failure of the shortest walk that was found. `None` if `steps` don't fail.
pub fn minimize<F>(mut steps: Vec<Step>, replay: impl Fn(&[Step]) -> Option<F>) -> Option<F> {
    let mut failure = replay(&steps)?;
    let mut replays = 0..REPLAYS_MAX;
    let mut keep_if_failing = |steps: &mut Vec<Step>, candidate: Vec<Step>| {
        if let Some(shorter) = replays.next().and_then(|_| replay(&candidate)) {
            (*steps, failure) = (candidate, shorter);
        }
    };
    let mut size = steps.len();
    while size > 1 {
        size = size.div_ceil(2);
        // The last step has the difference.
        for end in (1..steps.len()).rev().step_by(size) {
            let candidate = [&steps[..end.saturating_sub(size)], &steps[end..]].concat();
            keep_if_failing(&mut steps, candidate);
        }
    }
    for (at, step) in steps.clone().into_iter().enumerate() {
        let Step::Send(request) = step else { continue };
        for field in request.body.keys() {
            let mut candidate = steps.clone();
            if let Step::Send(request) = &mut candidate[at] {
                request.body.remove(field);
            }
            keep_if_failing(&mut steps, candidate);
        }
    }
    Some(failure)
}

#[test]
fn only_the_steps_and_fields_of_a_failure_remain() {
    let steps = |rule, count| Grammar::parse(rule).generate(1, count);
    let noise = steps("1 root GET other", 100);
    let walk = [noise.clone(), steps(r#"1 root POST a {"cause":1,"other":2}"#, 1), noise, steps("1 root GET a", 1)].concat();
    let replay = |steps: &[Step]| {
        let lines = steps.iter().filter_map(|step| if let Step::Send(request) = step { Some(format!("{request};")) } else { None });
        Some(lines.collect::<String>()).filter(|text| text.contains("cause"))
    };
    assert_eq!(minimize(walk, replay).unwrap(), r#"root POST a {"cause":1};root GET a;"#);
}
