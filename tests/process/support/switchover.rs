//! Runs `replication switchover` and `replication topology`.

use serde_json::Value;

use super::roles::TIMEOUT;
use coffer_testkit::cluster::Node;
use coffer_testkit::wait_until;

pub fn replication(node: &Node, token: &str, args: &[&str]) -> (i32, String) {
    node.coffer(&[&["replication"], args].concat(), &[("VAULT_TOKEN", token)])
}

pub fn topology(node: &Node, token: &str, kind: &str) -> Value {
    node.get("sys/replication/topology", token).map(|(_, mut response)| response["data"][kind].take()).unwrap_or_default()
}

/// Waits until all `count` members are the primary or stream from it. Returns the id of the primary.
pub fn wait_until_healthy(node: &Node, token: &str, kind: &str, count: usize) -> String {
    let mut set = Value::Null;
    wait_until("all members stream from the primary", TIMEOUT, || {
        set = topology(node, token, kind);
        let streaming = set["members"].as_array().into_iter().flatten().filter(|member| member["state"] == "streaming").count();
        streaming == count - 1 && set["primary"].is_string()
    });
    set["primary"].as_str().unwrap().to_owned()
}

/// On a busy machine, the target may be too slow: then the primary keeps its role, and the command is repeated.
pub fn switch_over(node: &Node, token: &str, flags: &[&str]) -> String {
    let mut output = String::new();
    wait_until("the switchover succeeds", TIMEOUT, || {
        let code;
        (code, output) = replication(node, token, &[&["switchover"], flags].concat());
        let is_unchanged = output.contains("is still the primary") || output.contains("Nothing was changed");
        let is_cancelled = output.contains("has not taken over");
        assert!(code == 0 || is_unchanged || is_cancelled, "{output}");
        code == 0
    });
    output
}
