//! A site that can't do its work stops its voter. The others then treat it as lost: it has no lease, is no candidate, and is replaced if
//! it is the primary.

use std::sync::atomic::Ordering;

use serde::{Deserialize, Serialize};

use super::SyncGate;
use super::in_sync::InSyncTracker;
use crate::base::keys;
use crate::set::protocol::LastRecord;
use crate::set::record::read_voter;
use coffer_barrier::BarrierError;
use coffer_rules::Rank;
use coffer_sdk::EngineError;

const PREDATES_GROUP: &str = "this primary has lost writes that a secondary has, and the settings of automatic failover, as after a rollback \
                              of its disks. If no other site takes over, promote one";

/// The reason why a site has stopped its voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Withdrawal {
    /// A full or hanging disk prevents commits.
    CannotCommit,
    /// A secondary has records of this primary that the primary has lost.
    RolledBack,
    /// The records of this primary reach no candidate, although its probes do.
    Blocked,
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
            Self::Blocked => {
                "the large packets of this primary reach no secondary, so it has left the failover group. Use another site, and check the \
                 MTU of this one's line"
            }
        }
    }
}

/// The row at [`keys::rollback`]. It outlasts restarts, because the secondary with the lost records may be away then. Another rank or
/// another group ends its effect.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Rollback {
    group: String,
    rank: Rank,
}

impl SyncGate {
    pub(in crate::set) fn withdrawal(&self) -> Option<Withdrawal> {
        if self.supervision.cannot_commit.load(Ordering::SeqCst) {
            return Some(Withdrawal::CannotCommit);
        }
        if self.supervision.is_blocked.load(Ordering::SeqCst) {
            return Some(Withdrawal::Blocked);
        }
        let policy = self.policy();
        let rollback = policy.rollback.as_ref()?;
        let group = policy.config.failover.group.as_ref()?;
        let is_current = rollback.group == group.id && rollback.rank == self.rank();
        (is_current && self.needs_primary_lease()).then_some(Withdrawal::RolledBack)
    }

    async fn withdraw_after_rollback(&self) -> Result<(), EngineError> {
        let Some(group) = self.policy().config.failover.group.as_ref().map(|group| group.id.clone()) else { return Ok(()) };
        let rollback = Rollback { group, rank: self.rank() };
        let stored = self.ctx.write(|txn| {
            txn.put_json(keys::rollback(), &rollback);
            Ok(())
        });
        stored.await?;
        self.supervision.wake.notify_one();
        Ok(())
    }
}

impl InSyncTracker {
    /// Checks the last record of the secondary `id`, before a stream could make the secondary drop it.
    ///
    /// # Errors
    /// If this primary has lost that record, and another site can take over.
    pub async fn check_rollback(&self, id: &str, theirs: &LastRecord) -> Result<(), EngineError> {
        if self.predates_group(theirs)? && self.has_lost(theirs)? {
            return Err(EngineError::Unavailable(PREDATES_GROUP.to_owned()));
        }
        if !self.gate.needs_primary_lease() {
            return Ok(());
        }
        if self.gate.withdrawal().is_none() && self.has_lost(theirs)? {
            // Without a quorum, the state may be as old as the disks.
            let group = self.gate.group().filter(|group| group.has_quorum());
            let state = group.ok_or_else(|| EngineError::Unavailable(self.gate.primary_lease_error().to_owned()))?.state();
            if !state.candidates.is_empty() {
                tracing::error!(secondary = id, "this primary has lost records that a secondary has, leaving the failover group");
                self.gate.withdraw_after_rollback().await?;
            }
        }
        match self.gate.withdrawal() {
            Some(withdrawal) => Err(EngineError::Unavailable(withdrawal.reason().to_owned())),
            None => Ok(()),
        }
    }

    /// Reports whether this primary has never voted in the secondary's group, which then treats it as lost.
    fn predates_group(&self, theirs: &LastRecord) -> Result<bool, EngineError> {
        let Some(group) = &theirs.group else { return Ok(false) };
        let voter = read_voter(&mut self.site.begin()?)?;
        Ok(voter.group != *group && self.ctx.store.capabilities().shared_writes)
    }

    /// Reports whether this primary has written `theirs`, and no longer has it.
    fn has_lost(&self, theirs: &LastRecord) -> Result<bool, BarrierError> {
        if theirs.tip.generation != self.site.role().generation().0 {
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
