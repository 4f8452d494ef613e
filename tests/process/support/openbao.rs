//! A real OpenBao server.

use std::path::{Path, PathBuf};

use serde_json::json;

use super::TIMEOUT;
use coffer_testkit::cluster::Node;
use coffer_testkit::{find, free_ports, require, wait_until};

pub fn program() -> PathBuf {
    require("openbao", find("bao", [coffer_testkit::cache().join("peers/bin")]))
}

/// Starts OpenBao, and returns its unseal keys and root token.
pub fn start(folder: &Path, program: PathBuf) -> (Node, Vec<String>, String) {
    let mut server = Node::new(folder, "old", "old-0", free_ports(), &[]);
    server.program = program;
    server.start();
    let created = server.put_ok("sys/init", "", &json!({ "secret_shares": 3, "secret_threshold": 2 }));
    let keys: Vec<String> = created["keys"].as_array().unwrap().iter().take(2).map(|key| key.as_str().unwrap().to_owned()).collect();
    server.unseal(&keys);
    wait_until("OpenBao is active", TIMEOUT, || server.health() == 200);
    (server, keys, created["root_token"].as_str().unwrap().to_owned())
}
