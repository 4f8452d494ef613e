//! Checks that the secondaries of a primary have a feature.
//!
//! A site report has the features of the secondary's active node. Each of its other nodes can become active, so the secondary is also
//! called, and checks them.

use futures::future::try_join_all;

use super::Peers;
use crate::set::protocol::{MemberRequest, MemberResponse};
use crate::set::record::{Member, SecondaryRecord, members};
use coffer_sdk::EngineError;
use coffer_types::{Feature, Reach};

impl Peers {
    /// # Errors
    /// With a text for the operator that names a secondary.
    pub async fn require_feature(&self, feature: Feature) -> Result<(), EngineError> {
        if !self.site.role().is_primary() {
            return Ok(());
        }
        match feature.reach() {
            Reach::Cluster => Ok(()),
            Reach::KnownNodes => self.require_of_known_nodes(feature).await,
            Reach::AllNodes => self.require_of_all_nodes(feature).await,
        }
    }

    async fn require_of_known_nodes(&self, feature: Feature) -> Result<(), EngineError> {
        let members = members(&mut self.site.begin()?, self.log)?;
        let has_reported = |id: &str| match members.get(id) {
            Some(member) => member.supports(feature),
            // A release without site reports lists its features in its heartbeats.
            None => self.streams.has_feature(id, feature),
        };
        if let Some(id) = self.site.known_secondaries().iter().find(|id| !has_reported(id)) {
            return Err(EngineError::Unavailable(format!(
                "the secondary {id:?} is not connected, or runs an earlier version without support for this ({feature}): connect or upgrade it first"
            )));
        }

        let callable = members.into_iter().filter(|(id, member)| member.supports(Feature::NodeChecks) && self.streams.is_streaming(id));
        let check = async |(id, member): (String, Member)| {
            let state = self.request_in_time(&member.site, MemberRequest::check(feature)).await;
            match state.ok().and_then(|state| state.response).as_deref() {
                Some(MemberResponse::Unavailable(reason)) => Err(EngineError::Unavailable(format!("at the secondary {id:?}, {reason}"))),
                _ => Ok(()),
            }
        };
        try_join_all(callable.map(check)).await.map(drop)
    }

    async fn require_of_all_nodes(&self, feature: Feature) -> Result<(), EngineError> {
        let unsupported = |id: &str, reason: &str| {
            EngineError::Unavailable(format!(
                "all sites must enforce these settings, and {id:?} may not: {reason}. Upgrade, start or revoke it, or set its \
                 site_addr if this site can't reach its nodes"
            ))
        };
        let mut txn = self.site.begin()?;
        for id in self.site.known_secondaries() {
            if SecondaryRecord::read(&mut txn, self.log, &id)?.is_some_and(|record| record.was_activated() && record.member.is_none()) {
                return Err(unsupported(&id, "it runs an earlier version, or has never connected"));
            }
        }
        let check = async |(id, member): (String, Member)| {
            self.call_member(&member, MemberRequest::check(feature)).await.map_err(|reason| unsupported(&id, &reason))
        };
        try_join_all(members(&mut txn, self.log)?.into_iter().map(check)).await.map(drop)
    }
}
