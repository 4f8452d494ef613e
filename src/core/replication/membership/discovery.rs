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

use serde::{Deserialize, Serialize};

use super::requests::{MemberRequest, MemberResponse};
use super::survey::{Candidacy, CandidacyResponse};
use super::{Member, MemberCredentials, NO_CREDENTIALS, Site, members};
use crate::base::keys;
use crate::replication::Replication;
use crate::replication::addresses::merge_addrs;
use crate::replication::failover::fence::{FenceError, SuccessorCluster};
use crate::replication::failover::promotions::PromotionRecord;
use crate::replication::record::{KnownPrimary, LatestPrimary, RoleRecord, SecondaryRecord};
use coffer_barrier::Txn;
use coffer_replication::RoleEvent;
use coffer_sdk::EngineError;
use coffer_state_machine::ReplicationRole;
use coffer_types::Generation;

/// A member's view of the primary of its set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SiteState {
    /// The replication set.
    pub set: String,
    /// The latest generation that the member knows.
    pub generation: u64,
    /// Present if the member itself is the primary of that generation, and accepts shared writes.
    pub claim: Option<PrimaryClaim>,
    /// Present in the request of a secondary that is about to be promoted.
    pub candidacy: Option<Candidacy>,
    /// Present in the response to such a request.
    pub candidacy_response: Option<CandidacyResponse>,
    /// A request to the other member.
    pub request: Option<Box<MemberRequest>>,
    /// The response to it.
    pub response: Option<Box<MemberResponse>>,
}

/// A primary's description of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PrimaryClaim {
    /// When it was promoted; zero for the first primary of the set.
    pub promoted_at_ms: u64,
    /// Whether it was promoted with a filtered copy.
    pub is_filtered: bool,
    /// How to reach it.
    pub site: Site,
}

impl PrimaryClaim {
    /// Of two primaries of one generation, the greater one prevails.
    fn rank(&self) -> (bool, u64, &str) {
        (!self.is_filtered, self.promoted_at_ms, &self.site.cluster_id)
    }
}

/// The kind of message that carried a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Direction {
    /// The other member has called this one, which may be unable to call back.
    Request,
    Response,
}

impl Replication {
    /// Reports whether the cluster port accepts a certificate that another authority has issued. Revoked members are among them, so that they
    /// receive the reason of the rejection.
    pub fn knows_certificate(&self, id: &str, fingerprint: &str) -> bool {
        let is_known = || -> Result<bool, EngineError> {
            let mut txn = self.begin()?;
            let revoked: Option<String> = txn.get_json(&keys::revoked_member(id))?;
            Ok(!self.is_dr() && revoked.is_some_and(|revoked| revoked == fingerprint) || self.is_member(&mut txn, id, fingerprint)?)
        };
        is_known().unwrap_or(false)
    }

    fn is_member(&self, txn: &mut Txn, id: &str, fingerprint: &str) -> Result<bool, EngineError> {
        let is_admitted = SecondaryRecord::read(txn, self.log, id)?.is_some_and(|record| record.admits(fingerprint, self.ctx.now()));
        Ok(is_admitted || members(txn, self.log)?.get(id).is_some_and(|member| member.fingerprint == fingerprint))
    }

    /// Handles the state of another member, and returns this cluster's. Must run on the active node.
    ///
    /// # Errors
    /// `Refused` if the caller is no member; `Unreachable` if its state could not be stored.
    pub async fn handle_discovery(&self, id: &str, fingerprint: &str, theirs: SiteState) -> Result<SiteState, FenceError> {
        let exchange = async {
            if !self.is_in_service() || !self.is_member(&mut self.begin()?, id, fingerprint)? {
                return Ok(None);
            }
            self.learn(&theirs, Direction::Request).await?;
            let candidacy_response = match &theirs.candidacy {
                Some(candidacy) => Some(self.answer_candidacy(id, candidacy).await?),
                None => None,
            };
            let response = match theirs.request.clone().filter(|_| self.role().set().is_some_and(|set| set.as_str() == theirs.set)) {
                Some(request) => Some(Box::new(self.handle_request(id, *request).await)),
                None => None,
            };
            Ok(Some(SiteState { candidacy_response, response, ..self.site_state()? }))
        };
        let ours: Result<_, EngineError> = exchange.await;
        ours.map_err(|error| FenceError::Unreachable(error.to_string()))?
            .ok_or_else(|| FenceError::Refused("this cluster is not a member of that replication set".to_owned()))
    }

    /// Sends this cluster's state to `member`. Returns its state, if it belongs to the same set.
    pub(super) async fn query(&self, member: &Member, candidacy: Option<Candidacy>) -> Option<SiteState> {
        let theirs = self.exchange(&member.site, SiteState { candidacy, ..self.site_state().ok()? }).await;
        theirs.inspect_err(|error| tracing::debug!(%error, member = member.site.api_addr, "failed to query a member")).ok()
    }

    pub(super) async fn exchange(&self, site: &Site, ours: SiteState) -> Result<SiteState, FenceError> {
        let credentials = self.begin().ok().and_then(|mut txn| MemberCredentials::read(&mut txn, self.log).ok()?);
        let credentials = credentials.ok_or_else(|| FenceError::Unreachable(NO_CREDENTIALS.to_owned()))?;
        let mut identity = credentials.for_site(site);
        if self.is_dr() {
            // A promoted DR secondary has taken over the authority that issued this certificate.
            identity.ca_pem.push_str(&credentials.identity.ca_pem);
        }
        let theirs = self.primary_client.discover(&site.cluster_addrs, &identity, &ours).await?;
        if theirs.set == ours.set { Ok(theirs) } else { Err(FenceError::Refused("it has left the replication set".to_owned())) }
    }

    pub(super) fn site_state(&self) -> Result<SiteState, EngineError> {
        let mut txn = self.begin()?;
        let role = txn.reader().role_in(self.log);
        let set = role.set().map(ToString::to_string).unwrap_or_default();
        let mut state = SiteState { set, generation: role.latest().0, ..SiteState::default() };
        if self.is_writable_primary(&txn) {
            let promotion = RoleRecord::read(&mut txn, self.log)?.promotion;
            let (promoted_at_ms, is_filtered) = promotion.map_or((0, false), |promotion| (promotion.at_ms, promotion.is_filtered));
            state.claim = Some(PrimaryClaim { promoted_at_ms, is_filtered, site: self.own_site(&mut txn)? });
        }
        Ok(state)
    }

    /// Acts on the state of another member.
    pub(super) async fn learn(&self, theirs: &SiteState, direction: Direction) -> Result<(), EngineError> {
        let (role, generation) = (self.role(), Generation(theirs.generation));
        if role.set().is_none_or(|set| set.as_str() != theirs.set) || generation < role.latest() {
            return Ok(());
        }
        let claim = theirs.claim.as_ref().filter(|claim| claim.site.is_within_limits());
        if self.role_record()?.primary.is_none() {
            self.note_successor(generation, claim.map(|claim| &claim.site)).await?;
        }
        match (claim, self.site_state()?.claim) {
            (Some(theirs), Some(ours)) if ours.rank() > theirs.rank() => self.raise_generation(generation).await,
            (Some(claim), None) if role.is_secondary() && !claim.is_filtered => {
                // Within one generation, only a secondary without a primary changes to addresses that it has just reached.
                // A promotion at `sync-strict` has announced its generation before, so the stream's one decides.
                let is_announced = (Generation(1)..generation).contains(&self.streams.sync_status().generation);
                let is_better = generation > role.generation()
                    || is_announced
                    || self.is_elected(&claim.site)
                    || direction == Direction::Response && !self.has_active_primary();
                if is_better { self.follow_claim(generation, &claim.site).await } else { Ok(()) }
            }
            (Some(claim), None) if self.role().fenced_by().is_some() && !claim.is_filtered && self.has_auto_failover() => {
                self.rejoin(generation, &claim.site).await
            }
            _ => Ok(()),
        }
    }

    /// Of a secondary: whether it has a link to a primary of the latest generation that accepts writes.
    pub(in crate::replication) fn has_active_primary(&self) -> bool {
        let status = self.streams.sync_status();
        status.is_connected && !status.is_primary_inactive && status.generation >= self.role().generation()
    }

    /// Of a cluster that follows no primary: stores the latest generation, and its primary if that is known.
    async fn note_successor(&self, generation: Generation, site: Option<&Site>) -> Result<(), EngineError> {
        let successor =
            site.cloned().map(|Site { cluster_id, cluster_addrs, api_addr, .. }| SuccessorCluster { cluster_id, cluster_addrs, api_addr });
        self.accept_successor(generation, &successor.clone().unwrap_or_default(), None).await?;
        let (role, known) = (self.role(), self.role_record()?.successor);
        let is_new = |successor: &SuccessorCluster| known.as_ref().is_none_or(|known| known.cluster_id != successor.cluster_id);
        let Some(successor) = successor.filter(|successor| is_new(successor) && !role.is_active_primary()) else { return Ok(()) };
        self.change_record(|txn, record| {
            if txn.reader().role_in(self.log) == role && role.latest() == generation {
                record.latest_primary = Some(LatestPrimary { generation: generation.0, cluster_id: successor.cluster_id.clone() });
                record.successor = Some(successor.clone());
            }
            Ok(())
        })
        .await
    }

    /// Begins the next generation, which fences any other primary of the generation `tied` and its secondaries.
    pub(in crate::replication) async fn raise_generation(&self, tied: Generation) -> Result<(), EngineError> {
        let raised = self.try_change_role(&RoleEvent::RaiseGeneration, |change| {
            let generation = change.role.generation().0;
            if generation != tied.0 + 1 {
                return Err(EngineError::Unavailable("the generation has changed since the tie".to_owned()));
            }
            change.record.promotion.iter_mut().for_each(|promotion| promotion.generation = generation);
            let (cluster_id, wal) = (self.own_site(change.txn)?.cluster_id, change.txn.reader().positions().of(self.log).wal.0);
            let promotion = PromotionRecord { generation, cluster_id, wal };
            if self.is_dr() {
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

    /// Follows `site`, the primary of `generation`, with the credentials that this cluster has.
    async fn follow_claim(&self, generation: Generation, site: &Site) -> Result<(), EngineError> {
        let mut txn = self.begin()?;
        let (role, record) = (txn.reader().role_in(self.log), RoleRecord::read(&mut txn, self.log)?);
        let Some(credentials) = MemberCredentials::read(&mut txn, self.log)?.filter(|_| self.may_follow(&role, &record)) else {
            return Ok(());
        };
        let same = record.primary.as_ref().filter(|primary| primary.is_at(self.log, site));
        let known_addrs = same.map(|primary| primary.cluster_addrs.as_slice()).unwrap_or_default();
        let cluster_addrs = merge_addrs(&site.cluster_addrs, known_addrs);
        if cluster_addrs.is_empty() || cluster_addrs == known_addrs && generation <= role.generation() {
            return Ok(());
        }
        tracing::warn!(%generation, primary = site.api_addr, "following the current primary of the replication set");
        let primary = KnownPrimary { identity: credentials.for_site(site), secondary_id: credentials.id, cluster_addrs };
        // The record is a precondition: an operator's call since it was read prevails.
        self.store_primary(&mut txn, record, &primary)?;
        if self.ctx.commit(txn, self.ctx.now()).await?.is_some() {
            let _ = self.try_change_role(&RoleEvent::PromotedElsewhere(generation), |_| Ok(())).await?;
            self.reconnect();
        }
        Ok(())
    }

    /// Reports whether this cluster may change its primary without an operator.
    fn may_follow(&self, role: &ReplicationRole, record: &RoleRecord) -> bool {
        let may_follow = match &record.primary {
            // An operator has disconnected a secondary without addresses.
            Some(primary) => !primary.cluster_addrs.is_empty(),
            None => record.last_common.is_some_and(|common| common.generation == role.latest().0) && self.writes_only_here().total == 0,
        };
        role.is_secondary() && may_follow
    }
}
