//! Routing: finds the mount and the endpoint of a request.
//!
//! An unknown path is rejected only after authorization: unauthorized clients must not learn which mounts exist.

use std::borrow::Cow;
use std::sync::Arc;

use serde_json::Value;

use super::Preparer;
use super::context::RequestContext;
use super::namespace::{check_chroot, check_lock};
use super::path_rules::is_in_namespaces;
use crate::base::{NodeContext, Placement, RequestError, SystemBackend, enterprise, keys, portable};
use crate::mounts::{MountBackend, MountTableError, MountedEngine, MountedPlugin};
use coffer_barrier::{Storage, Txn};
use coffer_sdk::{
    Access, Backend, Call, Caller, Captures, EngineError, EngineKind, FieldData, LoginRules, Mount, MountClass, Operation, PAGE_FIELDS,
    Permissions, Request, Route, RouteError, WriteScope, field_warnings, reject_misspelt_restrictions, reject_unknown_fields,
    replace_nulls,
};
use coffer_types::{Namespace, Scope};

/// Handler of a request.
#[derive(Clone)]
pub enum TargetHandler<'c> {
    /// A mounted engine.
    Engine(&'static EngineKind, Arc<dyn Backend>),
    /// A part of the core.
    System(&'c dyn SystemBackend),
}

/// A matching endpoint.
#[derive(Clone)]
pub struct RouteTarget<'c> {
    pub mounted: Arc<MountedEngine>,
    /// The path below the mount.
    pub path: &'c str,
    pub handler: TargetHandler<'c>,
    pub route: &'static Route,
    pub captures: Captures<'c>,
    /// The request without its undeclared fields, if it has any.
    for_handler: Option<Box<Request>>,
}

impl<'c> RouteTarget<'c> {
    /// Reports whether the endpoint is a login, or a step of one.
    pub fn is_login(&self) -> bool {
        self.mounted.class == MountClass::Auth && self.route.access == Access::Unauthenticated
    }

    /// Returns the built-in auth method, if the endpoint checks credentials.
    fn login_method(&self) -> Option<&'static EngineKind> {
        let TargetHandler::Engine(kind, _) = &self.handler else { return None };
        (self.route.access == Access::Unauthenticated && self.route.pattern.starts_with("login")).then_some(*kind)
    }

    /// Returns the login rules of the endpoint; `None` if it is not a login.
    pub fn login(&self) -> Option<&'static LoginRules> {
        self.login_method()?.login.as_ref()
    }

    /// Returns the role of a login; `None` for other requests.
    pub fn login_role(&self, data: &FieldData, txn: &mut Txn) -> Result<Option<String>, EngineError> {
        let Some(kind) = self.login_method() else { return Ok(None) };
        let Some(role) = kind.login_role else { return Ok(None) };
        let mount = &self.mounted.mount;
        role(data, &mut txn.storage(&mount.id, mount.scope, kind.local))
    }

    /// Returns the response field with the accessor: see [`EngineKind::accessor_field`].
    pub fn accessor_field(&self) -> Option<&'static str> {
        if let TargetHandler::Engine(kind, _) = &self.handler { kind.accessor_field } else { None }
    }

    /// Returns all endpoints with the same pattern.
    pub fn siblings(&self) -> Vec<&'static Route> {
        let routes = match &self.handler {
            TargetHandler::Engine(_, engine) => engine.routes(),
            TargetHandler::System(api) => api.routes(),
        };
        routes.into_iter().filter(|route| route.pattern == self.route.pattern).collect()
    }

    /// Returns warnings about the fields of a request.
    pub fn warnings(&self, request: &Request) -> Vec<String> {
        if request.snapshot.is_some() {
            // The fields include the id of the snapshot.
            return Vec::new();
        }
        let mut sent = Cow::Borrowed(&request.data.0);
        if self.is_paged_by_core(request.operation) {
            sent.to_mut().retain(|name, _| PAGE_FIELDS.iter().all(|field| field.name != name));
        }
        field_warnings(self.route.fields, &self.captures, &sent)
    }

    /// Reports whether the request is a listing whose endpoint doesn't select pages itself.
    pub fn is_paged_by_core(&self, operation: Operation) -> bool {
        operation == Operation::List && self.route.fields.declared().all(|field| field.name != "after")
    }

    /// Rejects unknown fields, if the endpoint doesn't only warn of them.
    pub fn check_fields(&self, request: &Request) -> Result<(), EngineError> {
        if self.route.writes == WriteScope::Cluster || self.route.rejects_unknown_fields {
            reject_unknown_fields(self.route.fields, &self.captures, &request.data.0)
        } else if request.operation.is_write() {
            reject_misspelt_restrictions(self.route.fields, &self.captures, &request.data.0)
        } else {
            Ok(())
        }
    }

    /// Returns `sent` as the handler receives it.
    pub fn handler_request<'a>(&'a self, sent: &'a Request) -> &'a Request {
        self.for_handler.as_deref().unwrap_or(sent)
    }

    /// Creates the call of the endpoint.
    pub fn call<'a>(
        &'a self,
        ctx: RequestContext<'a>,
        caller: &'a Caller,
        permissions: &'a dyn Permissions,
        operation: Operation,
    ) -> Call<'a>
    where
        'c: 'a,
    {
        Call {
            request: self.handler_request(ctx.request),
            operation,
            path: self.path,
            route: self.route,
            captures: self.captures,
            caller,
            permissions,
            mount: &self.mounted.mount,
            now: ctx.now,
        }
    }
}

/// Returns the storage of an engine for a request. A cubbyhole has the scope of its token.
pub fn engine_storage<'t>(context: &NodeContext, txn: &'t mut Txn, mount: &'t Mount, kind: &EngineKind, caller: &Caller) -> Storage<'t> {
    let scope = match &caller.token_key {
        Some(key) if mount.id.as_str() == keys::CUBBYHOLE_ID => portable::scope_of(key),
        _ => mount.scope,
    };
    let placement = if kind.local.is_empty() { Placement::Local } else { context.placement(txn, mount) };
    txn.storage(&mount.id, scope, kind.local).with_placement(placement).for_lease(kind.has_lease_rows && placement == Placement::Portable)
}

/// Result of routing.
pub struct RoutedRequest<'c> {
    pub namespace: Arc<Namespace>,
    pub mounted: Option<Arc<MountedEngine>>,
    target: Result<RouteTarget<'c>, NotFound>,
}

/// Reason why a path has no handler.
enum NotFound {
    NoMount(String),
    NoRoute(RouteError),
    /// An endpoint of Vault Enterprise, with the explanation.
    MissingFeature(String),
}

impl NotFound {
    fn in_mount(mounted: &MountedEngine, path: &str, error: RouteError) -> Self {
        match (error, enterprise::explain_missing_endpoint(&mounted.row.kind, path)) {
            (RouteError::Path, Some(explanation)) => Self::MissingFeature(explanation),
            (error, _) => Self::NoRoute(error),
        }
    }

    fn error(&self) -> RequestError {
        match self {
            Self::NoMount(path) => RequestError::NoRoute(format!("no handler for route \"{path}\". route entry not found.")),
            Self::NoRoute(RouteError::Path) => EngineError::NotFound("unsupported path".to_owned()).into(),
            Self::NoRoute(RouteError::Operation) => EngineError::Unsupported.into(),
            Self::MissingFeature(explanation) => RequestError::NoRoute(format!("unsupported path. {explanation}")),
        }
    }
}

impl<'c> RoutedRequest<'c> {
    /// Returns the endpoint. Call this only after authorization.
    pub fn target(&self) -> Result<&RouteTarget<'c>, RequestError> {
        self.target.as_ref().map_err(NotFound::error)
    }

    /// As [`Self::target`].
    pub fn into_target(self) -> Result<RouteTarget<'c>, RequestError> {
        self.target.map_err(|not_found| not_found.error())
    }

    /// Returns the endpoint, if there is one.
    pub fn known_target(&self) -> Option<&RouteTarget<'c>> {
        self.target.as_ref().ok()
    }

    pub fn plugin(&self) -> Option<&Arc<MountedPlugin>> {
        self.mounted.as_ref()?.plugin.as_ref()
    }

    pub fn route(&self) -> Option<&'static Route> {
        self.known_target().map(|target| target.route)
    }

    /// The path in lower case, without blanks around names. `None` if names in it are case-sensitive.
    pub fn lower_case_path(&self) -> Option<String> {
        let target = self.known_target()?;
        let is_case_insensitive = match &target.handler {
            TargetHandler::Engine(_, engine) => engine.has_case_insensitive_names(),
            TargetHandler::System(api) => api.has_case_insensitive_names(),
        };
        is_case_insensitive.then(|| target.mounted.lower_case_path(target.path))
    }

    /// Returns the required access. An unknown path needs a token.
    pub fn access(&self) -> Access {
        self.route().map_or(Access::Policy, |route| route.access)
    }

    /// Returns the scope of the mount's rows.
    pub fn scope(&self) -> Scope {
        self.mounted.as_ref().map_or(Scope::Shared, |mounted| mounted.mount.scope)
    }
}

impl Preparer {
    /// Replaces `null` in the fields of a write before the policy is checked, so that it judges the values that the handler reads.
    pub fn replace_nulls(&self, request: &mut Request) {
        if !request.data.0.values().any(Value::is_null) {
            return;
        }
        let Ok(target) = self.route(request).and_then(RoutedRequest::into_target) else { return };
        let route = target.route;
        let is_readable = target.siblings().iter().any(|route| route.supports(Operation::Read));
        replace_nulls(route, request.operation, is_readable, &mut request.data);
    }

    /// Returns the mount and the endpoint of a request.
    ///
    /// # Errors
    /// If this node has no router, because it is sealed or a standby, or if the API of the namespace is locked.
    pub fn route<'c>(&'c self, request: &'c Request) -> Result<RoutedRequest<'c>, RequestError> {
        let router = self.mounts.router().map_err(|error| match error {
            MountTableError::Sealed(_) => RequestError::Sealed,
            MountTableError::NotActive => RequestError::NoActive,
            MountTableError::Barrier(error) => RequestError::from(EngineError::Barrier(error)),
        })?;
        let namespaces = self.context.namespaces()?;
        let path = request.path.as_str();
        let namespace = namespaces.of_path(path).clone();
        check_chroot(request, &namespace)?;
        if let Err(error) = check_lock(&namespaces, &namespace, path) {
            // Other tenants get the response for a missing namespace.
            let target = Err(NotFound::NoMount(path.to_owned()));
            return if self.is_of_other_tenant(request, &namespaces) {
                Ok(RoutedRequest { namespace, mounted: None, target })
            } else {
                Err(error)
            };
        }
        let path = namespace.relative(path);
        // A header that names a missing namespace isn't the beginning of a path.
        let is_known = namespace.path.len() >= request.namespace.len();
        let find_mount = || match router.find(&namespace.id, path) {
            Some((mounted, path)) => Some((mounted.clone(), path)),
            None => self.mounts.built_in_at(&namespace, path),
        };
        let Some((mounted, below)) = is_known.then(find_mount).flatten() else {
            let target = Err(NotFound::NoMount(path.to_owned()));
            return Ok(RoutedRequest { namespace, mounted: None, target });
        };
        if !namespace.is_root() && !is_in_namespaces(request.operation, path) {
            let target = Err(NotFound::in_mount(&mounted, below, RouteError::Path));
            return Ok(RoutedRequest { namespace, mounted: Some(mounted), target });
        }
        let path = below;
        let endpoint = match &mounted.opened {
            MountBackend::Engine(kind, engine) => {
                let endpoint = find_for_help(request.operation, |operation| engine.find(operation, path));
                endpoint.map(|(route, captures)| (TargetHandler::Engine(kind, engine.clone()), route, captures))
            }
            core => find_for_help(request.operation, |operation| self.endpoints.find(core, operation, path))
                .map(|(api, route, captures)| (TargetHandler::System(api), route, captures)),
        };
        let target = endpoint
            .map(|(handler, route, captures)| {
                let for_handler = route.without_undeclared_fields(request).map(Box::new);
                RouteTarget { mounted: mounted.clone(), path, handler, route, captures, for_handler }
            })
            .map_err(|error| NotFound::in_mount(&mounted, path, error));
        Ok(RoutedRequest { namespace, mounted: Some(mounted), target })
    }
}

/// Calls `find` for `operation`. Help matches a path with any operation.
fn find_for_help<T>(operation: Operation, find: impl Fn(Operation) -> Result<T, RouteError>) -> Result<T, RouteError> {
    if operation != Operation::Help {
        return find(operation);
    }
    const ALL: [Operation; 5] = [Operation::Read, Operation::List, Operation::Update, Operation::Delete, Operation::Patch];
    ALL.into_iter().find_map(|operation| find(operation).ok()).ok_or(RouteError::Path)
}
