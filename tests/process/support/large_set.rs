//! A set with more sites than its quorum has places, and one node at each.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};

use super::sync_replication::{CONFIG, put_eventually};
use coffer_testkit::cluster::performance::{activation_token, enable_primary, replication_put, status, wait_for_login};
use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::{wait_for, wait_until};

const TIMEOUT: Duration = Duration::from_secs(120);
/// Number of sites that are polled for their role. Polling all would load the machine.
const PRIMARIES_MAX: usize = 9;

/// The id of each site is `site` and its index.
pub struct LargeSet {
    pub sites: Vec<Cluster>,
    /// Valid at all sites once the set is protected.
    pub token: String,
}

impl LargeSet {
    /// Starts a primary, and clusters that are not yet its secondaries.
    pub fn start(folder: &Path, secondaries: usize, program: &Path) -> Self {
        let start = |n| {
            Cluster::start_with(folder, &format!("site{n}"), 1, |node| {
                node.program = program.to_owned();
                // A single node needs no heartbeats, which would be most of its idle work.
                node.lengthen_raft_timeouts();
            })
        };
        let sites = Vec::from_iter((0..=secondaries).map(start));
        let token = sites[0].root.clone();
        sites[0].nodes[0].put_ok("sys/mounts/shared", &token, &json!({"type": "kv"}));
        enable_primary(&sites[0], &json!({}));
        Self { sites, token }
    }

    pub fn node(&self, site: usize) -> &Node {
        &self.sites[site].nodes[0]
    }

    pub fn running(&self) -> impl Iterator<Item = &Node> {
        self.sites.iter().map(|site| &site.nodes[0]).filter(|node| node.is_running())
    }

    /// Activates the secondaries in the order of their indexes, and waits until all stream.
    pub fn connect(&self) {
        for (n, site) in self.sites.iter().enumerate().skip(1) {
            let token = activation_token(self.node(0), &self.token, &format!("site{n}"));
            replication_put(&site.nodes[0], &site.root, "secondary/enable", &json!({ "token": token }));
        }
        for node in self.running().skip(1) {
            wait_until("the secondary streams", TIMEOUT, || status(node)["state"] == "stream-wals");
        }
    }

    pub fn protect(&mut self) {
        let settings = json!({"auto_failover": true, "durability": "sync-strict", "portable": true, "failover_cooldown": 0});
        put_eventually(self.node(0), &self.token, CONFIG, &settings);
        self.token = wait_for_login(self.node(0));
    }

    /// Waits until `count` sites vote, the same ones are in sync, and the primary could be replaced. Returns their indexes.
    #[track_caller]
    pub fn wait_for_quorum(&self, count: usize) -> Vec<usize> {
        let indexes = |list: &Value, id: fn(&Value) -> &Value| -> BTreeSet<usize> {
            list.as_array().into_iter().flatten().filter_map(|item| id(item).as_str()?.strip_prefix("site")?.parse().ok()).collect()
        };
        let mut last = Value::Null;
        let quorum = wait_for("the quorum has its sites", TIMEOUT, || {
            let primary = self.primary()?;
            last = status(self.node(primary));
            let mut in_sync = indexes(&last["in_sync_secondaries"], |id| id);
            in_sync.insert(primary);
            let voters = indexes(&last["auto_failover"]["voters"], |voter| &voter["id"]);
            (voters.len() == count && in_sync == voters && last["auto_failover"]["ready"] == true).then(|| Vec::from_iter(voters))
        });
        quorum.unwrap_or_else(|error| panic!("{error}: {} {}", last["in_sync_secondaries"], last["auto_failover"]))
    }

    /// Returns the index of the primary.
    pub fn wait_for_primary(&self) -> usize {
        wait_for("a site is the primary", TIMEOUT, || self.primary()).unwrap()
    }

    fn primary(&self) -> Option<usize> {
        let is_primary = |site: &Cluster| site.nodes[0].is_running() && status(&site.nodes[0])["mode"] == "primary";
        self.sites.iter().take(PRIMARIES_MAX).position(is_primary)
    }

    /// Writes at the site `from`, and waits until all running sites have that write.
    #[track_caller]
    pub fn check_write(&self, from: usize, name: &str) {
        put_eventually(self.node(from), &self.token, &format!("shared/{name}"), &json!({"v": name}));
        self.check_read(name);
    }

    #[track_caller]
    pub fn check_read(&self, name: &str) {
        for node in self.running() {
            let has_write = || node.get(&format!("shared/{name}"), &self.token).is_some_and(|(_, secret)| secret["data"]["v"] == name);
            wait_until(&format!("{} has the secret {name:?}", node.name), TIMEOUT, has_write);
        }
    }

    /// Returns a metric of each running site.
    pub fn metrics(&self, metric: &str) -> Vec<f64> {
        self.running().map(|node| node.metrics().unwrap().sum(metric).unwrap_or_default()).collect()
    }
}
