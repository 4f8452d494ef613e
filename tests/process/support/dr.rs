//! Operation tokens and promotions of DR secondaries.

use serde_json::{Value, json};

use super::roles::TIMEOUT;
use coffer_testkit::cluster::Node;
use coffer_testkit::cluster::dr::{DR, status};
use coffer_testkit::wait_until;

/// Runs a command that must succeed. Returns its output.
#[track_caller]
pub fn run(node: &Node, args: &[&str]) -> String {
    let (code, output) = node.coffer(args, &[]);
    assert_eq!(code, 0, "{args:?}: {output}");
    output.trim().to_owned()
}

/// Generates a DR operation token with unseal keys.
pub fn operation_token(node: &Node, keys: &[String]) -> String {
    let generate = |args: &[&str]| -> Value {
        let output = run(node, &[&["operator", "generate-root", "-dr-token", "-format=json"][..], args].concat());
        serde_json::from_str(&output).expect("JSON")
    };
    let started = generate(&["-init"]);
    let mut progress = Value::Null;
    for key in keys {
        progress = generate(&[&format!("-nonce={}", started["nonce"].as_str().unwrap()), key]);
    }
    assert_eq!(progress["complete"], true, "{progress}");
    let (encoded, otp) = (progress["encoded_token"].as_str().unwrap(), started["otp"].as_str().unwrap());
    run(node, &["operator", "generate-root", "-dr-token", &format!("-decode={encoded}"), &format!("-otp={otp}")])
}

/// Promotes a DR secondary, and waits until it serves clients.
pub fn promote(node: &Node, keys: &[String]) {
    node.put_ok(&format!("{DR}/secondary/promote"), "", &json!({ "dr_operation_token": operation_token(node, keys) }));
    wait_until("the cluster is a DR primary", TIMEOUT, || node.health() == 200 && status(node)["mode"] == "primary");
}
