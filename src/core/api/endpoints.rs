//! Endpoints of the core, by mount: `sys/`, `auth/token/` and `identity/`. Routing, path help and the API description use this table.

use std::fmt;
use std::sync::Arc;

use super::ExplanationsApi;
use super::SpecsApi;
use crate::base::SystemBackend;
use crate::mounts::MountBackend;
use coffer_sdk::{Captures, Operation, Route, RouteError};

/// Areas of the API that belong to the core.
pub struct CoreEndpoints {
    system: Vec<Arc<dyn SystemBackend>>,
    token: Vec<Arc<dyn SystemBackend>>,
    identity: Vec<Arc<dyn SystemBackend>>,
    /// Node-local endpoints below `sys/`, which `http` serves.
    node_routes: Vec<&'static Route>,
}

impl fmt::Debug for CoreEndpoints {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CoreEndpoints")
    }
}

impl CoreEndpoints {
    /// Creates the table. Adds the endpoints that describe the API and explain its decisions, which need the table itself.
    pub fn new(
        mut system: Vec<Arc<dyn SystemBackend>>,
        token: Vec<Arc<dyn SystemBackend>>,
        identity: Vec<Arc<dyn SystemBackend>>,
        node_routes: Vec<&'static Route>,
        mut explanations: ExplanationsApi,
    ) -> Arc<Self> {
        Arc::new_cyclic(|endpoints| {
            let (mounts, policies) = (explanations.mounts.clone(), explanations.policies.clone());
            explanations.endpoints = endpoints.clone();
            system.push(Arc::new(SpecsApi { mounts, policies, endpoints: endpoints.clone() }));
            system.push(Arc::new(explanations));
            Self { system, token, identity, node_routes }
        })
    }

    /// Returns the areas of a mount; none for an engine.
    pub(super) fn areas(&self, backend: &MountBackend) -> &[Arc<dyn SystemBackend>] {
        match backend {
            MountBackend::Engine(..) => &[],
            MountBackend::System => &self.system,
            MountBackend::Token => &self.token,
            MountBackend::Identity => &self.identity,
        }
    }

    /// Returns the first endpoint that matches `path` below the mount and supports `operation`, and its area.
    ///
    /// # Errors
    /// Reports whether the path or the operation did not match.
    pub fn find<'p>(
        &self,
        backend: &MountBackend,
        operation: Operation,
        path: &'p str,
    ) -> Result<(&dyn SystemBackend, &'static Route, Captures<'p>), RouteError> {
        let mut reason = RouteError::Path;
        for area in self.areas(backend) {
            match area.find(operation, path) {
                Ok((route, captures)) => return Ok((area.as_ref(), route, captures)),
                Err(RouteError::Operation) => reason = RouteError::Operation,
                Err(RouteError::Path) => {}
            }
        }
        Err(reason)
    }

    /// Returns all routes of a mount.
    pub fn routes(&self, backend: &MountBackend) -> Vec<&'static Route> {
        let mut routes = match backend {
            MountBackend::Engine(_, engine) => engine.routes(),
            core => self.areas(core).iter().flat_map(|area| area.routes()).collect(),
        };
        if matches!(backend, MountBackend::System) {
            routes.extend(&self.node_routes);
        }
        routes
    }

    /// Returns all routes at `identity/`.
    pub fn identity_routes(&self) -> Vec<&'static Route> {
        self.routes(&MountBackend::Identity)
    }
}
