//! Reads the findings of `coffer health`, and takes the commands out of their advice.

use std::time::Duration;

use serde_json::Value;

use super::TIMEOUT;
use super::machines::EXEC;
use super::operator::Operator;
use coffer_testkit::wait_for;

pub const KEY: &str = ".config/coffer/set-keys/key-1";

/// Waits for the finding `name` whose message has `part`, and returns its advice.
#[track_caller]
pub fn advice(operator: &Operator, name: &str, part: &str) -> String {
    advice_within(operator, name, part, "", TIMEOUT)
}

/// As [`advice`], with `flags` for `coffer health`.
#[track_caller]
pub fn advice_within(operator: &Operator, name: &str, part: &str, flags: &str, timeout: Duration) -> String {
    let find = || {
        let report: Value = serde_json::from_str(&operator.attempt(&format!("coffer health {flags} -format=json 2>/dev/null")).1).ok()?;
        let is_it = |finding: &&Value| finding["name"] == name && finding["message"].as_str().unwrap().contains(part);
        let advice = report["findings"].as_array()?.iter().find(is_it).map(|finding| finding["advice"].as_str().unwrap().to_owned());
        // A long wait must not take a core.
        advice.or_else(|| {
            std::thread::sleep(timeout / 200);
            None
        })
    };
    let Ok(advice) = wait_for(name, timeout, find) else {
        panic!("no {name} with {part:?}:\n{}", operator.attempt(&format!("coffer health {flags}")).1)
    };
    advice
}

/// Returns the commands in an advice.
pub fn quoted(advice: &str) -> Vec<&str> {
    advice.split('`').skip(1).step_by(2).filter(|text| text.starts_with("coffer ")).collect()
}

/// Returns the commands in an advice, with the flag that reaches the test's machines, and with the key as their input.
pub fn commands(advice: &str) -> Vec<String> {
    let with_exec = |text: &str| {
        ["node add", "site create", "site resume"].iter().fold(text.to_owned(), |text, name| text.replace(name, &format!("{name} {EXEC}")))
    };
    quoted(advice).into_iter().map(|text| format!("{} <{KEY}", with_exec(text))).collect()
}

#[track_caller]
pub fn ends(operator: &Operator) {
    operator.eventually("coffer health", "Healthy.");
}

/// The tests of the two findings of an upgrade run a released build, and have another harness.
#[test]
fn each_finding_has_a_test_that_follows_its_advice() {
    let mut folders = vec![std::path::PathBuf::from("tests/process")];
    let mut code = String::new();
    while let Some(folder) = folders.pop() {
        for path in std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
            if path.is_dir() { folders.push(path) } else { code.extend(std::fs::read_to_string(path).unwrap().split_whitespace()) }
        }
    }
    let is_tested = |name: &&str| ["operator,", "has_finding("].iter().any(|call| code.contains(&format!("{call}\"{name}\"")));
    let untested = Vec::from_iter(coffer_health::Kind::ALL.iter().map(|kind| kind.name()).filter(|name| !is_tested(name)));
    assert!(untested.is_empty(), "{untested:?}");
}
