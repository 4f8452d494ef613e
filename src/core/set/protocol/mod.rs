//! Messages between nodes and sites, and the interfaces of their transport. The names of their fields are part of the wire format.

mod call;
mod client;
mod member_calls;
mod nodes;
mod notice;
mod plugin_files;
mod requests;
mod state;
mod status;
mod switchover;
mod upstream;

pub use call::{Call, CallError, Delivery};
pub use client::{Distance, MemberClient, PortCheckError};
pub use member_calls::{
    BeginDrill, CheckAddrs, CheckNodes, CheckNotReplaced, CheckPlugins, GetClusters, GetHealth, GetRootKey, GetStatus, GetTip, HandOff,
    IssueCertificate, MemberCall, ProbeRelease, RequestDrill, RequestSwitchover, ReserveGeneration, SendFullPacket, UseCertificate,
};
pub use nodes::UpstreamNodes;
pub use notice::{HistoryResponse, PromotionAck, PromotionNotice};
pub use plugin_files::{FileReport, FileReports};
pub use requests::{DrillRequest, HealthScope, MemberRequest, MemberResponse};
pub use state::{Candidacy, CandidacyResponse, LastRecord, PrimaryClaim, SiteState};
pub use status::{LocalData, MemberState, MemberStatus};
pub use switchover::{Handoff, SwitchoverReport, SwitchoverRequest};
pub use upstream::{
    BootstrapPackage, FORWARDED_HEADER, ForwardError, Offer, PeerNodeService, PrimaryContact, PrimaryWriteRequest, PrimaryWriteResponse,
    RawRequest, RawResponse, RequestServer, SecondaryService, Upstream,
};
