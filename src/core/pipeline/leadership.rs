//! Proof that this node led when a request read its state. Without it, a deposed leader would return old secrets and accept revoked tokens.
//!
//! Most requests wait for a quorum round before they begin. A write to a self-contained engine begins at once, because its log entry is the
//! proof: the entry is appended only in the term in which the request began. If no entry is committed, a quorum round follows.

use std::sync::atomic::{AtomicBool, Ordering};

use super::route::{RoutedRequest, TargetHandler};
use super::{Pipeline, RequestContext};
use crate::base::RequestError;
use coffer_raft::Consensus;
use coffer_types::Term;

/// Leadership of this node during one attempt of a request.
pub(super) struct Leadership {
    /// The term in which an unconfirmed attempt began.
    term: Option<Term>,
    is_confirmed: AtomicBool,
}

impl Leadership {
    pub(super) const fn confirmed() -> Self {
        Self { term: None, is_confirmed: AtomicBool::new(true) }
    }

    /// Returns the only term in which the attempt may be committed, if there is such a condition.
    pub(super) fn term(&self) -> Option<Term> {
        self.term
    }

    /// Records that an entry of the attempt was committed.
    pub(super) fn committed(&self) {
        self.is_confirmed.store(true, Ordering::Relaxed);
    }

    /// Must succeed before a result of the attempt leaves this node, and before any other transaction of the attempt is committed.
    pub(super) async fn confirm(&self, raft: &dyn Consensus) -> Result<(), RequestError> {
        if !self.is_confirmed.load(Ordering::Relaxed) {
            if raft.read_barrier().await.is_err() || raft.leading_term() != self.term {
                return Err(RequestError::NoActive);
            }
            self.is_confirmed.store(true, Ordering::Relaxed);
        }
        Ok(())
    }
}

impl Pipeline {
    /// Routes a request, and confirms the leadership first unless the request's log entry can.
    pub(super) async fn route_as_leader<'c>(&'c self, ctx: RequestContext<'c>) -> Result<(RoutedRequest<'c>, Leadership), RequestError> {
        if ctx.request.operation.is_write()
            && let Some(term) = self.context.raft.leading_term()
            && let Ok(routed) = self.route(ctx.request)
            && routed
                .known_target()
                .is_some_and(|target| matches!(target.handler, TargetHandler::Engine(kind, _) if kind.is_self_contained))
        {
            return Ok((routed, Leadership { term: Some(term), is_confirmed: AtomicBool::new(false) }));
        }
        self.context.raft.read_barrier().await.map_err(|_| RequestError::NoActive)?;
        Ok((self.route(ctx.request)?, Leadership::confirmed()))
    }
}
