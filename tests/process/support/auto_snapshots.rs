//! The status and the files of automated snapshots.

use std::path::Path;
use std::time::Duration;

use serde_json::Value;

use coffer_testkit::cluster::Node;

pub const TIMEOUT: Duration = Duration::from_secs(120);
pub const CONFIG: &str = "sys/storage/raft/snapshot-auto/config";

pub fn status(node: &Node, token: &str, name: &str) -> Value {
    let response = node.get(&format!("sys/storage/raft/snapshot-auto/status/{name}"), token);
    response.filter(|(status, _)| *status == 200).map_or(Value::Null, |(_, response)| response["data"].clone())
}

#[track_caller]
pub fn check_snapshot(node: &Node, file: &Path) {
    let (code, output) = node.coffer(&["operator", "raft", "snapshot", "inspect", &file.display().to_string()], &[]);
    assert_eq!(code, 0, "{output}");
}
