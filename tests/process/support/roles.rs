//! Reads and writes the mount `shared/` of a primary.

use std::time::Duration;

use serde_json::json;

use coffer_testkit::cluster::Node;

pub const TIMEOUT: Duration = Duration::from_secs(30);

#[track_caller]
pub fn put(node: &Node, token: &str, name: &str, value: &str) {
    node.put_ok(&format!("shared/{name}"), token, &json!({ "v": value }));
}

pub fn read(node: &Node, token: &str, name: &str) -> Option<String> {
    let (code, response) = node.get(&format!("shared/{name}"), token)?;
    (code == 200).then(|| response["data"]["v"].as_str().unwrap().to_owned())
}
