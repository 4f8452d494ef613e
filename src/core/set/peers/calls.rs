//! Calls to other members. Each one is an exchange of states, which may carry a request.

use std::time::Duration;

use tokio::time::timeout;

use super::Peers;
use crate::set::protocol::{CallError, Candidacy, Delivery, Distance, GetStatus, MemberCall, MemberResponse, MemberStatus, SiteState};
use crate::set::record::{KnownPrimary, Member, MemberCredentials, NO_CREDENTIALS, Site};
use coffer_crypto::cert::PeerCredentials;
use coffer_sdk::EngineError;

/// Time that a member has for a request, besides the time on the network.
pub const RESPONSE_TIME: Duration = Duration::from_secs(3);

const LEFT_SET: &str = "it has left the replication set";

impl Peers {
    /// Runs `call` at the member `site`, within [`RESPONSE_TIME`].
    pub async fn call<C: MemberCall>(&self, site: &Site, call: C) -> Result<C::Reply, CallError> {
        reply_in::<C>(self.within(site, RESPONSE_TIME, self.send(site, call)).await?)
    }

    /// Runs `call` at this secondary's primary, within the time limit of the transport.
    pub async fn call_primary<C: MemberCall>(&self, primary: &KnownPrimary, call: C) -> Result<C::Reply, CallError> {
        self.call_primary_as(self.own_state()?, primary, call).await
    }

    /// As [`Self::call_primary`], for a cluster whose state is `ours`.
    pub(super) async fn call_primary_as<C: MemberCall>(
        &self,
        ours: SiteState,
        primary: &KnownPrimary,
        call: C,
    ) -> Result<C::Reply, CallError> {
        let ours = SiteState { request: Some(Box::new(call.into_request())), ..ours };
        reply_in::<C>(self.member_client.discover(&primary.cluster_addrs, &primary.identity, &ours, C::DELIVERY).await?)
    }

    /// Sends `call` to the member `site`, and returns its state. [`reply_in`] reads the reply.
    pub async fn send<C: MemberCall>(&self, site: &Site, call: C) -> Result<SiteState, CallError> {
        self.exchange(site, SiteState { request: Some(Box::new(call.into_request())), ..self.own_state()? }, C::DELIVERY).await
    }

    /// # Errors
    /// With a text for the operator.
    pub async fn member_status(&self, member: &Member) -> Result<MemberStatus, String> {
        self.call(&member.site, GetStatus).await.map_err(|error| error.reason())
    }

    /// Sends this cluster's state to `member`, and returns that of the member.
    pub async fn query(&self, member: &Member, candidacy: Option<Candidacy>) -> Result<SiteState, CallError> {
        let theirs = self.exchange(&member.site, SiteState { candidacy, ..self.own_state()? }, Delivery::Idempotent).await;
        theirs.inspect_err(|error| tracing::debug!(%error, member = member.site.api_addr, "failed to query a member"))
    }

    async fn exchange(&self, site: &Site, ours: SiteState, delivery: Delivery) -> Result<SiteState, CallError> {
        let theirs = self.member_client.discover(&site.cluster_addrs, &self.identity_for(site)?, &ours, delivery).await?;
        if theirs.set == ours.set { Ok(theirs) } else { Err(CallError::not_admitted(LEFT_SET)) }
    }

    fn own_state(&self) -> Result<SiteState, CallError> {
        self.site.site_state().map_err(|error| CallError::NotSent(error.to_string()))
    }

    fn credentials(&self) -> Result<MemberCredentials, CallError> {
        let credentials = self.site.begin().ok().and_then(|mut txn| MemberCredentials::read(&mut txn, self.log).ok()?);
        credentials.ok_or_else(|| CallError::NotSent(NO_CREDENTIALS.to_owned()))
    }

    fn identity_for(&self, site: &Site) -> Result<PeerCredentials, CallError> {
        let credentials = self.credentials()?;
        let mut identity = credentials.for_site(site);
        if self.site.is_dr() {
            // A promoted DR secondary has taken over the authority that issued this certificate.
            identity.ca_pem.push_str(&credentials.identity.ca_pem);
        }
        Ok(identity)
    }

    pub fn distance(&self, site: &Site) -> Distance {
        self.identity_for(site).map(|identity| self.member_client.distance(&site.cluster_addrs, &identity)).unwrap_or_default()
    }

    /// Waits for `call` to `site` for `response_time`, and for the time on the network.
    pub async fn within<T>(
        &self,
        site: &Site,
        response_time: Duration,
        call: impl Future<Output = Result<T, CallError>>,
    ) -> Result<T, CallError> {
        let limit = response_time + self.distance(site).allowance;
        let timed_out = || CallError::Unknown(format!("{}: no response in time", site.cluster_addrs.join(", ")));
        timeout(limit, call).await.unwrap_or_else(|_| Err(timed_out()))
    }

    /// Opens the connection for calls to `site`, unless it is open.
    pub async fn connect(&self, site: &Site) -> Result<(), String> {
        let identity = self.identity_for(site).map_err(|error| error.to_string())?;
        self.member_client.connect(&site.cluster_addrs, &identity).await
    }

    /// Opens the connections of a secondary of `site`. They are pooled by credentials, so these must equal those of [`KnownPrimary`].
    pub async fn prepare_to_follow(&self, site: &Site) {
        if let Ok(credentials) = self.credentials() {
            self.member_client.prepare_to_follow(&site.cluster_addrs, &credentials.for_site(site)).await;
        }
    }
}

/// Returns the reply to `C` in the state of the member that has run it.
pub fn reply_in<C: MemberCall>(theirs: SiteState) -> Result<C::Reply, CallError> {
    match *theirs.response.ok_or_else(|| CallError::not_admitted(LEFT_SET))? {
        MemberResponse::Invalid(reason) => Err(CallError::Rejected(EngineError::Invalid(reason))),
        MemberResponse::Unavailable(reason) => Err(CallError::Rejected(EngineError::Unavailable(reason))),
        response => C::reply(response).ok_or_else(|| CallError::Unknown("its response is unexpected".to_owned())),
    }
}
