//! A witness, and the readiness of automatic failover.

use std::fs;
use std::path::Path;

use serde_json::Value;

use super::roles::TIMEOUT;
use coffer_testkit::cluster::{Client, Node};
use coffer_testkit::{free_ports, wait_until};

/// Returns a witness and its join token.
pub fn start_witness(folder: &Path, prepare: impl FnOnce(&mut Node)) -> (Node, String) {
    let mut witness = Node::new(folder, "witness", "witness", free_ports(), &[]);
    prepare(&mut witness);
    fs::write(witness.config(), format!("path = {:?}\naddress = \"127.0.0.1:{}\"\n", witness.folder(), witness.port)).unwrap();
    witness.spawn_as("witness");
    let file = witness.folder().join("join-token");
    wait_until("the witness has started", TIMEOUT, || file.exists());
    (witness, fs::read_to_string(file).unwrap())
}

pub fn wait_until_ready(node: &Node, status: fn(&Client) -> Value) {
    wait_until("the set could fail over", TIMEOUT, || status(node)["auto_failover"]["ready"] == true);
}
