//! A cluster of three nodes with the Vault API (Coffer, Vault or OpenBao): initialized, unsealed, with a KV store of version 2 and a token.

use std::fs;
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};

use anyhow::Context;
use coffer_testkit::cluster::{self as launcher, Client, Metrics, Node, Process};
use coffer_testkit::free_ports;
use serde_json::json;

use super::authority::{TestCertificate, issue_certificate};
use super::{Checkpoints, Cluster, ClusterConfig, LONG, NODES, OwnCounters, System, wait_for};
use crate::load::plan::{Target, Tls};

/// Path of the KV store.
pub const MOUNT: &str = "kv";

/// Differences between the systems.
pub struct Program {
    pub system: System,
    pub binary: PathBuf,
    /// Additional configuration. `{folder}` is replaced with the node's folder.
    pub lines: String,
}

impl Program {
    pub fn vault(binary: &Path) -> Self {
        Self { system: System::Vault, binary: binary.into(), lines: String::new() }
    }
}

/// The cluster's `token` is a service token with the permissions for the load.
pub struct VaultCluster {
    system: System,
    folder: PathBuf,
    cluster: launcher::Cluster,
    /// TLS address of each node for clients.
    tls_addresses: Vec<String>,
    certified: TestCertificate,
}

impl Deref for VaultCluster {
    type Target = launcher::Cluster;
    fn deref(&self) -> &launcher::Cluster {
        &self.cluster
    }
}

impl DerefMut for VaultCluster {
    fn deref_mut(&mut self) -> &mut launcher::Cluster {
        &mut self.cluster
    }
}

impl Drop for VaultCluster {
    fn drop(&mut self) {
        self.kill();
    }
}

impl VaultCluster {
    /// Starts a cluster and prepares it for the load.
    ///
    /// # Errors
    /// If a node does not start or does not join.
    pub fn start(program: &Program, config: &ClusterConfig) -> anyhow::Result<Self> {
        let mut cluster = Self::start_uninitialized(program, config)?;
        cluster.initialize(1, 1);
        cluster.prepare()?;
        // OpenBao's device is in its configuration.
        if config.audit && program.system != System::OpenBao {
            let options = json!({"type": "file", "options": {"file_path": config.folder.join("audit.log")}});
            cluster.active()?.must("PUT", "sys/audit/file", &cluster.root, &options)?;
        }
        Ok(cluster)
    }

    /// Starts the nodes only.
    ///
    /// # Errors
    /// If a node does not start.
    fn start_uninitialized(program: &Program, config: &ClusterConfig) -> anyhow::Result<Self> {
        fs::create_dir_all(&config.folder)?;
        let certified = issue_certificate()?;
        fs::write(config.folder.join("tls.crt"), &certified.certificate)?;
        fs::write(config.folder.join("tls.key"), &certified.key)?;
        let mut cluster = launcher::Cluster::configure(&config.folder, &config.name, config.nodes.unwrap_or(NODES) as usize);
        let tls_addresses = cluster.nodes.iter_mut().map(|node| configure(node, program, config)).collect();
        cluster.start_nodes();
        Ok(Self { system: program.system, folder: config.folder.clone(), cluster, tls_addresses, certified })
    }

    /// Returns the cluster address of each node, such as `127.0.0.1:8201`.
    pub fn cluster_addresses(&self) -> Vec<String> {
        self.nodes.iter().map(|node| format!("127.0.0.1:{}", node.port + 1)).collect()
    }

    /// Unseals each node, and waits for an active node.
    ///
    /// # Errors
    /// If that takes longer than [`LONG`].
    pub fn unseal(&self) -> anyhow::Result<()> {
        self.nodes.iter().filter(|node| node.is_running()).for_each(|node| node.unseal(&self.keys));
        self.active().map(|_| ())
    }

    /// Returns the active node.
    ///
    /// # Errors
    /// If there is no active node within [`LONG`].
    pub fn active(&self) -> anyhow::Result<&Client> {
        Ok(&self.nodes[self.find_active()?])
    }

    fn prepare(&mut self) -> anyhow::Result<()> {
        let active = self.active()?.clone();
        let root = self.root.clone();
        let policy = "path \"*\" { capabilities = [\"create\", \"read\", \"update\", \"delete\", \"list\"] }";
        active.must("PUT", "sys/policies/acl/bench", &root, &json!({"policy": policy}))?;
        active.must("POST", &format!("sys/mounts/{MOUNT}"), &root, &json!({"type": "kv", "options": {"version": "2"}}))?;
        let request = json!({"policies": ["bench"], "no_parent": true, "ttl": "24h"});
        let created = active.must("POST", "auth/token/create", &root, &request)?;
        self.token = created["auth"]["client_token"].as_str().context("no token in the response")?.into();
        // OpenBao prepares a new KV store in the background.
        wait_for("a store that takes writes", LONG, || {
            let written = active.call("PUT", &format!("{MOUNT}/data/ready"), &self.token, Some(&json!({"data": {"a": "b"}})));
            written.is_some_and(|(status, _)| status == 200).then_some(())
        })
    }

    /// Returns the sum of a metric over all nodes that export it. `None` if none does.
    pub fn metric(&self, name: &str) -> Option<f64> {
        let values: Vec<f64> = self.nodes.iter().filter_map(|node| node.metric(name)).collect();
        (!values.is_empty()).then(|| values.iter().sum())
    }
}

impl Cluster for VaultCluster {
    fn system(&self) -> System {
        self.system
    }
    fn servers(&self) -> Vec<&Process> {
        self.nodes.iter().map(|node| &node.process).collect()
    }
    fn servers_mut(&mut self) -> Vec<&mut Process> {
        self.nodes.iter_mut().map(|node| &mut node.process).collect()
    }
    fn target(&self) -> anyhow::Result<Target> {
        Ok(Target::Vault { address: self.active()?.address.clone(), token: self.token.clone(), tls: None })
    }
    fn target_by_tls(&self) -> anyhow::Result<Target> {
        let index = self.active_index()?;
        let tls = Some(Tls { authority: self.certified.authority.clone() });
        Ok(Target::Vault { address: self.tls_addresses[index].clone(), token: self.token.clone(), tls })
    }
    fn targets(&self) -> Vec<Target> {
        self.nodes.iter().map(|node| Target::Vault { address: node.address.clone(), token: self.token.clone(), tls: None }).collect()
    }
    fn term(&self) -> Option<f64> {
        let (_, response) = self.active().ok()?.get("sys/storage/raft/autopilot/state", &self.root)?;
        let servers = response["data"]["servers"].as_object()?;
        servers.values().filter_map(|server| server["last_term"].as_f64()).reduce(f64::max)
    }
    fn restart(&mut self) -> anyhow::Result<()> {
        self.start_nodes();
        self.unseal()
    }
    fn root_token(&self) -> Option<String> {
        Some(self.root.clone())
    }
    fn checkpoints(&self) -> Option<Checkpoints> {
        const TAKEN: &str = "vault_raft_snapshot_takeSnapshot";
        if self.system != System::Coffer {
            return None;
        }
        let nodes: Vec<Metrics> = self.nodes.iter().filter_map(|node| node.metrics()).collect();
        // The metric doesn't exist before the first snapshot.
        let sum = |name: String| nodes.iter().filter_map(|node| node.sum(&name)).sum();
        Some(Checkpoints {
            count: sum(format!("{TAKEN}_count")),
            ms: sum(format!("{TAKEN}_sum")),
            longest_ms: nodes.iter().filter_map(|node| node.recent_max(TAKEN)).reduce(f64::max),
        })
    }
    fn audited_bytes(&self) -> f64 {
        let files = fs::read_dir(&self.folder).into_iter().flatten().flatten();
        let audits = files.filter(|file| file.file_name().to_string_lossy().ends_with("audit.log"));
        audits.filter_map(|file| Some(file.metadata().ok()?.len() as f64)).sum()
    }
    fn own_counters(&self) -> OwnCounters {
        if self.system != System::Coffer {
            return OwnCounters::new();
        }
        let named = [("own syncs", "vault_raft_log_syncs"), ("own raft entries", "vault_raft_apply")];
        named.into_iter().filter_map(|(name, metric)| Some((name, self.metric(metric)?))).collect()
    }
}

/// Selects the node's program and adds a listener with TLS. Returns the listener's address.
fn configure(node: &mut Node, program: &Program, config: &ClusterConfig) -> String {
    node.program.clone_from(&program.binary);
    // OpenBao opens a cluster port next to each API port.
    let port = free_ports();
    let listener = format!(
        "listener \"tcp\" {{\n  address = \"127.0.0.1:{port}\"\n  cluster_address = \"127.0.0.1:{cluster_port}\"\n\
         \x20 tls_cert_file = \"{certificate}\"\n  tls_key_file = \"{key}\"\n}}\n",
        cluster_port = port + 1,
        certificate = node.config().with_file_name("tls.crt").display(),
        key = node.config().with_file_name("tls.key").display(),
    );
    let lines = program.lines.replace("{folder}", &node.folder().display().to_string()) + &config.lines;
    node.configure("log_level = \"info\"", "log_level = \"warn\"");
    node.configure("storage \"raft\" {", &format!("{listener}{lines}storage \"raft\" {{"));
    format!("127.0.0.1:{port}")
}
