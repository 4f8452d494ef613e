//! Holds a response until everything that its request has written or read is confirmed.

use tokio::time::Instant;

use super::SyncGate;
use crate::base::{Durability, Footprint, FootprintState, LogMark, ReadSet, RequestError};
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
        let footprint = (policy.is_replicated || requested > Durability::Async).then(|| Footprint::new(policy.config.durability));
        Ok(footprint.inspect(|footprint| {
            footprint.raise(requested);
            footprint.state().views = WalLog::ALL.map(|log| self.unconfirmed_tail(log));
        }))
    }

    /// Of a former primary: the end of its unconfirmed writes. Indexes them now, because its successor's rows may replace them while the
    /// request runs.
    fn unconfirmed_tail(&self, log: WalLog) -> Option<LogMark> {
        let policy = self.policy();
        let watermark = Some(&policy.log(log).watermark)
            .filter(|watermark| watermark.tail.is_some() && policy.config.durability > Durability::Async)?;
        let tail = watermark.tail_in(&*self.ctx.store.reader(), log)?;
        let progress = &mut *self.progress(log);
        progress.unconfirmed.dependency(&*self.ctx.store, log, progress.confirmed.wal, tail.wal, &ReadSet::default());
        Some(tail)
    }

    /// Waits until the response may leave this cluster. Returns a warning if it leaves without a confirmation.
    ///
    /// # Errors
    /// At `sync-strict`, instead of that warning.
    pub async fn confirm(&self, footprint: &Footprint) -> Result<Option<String>, RequestError> {
        let state = std::mem::take(&mut *footprint.state());
        if state.is_exempt || state.level == Durability::Async && !state.is_critical {
            return Ok(None);
        }
        let (began, mut warning) = (Instant::now(), self.warn_of_unmet_level(&state));
        for log in [WalLog::Dr, WalLog::Performance] {
            let written = state.written[log as usize];
            if self.wait(log, state.level, || self.is_confirmed(log, &state)).await {
                continue;
            }
            let is_needed = self.needs_confirmation(log, state.level) || self.is_superseded(log, written.or(state.views[log as usize]));
            let (outcome, error) = match state.scope {
                _ if !is_needed && written.is_none() => continue,
                _ if !is_needed => ("warned", None),
                Some(_) => ("unknown", Some(RequestError::Unconfirmed(log))),
                None => ("refused", Some(unconfirmed_read(log).into())),
            };
            metrics::counter!(UNCONFIRMED, "outcome" => outcome).increment(1);
            error.map_or(Ok(()), Err)?;
            warning = Some(format!("No {} secondary has confirmed this write. A failover would lose it until one catches up.", log.name()));
        }
        if state.written != [None; 2] {
            metrics::histogram!(WAIT).record(coffer_telemetry::millis(began.elapsed()));
        }
        Ok(warning)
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
        let (reads, policy) = (state.reads.as_ref()?, self.policy());
        let own_end = policy.log(log).own_end(&*self.ctx.store.reader(), log);
        let view = state.views[log as usize].or(own_end).filter(|_| !policy.log(log).is_unprotected())?;
        if self.is_superseded(log, Some(view)) {
            return Some(view);
        }
        let mut progress = self.progress(log);
        let (confirmed, is_alone) = (progress.confirmed, self.continues_alone(log, &progress));
        if is_alone {
            return None;
        }
        if own_end.is_none() && !progress.unconfirmed.covers(view.wal) || confirmed.generation != view.generation {
            // The records of that view may be gone.
            return Some(view);
        }
        Some(LogMark { wal: progress.unconfirmed.dependency(&*self.ctx.store, log, confirmed.wal, view.wal, reads), ..view })
    }

    fn warn_of_unmet_level(&self, state: &FootprintState) -> Option<String> {
        let policy = self.policy();
        match state.scope.filter(|scope| self.ctx.store.capabilities().may_write(*scope))? {
            scope if policy.has_voters(scope) => {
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
