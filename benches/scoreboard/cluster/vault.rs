//! A cluster of three nodes with the Vault API (Coffer, Vault or OpenBao): initialized, unsealed, with a KV store of version 2 and a token.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context;
use serde_json::{Value, json};

use super::authority::{TestCertificate, issue_certificate};
use super::server::{Server, free_ports};
use super::vault_api::{Metrics, VaultApi};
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
        Self { system: System::Vault, binary: binary.into(), lines: "disable_mlock = true\n".into() }
    }
}

pub struct VaultCluster {
    system: System,
    folder: PathBuf,
    servers: Vec<Server>,
    /// API client of each node, in the order of the servers.
    pub apis: Vec<VaultApi>,
    /// Cluster address of each node, such as `127.0.0.1:8201`, in the order of the servers.
    pub cluster_addresses: Vec<String>,
    /// TLS address of each node for clients, in the order of the servers.
    tls_addresses: Vec<String>,
    certified: TestCertificate,
    pub unseal_key: String,
    pub root_token: String,
    /// Service token with the permissions for the load.
    pub token: String,
}

impl VaultCluster {
    /// Starts a cluster and prepares it for the load.
    ///
    /// # Errors
    /// If a node does not start or does not join.
    pub fn start(program: &Program, config: &ClusterConfig) -> anyhow::Result<Self> {
        let mut cluster = Self::start_uninitialized(program, config)?;
        cluster.initialise()?;
        cluster.unseal()?;
        cluster.prepare()?;
        // OpenBao's device is in its configuration.
        if config.audit && program.system != System::OpenBao {
            let options = json!({"type": "file", "options": {"file_path": config.folder.join("audit.log")}});
            cluster.active()?.must("PUT", "sys/audit/file", &cluster.root_token, &options)?;
        }
        Ok(cluster)
    }

    /// Starts the nodes only.
    ///
    /// # Errors
    /// If a node does not start.
    pub fn start_uninitialized(program: &Program, config: &ClusterConfig) -> anyhow::Result<Self> {
        fs::create_dir_all(&config.folder)?;
        let certified = issue_certificate()?;
        fs::write(config.folder.join("tls.crt"), &certified.certificate)?;
        fs::write(config.folder.join("tls.key"), &certified.key)?;
        let nodes = config.nodes.unwrap_or(NODES) as usize;
        let ports: Vec<Ports> = free_ports(4 * nodes)?.chunks(4).map(Ports::of).collect();
        let (mut servers, mut apis) = (Vec::new(), Vec::new());
        for (node, own) in ports.iter().enumerate() {
            let name = format!("{}{}", config.name, node + 1);
            let others = ports.iter().map(|ports| ports.api).filter(|port| *port != own.api);
            let config_file = config.folder.join(format!("{name}.hcl"));
            fs::create_dir_all(config.folder.join(&name))?;
            fs::write(&config_file, configuration(program, config, &name, own, others))?;
            let arguments = vec!["server".into(), format!("-config={}", config_file.display())];
            servers.push(Server::new(&name, &program.binary, arguments, config.folder.join(format!("{name}.log"))));
            apis.push(VaultApi::new(&format!("127.0.0.1:{}", own.api)));
        }
        let mut cluster = Self {
            system: program.system,
            folder: config.folder.clone(),
            servers,
            apis,
            cluster_addresses: ports.iter().map(|ports| format!("127.0.0.1:{}", ports.cluster)).collect(),
            tls_addresses: ports.iter().map(|ports| format!("127.0.0.1:{}", ports.tls)).collect(),
            certified,
            unseal_key: String::new(),
            root_token: String::new(),
            token: String::new(),
        };
        cluster.start_processes()?;
        Ok(cluster)
    }

    /// Starts all nodes at once, as after a power failure.
    ///
    /// # Errors
    /// If a node exits or does not respond.
    pub fn start_processes(&mut self) -> anyhow::Result<()> {
        for server in &mut self.servers {
            server.start()?;
        }
        for (server, api) in self.servers.iter_mut().zip(&self.apis) {
            wait_for("a response of a node", LONG, || {
                let is_there = api.call("GET", "sys/seal-status", "", None).is_ok();
                (is_there || server.has_exited()).then_some(())
            })?;
            anyhow::ensure!(!server.has_exited(), "{} exited:\n{}", server.name, server.log_tail());
        }
        Ok(())
    }

    fn initialise(&mut self) -> anyhow::Result<()> {
        let shares = json!({"secret_shares": 1, "secret_threshold": 1});
        let response = self.apis[0].must("PUT", "sys/init", "", &shares).context("initialise")?;
        self.unseal_key = response["keys"][0].as_str().context("no unseal key in the response")?.into();
        self.root_token = response["root_token"].as_str().context("no root token in the response")?.into();
        Ok(())
    }

    /// Unseals each node, and waits for an active node.
    ///
    /// # Errors
    /// If that takes longer than [`LONG`].
    pub fn unseal(&self) -> anyhow::Result<()> {
        for (server, api) in self.servers.iter().zip(&self.apis).filter(|(server, _)| server.pid().is_some()) {
            let unsealed = wait_for("an unsealed node", LONG, || {
                if matches!(api.health(), 200 | 429 | 472 | 473) {
                    return Some(());
                }
                let _ = api.call("PUT", "sys/unseal", "", Some(&json!({"key": self.unseal_key})));
                matches!(api.health(), 200 | 429 | 472 | 473).then_some(())
            });
            unsealed.with_context(|| format!("{} said:\n{}", server.name, server.log_tail()))?;
        }
        self.active().map(|_| ())
    }

    /// Returns the active node.
    ///
    /// # Errors
    /// If there is no active node within [`LONG`].
    pub fn active(&self) -> anyhow::Result<&VaultApi> {
        wait_for("an active node", LONG, || self.apis.iter().find(|api| api.health() == 200))
    }

    fn prepare(&mut self) -> anyhow::Result<()> {
        let active = self.active()?.clone();
        let root = self.root_token.clone();
        let policy = "path \"*\" { capabilities = [\"create\", \"read\", \"update\", \"delete\", \"list\"] }";
        active.must("PUT", "sys/policies/acl/bench", &root, &json!({"policy": policy}))?;
        active.must("POST", &format!("sys/mounts/{MOUNT}"), &root, &json!({"type": "kv", "options": {"version": "2"}}))?;
        let request = json!({"policies": ["bench"], "no_parent": true, "ttl": "24h"});
        let created = active.must("POST", "auth/token/create", &root, &request)?;
        self.token = created["auth"]["client_token"].as_str().context("no token in the response")?.into();
        // OpenBao prepares a new KV store in the background.
        wait_for("a store that takes writes", LONG, || {
            let written = active.call("PUT", &format!("{MOUNT}/data/ready"), &self.token, Some(&json!({"data": {"a": "b"}})));
            written.is_ok_and(|(status, _)| status == 200).then_some(())
        })?;
        // Wait for all nodes: with two voters, a write would need other acknowledgments.
        wait_for("all voters", LONG, || {
            let (_, response) = active.call("GET", "sys/storage/raft/configuration", &root, None).ok()?;
            let voters =
                response["data"]["config"]["servers"].as_array()?.iter().filter(|server| server["voter"] == Value::Bool(true)).count();
            (voters == self.apis.len()).then_some(())
        })
    }

    /// Returns the sum of a metric over all nodes that export it. `None` if none does.
    pub fn metric(&self, name: &str) -> Option<f64> {
        let values: Vec<f64> = self.apis.iter().filter_map(|api| api.metric(name, &self.root_token)).collect();
        (!values.is_empty()).then(|| values.iter().sum())
    }
}

impl Cluster for VaultCluster {
    fn system(&self) -> System {
        self.system
    }
    fn servers(&self) -> &[Server] {
        &self.servers
    }
    fn servers_mut(&mut self) -> &mut [Server] {
        &mut self.servers
    }
    fn target(&self) -> anyhow::Result<Target> {
        Ok(Target::Vault { address: self.active()?.address.clone(), token: self.token.clone(), tls: None })
    }
    fn target_by_tls(&self, shows_certificate: bool) -> anyhow::Result<Target> {
        let index = self.active_index()?;
        let identity = shows_certificate.then(|| format!("{}{}", self.certified.certificate, self.certified.key));
        let tls = Some(Tls { authority: self.certified.authority.clone(), identity });
        Ok(Target::Vault { address: self.tls_addresses[index].clone(), token: self.token.clone(), tls })
    }
    fn targets(&self) -> Vec<Target> {
        self.apis.iter().map(|api| Target::Vault { address: api.address.clone(), token: self.token.clone(), tls: None }).collect()
    }
    fn term(&self) -> Option<f64> {
        let (_, response) = self.active().ok()?.call("GET", "sys/storage/raft/autopilot/state", &self.root_token, None).ok()?;
        let servers = response["data"]["servers"].as_object()?;
        servers.values().filter_map(|server| server["last_term"].as_f64()).reduce(f64::max)
    }
    fn restart(&mut self) -> anyhow::Result<()> {
        self.start_processes()?;
        self.unseal()
    }
    fn root_token(&self) -> Option<String> {
        Some(self.root_token.clone())
    }
    fn checkpoints(&self) -> Option<Checkpoints> {
        const TAKEN: &str = "vault_raft_snapshot_takeSnapshot";
        if self.system != System::Coffer {
            return None;
        }
        let nodes: Vec<Metrics> = self.apis.iter().filter_map(|api| api.metrics(&self.root_token)).collect();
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

/// Ports of a node.
struct Ports {
    api: u16,
    cluster: u16,
    tls: u16,
    /// OpenBao opens a cluster port next to each API port.
    tls_cluster: u16,
}

impl Ports {
    fn of(four: &[u16]) -> Self {
        Self { api: four[0], cluster: four[1], tls: four[2], tls_cluster: four[3] }
    }
}

fn configuration(program: &Program, config: &ClusterConfig, name: &str, own: &Ports, others: impl Iterator<Item = u16>) -> String {
    let folder = config.folder.join(name);
    let joins: String = others.map(|port| format!("  retry_join {{ leader_api_addr = \"http://127.0.0.1:{port}\" }}\n")).collect();
    let lines = program.lines.replace("{folder}", &folder.display().to_string()) + &config.lines;
    let Ports { api: port, cluster: cluster_port, tls, tls_cluster } = own;
    format!(
        "cluster_name = \"{cluster}\"\napi_addr = \"http://127.0.0.1:{port}\"\ncluster_addr = \"https://127.0.0.1:{cluster_port}\"\n\
         log_level = \"warn\"\n\
         listener \"tcp\" {{\n  address = \"127.0.0.1:{port}\"\n  cluster_address = \"127.0.0.1:{cluster_port}\"\n  tls_disable = true\n\
         \x20 telemetry {{ unauthenticated_metrics_access = true }}\n}}\n\
         listener \"tcp\" {{\n  address = \"127.0.0.1:{tls}\"\n  cluster_address = \"127.0.0.1:{tls_cluster}\"\n\
         \x20 tls_cert_file = \"{certificate}\"\n  tls_key_file = \"{key}\"\n}}\n\
         storage \"raft\" {{\n  path = \"{path}\"\n  node_id = \"{name}\"\n{joins}}}\n{lines}",
        cluster = config.name,
        path = folder.display(),
        certificate = config.folder.join("tls.crt").display(),
        key = config.folder.join("tls.key").display(),
    )
}
