//! Runs `operator copy`, and calls the APIs of both servers.

use std::fs;
use std::path::Path;

use serde_json::Value;

use super::vault_server::Vault;
use coffer_testkit::cluster::{Cluster, Node};

/// A server with a token.
#[derive(Clone, Copy)]
pub struct Api<'a> {
    pub port: u16,
    pub token: &'a str,
}

impl<'a> Api<'a> {
    pub fn of(cluster: &'a Cluster) -> Self {
        Self { port: cluster.nodes[0].port, token: &cluster.root }
    }

    pub fn with<'t>(self, token: &'t Value) -> Api<'t> {
        Api { port: self.port, token: token.as_str().unwrap() }
    }

    pub fn text(self, method: &str, path: &str, body: &str) -> Option<(u16, String)> {
        let request = ureq::http::Request::builder().method(method).uri(format!("http://127.0.0.1:{}/v1/{path}", self.port));
        let agent: ureq::Agent = ureq::Agent::config_builder().http_status_as_error(false).proxy(None).build().into();
        let mut response = agent.run(request.header("X-Vault-Token", self.token).body(body).unwrap()).ok()?;
        Some((response.status().as_u16(), response.body_mut().read_to_string().ok()?))
    }

    pub fn status(self, path: &str) -> u16 {
        self.text("GET", path, "").unwrap().0
    }

    /// Sends a request that must succeed.
    #[track_caller]
    pub fn call(self, method: &str, path: &str, body: &str) -> Value {
        let (status, text) = self.text(method, path, body).unwrap();
        assert!(status < 300, "{path}: {status} {text}");
        serde_json::from_str(&text).unwrap_or_default()
    }

    #[track_caller]
    pub fn get(self, path: &str) -> Value {
        self.call("GET", path, "")["data"].take()
    }

    #[track_caller]
    pub fn put(self, path: &str, body: Value) -> Value {
        self.call("POST", path, &body.to_string())
    }

    /// Sends one write for each line: a path, and JSON if it has a body.
    #[track_caller]
    pub fn fill(self, lines: &str) {
        for line in lines.lines().map(str::trim).filter(|line| !line.is_empty()) {
            let (path, body) = line.split_once(' ').unwrap_or((line, "{}"));
            self.call("POST", path, body);
        }
    }
}

pub fn run(node: &Node, token: &str, target: Api<'_>, flags: &[&str]) -> (i32, String) {
    let address = format!("-target=http://127.0.0.1:{}", target.port);
    let (code, output) =
        node.coffer(&[&["operator", "copy", &address], flags].concat(), &[("VAULT_TOKEN", token), ("VAULT_TARGET_TOKEN", target.token)]);
    assert!(!output.contains(target.token) && !output.contains("s3cr3t"), "{output}");
    (code, output)
}

/// Runs the command, checks its exit code, and returns its report.
#[track_caller]
pub fn copy(node: &Node, token: &str, target: Api<'_>, flags: &[&str], expected: i32) -> Value {
    let (code, output) = run(node, token, target, &[flags, &["-format=json"]].concat());
    assert_eq!(code, expected, "{output}");
    serde_json::Deserializer::from_str(&output).into_iter().next().unwrap().unwrap()
}

/// Returns the subjects in a section of a report.
pub fn subjects<'r>(report: &'r Value, section: &str) -> Vec<&'r str> {
    let mut subjects: Vec<_> = report[section].as_array().unwrap().iter().map(|note| note["subject"].as_str().unwrap()).collect();
    subjects.dedup();
    subjects
}

pub fn start(folder: &Path, name: &str) -> Cluster {
    Cluster::start(folder, name, 1)
}

pub fn move_into(mut node: Node, vault: &Vault, folder: &Path, flags: &[&str]) -> Node {
    node.start();
    let keys = folder.join("keys.txt");
    fs::write(&keys, &vault.key).unwrap();
    let keys = format!("-keys-file={}", keys.display());
    let (code, output) = node.coffer(&[&["operator", "migrate", &keys], flags, &[vault.storage.to_str().unwrap()]].concat(), &[]);
    assert_eq!(code, 0, "{output}");
    node.unseal(std::slice::from_ref(&vault.key));
    node
}
