//! A plugin in the mount table: routes and cache invalidation. Its requests need a [`CallGuard`](super::CallGuard) instead of a transaction.

use super::PluginMount;
use coffer_sdk::Operation::{self, Delete, List, Patch, Read, Update};
use coffer_sdk::{
    Access, Backend, Call, Captures, EndpointTable, Engine, EngineError, EngineKind, Fields, HandlerFuture, MountClass, MountRows, Route,
    RouteError, Storage, WriteScope, open, ready,
};
use coffer_types::RowKey;

static POLICY: Route = route(Access::Policy);
static SUDO: Route = route(Access::Sudo);
static UNAUTHENTICATED: Route = route(Access::Unauthenticated);

const fn route(access: Access) -> Route {
    let any = Route::new("*path", &[Read, List, Update, Patch, Delete], "Passes the request to the plugin.");
    Route { access, fields: Fields::Any, writes: WriteScope::Dynamic, ..any }
}

/// A plugin can't be opened without its catalog entry.
struct PlaceholderEngine;

impl Engine for PlaceholderEngine {}

impl PluginMount {
    /// Returns the properties that all plugins of a class have.
    pub fn kind(class: MountClass) -> &'static EngineKind {
        static SECRET: EngineKind = EngineKind::new("plugin", MountClass::Secret, |_| open(PlaceholderEngine, &[]));
        static AUTH: EngineKind = EngineKind::new("plugin", MountClass::Auth, |_| open(PlaceholderEngine, &[]));
        if class == MountClass::Auth { &AUTH } else { &SECRET }
    }
}

impl EndpointTable<MountRows> for PluginMount {
    fn find<'p>(&self, _: Operation, path: &'p str) -> Result<(&'static Route, Captures<'p>), RouteError> {
        let route = match self.paths.lock().access(path) {
            Access::Policy => &POLICY,
            Access::Sudo => &SUDO,
            Access::Unauthenticated => &UNAUTHENTICATED,
        };
        Ok((route, Captures::default()))
    }

    fn routes(&self) -> Vec<&'static Route> {
        Vec::new()
    }

    fn has_case_insensitive_names(&self) -> bool {
        false
    }

    fn exists(&self, _: &Call<'_>, _: &mut Storage<'_>) -> Result<Option<bool>, EngineError> {
        Err(EngineError::Unsupported)
    }

    fn handle<'a>(&'a self, _: &'a Call<'a>, _: &'a mut Storage<'_>) -> HandlerFuture<'a> {
        ready(Err(EngineError::Unsupported))
    }
}

impl Backend for PluginMount {
    fn engine(&self) -> &dyn Engine {
        self
    }
}

impl Engine for PluginMount {
    fn invalidate(&self, changed: &[RowKey]) {
        let Some(services) = self.services.lock().upgrade() else { return };
        let mut queue = services.invalidations.lock();
        for (scope, key) in changed.iter().filter_map(|row| Some((row.scope, row.path.split_once('/')?.1))) {
            queue.applied(key);
            // The next instance moves the row to its scope.
            queue.is_lost |= !services.scopes(key).contains(&scope);
        }
        self.has_invalidations.notify_one();
    }
}
