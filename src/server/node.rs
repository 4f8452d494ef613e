//! Starts the components of a node in the order of their dependencies, and stops them in reverse order.
//!
//! Order: ports, so that an occupied port fails early; data folder, Raft, core, listeners.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;

use super::addresses::{self, AdvertisedAddresses};
use super::assembly::{Assembly, NodeDeps};
use super::certificate_renewal;
use super::config::{Config, Listener, Registration, StorageConfig};
use super::data_folder::DataFolder;
use super::gauges::Gauges;
use super::join_client::{HttpJoinClient, api_host};
use super::registration::consul::ConsulRegistry;
use super::registration::{self, Registry};
use super::replication::HttpPrimaryApi;
use super::s3::S3;
use super::tasks::Tasks;
use crate::{cluster, core, http, raft};
use coffer_config_file::SocketFile;
use coffer_core::node::identity::NodeIdentity;
use coffer_core::{Core, Upstream};
use coffer_crypto::entropy::OsEntropy;
use coffer_http::{Api, BoundListener, Limits, Redaction, TlsFiles, TlsIdentity};
use coffer_raft::Consensus;
use coffer_shipping::RetentionPolicy;
use coffer_storage::{RocksStore, StateStore};
use coffer_telemetry::FileSystemUsage;
use coffer_types::limits::WAL_KEEP_BYTES_DEFAULT;
use coffer_types::{Clock, NodeId, SystemClock};

/// File in the data folder for audit records of operators if no audit device works.
const LAST_RESORT: &str = "audit-last-resort.log";

/// Timeout for stopping a task.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// A running node.
pub struct Node {
    /// The core.
    pub core: Arc<Core>,
    /// Announced addresses.
    pub addresses: AdvertisedAddresses,
    /// Certificate of each listener.
    tls: Vec<Option<Arc<TlsIdentity>>>,
    pub(super) api: Api,
    /// Bound listeners that are not served yet.
    closed: Vec<BoundListener>,
    socket_files: Vec<SocketFile>,
    doors: Tasks,
    lifecycle: Tasks,
    port: cluster::Handle,
    raft: Arc<raft::Raft>,
    store: Arc<RocksStore>,
    pub(super) folder: DataFolder,
}

impl Node {
    /// Starts a node, which is sealed except in dev mode. Clients can connect, and wait for their responses until [`Node::serve`].
    ///
    /// # Errors
    /// With a text for the operator.
    pub async fn start(config: &Config, dev_kv: Option<&'static str>) -> anyhow::Result<Self> {
        Self::start_as(config, dev_kv, |identity| identity).await
    }

    /// Starts a node whose identity `aged` has modified: tests use certificates that expire soon.
    pub(super) async fn start_as(
        config: &Config,
        dev_kv: Option<&'static str>,
        aged: fn(NodeIdentity) -> NodeIdentity,
    ) -> anyhow::Result<Self> {
        let storage = config.storage.as_ref().context("a storage stanza is required")?;
        let tls = config.listeners.iter().map(load_tls).collect::<Result<Vec<_>, _>>()?;
        let (listeners, socket_files) = bind(config, &tls).await?;
        let api_bound = listeners[config.api_listener()?].address().context("the listener of the API has no port")?;
        let cluster_bind = addresses::cluster_bind(config)?;
        let cluster_socket = http::bind(&cluster_bind).await.with_context(|| format!("cannot listen on {cluster_bind}"))?;
        let addresses = addresses::advertised(config, api_bound, cluster_socket.local_addr()?)?;
        if let Some(warning) = &addresses.warning {
            tracing::warn!("{warning}");
        }

        let folder = DataFolder::take(&storage.path)?;
        super::self_init::discard_incomplete(folder.path()).context("discard an incomplete self-initialization")?;
        let name = folder.node_name(storage.node_id.as_deref())?;
        let me = raft::Member {
            name: name.clone(),
            cluster_addr: addresses.cluster.clone(),
            api_addr: addresses.api.clone(),
            placement: storage.placement.clone(),
        };
        let state = config.memory.rocks_options(folder.path().join("state"));
        let store = tokio::task::spawn_blocking(move || RocksStore::open(state)).await?.context("open the state")?;
        let store = Arc::new(store);
        let identity = Arc::new(aged(NodeIdentity::open(folder.path()).context("read node-identity.json")?));

        let dialer = cluster::Dialer::new(identity.subscribe());
        let raft_folder = folder.path().join("raft");
        let mut options = raft::RaftConfig::new(NodeId::of_name(&name), &raft_folder);
        tune(&mut options, storage);
        let upstream = {
            let dialer = dialer.clone();
            Box::new(move |status, primary| -> Arc<dyn Upstream> { Arc::new(cluster::Forwarder::new(dialer, status, primary)) })
        };
        // Dev mode removes the folder, so its data needs no fsync.
        let kept = (dev_kv.is_none() || config.replication.kept_snapshots_path.is_some()).then(|| kept_snapshots(config, folder.path()));
        let silence = core::node::drill::Silence::default();
        let clock = super::clock::WatchedClock::new(Arc::new(coffer_types::SystemClock));
        let connector = Arc::new(super::connector::Network::default());
        let deps = NodeDeps {
            store: store.clone(),
            raft: options,
            transport: Arc::new(cluster::RaftTransport::new(dialer.clone())),
            site_dialer: Arc::new(cluster::GrpcDialer { silence: silence.clone() }),
            upstream,
            clock: clock.clone(),
            entropy: Arc::new(OsEntropy),
            connector: connector.clone(),
            me,
            identity: identity.clone(),
            join_client: Arc::new(HttpJoinClient { kubernetes: config.kubernetes.clone() }),
            primary_api: Arc::new(HttpPrimaryApi),
            objects: Arc::new(S3::new(connector)),
            keep: RetentionPolicy {
                bytes: config.replication.keep_bytes.unwrap_or_else(|| default_wal_bytes(folder.path())),
                age: config.replication.keep,
            },
            options: core::CoreOptions {
                kept_snapshots: kept.clone(),
                silence: silence.clone(),
                loaded_snapshots: Some(folder.path().join("loaded-snapshot")),
                ..core_options(config, &addresses, dev_kv)
            },
            api: http::Options {
                ui: config.ui,
                max_request_duration: config.listeners.iter().map(|listener| config.request_duration(listener)).max().unwrap_or_default(),
                bodies_kib: config.memory.bodies_kib(),
            },
        };
        let assembly = Assembly::start(deps).await.context("start raft")?;
        let mut lifecycle = Tasks::default();
        let tasks = assembly.tasks(&lifecycle.stop_token());
        let Assembly { raft, core, api, streams, dr_streams, node } = assembly;
        let port = cluster::start(
            cluster::Options {
                name: name.clone(),
                life: identity.life(),
                node_state: core.lifecycle().follow_node_state(),
                listener: cluster_socket,
                silence: silence.clone(),
                identity: identity.subscribe(),
                dialer,
                status: raft.status(),
                clock: Arc::new(SystemClock),
            },
            cluster::Services {
                raft: raft.receiver(),
                requests: Arc::new(api.clone()),
                node,
                performance: cluster::ReplicationServices { secondaries: core.clone(), links: Arc::new(streams) },
                dr: cluster::ReplicationServices { secondaries: core.dr_replication().clone(), links: Arc::new(dr_streams) },
                voter: core.replication().voter(),
            },
        )?;

        for (name, task) in tasks {
            lifecycle.spawn(name, task);
        }
        let gauges = Gauges {
            folder: folder.path().to_owned(),
            identity: identity.subscribe(),
            listeners: listeners.iter().zip(&tls).filter_map(|(bound, tls)| Some((bound.address()?, tls.clone()?))).collect(),
            clock: Arc::new(SystemClock),
            machine: coffer_health::Machine {
                has_plaintext_listener: listeners
                    .iter()
                    .zip(&tls)
                    .any(|(bound, tls)| tls.is_none() && bound.address().is_some_and(|address| !address.ip().is_loopback())),
                can_swap: super::hardening::can_swap(),
                lacks_bbr: cluster::lacks_bbr(),
                unknown_keys: config.warnings.unknown_keys().iter().map(ToString::to_string).collect(),
                ..Default::default()
            },
            health: core.health_reporter().clone(),
        };
        if let Some(kept) = kept {
            lifecycle.spawn("kept snapshots", kept.tidy(clock.clone(), lifecycle.stop_token()));
        }
        lifecycle.spawn("clock", clock.watch(lifecycle.stop_token()));
        lifecycle.spawn("gauges", gauges.run(lifecycle.stop_token()));
        lifecycle.spawn("health", core.health_reporter().clone().monitor(core.lifecycle().follow_node_state(), lifecycle.stop_token()));
        lifecycle.spawn("node health", core.clone().publish_health(lifecycle.stop_token()));
        lifecycle.spawn("drills", silence.follow(core.context().clone(), lifecycle.stop_token()));
        let identities = tls.iter().flatten().cloned().collect();
        let renewal = certificate_renewal::run(core.clone(), folder.path().to_owned(), identities, lifecycle.stop_token());
        lifecycle.spawn("certificate renewal", renewal);
        #[cfg(feature = "chaos")]
        lifecycle.spawn("chaos", super::chaos::serve(folder.path().to_owned(), store.clone(), raft.clone(), lifecycle.stop_token()));
        if config.ui {
            lifecycle.spawn("links of the web interface", api.clone().remember_links(lifecycle.stop_token()));
        }
        if !storage.retry_join.is_empty() {
            core.seal().join_in_background(storage.retry_join.clone(), storage.joins_without_vote);
        }
        if let Some(registry) = config.registration.clone() {
            let registry: Arc<dyn Registry> = match registry {
                Registration::Consul(consul) => Arc::new(ConsulRegistry::new(*consul, &addresses.api)),
                Registration::Kubernetes(kubernetes) => Arc::new(kubernetes),
            };
            lifecycle.spawn("service registration", registration::run(registry, core.follow_health(), lifecycle.stop_token()));
        }
        tracing::info!(node = name, api = addresses.api, cluster = addresses.cluster, "node started");
        let doors = Tasks::default();
        Ok(Self { core, addresses, tls, api, closed: listeners, socket_files, doors, lifecycle, port, raft, store, folder })
    }

    /// Starts responding to clients.
    pub fn serve(&mut self) {
        for listener in self.closed.drain(..) {
            let address = listener.address().map_or_else(|| "unix".to_owned(), |address| address.to_string());
            self.doors.spawn(format!("listener {address}"), listener.run(self.api.clone(), self.doors.stop_token()));
        }
    }

    /// Closes the connections of clients. New clients wait for their responses until [`Node::serve`].
    pub(super) async fn pause(&mut self, config: &Config) -> anyhow::Result<()> {
        std::mem::take(&mut self.doors).end(STOP_TIMEOUT).await;
        self.socket_files.clear();
        (self.closed, self.socket_files) = bind(config, &self.tls).await?;
        Ok(())
    }

    /// Reloads certificates, reopens audit files, and applies the settings of `config` that can change, if the configuration could be read.
    pub async fn reload(&self, config: Result<Option<Config>, super::config::ConfigError>) {
        let mut errors = Vec::new();
        for tls in self.tls.iter().flatten() {
            match tls.reload() {
                Ok(()) => {
                    tracing::info!(file = %tls.cert_file().display(), "certificate read again");
                    warn_if_over(tls);
                }
                Err(error) => {
                    tracing::error!(file = %tls.cert_file().display(), %error, "failed to reload the certificate, keeping the old one");
                    errors.push(format!("{}: {error}", tls.cert_file().display()));
                }
            }
        }
        match config {
            Ok(Some(config)) => {
                self.core.set_unauthenticated_access(config.unauthenticated_access);
                self.core.set_lockout_configs(config.user_lockout.settings());
            }
            Ok(None) => {}
            Err(error) => {
                tracing::error!(%error, "failed to reload the configuration, keeping the old one");
                errors.push(error.to_string());
            }
        }
        errors.extend(self.core.reopen_audit().await);
        self.core.health_reporter().set_reload_error((!errors.is_empty()).then(|| errors.join("; ")));
    }

    /// Keeps serving for `time` while the probes fail, so that load balancers stop sending requests before the ports close.
    pub async fn drain(&self, time: Duration) {
        if !time.is_zero() && self.core.health_kind().is_serving() {
            tracing::info!(seconds = time.as_secs(), "draining before the stop");
            self.core.lifecycle().drain();
            self.core.health_kind();
            tokio::time::sleep(time).await;
        }
    }

    /// Transfers leadership, waits for running requests, and stops.
    pub async fn stop(self) {
        // Transfer leadership first, so that another node takes over while this one still forwards requests.
        self.lifecycle.end(STOP_TIMEOUT).await;
        self.doors.end(STOP_TIMEOUT).await;
        self.core.mounts().plugins().host.wait_for_exits().await;
        self.port.shutdown().await;
        self.raft.shutdown().await;
        let store = self.store;
        match tokio::task::spawn_blocking(move || store.flush()).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::error!(%error, "failed to flush the state, the next start replays the log"),
            Err(error) => tracing::error!(%error, "failed to flush the state, the next start replays the log"),
        }
        tracing::info!("node stopped");
    }
}

async fn bind(config: &Config, tls: &[Option<Arc<TlsIdentity>>]) -> anyhow::Result<(Vec<BoundListener>, Vec<SocketFile>)> {
    let (mut listeners, mut socket_files) = (Vec::new(), Vec::new());
    for (listener, tls) in config.listeners.iter().zip(tls) {
        let limits = limits(listener, config);
        let bound = match &listener.socket {
            Some(socket) => {
                let (socket, file) = socket.bind().with_context(|| format!("cannot listen on {}", listener.address))?;
                socket_files.push(file);
                BoundListener::unix(socket, limits)
            }
            None => BoundListener::bind(&listener.address, tls.clone(), limits).await?,
        };
        let bound = bound.with_custom_headers(listener.custom_headers.clone()).with_metrics_path(listener.metrics_path.as_deref());
        let bound = bound.with_forwarded_for(listener.forwarded_for.clone()).with_redactions(listener.redactions.clone());
        listeners.push(bound.with_proxy_protocol(listener.proxy_protocol.clone()).with_chroot_namespace(&listener.chroot_namespace));
    }
    Ok((listeners, socket_files))
}

/// Returns how many bytes of WAL records the disk of `folder` can keep. Some file systems report no size.
fn default_wal_bytes(folder: &Path) -> u64 {
    let disk = FileSystemUsage::read(folder).ok().filter(|disk| disk.total > 0);
    disk.map_or(u64::MAX, |disk| disk.total / 8).min(WAL_KEEP_BYTES_DEFAULT)
}

fn kept_snapshots(config: &Config, data: &Path) -> core::snapshots::SafetySnapshotConfig {
    let replication = &config.replication;
    let folder = replication.kept_snapshots_path.clone().unwrap_or_else(|| data.join("kept-snapshots"));
    core::snapshots::SafetySnapshotConfig {
        // The operator is notified of the path.
        folder: std::path::absolute(&folder).unwrap_or(folder),
        age: replication.kept_snapshots_max_age,
        count: usize::try_from(replication.kept_snapshots_max_count).unwrap_or(usize::MAX),
    }
}

fn core_options(config: &Config, addresses: &AdvertisedAddresses, dev_kv: Option<&'static str>) -> core::CoreOptions {
    let defaults = core::CoreOptions::default();
    core::CoreOptions {
        default_lease_ttl: config.default_lease_ttl,
        max_lease_ttl: config.max_lease_ttl,
        cluster_name: config.cluster_name.clone(),
        redacts_cluster_name: config.listeners.iter().any(|listener| listener.redactions.contains(&Redaction::ClusterName)),
        usage_gauge_period: config.usage_gauge_period.unwrap_or(defaults.usage_gauge_period),
        api_addr: addresses.api.clone(),
        site_addr: addresses.site.clone(),
        ui: config.ui,
        wal_wait: config.replication.wal_wait,
        after_outage: config.replication.after_outage,
        lockout: config.user_lockout.settings(),
        dev_kv,
        seals: config.seals.clone(),
        unauthenticated_access: config.unauthenticated_access,
        max_concurrent_requests: usize::try_from(config.max_concurrent_requests).ok().filter(|slots| *slots > 0),
        standby_reads: match config {
            Config { disable_performance_standby: true, .. } => core::StandbyReads::Disabled,
            Config { disable_linearizable_reads: true, .. } => core::StandbyReads::Stale,
            _ => core::StandbyReads::Linearizable,
        },
        last_resort: config.storage.as_ref().map(|storage| storage.path.join(LAST_RESORT)),
        max_request_duration: config
            .listeners
            .iter()
            .map(|listener| config.request_duration(listener))
            .max()
            .unwrap_or(config.default_max_request_duration),
        plugins: coffer_plugin::HostConfig { call_timeout: config.default_max_request_duration, ..config.plugins.clone() },
        api_version: if config.report_enterprise { coffer_types::ENTERPRISE_API_VERSION } else { coffer_types::API_VERSION },
        host_access: core::base::HostAccess { identity: Some(Arc::new(super::config::ProcessIdentity)), ..config.host_access.clone() },
        sanitized: config.sanitized(addresses),
        ..defaults
    }
}

/// Timings of `storage "raft"`. A multiplier above one makes elections rarer and failover slower, as in Vault.
fn tune(options: &mut raft::RaftConfig, storage: &StorageConfig) {
    if let Some(entries) = storage.snapshot_threshold {
        options.snapshot_entries = entries;
    }
    if let Some(entries) = storage.trailing_logs {
        options.log_keep_entries = entries;
    }
    let multiplier = u32::try_from(storage.performance_multiplier.clamp(1, 10)).unwrap_or(1);
    options.lease_reads = storage.lease_reads;
    options.api_hosts = storage.retry_join.iter().filter_map(api_host).collect();
    options.heartbeat_interval *= multiplier;
    options.election_timeout.0 *= multiplier;
    options.election_timeout.1 *= multiplier;
}

fn limits(listener: &Listener, config: &Config) -> Limits {
    Limits {
        connections: config.memory.connections(),
        body_bytes: usize::try_from(listener.max_request_bytes).unwrap_or(usize::MAX),
        shape: listener.shape,
        header_timeout: listener.read_header_timeout,
        body_timeout: listener.read_timeout,
        idle_timeout: listener.idle_timeout,
        write_timeout: listener.write_timeout.unwrap_or(listener.idle_timeout),
        unauthenticated_metrics: listener.unauthenticated_metrics,
        metrics_access: listener.metrics_access,
        request_duration: Some(config.request_duration(listener)),
    }
}

pub(super) fn load_tls(listener: &Listener) -> anyhow::Result<Option<Arc<TlsIdentity>>> {
    let Some(tls) = &listener.tls else { return Ok(None) };
    let files = TlsFiles {
        cert_file: tls.cert_file.clone(),
        key_file: tls.key_file.clone(),
        client_certs: tls.client_certs.clone(),
        suites: tls.suites.clone(),
    };
    let identity = TlsIdentity::load(files)?;
    warn_if_over(&identity);
    Ok(Some(Arc::new(identity)))
}

/// Warns about an expired certificate. The server uses it anyway, because the operator may have a reason.
fn warn_if_over(tls: &TlsIdentity) {
    if let Some(end) = tls.good_until().filter(|end| *end <= SystemClock.now()) {
        tracing::warn!(file = %tls.cert_file().display(), ended = end.rfc3339(), "this certificate, or one of its chain, has expired");
    }
}
