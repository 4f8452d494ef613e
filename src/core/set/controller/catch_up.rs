//! Receives the records that a candidate lacks.

use std::time::Duration;

use tokio::time::{Instant, sleep, timeout_at};

use super::Controller;
use crate::set::peers::Backlog;
use coffer_rules::Mandate;
use coffer_sdk::EngineError;

const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Delay after a member has returned no records.
const FETCH_RETRY_DELAY: Duration = Duration::from_millis(20);

impl Controller {
    /// Returns once all `backlogs` are applied, or after a time limit. The next plan decides whether the records suffice.
    pub(super) async fn catch_up(&self, backlogs: &[Backlog], mandate: Mandate) -> Result<(), EngineError> {
        for backlog in backlogs {
            if let Backlog::OtherPrimary(state) = backlog {
                self.observe_response(state).await?;
            }
        }
        let deadline = Instant::now() + time_limit(mandate);
        while backlogs.iter().any(|backlog| self.lacks(backlog)) && Instant::now() < deadline {
            for backlog in backlogs {
                self.fetch(backlog, mandate, deadline).await;
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Refuses an operator's promotion that would lose records which a member has reported.
    pub(super) fn check_fetched(&self, backlogs: &[Backlog], mandate: Mandate) -> Result<(), EngineError> {
        if mandate != (Mandate::Operator { is_strict: false }) {
            return Ok(());
        }
        match backlogs.iter().find(|backlog| self.lacks(backlog)) {
            Some(Backlog::Member { id, .. }) => Err(EngineError::Unavailable(format!(
                "The member {id:?} has records that this cluster lacks, and could not fetch. Nothing was changed. Try again, promote that \
                 member, or accept the loss with the \"force\" argument."
            ))),
            _ => Ok(()),
        }
    }

    fn lacks(&self, backlog: &Backlog) -> bool {
        match backlog {
            Backlog::Member { tip, .. } => {
                self.site.begin().and_then(|mut txn| self.site.log_tip(&mut txn)).is_ok_and(|own| !own.covers(tip))
            }
            Backlog::Stream(end) => self.ctx.store.positions().of(self.log).wal < *end,
            Backlog::Announced => {
                let status = self.streams.sync_status();
                status.is_connected && (status.is_comparing || status.records_behind > 0)
            }
            Backlog::OtherPrimary(state) => {
                let has_primary = self.site.role_record().is_ok_and(|record| record.primary.is_some());
                let is_following = has_primary && self.site.role().generation().0 >= state.generation;
                is_following && !self.site.has_caught_up()
            }
        }
    }

    /// Only performance secondaries return records on request. All other records arrive on the stream.
    async fn fetch(&self, backlog: &Backlog, mandate: Mandate, deadline: Instant) {
        let Backlog::Member { member, .. } = backlog else { return };
        while !self.site.is_dr() && self.lacks(backlog) {
            let fetched = match mandate {
                // An operator waits as long as records arrive.
                Mandate::Operator { .. } => self.peers.fetch_records(member).await,
                _ => timeout_at(deadline, self.peers.fetch_records(member)).await.ok().flatten(),
            };
            if fetched.is_none() {
                sleep(FETCH_RETRY_DELAY).await;
                return;
            }
        }
    }
}

/// The sender of a handoff and the next candidate of an election have time limits of their own.
fn time_limit(mandate: Mandate) -> Duration {
    match mandate {
        Mandate::Handoff { .. } => Duration::from_secs(1),
        Mandate::Election { .. } => Duration::from_secs(3),
        Mandate::Operator { .. } | Mandate::Forced => Duration::from_secs(5),
    }
}
