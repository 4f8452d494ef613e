//! A promotion at `sync-strict`: establishes that this cluster has every confirmed write, and that the old primary can confirm no more.
//!
//! The members of the in-sync list are queried twice. The first round changes nothing there, so a refusal leaves the set as it was. In the
//! second, each accepts the next generation, once, and from then on rejects the records of earlier ones.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use tokio::time::{Instant, sleep};

use super::Controller;
use crate::replication::protocol::{MemberRequest, MemberResponse};
use crate::replication::record::{LogTip, Member, members};
use coffer_barrier::Txn;
use coffer_replication::RoleEvent;
use coffer_sdk::EngineError;
use coffer_types::Generation;

/// Time limit for receiving the records of members that are ahead.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const UNCHANGED: &str = "Nothing was changed.";
const FENCED: &str = "The old primary may reject writes from now on.";

/// The responses of the other members of the in-sync list.
pub struct Quorum {
    /// The generation that the promotion begins.
    pub generation: Generation,
    /// Each member's tip, or the reason why it is unknown.
    tips: BTreeMap<String, Result<LogTip, String>>,
}

impl Controller {
    /// The first round. Does not wait for the clusters with the ids `unreachable`.
    ///
    /// # Errors
    /// If a promotion could lose a confirmed write.
    pub async fn survey_quorum(&self, is_dry_run: bool, unreachable: &BTreeSet<String>) -> Result<Quorum, EngineError> {
        let mut txn = self.site.begin()?;
        let (list, mut members) = (self.site.in_sync_list(&mut txn)?, members(&mut txn, self.log)?);
        members.retain(|id, member| list.all().any(|listed| listed == id) && !unreachable.contains(&member.site.cluster_id));
        let tips = self.request_tips(&members, None).await;
        let latest = tips.values().flatten().map(|tip| tip.latest).fold(self.site.role().latest().0, u64::max);
        let mut quorum = Quorum { generation: Generation(latest.saturating_add(1)), tips };
        if is_dry_run && !self.site.is_dr() {
            // The real call fetches their records.
            quorum.tips.values_mut().flatten().for_each(|tip| *tip = LogTip::default());
        }
        self.catch_up_with(&quorum, &members).await?;
        self.check_quorum(&mut self.site.begin()?, &quorum, UNCHANGED)?;
        Ok(quorum)
    }

    /// The second round. The entry of the promotion must pass [`Self::check_fenced_quorum`].
    pub async fn fence_quorum(&self, mut quorum: Quorum) -> Result<Quorum, EngineError> {
        let mut members = members(&mut self.site.begin()?, self.log)?;
        members.retain(|id, _| quorum.tips.get(id).is_some_and(Result::is_ok));
        quorum.tips = self.request_tips(&members, Some(quorum.generation.0)).await;
        self.catch_up_with(&quorum, &members).await?;
        Ok(quorum)
    }

    pub fn check_fenced_quorum(&self, txn: &mut Txn, quorum: &Quorum) -> Result<(), EngineError> {
        self.check_quorum(txn, quorum, FENCED)
    }

    async fn request_tips(&self, members: &BTreeMap<String, Member>, fence: Option<u64>) -> BTreeMap<String, Result<LogTip, String>> {
        let request = async |member: &Member| match self.peers.call_member(member, MemberRequest::Tip { fence }).await? {
            MemberResponse::Tip(tip) => Ok(tip),
            _ => Err("its response is unexpected".to_owned()),
        };
        members.keys().cloned().zip(join_all(members.values().map(request)).await).collect()
    }

    /// Fetches the records of performance secondaries that are ahead. Those of a primary arrive on its stream.
    async fn catch_up_with(&self, quorum: &Quorum, members: &BTreeMap<String, Member>) -> Result<(), EngineError> {
        let deadline = Instant::now() + CATCH_UP_TIMEOUT;
        while Instant::now() < deadline {
            let own = self.site.log_tip(&mut self.site.begin()?)?;
            let ahead = Vec::from_iter(members.iter().filter(|(id, _)| matches!(quorum.tips.get(*id), Some(Ok(tip)) if !own.covers(tip))));
            if ahead.is_empty() {
                break;
            }
            for (_, member) in ahead.into_iter().filter(|_| !self.site.is_dr()) {
                while self.peers.fetch_records(member, Some(self.site.role().generation()), deadline).await.is_some() {}
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    fn check_quorum(&self, txn: &mut Txn, quorum: &Quorum, effect: &str) -> Result<(), EngineError> {
        // The records that were fetched may have changed the list.
        let (list, own_id, own) = (self.site.in_sync_list(txn)?, self.site.own_id(txn)?, self.site.log_tip(txn)?);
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

    /// Responds to a member that is about to be promoted. With `fence`, accepts that generation first.
    pub async fn handle_tip_request(&self, fence: Option<u64>) -> Result<LogTip, EngineError> {
        if let Some(generation) = fence {
            let taken = || EngineError::Unavailable("another promotion is in progress".to_owned());
            let event = RoleEvent::PromotedElsewhere(Generation(generation));
            let fenced = self
                .try_change_role(&event, |change| if self.site.log_tip(change.txn)?.latest < generation { Ok(()) } else { Err(taken()) });
            fenced.await?.map_err(|_| taken())?;
        }
        self.site.log_tip(&mut self.site.begin()?)
    }
}
