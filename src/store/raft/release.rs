//! Keeps nodes below the [floor](mod@coffer_types::release) out of the group.
//!
//! Such a node gets no entries and no votes, so it neither applies nor leads what it would damage. The downgrade guard keeps its program
//! from starting on this node's data.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::fatal::stop_process;
use crate::log::disk::LogFileSystem;
use crate::log::downgrade_guard::raise_downgrade_guard;
use crate::network::transport::{RaftRpc, Transport, TransportError};
use crate::network::wire::{MALFORMED, RELEASE_REQUEST, decode};
use crate::types::LogId;
use crate::{Member, RaftStatus};
use coffer_pool::run_blocking;
use coffer_storage::StateStore;
use coffer_telemetry::LogRateLimit;
use coffer_types::NodeId;
use coffer_types::release::{Release, upgraded_row};

/// Reports whether a node has refused a ping because its release is earlier than the body of that ping.
pub fn is_unknown_request(error: &TransportError) -> bool {
    error.to_string().contains(MALFORMED)
}

/// Checks the releases of the other nodes.
pub struct ReleaseGate {
    transport: Arc<dyn Transport>,
    store: Arc<dyn StateStore>,
    /// Time that a node has to report its release.
    time_limit: Duration,
    /// The releases of the nodes that have passed a check.
    admitted: Mutex<HashMap<NodeId, Release>>,
    log_limit: LogRateLimit,
}

impl ReleaseGate {
    pub fn new(transport: Arc<dyn Transport>, store: Arc<dyn StateStore>, time_limit: Duration) -> Arc<Self> {
        Arc::new(Self { transport, store, time_limit, admitted: Mutex::default(), log_limit: LogRateLimit::default() })
    }

    fn floor(&self) -> Release {
        Release::floor(matches!(self.store.get(&upgraded_row()), Ok(Some(_))))
    }

    /// Requests the release of a node.
    pub async fn query(&self, id: NodeId, member: &Member, time_limit: Duration) -> Result<Release, TransportError> {
        let request = self.transport.call(id, member, RaftRpc::Ping, Bytes::from_static(RELEASE_REQUEST));
        match timeout(time_limit, request).await.unwrap_or(Err(TransportError::Timeout)) {
            Ok(response) => Ok(Release::of(&decode::<Vec<String>>(&response).unwrap_or_default())),
            // The first releases don't have this request.
            Err(error) if is_unknown_request(&error) => Ok(Release::Unsupported),
            Err(error) => Err(error),
        }
    }

    /// Checks that a node may get entries or a vote. Sends no message if it has passed before.
    pub async fn admit(&self, id: NodeId, member: &Member) -> Result<(), TransportError> {
        let admitted = self.admitted.lock().get(&id).copied();
        if admitted.is_some_and(|release| release == Release::Current || release >= self.floor()) {
            return Ok(());
        }
        let release = self.query(id, member, self.time_limit).await?;
        if let Err(error) = release.require(self.floor()) {
            let reason = format!("node {:?} {error}", member.name);
            if self.log_limit.check(Instant::now()).is_some() {
                tracing::error!(reason, "refused a node because of its release");
            }
            return Err(TransportError::Unreachable(reason));
        }
        self.admitted.lock().insert(id, release);
        Ok(())
    }

    /// Handles a failed message to a node, which may restart with another program. After the upgrade, its guard prevents that.
    pub fn record_failure(&self, id: NodeId) {
        if self.floor() < Release::Current {
            self.admitted.lock().remove(&id);
        }
    }

    /// Stops the process if its leader runs an unsupported release: this node was upgraded too early.
    pub async fn check_leaders(self: Arc<Self>, mut status: watch::Receiver<RaftStatus>) {
        let mut checked = None;
        loop {
            let leader = {
                let status = status.borrow_and_update();
                status.peers.iter().find(|peer| Some(peer.id) == status.leader && peer.id != status.id).cloned()
            };
            if let Some(leader) = leader.filter(|leader| checked != Some(leader.id))
                && let Ok(release) = self.query(leader.id, &leader.member, self.time_limit).await
            {
                checked = Some(leader.id);
                if let Err(error) = release.require(Release::Previous) {
                    stop_process("follow the leader", &format_args!("node {:?} {error}", leader.member.name));
                }
            }
            if status.changed().await.is_err() {
                return;
            }
        }
    }

    /// Raises the downgrade guard in the Raft `folder` to the floor. A full disk only delays that until the next entry.
    pub async fn raise_guard(self: Arc<Self>, disk: Arc<dyn LogFileSystem>, folder: PathBuf, mut applied: watch::Receiver<Option<LogId>>) {
        let mut guarded = Release::Unsupported;
        loop {
            let floor = self.floor();
            if floor > guarded {
                let (disk, folder) = (disk.clone(), folder.clone());
                let raised = run_blocking(move || raise_downgrade_guard(&*disk, &folder, floor.guard_format())).await;
                match raised.map_err(std::io::Error::other).flatten() {
                    Ok(()) => guarded = floor,
                    Err(error) if self.log_limit.check(Instant::now()).is_some() => {
                        tracing::warn!(%error, "failed to write the downgrade guard, retrying");
                    }
                    Err(_) => {}
                }
            }
            if guarded == Release::Current || applied.changed().await.is_err() {
                return;
            }
        }
    }
}
