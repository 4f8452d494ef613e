//! One running voter: its Raft node and its probes. Not here: requests and their handlers (`requests`), reads (`reads`).

mod reads;
mod requests;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::{Instant, MissedTickBehavior};

use crate::detector::{Detector, VoterStatus};
use crate::network::Network;
use crate::store::Store;
use crate::{GroupConfig, GroupState, Rank, SiteReport, StoredGroup, Types, VoterClient, VoterId, Voters};
use coffer_crypto::cert::PeerCredentials;
use coffer_rules::{Measurements, Outlook, Rehearsal, VoterCheck};
use coffer_types::Timestamp;

/// Time for a save in flight at a shutdown. It would conflict with the first save of the next voter.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(300);

/// The cluster or witness that runs a voter.
#[async_trait]
pub trait Host: Send + Sync + 'static {
    /// Stores `stored` durably.
    ///
    /// # Errors
    /// Any error stops the voter.
    async fn save(&self, stored: &StoredGroup) -> Result<(), String>;

    /// Returns the present role.
    fn report(&self) -> SiteReport;

    /// Returns the time of the wall clock.
    fn now(&self) -> Timestamp;
}

/// This process's voter in the failover group.
pub struct Group {
    id: VoterId,
    timeout: Duration,
    host: Arc<dyn Host>,
    raft: openraft::Raft<Types, Store>,
    store: Store,
    network: Network,
    detector: Mutex<Detector>,
    /// openraft panics if entries arrive while it installs a snapshot.
    install_gate: Arc<tokio::sync::Mutex<()>>,
}

impl Group {
    /// Starts the voter `id`. It runs until [`Self::shutdown`], or until its host fails to save.
    ///
    /// # Errors
    /// If `stored` is inconsistent.
    pub fn start(
        id: VoterId,
        config: GroupConfig,
        identity: PeerCredentials,
        stored: StoredGroup,
        host: Arc<dyn Host>,
        client: Arc<dyn VoterClient>,
    ) -> BoxFuture<'static, Result<Arc<Self>, String>> {
        // Boxed, so that openraft is compiled in this crate, which development builds optimize, and not in the caller's.
        Box::pin(async move {
            let store = Store::new(host.clone(), &config.id, stored);
            let network = Network::new(client, config.clone(), identity);
            let raft = openraft::Raft::new(id.clone(), Arc::new(config.raft()), network.clone(), store.clone(), store.clone());
            let raft = raft.await.map_err(|error| error.to_string())?;
            let detector = Mutex::new(Detector::new(config.timeout, store.state()));
            let install_gate = Default::default();
            let group = Arc::new(Self { id, timeout: config.timeout, host, raft, store, network, detector, install_gate });
            tokio::spawn(group.store.stop.clone().run_until_cancelled_owned(group.clone().run(config)));
            Ok(group)
        })
    }

    /// Applies a later configuration. Returns false if the voter must be started again instead.
    pub fn reconfigure(&self, config: &GroupConfig, identity: &PeerCredentials) -> bool {
        let mut directory = self.network.directory.lock();
        let is_running = self.raft.metrics().borrow_watched().running_state.is_ok();
        let can_apply = is_running && directory.config.id == config.id && self.timeout == config.timeout;
        if can_apply {
            directory.config = config.clone();
            directory.identity = identity.clone();
        }
        can_apply
    }

    /// Stops the voter.
    pub async fn shutdown(&self) {
        let _stop = self.store.stop.drop_guard_ref();
        let raft = self.raft.clone();
        let store = self.store.clone();
        // A task, because after openraft's `shutdown` was dropped halfway, each message in flight panics.
        let drained = tokio::spawn(async move {
            let stopped = raft.shutdown().await;
            store.drain().await;
            stopped
        });
        if !matches!(tokio::time::timeout(DRAIN_TIMEOUT, drained).await, Ok(Ok(Ok(())))) {
            tracing::debug!("abandoned the last save of the failover group's voter");
        }
    }

    /// The id of this voter.
    pub fn id(&self) -> &VoterId {
        &self.id
    }

    /// The latest committed state that this voter has. It may be outdated.
    pub fn state(&self) -> GroupState {
        self.detector().state.clone()
    }

    /// The voters of Raft's membership.
    pub fn voters(&self) -> Voters {
        self.network.directory.lock().members.clone()
    }

    /// The voters that the group may still need: those of the last committed membership, and of a later one.
    pub fn needed_voters(&self) -> BTreeSet<VoterId> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics.committed_membership_config.voter_ids().chain(metrics.membership_config.voter_ids()).collect()
    }

    /// Reports whether the voter `id` has responded recently.
    pub fn reaches(&self, id: &str) -> bool {
        self.detector.lock().response_of(id).is_some()
    }

    /// Reports whether `id` is a voter, and has not responded recently.
    pub fn misses(&self, id: &str) -> bool {
        let detector = self.detector.lock();
        detector.voters.contains(id) && detector.response_of(id).is_none()
    }

    /// The latest reports of the voters.
    pub fn outlook(&self, cooldown: Duration) -> Outlook {
        let voters = self.voters();
        self.detector().outlook(cooldown, |id| voters.get(id).map_or(id, |voter| &voter.name).clone())
    }

    /// Reports the host's measurements to all voters. The voter adds those of its probes.
    pub fn update_measurements(&self, update: impl FnOnce(&mut Measurements)) {
        update(&mut self.detector.lock().measured);
    }

    /// Reports to all voters whether `check` has a result. Call it after the result is stored.
    pub fn set_checked(&self, check: VoterCheck, has_result: bool) {
        let pending = &mut self.detector.lock().measured.pending;
        pending.remove(&check);
        pending.extend((!has_result).then_some(check));
    }

    /// Reports whether a majority of the voters agrees on another time than that of this site.
    pub fn has_wrong_clock(&self) -> bool {
        self.detector.lock().is_outvoted(&self.id)
    }

    /// Reports whether a majority of the voters has had the time of this site, in probes that are younger than `age`.
    pub fn has_confirmed_clock(&self, age: Duration) -> bool {
        Instant::now().checked_sub(age).is_some_and(|time| self.detector.lock().has_confirmed_clock(&self.id, time))
    }

    /// Reports to all voters whether this site could be promoted without the primary.
    pub fn set_rehearsal(&self, rehearsal: Rehearsal) {
        self.detector.lock().rehearsal = rehearsal;
    }

    /// Reports whether a majority has responded recently.
    pub fn has_quorum(&self) -> bool {
        self.detector.lock().has_quorum()
    }

    /// Reports whether another voter has just reached this one.
    pub fn is_reachable(&self) -> bool {
        self.network.guard.lock().is_reachable()
    }

    /// Reports whether this site may accept writes as the primary with `rank`. A group that is forming or closed elects no other.
    pub fn has_lease(&self, rank: Rank) -> bool {
        let detector = self.detector.lock();
        if detector.state.version == 0 || detector.state.is_closed {
            return true;
        }
        detector.state.is_led_by(&self.id, rank) && detector.has_quorum() && !detector.is_outvoted(&self.id)
    }

    /// Returns the state in which this site should run for election now, if the last failover was at least `cooldown` ago.
    pub fn vacancy(&self, cooldown: Duration) -> Option<GroupState> {
        if !self.is_reachable() {
            return None;
        }
        let mut detector = self.detector();
        detector.should_run(&self.id, cooldown).then(|| detector.state.clone())
    }

    /// Reports whether a voter has the certificate with this `fingerprint`.
    pub fn knows_certificate(&self, fingerprint: &str) -> bool {
        let directory = self.network.directory.lock();
        directory.all().values().any(|voter| voter.fingerprints.contains(fingerprint) && !directory.config.stolen.contains(&voter.member))
    }

    fn detector(&self) -> MutexGuard<'_, Detector> {
        let mut detector = self.detector.lock();
        detector.observe(&self.store.state());
        detector
    }

    async fn run(self: Arc<Self>, config: GroupConfig) {
        if config.founder == self.id
            && self.raft.is_initialized().await == Ok(false)
            && let Err(error) = self.raft.initialize(config.voters.clone()).await
        {
            tracing::warn!(%error, "failed to initialize the failover group");
        }
        self.probe_voters(config.probe_interval()).await;
    }

    async fn probe_voters(&self, interval: Duration) {
        let mut probes = FuturesUnordered::new();
        let mut in_flight = BTreeSet::new();
        let mut unprobed = BTreeSet::from_iter(self.follow_membership());
        let mut tick = tokio::time::interval(interval);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                biased;
                Some(id) = probes.next() => {
                    in_flight.remove(&id);
                    unprobed.retain(|other| in_flight.contains(other));
                    if unprobed.is_empty() {
                        self.network.guard.lock().record_first_probes();
                    }
                }
                _ = tick.tick() => {
                    for id in self.follow_membership() {
                        if in_flight.insert(id.clone()) {
                            probes.push(self.probe(id));
                        }
                    }
                }
            }
        }
    }

    /// Returns the present and the intended voters.
    fn follow_membership(&self) -> Vec<VoterId> {
        let membership = self.raft.metrics().borrow_watched().membership_config.clone();
        self.detector.lock().voters = membership.voter_ids().collect();
        let mut directory = self.network.directory.lock();
        directory.members = membership.nodes().map(|(id, voter)| (id.clone(), voter.clone())).collect();
        directory.all().into_keys().cloned().collect()
    }

    async fn probe(&self, id: VoterId) -> VoterId {
        let sent = Instant::now();
        let status = self.status_of(&id).await;
        let status = status.inspect_err(|error| tracing::debug!(error, voter = id, "failed to probe a voter")).ok();
        self.network.guard.lock().record_commit(status.as_ref().and_then(|status| status.committed));
        self.detector().record(&id, sent, status);
        let vote_time = self.detector.lock().vote_time();
        self.network.guard.lock().vote_time = vote_time;
        id
    }

    async fn status_of(&self, id: &VoterId) -> Result<VoterStatus, String> {
        if *id == self.id {
            return Ok(self.status());
        }
        let known = self.detector.lock().response_of(id).cloned();
        self.network.probe(id, known, (self.id.clone(), self.host.now().0), self.probe_timeout()).await
    }

    fn status(&self) -> VoterStatus {
        let report = if self.has_wrong_clock() { SiteReport::Ineligible } else { self.host.report() };
        let log_end = self.store.log_end().and_then(|stored| self.network.guard.lock().log_end(stored));
        VoterStatus { log_end, ..self.detector().status(report, self.store.last_applied()) }
    }

    fn probe_timeout(&self) -> Duration {
        self.timeout * 2 / 5
    }
}
