//! Namespace of a request: found from its path, and for requests about a token or a lease from the id of that object.
//!
//! Such a request moves before it is authorized, so the caller needs the permission in the namespace of the object.

use super::Pipeline;
use crate::access::token::id;
use crate::base::{Namespaces, RequestError};
use coffer_sdk::{EngineError, Operation, Request};
use coffer_types::{ApiPath, Namespace, NamespaceId};

/// Header with the `chroot_namespace` of the listener that received a request. A client that sends it only restricts itself.
pub const CHROOT_HEADER: &str = "x-coffer-chroot-namespace";

/// Reports whether a namespace other than root has the endpoint at `path`, which is relative to the namespace.
pub(super) fn is_in_namespaces(operation: Operation, path: &str) -> bool {
    // The web interface reads `sys/ha-status` in the root namespace, so the shared list omits it.
    (coffer_types::is_in_namespaces(path) || path == "sys/ha-status") && !(operation.is_write() && path.starts_with("sys/plugins/catalog"))
}

/// Rejects requests to a namespace whose API an operator has locked, or that is below one.
///
/// # Errors
/// With the outermost locked namespace.
pub(super) fn check_lock(namespaces: &Namespaces, namespace: &Namespace, path: &str) -> Result<(), RequestError> {
    let locked = namespaces.along(path).find(|entry| entry.row.unlock_key_hash.is_some());
    match locked {
        Some(locked) if !namespace.relative(path).starts_with("sys/namespaces/api-lock/unlock") => {
            let text = format!(
                "API access to this namespace has been locked by an administrator - {:?} must be unlocked to gain access.",
                locked.namespace.path
            );
            Err(EngineError::Unavailable(text).into())
        }
        _ => Ok(()),
    }
}

/// Rejects a request that has moved to `namespace` outside of its listener's. Tokens from above are valid there, so they may manage
/// themselves.
pub(super) fn check_chroot(request: &Request, namespace: &Namespace) -> Result<(), RequestError> {
    let Some(chroot) = request.headers.get(CHROOT_HEADER).and_then(|values| values.last()) else { return Ok(()) };
    let chroot = format!("{chroot}/");
    let path = request.path.as_str();
    let is_about_own_token = namespace.relative(path).strip_prefix("auth/token/").is_some_and(|action| action.ends_with("-self"));
    let is_own_token_above = is_about_own_token && chroot.starts_with(&namespace.path);
    if path.starts_with(&chroot) || is_own_token_above { Ok(()) } else { Err(RequestError::Denied) }
}

impl Pipeline {
    /// Returns the path of the namespace that the complete path `path` leads to.
    pub(super) fn namespace_of(&self, path: &str) -> String {
        self.context.namespaces().map(|namespaces| namespaces.of_path(path).path.clone()).unwrap_or_default()
    }

    /// Reports whether the request has a token, but none of its own namespace or of one above.
    pub(super) fn is_of_other_tenant(&self, request: &Request, namespaces: &Namespaces) -> bool {
        let Some(token) = &request.token else { return false };
        let token = self.context.begin().ok().and_then(|mut txn| self.tokens.find(&mut txn, token, self.context.now()).ok());
        token.and_then(|token| namespaces.by_id(&token.entry.namespace)).is_none_or(|own| !request.path.as_str().starts_with(&own.path))
    }

    /// Moves a request to the namespace of the token, the lease or the wrapped response that it is about.
    pub(super) fn move_to_own_namespace(&self, request: &mut Request) {
        if let Some(path) = self.path_in_own_namespace(request) {
            request.path = path;
            request.namespace.clear();
        }
    }

    /// Reports whether a request is about a token, a lease or a wrapped response of another namespace.
    pub(super) fn is_in_other_namespace(&self, request: &Request) -> bool {
        self.path_in_own_namespace(request).is_some()
    }

    /// Returns the complete path of a request in the namespace of the token, the lease or the wrapped response that it is about. `None` if the
    /// request stays where it is.
    pub(super) fn path_in_own_namespace(&self, request: &Request) -> Option<ApiPath> {
        let namespaces = self.context.namespaces().ok().filter(|namespaces| !namespaces.is_empty())?;
        let namespace = namespaces.of_path(request.path.as_str());
        let path = namespace.relative(request.path.as_str());
        let own = namespaces.by_id(&named_namespace(request, path)?)?;
        if own.id == namespace.id {
            return None;
        }
        ApiPath::parse(&[own.path.as_str(), path].concat()).ok()
    }
}

/// Returns the namespace in the suffix of the id that the request names; `None` for requests that name none.
fn named_namespace(request: &Request, path: &str) -> Option<NamespaceId> {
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
