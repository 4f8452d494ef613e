//! `sys/internal/ui/`: lists the mounts that the caller may use. The command line calls it before every KV request.
//!
//! These endpoints need no policy: the token determines which mounts they return. A mount that the caller may not use gets the response of a
//! missing one.

use std::sync::Arc;

use serde_json::{Map, Value, json};

use super::mount_view;
use super::mounts::shown_path;
use crate::access::policy::{Acl, PolicyStore};
use crate::base::SystemHandler::SyncHandler;
use crate::base::{SystemApi, SystemEndpoint, SystemHandler};
use crate::mounts::{MountTable, MountedEngine};
use coffer_sdk::{Access, Call, CatchUp, EngineError, Fields, MountClass, Operation, ReadScope, Reply};

/// `sys/internal/ui/`.
pub struct InternalUiApi {
    /// Mounts to list.
    pub mounts: Arc<MountTable>,
    /// Decides which mounts the caller may use.
    pub policies: Arc<PolicyStore>,
}

type Endpoint = SystemEndpoint<InternalUiApi>;

const fn open_read(pattern: &'static str, help: &'static str, handler: SystemHandler<InternalUiApi>) -> Endpoint {
    Endpoint::new(pattern, &[Operation::Read], help, handler)
        .fields(Fields::Any)
        .access(Access::Unauthenticated)
        .catch_up(CatchUp::AfterError)
}

const NO_MESSAGES: &str = "Returns the banners of the web page, of which there are none.";

static ENDPOINTS: &[Endpoint] = &[
    open_read(
        "internal/ui/mounts",
        "Returns the mounts that the caller may use, by class and path.",
        SyncHandler(|api, call, _| api.list(call)),
    )
    .reads(ReadScope::StoredRows)
    .id("internal-ui-list-enabled-visible-mounts"),
    open_read(
        "internal/ui/mounts/*path",
        "Returns the mount that serves a path, if the caller may use it.",
        SyncHandler(|api, call, _| api.preflight(call)),
    )
    .reads(ReadScope::StoredRows)
    .hides_token()
    .id("internal-ui-read-mount-information"),
    open_read(
        "internal/ui/namespaces",
        "Returns the namespaces below the current one that the caller may use.",
        SyncHandler(|api, call, _| api.namespaces(call)),
    )
    .id("internal-ui-list-namespaces"),
    open_read("internal/ui/authenticated-messages", NO_MESSAGES, SyncHandler(|_, _, _| Ok(Reply::json(json!({}))))),
    open_read("internal/ui/unauthenticated-messages", NO_MESSAGES, SyncHandler(|_, _, _| Ok(Reply::json(json!({}))))),
];

impl SystemApi for InternalUiApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

impl InternalUiApi {
    fn list(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        let router = self.mounts.router().map_err(|error| EngineError::Internal(error.to_string()))?;
        let has_token = call.caller.has_token();
        let acl = self.policies.acl_for_caller(call.caller)?;
        let (mut secret, mut auth) = (Map::new(), Map::new());
        let namespace = &call.mount.namespace;
        let built_in = self.mounts.built_ins_of(namespace).map(Arc::new);
        for mounted in router.in_namespace(&namespace.id).cloned().chain(built_in) {
            let details = if has_token && may_use(&acl, &mounted) {
                mount_view::info(&mounted)
            } else if mounted.row.config.listing_visibility == "unauth" {
                let row = &mounted.row;
                coffer_types::object(json!({ "type": row.kind, "description": row.description, "options": row.options }))
            } else {
                continue;
            };
            let of_class = if mounted.class == MountClass::Secret { &mut secret } else { &mut auth };
            of_class.insert(shown_path(&mounted).to_owned(), Value::Object(details));
        }
        Ok(Reply::json(json!({ "secret": secret, "auth": auth })))
    }

    /// A caller without a token gets the response for one without permissions.
    fn namespaces(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        if call.caller.policies.is_empty() {
            return Err(EngineError::Denied);
        }
        let (acl, namespaces, own) = (self.policies.acl_for_caller(call.caller)?, self.mounts.namespaces()?, &call.mount.namespace);
        if !own.is_root() && call.caller.namespace != own.id && !acl.reaches(&own.path) {
            return Err(EngineError::Denied);
        }
        let children = namespaces.below(&own.path).map(|entry| &entry.namespace).filter(|child| own.is_parent_of(child));
        let keys: Vec<&str> = children.filter(|child| acl.reaches(&child.path)).map(|child| own.relative(&child.path)).collect();
        Ok(Reply::json(if keys.is_empty() { json!({}) } else { json!({ "keys": keys }) }))
    }

    fn preflight(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        let path = call.captures.get("path");
        let denied = || {
            EngineError::Forbidden(format!(
                "preflight capability check returned 403, please ensure client's policies grant access to path \"{}/\"",
                path.trim_end_matches('/')
            ))
        };
        // A caller without rights in the namespace gets the response for a missing one, so that names can't be probed.
        let acl = self.policies.acl_for_caller(call.caller)?;
        let is_own = call.caller.namespace == call.mount.namespace.id;
        if call.caller.policies.is_empty() || !(is_own || acl.reaches(&call.mount.namespace.path)) {
            return Err(EngineError::Denied);
        }
        let router = self.mounts.router().map_err(|error| EngineError::Internal(error.to_string()))?;
        // The path may begin with namespaces below that of the request.
        let (own, namespaces) = (&call.mount.namespace, self.mounts.namespaces()?);
        let complete = [own.path.as_str(), path].concat();
        let namespace = namespaces.of_path(&complete);
        let path = namespace.relative(&complete);
        let built_in = || self.mounts.built_in_at(namespace, path).map(|(mounted, _)| mounted);
        let mounted = router.find(&namespace.id, path).map(|(mounted, _)| mounted.clone()).or_else(built_in).ok_or_else(denied)?;
        if !may_use(&acl, &mounted) {
            return Err(denied());
        }
        let mut details = with_path(&mounted);
        details["path"] = format!("{}{}", own.relative(&namespace.path), details["path"].as_str().unwrap_or_default()).into();
        Ok(Reply::data(details))
    }
}

/// A rule for the path without its slash counts too, because it applies to the listing of the mount.
fn may_use(acl: &Acl, mounted: &MountedEngine) -> bool {
    acl.reaches(&mounted.mount.path) || acl.capabilities(&mounted.mount.path) != ["deny"]
}

fn with_path(mounted: &MountedEngine) -> Map<String, Value> {
    let mut details = mount_view::info(mounted);
    details.insert("path".to_owned(), json!(shown_path(mounted)));
    details
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestCore;
    use coffer_sdk::Operation::{Read, Update};

    #[tokio::test]
    async fn a_rule_for_the_path_of_a_mount_shows_the_mount() {
        let test = TestCore::new(coffer_engines::ALL).await;
        test.call(Update, "sys/mounts/kv", json!({ "type": "kv" })).await.unwrap();
        let token = test.token(&["p"]).await;
        for (path, capability, is_shown) in [("kv", "list", true), ("+", "list", true), ("kv", "deny", false), ("k", "list", false)] {
            let policy = format!("path {path:?} {{ capabilities = [{capability:?}] }}");
            test.call(Update, "sys/policies/acl/p", json!({ "policy": policy })).await.unwrap();
            assert_eq!(test.call_as(&token, Read, "sys/internal/ui/mounts/kv", Value::Null).await.is_ok(), is_shown, "{policy}");
            let mounts = test.call_as(&token, Read, "sys/internal/ui/mounts", Value::Null).await.unwrap().data.unwrap();
            assert_eq!(mounts["secret"].get("kv/").is_some(), is_shown, "{policy}");
        }
    }
}
