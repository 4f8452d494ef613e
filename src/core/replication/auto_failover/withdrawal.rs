//! A site that can't do its work stops its voter. The others then treat it as lost: it has no lease, is no candidate, and is replaced if
//! it is the primary.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

use crate::replication::Replication;
use crate::replication::sync::{LogTip, SyncGate};
use coffer_barrier::{BarrierError, Txn};
use coffer_failover::Rank;
use coffer_sdk::EngineError;
use coffer_state_machine::{Batch, Command};
use coffer_types::{HistoryHash, Position, WalIndex};

/// Interval of checks whether automatic failover is on, and of retries of a commit.
const RETRY_DELAY: Duration = Duration::from_millis(250);

/// The reason why a site has stopped its voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Withdrawal {
    /// A full or hanging disk prevents commits.
    CannotCommit,
    /// A secondary has records of this primary that the primary has lost.
    RolledBack,
}

impl Withdrawal {
    pub fn reason(self) -> &'static str {
        match self {
            Self::CannotCommit => {
                "this site can't commit writes, so it has left the failover group. Use another site, and check whether the data disks of \
                 this one are full or slow"
            }
            Self::RolledBack => {
                "this primary has lost writes that a secondary has, as after a rollback of its disks, so it has left the failover group. \
                 Use another site. If none takes over, promote one, or set auto_failover=false at sys/replication/config, after which \
                 secondaries set those writes aside"
            }
        }
    }
}

/// Faults of this site that its active node has detected.
#[derive(Default)]
pub(super) struct SiteHealth {
    cannot_commit: AtomicBool,
    /// The rank with which this primary has lost records.
    rolled_back: ArcSwapOption<Rank>,
}

impl SiteHealth {
    pub fn reset(&self) {
        self.cannot_commit.store(false, Ordering::SeqCst);
        self.rolled_back.store(None);
    }
}

/// The last record of a complete secondary, which it reports when it opens its stream.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(in crate::replication) struct LastRecord {
    tip: LogTip,
    history: [u8; 32],
}

impl LastRecord {
    fn position(&self) -> Position {
        Position { wal: WalIndex(self.tip.wal), history: HistoryHash(self.history) }
    }
}

impl SyncGate {
    pub(super) fn withdrawal(&self) -> Option<Withdrawal> {
        let health = &self.supervision.health;
        if health.cannot_commit.load(Ordering::SeqCst) {
            return Some(Withdrawal::CannotCommit);
        }
        let has_lost_records = health.rolled_back.load().as_deref().is_some_and(|rank| *rank == self.rank());
        (has_lost_records && self.needs_lease()).then_some(Withdrawal::RolledBack)
    }
}

impl Replication {
    /// Commits an empty entry four times per `failover_timeout`. Runs on the active node until it is dropped.
    pub(super) async fn probe_commits(&self) {
        let cannot_commit = &self.gate.supervision.health.cannot_commit;
        loop {
            let group_timeout = self.gate.policy().config.failover.group.as_ref().map(|group| group.timeout);
            let Some(group_timeout) = group_timeout else {
                sleep(RETRY_DELAY).await;
                continue;
            };
            let mut commit = std::pin::pin!(self.commit_empty_entry());
            if timeout(group_timeout / 2, &mut commit).await.is_err() {
                tracing::error!("this site can't commit, leaving the failover group");
                cannot_commit.store(true, Ordering::SeqCst);
                commit.await;
                cannot_commit.store(false, Ordering::SeqCst);
                tracing::info!("this site commits again, rejoining the failover group");
            }
            self.gate.supervision.wake.notify_one();
            sleep(group_timeout / 4).await;
        }
    }

    async fn commit_empty_entry(&self) {
        while self.ctx.raft.propose(&Command::Write(Batch { at: self.ctx.now(), ..Batch::default() })).await.is_err() {
            sleep(RETRY_DELAY).await;
        }
    }

    /// Of a secondary: its last record; `None` if its copy is filtered or is being repaired.
    pub(in crate::replication) fn last_record(&self, txn: &mut Txn) -> Option<LastRecord> {
        let history = txn.reader().positions().of(self.log).history.0;
        Some(LastRecord { tip: self.log_tip(txn).ok()?, history })
    }

    /// Checks the last record of the secondary `id`, before a stream could make the secondary drop it.
    ///
    /// # Errors
    /// If this primary has lost that record, and another site can take over.
    pub(in crate::replication) fn check_rollback(&self, id: &str, theirs: &LastRecord) -> Result<(), EngineError> {
        if !self.gate.needs_lease() {
            return Ok(());
        }
        if self.gate.withdrawal().is_none() && self.has_lost(theirs)? {
            // Without a quorum, the state may be as old as the disks.
            let group = self.gate.group().filter(|group| group.has_quorum());
            let state = group.ok_or_else(|| EngineError::Unavailable(self.gate.lease_error().to_owned()))?.state();
            if !state.candidates.is_empty() {
                tracing::error!(secondary = id, "this primary has lost records that a secondary has, leaving the failover group");
                self.gate.supervision.health.rolled_back.store(Some(self.gate.rank().into()));
                self.gate.supervision.wake.notify_one();
            }
        }
        match self.gate.withdrawal() {
            Some(withdrawal) => Err(EngineError::Unavailable(withdrawal.reason().to_owned())),
            None => Ok(()),
        }
    }

    /// Reports whether this primary has written `theirs`, and no longer has it.
    fn has_lost(&self, theirs: &LastRecord) -> Result<bool, BarrierError> {
        if theirs.tip.generation != self.role().generation().0 {
            return Ok(false);
        }
        let position = theirs.position();
        Ok(match self.ctx.store.position_at(self.log, position.wal)? {
            Some(ours) => ours != position,
            // Earlier records are no longer retained, or a restore has replaced them.
            None => position.wal > self.ctx.store.positions().of(self.log).wal,
        })
    }
}
