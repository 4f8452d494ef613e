//! Server configuration: files, folders of files, environment. Reads HCL and JSON, and returns one clear error, or a [`Config`] with
//! warnings.
//!
//! Later files override earlier ones, except for listeners and `initialize`, which are combined. Relative paths are relative to the working
//! directory. Not here: applying the configuration (`node`).

mod custom_headers;
mod initialize;
mod listener;
mod lockout;
mod read;
#[cfg(test)]
pub mod reference;
mod registration;
mod restrictions;
mod sanitized;
mod seal;
mod storage;
#[cfg(test)]
mod vault_lists;

use std::path::PathBuf;
use std::time::Duration;

pub use initialize::{Expression, InitializeStanza, RequestStanza, Source, ValueType};
pub use listener::{Listener, Tls, bind_address};
pub use lockout::UserLockout;
pub use registration::Registration;
pub use seal::ProcessIdentity;
pub use seal::SealStanza;
pub use storage::{StorageConfig, StorageKind};

pub use coffer_config_file::{ConfigError, Warnings, is_empty_folder, is_stream};

use super::kubernetes_api::KubernetesApi;
use super::memory::MemoryBudget;
use coffer_config_file::{self as config_file, Log, Shape};
use coffer_core::UnauthenticatedAccess;
use coffer_core::node::seal::UnsealerSet;
use coffer_core::node::seal::join::JoinTarget;
use coffer_core::set::OutageReturnConfig;
use coffer_http::MetricsAccess;
use coffer_types::Ttl;

/// Keys with stanzas.
const SHAPE: Shape = Shape {
    labeled: &["listener", "storage", "backend", "ha_storage", "seal", "user_lockout", "service_registration", "kms_library", "entropy"],
    unlabeled: &[
        "telemetry",
        "replication",
        "egress",
        "retry_join",
        "profiling",
        "reporting",
        "inflight_requests_logging",
        "sentinel",
        "request_limiter",
    ],
};

/// Keys of stanzas with arbitrary data.
const UNPARSED: &[&str] = &["audit", "initialize"];

/// Stanza `replication`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replication {
    /// Maximum size of retained WAL records, in bytes. The default depends on the disk.
    pub keep_bytes: Option<u64>,
    /// Maximum age of retained WAL records.
    pub keep: Duration,
    /// Timeout of a secondary for receiving its own forwarded write.
    pub wal_wait: Duration,
    /// Behavior of a primary that returns after an outage.
    pub after_outage: OutageReturnConfig,
    /// Folder for the snapshot that a cluster saves before it becomes a secondary. Default: in the data folder.
    pub kept_snapshots_path: Option<PathBuf>,
    /// Maximum age of these snapshots.
    pub kept_snapshots_max_age: Ttl,
    /// Maximum number of these snapshots.
    pub kept_snapshots_max_count: u64,
}

impl Default for Replication {
    fn default() -> Self {
        use coffer_types::limits::{WAL_KEEP_DEFAULT, WAL_WAIT_DEFAULT};
        Self {
            keep_bytes: None,
            keep: WAL_KEEP_DEFAULT,
            wal_wait: WAL_WAIT_DEFAULT,
            after_outage: OutageReturnConfig::default(),
            kept_snapshots_path: None,
            kept_snapshots_max_age: Ttl(30 * 24 * 3600),
            kept_snapshots_max_count: 5,
        }
    }
}

/// The configuration.
#[derive(Clone, Debug)]
pub struct Config {
    /// Listeners. At least one after the check.
    pub listeners: Vec<Listener>,
    /// Stanza `storage`.
    pub storage: Option<StorageConfig>,
    /// URL of this node's API for others.
    pub api_addr: Option<String>,
    /// URL or `host:port` of this node's cluster port for others.
    pub cluster_addr: Option<String>,
    /// URL or `host:port` of a load balancer before the cluster ports of all nodes, for other sites.
    pub site_addr: Option<String>,
    /// Name of the cluster, which `sys/health` returns.
    pub cluster_name: Option<String>,
    /// Whether to serve the web page at `/ui/`.
    pub ui: bool,
    /// Whether the reported version ends in `+ent`.
    pub report_enterprise: bool,
    /// Settings `log_*`.
    pub log: Log,
    /// Default of the maximum request duration of a listener.
    pub default_max_request_duration: Duration,
    /// Default TTL of leases.
    pub default_lease_ttl: Ttl,
    /// Maximum TTL of leases.
    pub max_lease_ttl: Ttl,
    /// Stanza `replication`.
    pub replication: Replication,
    /// Stanzas `initialize`, in order.
    pub initialize: Vec<InitializeStanza>,
    /// Stanzas `user_lockout`.
    pub user_lockout: UserLockout,
    /// Stanza `service_registration`.
    pub registration: Option<Registration>,
    /// Stanzas `seal`, as written.
    pub seal_stanzas: Vec<SealStanza>,
    /// API of the Kubernetes cluster in which this node runs.
    pub kubernetes: Option<KubernetesApi>,
    /// `seal` stanzas and the environment, combined.
    pub seals: UnsealerSet,
    /// Setting `enable_unauthenticated_access`.
    pub unauthenticated_access: UnauthenticatedAccess,
    /// Setting `disable_performance_standby`.
    pub disable_performance_standby: bool,
    /// Setting `disable_clustering`.
    pub disable_clustering: bool,
    /// Setting `disable_linearizable_reads`.
    pub disable_linearizable_reads: bool,
    /// Setting `max_concurrent_requests`; zero for the default.
    pub max_concurrent_requests: u64,
    /// Setting `drain_time`.
    pub drain_time: Ttl,
    /// Setting `memory_limit`, in bytes.
    pub memory_limit: Option<u64>,
    /// `memory_limit` and the limit of the container, combined when a server starts.
    pub(super) memory: MemoryBudget,
    /// Settings of external plugins.
    pub plugins: coffer_plugin::HostConfig,
    /// Stanzas `kms_library` and `egress`, and the setting `cloud_identity_namespaces`.
    pub host_access: coffer_core::base::HostAccess,
    /// Whether `sys/metrics` is enabled.
    pub has_metrics: bool,
    /// `usage_gauge_period` of `telemetry`.
    pub usage_gauge_period: Option<Duration>,
    /// File for the process id.
    pub pid_file: Option<PathBuf>,
    /// Warnings to print at startup.
    pub warnings: Warnings,
    /// Files without settings. If a required setting is missing, the error mentions them.
    pub idle_files: Vec<String>,
}

impl Default for Config {
    fn default() -> Self {
        let ttl = Ttl(coffer_types::limits::DEFAULT_LEASE_TTL_SECS);
        Self {
            listeners: Vec::new(),
            storage: None,
            api_addr: None,
            cluster_addr: None,
            site_addr: None,
            cluster_name: None,
            ui: true,
            report_enterprise: true,
            log: Log::default(),
            default_max_request_duration: Duration::from_secs(90),
            default_lease_ttl: ttl,
            max_lease_ttl: ttl,
            replication: Replication::default(),
            initialize: Vec::new(),
            user_lockout: UserLockout::default(),
            registration: None,
            kubernetes: None,
            seal_stanzas: Vec::new(),
            seals: UnsealerSet::default(),
            unauthenticated_access: UnauthenticatedAccess::default(),
            disable_performance_standby: false,
            disable_clustering: false,
            disable_linearizable_reads: false,
            max_concurrent_requests: 0,
            drain_time: Ttl(3),
            memory_limit: None,
            memory: MemoryBudget::default(),
            plugins: coffer_plugin::HostConfig::default(),
            host_access: Default::default(),
            has_metrics: true,
            usage_gauge_period: None,
            pid_file: None,
            warnings: Warnings::default(),
            idle_files: Vec::new(),
        }
    }
}

impl Config {
    /// Reads the files and folders in `paths`, and then the environment.
    ///
    /// # Errors
    /// The first invalid setting.
    pub fn load(paths: &[PathBuf], env: &dyn Fn(&str) -> Option<String>) -> Result<Self, ConfigError> {
        let mut config = Self::default();
        for path in paths {
            for (name, root) in config_file::load_except(path, &SHAPE, UNPARSED)? {
                if root.fields.is_empty() && root.blocks.is_empty() && root.unparsed.is_empty() {
                    config.warnings.push(format!("{name} sets nothing"));
                    config.idle_files.push(name);
                } else {
                    read::merge(&mut config, &name, &root)?;
                }
            }
        }
        read::environment(&mut config, env)?;
        config.check_restrictions()?;
        Ok(config)
    }

    /// Rejects an unknown key at the first start. A node with data must return after a restart, so it has a finding instead.
    ///
    /// # Errors
    /// With the first such key.
    pub fn check_keys(&self) -> Result<(), ConfigError> {
        let has_data =
            self.storage.as_ref().is_some_and(|storage| storage.kind == StorageKind::Raft && storage.path.join("state").exists());
        self.warnings.unknown_keys().first().filter(|_| !has_data).map_or(Ok(()), |key| Err(key.to_error()))
    }

    /// Rejects restrictions that other settings contradict, also at a reload.
    fn check_restrictions(&self) -> Result<(), ConfigError> {
        let open = self.unauthenticated_access;
        let is_contradicted = |closed: UnauthenticatedAccess| closed.rekey && open.rekey || closed.generate_root && open.generate_root;
        if self.listeners.iter().any(|listener| is_contradicted(listener.needs_token_for)) {
            return Err(ConfigError::whole(
                "enable_unauthenticated_access applies to all listeners, and contradicts disable_unauthed_rekey_endpoints or \
                 disable_unauthed_generate_root_endpoints",
            ));
        }
        let has_cluster_port = self.storage.as_ref().is_some_and(|storage| storage.kind == StorageKind::Raft)
            || self.cluster_addr.is_some()
            || self.listeners.iter().any(|listener| listener.cluster_address.is_some());
        if self.disable_clustering && has_cluster_port {
            return Err(ConfigError::whole("disable_clustering contradicts storage \"raft\", cluster_addr and cluster_address"));
        }
        Ok(())
    }

    /// Returns the position of the listener that other nodes and redirected clients use by default.
    ///
    /// # Errors
    /// If no listener serves the API on TCP.
    pub fn api_listener(&self) -> Result<usize, ConfigError> {
        let serves_api = |listener: &Listener| listener.socket.is_none() && listener.metrics_access != MetricsAccess::Only;
        self.listeners.iter().position(serves_api).ok_or_else(|| {
            ConfigError::whole("at least one listener is required for the API: listener \"tcp\" { address = \"127.0.0.1:8200\" ... }")
        })
    }

    /// Returns the maximum duration of a request to `listener`.
    pub fn request_duration(&self, listener: &Listener) -> Duration {
        listener.max_request_duration.unwrap_or(self.default_max_request_duration)
    }

    /// Returns the nodes to join.
    pub fn retry_join(&self) -> &[JoinTarget] {
        self.storage.as_ref().map_or(&[], |storage| &storage.retry_join)
    }

    /// Checks the settings that a server requires outside of dev mode.
    ///
    /// # Errors
    /// The first missing setting.
    pub fn check(&self) -> Result<(), ConfigError> {
        if self.storage.is_none() {
            let idle = self.idle_files.first().map(|file| format!(" ({file} has no settings: is it empty?)")).unwrap_or_default();
            return Err(ConfigError::whole(format!("a storage stanza is required: storage \"raft\" {{ path = \"...\" }}{idle}")));
        }
        self.api_listener()?;
        if !self.initialize.is_empty() && self.retry_join().iter().any(|target| !target.auto_join.is_empty()) {
            return Err(ConfigError::whole(
                "initialize cannot be used with auto_join, which may miss nodes: list every node with leader_api_addr",
            ));
        }
        if self.default_lease_ttl > self.max_lease_ttl {
            return Err(ConfigError::whole("default_lease_ttl is greater than max_lease_ttl"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_may_have_byte_order_marks_and_other_encodings() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("c.hcl");
        let load = |bytes: &[u8]| -> Result<Config, ConfigError> {
            std::fs::write(&file, bytes).unwrap();
            Config::load(std::slice::from_ref(&file), &|_| None)
        };
        let clean = "# Müller\ncluster_name = \"a\"\nui = false\n";
        let expected = load(clean.as_bytes()).unwrap();
        assert!(!expected.ui);
        let wide: Vec<u8> = format!("\u{feff}{clean}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in
            [format!("\u{feff}{clean}").as_bytes(), clean.replace('\n', "\r\n").as_bytes(), clean.replace('\n', "\r").as_bytes(), &wide]
        {
            assert_eq!(format!("{:?}", load(bytes)), format!("{:?}", Ok::<_, ConfigError>(&expected)));
        }
        for (bytes, part) in [
            (&b"ui = true\n# M\xfcller\n"[..], "c.hcl: line 2 is not UTF-8"),
            (b"```hcl\nui = true\n```\n", "c.hcl:1: is no HCL: this is Markdown"),
            (b"", "c.hcl has no settings: is it empty?"),
        ] {
            let error = load(bytes).and_then(|config| config.check()).unwrap_err().to_string();
            assert!(error.contains(part), "{error}");
        }
    }
}
