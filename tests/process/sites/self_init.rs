//! Self-initialization, with the configuration of `deploy/kubernetes/self-init.yaml`.

mod cluster;
mod failures;
mod recovery_keys;
mod sources;

use std::fs;
use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};

use coffer_testkit::cluster::Node;
use coffer_testkit::{free_ports, wait_until};

const TIMEOUT: Duration = Duration::from_secs(90);
const PASSWORD: &str = "Xq7vTn2kLp9w";

/// Returns a node with the seal and the `initialize` stanzas of the chart, followed by `more`.
fn configure(folder: &Path, name: &str, port: u16, retry_join: &[u16], more: &str) -> Node {
    fs::write(folder.join("key"), [7; 32]).unwrap();
    fs::write(folder.join("password"), PASSWORD).unwrap();
    let values = coffer::template::yaml::parse(&fs::read_to_string("deploy/kubernetes/self-init.yaml").unwrap()).unwrap();
    let config = values["server"]["ha"]["raft"]["config"].as_str().unwrap();
    let mut stanzas = config[config.find("seal \"static\"").unwrap()..].to_owned();
    for mount in values["server"]["volumeMounts"].as_array().unwrap() {
        stanzas = stanzas.replace(mount["mountPath"].as_str().unwrap(), folder.to_str().unwrap());
    }
    let node = Node::new(folder, "self-init", name, port, retry_join);
    node.configure("storage \"raft\" {", &format!("{stanzas}\n{more}\nstorage \"raft\" {{"));
    node
}

fn single(folder: &Path, more: &str) -> Node {
    configure(folder, "single", free_ports(), &[], more)
}

fn three(folder: &Path, more: &str) -> [Node; 3] {
    let ports = [(); 3].map(|()| free_ports());
    [0, 1, 2].map(|index| configure(folder, &format!("node{index}"), ports[index], &ports, more))
}

#[track_caller]
fn login(node: &Node) -> String {
    let mut token = None;
    wait_until("the administrator logs in", TIMEOUT, || {
        let response = node.put("auth/userpass/login/admin", "", &json!({ "password": PASSWORD }));
        token = response.and_then(|(_, body)| body["auth"]["client_token"].as_str().map(str::to_owned));
        token.is_some()
    });
    token.unwrap()
}

fn status(node: &Node) -> Value {
    node.get("sys/seal-status", "").unwrap().1
}

fn log(node: &Node) -> String {
    fs::read_to_string(node.log_path()).unwrap()
}

/// Checks that the node reports `reason`, and creates no cluster in the next polls.
#[track_caller]
fn check_waiting(node: &Node, reason: &str) {
    wait_until(reason, TIMEOUT, || status(node)["warnings"].to_string().contains(reason));
    std::thread::sleep(Duration::from_secs(2));
    assert_eq!(status(node)["initialized"], false);
}
