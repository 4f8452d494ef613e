//! Calls to other members. Each one is an exchange of states, which may carry a request.

use std::time::Duration;

use futures::future::try_join_all;
use tokio::time::timeout;

use super::Peers;
use crate::replication::protocol::{Candidacy, FenceError, MemberRequest, MemberResponse, MemberStatus, SetFeature, SiteState};
use crate::replication::record::{KnownPrimary, Member, MemberCredentials, NO_CREDENTIALS, SecondaryRecord, Site, members};
use coffer_sdk::EngineError;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// Time limit for the response of a member.
const STATUS_TIMEOUT: Duration = Duration::from_secs(3);

impl Peers {
    /// Sends this cluster's state to `member`. Returns its state, if it belongs to the same set.
    pub async fn query(&self, member: &Member, candidacy: Option<Candidacy>) -> Option<SiteState> {
        let theirs = self.exchange(&member.site, SiteState { candidacy, ..self.site.site_state().ok()? }).await;
        theirs.inspect_err(|error| tracing::debug!(%error, member = member.site.api_addr, "failed to query a member")).ok()
    }

    async fn exchange(&self, site: &Site, ours: SiteState) -> Result<SiteState, FenceError> {
        let credentials = self.site.begin().ok().and_then(|mut txn| MemberCredentials::read(&mut txn, self.log).ok()?);
        let credentials = credentials.ok_or_else(|| FenceError::Unreachable(NO_CREDENTIALS.to_owned()))?;
        let mut identity = credentials.for_site(site);
        if self.site.is_dr() {
            // A promoted DR secondary has taken over the authority that issued this certificate.
            identity.ca_pem.push_str(&credentials.identity.ca_pem);
        }
        let theirs = self.primary_client.discover(&site.cluster_addrs, &identity, &ours).await?;
        if theirs.set == ours.set { Ok(theirs) } else { Err(FenceError::Refused("it has left the replication set".to_owned())) }
    }

    /// Sends `request` to the member at `site`. Returns its state, with the response.
    pub async fn request_member(&self, site: &Site, request: MemberRequest) -> Result<SiteState, FenceError> {
        self.exchange(site, self.state_with(request)?).await
    }

    /// Returns the response of `member` within a time limit, or the reason for the operator why it has not run `request`.
    pub async fn call_member(&self, member: &Member, request: MemberRequest) -> Result<MemberResponse, String> {
        let response = timeout(RESPONSE_TIMEOUT, self.request_member(&member.site, request)).await;
        let theirs = response.ok().and_then(Result::ok).ok_or("it does not respond")?;
        match theirs.response.as_deref() {
            None | Some(MemberResponse::Invalid(_) | MemberResponse::Unavailable(_)) => Err(theirs.rejection()),
            Some(response) => Ok(response.clone()),
        }
    }

    /// Sends `request` to this secondary's primary. Returns `None` if that runs an earlier version.
    pub async fn request_primary(&self, primary: &KnownPrimary, request: MemberRequest) -> Result<Option<MemberResponse>, FenceError> {
        match self.primary_client.discover(&primary.cluster_addrs, &primary.identity, &self.state_with(request)?).await {
            Err(FenceError::Older) => Ok(None),
            theirs => Ok(theirs?.response.map(|response| *response)),
        }
    }

    fn state_with(&self, request: MemberRequest) -> Result<SiteState, FenceError> {
        let ours = self.site.site_state().map_err(|error| FenceError::Unreachable(error.to_string()))?;
        Ok(SiteState { request: Some(Box::new(request)), ..ours })
    }

    /// # Errors
    /// With a text for the operator.
    pub async fn member_status(&self, member: &Member) -> Result<MemberStatus, String> {
        let response = timeout(STATUS_TIMEOUT, self.request_member(&member.site, MemberRequest::Status)).await;
        let theirs = response.map_err(|_| "it does not respond".to_owned())?.map_err(|error| format!("the call failed ({error})"))?;
        match theirs.response.as_deref() {
            Some(MemberResponse::Status(status)) => Ok(status.clone()),
            _ => Err(theirs.rejection()),
        }
    }

    pub async fn check_support_of_members(&self, feature: SetFeature) -> Result<(), EngineError> {
        if !self.site.role().is_primary() {
            return Ok(());
        }
        let unsupported = |id: &str, reason: &str| {
            EngineError::Unavailable(format!(
                "all sites must enforce these settings, and {id:?} may not: {reason}. Upgrade, start or revoke it"
            ))
        };
        let mut txn = self.site.begin()?;
        for id in self.site.known_secondaries() {
            if SecondaryRecord::read(&mut txn, self.log, &id)?.is_some_and(|record| record.was_activated() && record.member.is_none()) {
                return Err(unsupported(&id, "it runs an earlier version, or has never connected"));
            }
        }
        let check = async |(id, member): (String, Member)| {
            self.call_member(&member, feature.request()).await.map_err(|reason| unsupported(&id, &reason))
        };
        try_join_all(members(&mut txn, self.log)?.into_iter().map(check)).await.map(drop)
    }
}
