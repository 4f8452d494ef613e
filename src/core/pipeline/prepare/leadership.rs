//! Proof that this node led when a request read its state. Without it, a deposed leader would return old secrets and accept revoked tokens.
//!
//! Most requests wait for a quorum round before they begin. A write to a self-contained engine begins at once, because its log entry is the
//! proof: the entry is appended only in the term in which the request began. If no entry is committed, a quorum round follows.
//!
//! An attempt that has read proposed rows (`base::combining`) can only be confirmed by its commit. Any other result is discarded.

use std::sync::atomic::{AtomicBool, Ordering};

use super::Preparer;
use super::context::RequestContext;
use super::route::{RoutedRequest, TargetHandler};
use crate::base::row_locks::RowLockGuard;
use crate::base::{Combining, ProposedView, RequestError, WriteError};
use coffer_pool::holding_slot;
use coffer_raft::Consensus;
use coffer_types::Term;

/// Leadership of this node during one attempt of a request.
pub struct Leadership {
    /// The term in which an unconfirmed attempt began.
    term: Option<Term>,
    pub combining: Combining,
    is_confirmed: AtomicBool,
}

impl Leadership {
    pub const fn confirmed() -> Self {
        Self { term: None, combining: Combining::Never, is_confirmed: AtomicBool::new(true) }
    }

    /// Returns the only term in which the attempt may be committed, if there is such a condition.
    pub fn term(&self) -> Option<Term> {
        self.term
    }

    /// Records that an entry of the attempt was committed.
    pub fn committed(&self) {
        self.is_confirmed.store(true, Ordering::Relaxed);
    }

    /// Returns the uncommitted rows that the result of the attempt depends on, if any.
    pub fn uncommitted_view(&self) -> Option<&ProposedView> {
        match &self.combining {
            Combining::MustJoin(view) if !self.is_confirmed.load(Ordering::Relaxed) => Some(view),
            _ => None,
        }
    }

    /// Must succeed before a result of the attempt leaves this node, and before any other transaction of the attempt is committed.
    pub async fn confirm(&self, raft: &dyn Consensus) -> Result<(), RequestError> {
        if !self.is_confirmed.load(Ordering::Relaxed) {
            if self.uncommitted_view().is_some() {
                return Err(WriteError::Conflict.into());
            }
            if holding_slot(raft.read_barrier()).await.is_err() || raft.leading_term() != self.term {
                return Err(RequestError::NoActive);
            }
            self.is_confirmed.store(true, Ordering::Relaxed);
        }
        Ok(())
    }
}

impl Preparer {
    /// Routes a request, and confirms the leadership first unless the request's log entry can. With a `row_lock`, a request to a
    /// self-contained engine may share that entry with other writers of the locked rows.
    pub async fn route_as_leader<'c>(
        &'c self,
        ctx: RequestContext<'c>,
        row_lock: Option<&RowLockGuard>,
    ) -> Result<(RoutedRequest<'c>, Leadership), RequestError> {
        // A request that holds a row lock has written in its previous attempt, if only the use of its token.
        let contended = row_lock.filter(|row_lock| row_lock.is_held());
        let combining = match contended {
            // Boxed: the future would make every request larger.
            Some(row_lock) => Box::pin(self.context.combining_for(row_lock)).await,
            None => Combining::Never,
        };
        if (ctx.request.operation.is_write() || contended.is_some())
            && let Some(term) = self.context.raft.leading_term()
            && let Ok(routed) = self.route(ctx.request)
            && routed
                .known_target()
                .is_some_and(|target| matches!(target.handler, TargetHandler::Engine(kind, _) if kind.is_self_contained))
        {
            return Ok((routed, Leadership { term: Some(term), combining, is_confirmed: AtomicBool::new(false) }));
        }
        if let Combining::MustJoin(view) = combining {
            view.flush().await;
        }
        holding_slot(self.context.raft.read_barrier()).await.map_err(|_| RequestError::NoActive)?;
        Ok((self.route(ctx.request)?, Leadership::confirmed()))
    }
}
