//! System API: areas of the API that belong to the core, each with a table of endpoints, like an engine.
//!
//! Not here: the areas (`core::api`), who may call them (`core::pipeline`).

use super::{
    Call, Captures, EndpointOf, EndpointTable, EngineError, HandlerFuture, Operation, Reply, Route, RouteError, RowAccess, find_endpoint,
    ready, routes,
};
use coffer_barrier::Txn;

/// Handler of an area `A`. It accesses the complete transaction, where an engine accesses its mount.
///
/// A handler may run more than once, like an engine's. A handler that acts on the cluster itself (steps down, removes a peer, enables
/// replication) writes nothing through the transaction, so it runs once.
#[derive(Debug)]
pub enum SystemHandler<A: 'static> {
    /// Handler that waits for nothing.
    SyncHandler(fn(&A, &Call<'_>, &mut Txn) -> Result<Reply, EngineError>),
    /// Handler that waits.
    AsyncHandler(for<'a> fn(&'a A, &'a Call<'a>, &'a mut Txn) -> HandlerFuture<'a>),
}

/// Endpoint of an area `A`.
pub type SystemEndpoint<A> = EndpointOf<SystemHandler<A>, fn(&A, &Call<'_>, &mut Txn) -> Result<bool, EngineError>>;

/// All rows of the cluster: for the core's own endpoints.
#[derive(Debug)]
pub struct AllRows;

impl RowAccess for AllRows {
    type Rows<'v> = Txn;
}

/// A part of the API that belongs to the core itself.
pub trait SystemApi: Sized + Send + Sync + 'static {
    /// Endpoints, with patterns below the mount (`sys/`, `auth/token/`). The endpoints never change; their required access may.
    fn endpoints(&self) -> &'static [SystemEndpoint<Self>];
    /// See [`EndpointTable::has_case_insensitive_names`].
    fn has_case_insensitive_names(&self) -> bool {
        false
    }
}

impl<A: SystemApi> EndpointTable<AllRows> for A {
    fn find<'p>(&self, operation: Operation, path: &'p str) -> Result<(&'static Route, Captures<'p>), RouteError> {
        find_endpoint(self.endpoints(), operation, path).map(|(endpoint, captures)| (&endpoint.route, captures))
    }

    fn routes(&self) -> Vec<&'static Route> {
        routes(self.endpoints())
    }

    fn has_case_insensitive_names(&self) -> bool {
        SystemApi::has_case_insensitive_names(self)
    }

    fn exists(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Option<bool>, EngineError> {
        let exists = SystemEndpoint::of(self.endpoints(), call.route)?.exists;
        exists.map(|exists| exists(self, call, txn)).transpose()
    }

    fn handle<'a>(&'a self, call: &'a Call<'a>, txn: &'a mut Txn) -> HandlerFuture<'a> {
        match SystemEndpoint::handler_of(self.endpoints(), call) {
            Err(error) => ready(Err(error)),
            Ok(SystemHandler::SyncHandler(handler)) => ready(handler(self, call, txn)),
            Ok(SystemHandler::AsyncHandler(handler)) => handler(self, call, txn),
        }
    }
}

/// Area of the core without its type, as [`Backend`](super::Backend) is for engines.
pub trait SystemBackend: EndpointTable<AllRows> {}

impl<A: EndpointTable<AllRows>> SystemBackend for A {}
