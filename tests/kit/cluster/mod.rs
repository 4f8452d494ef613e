//! Launcher of real servers for tests and benchmarks: a [`Node`], a [`Cluster`] of nodes, and a replication [`Set`] of clusters.
//!
//! Nodes listen on loopback and are killed when they are dropped. A step that fails panics, and the nodes then print the end of their logs.

mod client;
mod console;
pub mod database;
pub mod dr;
mod node;
pub mod performance;
mod process;
mod set;

use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::{Value, json};

use crate::{free_ports, wait_for, wait_until};
pub use client::{ApiResponse, Client, Metrics};
pub use console::{HttpResponse, Server};
pub use node::Node;
pub use process::{Process, tied};
pub use set::Set;

/// Timeout for starting, elections, unsealing and activation.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the path of the program `coffer` that was built with the calling test.
pub fn program() -> PathBuf {
    std::env::var_os("CARGO_BIN_EXE_coffer").expect("Cargo sets CARGO_BIN_EXE_coffer for tests and benchmarks").into()
}

pub struct Cluster {
    pub nodes: Vec<Node>,
    /// Enough unseal or recovery keys to reach the threshold.
    pub keys: Vec<String>,
    pub root: String,
    /// Token for clients: the root token, or a login's token at a secondary of a [`Set`].
    pub token: String,
}

impl Cluster {
    /// Starts `size` nodes and initializes the first. The others join automatically. Unseals nodes without auto-unseal.
    pub fn start(folder: &Path, name: &str, size: usize) -> Self {
        Self::start_with(folder, name, size, |_| {})
    }

    /// Starts a cluster after `prepare` has modified its nodes.
    pub fn start_with(folder: &Path, name: &str, size: usize, prepare: impl FnMut(&mut Node)) -> Self {
        let mut cluster = Self::configure(folder, name, size);
        cluster.nodes.iter_mut().for_each(prepare);
        cluster.start_nodes();
        cluster.initialize(3, 2);
        cluster
    }

    /// Writes the configurations of nodes that join each other. Doesn't start them.
    pub fn configure(folder: &Path, name: &str, size: usize) -> Self {
        let ports: Vec<u16> = (0..size).map(|_| free_ports()).collect();
        let node = |(n, port): (usize, &u16)| {
            let others: Vec<u16> = ports.iter().copied().filter(|other| other != port).collect();
            Node::new(folder, name, &format!("{name}-{n}"), *port, &others)
        };
        Self::of(ports.iter().enumerate().map(node).collect(), Vec::new(), String::new())
    }

    /// Groups existing nodes.
    pub fn of(nodes: Vec<Node>, keys: Vec<String>, root: String) -> Self {
        Self { nodes, keys, token: root.clone(), root }
    }

    /// Starts all stopped nodes at once, and waits until they respond.
    pub fn start_nodes(&mut self) {
        self.nodes.iter_mut().filter(|node| !node.is_running()).for_each(Node::spawn);
        self.nodes.iter_mut().for_each(Node::wait_for_response);
    }

    /// Initializes the first node, unseals all, and waits until they are voters.
    pub fn initialize(&mut self, shares: usize, threshold: usize) {
        let first = &self.nodes[0];
        let has_auto_unseal = first.get("sys/seal-status", "").expect("a response").1["recovery_seal"] == true;
        let (request, key_field) = match has_auto_unseal {
            false => (json!({"secret_shares": shares, "secret_threshold": threshold}), "keys_base64"),
            true => (json!({"recovery_shares": shares, "recovery_threshold": threshold}), "recovery_keys_base64"),
        };
        let response = first.put_ok("sys/init", "", &request);
        self.keys = serde_json::from_value(response[key_field].clone()).unwrap();
        self.keys.truncate(threshold);
        self.root = response["root_token"].as_str().unwrap().to_owned();
        self.token = self.root.clone();
        for node in &self.nodes {
            node.unseal(if has_auto_unseal { &[] } else { &self.keys });
        }
        wait_until("all nodes are voters", TIMEOUT, || {
            let Some((200, response)) = self.active().get("sys/storage/raft/configuration", &self.root) else { return false };
            let servers = response["data"]["config"]["servers"].as_array().cloned().unwrap_or_default();
            servers.len() == self.nodes.len() && servers.iter().all(|server| server["voter"] == true)
        });
    }

    /// Waits for an active node and returns its index.
    ///
    /// # Errors
    /// If no node becomes active.
    pub fn find_active(&self) -> anyhow::Result<usize> {
        wait_for("a node is active", TIMEOUT, || self.nodes.iter().position(|node| node.is_running() && node.health() == 200))
    }

    #[track_caller]
    pub fn active_index(&self) -> usize {
        self.find_active().unwrap()
    }

    #[track_caller]
    pub fn active(&self) -> &Node {
        &self.nodes[self.active_index()]
    }

    /// Returns a node that is not active.
    pub fn standby(&self) -> &Node {
        &self.nodes[(self.active_index() + 1) % self.nodes.len()]
    }

    /// Restarts a killed node and unseals it.
    pub fn restart(&mut self, n: usize, keys: &[String]) {
        self.nodes[n].start();
        self.nodes[n].unseal(keys);
    }
}

/// Reports whether two replication statuses have the same Merkle root and the same `position`.
fn are_equal(first: &Value, second: &Value, position: &str) -> bool {
    first["merkle_root"].is_string() && first["merkle_root"] == second["merkle_root"] && first[position] == second[position]
}
