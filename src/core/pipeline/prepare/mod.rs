//! Prepares a request: route → identify → existence check → authorize. Every entry point takes these steps, and differs only in how it
//! checks existence.

mod approval;
mod audit_trail;
mod auditor;
mod context;
mod footprint;
mod identify;
mod leadership;
mod namespace;
pub mod path_rules;
mod permit;
mod plugin;
mod route;

use std::sync::Arc;

pub use approval::{ApprovalSource, ResumedRequest};
pub use audit_trail::AuditTrail;
pub use auditor::Auditor;
pub use context::{RequestContext, RequestOrigin};
pub use footprint::{DURABILITY_HEADER, requested_durability};
pub use identify::IdentifiedRequest;
pub use leadership::Leadership;
pub use namespace::CHROOT_HEADER;
pub use permit::{Authorization, AuthorizedRequest};
pub use route::{RouteTarget, RoutedRequest, TargetHandler, engine_storage};

use crate::access::identity::IdentityStore;
use crate::access::policy::PolicyStore;
use crate::access::token::TokenStore;
use crate::api::CoreEndpoints;
use crate::base::{NodeContext, prove_sync};
use crate::mounts::MountTable;
use crate::set::dr::operation_token::OperationTokens;
use crate::set::{Replication, SyncGate};

/// Turns a request into an [`AuthorizedRequest`].
pub struct Preparer {
    pub context: Arc<NodeContext>,
    pub mounts: Arc<MountTable>,
    pub endpoints: Arc<CoreEndpoints>,
    pub tokens: Arc<TokenStore>,
    /// Authorizes requests on a DR secondary.
    pub dr_tokens: Arc<OperationTokens>,
    pub policies: Arc<PolicyStore>,
    pub identities: Arc<IdentityStore>,
    /// Source of the secondaries' paths filters.
    pub replication: Arc<Replication>,
    pub gate: Arc<SyncGate>,
}

prove_sync!(Preparer: context, mounts, endpoints, tokens, dr_tokens, policies, identities, replication, gate);
