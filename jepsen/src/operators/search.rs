//! Evaluates many runs: the ordered pairs of actions that they have covered, and the shortest script that still fails.

use std::collections::BTreeSet;

use super::script::{Action, STEPS};

/// Start of the line in which a run lists the actions that took effect, in order.
pub const ACTIONS_LINE: &str = "  actions:";

/// Ordered pairs of actions: the first took effect before the second, in one run.
#[derive(Default)]
pub struct Coverage(BTreeSet<(String, String)>);

impl Coverage {
    /// Adds the pairs in the output of a run.
    pub fn add(&mut self, output: &str) {
        let actions: Vec<&str> =
            output.lines().filter_map(|line| line.strip_prefix(ACTIONS_LINE)).flat_map(str::split_whitespace).collect();
        for (at, first) in actions.iter().enumerate() {
            self.0.extend(actions[at + 1..].iter().map(|second| ((*first).to_owned(), (*second).to_owned())));
        }
    }

    /// Returns the number of covered pairs, with the first ones that are missing.
    pub fn summary(&self) -> String {
        let names = || Action::ALL.iter().map(|(action, _)| format!("{action:?}"));
        let pairs = names().flat_map(|first| names().map(move |second| (first.clone(), second)));
        let (covered, missing): (Vec<_>, Vec<_>) = pairs.partition(|pair| self.0.contains(pair));
        let missing: Vec<String> = missing.iter().take(30).map(|(first, second)| format!("{first}>{second}")).collect();
        let missing = if missing.is_empty() { String::new() } else { format!(", not {} …", missing.join(" ")) };
        format!("{} of {} ordered pairs of actions covered{missing}", covered.len(), Action::ALL.len().pow(2))
    }
}

/// Returns the broken promises in the output of a run.
pub fn broken_promises(output: &str) -> impl Iterator<Item = &str> {
    let failures = output.lines().filter_map(|line| line.strip_prefix("  ")).filter(|line| !line.starts_with([' ', '\t']));
    let failures = failures.filter(|line| !line.starts_with(ACTIONS_LINE.trim()));
    failures.map(|line| line.match_indices(": ").nth(usize::from(line.starts_with("promise"))).map_or(line, |(end, _)| &line[..end]))
}

/// Delta debugging: returns steps for which `fails` holds, and of which none can be left out.
pub fn shrink(mut fails: impl FnMut(&[usize]) -> bool) -> Vec<usize> {
    let mut steps: Vec<usize> = (0..STEPS).collect();
    let mut chunk = STEPS / 2;
    loop {
        let before = steps.len();
        let mut end = steps.len();
        while end > 0 {
            let start = end.saturating_sub(chunk);
            let candidate = [&steps[..start], &steps[end..]].concat();
            if fails(&candidate) {
                steps = candidate;
            }
            end = start;
        }
        if chunk == 1 && steps.len() == before {
            return steps;
        }
        chunk = (chunk / 2).max(1);
    }
}
