//! `sys/internal/specs/openapi`: describes the API as an OpenAPI document, from the endpoint tables of the mounts that the caller may use.
//!
//! Not here: the description of a table (`sdk::openapi`).

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::join_all;
use serde_json::Value;
use tokio::time::timeout;

use super::CoreEndpoints;
use crate::access::policy::PolicyStore;
use crate::base::SystemHandler::AsyncHandler;
use crate::base::{SystemApi, SystemEndpoint};
use crate::mounts::{MountBackend, MountTable, MountedEngine};
use coffer_barrier::Txn;
use coffer_sdk::Operation::{Read, Update};
use coffer_sdk::openapi::{Document, RouteBase};
use coffer_sdk::{Access, Body, Call, EngineError, Field, FieldType, Fields, HandlerFuture, MountClass, RawBody, WriteScope};
use coffer_types::is_in_namespaces;
use coffer_types::limits::DESCRIBED_MOUNTS_MAX;

const PLUGIN_TIMEOUT: Duration = Duration::from_secs(5);

/// `sys/internal/specs`.
pub struct SpecsApi {
    /// Mounts to describe.
    pub mounts: Arc<MountTable>,
    /// Decides which mounts the caller may list.
    pub policies: Arc<PolicyStore>,
    /// Endpoints of the core, which include this API.
    pub endpoints: Weak<CoreEndpoints>,
}

type Endpoint = SystemEndpoint<SpecsApi>;

const OPTIONS: Fields = Fields::Typed(&[&[
    Field::new("generic_mount_paths", FieldType::Flag, "Whether mount paths are described as path parameters, for generated clients.")
        .with_default("false"),
    Field::new("context", FieldType::Text, "Ignored: accepted for compatibility."),
]]);

const HELP: &str = "Returns an OpenAPI 3 document of the endpoints that the caller may use.";

static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new("internal/specs/openapi", &[Read], HELP, AsyncHandler(describe))
        .fields(OPTIONS)
        .access(Access::Unauthenticated)
        .id("internal-generate-open-api-document"),
    Endpoint::new("internal/specs/openapi", &[Update], HELP, AsyncHandler(describe))
        .fields(OPTIONS)
        .access(Access::Unauthenticated)
        .writes(WriteScope::Nothing)
        .id("internal-generate-open-api-document-with-parameters"),
];

impl SystemApi for SpecsApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

fn describe<'a>(api: &'a SpecsApi, call: &'a Call<'a>, _: &'a mut Txn) -> HandlerFuture<'a> {
    Box::pin(async move {
        let is_generic = call.data().flag("generic_mount_paths")?.unwrap_or(false);
        let bytes = serde_json::to_vec(&api.document(call, is_generic).await?).expect("JSON can be written");
        Ok(Body::Raw(RawBody { content_type: "application/json", bytes: bytes.into(), is_missing: false }).into())
    })
}

impl SpecsApi {
    /// Returns one more than are described, if there are more.
    fn visible_mounts(&self, call: &Call<'_>) -> Result<Vec<Arc<MountedEngine>>, EngineError> {
        let acl = self.policies.acl_for_caller(call.caller)?;
        let router = self.mounts.router().map_err(|error| EngineError::Internal(error.to_string()))?;
        let namespace = &call.mount.namespace;
        let mounts = self.mounts.built_ins_of(namespace).map(Arc::new).chain(router.in_namespace(&namespace.id).cloned());
        let visible = mounts.filter(|mounted| !call.caller.policies.is_empty() && acl.reaches(&mounted.mount.path));
        Ok(visible.take(DESCRIBED_MOUNTS_MAX + 1).collect())
    }

    async fn document(&self, call: &Call<'_>, is_generic: bool) -> Result<Value, EngineError> {
        let mut mounts = self.visible_mounts(call)?;
        let mut is_partial = mounts.len() > DESCRIBED_MOUNTS_MAX;
        mounts.truncate(DESCRIBED_MOUNTS_MAX);
        let (plugins, built_in): (Vec<_>, Vec<_>) = mounts.into_iter().partition(|mounted| mounted.plugin.is_some());
        if !plugins.is_empty() {
            self.mounts.plugins().check_active()?;
        }
        let descriptions = join_all(plugins.iter().map(|mounted| timeout(PLUGIN_TIMEOUT, self.mounts.plugins().describe(mounted)))).await;

        let endpoints = self.endpoints.upgrade().ok_or_else(|| EngineError::Internal("the core has stopped".to_owned()))?;
        let mut document = Document::default();
        for mounted in &built_in {
            let mut routes = endpoints.routes(&mounted.opened);
            routes
                .retain(|route| call.mount.namespace.is_root() || is_in_namespaces(&[mounted.mount.local_path(), route.pattern].concat()));
            document.add(&route_base(mounted, is_generic), &routes);
        }
        for (mounted, description) in plugins.iter().zip(descriptions) {
            match description {
                Ok(Some(description)) => document.merge(&route_base(mounted, is_generic), &description),
                _ => is_partial = true,
            }
        }
        Ok(document.finish(if is_partial { " The document omits further mounts." } else { "" }))
    }
}

/// Returns the base path of a mount's routes. If `is_generic`, the path of a movable mount is a parameter.
pub fn route_base(mounted: &MountedEngine, is_generic: bool) -> RouteBase {
    if matches!(mounted.opened, MountBackend::System) {
        return RouteBase::system();
    }
    let path = mounted.mount.local_path();
    let below = path.strip_prefix("auth/").unwrap_or(path).trim_end_matches('/');
    let tag = if mounted.class == MountClass::Auth { "auth" } else { "secrets" };
    let is_movable = mounted.engine().is_some_and(|(kind, _)| kind.mountable);
    let mount = (is_generic && is_movable).then(|| {
        let name = below.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
        (format!("{name}_mount_path"), below.to_owned())
    });
    let prefix = match &mount {
        Some((name, _)) => format!("/{}{{{name}}}/", if mounted.class == MountClass::Auth { "auth/" } else { "" }),
        None => format!("/{path}"),
    };
    RouteBase { prefix, kind: mounted.row.kind.clone(), tag, mount }
}
