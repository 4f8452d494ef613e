//! Points in time, and reads of the history.

use serde_json::{Value, json};

use super::roles::TIMEOUT;
use coffer_testkit::cluster::Client;
use coffer_testkit::wait_until;
use coffer_types::{Clock as _, SystemClock};

pub const CONFIG: &str = "sys/config/history";

/// Returns a time after all earlier changes, and before all later ones.
pub fn mark() -> String {
    let first = SystemClock.now();
    wait_until("the clock has advanced", TIMEOUT, || SystemClock.now().0 > first.0 + 2);
    coffer_types::Timestamp(first.0 + 1).rfc3339()
}

pub fn read_at(node: &Client, token: &str, time: &str, path: &str) -> Option<(u16, Value)> {
    node.call_with("GET", path, &[("X-Vault-Token", token), ("X-Coffer-At", time)], None)
}

pub fn policy(path: &str) -> Value {
    json!({ "policy": format!("path {path:?} {{ capabilities = [\"create\", \"read\", \"update\", \"delete\"] }}") })
}
