//! Passes each report of another site to [`coffer_rules::observe()`], and stores the reaction. Not here: when a site is called (`watch`).

use super::Controller;
use super::role_change::concurrent_change;
use crate::set::gate::Withdrawal;
use crate::set::protocol::{PromotionNotice, SiteState};
use crate::set::record::{LastCommonWal, LatestPrimary, PromotionRecord, RoleRecord, Site, SuccessorCluster};
use coffer_barrier::Txn;
use coffer_rules::{Claim, Evidence, Link, LogTip, MAY_LACK_CONFIRMED, Observer, PeerReport, PendingHandoff, Reaction, RoleEvent};
use coffer_sdk::EngineError;
use coffer_state_machine::{ReplicationRole, WalLog};
use coffer_types::Generation;

/// One report can fence a primary, name its successor, and make it follow.
const REACTIONS_MAX: usize = 3;

/// A report, with the details that a reaction stores.
pub struct Observation {
    report: PeerReport,
    /// The reported primary, as far as it is known.
    primary: Site,
    last_common_wal: Option<u64>,
}

impl Observation {
    pub fn new(generation: Generation, evidence: Evidence) -> Self {
        Self { report: PeerReport { generation, evidence }, primary: Site::default(), last_common_wal: None }
    }

    pub(super) fn of_notice(notice: &PromotionNotice) -> Self {
        let SuccessorCluster { cluster_id, cluster_addrs, api_addr } = notice.successor.clone().bounded();
        let evidence = if cluster_id.is_empty() { Evidence::Unnamed } else { Evidence::Notice(cluster_id.clone()) };
        let primary = Site { cluster_id, cluster_addrs, api_addr, ..Site::default() };
        Self { primary, last_common_wal: notice.last_common_wal, ..Self::new(notice.generation, evidence) }
    }

    fn name_successor_in(&self, record: &mut RoleRecord) {
        let Site { cluster_id, cluster_addrs, api_addr, .. } = self.primary.clone();
        record.latest_primary = Some(LatestPrimary { generation: self.report.generation.0, cluster_id: cluster_id.clone() });
        record.successor = Some(SuccessorCluster { cluster_id, cluster_addrs, api_addr });
    }
}

impl Controller {
    pub async fn observe(&self, observation: &Observation) -> Result<(), EngineError> {
        let generation = observation.report.generation;
        for _ in 0..REACTIONS_MAX {
            let mut txn = self.site.begin()?;
            match self.reaction(&mut txn, observation)? {
                Reaction::Ignore => break,
                Reaction::AcceptGeneration => self.accept_generation(observation).await?,
                Reaction::StoreSuccessor => self.store_successor(observation).await?,
                Reaction::Follow => return self.follow_claim(txn, generation, &observation.primary).await,
                Reaction::Rejoin => return self.rejoin(generation, &observation.primary).await,
                Reaction::CompleteHandoff => return self.complete_handoff(generation, &observation.primary.cluster_addrs).await,
                Reaction::WinTie => return self.raise_generation(generation).await,
                Reaction::LoseTie => return self.lose_tie(generation).await,
            }
        }
        Ok(())
    }

    /// Observes the state with which a member has called this cluster.
    pub async fn observe_request(&self, theirs: &SiteState) -> Result<(), EngineError> {
        self.observe_state(theirs, Evidence::Request).await
    }

    /// Observes the state that a member has returned.
    pub(super) async fn observe_response(&self, theirs: &SiteState) -> Result<(), EngineError> {
        self.observe_state(theirs, Evidence::Response).await
    }

    async fn observe_state(&self, theirs: &SiteState, evidence: fn(Claim) -> Evidence) -> Result<(), EngineError> {
        if !self.site.belongs_to(&theirs.set) {
            return Ok(());
        }
        let mut observation = Observation::new(Generation(theirs.generation), Evidence::Unnamed);
        if let Some(claim) = theirs.claim.as_ref().filter(|claim| claim.site.is_within_limits()) {
            observation.report.evidence = evidence(claim.rank());
            observation.primary = claim.site.clone();
        }
        self.observe(&observation).await
    }

    /// Returns the end of the log to a candidate. With `reservation`, accepts that generation first.
    pub async fn handle_tip_request(&self, reservation: Option<u64>) -> Result<LogTip, EngineError> {
        if self.site.role_record()?.may_lack_confirmed {
            return Err(EngineError::Unavailable(MAY_LACK_CONFIRMED.to_owned()));
        }
        // The candidate would wait for this site to store its fence.
        if self.gate.withdrawal() == Some(Withdrawal::CannotCommit) {
            return Err(EngineError::Unavailable("it can't commit".to_owned()));
        }
        if let Some(generation) = reservation.map(Generation) {
            let observation = Observation::new(generation, Evidence::Reservation);
            let taken = || EngineError::Unavailable("another promotion is in progress".to_owned());
            let event = RoleEvent::PromotedElsewhere(generation);
            // Decided within the transaction: two candidates may request the same generation.
            let reserved = self.try_change_role(&event, |change| match self.reaction(change.txn, &observation)? {
                Reaction::AcceptGeneration => self.site.log_tip(change.txn).map(drop),
                _ => Err(taken()),
            });
            reserved.await?.map_err(|_| taken())?;
        }
        self.site.log_tip(&mut self.site.begin()?)
    }

    pub(super) fn reaction(&self, txn: &mut Txn, observation: &Observation) -> Result<Reaction, EngineError> {
        let role = txn.reader().role_in(self.log);
        let record = RoleRecord::read(txn, self.log)?;
        let dr_promotion = RoleRecord::read(txn, WalLog::Dr)?.promotion;
        let observer = Observer {
            claim: self.site.own_claim(txn)?.map(|claim| claim.rank()),
            link: self.link(&role, &record),
            role,
            handoff: record.switchover.map(|pending| PendingHandoff {
                generation: Generation(pending.generation),
                target: pending.site.cluster_id,
                is_committed: pending.is_committed,
            }),
            successor: record.successor.map(|successor| successor.cluster_id),
            has_inherited_generation: !self.site.is_dr() && dr_promotion.is_some_and(|promotion| promotion.is_lossless),
            has_auto_failover: self.gate.has_auto_failover(),
            elected: self.gate.elected(),
        };
        Ok(coffer_rules::observe(&observer, &observation.report))
    }

    fn link(&self, role: &ReplicationRole, record: &RoleRecord) -> Link {
        let can_count_writes = record.last_common.is_some_and(|common| common.generation == role.latest().0);
        match &record.primary {
            Some(primary) if primary.cluster_addrs.is_empty() => Link::Disabled,
            Some(_) if self.site.has_active_primary() => Link::Streaming,
            Some(_) => Link::Broken(self.streams.sync_status().generation),
            None if role.is_secondary() && can_count_writes && self.reconciler.writes_only_here().total == 0 => Link::Drained,
            None => Link::None,
        }
    }

    async fn accept_generation(&self, observation: &Observation) -> Result<(), EngineError> {
        let by = observation.report.generation;
        let event = RoleEvent::PromotedElsewhere(by);
        let accepted = self.try_change_role(&event, |change| {
            observation.name_successor_in(&mut change.record);
            change.record.last_common = observation.last_common_wal.map(|wal| LastCommonWal { generation: by.0, wal });
            Ok(())
        });
        if accepted.await?.is_ok() {
            tracing::warn!(%by, successor = observation.primary.api_addr, "another cluster is promoted, this one rejects shared writes");
        }
        Ok(())
    }

    async fn store_successor(&self, observation: &Observation) -> Result<(), EngineError> {
        let stored = self.site.change_record(|txn, record| {
            // A later report may have arrived since the decision.
            if self.reaction(txn, observation)? == Reaction::StoreSuccessor {
                observation.name_successor_in(record);
            }
            Ok(())
        });
        stored.await
    }

    async fn lose_tie(&self, tied: Generation) -> Result<(), EngineError> {
        let lost = self.try_change_role(&RoleEvent::LoseTie, |change| {
            // This primary may have won the tie since the decision.
            if change.role.generation() == tied { Ok(()) } else { Err(concurrent_change()) }
        });
        if lost.await?.is_ok() {
            tracing::error!(by = %tied, "another cluster was promoted, this primary rejects shared writes");
        }
        Ok(())
    }

    /// Begins the next generation, which fences any other primary of the generation `tied` and its secondaries.
    pub async fn raise_generation(&self, tied: Generation) -> Result<(), EngineError> {
        let raised = self.try_change_role(&RoleEvent::RaiseGeneration, |change| {
            let generation = change.role.generation().0;
            if generation != tied.0 + 1 {
                return Err(EngineError::Unavailable("the generation has changed since the tie".to_owned()));
            }
            change.record.promotion.iter_mut().for_each(|promotion| promotion.generation = generation);
            let cluster_id = self.site.own_site(change.txn)?.cluster_id;
            let wal = change.txn.reader().positions().of(self.log).wal.0;
            let promotion = PromotionRecord { generation, cluster_id, wal };
            if self.site.is_dr() {
                change.record.promotions.push(promotion);
            } else {
                promotion.store(change.txn);
            }
            Ok(())
        });
        if raised.await?.is_ok() {
            tracing::warn!(%tied, "two promotions overlapped, this cluster begins the next generation");
            // A stream keeps the generation with which it was opened.
            self.streams.secondaries().iter().for_each(|secondary| self.streams.cut(&secondary.id));
        }
        Ok(())
    }
}
