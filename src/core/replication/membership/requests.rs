//! Requests between members. They travel with the exchange of states (`discovery`); an earlier version ignores them, and sends no response.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::discovery::{Direction, SiteState};
use super::topology::MemberStatus;
use super::{Member, Site};
use crate::replication::Replication;
use crate::replication::failover::fence::FenceError;
use crate::replication::plugin_files::FileReports;
use crate::replication::record::KnownPrimary;
use crate::replication::switchover::{Handoff, SwitchoverReport, SwitchoverRequest};
use crate::replication::sync::LogTip;
use coffer_plugin::PluginFile;
use coffer_sdk::EngineError;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

/// A request of another member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberRequest {
    /// Requests the member's status.
    Status,
    /// Passes an operator's call on to the primary.
    Switchover(SwitchoverRequest),
    /// Makes the target of a switchover the primary.
    Handoff(Handoff),
    /// Requests the end of the member's log, before a promotion.
    Tip {
        /// A generation that the member must accept first.
        fence: Option<u64>,
    },
    /// Checks that the member would enforce `sys/replication/config`.
    CheckSupport,
    /// Requests the member and its DR secondaries, as voters of the failover group.
    Clusters,
    /// Requests which of the member's nodes have these binaries.
    CheckPlugins(Vec<PluginFile>),
}

/// The response to a [`MemberRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberResponse {
    /// The member's status.
    Status(MemberStatus),
    /// The result of the switchover.
    Switchover(SwitchoverReport),
    /// The end of the member's log.
    Tip(LogTip),
    /// The member and its DR secondaries, with their ids.
    Clusters(Vec<(String, Member)>),
    /// The binaries of the member's nodes.
    Plugins(FileReports),
    /// The request has succeeded.
    Accepted,
    /// The request is invalid, with the reason.
    Invalid(String),
    /// The request has failed, with the reason.
    Unavailable(String),
}

impl SiteState {
    /// The reason why the member has not carried out a request.
    pub(in crate::replication) fn rejection(&self) -> String {
        match self.response.as_deref() {
            Some(MemberResponse::Invalid(reason) | MemberResponse::Unavailable(reason)) => reason.clone(),
            Some(_) => "its role has changed since".to_owned(),
            None => "its active node runs an earlier version".to_owned(),
        }
    }
}

impl Replication {
    /// Sends `request` to the member at `site`. Returns its state, with the response.
    pub(in crate::replication) async fn request_member(&self, site: &Site, request: MemberRequest) -> Result<SiteState, FenceError> {
        self.exchange(site, self.state_with(request)?).await
    }

    /// Returns the response of `member` within a time limit, or the reason for the operator why it has not run `request`.
    pub(in crate::replication) async fn call_member(&self, member: &Member, request: MemberRequest) -> Result<MemberResponse, String> {
        let response = timeout(RESPONSE_TIMEOUT, self.request_member(&member.site, request)).await;
        let theirs = response.ok().and_then(Result::ok).ok_or("it does not respond")?;
        match theirs.response.as_deref() {
            None | Some(MemberResponse::Invalid(_) | MemberResponse::Unavailable(_)) => Err(theirs.rejection()),
            Some(response) => Ok(response.clone()),
        }
    }

    /// Sends `request` to this secondary's primary. Returns `None` if that runs an earlier version.
    pub(in crate::replication) async fn request_primary(
        &self,
        primary: &KnownPrimary,
        request: MemberRequest,
    ) -> Result<Option<MemberResponse>, FenceError> {
        match self.primary_client.discover(&primary.cluster_addrs, &primary.identity, &self.state_with(request)?).await {
            Err(FenceError::Older) => Ok(None),
            theirs => Ok(theirs?.response.map(|response| *response)),
        }
    }

    /// Acts on the state that a member has returned.
    pub(in crate::replication) async fn learn_from_response(&self, theirs: &SiteState) -> Result<(), EngineError> {
        self.learn(theirs, Direction::Response).await
    }

    fn state_with(&self, request: MemberRequest) -> Result<SiteState, FenceError> {
        let ours = self.site_state().map_err(|error| FenceError::Unreachable(error.to_string()))?;
        Ok(SiteState { request: Some(Box::new(request)), ..ours })
    }

    pub(super) async fn handle_request(&self, sender: &str, request: MemberRequest) -> MemberResponse {
        let response = match request {
            MemberRequest::Status => self.own_status().map(MemberResponse::Status),
            MemberRequest::Switchover(request) => {
                tracing::info!(member = sender, ?request, "a member requests a switchover");
                self.switch_to(request).await.map(MemberResponse::Switchover)
            }
            MemberRequest::Tip { fence } => self.handle_tip_request(fence).await.map(MemberResponse::Tip),
            MemberRequest::Clusters => self.own_clusters().map(MemberResponse::Clusters),
            MemberRequest::CheckPlugins(files) => Ok(MemberResponse::Plugins(self.check_nodes(&files).await)),
            MemberRequest::CheckSupport => self.check_support().await.map(|()| MemberResponse::Accepted),
            MemberRequest::Handoff(handoff) => self.accept_handoff(sender, &handoff).await.map(|()| MemberResponse::Accepted),
        };
        response.unwrap_or_else(|error| match error {
            EngineError::Invalid(reason) => MemberResponse::Invalid(reason),
            error => MemberResponse::Unavailable(error.to_string()),
        })
    }
}
