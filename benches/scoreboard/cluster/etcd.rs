//! A cluster of etcd nodes, from Debian's package `etcd-server`.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use coffer_testkit::cluster::Process;
use coffer_testkit::free_ports;
use serde_json::Value;

use super::{Cluster, ClusterConfig, LONG, NODES, System, wait_for};
use crate::load::plan::Target;
use crate::wan::Wan;

pub struct EtcdCluster {
    binary: PathBuf,
    /// Process and arguments of each node.
    servers: Vec<(Process, Vec<String>)>,
    addresses: Vec<String>,
}

/// Returns the path of the binary.
///
/// # Errors
/// If it is not installed. The error contains instructions.
pub fn binary() -> anyhow::Result<PathBuf> {
    super::programs::program("COFFER_BENCH_ETCD", "etcd")
}

/// Returns the version of the binary.
///
/// # Errors
/// If it cannot be run.
pub fn version(binary: &Path) -> anyhow::Result<String> {
    super::programs::first_line_of(binary, &["--version"])
}

/// Starts a cluster.
///
/// # Errors
/// If a node does not start, or no leader is elected.
pub fn start(binary: &Path, config: &ClusterConfig) -> anyhow::Result<EtcdCluster> {
    let ports = ports(config);
    launch(binary, config, &ports, &peer_addresses(&ports), &[])
}

/// Starts a cluster whose members reach each other through a relay, with the timings that etcd recommends for that round trip.
///
/// # Errors
/// As [`start`].
pub fn start_distant(binary: &Path, config: &ClusterConfig, round_trip: Duration) -> anyhow::Result<(EtcdCluster, Wan)> {
    let ports = ports(config);
    let mut wan = Wan::start(&peer_addresses(&ports))?;
    wan.become_like(round_trip / 2, 0.0)?;
    let millis = round_trip.as_millis();
    let timings = [format!("--heartbeat-interval={millis}"), format!("--election-timeout={}", millis * 10)];
    Ok((launch(binary, config, &ports, &wan.doors, &timings)?, wan))
}

/// Returns the client port of each member. Its peer port is the next one.
fn ports(config: &ClusterConfig) -> Vec<u16> {
    (0..config.nodes.unwrap_or(NODES)).map(|_| free_ports()).collect()
}

fn peer_addresses(ports: &[u16]) -> Vec<String> {
    ports.iter().map(|port| format!("127.0.0.1:{}", port + 1)).collect()
}

fn launch(binary: &Path, config: &ClusterConfig, ports: &[u16], advertised: &[String], options: &[String]) -> anyhow::Result<EtcdCluster> {
    fs::create_dir_all(&config.folder)?;
    let name = |node: usize| format!("{}{}", config.name, node + 1);
    let peers: Vec<String> = advertised.iter().enumerate().map(|(node, address)| format!("{}=https://{address}", name(node))).collect();
    let (mut servers, mut addresses) = (Vec::new(), Vec::new());
    for (node, port) in ports.iter().enumerate() {
        let (client, peer) = (format!("http://127.0.0.1:{port}"), format!("https://127.0.0.1:{}", port + 1));
        let folder = config.folder.join(name(node));
        let arguments: Vec<String> = [
            ("--name", name(node)),
            ("--data-dir", folder.display().to_string()),
            ("--listen-client-urls", client.clone()),
            ("--advertise-client-urls", client),
            ("--listen-peer-urls", peer),
            ("--initial-advertise-peer-urls", format!("https://{}", advertised[node])),
            ("--initial-cluster", peers.join(",")),
            ("--initial-cluster-state", "new".into()),
            ("--log-level", "error".into()),
            ("--logger", "zap".into()),
        ]
        .into_iter()
        .flat_map(|(option, value)| [option.to_owned(), value])
        // TLS between nodes, like the other systems.
        .chain(["--peer-auto-tls".to_owned()])
        .chain(options.iter().cloned())
        .collect();
        servers.push((Process::new(folder.with_extension("log")), arguments));
        addresses.push(format!("127.0.0.1:{port}"));
    }
    let mut cluster = EtcdCluster { binary: binary.into(), servers, addresses };
    cluster.restart()?;
    Ok(cluster)
}

/// Starts `etcdctl make-mirror`, which copies each change of `source` to `destination`.
///
/// # Errors
/// If `etcdctl` is not installed.
pub fn mirror(source: &str, destination: &Target, log: PathBuf) -> anyhow::Result<Process> {
    let mut process = Process::new(log);
    let mut command = process.command(&super::programs::program("COFFER_BENCH_ETCDCTL", "etcdctl")?);
    process.start(command.args(["--endpoints", source, "make-mirror", "--prefix=bench-", destination.address()]));
    Ok(process)
}

impl EtcdCluster {
    /// Returns the leader's address; `None` without a leader.
    fn leader(&self) -> Option<String> {
        self.addresses.iter().find(|address| is_leader(address).unwrap_or(false)).cloned()
    }
}

/// Queries etcd's JSON gateway.
fn is_leader(address: &str) -> anyhow::Result<bool> {
    let mut response = ureq::post(format!("http://{address}/v3/maintenance/status")).send("{}")?;
    let status: Value = serde_json::from_str(&response.body_mut().read_to_string()?)?;
    let leader = status["leader"].as_str().context("no leader")?;
    Ok(Some(leader) == status["header"]["member_id"].as_str())
}

impl Cluster for EtcdCluster {
    fn system(&self) -> System {
        System::Etcd
    }
    fn servers(&self) -> Vec<&Process> {
        self.servers.iter().map(|(process, _)| process).collect()
    }
    fn servers_mut(&mut self) -> Vec<&mut Process> {
        self.servers.iter_mut().map(|(process, _)| process).collect()
    }
    fn target(&self) -> anyhow::Result<Target> {
        let address = wait_for("a leader of etcd", LONG, || self.leader())?;
        Ok(Target::Etcd { address })
    }
    fn targets(&self) -> Vec<Target> {
        self.addresses.iter().map(|address| Target::Etcd { address: address.clone() }).collect()
    }
    fn restart(&mut self) -> anyhow::Result<()> {
        for (process, arguments) in self.servers.iter_mut().filter(|(process, _)| process.pid().is_none()) {
            let mut command = process.command(&self.binary);
            process.start(command.args(arguments));
        }
        self.target().map(|_| ()).with_context(|| self.servers[0].0.log_tail())
    }
}
