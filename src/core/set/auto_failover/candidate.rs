//! A candidate's side of a failover: it reports its role to the other voters, and is promoted once they miss the primary.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::sleep;

use super::Supervisor;
use crate::set::controller::{Cause, Controller};
use crate::set::record::RoleRecord;
use crate::set::site::LocalSite;
use coffer_failover::{Group, Preference, SiteReport};
use coffer_sdk::EngineError;

const FAILOVERS: &str = "coffer_replication_auto_failovers_total";
const RETRY_DELAY: Duration = Duration::from_millis(300);

impl Supervisor {
    pub(super) async fn run_for_election(&self, group: &Arc<Group>, cooldown: Duration) -> Result<(), EngineError> {
        let Some(state) = group.vacancy(cooldown) else { return Ok(()) };
        let Some(kind) = state.candidates.get(group.id()) else { return Ok(()) };
        let controller = self.controller(*kind).clone();
        let group = group.clone();
        // A task of its own: a DR promotion restarts the services of the active node, this one too.
        let promotion = tokio::spawn(async move {
            let no_configured_addrs = "";
            controller.promote(Cause::Election { group: &group, state: &state }, no_configured_addrs).await?;
            metrics::counter!(FAILOVERS).increment(1);
            Ok(())
        });
        let result = promotion.await.map_err(|error| EngineError::Internal(error.to_string()))?;
        if result.is_err() {
            sleep(RETRY_DELAY).await;
        }
        result
    }

    /// Of a former primary: becomes a candidate if the target of its handoff is lost. This precedes any election, because a voter is
    /// missed sooner than a primary is suspected.
    pub(super) async fn recover_handoff(&self, group: &Group) -> Result<(), EngineError> {
        if !group.has_quorum() {
            return Ok(());
        }
        for controller in self.controllers() {
            let record = controller.site.role_record()?;
            let pending = record.switchover.filter(|pending| pending.is_committed);
            let target = match (&pending, record.latest_primary) {
                (Some(pending), _) => pending.site.cluster_id.clone(),
                (None, Some(successor)) if record.primary.is_some() => successor.cluster_id,
                (None, _) => continue,
            };
            let kind = controller.site.kind();
            if group.misses(&target)
                && let Some(next) = group.state().step_down(group.id(), kind)
            {
                group.propose(next).await.map_err(EngineError::Unavailable)?;
            }
            let Some(pending) = pending else { continue };
            let state = group.state();
            let has_target_registered = state.primary == target && state.rank.of(kind) >= pending.generation;
            let is_successor_lost = has_target_registered && group.misses(&target);
            let has_stepped_down = state.primary == *group.id() && state.candidates.get(group.id()) == Some(&kind);
            if is_successor_lost || has_stepped_down {
                controller.abandon_handoff(&pending).await?;
            }
        }
        Ok(())
    }

    /// This cluster's role, for the probes of the voters.
    pub(super) fn report(&self) -> SiteReport {
        // The site keeps voting, and a primary keeps its lease until another site is elected: the device may fail at all sites, and only a
        // primary can disable it.
        if (self.is_unaudited)() {
            return SiteReport::Ineligible;
        }
        if self.ctx.store.capabilities().shared_writes {
            let is_overdue = self.gate.supervision.is_commit_overdue.load(Ordering::SeqCst);
            return if is_overdue { SiteReport::Ineligible } else { SiteReport::Primary };
        }
        let report_of = |controller: &Controller| self.report_role(&controller.site).ok().flatten();
        report_of(&self.dr).or_else(|| report_of(&self.performance)).unwrap_or(SiteReport::Ineligible)
    }

    /// Returns `None` if this type of replication is of no use to the group.
    fn report_role(&self, site: &LocalSite) -> Result<Option<SiteReport>, EngineError> {
        let mut txn = site.begin()?;
        let role = txn.reader().role_in(site.log);
        let record = RoleRecord::read(&mut txn, site.log)?;
        if role.is_demoting() {
            let may_resume = record.switchover.is_none_or(|pending| !pending.is_committed);
            return Ok(may_resume.then_some(SiteReport::Demoted));
        }
        if !role.is_secondary() || !site.is_in_service() {
            return Ok(None);
        }
        let Some(primary) = record.primary else { return Ok(Some(SiteReport::Demoted)) };
        let has_complete_copy = site.log_tip(&mut txn).is_ok();
        let positions = txn.reader().positions();
        let preference = Preference {
            kind: site.kind(),
            dr_wal: if site.is_dr() { positions.dr.wal.0 } else { 0 },
            priority: self.gate.policy().config.failover.priority_of(&primary.secondary_id),
            wal: positions.performance.wal.0,
        };
        Ok(has_complete_copy.then_some(SiteReport::Secondary(preference)))
    }
}
