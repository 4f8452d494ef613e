//! Measures whether records flow, and whether they would flow from a successor. Small probes pass where records don't: on a thin line, or
//! where a tunnel drops large packets. No result here grants a lease.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::{Instant, sleep, timeout};

use super::Supervisor;
use super::tracker::confirming_secondaries;
use crate::set::protocol::{CallError, SendFullPacket};
use coffer_rules::{Candidates, CatchUpMeter, LogSample, Outlook, VoterCheck, VoterId};
use coffer_sdk::EngineError;
use coffer_types::WalIndex;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);
/// Interval at which candidates send each other a full packet.
const PACKET_INTERVAL: Duration = Duration::from_secs(2);
/// A candidate's packet that takes longer counts as lost. The transport gives up later the farther a site is, and until then the set would
/// be ready by the result of the previous packet.
const PACKET_TIME_MAX: Duration = Duration::from_secs(3);

/// For each secondary that confirms writes: the end of its log at the primary, and its last acknowledgement in this generation.
type Acknowledgements = BTreeMap<VoterId, (WalIndex, Option<WalIndex>)>;

impl Supervisor {
    /// Reports how long each secondary of this primary needs to catch up. Runs until it is dropped.
    pub(super) async fn measure_catch_up(&self) {
        let began = Instant::now();
        let mut meters: BTreeMap<VoterId, CatchUpMeter> = BTreeMap::new();
        // The voter outlasts a promotion.
        self.gate.group().inspect(|group| group.set_checked(VoterCheck::CatchUp, false));
        loop {
            sleep(SAMPLE_INTERVAL).await;
            let Some(group) = self.gate.group() else { continue };
            let acknowledgements = self.acknowledgements().unwrap_or_default();
            meters.retain(|id, _| acknowledgements.contains_key(id));
            let mut catch_up = BTreeMap::new();
            for (id, (end, acknowledged)) in acknowledgements {
                let sample = LogSample { at: began.elapsed(), end: end.0, acknowledged: acknowledged.unwrap_or_default().0 };
                let time = meters.entry(id.clone()).or_default().estimate(sample);
                catch_up.extend((!time.is_zero()).then_some((id, time)));
            }
            group.update_measurements(|measurements| measurements.catch_up = catch_up);
            group.set_checked(VoterCheck::CatchUp, meters.values().all(CatchUpMeter::has_evidence));
        }
    }

    /// Empty unless this cluster is the primary.
    fn acknowledgements(&self) -> Result<Acknowledgements, EngineError> {
        let mut all = Acknowledgements::new();
        for controller in self.controllers().into_iter().filter(|_| self.is_primary()) {
            let site = &controller.site;
            let end = self.ctx.store.positions().of(site.log).wal;
            for (id, name) in confirming_secondaries(site, &self.gate.policy())? {
                let acknowledgement = site.streams.acknowledgement(&name).filter(|ack| ack.generation == site.role().generation());
                all.insert(id, (end, acknowledgement.map(|ack| ack.wal)));
            }
        }
        Ok(all)
    }

    /// Reports the candidates that get no full packet from this one. A primary sends them too: on a saturated line, opening the connection
    /// would take so long that it would look blocked. Runs until it is dropped.
    pub(super) async fn probe_full_packets(&self) {
        let (mut previous, mut next_round) = (Candidates::new(), Instant::now());
        loop {
            if let Some(group) = self.gate.group().filter(|group| group.has_quorum()) {
                let mut others = group.state().candidates;
                let is_sender = self.is_primary() || others.contains_key(group.id());
                others.retain(|id, _| is_sender && id != group.id() && group.reaches(id));
                if others != previous || Instant::now() >= next_round {
                    next_round = Instant::now() + PACKET_INTERVAL;
                    let unreached = self.send_full_packets(&others).await.into_iter().filter(|(_, has_arrived)| !has_arrived);
                    group.update_measurements(|measurements| {
                        measurements.unreached = unreached.map(|(id, _)| id).collect();
                        measurements.packets_to = Some(others.keys().cloned().collect());
                    });
                    group.set_checked(VoterCheck::FullPackets, true);
                    previous = others;
                }
            }
            sleep(SAMPLE_INTERVAL).await;
        }
    }

    /// Keeps a primary out of the group while its records reach no candidate, so that the others elect. It must not stay as a voter: the
    /// group's own entries are large too. Runs until it is dropped.
    pub(super) async fn withdraw_while_blocked(&self) {
        let is_blocked = &self.gate.supervision.is_blocked;
        loop {
            sleep(SAMPLE_INTERVAL).await;
            let outlook =
                self.gate.group().filter(|_| self.is_primary()).map(|group| group.outlook(self.gate.policy().config.failover.cooldown));
            let Some(outlook) = outlook.filter(Outlook::is_primary_dispensable) else { continue };
            while self.is_blocked(&outlook.state.candidates).await {
                if !is_blocked.swap(true, Ordering::SeqCst) {
                    tracing::error!("the records of this primary reach no secondary, leaving the failover group");
                    self.gate.supervision.wake.notify_one();
                }
                sleep(SAMPLE_INTERVAL).await;
            }
            is_blocked.store(false, Ordering::SeqCst);
        }
    }

    /// On a line that is only slow, a full packet or a record arrives. Below `sync-strict`, a primary acknowledges writes alone, and stays.
    async fn is_blocked(&self, candidates: &Candidates) -> bool {
        if !self.is_primary() || !self.gate.has_auto_failover() || !self.gate.policy().config.is_strict() {
            return false;
        }
        let acknowledged = || self.acknowledgements().unwrap_or_default().into_values().filter_map(|(_, wal)| wal).max();
        let before = acknowledged();
        let arrivals = self.send_full_packets(candidates).await;
        !arrivals.is_empty() && arrivals.iter().all(|(_, has_arrived)| !has_arrived) && acknowledged() <= before
    }

    /// Returns for each of `candidates` whether its packet has arrived. A rejection has arrived too.
    async fn send_full_packets(&self, candidates: &Candidates) -> Vec<(VoterId, bool)> {
        // A primary's packets queue behind its records.
        let limit = if self.is_primary() { Duration::MAX } else { PACKET_TIME_MAX };
        let mut calls = Vec::new();
        for controller in self.controllers().into_iter().filter(|_| !candidates.is_empty()) {
            let members = controller.site.directory().map(|directory| directory.members.clone()).unwrap_or_default();
            let sites = members.into_values().map(|member| member.site);
            for site in sites.filter(|site| candidates.get(&site.cluster_id) == Some(&controller.site.kind())) {
                calls.push(async move {
                    let result = timeout(limit, controller.peers.call(&site, SendFullPacket)).await;
                    (site.cluster_id, !matches!(result, Err(_) | Ok(Err(CallError::NotSent(_) | CallError::Unknown(_)))))
                });
            }
        }
        join_all(calls).await
    }
}
