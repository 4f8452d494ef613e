//! A primary's permissions from the group: to accept writes, and at `sync`, to acknowledge them without a type of secondary.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::withdrawal::Withdrawal;
use super::{LENIENT_TIMEOUT, SyncGate};
use crate::base::{DurabilityGate, Rounds, WriteError, keys, prove_sync};
use coffer_failover::Group;
use coffer_rules::{Durability, GroupState, Primacy, Rank, Reliance, VoterId};
use coffer_state_machine::WalLog;
use coffer_types::Scope;

const NO_LEASE: &str = "this primary has no lease from a majority of the failover group, so another site may have \
    replaced it. Use another site. If the others are lost for good, set auto_failover=false at sys/replication/config";

const WRONG_CLOCK: &str = "the clock of this primary differs by more than five minutes from those of a majority of the failover group, so \
    it has no lease. Use another site, and correct the clock";

/// The urgency of a read of the failover group.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Urgency {
    /// A client waits.
    Request,
    /// The read waits for the periodic probes.
    Background,
}

/// The state of automatic failover on the active node.
#[derive(Default)]
pub struct Supervision {
    pub group: ArcSwapOption<Group>,
    /// See [`Withdrawal::CannotCommit`].
    pub cannot_commit: AtomicBool,
    /// Precedes `cannot_commit`. The voters count the failover timeout from then on.
    pub is_commit_overdue: AtomicBool,
    /// See [`Withdrawal::Blocked`].
    pub is_blocked: AtomicBool,
    /// The measured duration of commits. It outlasts the voter, which a slow disk stops.
    pub commit_time: Mutex<Duration>,
    /// By log: whether this node has committed that no secondary of it is a candidate.
    is_released: [AtomicBool; 2],
    first_lease_deadline: Mutex<Option<(Rank, Instant)>>,
    reads: Rounds<Result<GroupState, String>>,
    /// Wakes the service after a role change.
    pub wake: Notify,
}

prove_sync!(Supervision: group, cannot_commit, is_commit_overdue, is_blocked, commit_time, is_released, first_lease_deadline, reads, wake);

impl Supervision {
    /// Reports whether the group has allowed this primary to continue without the secondaries of `log`.
    pub fn is_released(&self, log: WalLog) -> bool {
        self.is_released[log as usize].load(Ordering::SeqCst)
    }

    pub fn set_released(&self, log: WalLog, is_released: bool) {
        self.is_released[log as usize].store(is_released, Ordering::SeqCst);
    }

    pub fn revoke_permissions(&self) {
        WalLog::ALL.into_iter().for_each(|log| self.set_released(log, false));
    }

    /// Returns the time by which this node should have its first lease as the primary of `rank`. The first call sets it.
    pub fn expect_primary_lease(&self, rank: Rank) -> Instant {
        let mut expected = self.first_lease_deadline.lock();
        expected.take_if(|(former, _)| *former != rank);
        let (_, deadline) = expected.get_or_insert_with(|| (rank, Instant::now() + LENIENT_TIMEOUT));
        *deadline
    }

    pub async fn stop(&self) {
        self.revoke_permissions();
        self.first_lease_deadline.lock().take();
        if let Some(group) = self.group.swap(None) {
            group.shutdown().await;
        }
    }
}

impl SyncGate {
    pub(in crate::set) fn group(&self) -> Option<Arc<Group>> {
        self.supervision.group.load_full()
    }

    /// The number of automatic failovers; `None` unless this node runs a voter.
    pub fn failover_count(&self) -> Option<u64> {
        self.group().map(|group| group.state().failovers)
    }

    pub(in crate::set) fn rank(&self) -> Rank {
        Rank { performance: self.ctx.store.role().generation().0, dr: self.ctx.store.dr_role().generation().0 }
    }

    /// A cluster that an operator has promoted needs no quorum until it has registered.
    fn is_supervised(&self) -> bool {
        let policy = self.policy();
        policy.config.failover.group.is_some() && !policy.is_promoted_manually
    }

    /// Reports whether this cluster is a primary that the group may replace.
    pub(super) fn needs_primary_lease(&self) -> bool {
        self.is_supervised() && self.ctx.store.capabilities().shared_writes
    }

    /// Reports whether a failover would give the rows of `scope` to another site. Only a DR secondary inherits local ones.
    pub(super) fn may_lose_ownership(&self, scope: Scope) -> bool {
        self.needs_primary_lease() && (scope == Scope::Shared || self.policy().can_confirm(scope))
    }

    /// The reason why this primary has no lease, for the client.
    pub(super) fn primary_lease_error(&self) -> &'static str {
        let has_wrong_clock = self.group().is_some_and(|group| group.has_wrong_clock());
        self.withdrawal().map_or(if has_wrong_clock { WRONG_CLOCK } else { NO_LEASE }, Withdrawal::reason)
    }

    /// Returns the reason if this is the active node of a primary without a lease.
    pub fn primary_lease_warning(&self) -> Option<&'static str> {
        if !self.lacks_primary_lease(Scope::Shared) {
            return None;
        }
        let is_active = self.group().is_some() || self.withdrawal().is_some();
        is_active.then(|| self.primary_lease_error())
    }

    /// Waits for the first lease of a new primary or active node, but not for one that was lost. Reports whether it has arrived.
    pub async fn wait_for_first_primary_lease(&self) -> bool {
        if self.withdrawal().is_some() {
            return false;
        }
        let rank = self.rank();
        let leased = self.until(WalLog::Performance, || self.group()?.has_lease(rank).then_some(()));
        timeout_at(self.supervision.expect_primary_lease(rank), leased).await.is_ok()
    }

    /// Stores whether the lease is lost, so that standbys forward their reads. Must run on the active node.
    pub(in crate::set) async fn publish_primary_lease(&self) -> Result<(), WriteError> {
        let is_lost = self.primary_lease_warning().is_some();
        if is_lost == self.policy().has_lost_lease {
            return Ok(());
        }
        let published = self.ctx.write(|txn| {
            if is_lost {
                txn.put_json(keys::lease_lost(), &true);
            } else {
                txn.delete(keys::lease_lost());
            }
            Ok(())
        });
        published.await
    }

    pub(super) fn reliance(&self, log: WalLog) -> Reliance {
        if self.supervision.is_released(log) {
            return Reliance::Released;
        }
        if !self.is_supervised() || self.policy().config.durability == Durability::Async {
            return Reliance::None;
        }
        // The group never elects the DR secondary of a performance secondary.
        let store = &self.ctx.store;
        if log == WalLog::Dr && store.role().is_secondary() && store.dr_role().is_active_primary() {
            return Reliance::None;
        }
        Reliance::Candidates
    }

    /// Establishes without a clock that no automatic failover has replaced this primary.
    ///
    /// # Errors
    /// With a text for the client.
    pub async fn confirm_primacy(&self, urgency: Urgency) -> Result<(), String> {
        let Some(primacy) = self.primacy()? else { return Ok(()) };
        let state = self.read_group(urgency).await?;
        let is_primary = primacy.holds_in(Some(&state)) && self.primacy() == Ok(Some(primacy));
        if is_primary { Ok(()) } else { Err(self.primary_lease_error().to_owned()) }
    }

    /// Returns the claim that a read of the group confirms; `None` if no group may replace this primary.
    ///
    /// # Errors
    /// With a text for the client, if this node runs no voter.
    pub fn primacy(&self) -> Result<Option<Primacy>, &'static str> {
        if !self.is_supervised() {
            return Ok(None);
        }
        let group = self.group().filter(|_| self.withdrawal().is_none()).ok_or_else(|| self.primary_lease_error())?;
        Ok(Some(Primacy { voter: group.id().clone(), rank: self.rank() }))
    }

    /// Reports whether this node expects a read of the group to succeed.
    pub fn can_read_group(&self) -> bool {
        self.group().is_some_and(|group| group.has_quorum())
    }

    /// Linearizable read of the failover group.
    ///
    /// # Errors
    /// Without a quorum.
    pub async fn read_group(&self, urgency: Urgency) -> Result<GroupState, String> {
        let read = async {
            // This site's voter counts for the quorum, and that of a deposed node is outdated.
            self.ctx.raft.read_barrier().await.map_err(|error| error.to_string())?;
            let group = self.group().ok_or(self.primary_lease_error())?;
            match urgency {
                Urgency::Request => group.read().await,
                Urgency::Background => group.read_in_background().await,
            }
        };
        // Boxed: openraft's futures are large.
        let read = Box::pin(read);
        if urgency == Urgency::Request { self.supervision.reads.join(read).await } else { read.await }
    }

    pub(in crate::set) fn has_auto_failover(&self) -> bool {
        self.policy().config.failover.group.is_some()
    }

    /// The cluster that the failover group has elected, or else its registered primary.
    pub(in crate::set) fn elected(&self) -> Option<VoterId> {
        let state = self.group()?.state();
        Some(state.election.map_or(state.primary, |election| election.successor))
    }
}
