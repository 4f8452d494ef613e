//! A promotion at `sync-strict`: establishes that this cluster has every confirmed write, and that the old primary can confirm no more.
//!
//! The members of the in-sync list are queried twice. The first round changes nothing there, so a refusal leaves the set as it was. In the
//! second, each accepts the next generation, once, and from then on rejects the records of earlier ones.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use tokio::time::{Instant, sleep};

use super::policy::complete_members;
use super::quorum::{InSyncList, LogTip};
use super::watermark::HighWatermark;
use crate::base::keys;
use crate::replication::Replication;
use crate::replication::failover::promotions;
use crate::replication::membership::requests::{MemberRequest, MemberResponse};
use crate::replication::membership::{Member, members};
use crate::replication::record::RoleRecord;
use coffer_barrier::Txn;
use coffer_replication::RoleEvent;
use coffer_sdk::EngineError;
use coffer_state_machine::SyncState;
use coffer_types::Generation;

/// Time limit for receiving the records of members that are ahead.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

const UNCHANGED: &str = "Nothing was changed.";
const FENCED: &str = "The old primary may reject writes from now on.";

/// The responses of the other members of the in-sync list.
pub(in crate::replication) struct Quorum {
    /// The generation that the promotion begins.
    pub generation: Generation,
    /// Each member's tip, or the reason why it is unknown.
    tips: BTreeMap<String, Result<LogTip, String>>,
}

impl Replication {
    /// The first round. Does not wait for the clusters with the ids `unreachable`.
    ///
    /// # Errors
    /// If a promotion could lose a confirmed write.
    pub(in crate::replication) async fn survey_quorum(
        &self,
        is_dry_run: bool,
        unreachable: &BTreeSet<String>,
    ) -> Result<Quorum, EngineError> {
        let mut txn = self.begin()?;
        let (list, mut members) = (self.in_sync_list(&mut txn)?, members(&mut txn, self.log)?);
        members.retain(|id, member| list.all().any(|listed| listed == id) && !unreachable.contains(&member.site.cluster_id));
        let tips = self.request_tips(&members, None).await;
        let latest = tips.values().flatten().map(|tip| tip.latest).fold(self.role().latest().0, u64::max);
        let mut quorum = Quorum { generation: Generation(latest.saturating_add(1)), tips };
        if is_dry_run && !self.is_dr() {
            // The real call fetches their records.
            quorum.tips.values_mut().flatten().for_each(|tip| *tip = LogTip::default());
        }
        self.catch_up_with(&quorum, &members).await?;
        self.check_quorum(&mut self.begin()?, &quorum, UNCHANGED)?;
        Ok(quorum)
    }

    /// The second round. The entry of the promotion must pass [`Self::check_fenced_quorum`].
    pub(in crate::replication) async fn fence_quorum(&self, mut quorum: Quorum) -> Result<Quorum, EngineError> {
        let mut members = members(&mut self.begin()?, self.log)?;
        members.retain(|id, _| quorum.tips.get(id).is_some_and(Result::is_ok));
        quorum.tips = self.request_tips(&members, Some(quorum.generation.0)).await;
        self.catch_up_with(&quorum, &members).await?;
        Ok(quorum)
    }

    pub(in crate::replication) fn check_fenced_quorum(&self, txn: &mut Txn, quorum: &Quorum) -> Result<(), EngineError> {
        self.check_quorum(txn, quorum, FENCED)
    }

    async fn request_tips(&self, members: &BTreeMap<String, Member>, fence: Option<u64>) -> BTreeMap<String, Result<LogTip, String>> {
        let request = async |member: &Member| match self.call_member(member, MemberRequest::Tip { fence }).await? {
            MemberResponse::Tip(tip) => Ok(tip),
            _ => Err("its response is unexpected".to_owned()),
        };
        members.keys().cloned().zip(join_all(members.values().map(request)).await).collect()
    }

    /// Fetches the records of performance secondaries that are ahead. Those of a primary arrive on its stream.
    async fn catch_up_with(&self, quorum: &Quorum, members: &BTreeMap<String, Member>) -> Result<(), EngineError> {
        let deadline = Instant::now() + CATCH_UP_TIMEOUT;
        while Instant::now() < deadline {
            let own = self.log_tip(&mut self.begin()?)?;
            let ahead = Vec::from_iter(members.iter().filter(|(id, _)| matches!(quorum.tips.get(*id), Some(Ok(tip)) if !own.covers(tip))));
            if ahead.is_empty() {
                break;
            }
            for (_, member) in ahead.into_iter().filter(|_| !self.is_dr()) {
                while self.fetch_records(member, Some(self.role().generation()), deadline).await.is_some() {}
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    fn check_quorum(&self, txn: &mut Txn, quorum: &Quorum, effect: &str) -> Result<(), EngineError> {
        // The records that were fetched may have changed the list.
        let (list, own_id, own) = (self.in_sync_list(txn)?, self.own_id(txn)?, self.log_tip(txn)?);
        let obstacle = |id: &str| match quorum.tips.get(id) {
            Some(Ok(tip)) => (!own.covers(tip)).then_some("it has later records, so promote it instead"),
            Some(Err(reason)) => Some(reason.as_str()),
            None => Some("it does not respond"),
        };
        if list.allows_promotion(&own_id, |id| obstacle(id).is_none()) {
            return Ok(());
        }
        let reason = if list.all().any(|id| *id == own_id) {
            let obstacles = list.all().filter(|id| **id != own_id).filter_map(|id| Some(format!("{id}: {}", obstacle(id)?)));
            format!("it needs all in-sync sites but one ({})", Vec::from_iter(obstacles).join("; "))
        } else {
            "this cluster has not joined the in-sync list".to_owned()
        };
        let level = self.gate.policy().config.durability;
        Err(EngineError::Unavailable(format!(
            "Durability is {level}, and this promotion could lose acknowledged writes: {reason}. {effect} Try again, or accept the loss \
             with the \"force\" argument."
        )))
    }

    fn in_sync_list(&self, txn: &mut Txn) -> Result<InSyncList, EngineError> {
        let key = txn.reader().role_in(self.log).set().map(|set| keys::in_sync_list(self.log, set)).ok_or_else(|| self.no_primary())?;
        match txn.get_json(&key)? {
            Some(list) => Ok(list),
            None => Ok(InSyncList::of(&self.own_id(txn)?, &complete_members(txn, self.log)?)),
        }
    }

    /// Responds to a member that is about to be promoted. With `fence`, accepts that generation first.
    pub(in crate::replication) async fn handle_tip_request(&self, fence: Option<u64>) -> Result<LogTip, EngineError> {
        if let Some(generation) = fence {
            let taken = || EngineError::Unavailable("another promotion is in progress".to_owned());
            let event = RoleEvent::PromotedElsewhere(Generation(generation));
            let fenced =
                self.try_change_role(&event, |change| if self.log_tip(change.txn)?.latest < generation { Ok(()) } else { Err(taken()) });
            fenced.await?.map_err(|_| taken())?;
        }
        self.log_tip(&mut self.begin()?)
    }

    pub(in crate::replication) fn log_tip(&self, txn: &mut Txn) -> Result<LogTip, EngineError> {
        let (role, end) = (txn.reader().role_in(self.log), txn.reader().positions().of(self.log));
        if role.sync().is_some_and(|sync| sync != SyncState::Streaming || end.is_filtered()) {
            return Err(EngineError::Unavailable("its copy is filtered, or is being repaired".to_owned()));
        }
        let generation = if !self.is_dr() {
            promotions::all(txn)?.iter().map(|promotion| promotion.generation).max()
        } else if role.is_primary() {
            Some(role.generation().0)
        } else if let Some(copied) = self.copied::<RoleRecord>(&keys::replication_role(self.log))? {
            copied.promotion.map(|promotion| promotion.generation)
        } else {
            HighWatermark::read(txn, self.log)?.map(|watermark| watermark.generation)
        };
        // A switchover has reserved the next generation for its target.
        let reserved = role.generation().0 + u64::from(RoleRecord::read(txn, self.log)?.switchover.is_some());
        Ok(LogTip { generation: generation.unwrap_or(1), wal: end.wal.0, latest: role.latest().0.max(reserved) })
    }
}
