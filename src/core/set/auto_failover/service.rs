//! Runs this cluster's voter on the active node. Its vote and log are a row of the cluster, so the next active node continues with them.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use async_trait::async_trait;
use tokio::time::{sleep, timeout};

use super::Supervisor;
use super::tracker::CandidateTracker;
use crate::base::cluster_identity::ClusterIdentity;
use crate::base::{ActiveNodeService, BackgroundTask, StartError};
use crate::set::record::{own_identity, read_voter, write_voter};
use coffer_failover::{Envelope, Group, GroupConfig, Host, Response, SiteReport, StoredGroup, VoterService};
use coffer_rules::VoterCheck;
use coffer_sdk::EngineError;
use coffer_types::{Term, Timestamp};

const TICK: Duration = Duration::from_millis(100);
const IDLE_TICK: Duration = Duration::from_millis(500);
/// Time for the services to start again after a role change.
const RESTART_TIMEOUT: Duration = Duration::from_secs(5);

/// Automatic failover as a service of the active node.
pub struct AutoFailoverService {
    supervisor: Arc<Supervisor>,
    task: BackgroundTask,
    started_in: ArcSwapOption<Tenure>,
}

struct Tenure {
    term: Term,
    is_secondary: [bool; 2],
}

impl AutoFailoverService {
    /// Creates the service. It does nothing until it is started.
    pub(crate) fn new(supervisor: Arc<Supervisor>) -> Self {
        Self { supervisor, task: BackgroundTask::default(), started_in: ArcSwapOption::empty() }
    }
}

#[async_trait]
impl ActiveNodeService for AutoFailoverService {
    fn name(&self) -> &'static str {
        "automatic failover"
    }

    fn runs_on_dr_secondary(&self) -> bool {
        true
    }

    async fn start(&self) -> Result<(), StartError> {
        self.task.stop().await;
        let supervisor = self.supervisor.clone();
        let tenure = supervisor.ctx.raft.leading_term().map(|term| Tenure { term, is_secondary: supervisor.is_secondary() });
        self.started_in.store(tenure.map(Arc::new));
        self.task.start(async move {
            tokio::join!(
                supervisor.supervise(),
                supervisor.maintain_voters(),
                supervisor.probe_commits(),
                supervisor.measure_catch_up(),
                supervisor.probe_full_packets(),
                supervisor.withdraw_while_blocked(),
                supervisor.publish_primary_lease(),
                supervisor.rehearse_promotions()
            );
        });
        Ok(())
    }

    async fn stop(&self) {
        self.task.stop().await;
        let supervisor = self.supervisor.clone();
        supervisor.gate.supervision.revoke_permissions();
        match self.started_in.swap(None) {
            Some(tenure) if tenure.is_secondary != supervisor.is_secondary() => self.task.start(supervisor.outlast_restart(tenure.term)),
            _ => supervisor.stop_voter().await,
        }
        self.supervisor.gate.supervision.cannot_commit.store(false, Ordering::SeqCst);
        self.supervisor.gate.supervision.is_commit_overdue.store(false, Ordering::SeqCst);
        self.supervisor.gate.supervision.is_blocked.store(false, Ordering::SeqCst);
    }
}

impl Supervisor {
    pub(super) fn is_primary(&self) -> bool {
        self.ctx.store.capabilities().shared_writes
    }

    /// By log. Unlike a new generation, a change of either restarts the services.
    fn is_secondary(&self) -> [bool; 2] {
        [self.ctx.store.role().is_secondary(), self.ctx.store.dr_role().is_secondary()]
    }

    async fn stop_voter(&self) {
        self.gate.supervision.stop().await;
        self.measure_failover();
    }

    /// Keeps the voter running while a role change restarts the services. Otherwise the group could lose its leader, and the first write
    /// would wait for another election. After `term`, another node may have voted for this cluster.
    async fn outlast_restart(self: Arc<Self>, term: Term) {
        let mut status = self.ctx.raft.status();
        let deposed = status.wait_for(|status| !status.is_leader || status.term != term);
        let _ = timeout(RESTART_TIMEOUT, deposed).await;
        self.stop_voter().await;
    }

    async fn supervise(self: &Arc<Self>) {
        let mut tracker = CandidateTracker::default();
        let mut last_error = None;
        loop {
            let error = self.supervise_once(&mut tracker).await.err().map(|error| error.to_string());
            if error.is_some() && error != last_error {
                tracing::warn!(error, "a step of automatic failover has failed, retrying");
            }
            last_error = error;
            self.measure_failover();
            let _ = timeout(if self.gate.group().is_some() { TICK } else { IDLE_TICK }, self.gate.supervision.wake.notified()).await;
        }
    }

    /// A loop of its own, because a step of `supervise` may wait for a quorum that is lost.
    async fn publish_primary_lease(&self) {
        loop {
            sleep(IDLE_TICK).await;
            if let Err(error) = self.gate.publish_primary_lease().await {
                tracing::debug!(%error, "failed to store the state of the lease, retrying");
            }
        }
    }

    async fn supervise_once(self: &Arc<Self>, tracker: &mut CandidateTracker) -> Result<(), EngineError> {
        let policy = Arc::clone(&self.gate.policy());
        let Some(config) = &policy.config.failover.group else {
            self.gate.supervision.stop().await;
            return Ok(());
        };
        if self.gate.withdrawal().is_some() || !self.is_needed_in(config)? {
            self.gate.supervision.stop().await;
            return Ok(());
        }
        let group = self.run_voter(config).await?;
        // Boxed: nested in the task, these futures exceed the compiler's limit of recursion.
        if self.is_primary() {
            Box::pin(self.lead(&group, &policy, tracker)).await
        } else {
            self.gate.supervision.revoke_permissions();
            self.recover_handoff(&group).await?;
            Box::pin(self.run_for_election(&group, policy.config.failover.cooldown)).await
        }
    }

    /// Reports whether this cluster has to run a voter. During an upgrade, the primary may not name the voters that are leaving.
    pub(super) fn is_needed_in(&self, config: &GroupConfig) -> Result<bool, EngineError> {
        let is_listed = ClusterIdentity::of(&self.ctx).is_none_or(|identity| config.needs(&identity.id));
        Ok(is_listed || self.is_primary() || !self.ctx.is_upgraded()?)
    }

    async fn run_voter(self: &Arc<Self>, config: &GroupConfig) -> Result<Arc<Group>, EngineError> {
        let identity = self.voter_credentials(config)?;
        if let Some(group) = self.gate.group().filter(|group| group.reconfigure(config, &identity)) {
            return Ok(group);
        }
        self.gate.supervision.stop().await;
        let mut txn = self.performance.site.begin()?;
        let id = own_identity(&mut txn)?.cluster_id;
        let stored = read_voter(&mut txn)?;
        let group = Group::start(id, config.clone(), identity, stored, Arc::new(SiteHost(self.clone())), self.voter_client.clone());
        let group = group.await.map_err(EngineError::Unavailable)?;
        group.update_measurements(|measurements| {
            measurements.commit_time = *self.gate.supervision.commit_time.lock();
            measurements.pending = VoterCheck::ALL.into();
        });
        self.gate.supervision.group.store(Some(group.clone()));
        tracing::info!("started the voter of the failover group");
        Ok(group)
    }
}

struct SiteHost(Arc<Supervisor>);

#[async_trait]
impl Host for SiteHost {
    async fn save(&self, stored: &StoredGroup) -> Result<(), String> {
        let saved = self.0.ctx.write(|txn| write_voter(txn, stored, self.0.ctx.is_upgraded()?));
        saved.await.map_err(|error| error.to_string())
    }

    fn report(&self) -> SiteReport {
        self.0.report()
    }

    fn now(&self) -> Timestamp {
        self.0.ctx.now()
    }
}

#[async_trait]
impl VoterService for Supervisor {
    fn knows_certificate(&self, fingerprint: &str) -> bool {
        self.gate.policy().config.failover.group.as_ref().is_some_and(|config| config.knows_certificate(fingerprint))
            || self.gate.group().is_some_and(|group| group.knows_certificate(fingerprint))
    }

    async fn handle(&self, fingerprint: &str, envelope: Envelope) -> Result<Response, String> {
        if let Some(withdrawal) = self.gate.withdrawal() {
            return Err(withdrawal.reason().to_owned());
        }
        let group = self.gate.group().ok_or("this node is not active, or has not received the settings of automatic failover")?;
        // A deposed active node would respond with an outdated vote.
        self.ctx.raft.read_barrier().await.map_err(|error| error.to_string())?;
        let is_leader = self.ctx.raft.status().borrow().is_leader;
        if is_leader { group.handle(fingerprint, envelope).await } else { Err("this node is no longer active".to_owned()) }
    }
}
