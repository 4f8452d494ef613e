//! Lets the secondaries of a primary check their nodes.

use futures::future::try_join_all;

use super::Peers;
use crate::base::NodeCheck;
use crate::set::protocol::{CallError, CheckNodes};
use crate::set::record::{Member, SecondaryRecord, members};
use coffer_sdk::EngineError;

impl Peers {
    /// # Errors
    /// With a text for the operator that names a secondary.
    pub async fn require_of_secondaries(&self, check: NodeCheck) -> Result<(), EngineError> {
        if !self.site.role().is_primary() {
            return Ok(());
        }
        match check {
            NodeCheck::Responds | NodeCheck::Upgraded => self.require_of_all(check).await,
            NodeCheck::RootKey => self.require_of_connected(check).await,
        }
    }

    async fn require_of_connected(&self, check: NodeCheck) -> Result<(), EngineError> {
        let members = members(&mut self.site.begin()?, self.log)?;
        let call = async |(id, member): (String, Member)| match self.call(&member.site, CheckNodes(check)).await {
            Err(CallError::Rejected(error)) => Err(EngineError::Unavailable(format!("at the secondary {id:?}, {error}"))),
            Ok(()) | Err(CallError::NotSent(_) | CallError::Unknown(_)) => Ok(()),
        };
        try_join_all(members.into_iter().filter(|(id, _)| self.streams.is_streaming(id)).map(call)).await.map(drop)
    }

    async fn require_of_all(&self, check: NodeCheck) -> Result<(), EngineError> {
        let refused = |id: &str, reason: &str| {
            EngineError::Unavailable(format!(
                "all sites must take part, and {id:?} does not: {reason}. Upgrade, start or revoke it, or set its site_addr if this site \
                 can't reach its nodes"
            ))
        };
        let mut txn = self.site.begin()?;
        for id in self.site.known_secondaries() {
            if SecondaryRecord::read(&mut txn, self.log, &id)?.is_some_and(|record| record.was_activated() && record.member.is_none()) {
                return Err(refused(&id, "it has never connected"));
            }
        }
        let call = async |(id, member): (String, Member)| {
            self.call(&member.site, CheckNodes(check)).await.map_err(|error| refused(&id, &error.reason()))
        };
        try_join_all(members(&mut txn, self.log)?.into_iter().map(call)).await.map(drop)
    }
}
