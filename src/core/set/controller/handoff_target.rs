//! The target's side of a switchover: it begins the next generation once it has the primary's last record.

use std::time::Duration;

use futures::future::try_join_all;

use super::Controller;
use super::promotion::Cause;
use crate::set::protocol::Handoff;
use crate::set::record::{Member, RoleRecord, members};
use crate::set::site::{cannot, parse_addrs};
use coffer_barrier::Txn;
use coffer_sdk::EngineError;
use coffer_types::Generation;

/// Shorter than the time for which the primary waits for this cluster.
const QUERY_TIME: Duration = Duration::from_secs(2);

impl Controller {
    /// Of DR replication: checks that no DR secondary was promoted. The clusters that this one has replaced need not respond.
    pub async fn check_not_replaced(&self) -> Result<(), EngineError> {
        let replaced = self.site.role_record()?.replaced;
        let mut secondaries = members(&mut self.site.begin()?, self.log)?;
        secondaries.retain(|_, member| !replaced.iter().any(|former| former.is_at(self.log, &member.site)));
        let check = async |(id, member): (String, Member)| {
            let reason = match self.peers.within(&member.site, QUERY_TIME, self.peers.query(&member, None)).await {
                Ok(state) if state.generation <= self.site.role().generation().0 && state.claim.is_none() => return Ok(()),
                Ok(_) => "reports another DR promotion",
                Err(_) => "does not respond, and may have replaced it. Start or revoke that DR secondary",
            };
            Err(EngineError::Unavailable(format!("its DR secondary {id:?} {reason}")))
        };
        try_join_all(secondaries.into_iter().map(check)).await.map(drop)
    }

    /// Handles the handoff of the member `sender`.
    pub async fn accept_handoff(&self, sender: &str, handoff: &Handoff) -> Result<(), EngineError> {
        let generation = Generation(handoff.generation);
        if self.site.role().is_primary() && self.site.role().generation() >= generation {
            return Ok(());
        }
        let own_addrs = parse_addrs(handoff.primary_cluster_addr.split(',').filter(|addr| !addr.is_empty()))?;
        self.promote(Cause::Handoff { sender, handoff }, &own_addrs).await.map(drop)
    }

    pub(super) fn check_handoff(&self, txn: &mut Txn, sender: &str, handoff: &Handoff) -> Result<(), EngineError> {
        let primary = RoleRecord::read(txn, self.log)?.primary;
        let sender = members(txn, self.log)?.remove(sender);
        if !primary.zip(sender).is_some_and(|(primary, sender)| primary.secondary_id == handoff.to && primary.is_at(self.log, &sender.site))
        {
            return Err(cannot("this cluster no longer follows the sender of the handoff"));
        }
        if !handoff.ends_at(txn.reader().positions().of(self.log)) {
            return Err(EngineError::Unavailable("this cluster lacks the primary's last record".to_owned()));
        }
        Ok(())
    }
}
