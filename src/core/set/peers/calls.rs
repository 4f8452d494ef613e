//! Calls to other members. Each one is an exchange of states, which may carry a request.

use std::time::Duration;

use tokio::time::timeout;

use super::Peers;
use crate::set::protocol::{Candidacy, Distance, FenceError, MemberRequest, MemberResponse, MemberStatus, SiteState};
use crate::set::record::{KnownPrimary, Member, MemberCredentials, NO_CREDENTIALS, Site};
use coffer_crypto::cert::PeerCredentials;

/// Time that a member has for a request, besides the time on the network.
pub const RESPONSE_TIME: Duration = Duration::from_secs(3);

impl Peers {
    /// Sends this cluster's state to `member`, and returns that of the member.
    pub async fn query(&self, member: &Member, candidacy: Option<Candidacy>) -> Result<SiteState, FenceError> {
        let ours = self.site.site_state().map_err(|error| FenceError::Unreachable(error.to_string()))?;
        let theirs = self.exchange(&member.site, SiteState { candidacy, ..ours }).await;
        theirs.inspect_err(|error| tracing::debug!(%error, member = member.site.api_addr, "failed to query a member"))
    }

    async fn exchange(&self, site: &Site, ours: SiteState) -> Result<SiteState, FenceError> {
        let theirs = self.primary_client.discover(&site.cluster_addrs, &self.identity_for(site)?, &ours).await?;
        if theirs.set == ours.set { Ok(theirs) } else { Err(FenceError::Refused("it has left the replication set".to_owned())) }
    }

    fn credentials(&self) -> Result<MemberCredentials, FenceError> {
        let credentials = self.site.begin().ok().and_then(|mut txn| MemberCredentials::read(&mut txn, self.log).ok()?);
        credentials.ok_or_else(|| FenceError::Unreachable(NO_CREDENTIALS.to_owned()))
    }

    fn identity_for(&self, site: &Site) -> Result<PeerCredentials, FenceError> {
        let credentials = self.credentials()?;
        let mut identity = credentials.for_site(site);
        if self.site.is_dr() {
            // A promoted DR secondary has taken over the authority that issued this certificate.
            identity.ca_pem.push_str(&credentials.identity.ca_pem);
        }
        Ok(identity)
    }

    pub fn distance(&self, site: &Site) -> Distance {
        self.identity_for(site).map(|identity| self.primary_client.distance(&site.cluster_addrs, &identity)).unwrap_or_default()
    }

    /// Waits for `call` to `site` for `response_time`, and for the time on the network.
    pub async fn within<T>(
        &self,
        site: &Site,
        response_time: Duration,
        call: impl Future<Output = Result<T, FenceError>>,
    ) -> Result<T, FenceError> {
        let limit = response_time + self.distance(site).allowance;
        let timed_out = || FenceError::Unreachable(format!("{}: no response in time", site.cluster_addrs.join(", ")));
        timeout(limit, call).await.unwrap_or_else(|_| Err(timed_out()))
    }

    /// Opens the connection for calls to `site`, unless it is open.
    pub async fn connect(&self, site: &Site) -> Result<(), String> {
        let identity = self.identity_for(site).map_err(|error| error.to_string())?;
        self.primary_client.connect(&site.cluster_addrs, &identity).await
    }

    /// Opens the connections of a secondary of `site`. They are pooled by credentials, so these must equal those of [`KnownPrimary`].
    pub async fn prepare_to_follow(&self, site: &Site) {
        if let Ok(credentials) = self.credentials() {
            self.primary_client.prepare_to_follow(&site.cluster_addrs, &credentials.for_site(site)).await;
        }
    }

    /// Sends `request` to the member at `site`. Returns its state, with the response.
    pub async fn request_member(&self, site: &Site, request: MemberRequest) -> Result<SiteState, FenceError> {
        self.exchange(site, self.state_with(request)?).await
    }

    /// As [`Self::request_member`], within a time limit.
    pub async fn request_in_time(&self, site: &Site, request: MemberRequest) -> Result<SiteState, FenceError> {
        self.within(site, RESPONSE_TIME, self.request_member(site, request)).await
    }

    /// Returns the response of `member` within a time limit, or the reason for the operator why it has not run `request`.
    pub async fn call_member(&self, member: &Member, request: MemberRequest) -> Result<MemberResponse, String> {
        let response = self.request_in_time(&member.site, request).await;
        let theirs = response.map_err(|error| match error {
            FenceError::Unreachable(reason) => format!("it does not respond ({reason})"),
            error => format!("the call failed ({error})"),
        })?;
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
        match self.call_member(member, MemberRequest::Status).await? {
            MemberResponse::Status(status) => Ok(status),
            _ => Err("its response is unexpected".to_owned()),
        }
    }
}
