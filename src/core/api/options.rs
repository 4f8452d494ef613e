//! Options of the core, from the configuration file.

use std::path::PathBuf;
use std::time::Duration;

use serde_json::{Map, Value};

use crate::access::lockout;
use crate::base::HostAccess;
use crate::node::drill::Silence;
use crate::node::seal::UnsealerSet;
use crate::node::usage::USAGE_GAUGE_PERIOD_DEFAULT;
use crate::set::OutageReturnConfig;
use crate::snapshots::SafetySnapshotConfig;
use coffer_plugin::HostConfig;
use coffer_types::Ttl;
use coffer_types::limits::{DEFAULT_LEASE_TTL_SECS, WAL_WAIT_DEFAULT};

/// `enable_unauthenticated_access`: operations that need key shares, but no token.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UnauthenticatedAccess {
    /// `sys/generate-root`.
    pub generate_root: bool,
    /// `sys/rekey`.
    pub rekey: bool,
}

/// Reads on standbys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StandbyReads {
    /// The active node serves all requests.
    #[default]
    Disabled,
    /// A standby serves reads, and its responses reflect every write that was acknowledged before.
    Linearizable,
    /// A standby serves reads from its present state, which may lack the last writes.
    Stale,
}

/// Options of the core. The defaults are those of Vault.
#[derive(Clone, Debug)]
pub struct CoreOptions {
    /// `default_lease_ttl`: default TTL of leases and tokens whose mount has none.
    pub default_lease_ttl: Ttl,
    /// `max_lease_ttl`: maximum TTL of leases and tokens.
    pub max_lease_ttl: Ttl,
    /// `cluster_name`. Default: generated at initialization.
    pub cluster_name: Option<String>,
    /// Whether a listener has `redact_cluster_name`.
    pub redacts_cluster_name: bool,
    /// `usage_gauge_period`: interval at which the active node counts tokens, leases, entities and secrets. Not zero.
    pub usage_gauge_period: Duration,
    /// URL of this node for clients.
    pub api_addr: String,
    /// `host:port` at which other sites reach any node of this cluster, if they can't use the nodes' own addresses.
    pub site_addr: Option<String>,
    /// Whether the web interface is enabled.
    pub ui: bool,
    /// Maximum time that a secondary waits until a forwarded write is replicated.
    pub wal_wait: Duration,
    /// Time limit of requests, from which their wait for a job follows.
    pub max_request_duration: Duration,
    /// Behavior of a primary that returns after an outage.
    pub after_outage: OutageReturnConfig,
    /// Storage of the snapshot that a cluster saves before it becomes a secondary; `None` without a disk.
    pub kept_snapshots: Option<SafetySnapshotConfig>,
    /// Folder for loaded snapshots, from which secrets are recovered; `None` without a disk.
    pub loaded_snapshots: Option<PathBuf>,
    /// Interrupts the connections of clients during a drill.
    pub silence: Silence,
    /// `user_lockout`: lockout settings of mounts without their own.
    pub lockout: lockout::LockoutConfigs,
    /// In dev mode, version of the key-value engine that is mounted at `secret/` at the first start.
    pub dev_kv: Option<&'static str>,
    /// Seals for auto-unseal.
    pub seals: UnsealerSet,
    /// Whether this node serves reads while it is a standby.
    pub standby_reads: StandbyReads,
    /// `max_concurrent_requests`: not zero. Default: depends on the number of processors.
    pub max_concurrent_requests: Option<usize>,
    /// Settings of external plugins.
    pub plugins: HostConfig,
    /// Libraries and cloud identity of the machine.
    pub host_access: HostAccess,
    /// Version in `sys/health` and `sys/seal-status`.
    pub api_version: &'static str,
    /// Operations that need no token.
    pub unauthenticated_access: UnauthenticatedAccess,
    /// File for audit records of operators while no audit device works; `None` rejects all requests then.
    pub last_resort: Option<PathBuf>,
    /// `sys/config/state/sanitized`: the configuration without its secrets.
    pub sanitized: Map<String, Value>,
}

impl Default for CoreOptions {
    fn default() -> Self {
        Self {
            default_lease_ttl: Ttl(DEFAULT_LEASE_TTL_SECS),
            max_lease_ttl: Ttl(DEFAULT_LEASE_TTL_SECS),
            cluster_name: None,
            redacts_cluster_name: false,
            usage_gauge_period: USAGE_GAUGE_PERIOD_DEFAULT,
            api_addr: String::new(),
            site_addr: None,
            ui: false,
            wal_wait: WAL_WAIT_DEFAULT,
            max_request_duration: Duration::from_secs(90),
            after_outage: OutageReturnConfig::default(),
            kept_snapshots: None,
            loaded_snapshots: None,
            silence: Silence::default(),
            lockout: lockout::LockoutConfigs::default(),
            dev_kv: None,
            seals: UnsealerSet::default(),
            unauthenticated_access: UnauthenticatedAccess::default(),
            standby_reads: StandbyReads::default(),
            max_concurrent_requests: None,
            plugins: HostConfig::default(),
            host_access: HostAccess::default(),
            api_version: coffer_types::ENTERPRISE_API_VERSION,
            last_resort: None,
            sanitized: Map::new(),
        }
    }
}
