//! Judges the versioned registers of a history in JSONL with Porcupine's Rust port. Shares no code with `jepsen`.
//!
//! Exit codes: 0 linearizable, 1 not linearizable, 2 unknown, 3 the file can't be used.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::error::Error;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use porcupine_rs::{CheckResult, Model, Operation, check_operations_timeout};
use serde_json::Value;

const TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, Debug)]
enum Call {
    Read { version: u64, value: Option<i64> },
    Written { expected: Option<u64>, version: u64, value: Option<i64> },
    Mismatch { expected: u64 },
    /// `taken` are the versions of acknowledged writes. Excluding them only shortens the search.
    Unknown { expected: Option<u64>, value: Option<i64>, taken: Arc<HashSet<u64>> },
}

#[derive(Clone, Debug)]
struct Register;

impl Model for Register {
    type State = (u64, Option<i64>);
    type Op = Call;
    type Metadata = ();

    fn init() -> Self::State {
        (0, None)
    }

    fn step(state: &Self::State, call: &Call) -> (bool, Self::State) {
        let next = state.0 + 1;
        let matches = |expected: &Option<u64>| expected.is_none_or(|expected| expected == state.0);
        match call {
            Call::Read { version, value } => (*state == (*version, *value), *state),
            Call::Written { expected, version, value } => (matches(expected) && *version == next, (next, *value)),
            Call::Mismatch { expected } => (*expected != state.0, *state),
            // It has no effect once its version has passed, or after all other calls.
            Call::Unknown { expected: Some(expected), .. } if *expected != state.0 => (true, *state),
            Call::Unknown { value, taken, .. } => (!taken.contains(&next), (next, *value)),
        }
    }
}

/// The first line of a call and its last line, with their positions.
type Lines<'a> = (usize, &'a Value, Option<(usize, &'a Value)>);

/// Returns `None` for a call without an effect or a result. A refused write is one, so its value must never be read.
fn operation(&(began, first, last): &Lines<'_>, taken: &Arc<HashSet<u64>>) -> Option<Operation<Register>> {
    let (expected, value) = (first["value"][1][0].as_u64(), first["value"][1][1].as_i64());
    let (ended, last) = last.unwrap_or((0, &Value::Null));
    let result = &last["value"][1];
    let op = match (first["f"] == "read", last["type"].as_str()) {
        (true, Some("ok")) => Call::Read { version: result[0].as_u64().unwrap_or(0), value: result[1].as_i64() },
        (true, _) => return None,
        (false, Some("ok")) => Call::Written { expected, version: result[0].as_u64()?, value },
        (false, Some("fail")) => Call::Mismatch { expected: expected.filter(|_| last["error"] == "mismatch")? },
        (false, _) => Call::Unknown { expected, value, taken: taken.clone() },
    };
    let return_time = if matches!(op, Call::Unknown { .. }) { i64::MAX } else { ended as i64 };
    Some(Operation { client_id: None, call_time: began as i64, return_time, op, metadata: None })
}

fn check() -> Result<u8, Box<dyn Error>> {
    let path = std::env::args().nth(1).ok_or("usage: porcupine-peer HISTORY.jsonl")?;
    let lines = std::fs::read_to_string(path)?.lines().map(serde_json::from_str).collect::<Result<Vec<Value>, _>>()?;
    let is_of_register = |line: &Value| {
        let workload = line["workload"].as_str().unwrap_or("register");
        matches!(workload, "register" | "forward" | "applications") && matches!(line["f"].as_str(), Some("read" | "write" | "cas"))
    };
    let mut keys: BTreeMap<String, Vec<Lines<'_>>> = BTreeMap::new();
    let mut open = HashMap::new();
    for (position, line) in lines.iter().enumerate() {
        if line["type"] == "invoke" && is_of_register(line) {
            let key = format!("{} {}", line["workload"].as_str().unwrap_or_default(), line["value"][0]);
            let calls = keys.entry(key.clone()).or_default();
            open.insert(&line["process"], (key, calls.len()));
            calls.push((position, line, None));
        } else if let Some((key, number)) = open.remove(&line["process"]) {
            keys.entry(key).or_default()[number].2 = Some((position, line));
        }
    }

    let (mut count, mut illegal, mut unknown) = (0, Vec::new(), Vec::new());
    for (key, calls) in &keys {
        let written = calls.iter().filter_map(|(_, _, last)| *last).filter(|(_, last)| last["f"] != "read" && last["type"] == "ok");
        let taken = Arc::new(written.filter_map(|(_, last)| last["value"][1][0].as_u64()).collect());
        let operations = Vec::from_iter(calls.iter().filter_map(|call| operation(call, &taken)));
        count += operations.len();
        match check_operations_timeout(&operations, TIMEOUT) {
            CheckResult::Ok => {}
            CheckResult::Illegal => illegal.push(key),
            CheckResult::Unknown => unknown.push(key),
        }
    }
    println!("{count} calls on {} keys; not linearizable: {illegal:?}; undecided: {unknown:?}", keys.len());
    Ok(if illegal.is_empty() { 2 * u8::from(count == 0 || !unknown.is_empty()) } else { 1 })
}

fn main() -> ExitCode {
    ExitCode::from(check().unwrap_or_else(|error| {
        eprintln!("{error}");
        3
    }))
}
