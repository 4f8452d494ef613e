//! Switchover: the primary hands its role to a secondary in one call, without losing a write.
//!
//! | Step | Cluster | After a failure in this step |
//! | --- | --- | --- |
//! | check the target, and wait until it is nearly up to date | primary | nothing has changed |
//! | begin the demotion, which holds writes | primary | the primary resumes |
//! | wait until the target has the last record, and commit the handoff | primary | the primary resumes |
//! | deliver the handoff, at least once | primary | the delivery is repeated |
//! | begin the next generation | target | the delivery is repeated |
//! | follow the target, and forward the held writes | former primary | the target notifies it |
//!
//! The commit is the only decision. Before it, the target cannot take over; after it, the primary cannot resume. So no failure leaves two
//! primaries. The state is part of the role's row, and the next active node continues from it (`handoff`).

use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::Controller;
use crate::base::keys;
use crate::set::protocol::{CheckNotReplaced, MemberStatus, SwitchoverReport, SwitchoverRequest};
use crate::set::record::{Member, PendingSwitchover, RoleRecord, Site, StoredFilter, members};
use crate::set::site::cannot;
use coffer_barrier::Txn;
use coffer_rules::{Action, RoleEvent};
use coffer_sdk::EngineError;
use coffer_types::Generation;

/// Time limit for the target to acknowledge the primary's last record: once before writes are held, and once while they are.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);
/// Time limit for a target that has just become a quorum site. The voters change in two rounds of three seconds.
const JOIN_TIMEOUT: Duration = Duration::from_secs(8);
/// How long the call waits for the outcome. The switchover continues without it.
const OUTCOME_TIMEOUT: Duration = Duration::from_secs(8);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
const SWITCHOVERS: &str = "coffer_replication_switchovers_total";

impl Controller {
    /// Of a primary: runs a switchover, and waits for its outcome.
    pub async fn switch_to(&self, request: SwitchoverRequest) -> Result<SwitchoverReport, EngineError> {
        let mut txn = self.site.begin()?;
        if txn.reader().role_in(self.log).set().is_none() {
            return Err(self.site.no_primary());
        }
        self.site.check_no_switchover(&mut txn)?;
        if !self.site.is_writable_primary(&txn) || self.ctx.permits(Action::WriteAtOnce, keys::set_directories(self.log).scope).is_err() {
            let text = "The primary accepts no writes now: see its status. Nothing was changed.";
            return Err(EngineError::Unavailable(text.to_owned()));
        }
        let from = self.site.own_id(&mut txn)?;
        let generation = self.site.role().generation().0;
        let mut report = SwitchoverReport { from, api_addr: self.site.api_addr.clone(), generation, pause_ms: None, warnings: Vec::new() };
        if request.to == report.from {
            report.warnings.push(format!("{:?} is the primary already.", request.to));
            return Ok(report);
        }
        let site = self.check_target(&mut txn, &request.to).await.map_err(|error| unchanged(error, &report.from))?;
        report.generation = generation + 1;
        report.warnings = self.switchover_warnings(&mut txn, &report.from, &site)?;
        report.api_addr.clone_from(&site.api_addr);
        if request.is_dry_run {
            return Ok(report);
        }

        let SwitchoverRequest { to, primary_cluster_addr, .. } = request;
        let pending = PendingSwitchover { to, is_committed: false, site, generation: report.generation, primary_cluster_addr };
        self.peers.publish_directory().await?;
        let began = Instant::now();
        self.hold_writes(&pending).await?;
        self.wait_for_outcome(&pending, &report.from).await?;
        Ok(SwitchoverReport { pause_ms: u64::try_from(began.elapsed().as_millis()).ok(), ..report })
    }

    /// Returns the site of the member `to`, if it can take over within moments.
    async fn check_target(&self, txn: &mut Txn, to: &str) -> Result<Site, EngineError> {
        let mut members = members(txn, self.log)?;
        let Some(member) = members.remove(to) else {
            let ids = if members.is_empty() { "none".to_owned() } else { Vec::from_iter(members.into_keys()).join(", ") };
            return Err(cannot(&format!("No {} secondary has the id {to:?}. The members are: {ids}.", self.site.name())));
        };
        self.check_unfiltered(txn, to)?;
        let unavailable = |reason: &str| EngineError::Unavailable(format!("{to:?} cannot take over: {reason}."));
        let status = self.peers.member_status(&member).await.map_err(|reason| unavailable(&reason))?;
        if let Some(obstacle) = status.switchover_obstacle(self.site.role().generation()) {
            return Err(unavailable(obstacle));
        }
        self.await_quorum_site(txn, to, &member.site).await?;
        self.check_holder_of_name(&member, &status).await.map_err(|reason| unavailable(&reason))?;
        if !self.wait_until_acknowledged(to).await {
            return Err(unavailable(&format!("it lags by more than {} seconds", CATCH_UP_TIMEOUT.as_secs())));
        }
        Ok(member.site)
    }

    /// In a set with more sites than its quorum has, waits until the member `id` confirms writes and votes.
    async fn await_quorum_site(&self, txn: &mut Txn, id: &str, site: &Site) -> Result<(), EngineError> {
        if self.site.directory()?.quorum_sites.is_none() {
            return Ok(());
        }
        if !self.in_sync.choose_quorum_sites(txn, &self.gate.policy().config.failover)?.contains(id) {
            return Err(cannot(&format!(
                "{id:?} cannot take over: it is no quorum site. Name it first in failover_priority at sys/replication/config."
            )));
        }
        let has_joined = || {
            let votes = self.gate.group().is_none_or(|group| group.voters().contains_key(&site.cluster_id));
            (votes && self.gate.policy().log(self.log).in_sync_members.contains(id)).then_some(())
        };
        let pending = |_| EngineError::Unavailable(format!("{id:?} cannot take over: it has not joined the quorum sites yet."));
        timeout(JOIN_TIMEOUT, self.gate.until(self.log, has_joined)).await.map_err(pending)
    }

    /// A promoted DR secondary inherits the name of a member, which may not know that yet.
    async fn check_holder_of_name(&self, member: &Member, status: &MemberStatus) -> Result<(), String> {
        let Some(cluster_id) = &status.cluster_id else { return Ok(()) };
        if *cluster_id != member.site.cluster_id {
            return Err("two clusters have its name, because a DR secondary has replaced it".to_owned());
        }
        if !status.dr_secondaries.is_empty() {
            self.peers.call(&member.site, CheckNotReplaced).await.map_err(|error| error.reason())?;
        }
        Ok(())
    }

    pub(super) fn check_unfiltered(&self, txn: &mut Txn, id: &str) -> Result<(), EngineError> {
        if !self.site.is_dr() && txn.get_json(&keys::paths_filter(id))?.and_then(StoredFilter::in_force).is_some() {
            return Err(cannot(&format!("{id:?} cannot take over: it has a paths filter, so it lacks data.")));
        }
        Ok(())
    }

    fn switchover_warnings(&self, txn: &mut Txn, from: &str, target: &Site) -> Result<Vec<String>, EngineError> {
        let members = members(txn, self.log)?;
        let others = self.site.known_secondaries().into_iter().filter(|id| !members.contains_key(id));
        let needs_token = |id| format!("The secondary {id:?} has never connected. It needs a new activation token.");
        let moved = format!("{from:?} becomes a DR secondary, which serves no clients. Point them to {}.", target.api_addr);
        Ok(self.site.is_dr().then_some(moved).into_iter().chain(others.map(needs_token)).collect())
    }

    /// Begins the demotion. The task of `handoff` continues from there, even if the caller is gone.
    async fn hold_writes(&self, pending: &PendingSwitchover) -> Result<(), EngineError> {
        let changed = self.change_role(&RoleEvent::BeginDemotion, |change| {
            let role = change.txn.reader().role_in(self.log);
            if !role.is_active_primary() || role.generation().0 + 1 != pending.generation {
                return Err(EngineError::Unavailable("the replication role changed concurrently, try again".to_owned()));
            }
            change.record.switchover = Some(pending.clone());
            Ok(())
        });
        changed.await.map(drop)
    }

    /// Waits until the secondary `id` has acknowledged the record that is the last one now. Returns false after a timeout.
    pub(super) async fn wait_until_acknowledged(&self, id: &str) -> bool {
        let end = self.ctx.store.positions().of(self.log).wal;
        let acknowledged = async {
            while self.streams.acknowledged(id).is_none_or(|acknowledged| acknowledged < end) {
                sleep(POLL_INTERVAL).await;
            }
        };
        timeout(CATCH_UP_TIMEOUT, acknowledged).await.is_ok()
    }

    async fn wait_for_outcome(&self, pending: &PendingSwitchover, from: &str) -> Result<(), EngineError> {
        let deadline = Instant::now() + OUTCOME_TIMEOUT;
        let to = &pending.to;
        let (outcome, result) = loop {
            let mut txn = self.site.begin()?;
            let role = txn.reader().role_in(self.log);
            let record = RoleRecord::read(&mut txn, self.log)?;
            let is_confirmed = record.latest_primary.is_some();
            let follows_target = is_confirmed && record.primary.is_some_and(|primary| primary.is_at(self.log, &pending.site));
            match record.switchover {
                Some(_) if Instant::now() < deadline => sleep(POLL_INTERVAL).await,
                Some(stored) => break ("unconfirmed", Err(stored.state_reason())),
                None if follows_target && role.generation() >= Generation(pending.generation) => break ("completed", Ok(())),
                None if role.is_active_primary() => {
                    let text = format!("The switchover was cancelled, because {to:?} did not catch up. {from:?} is still the primary.");
                    break ("cancelled", Err(text));
                }
                None => {
                    let text = "Another role change has interrupted the switchover. sys/replication/topology names the primary.";
                    break ("interrupted", Err(text.to_owned()));
                }
            }
        };
        metrics::counter!(SWITCHOVERS, "outcome" => outcome).increment(1);
        result.map_err(EngineError::Unavailable)
    }
}

/// Adds to the reason of a refusal that `primary` keeps its role.
fn unchanged(error: EngineError, primary: &str) -> EngineError {
    let explain = |reason| format!("{reason} Nothing was changed: {primary:?} is still the primary.");
    match error {
        EngineError::Invalid(reason) => EngineError::Invalid(explain(reason)),
        EngineError::Unavailable(reason) => EngineError::Unavailable(explain(reason)),
        error => error,
    }
}
