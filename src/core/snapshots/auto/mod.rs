//! Automated snapshots: the active node saves the cluster at configured intervals.
//!
//! A configuration belongs to the cluster, or to the set, whose primary runs it. The status is the cluster's own row. Restoring a snapshot
//! changes none of them. Not here: the API (`api::snapshot_auto`), requests to buckets (`server`).

mod checks;
mod config;
mod destination;
mod schedules;
mod status;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio_util::sync::{CancellationToken, DropGuard};

pub use config::{AutoConfig, Bucket, CREDENTIALS, Encryption, FIELDS, Owner, StorageTarget};
pub use destination::ObjectStorage;

pub use coffer_snapshot::SnapshotFile;

use super::Snapshots;
use super::verify::verify;
use crate::base::cluster_identity::ClusterIdentity;
use crate::base::{ActiveNodeService, NodeContext, StartError, UnsealedKeys};
use coffer_pool::run_blocking;
use coffer_sdk::EngineError;
use coffer_sdk::external::credentials::fetch_from;
use coffer_types::Timestamp;
use coffer_types::to_f64;
use destination::SnapshotDestination;
use status::{SavedSnapshot, Status};

/// Interval of the checks for due snapshots.
const LOOK_EVERY: Duration = Duration::from_secs(2);
/// Most configurations of a cluster: each may have a running snapshot, and has its own metrics.
const CONFIGS_MAX: usize = 32;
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
    /// The last check of each destination.
    destinations: Mutex<BTreeMap<String, checks::DestinationState>>,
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
        let (running, measured, destinations, task) = Default::default();
        Arc::new(Self { ctx, snapshots, objects, running, measured, destinations, task })
    }

    async fn save_when_due(self: Arc<Self>, stop: CancellationToken) {
        let mut tick = tokio::time::interval(LOOK_EVERY);
        loop {
            tick.tick().await;
            match self.due() {
                Ok(due) => {
                    for (name, owner, config) in due {
                        self.running.lock().insert(name.clone(), self.ctx.now());
                        tokio::spawn(self.clone().save(name, owner, config, stop.clone()));
                    }
                }
                Err(error) => tracing::warn!(%error, "failed to read the configurations of automated snapshots"),
            }
        }
    }

    /// The configurations that are due and not running. Also updates all gauges, so that a new active node reports them.
    fn due(&self) -> Result<Vec<(String, Owner, AutoConfig)>, EngineError> {
        let Ok(mut txn) = self.ctx.begin() else { return Ok(Vec::new()) };
        let mut schedules = self.schedules(&mut txn)?;
        schedules.retain(|schedule| self.is_responsible(schedule.owner));
        let is_gone = |name: &&String| schedules.iter().all(|schedule| schedule.name != **name);
        let gone: Vec<String> = self.measured.lock().iter().filter(is_gone).cloned().collect();
        gone.iter().for_each(|name| self.measure(name, None));
        let mut due = Vec::new();
        for schedule in schedules {
            // The health report shows the obstacle.
            let Ok(config) = schedule.config else { continue };
            let status = Status::read(&mut txn, &schedule.name)?;
            if let Some(saved) = &status.saved {
                self.measure(&schedule.name, Some(saved));
            }
            if status.is_due(config.interval, self.ctx.now()) && !self.running.lock().contains_key(&schedule.name) {
                due.push((schedule.name, schedule.owner, config));
            }
        }
        Ok(due)
    }

    async fn save(self: Arc<Self>, name: String, owner: Owner, config: AutoConfig, stop: CancellationToken) {
        let (began, start) = (Instant::now(), self.ctx.now());
        let tried = self.attempt(&name, owner, config, start, &stop).await;
        if !stop.is_cancelled() {
            metrics::histogram!(DURATION, NAME => name.clone()).record(coffer_telemetry::millis(began.elapsed()));
            self.note(&name, start, tried).await;
        }
        self.running.lock().remove(&name);
    }

    /// Saves a snapshot, verifies it, and then removes old ones.
    async fn attempt(
        &self,
        name: &str,
        owner: Owner,
        config: AutoConfig,
        start: Timestamp,
        stop: &CancellationToken,
    ) -> Result<Attempt, String> {
        let destination = self.destination(name, owner, config).await?;
        let mut source = self.snapshots.open(stop.clone()).await.map_err(|error| error.to_string())?;
        let keys = self.ctx.keys().map_err(|sealed| sealed.to_string())?;
        let (clock, label) = (self.ctx.clock.clone(), name.to_owned());
        let node = self.ctx.own_name();
        let saved = run_blocking(move || {
            let (url, bytes) = destination.save(start, &mut source)?;
            // Releases the read view, and the slot for another snapshot.
            drop(source);
            let saved = SavedSnapshot { start_ms: start.0, end_ms: clock.now().0, url, node, bytes };
            Ok::<_, String>(Attempt::finish(saved, &destination, &keys, label))
        });
        saved.await.map_err(|error| error.to_string())?
    }

    /// A bucket without an access key gets that of the host's cloud identity.
    async fn destination(&self, name: &str, owner: Owner, mut config: AutoConfig) -> Result<SnapshotDestination, String> {
        if let (StorageTarget::S3(bucket), Some(identity)) = (&mut config.storage, &self.ctx.host_access.identity)
            && bucket.access_key.is_none()
        {
            let fetched = fetch_from(&identity.aws(&bucket.region)?, &self.ctx.connector, self.ctx.now()).await;
            let (key, _) = fetched.map_err(|error| format!("missing access key: aws_access_key_id is not set, and there are {error}"))?;
            (bucket.access_key, bucket.session_token) = (Some((key.access_key, key.secret_key)), key.session_token);
        }
        Ok(SnapshotDestination::new(config, name, &self.id_of(owner), self.objects.clone()))
    }

    async fn list_saved(&self, name: &str, owner: Owner, config: AutoConfig) -> Result<Vec<SnapshotFile>, String> {
        let destination = self.destination(name, owner, config).await?;
        run_blocking(move || destination.list()).await.map_err(|error| error.to_string())?
    }

    /// Returns the id that marks the files of `owner`. A successor removes those of the former primary.
    fn id_of(&self, owner: Owner) -> String {
        match self.ctx.store.role().set() {
            Some(set) if owner == Owner::Set => set.to_string(),
            _ => ClusterIdentity::of(&self.ctx).map(|cluster| cluster.id).unwrap_or_default(),
        }
    }

    /// Stores the result, unless the configuration was removed.
    async fn note(&self, name: &str, start: Timestamp, tried: Result<Attempt, String>) {
        match &tried {
            Ok(Attempt { saved, verify_error: Some(error), .. }) => {
                tracing::warn!(name, url = saved.url, error, "saved an automated snapshot, but failed to verify it")
            }
            Ok(Attempt { saved, rotate_error: Some(error), .. }) => {
                tracing::warn!(name, url = saved.url, error, "saved an automated snapshot, but failed to remove older ones")
            }
            Ok(Attempt { saved, .. }) => tracing::info!(name, url = saved.url, bytes = saved.bytes, "saved an automated snapshot"),
            Err(error) => {
                metrics::counter!(ERRORS, NAME => name.to_owned()).increment(1);
                tracing::error!(name, error, "an automated snapshot failed, retrying");
            }
        }
        let written = self.ctx.write(|txn| {
            if self.schedule(txn, name)?.is_none() {
                return Ok(());
            }
            let before = Status { start_ms: start.0, end_ms: self.ctx.now().0, ..Status::read(txn, name)? };
            let status = match &tried {
                Ok(attempt) => Status {
                    error: attempt.rotate_error.clone().unwrap_or_default(),
                    failures: 0,
                    saved: Some(attempt.saved.clone()),
                    verified_ms: if attempt.verify_error.is_none() { Some(start.0) } else { before.verified_ms },
                    verify_error: attempt.verify_error.clone().unwrap_or_default(),
                    ..before
                },
                Err(error) => Status { error: error.clone(), failures: before.failures.saturating_add(1), ..before },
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

/// A saved snapshot, and the errors of the steps after that.
struct Attempt {
    saved: SavedSnapshot,
    verify_error: Option<String>,
    rotate_error: Option<String>,
}

impl Attempt {
    /// Verifies `saved`, and then removes older snapshots. A bucket may permit writes only, so a denied read removes them too.
    fn finish(saved: SavedSnapshot, destination: &SnapshotDestination, keys: &UnsealedKeys, name: String) -> Self {
        let source = destination.open(Timestamp(saved.start_ms));
        let unread = |error| format!("the snapshot was saved, but can't be read back: {error}");
        let verify_error = match source.map(|source| verify(source, &keys.root, &keys.keyring)) {
            Ok(Ok(_)) => None,
            Err(error) if error.kind() == std::io::ErrorKind::PermissionDenied => Some(unread(error)),
            Err(error) => return Self::unverified(saved, &unread(error)),
            Ok(Err(error)) => return Self::unverified(saved, &error.to_string()),
        };
        let rotated = destination.rotate().map(|total| metrics::gauge!(TOTAL_SIZE, NAME => name).set(to_f64(total)));
        let rotate_error = rotated.err().map(|error| format!("the snapshot was saved, but older ones could not be removed: {error}"));
        Self { saved, verify_error, rotate_error }
    }

    fn unverified(saved: SavedSnapshot, reason: &str) -> Self {
        Self { saved, verify_error: Some(format!("{reason}. Older snapshots were kept")), rotate_error: None }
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
        let task = tokio::spawn(self.0.clone().save_when_due(stop.clone()));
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
