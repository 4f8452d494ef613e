//! Configures a set, and checks its responses.

use serde_json::{Value, json};

use super::roles::TIMEOUT;
use coffer_testkit::cluster::Node;
use coffer_testkit::wait_until;

pub const CONFIG: &str = "sys/replication/config";

#[track_caller]
pub fn check(response: Option<(u16, Value)>, status: u16, text: &str) {
    let (code, body) = response.expect("a response");
    assert!(code == status && body.to_string().contains(text), "expected {status} {text:?}, got {code} {body}");
}

/// On a busy machine, a secondary may respond too late. Then the request is repeated.
#[track_caller]
pub fn put_eventually(node: &Node, token: &str, path: &str, body: &Value) -> Value {
    let mut response = None;
    wait_until(path, TIMEOUT, || {
        response = node.put(path, token, body);
        println!("{path}: {response:?}");
        response.as_ref().is_some_and(|(code, body)| *code < 300 && !body.to_string().contains("has not received"))
    });
    response.unwrap().1
}

pub fn set_durability(node: &Node, token: &str, level: &str) {
    put_eventually(node, token, CONFIG, &json!({ "durability": level }));
}
