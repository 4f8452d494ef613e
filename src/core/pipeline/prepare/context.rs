//! A request with its origin and its time.

use super::approval::ApprovalSource;
use crate::set::Offer;
use coffer_sdk::{Caller, Request};
use coffer_types::Timestamp;

/// Origin of a request.
#[derive(Clone, Copy, Debug)]
pub enum RequestOrigin<'a> {
    /// A client of this cluster, with a token.
    Client,
    /// A client of this node, which is a standby. The request may write nothing.
    ClientOfStandby,
    /// A client of a secondary. The secondary authenticates the client, this cluster authorizes the request.
    Secondary {
        /// Id of the secondary.
        id: &'a str,
        /// The client, as authenticated by the secondary.
        caller: &'a Caller,
        offer: Offer,
    },
}

/// Request context, passed to every step.
#[derive(Clone, Copy)]
pub struct RequestContext<'a> {
    pub request: &'a Request,
    pub origin: RequestOrigin<'a>,
    /// Time of the request. Retries have the same time.
    pub now: Timestamp,
    pub approvals: ApprovalSource<'a>,
}

impl<'a> RequestContext<'a> {
    pub fn of_client(request: &'a Request, now: Timestamp) -> Self {
        Self { request, origin: RequestOrigin::Client, now, approvals: ApprovalSource::Deferral }
    }
}
