//! The rules that apply to a path before it is routed, and so can't be declared by an endpoint. Pure.

use crate::access::token::id;
use crate::set::dr;
use coffer_sdk::{EngineError, Operation, Request};
use coffer_state_machine::ReplicationRole;
use coffer_types::NamespaceId;

/// Endpoints below `sys/` in the root namespace, with which operators examine and relieve an overloaded cluster.
const OPERATOR_PATHS: [&str; 12] = [
    "audit",
    "ha-status",
    "health/",
    "in-flight-req",
    "loggers",
    "metrics",
    "namespaces/api-lock/",
    "quotas/",
    "replication/",
    "seal",
    "step-down",
    "storage/",
];

const INITIAL_SYNC: &str = "this cluster is becoming a secondary and is receiving its data, try again later";

/// Reports whether `path` has slots of its own.
pub fn is_for_overload(path: &str) -> bool {
    path.strip_prefix("sys/").is_some_and(|path| OPERATOR_PATHS.iter().any(|own| path.starts_with(own)))
}

/// Reports whether a request may scan thousands of rows, whatever the size of its response.
pub fn is_scan(path: &str) -> bool {
    path.contains("sys/history")
}

/// Reports whether operators need `path` while replication is broken. Such requests wait for no other site.
pub fn is_operational(path: &str) -> bool {
    let is_needed =
        ["sys/generate-root", "sys/rekey", "sys/rotate/recovery", "sys/wrapping/lookup"].iter().any(|prefix| path.starts_with(prefix));
    // The sender of diverged writes deletes them after the response.
    let is_management = dr::is_served_when_replaced(path) && !path.ends_with("/divergence/take-over");
    is_needed || is_management
}

/// Reports whether `path` reports or changes the cluster's roles.
pub fn is_of_replication(path: &str) -> bool {
    path.starts_with("sys/replication/")
}

/// Rejects requests that a cluster which serves no clients doesn't need for its own operation.
pub fn check_without_clients(request: &Request, dr_role: &ReplicationRole) -> Result<(), EngineError> {
    let path = request.path.as_str();
    let error = match dr_role.fenced_by() {
        _ if dr_role.is_secondary() => (!dr::is_served(request.operation, path)).then(|| dr::path_disabled(path)),
        Some(by) => (!dr::is_served_when_replaced(path)).then(|| dr::replaced(by)),
        None => (!is_of_replication(path)).then(|| EngineError::Unavailable(INITIAL_SYNC.to_owned())),
    };
    error.map_or(Ok(()), Err)
}

/// Reports whether this is the lookup of a mount that precedes each `kv` command.
pub fn is_mount_preflight(request: &Request) -> bool {
    request.path.as_str().strip_prefix(&request.namespace).is_some_and(|path| path.starts_with("sys/internal/ui/mounts/"))
}

/// Reports whether a locked namespace serves `path`, which is relative to it.
pub fn is_served_when_locked(path: &str) -> bool {
    path.starts_with("sys/namespaces/api-lock/unlock")
}

/// Reports whether `path`, which is relative to its namespace, is about the caller's token.
pub fn is_about_own_token(path: &str) -> bool {
    path.strip_prefix("auth/token/").is_some_and(|action| action.ends_with("-self"))
}

/// Reports whether a namespace other than root has the endpoint at `path`, which is relative to the namespace.
pub fn is_in_namespaces(operation: Operation, path: &str) -> bool {
    // The web interface reads `sys/ha-status` in the root namespace, so the shared list omits it.
    (coffer_types::is_in_namespaces(path) || path == "sys/ha-status") && !(operation.is_write() && path.starts_with("sys/plugins/catalog"))
}

/// Returns the namespace in the suffix of the id that the request names; `None` for requests that name none.
pub fn named_namespace(request: &Request, path: &str) -> Option<NamespaceId> {
    let text = |field: &str| request.data.text(field).ok().flatten().filter(|text| !text.is_empty());
    let own_token = || request.token.as_ref().map(|token| id::namespace(token.expose()));
    match path {
        "auth/token/lookup-self" | "auth/token/renew-self" | "auth/token/revoke-self" => own_token(),
        "auth/token/lookup" | "auth/token/renew" | "auth/token/revoke" | "auth/token/revoke-orphan" => {
            text("token").map(|token| id::namespace(&token)).or_else(own_token)
        }
        "sys/wrapping/lookup" | "sys/wrapping/unwrap" | "sys/wrapping/rewrap" => {
            text("token").map(|token| id::namespace(&token)).or_else(own_token)
        }
        "sys/control-group/request" | "sys/control-group/authorize" | "sys/control-group/deny" => {
            text("accessor").map(|accessor| NamespaceId::in_suffix(&accessor))
        }
        _ => {
            let action = path.strip_prefix("sys/leases/").or_else(|| path.strip_prefix("sys/"))?;
            let (action, lease) = action.split_once('/').unwrap_or((action, ""));
            let lease = match action {
                "lookup" if request.operation == Operation::List => return None,
                "lookup" | "renew" | "revoke" if lease.is_empty() => text("lease_id")?,
                "renew" | "revoke" => lease.to_owned(),
                _ => return None,
            };
            Some(NamespaceId::in_suffix(lease.rsplit('/').next().unwrap_or_default()))
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::bare_request;
    use coffer_sdk::FieldData;
    use coffer_types::{Secret, object};

    #[test]
    fn requests_about_an_object_name_its_namespace() {
        let named = |path: &str, data| {
            let token = Some(Secret::new("hvs.random.own".to_owned()));
            let request = Request { token, data: FieldData(object(data)), ..bare_request(Operation::Update, path) };
            named_namespace(&request, path).map(|namespace| namespace.to_string())
        };
        for (path, data, expected) in [
            ("auth/token/lookup-self", json!({}), Some("own")),
            ("auth/token/revoke", json!({"token": "hvs.other.kde12"}), Some("kde12")),
            ("auth/token/revoke", json!({"token": "hvs.other"}), Some("root")),
            ("auth/token/create", json!({}), None),
            ("sys/wrapping/unwrap", json!({}), Some("own")),
            ("sys/leases/revoke", json!({"lease_id": "db/creds/a/x.kde12"}), Some("kde12")),
            ("sys/leases/renew/db/creds/a.b/x", json!({}), Some("root")),
            ("sys/revoke/db/creds/a/x.kde12", json!({}), Some("kde12")),
            ("sys/leases/revoke-prefix/db.kde12", json!({}), None),
            ("kv/data/a", json!({}), None),
        ] {
            assert_eq!(named(path, data).as_deref(), expected, "{path}");
        }
    }

    #[test]
    fn namespaces_read_the_plugin_catalog() {
        assert!(is_in_namespaces(Operation::Read, "sys/plugins/catalog/secret/a"));
        assert!(!is_in_namespaces(Operation::Update, "sys/plugins/catalog/secret/a"));
    }
}
