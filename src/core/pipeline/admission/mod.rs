//! Decides whether and when a request runs: it waits for a slot of its class, and is counted for its rate limit.

mod rate_limit;
mod request_class;
mod slots;

use std::sync::Arc;

pub use rate_limit::RateLimitDecision;
pub use request_class::Arrival;
pub use slots::{AdmissionController, OVERLOADED, caller_id};

use super::prepare::{Auditor, Preparer};
use crate::access::quota::QuotaManager;
use crate::access::token::TokenStore;
use crate::base::{NodeContext, prove_sync};

/// Admits the requests of one node.
pub struct Admission {
    pub context: Arc<NodeContext>,
    pub tokens: Arc<TokenStore>,
    pub quotas: Arc<QuotaManager>,
    pub preparer: Arc<Preparer>,
    pub auditor: Arc<Auditor>,
    pub controller: AdmissionController,
}

prove_sync!(Admission: context, tokens, quotas, preparer, auditor, controller);
