//! Automated snapshots: the active node saves the cluster at configured intervals.
//!
//! Configurations and their status are the cluster's own rows: a secondary has different ones than its primary, and restoring a snapshot
//! doesn't change them. Not here: the API (`api::snapshot_auto`), requests to buckets (`server`).

mod config;
mod destination;
mod status;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use parking_lot::Mutex;
use serde_json::{Map, Value};
use tokio::task::JoinHandle;
use tokio_util::sync::{CancellationToken, DropGuard};

pub use config::{AutoConfig, Bucket, Encryption, FIELDS, StorageTarget};
pub use destination::ObjectStorage;

pub use coffer_snapshot::SnapshotFile;

use super::Snapshots;
use crate::base::cluster_identity::ClusterIdentity;
use crate::base::{ActiveNodeService, NodeContext, StartError, keys};
use coffer_barrier::Txn;
use coffer_pool::run_blocking;
use coffer_sdk::external::credentials::fetch_from;
use coffer_sdk::{EngineError, FieldData};
use coffer_types::Timestamp;
use coffer_types::to_f64;
use destination::SnapshotDestination;
use status::{SavedSnapshot, Status};

/// Interval of the checks for due snapshots.
const LOOK_EVERY: Duration = Duration::from_secs(2);
/// Most configurations of a cluster: each may have a running snapshot, and has its own metrics.
const CONFIGS_MAX: usize = 32;
/// Longest name of a configuration, in bytes.
const NAME_BYTES_MAX: usize = 128;

/// Time of the last successful snapshot, in seconds since 1970. Asks: is the backup recent enough?
const LAST_SUCCESS: &str = "vault.autosnapshots.last.success.time";
/// Bytes of the last successful snapshot.
const SIZE: &str = "vault.autosnapshots.snapshot.size";
/// Bytes of all retained snapshots.
const TOTAL_SIZE: &str = "vault.autosnapshots.total.snapshot.size";
/// Duration of a snapshot in milliseconds.
const DURATION: &str = "vault.autosnapshots.save.duration";
/// Failed attempts.
const ERRORS: &str = "vault.autosnapshots.save.errors";
/// Label of these metrics, bounded by [`CONFIGS_MAX`].
const NAME: &str = "snapshot_config_name";

/// Saves the cluster while this node is active.
pub struct AutoSnapshots {
    ctx: Arc<NodeContext>,
    snapshots: Arc<Snapshots>,
    objects: Arc<dyn ObjectStorage>,
    /// Running snapshots, with their start times.
    running: Mutex<BTreeMap<String, Timestamp>>,
    /// Configurations with gauges.
    measured: Mutex<BTreeSet<String>>,
    task: Mutex<Option<(JoinHandle<()>, DropGuard)>>,
}

impl fmt::Debug for AutoSnapshots {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AutoSnapshots")
    }
}

impl AutoSnapshots {
    /// Serves the API at once; saves snapshots after the start.
    pub fn new(ctx: Arc<NodeContext>, snapshots: Arc<Snapshots>, objects: Arc<dyn ObjectStorage>) -> Arc<Self> {
        let (running, measured, task) = (Mutex::default(), Mutex::default(), Mutex::default());
        Arc::new(Self { ctx, snapshots, objects, running, measured, task })
    }

    /// Names of all configurations.
    ///
    /// # Errors
    /// If they can't be read.
    pub fn list(&self, txn: &Txn) -> Result<Vec<String>, EngineError> {
        Ok(txn.children(&keys::auto_snapshots(), None, CONFIGS_MAX)?)
    }

    /// Creates or changes the configuration `name`.
    ///
    /// # Errors
    /// If the configuration is invalid.
    pub fn configure(&self, txn: &mut Txn, name: &str, sent: &FieldData) -> Result<(), EngineError> {
        if name.len() > NAME_BYTES_MAX || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte)) {
            return Err(EngineError::invalid("the name of a configuration has letters, digits, dots and dashes"));
        }
        if config::stored(txn, name)?.is_none() && self.list(txn)?.len() >= CONFIGS_MAX {
            return Err(EngineError::Invalid(format!("there are already {CONFIGS_MAX} configurations, the maximum")));
        }
        config::change(txn, name, sent)
    }

    /// The configuration `name`, without its secrets.
    ///
    /// # Errors
    /// If it can't be read.
    pub fn show(&self, txn: &mut Txn, name: &str) -> Result<Option<Map<String, Value>>, EngineError> {
        config::stored(txn, name)?.map(|fields| config::shown(&fields)).transpose()
    }

    /// Removes the configuration `name`. Saved snapshots stay.
    pub fn remove(&self, txn: &mut Txn, name: &str) {
        txn.delete(keys::auto_snapshot(name));
        txn.delete(keys::auto_snapshot_status(name));
    }

    /// Status of the configuration `name`.
    ///
    /// # Errors
    /// If it can't be read.
    pub fn status(&self, txn: &mut Txn, name: &str) -> Result<Option<Map<String, Value>>, EngineError> {
        let Some(fields) = config::stored(txn, name)? else { return Ok(None) };
        let running = self.running.lock().get(name).copied();
        Ok(Some(Status::read(txn, name)?.to_response_data(AutoConfig::of(&fields)?.interval, running)))
    }

    async fn run(self: Arc<Self>, stop: CancellationToken) {
        let mut tick = tokio::time::interval(LOOK_EVERY);
        loop {
            tick.tick().await;
            match self.due() {
                Ok(due) => {
                    for (name, config) in due {
                        self.running.lock().insert(name.clone(), self.ctx.now());
                        tokio::spawn(self.clone().save(name, config, stop.clone()));
                    }
                }
                Err(error) => tracing::warn!(%error, "failed to read the configurations of automated snapshots"),
            }
        }
    }

    /// The configurations that are due and not running. Also updates all gauges, so that a new active node reports them.
    fn due(&self) -> Result<Vec<(String, AutoConfig)>, EngineError> {
        let Ok(mut txn) = self.ctx.begin() else { return Ok(Vec::new()) };
        let (names, now) = (self.list(&txn)?, self.ctx.now());
        let gone: Vec<String> = self.measured.lock().iter().filter(|name| !names.contains(name)).cloned().collect();
        gone.iter().for_each(|name| self.measure(name, None));
        let mut due = Vec::new();
        for name in names {
            let Some(fields) = config::stored(&mut txn, &name)? else { continue };
            // A configuration that this version doesn't support must not block the others.
            let Ok(config) = AutoConfig::of(&fields) else { continue };
            let status = Status::read(&mut txn, &name)?;
            if let Some(saved) = &status.saved {
                self.measure(&name, Some(saved));
            }
            if status.is_due(config.interval, now) && !self.running.lock().contains_key(&name) {
                due.push((name, config));
            }
        }
        Ok(due)
    }

    async fn save(self: Arc<Self>, name: String, config: AutoConfig, stop: CancellationToken) {
        let (began, start) = (Instant::now(), self.ctx.now());
        let tried = self.attempt(&name, config, start, &stop).await;
        if !stop.is_cancelled() {
            metrics::histogram!(DURATION, NAME => name.clone()).record(coffer_telemetry::millis(began.elapsed()));
            self.note(&name, start, tried).await;
        }
        self.running.lock().remove(&name);
    }

    /// Saves a snapshot, and then removes old ones. The returned text is the error of the latter.
    async fn attempt(
        &self,
        name: &str,
        mut config: AutoConfig,
        start: Timestamp,
        stop: &CancellationToken,
    ) -> Result<(SavedSnapshot, String), String> {
        if let (StorageTarget::S3(bucket), Some(identity)) = (&mut config.storage, &self.ctx.host_access.identity)
            && bucket.access_key.is_none()
        {
            let fetched = fetch_from(&identity.aws(&bucket.region)?, &self.ctx.connector, start).await;
            let (key, _) = fetched.map_err(|error| format!("missing access key: aws_access_key_id is not set, and there are {error}"))?;
            (bucket.access_key, bucket.session_token) = (Some((key.access_key, key.secret_key)), key.session_token);
        }
        let mut source = self.snapshots.open(stop.clone()).await.map_err(|error| error.to_string())?;
        let cluster = ClusterIdentity::of(&self.ctx).map(|cluster| cluster.id).unwrap_or_default();
        let place = SnapshotDestination::new(config, name, &cluster, self.objects.clone());
        let (clock, label) = (self.ctx.clock.clone(), name.to_owned());
        let node = self.ctx.own_name();
        let saved = run_blocking(move || {
            let (url, bytes) = place.save(start, &mut source)?;
            let saved = SavedSnapshot { start_ms: start.0, end_ms: clock.now().0, url, node, bytes };
            let left_over = match place.rotate() {
                Ok(total) => {
                    metrics::gauge!(TOTAL_SIZE, NAME => label).set(to_f64(total));
                    String::new()
                }
                Err(error) => format!("the snapshot was saved, but older ones could not be removed: {error}"),
            };
            Ok::<_, String>((saved, left_over))
        });
        saved.await.map_err(|error| error.to_string())?
    }

    /// Stores the result, unless the configuration was removed.
    async fn note(&self, name: &str, start: Timestamp, tried: Result<(SavedSnapshot, String), String>) {
        match &tried {
            Ok((saved, error)) if error.is_empty() => {
                tracing::info!(name, url = saved.url, bytes = saved.bytes, "saved an automated snapshot")
            }
            Ok((saved, error)) => {
                tracing::warn!(name, url = saved.url, error, "saved an automated snapshot, but failed to remove older ones")
            }
            Err(error) => {
                metrics::counter!(ERRORS, NAME => name.to_owned()).increment(1);
                tracing::error!(name, error, "an automated snapshot failed, retrying");
            }
        }
        let written = self.ctx.write(|txn| {
            if !txn.exists(&keys::auto_snapshot(name))? {
                return Ok(());
            }
            let before = Status::read(txn, name)?;
            let status = Status { start_ms: start.0, end_ms: self.ctx.now().0, ..Status::default() };
            let status = match &tried {
                Ok((saved, error)) => Status { error: error.clone(), saved: Some(saved.clone()), ..status },
                Err(error) => Status { error: error.clone(), failures: before.failures.saturating_add(1), saved: before.saved, ..status },
            };
            status.write(txn, name);
            Ok(())
        });
        if let Err(error) = written.await {
            tracing::warn!(name, %error, "failed to store the result of an automated snapshot");
        }
    }

    /// Updates the gauges of the configuration `name`; `None` removes them.
    fn measure(&self, name: &str, saved: Option<&SavedSnapshot>) {
        let (time, size) = saved.map_or((f64::NAN, f64::NAN), |saved| (to_f64(saved.end_ms / 1000), to_f64(saved.bytes)));
        metrics::gauge!(LAST_SUCCESS, NAME => name.to_owned()).set(time);
        metrics::gauge!(SIZE, NAME => name.to_owned()).set(size);
        if saved.is_some() {
            self.measured.lock().insert(name.to_owned());
        } else {
            metrics::gauge!(TOTAL_SIZE, NAME => name.to_owned()).set(f64::NAN);
            self.measured.lock().remove(name);
        }
    }
}

/// Runs on the active node.
pub struct AutoSnapshotsPart(pub Arc<AutoSnapshots>);

#[async_trait]
impl ActiveNodeService for AutoSnapshotsPart {
    fn name(&self) -> &'static str {
        "automated snapshots"
    }

    fn runs_on_dr_secondary(&self) -> bool {
        true
    }

    async fn start(&self) -> Result<(), StartError> {
        let stop = CancellationToken::new();
        let task = tokio::spawn(self.0.clone().run(stop.clone()));
        *self.0.task.lock() = Some((task, stop.drop_guard()));
        Ok(())
    }

    async fn stop(&self) {
        let task = self.0.task.lock().take();
        // Cancel a running snapshot without storing a result: the next active node starts it again.
        if let Some((task, _stopped)) = task {
            task.abort();
            let _ = task.await;
        }
        let measured: Vec<String> = self.0.measured.lock().iter().cloned().collect();
        measured.iter().for_each(|name| self.0.measure(name, None));
    }
}
