//! Clusters of three processes on loopback, with all data in the scratch folder, so on the same disk.
//!
//! All systems serve clients over plain HTTP (etcd: gRPC), use their own TLS between nodes, have an audit device only on request, and are
//! called with a token other than the root token. The processes end with the scoreboard, also if it crashes.
//! Not here: the load ([`crate::load`]).

mod authority;
pub mod coffer;
pub mod etcd;
pub mod openbao;
pub mod pair;
pub mod programs;
pub mod proxy;
pub mod vault;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use coffer_testkit::cluster::Process;
pub use coffer_testkit::wait_for;
use nix::sys::signal::Signal;

use crate::load::plan::Target;

/// Number of nodes per cluster.
pub const NODES: u32 = 3;
/// Timeout for starting, elections and unsealing.
pub const LONG: Duration = Duration::from_secs(60);

/// System under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum System {
    Coffer,
    OpenBao,
    Etcd,
    Vault,
    Postgres,
}

impl System {
    /// Returns the name in results and on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Coffer => "coffer",
            Self::OpenBao => "openbao",
            Self::Etcd => "etcd",
            Self::Vault => "vault",
            Self::Postgres => "postgresql",
        }
    }

    /// Returns the number of objects for tests that take minutes to fill. OpenBao gets a tenth, because it would take hours.
    pub fn share_of(self, many: u32) -> u32 {
        if self == Self::Coffer { many } else { many / 10 }
    }
}

/// Configuration of a cluster.
#[derive(Clone, Debug, Default)]
pub struct ClusterConfig {
    /// Path of a new folder.
    pub folder: PathBuf,
    /// Prefix of the nodes' names.
    pub name: String,
    /// Whether to enable an audit device of type `file`, in each node's folder.
    pub audit: bool,
    /// Additional configuration of this system.
    pub lines: String,
    /// Number of nodes. Default: [`NODES`].
    pub nodes: Option<u32>,
}

/// Counters that the system itself exports, by name.
pub type OwnCounters = BTreeMap<&'static str, f64>;

/// Snapshots that the nodes have created of their own state since they started.
#[derive(Clone, Copy, Default)]
pub struct Checkpoints {
    pub count: f64,
    /// Total duration, during which the node applied no entries.
    pub ms: f64,
    /// Longest duration within about the last minute.
    pub longest_ms: Option<f64>,
}

/// A running cluster.
pub trait Cluster {
    fn system(&self) -> System;
    fn servers(&self) -> Vec<&Process>;
    fn servers_mut(&mut self) -> Vec<&mut Process>;
    /// Returns the address of the active node, with a token, for writes.
    ///
    /// # Errors
    /// If there is no active node within [`LONG`].
    fn target(&self) -> anyhow::Result<Target>;
    /// Returns the address of the active node for TLS.
    ///
    /// # Errors
    /// If there is no active node, or the system is not measured with TLS.
    fn target_by_tls(&self) -> anyhow::Result<Target> {
        anyhow::bail!("{} is measured without TLS", self.system().name())
    }
    /// Returns the address of each node, in the order of the servers.
    fn targets(&self) -> Vec<Target>;
    /// Returns the index of the active node.
    ///
    /// # Errors
    /// See [`Cluster::target`].
    fn active_index(&self) -> anyhow::Result<usize> {
        let active = self.target()?;
        let index = self.targets().iter().position(|target| target.address() == active.address());
        index.context("the active node belongs to the cluster")
    }
    /// Returns Raft's term, which increases with each election. `None` if the system doesn't report it.
    fn term(&self) -> Option<f64> {
        None
    }
    /// Starts all stopped nodes, and waits until the cluster accepts writes.
    ///
    /// # Errors
    /// If it does not accept writes within [`LONG`].
    fn restart(&mut self) -> anyhow::Result<()>;

    /// Kills all nodes with SIGKILL at nearly the same time. An instrumented binary gets SIGTERM, because it writes its profile at exit.
    fn kill(&mut self) {
        let signal = if std::env::var_os("LLVM_PROFILE_FILE").is_some() { Signal::SIGTERM } else { Signal::SIGKILL };
        for server in self.servers() {
            server.signal(signal);
        }
        for server in self.servers_mut() {
            server.wait();
        }
    }
    /// Returns the system's own counters by name, summed over all nodes.
    fn own_counters(&self) -> OwnCounters {
        OwnCounters::new()
    }
    /// Returns the root token, if the system has one.
    fn root_token(&self) -> Option<String> {
        None
    }
    /// Returns the snapshots that the nodes have created of their own state. `None` if they don't report them.
    fn checkpoints(&self) -> Option<Checkpoints> {
        None
    }
    /// Size of all audit files, in bytes.
    fn audited_bytes(&self) -> f64 {
        0.0
    }
    /// Process ids of running nodes.
    fn pids(&self) -> Vec<u32> {
        self.servers().into_iter().filter_map(Process::pid).collect()
    }
}
