//! The writes that only one site has.

use coffer_testkit::cluster::Node;

pub const DIVERGENCE: &str = "sys/replication/performance/divergence";

/// Returns the paths of diverged writes. Empty for status 404.
pub fn diverged(node: &Node, token: &str) -> Vec<String> {
    match node.call("LIST", DIVERGENCE, token, None).expect("a response") {
        (200, response) => response["data"]["keys"].as_array().unwrap().iter().map(|key| key.as_str().unwrap().to_owned()).collect(),
        (404, _) => Vec::new(),
        (code, response) => panic!("{code} {response}"),
    }
}
