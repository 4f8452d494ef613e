//! Runs `operator raft snapshot`.

use coffer_testkit::cluster::Node;

/// Runs `operator raft snapshot …` and returns the output.
#[track_caller]
pub fn snapshot(node: &Node, token: &str, args: &[&str], code: i32) -> String {
    let args = [&["operator", "raft", "snapshot"], args].concat();
    let (exit_code, output) = node.coffer(&args, &[("VAULT_TOKEN", token)]);
    assert_eq!(exit_code, code, "{args:?}: {output}");
    output
}
