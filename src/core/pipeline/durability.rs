//! The pipeline's side of synchronous replication: which level a request has, and when its response may leave.
//!
//! Not here: what a confirmation is (`replication::gate`).

use super::route::RoutedRequest;
use super::{Pipeline, RequestContext};
use crate::base::{Durability, Footprint, RequestError, Response, WriteError, keys};
use crate::replication::dr;
use coffer_sdk::{EngineError, MountClass, Operation, Request};
use coffer_types::Scope;

/// Demands a stronger level than the set's for one request.
pub(super) const DURABILITY_HEADER: &str = "x-coffer-durability";

/// Endpoints whose responses come from the cached mount table and namespaces.
const MOUNT_TABLE_PATHS: [&str; 3] = ["sys/mounts", "sys/auth", "sys/namespaces"];
/// A deletion there revokes access, as in all auth methods.
const ACCESS_PATHS: [&str; 5] = ["identity/", "sys/auth/", "sys/namespaces/", "sys/policies/acl/", "sys/policy/"];
/// Endpoints whose responses may describe a token.
const TOKEN_PATHS: [&str; 2] = ["auth/token/", "sys/"];
/// The command line and the agent call it before each read of KV.
const MOUNT_PREFLIGHT: &str = "sys/internal/ui/mounts/";

/// Reports whether operators need `path` while replication is broken. Such requests wait for no other site.
pub(super) fn is_operational(path: &str) -> bool {
    let is_needed =
        ["sys/generate-root", "sys/rekey", "sys/rotate/recovery", "sys/wrapping/lookup"].iter().any(|prefix| path.starts_with(prefix));
    // The sender of diverged writes deletes them after the response.
    let is_management = dr::is_served_when_replaced(path) && !path.ends_with("/divergence/take-over");
    is_needed || is_management
}

pub(super) fn requested_durability(request: &Request) -> Result<Durability, EngineError> {
    let mut values = request.headers.get(DURABILITY_HEADER).into_iter().flatten();
    let level = values.try_fold(Durability::Async, |level, text| text.parse().map(|other| level.max(other)));
    level.map_err(|error| EngineError::Invalid(format!("invalid X-Coffer-Durability header: {error}")))
}

impl Pipeline {
    /// Returns the footprint of `request`; `None` if its response waits for nothing.
    pub(super) fn footprint(&self, request: &Request) -> Result<Option<Footprint>, EngineError> {
        let requested = requested_durability(request)?;
        match request.operation {
            _ if !is_operational(request.path.as_str()) => self.gate.footprint(requested),
            Operation::Read | Operation::List => Ok(None),
            _ if requested == Durability::Async => Ok(None),
            _ => Err(EngineError::invalid("X-Coffer-Durability is not supported at this path, which never waits for another site")),
        }
    }

    /// Adds to the current footprint what follows from the route.
    pub(super) fn record_route(&self, ctx: RequestContext<'_>, routed: &RoutedRequest<'_>) {
        let Some(footprint) = Footprint::current() else { return };
        let path = routed.namespace.relative(ctx.request.path.as_str());
        let is_among = |prefixes: &[&str]| prefixes.iter().any(|prefix| path.starts_with(prefix));
        if routed.mounted.is_none() || is_among(&MOUNT_TABLE_PATHS) {
            footprint.record(|reads| {
                reads.prefixes.extend([keys::all_mounts(Scope::Shared), keys::all_mounts(Scope::Local), keys::namespaces()])
            });
        }
        let Some(mounted) = &routed.mounted else { return };
        footprint.raise(self.gate.policy().config.durability_of(mounted.mount.id.as_str()));
        footprint.state().is_critical |=
            ctx.request.operation == Operation::Delete && (mounted.class == MountClass::Auth || is_among(&ACCESS_PATHS));
    }

    /// A request that has succeeded discloses nothing of its token, so it need not wait for an unconfirmed renewal. The token's creation
    /// was confirmed before a client got it.
    pub(super) fn forget_accepted_token(&self, request: &Request, footprint: &Footprint) {
        let mut state = footprint.state();
        let Some(reads) = state.reads.as_mut().filter(|reads| !reads.is_truncated()) else { return };
        if !self.is_at(request, &TOKEN_PATHS) || self.is_at(request, &[MOUNT_PREFLIGHT]) {
            reads.rows.retain(|row| !keys::is_token(row));
        }
    }

    /// Waits until `outcome` may leave this cluster. Errors disclose data too.
    pub(super) async fn confirm(&self, footprint: &Footprint, outcome: &mut Result<Response, RequestError>) {
        if matches!(outcome, Err(RequestError::NoActive | RequestError::Sealed | RequestError::Write(WriteError::Commit(_)))) {
            return;
        }
        match self.gate.confirm(footprint).await {
            Ok(warning) => outcome.iter_mut().for_each(|response| response.warnings.extend(warning.clone())),
            Err(error) => *outcome = Err(error),
        }
        let Ok(response) = outcome else { return };
        if let Some(reason) = self.gate.lease_warning()
            && !self.gate.wait_for_first_lease().await
        {
            response.warnings.push(format!("The response may be outdated: {reason}."));
        }
    }
}
