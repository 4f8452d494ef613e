//! Leaves the confirmation of a forwarded write to the secondary that has sent it. Not here: the secondary's side (`pipeline::remote`).

use super::SyncGate;
use crate::base::{DurabilityGate as _, Footprint, LogMark, RequestError};
use crate::set::protocol::Offer;
use coffer_rules::{Delegation, Primacy};
use coffer_state_machine::WalLog;
use coffer_types::{Generation, Position, Scope};

const LOG: WalLog = WalLog::Performance;

impl SyncGate {
    /// After a request of the secondary `id` has succeeded: accepts its `offer` if it can confirm the write. [`Self::confirm`] then waits
    /// for DR secondaries only.
    pub fn delegate_confirmation(&self, footprint: &Footprint, id: &str, offer: Offer) -> Option<Delegation> {
        let view = self.ctx.store.reader();
        let end = LogMark::end_of(&*view, LOG).filter(|_| view.role().is_active_primary())?;
        if !offer.confirms || !self.confirms_writes(id, end.generation) {
            return None;
        }
        let mut state = footprint.state();
        let mut marks = [state.written, state.views].into_iter().filter_map(|marks| marks[LOG as usize]);
        if !state.needs_confirmation() || marks.any(|mark| mark.generation != end.generation) {
            return None;
        }
        let primacy = if state.is_lease_change { self.delegate_lease_change(offer)? } else { None };
        state.is_delegated = true;
        Some(Delegation {
            generation: end.generation.0,
            wal: end.wal.0,
            history: view.positions().performance.history.0,
            durability: state.level,
            is_lease_change: state.is_lease_change,
            primacy,
        })
    }

    /// Reports whether an acknowledgement of `id` would confirm a write of `generation`, and is expected.
    fn confirms_writes(&self, id: &str, generation: Generation) -> bool {
        let policy = self.policy();
        let policy = policy.log(LOG);
        let is_member = policy.has_begun && policy.watermark.generation == generation.0 && policy.in_sync_members.contains(id);
        let (streams, _) = &self.logs[LOG as usize];
        is_member && streams.acknowledgement(id).is_some_and(|ack| ack.is_streaming && ack.is_complete && ack.generation == generation)
    }

    /// Returns the claim that the secondary must check, if any; `None` unless it can do all of [`Self::confirm_lease_change`].
    fn delegate_lease_change(&self, offer: Offer) -> Option<Option<Primacy>> {
        let has_dr_secondary = !self.policy().log(WalLog::Dr).in_sync_members.is_empty();
        if has_dr_secondary || self.lacks_primary_lease(Scope::Shared) {
            return None;
        }
        self.primacy().ok().filter(|primacy| primacy.is_none() || offer.proves_primacy)
    }

    /// Confirms a write after all, because its secondary could not. Works on any later primary that has the record. Returns a warning as
    /// [`Self::confirm`] does.
    ///
    /// # Errors
    /// If this cluster is not such a primary, or no secondary confirms its log.
    pub async fn confirm_delegated(&self, delegation: &Delegation) -> Result<Option<String>, RequestError> {
        let view = self.ctx.store.reader();
        if !view.role().is_primary() || !self.has_record(delegation.position()) {
            return Err(RequestError::Unconfirmed(LOG));
        }
        let footprint = self.footprint(delegation.durability)?.ok_or(RequestError::Unconfirmed(LOG))?;
        footprint.clone().record_untracked(view, [], Some(Scope::Shared));
        footprint.state().is_critical = true;
        footprint.state().is_lease_change = delegation.is_lease_change;
        self.confirm(&footprint).await
    }

    /// Reports whether this cluster's shared log is unfiltered, and contains `position`.
    pub fn has_record(&self, position: Position) -> bool {
        let store = &self.ctx.store;
        let current = store.positions().performance;
        let is_retained = || matches!(store.position_at(LOG, position.wal), Ok(Some(stored)) if stored == position);
        !current.is_filtered() && (current == position || is_retained())
    }
}
