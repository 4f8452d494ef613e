//! The pipeline's side of synchronous replication: the level of a request, and what its response depends on.
//!
//! Not here: what a confirmation is (`set::gate`).

use super::Preparer;
use super::audit_trail::AuditTrail;
use super::path_rules::is_operational;
use super::route::RoutedRequest;
use crate::base::{Durability, Footprint, keys};
use crate::mounts::MountBackend;
use coffer_sdk::{EngineError, MountClass, Operation, Request};
use coffer_types::Scope;

/// Demands a stronger level than the set's for one request.
pub const DURABILITY_HEADER: &str = "x-coffer-durability";

pub fn requested_durability(request: &Request) -> Result<Durability, EngineError> {
    let mut values = request.headers.get(DURABILITY_HEADER).into_iter().flatten();
    let level = values.try_fold(Durability::Async, |level, text| text.parse().map(|other| level.max(other)));
    level.map_err(|error| EngineError::Invalid(format!("invalid X-Coffer-Durability header: {error}")))
}

impl Preparer {
    /// Returns the footprint of `request`; `None` if its response waits for nothing.
    pub fn footprint(&self, request: &Request) -> Result<Option<Footprint>, EngineError> {
        let requested = requested_durability(request)?;
        match request.operation {
            _ if !is_operational(request.path.as_str()) => self.gate.footprint(requested),
            Operation::Read | Operation::List => Ok(None),
            _ if requested == Durability::Async => Ok(None),
            _ => Err(EngineError::invalid("X-Coffer-Durability is not supported at this path, which never waits for another site")),
        }
    }

    /// Adds to the current footprint what follows from the route.
    pub(super) fn record_route(&self, request: &Request, routed: &RoutedRequest<'_>) {
        let Some(footprint) = Footprint::current() else { return };
        if routed.mounted.is_none() || routed.route().is_some_and(|route| route.reads_mount_table) {
            footprint.record(|reads| {
                reads.prefixes.extend([keys::all_mounts(Scope::Shared), keys::all_mounts(Scope::Local), keys::namespaces()])
            });
        }
        let Some(mounted) = &routed.mounted else { return };
        footprint.raise(self.gate.policy().config.durability_of(mounted.mount.id.as_str()));
        let grants_access = mounted.class == MountClass::Auth || matches!(mounted.opened, MountBackend::Identity);
        let revokes_access = grants_access && request.operation == Operation::Delete;
        let state = &mut *footprint.state();
        state.is_critical |= revokes_access || routed.route().is_some_and(|route| route.is_critical);
        state.is_removal |= mounted.mount.scope == Scope::Shared && routed.route().is_some_and(|route| route.takes_away(request.operation));
    }

    /// Runs `authenticate`, and adds the tokens that it reads to the current footprint as the caller's.
    pub(super) fn record_caller_tokens<T>(authenticate: impl FnOnce() -> T) -> T {
        let Some(footprint) = Footprint::current() else { return authenticate() };
        let earlier_reads = footprint.state().reads.as_ref().map_or(0, |reads| reads.rows.len());
        let identity = authenticate();
        let state = &mut *footprint.state();
        let rows = state.reads.iter().flat_map(|reads| reads.rows.iter().skip(earlier_reads));
        state.caller_tokens.extend(rows.filter(|row| keys::is_token(row)).cloned());
        identity
    }

    /// A request that has succeeded need not wait for an unconfirmed renewal of its token, unless its response may describe a token. The
    /// token's creation was confirmed before a client got it. That doesn't hold for other tokens, such as that of a repeated login.
    pub fn forget_accepted_token(trail: &AuditTrail<'_>, footprint: &Footprint) {
        let has_tokens = trail.mounted().is_some_and(|mounted| matches!(mounted.opened, MountBackend::System | MountBackend::Token));
        if has_tokens && !trail.route().is_some_and(|route| route.hides_token) {
            return;
        }
        let state = &mut *footprint.state();
        if let Some(reads) = state.reads.as_mut().filter(|reads| !reads.is_truncated()) {
            reads.rows.retain(|row| !state.caller_tokens.contains(row));
        }
    }
}
