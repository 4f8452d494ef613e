//! Writes that a node accepted and that its group lacks since it was recovered from quorum loss without that node.
//!
//! Two old nodes that return while the recovered node is down are a majority of the members that they know: they elect a leader and accept
//! writes. No node can prevent that, so none of it may be lost unnoticed. The recovered node stores its last entry from before the recovery
//! as a [`RecoveryPoint`]. A node that was left out requests that point, counts the writes in its log beyond it, and stores the number, so
//! that operators see it before they erase the data.
//!
//! Not here: how a node learns that it was left out (`fence`, `watcher`), how operators get the writes back (`docs/runbooks/quorum.md`).

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use openraft::{EntryPayload, RaftLogReader};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::epoch;
use crate::RaftStatus;
use crate::log::LogControl;
use crate::network::transport::{RaftRpc, Transport};
use crate::network::wire::{decode, encode};
use crate::types::LogId;
use coffer_files::Access;
use coffer_state_machine::{Command, decode_command};
use coffer_types::Scope;

/// Recovery points of this node, in the folder of its part in the group.
const RECOVERY_POINTS_FILE: &str = "recovery-points.json";
/// The number of unrecovered writes, once it is known.
const COUNT: &str = "unrecovered-writes.json";

/// How long a member may take to respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// Delay before the members are asked again if none of them knew the recovery point.
const RETRY_DELAY: Duration = Duration::from_secs(if cfg!(test) { 1 } else { 10 });

/// Beginning of an epoch by a recovery.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RecoveryPoint {
    /// The epoch that the recovery began.
    epoch: u64,
    /// The last entry of the recovered node before that.
    last: LogId,
}

/// Request of a removed node: where did the epoch after its own begin?
#[derive(Serialize, Deserialize)]
pub struct RecoveryPointRequest {
    /// The epoch of the removed node.
    epoch: u64,
    /// The removed node.
    pub node: u64,
}

#[derive(Serialize, Deserialize)]
struct RecoveryPointResponse {
    /// `None` if the responding node doesn't know the recovery point.
    last: Option<LogId>,
    /// The responding node is of the same epoch and knows that the other one was removed: there was no recovery.
    is_plain_removal: bool,
}

/// Stores that the recovery of this node begins `epoch` after the entry `last`. Repeating it changes nothing.
pub fn add_recovery_point(folder: &Path, epoch: u64, last: LogId) -> io::Result<()> {
    let mut points = recovery_points(folder);
    points.retain(|point| point.epoch != epoch);
    points.push(RecoveryPoint { epoch, last });
    coffer_files::replace(&folder.join(RECOVERY_POINTS_FILE), &encode(&points), Access::default())
}

/// Returns the recoveries of this node.
pub fn recovery_points(folder: &Path) -> Vec<RecoveryPoint> {
    fs::read(folder.join(RECOVERY_POINTS_FILE)).ok().and_then(|text| serde_json::from_slice(&text).ok()).unwrap_or_default()
}

/// Responds as a node of `epoch`; `is_member`: the other node belongs to the group, as this one knows it.
pub fn respond(request: &RecoveryPointRequest, points: &[RecoveryPoint], epoch: u64, is_member: bool) -> Bytes {
    let next = points.iter().find(|point| Some(point.epoch) == request.epoch.checked_add(1));
    let is_plain_removal = request.epoch == epoch && !is_member;
    encode(&RecoveryPointResponse { last: next.map(|point| point.last), is_plain_removal })
}

/// Counts the unrecovered writes of this node once it was removed.
pub struct UnrecoveredWrites {
    transport: Arc<dyn Transport>,
    status: watch::Receiver<RaftStatus>,
    log: LogControl,
    folder: PathBuf,
    count: watch::Sender<Option<u64>>,
}

impl UnrecoveredWrites {
    /// Reads what was counted before. The receiver gets the number of writes; `None` while there is none to report.
    pub fn new(
        transport: Arc<dyn Transport>,
        status: watch::Receiver<RaftStatus>,
        log: LogControl,
        folder: PathBuf,
    ) -> (Self, watch::Receiver<Option<u64>>) {
        let stored = fs::read(folder.join(COUNT)).ok().and_then(|text| serde_json::from_slice(&text).ok());
        let (count, counted) = watch::channel(stored);
        (Self { transport, status, log, folder, count }, counted)
    }

    pub async fn run(mut self) {
        while self.count.borrow().is_none() {
            if self.status.wait_for(|now| now.is_removed).await.is_err() {
                return;
            }
            match self.recovery_point().await {
                Ok(Some(last)) => match self.log.writes_beyond(last).await {
                    Ok(writes) => return self.report(writes),
                    Err(error) => tracing::warn!(%error, "failed to count the writes that the recovered cluster lacks, trying again"),
                },
                // The group removed this node and was not recovered: it has all that was acknowledged.
                Ok(None) => return,
                Err(NotKnown) => {}
            }
            sleep(RETRY_DELAY).await;
        }
    }

    fn report(&self, writes: u64) {
        if let Err(error) = coffer_files::replace(&self.folder.join(COUNT), &encode(&writes), Access::default()) {
            tracing::warn!(%error, "failed to store the number of writes that the recovered cluster lacks");
        }
        if writes > 0 {
            tracing::error!(
                writes,
                "this node accepted writes that its cluster lacks, which was recovered without this node: copy them before you erase the node's data"
            );
        }
        self.count.send_replace(Some(writes));
    }

    /// Returns the last entry that the recovered group has in common with this node; `None` if the group was not recovered.
    async fn recovery_point(&self) -> Result<Option<LogId>, NotKnown> {
        let now = self.status.borrow().clone();
        let request = RecoveryPointRequest { epoch: self.log.epoch(), node: now.id.0 };
        let mut is_plain_removal = false;
        for peer in now.peers.iter().filter(|peer| peer.id != now.id) {
            let call = self.transport.call(peer.id, &peer.member, RaftRpc::Ping, encode(&request));
            let response = timeout(RESPONSE_TIMEOUT, call).await.ok().and_then(Result::ok);
            let Some(response) = response.and_then(|bytes| decode::<RecoveryPointResponse>(&bytes).ok()) else { continue };
            if response.last.is_some() {
                return Ok(response.last);
            }
            is_plain_removal |= response.is_plain_removal;
        }
        if is_plain_removal { Ok(None) } else { Err(NotKnown) }
    }
}

/// No member responded that knows the recovery point.
struct NotKnown;

impl LogControl {
    /// Returns the epoch that this node votes in.
    pub fn epoch(&self) -> u64 {
        epoch::of(self.vote().map_or(0, |vote| vote.leader_id.term))
    }

    /// Returns how many entries beyond `last` write shared or local rows. Purged entries count as well.
    async fn writes_beyond(&self, last: LogId) -> io::Result<u64> {
        let (from, mut writes) = self.first_beyond(last);
        let mut reader = self.reader();
        let mut entries = pin!(reader.entries_stream(from..).await);
        while let Some(entry) = entries.next().await {
            if let EntryPayload::Normal(payload) = &entry?.payload {
                writes += u64::from(decode_command(&payload.0).is_ok_and(|command| is_client_data(&command)));
            }
        }
        Ok(writes)
    }
}

fn is_client_data(command: &Command) -> bool {
    match command {
        Command::Write(batch) => batch.ops.iter().any(|op| op.key().scope != Scope::Node),
        _ => true,
    }
}
