//! A cluster: starts and initializes it, finds the active node, and repairs it after faults.
//!
//! All requests use the control connection, which faults don't affect. Not here: replication between clusters (`replicate`), faults
//! (`nemesis`).

use std::sync::{PoisonError, RwLock};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::node::Node;
use super::topo::Part;

/// Timeout for starting and healing.
pub const LONG: Duration = Duration::from_secs(90);

/// Credentials of a cluster.
#[derive(Clone, Debug, Default)]
pub struct Secrets {
    /// Unseal keys, as many as the threshold.
    pub keys: Vec<String>,
    /// Keys that rekeys have replaced, the latest first. A node that has missed a rekey needs them.
    former_keys: Vec<String>,
    /// A token with all permissions.
    pub token: String,
    /// A batch token for operations of a DR secondary.
    pub dr_operation_token: String,
}

impl Secrets {
    /// Records the keys of an acknowledged rekey.
    pub fn replace_keys(&mut self, keys: &[String]) {
        let replaced = std::mem::replace(&mut self.keys, keys.to_vec());
        self.former_keys.splice(..0, replaced);
    }
}

/// A cluster under test.
pub struct Cluster {
    /// Name: `a`, `p`, `s`.
    pub name: String,
    /// Role in replication at the start of the run.
    pub part: Part,
    /// The nodes.
    pub nodes: Vec<Node>,
    secrets: RwLock<Secrets>,
}

impl Cluster {
    /// Creates a cluster. Starts no node.
    pub fn new(name: &str, part: Part, nodes: Vec<Node>) -> Self {
        Self { name: name.to_owned(), part, nodes, secrets: RwLock::default() }
    }

    /// Returns a token with all permissions.
    pub fn token(&self) -> String {
        self.secrets.read().unwrap_or_else(PoisonError::into_inner).token.clone()
    }

    /// Returns the unseal keys.
    pub fn keys(&self) -> Vec<String> {
        self.secrets.read().unwrap_or_else(PoisonError::into_inner).keys.clone()
    }

    /// Returns the unseal keys, followed by the former ones.
    pub fn all_keys(&self) -> Vec<String> {
        let Secrets { keys, former_keys, .. } = self.secrets();
        [keys, former_keys].concat()
    }

    /// Returns all credentials.
    pub fn secrets(&self) -> Secrets {
        self.secrets.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Changes the credentials, after a rekey or a change in replication.
    pub fn change(&self, change: impl FnOnce(&mut Secrets)) {
        change(&mut self.secrets.write().unwrap_or_else(PoisonError::into_inner));
    }

    /// Starts all nodes, initializes the first one, unseals all, and waits until all of them vote.
    ///
    /// # Errors
    /// If that takes too long.
    pub fn bring_up(&self) -> Result<(), String> {
        // In parallel, because nodes wait for each other.
        std::thread::scope(|scope| {
            let starts: Vec<_> = self.nodes.iter().map(|node| scope.spawn(|| node.start())).collect();
            starts.into_iter().try_for_each(|start| start.join().unwrap_or_else(|_| Err("a start panicked".to_owned())))
        })?;
        let init = self.nodes[0].must("sys/init", "", json!({"secret_shares": 3, "secret_threshold": 2}))?;
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let keys = init["keys_base64"].as_array().map(|keys| keys.iter().take(2).map(text).collect()).unwrap_or_default();
        self.change(|secrets| *secrets = Secrets { keys, token: text(&init["root_token"]), ..Secrets::default() });
        self.open(LONG)?;
        let size = self.nodes.len();
        self.nodes[0].wait("sees all nodes vote", LONG, || self.voters().len() == size)
    }

    /// Unseals every node.
    ///
    /// # Errors
    /// If one is not unsealed within `limit`.
    pub fn open(&self, limit: Duration) -> Result<(), String> {
        self.nodes.iter().try_for_each(|node| node.unseal(|| self.all_keys(), limit))
    }

    /// Resumes, starts and unseals all nodes. Waits until one of them is active and the others are standbys.
    ///
    /// # Errors
    /// If that takes longer than `limit`. This is a finding, because no fault is left.
    pub fn heal(&self, limit: Duration) -> Result<(), String> {
        self.nodes.iter().for_each(Node::resume);
        self.nodes.iter().try_for_each(Node::start)?;
        self.open(limit)?;
        let begin = Instant::now();
        loop {
            let healths: Vec<u16> = self.nodes.iter().map(Node::health).collect();
            let active = healths.iter().filter(|health| **health == 200).count();
            let is_dr_secondary = || healths.iter().all(|health| *health == 472) && self.leader().is_some();
            if is_dr_secondary() || active == 1 && healths.iter().all(|health| matches!(health, 200 | 429 | 472 | 473)) {
                return Ok(());
            }
            if begin.elapsed() > limit {
                return Err(format!("cluster {} has not recovered after {limit:?}: health is {healths:?}", self.name));
            }
            std::thread::sleep(Duration::from_millis(200));
        }
    }

    /// Returns the active node, also that of a fenced performance primary, whose health is 472.
    pub fn active(&self) -> Option<&Node> {
        self.nodes.iter().find(|node| node.health() == 200).or_else(|| self.leader().filter(|node| is_fenced(node)))
    }

    /// Returns the active node, also that of a DR secondary, which serves no clients.
    pub fn leader(&self) -> Option<&Node> {
        let leads = |node: &Node| node.get("sys/leader", "").is_some_and(|reply| reply.body["is_self"] == true);
        self.nodes.iter().find(|node| node.is_running() && leads(node))
    }

    /// Waits for an active node.
    ///
    /// # Errors
    /// If there is none in time.
    pub fn await_active(&self) -> Result<&Node, String> {
        let begin = Instant::now();
        loop {
            if let Some(node) = self.active() {
                return Ok(node);
            }
            if begin.elapsed() > LONG {
                return Err(format!("cluster {} has no active node after {LONG:?}", self.name));
            }
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    /// Writes through the active node, and retries during failovers.
    ///
    /// # Errors
    /// With the last error.
    pub fn must(&self, path: &str, body: &Value) -> Result<Value, String> {
        self.must_unless(path, body, || false).map(Option::unwrap_or_default)
    }

    /// Like [`Self::must`], for writes that are not idempotent: if the response was lost, `is_done` decides whether to retry. Returns
    /// `None` if the write was already done.
    ///
    /// # Errors
    /// With the last error.
    pub fn must_unless(&self, path: &str, body: &Value, is_done: impl Fn() -> bool) -> Result<Option<Value>, String> {
        let begin = Instant::now();
        loop {
            match self.await_active().and_then(|node| node.must(path, &self.token(), body.clone())) {
                Ok(answer) => return Ok(Some(answer)),
                Err(_) if is_done() => return Ok(None),
                Err(_) if begin.elapsed() < Duration::from_secs(20) => std::thread::sleep(Duration::from_millis(300)),
                Err(error) => return Err(error),
            }
        }
    }

    /// Names of the voters, according to the active node.
    pub fn voters(&self) -> Vec<String> {
        let Some(active) = self.active() else { return Vec::new() };
        let Some(reply) = active.get("sys/storage/raft/configuration", &self.token()) else { return Vec::new() };
        let servers = reply.body["data"]["config"]["servers"].as_array().cloned().unwrap_or_default();
        let voters = servers.iter().filter(|server| server["voter"] == true);
        voters.filter_map(|server| server["node_id"].as_str().map(str::to_owned)).collect()
    }

    /// Finds a node by name.
    pub fn node(&self, name: &str) -> Option<&Node> {
        self.nodes.iter().find(|node| node.name == name)
    }

    /// Returns the replication status of the active node.
    pub fn replication(&self) -> Value {
        let reply = self.active().and_then(|node| node.get("sys/replication/performance/status", ""));
        reply.map(|reply| reply.body["data"].clone()).unwrap_or_default()
    }
}

fn is_fenced(node: &Node) -> bool {
    node.get("sys/replication/performance/status", "").is_some_and(|reply| reply.body["data"]["fenced_by_generation"].is_u64())
}
