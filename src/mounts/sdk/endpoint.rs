//! Endpoints: every endpoint of the API is declared once, with its route, fields and handler. Engines, the core and the node-local endpoints
//! of `http` use the same declaration.
//!
//! Routing, the choice between a policy's `create` and `update`, field validation, path help and the API description follow from it.

use futures::future::BoxFuture;

use super::path_pattern::match_pattern;
use super::{
    Access, Call, Captures, CatchUp, CommitFailpoint, EngineError, Fields, Operation, ReadScope, Reply, Revocation, Rotation, Route,
    WriteScope,
};

/// Future of an asynchronous handler.
pub type HandlerFuture<'a> = BoxFuture<'a, Result<Reply, EngineError>>;

/// Endpoint: a route and its handler. `H` is the type of handlers, `X` that of existence checks.
#[derive(Debug)]
pub struct EndpointOf<H, X = ()> {
    /// Path, operations, fields and access rules.
    pub route: Route,
    /// Existence check, which tells create from update.
    pub exists: Option<X>,
    /// Handles the requests.
    pub handler: H,
}

impl<H, X: Copy> EndpointOf<H, X> {
    /// Creates an endpoint with the defaults of [`Route::new`]. `help`: one sentence, which begins with a verb in the third person.
    pub const fn new(pattern: &'static str, operations: &'static [Operation], help: &'static str, handler: H) -> Self {
        Self { route: Route::new(pattern, operations, help), exists: None, handler }
    }
    /// Declares the request fields.
    #[must_use]
    pub const fn fields(mut self, fields: Fields) -> Self {
        self.route.fields = fields;
        self
    }
    /// Sets the existence check: policies tell `create` from `update` by its result.
    #[must_use]
    pub const fn exists(mut self, exists: X) -> Self {
        self.exists = Some(exists);
        self.route.has_existence_check = true;
        self
    }
    /// Sets who may call the endpoint.
    #[must_use]
    pub const fn access(mut self, access: Access) -> Self {
        self.route.access = access;
        self
    }
    /// Sets the write scope.
    #[must_use]
    pub const fn writes(mut self, writes: WriteScope) -> Self {
        self.route.writes = writes;
        self
    }
    /// Sets the read scope.
    #[must_use]
    pub const fn reads(mut self, reads: ReadScope) -> Self {
        self.route.reads = reads;
        self
    }
    /// Sets when a site catches up with its primary.
    #[must_use]
    pub const fn catch_up(mut self, catch_up: CatchUp) -> Self {
        self.route.catch_up = catch_up;
        self
    }
    /// Marks an endpoint that revokes `target`.
    #[must_use]
    pub const fn revokes(mut self, target: Revocation) -> Self {
        self.route.revocation = Some(target);
        self
    }
    /// Sets [`Route::is_removal`].
    #[must_use]
    pub const fn removal(mut self) -> Self {
        self.route.is_removal = true;
        self
    }
    /// Sets [`Route::rotation`].
    #[must_use]
    pub const fn rotates(mut self, credential: Rotation) -> Self {
        self.route.rotation = Some(credential);
        self
    }
    /// Sets [`Route::is_idempotent`].
    #[must_use]
    pub const fn idempotent(mut self) -> Self {
        self.route.is_idempotent = true;
        self
    }
    /// Sets [`Route::is_critical`].
    #[must_use]
    pub const fn critical(mut self) -> Self {
        self.route.is_critical = true;
        self
    }
    /// Sets [`Route::reads_mount_table`].
    #[must_use]
    pub const fn reads_mount_table(mut self) -> Self {
        self.route.reads_mount_table = true;
        self
    }
    /// Sets [`Route::hides_token`].
    #[must_use]
    pub const fn hides_token(mut self) -> Self {
        self.route.hides_token = true;
        self
    }
    /// Sets [`Route::falls_back_to_confirmed`].
    #[must_use]
    pub const fn falls_back_to_confirmed(mut self) -> Self {
        self.route.falls_back_to_confirmed = true;
        self
    }
    /// Sets [`Route::is_stream`].
    #[must_use]
    pub const fn streams(mut self) -> Self {
        self.route.is_stream = true;
        self
    }
    /// Sets [`Route::spans_mounts`].
    #[must_use]
    pub const fn spans_mounts(mut self) -> Self {
        self.route.spans_mounts = true;
        self
    }
    /// Sets [`Route::is_undo`].
    #[must_use]
    pub const fn undoes(mut self) -> Self {
        self.route.is_undo = true;
        self
    }
    /// Sets the operation id for generated clients, where Vault's id does not follow from the pattern. Only for endpoints with one
    /// operation.
    #[must_use]
    pub const fn id(mut self, id: &'static str) -> Self {
        self.route.id = id;
        self
    }
    /// Marks an endpoint that operators need while no audit device accepts records.
    #[must_use]
    pub const fn last_resort(mut self) -> Self {
        self.route.last_resort = true;
        self
    }
    /// Marks an endpoint that returns a wrapping token's data. Such responses are never wrapped themselves.
    #[must_use]
    pub const fn never_wrapped(mut self) -> Self {
        self.route.is_never_wrapped = true;
        self
    }

    /// Marks a read that exports or generates a credential. At an earlier time, it would bypass today's restrictions.
    #[must_use]
    pub const fn present_only(mut self) -> Self {
        self.route.is_present_only = true;
        self
    }
    /// Marks an endpoint whose request body is a snapshot instead of JSON.
    #[must_use]
    pub const fn takes_snapshot(mut self) -> Self {
        self.route.takes_snapshot = true;
        self
    }
    /// Leaves [`Fields::check`] to the handler.
    #[must_use]
    pub const fn defers_field_check(mut self) -> Self {
        self.route.defers_field_check = true;
        self
    }
    /// Sets [`Route::rejects_unknown_fields`].
    #[must_use]
    pub const fn rejects_unknown_fields(mut self) -> Self {
        self.route.rejects_unknown_fields = true;
        self
    }
    /// Declares the failpoint that requests reach when they commit.
    #[must_use]
    pub const fn failpoint(mut self, failpoint: CommitFailpoint) -> Self {
        self.route.failpoint = Some(failpoint);
        self
    }
}

impl<H, X> EndpointOf<H, X> {
    /// Returns the endpoint of `route` in its table. Compares patterns, not addresses: a table may be replaced by one with other access rules
    /// while a request runs.
    ///
    /// # Errors
    /// If the table has no such endpoint.
    pub fn of(table: &'static [Self], route: &Route) -> Result<&'static Self, EngineError> {
        let is_same = |endpoint: &&Self| endpoint.route.pattern == route.pattern && endpoint.route.operations == route.operations;
        table.iter().find(is_same).ok_or(EngineError::Unsupported)
    }

    /// Returns the handler of `call`, after checking the types of the request's fields.
    ///
    /// # Errors
    /// If a field has another type.
    pub fn handler_of(table: &'static [Self], call: &Call<'_>) -> Result<&'static H, EngineError> {
        let endpoint = Self::of(table, call.route)?;
        if !endpoint.route.defers_field_check {
            endpoint.route.fields.check(call.data())?;
        }
        Ok(&endpoint.handler)
    }
}

/// Returns the result of a handler that waits for nothing.
pub fn ready<'a>(result: Result<Reply, EngineError>) -> HandlerFuture<'a> {
    Box::pin(std::future::ready(result))
}

/// Item of an endpoint table.
pub trait HasRoute: 'static {
    /// Returns the route.
    fn route(&self) -> &Route;
}

impl HasRoute for Route {
    fn route(&self) -> &Route {
        self
    }
}

impl<H: 'static, X: 'static> HasRoute for EndpointOf<H, X> {
    fn route(&self) -> &Route {
        &self.route
    }
}

/// Reason why no endpoint matches.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RouteError {
    /// No pattern matches the path.
    Path,
    /// A pattern matches, but not for this operation.
    Operation,
}

/// Returns the first endpoint of a table that matches `path` and supports `operation`.
///
/// # Errors
/// Reports whether the path or the operation did not match.
pub fn find_endpoint<'p, E: HasRoute>(
    table: &'static [E],
    operation: Operation,
    path: &'p str,
) -> Result<(&'static E, Captures<'p>), RouteError> {
    let mut reason = RouteError::Path;
    for endpoint in table {
        let Some(captures) = match_pattern(endpoint.route().pattern, path) else { continue };
        if endpoint.route().supports(operation) {
            return Ok((endpoint, captures));
        }
        reason = RouteError::Operation;
    }
    Err(reason)
}

/// Returns the routes of a table.
pub fn routes<E: HasRoute>(table: &'static [E]) -> Vec<&'static Route> {
    table.iter().map(HasRoute::route).collect()
}
