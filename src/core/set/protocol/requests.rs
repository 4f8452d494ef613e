//! The messages of calls between members, which travel in a [`SiteState`](super::SiteState). Callers use `member_calls`.

use serde::{Deserialize, Serialize};

use super::plugin_files::FileReports;
use super::status::MemberStatus;
use super::switchover::{Handoff, SwitchoverReport, SwitchoverRequest};
use crate::set::record::{Member, Site};
use coffer_plugin::PluginFile;
use coffer_rules::LogTip;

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
    /// Checks the member's nodes and DR secondaries, as this name of a [release](mod@coffer_types::release) requires.
    CheckFeature(String),
    /// Checks that the member's nodes and DR secondaries respond.
    #[serde(alias = "check_portable", alias = "check_history")]
    CheckSupport,
    /// Checks that no DR secondary has replaced the member.
    CheckNotReplaced,
    /// Requests the member and its DR secondaries, as voters of the failover group.
    Clusters,
    /// Padding, which shows that full packets arrive.
    FullPacket(String),
    /// Requests which of the member's nodes have these binaries.
    CheckPlugins(Vec<PluginFile>),
    /// Of a cluster that is being activated: checks that the primary reaches it at its addresses.
    CheckAddrs(Site),
    /// Requests the facts for a health report.
    Health(HealthScope),
    /// Passes an operator's call on to the primary.
    Drill(DrillRequest),
    /// Of the primary: starts a drill of the member.
    BeginDrill(DrillRequest),
    /// Requests the root key that is in force at the member.
    RootKey,
    /// Of the primary: requests a new certificate of the member, which keeps its key.
    IssueCertificate,
    /// Of the primary: lets the member use the new certificate with this fingerprint.
    UseCertificate(String),
}

/// A request for a drill.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrillRequest {
    /// The site that becomes silent.
    pub site: String,
    /// The duration.
    pub seconds: u64,
    /// Whether the drill is only checked.
    pub is_dry_run: bool,
}

/// The sites whose facts a member returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HealthScope {
    /// The member.
    Site,
    /// The member and its DR secondaries.
    Copies,
    /// All sites.
    Set,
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
    /// The facts of the member, and of the other sites of the scope.
    Health(Vec<coffer_health::Site>),
    /// The drill that was scheduled; `None` for a dry run.
    Drill(Option<crate::node::drill::Drill>),
    /// The root key, encoded for the transfer.
    RootKey(Vec<u8>),
    /// The fingerprint of the new certificate.
    Certificate(String),
    /// The request has succeeded.
    Accepted,
    /// The request is invalid, with the reason.
    Invalid(String),
    /// The request has failed, with the reason.
    Unavailable(String),
}
