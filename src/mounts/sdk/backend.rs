//! Endpoint tables without the types of their handlers: the core serves requests through them.
//!
//! Not here: the declaration of endpoints (`endpoint`), what a handler may do (`Engine`).

use std::sync::Arc;

use super::endpoint::{find_endpoint, ready, routes};
use super::root_rotation::{EngineHandler, handle_config, handle_rotation};
use super::{Call, Captures, EndpointOf, Engine, EngineError, HandlerFuture, Operation, Reply, Rotation, Route, RouteError, Storage};

/// Handler of an engine `E`. May run more than once for one request, so its only effect is what it writes to the `Storage`.
#[derive(Debug)]
pub enum Handler<E: 'static> {
    /// Handler that waits for nothing.
    SyncHandler(fn(&E, &Call<'_>, &mut Storage<'_>) -> Result<Reply, EngineError>),
    /// Handler that waits, for example for a slow hash: `AsyncHandler(|engine, call, storage| Box::pin(login(call, storage)))`.
    AsyncHandler(for<'a, 'v> fn(&'a E, &'a Call<'a>, &'a mut Storage<'v>) -> HandlerFuture<'a>),
}

/// Endpoint of an engine `E`.
pub type Endpoint<E> = EndpointOf<Handler<E>, fn(&E, &Call<'_>, &mut Storage<'_>) -> Result<bool, EngineError>>;

/// Rows that the handlers of a table may access.
pub trait RowAccess: 'static {
    /// Type of the handlers' last parameter.
    type Rows<'v>;
}

/// The rows of one mount: for engines.
#[derive(Debug)]
pub struct MountRows;

impl RowAccess for MountRows {
    type Rows<'v> = Storage<'v>;
}

/// Endpoint table with its handlers.
pub trait EndpointTable<R: RowAccess>: Send + Sync + 'static {
    /// Returns the first endpoint that matches `path` and supports `operation`.
    ///
    /// # Errors
    /// Reports whether the path or the operation did not match.
    fn find<'p>(&self, operation: Operation, path: &'p str) -> Result<(&'static Route, Captures<'p>), RouteError>;
    /// Returns the routes of all endpoints.
    fn routes(&self) -> Vec<&'static Route>;
    /// Reports whether names in paths are case-insensitive: policies are then checked for the lower-case path too.
    fn has_case_insensitive_names(&self) -> bool;
    /// Existence check: reports whether the object that `call` names exists. `None` without a check; the operation then counts as an
    /// update.
    ///
    /// # Errors
    /// As [`EndpointTable::handle`].
    fn exists(&self, call: &Call<'_>, rows: &mut R::Rows<'_>) -> Result<Option<bool>, EngineError>;
    /// Handles one request.
    fn handle<'a>(&'a self, call: &'a Call<'a>, rows: &'a mut R::Rows<'_>) -> HandlerFuture<'a>;
}

/// Engine of one mount with its endpoint table.
pub trait Backend: EndpointTable<MountRows> {
    /// Returns the engine, for work other than requests.
    fn engine(&self) -> &dyn Engine;
}

/// Creates the backend of one mount.
pub fn open<E: Engine>(engine: E, table: &'static [Endpoint<E>]) -> Arc<dyn Backend> {
    Arc::new(BackendInstance { engine, table })
}

struct BackendInstance<E: 'static> {
    engine: E,
    table: &'static [Endpoint<E>],
}

impl<E: Engine> Backend for BackendInstance<E> {
    fn engine(&self) -> &dyn Engine {
        &self.engine
    }
}

impl<E: Engine> EndpointTable<MountRows> for BackendInstance<E> {
    fn find<'p>(&self, operation: Operation, path: &'p str) -> Result<(&'static Route, Captures<'p>), RouteError> {
        find_endpoint(self.table, operation, path).map(|(endpoint, captures)| (&endpoint.route, captures))
    }

    fn routes(&self) -> Vec<&'static Route> {
        routes(self.table)
    }

    fn has_case_insensitive_names(&self) -> bool {
        self.engine.has_case_insensitive_names()
    }

    fn exists(&self, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Option<bool>, EngineError> {
        let exists = Endpoint::of(self.table, call.route)?.exists;
        exists.map(|exists| exists(&self.engine, call, storage)).transpose()
    }

    fn handle<'a>(&'a self, call: &'a Call<'a>, storage: &'a mut Storage<'_>) -> HandlerFuture<'a> {
        match self.engine.root_credential() {
            Some(credential) if credential.config_pattern() == call.route.pattern => {
                Box::pin(handle_config(credential, self, call, storage))
            }
            Some(credential) if call.route.rotation == Some(Rotation::Root) => Box::pin(handle_rotation(credential, self, call, storage)),
            _ => self.run(call, storage),
        }
    }
}

impl<E: Engine> EngineHandler for BackendInstance<E> {
    fn run<'a>(&'a self, call: &'a Call<'a>, storage: &'a mut Storage<'_>) -> HandlerFuture<'a> {
        match Endpoint::handler_of(self.table, call) {
            Err(error) => ready(Err(error)),
            Ok(Handler::SyncHandler(handler)) => ready(handler(&self.engine, call, storage)),
            Ok(Handler::AsyncHandler(handler)) => handler(&self.engine, call, storage),
        }
    }
}
