//! Discovery: two members exchange what they know about the primary of their set. Both sides handle the other's [`SiteState`] alike.
//!
//! | this cluster | learns | and then |
//! | --- | --- | --- |
//! | primary | a later generation | is fenced |
//! | primary | another primary of its generation | the one that was promoted last begins the next generation |
//! | fenced or demoted | the current primary | stores its address; if demoted and without writes of its own, follows it |
//! | fenced, with automatic failover | the current primary | follows it |
//! | secondary | a later primary | follows it, unless that one lacks data because of a filter |
//!
//! Not here: when a member is called (`watch`, `survey`).

use super::Controller;
use crate::replication::protocol::SiteState;
use crate::replication::record::{LatestPrimary, PromotionRecord, Site, SuccessorCluster};
use coffer_replication::RoleEvent;
use coffer_sdk::EngineError;
use coffer_types::Generation;

/// The kind of message that carried a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// The other member has called this one, which may be unable to call back.
    Request,
    Response,
}

impl Controller {
    /// Acts on the state of another member.
    pub async fn learn(&self, theirs: &SiteState, direction: Direction) -> Result<(), EngineError> {
        let (role, generation) = (self.site.role(), Generation(theirs.generation));
        if role.set().is_none_or(|set| set.as_str() != theirs.set) || generation < role.latest() {
            return Ok(());
        }
        let claim = theirs.claim.as_ref().filter(|claim| claim.site.is_within_limits());
        if self.site.role_record()?.primary.is_none() {
            self.note_successor(generation, claim.map(|claim| &claim.site)).await?;
        }
        match (claim, self.site.site_state()?.claim) {
            (Some(theirs), Some(ours)) if ours.rank() > theirs.rank() => self.raise_generation(generation).await,
            (Some(claim), None) if role.is_secondary() && !claim.is_filtered => {
                // Within one generation, only a secondary without a primary changes to addresses that it has just reached.
                // A promotion at `sync-strict` has announced its generation before, so the stream's one decides.
                let is_announced = (Generation(1)..generation).contains(&self.streams.sync_status().generation);
                let is_better = generation > role.generation()
                    || is_announced
                    || self.gate.is_elected(&claim.site)
                    || direction == Direction::Response && !self.site.has_active_primary();
                if is_better { self.follow_claim(generation, &claim.site).await } else { Ok(()) }
            }
            (Some(claim), None) if self.site.role().fenced_by().is_some() && !claim.is_filtered && self.gate.has_auto_failover() => {
                self.rejoin(generation, &claim.site).await
            }
            _ => Ok(()),
        }
    }

    /// Of a cluster that follows no primary: stores the latest generation, and its primary if that is known.
    async fn note_successor(&self, generation: Generation, site: Option<&Site>) -> Result<(), EngineError> {
        let successor =
            site.cloned().map(|Site { cluster_id, cluster_addrs, api_addr, .. }| SuccessorCluster { cluster_id, cluster_addrs, api_addr });
        self.accept_successor(generation, &successor.clone().unwrap_or_default(), None).await?;
        let (role, known) = (self.site.role(), self.site.role_record()?.successor);
        let is_new = |successor: &SuccessorCluster| known.as_ref().is_none_or(|known| known.cluster_id != successor.cluster_id);
        let Some(successor) = successor.filter(|successor| is_new(successor) && !role.is_active_primary()) else { return Ok(()) };
        self.site
            .change_record(|txn, record| {
                if txn.reader().role_in(self.log) == role && role.latest() == generation {
                    record.latest_primary = Some(LatestPrimary { generation: generation.0, cluster_id: successor.cluster_id.clone() });
                    record.successor = Some(successor.clone());
                }
                Ok(())
            })
            .await
    }

    /// Begins the next generation, which fences any other primary of the generation `tied` and its secondaries.
    pub async fn raise_generation(&self, tied: Generation) -> Result<(), EngineError> {
        let raised = self.try_change_role(&RoleEvent::RaiseGeneration, |change| {
            let generation = change.role.generation().0;
            if generation != tied.0 + 1 {
                return Err(EngineError::Unavailable("the generation has changed since the tie".to_owned()));
            }
            change.record.promotion.iter_mut().for_each(|promotion| promotion.generation = generation);
            let (cluster_id, wal) = (self.site.own_site(change.txn)?.cluster_id, change.txn.reader().positions().of(self.log).wal.0);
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

    /// Acts on the state that a member has returned.
    pub(super) async fn learn_from_response(&self, theirs: &SiteState) -> Result<(), EngineError> {
        self.learn(theirs, Direction::Response).await
    }
}
