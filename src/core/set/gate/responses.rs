//! Holds a response until everything that its request has written or read is confirmed.

use tokio::time::Instant;

use super::SyncGate;
use crate::base::{Footprint, FootprintState, LogMark, ReadSet, RequestError};
use coffer_rules::{Confirmation, Durability};
use coffer_sdk::EngineError;
use coffer_state_machine::WalLog;
use coffer_types::Scope;

pub(super) const UNCONFIRMED: &str = "coffer_replication_unconfirmed_requests_total";
const WAIT: &str = "coffer_replication_sync_wait";
const UNREADABLE: &str = "failed to read the settings of replication, try again later";
const NO_SECONDARY: &str = "This cluster has no unfiltered secondary. The loss of this site would lose the write.";
const LOSSY_FAILOVER: &str = "The set's durability is async, so an automatic failover can elect a site that lacks this write.";
const LOCAL_DATA: &str = "Only a DR secondary protects tokens, leases and local mounts, and this cluster has none.";

impl SyncGate {
    /// Returns the footprint of a request with the `requested` durability; `None` if it waits for nothing.
    ///
    /// # Errors
    /// If the set's level is unknown.
    pub fn footprint(&self, requested: Durability) -> Result<Option<Footprint>, EngineError> {
        let policy = self.policy();
        if !policy.is_loaded {
            return Err(EngineError::Unavailable(UNREADABLE.to_owned()));
        }
        if !policy.is_replicated && requested == Durability::Async {
            return Ok(None);
        }
        let footprint = Footprint::new(policy.config.durability);
        footprint.raise(requested);
        footprint.state().views = WalLog::ALL.map(|log| self.unconfirmed_tail(log));
        Ok(Some(footprint))
    }

    /// Of a former primary: the end of its unconfirmed writes. Indexes them now, because its successor's rows may replace them while the
    /// request runs.
    fn unconfirmed_tail(&self, log: WalLog) -> Option<LogMark> {
        let policy = self.policy();
        let watermark = &policy.log(log).watermark;
        if watermark.tail.is_none() || policy.config.durability == Durability::Async {
            return None;
        }
        let tail = watermark.tail_in(&*self.ctx.store.reader(), log)?;
        let progress = &mut *self.progress(log);
        progress.unconfirmed.dependency(&*self.ctx.store, log, progress.confirmed.wal, tail.wal, &ReadSet::default());
        Some(tail)
    }

    /// Waits until the response may leave this cluster. Returns a warning if it leaves without a confirmation.
    ///
    /// # Errors
    /// If a confirmation is required, and none arrives.
    pub async fn confirm(&self, footprint: &Footprint) -> Result<Option<String>, RequestError> {
        let state = std::mem::take(&mut *footprint.state());
        if !state.needs_confirmation() {
            return Ok(None);
        }
        if state.is_lease_change && !state.is_delegated {
            // Boxed: the future would make every request larger.
            Box::pin(self.confirm_lease_change()).await?;
        }
        let began = Instant::now();
        let mut warning = self.warn_of_unmet_level(&state);
        let logs: &[WalLog] = if state.is_delegated { &[WalLog::Dr] } else { &[WalLog::Dr, WalLog::Performance] };
        for &log in logs {
            if !self.wait(log, state.level, || self.is_confirmed(log, &state)).await {
                warning = self.handle_unconfirmed(log, &state)?.or(warning);
            }
        }
        if logs.iter().any(|log| state.written[*log as usize].is_some()) {
            metrics::histogram!(WAIT).record(coffer_telemetry::millis(began.elapsed()));
        }
        Ok(warning)
    }

    /// Fails a request that no secondary of `log` has confirmed, or returns its warning.
    fn handle_unconfirmed(&self, log: WalLog, state: &FootprintState) -> Result<Option<String>, RequestError> {
        let count = |outcome: &'static str| metrics::counter!(UNCONFIRMED, "outcome" => outcome).increment(1);
        let written = state.written[log as usize];
        if self.must_confirm(log, state.level, written.or(state.views[log as usize])) {
            let has_committed = state.scope.is_some();
            if has_committed {
                count("unknown");
                return Err(RequestError::Unconfirmed(log));
            }
            count("refused");
            return Err(unconfirmed_read(log).into());
        }
        if written.is_none() {
            return Ok(None);
        }
        count("warned");
        Ok(Some(format!("No {} secondary has confirmed this write. A failover would lose it until one catches up.", log.name())))
    }

    /// Reports whether all reads of `footprint` are confirmed, without waiting.
    pub fn are_reads_confirmed(&self, footprint: &Footprint) -> bool {
        let state = std::mem::take(&mut *footprint.state());
        WalLog::ALL.into_iter().all(|log| self.is_confirmed(log, &state))
    }

    /// The dependency of a read shrinks once all unconfirmed records are retained, so it is computed each time.
    fn is_confirmed(&self, log: WalLog, state: &FootprintState) -> bool {
        state.written[log as usize].or_else(|| self.read_dependency(log, state)).is_none_or(|mark| self.progress(log).has(mark))
    }

    /// Returns the last record of `log` that the reads depend on.
    fn read_dependency(&self, log: WalLog, state: &FootprintState) -> Option<LogMark> {
        let reads = state.reads.as_ref()?;
        let policy = self.policy();
        let own_end = policy.log(log).own_end(&*self.ctx.store.reader(), log);
        let view = state.views[log as usize].or(own_end)?;
        match self.confirmation(log, policy.config.durability) {
            Confirmation::NotNeeded => return None,
            _ if self.is_superseded(log, Some(view)) => return Some(view),
            Confirmation::Waived => return None,
            Confirmation::Awaited(_) | Confirmation::Required(_) => {}
        }
        let mut progress = self.progress(log);
        let confirmed = progress.confirmed;
        let has_records = own_end.is_some() || progress.unconfirmed.covers(view.wal);
        if !has_records || confirmed.generation != view.generation {
            // Without the records of that view, any row may be unconfirmed.
            return Some(view);
        }
        let wal = progress.unconfirmed.dependency(&*self.ctx.store, log, confirmed.wal, view.wal, reads);
        Some(LogMark { wal, ..view })
    }

    fn warn_of_unmet_level(&self, state: &FootprintState) -> Option<String> {
        let policy = self.policy();
        match state.scope.filter(|scope| self.ctx.store.capabilities().may_write(*scope))? {
            scope if policy.can_confirm(scope) => {
                (state.level == Durability::SyncStrict && policy.config.has_lossy_failover()).then(|| LOSSY_FAILOVER.to_owned())
            }
            Scope::Shared => (state.level > Durability::Async).then(|| NO_SECONDARY.to_owned()),
            _ => (state.level > policy.config.durability).then(|| LOCAL_DATA.to_owned()),
        }
    }
}

fn unconfirmed_read(log: WalLog) -> EngineError {
    EngineError::Unavailable(format!(
        "the response depends on a write that no {} secondary has confirmed, which a failover could lose. Try again once one is in sync: \
         see sys/replication/status",
        log.name()
    ))
}
