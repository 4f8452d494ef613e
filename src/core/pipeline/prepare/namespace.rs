//! Namespace of a request: found from its path, and for requests about a token or a lease from the id of that object.
//!
//! Such a request moves before it is authorized, so the caller needs the permission in the namespace of the object.

use super::Preparer;
use super::path_rules::{is_about_own_token, is_served_when_locked, named_namespace};
use crate::base::{Namespaces, RequestError};
use coffer_sdk::{EngineError, Request};
use coffer_types::{ApiPath, Namespace};

/// Header with the `chroot_namespace` of the listener that received a request. A client that sends it only restricts itself.
pub const CHROOT_HEADER: &str = "x-coffer-chroot-namespace";

/// Rejects requests to a namespace whose API an operator has locked, or that is below one.
///
/// # Errors
/// With the outermost locked namespace.
pub fn check_lock(namespaces: &Namespaces, namespace: &Namespace, path: &str) -> Result<(), RequestError> {
    let locked = namespaces.along(path).find(|entry| entry.row.unlock_key_hash.is_some());
    match locked {
        Some(locked) if !is_served_when_locked(namespace.relative(path)) => {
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
pub fn check_chroot(request: &Request, namespace: &Namespace) -> Result<(), RequestError> {
    let Some(chroot) = request.headers.get(CHROOT_HEADER).and_then(|values| values.last()) else { return Ok(()) };
    let chroot = format!("{chroot}/");
    let path = request.path.as_str();
    let is_own_token_above = is_about_own_token(namespace.relative(path)) && chroot.starts_with(&namespace.path);
    if path.starts_with(&chroot) || is_own_token_above { Ok(()) } else { Err(RequestError::Denied) }
}

impl Preparer {
    /// Returns the path of the namespace that the complete path `path` leads to.
    pub fn namespace_of(&self, path: &str) -> String {
        self.context.namespaces().map(|namespaces| namespaces.of_path(path).path.clone()).unwrap_or_default()
    }

    /// Reports whether the request has a token, but none of its own namespace or of one above.
    pub fn is_of_other_tenant(&self, request: &Request, namespaces: &Namespaces) -> bool {
        let Some(token) = &request.token else { return false };
        let token = self.context.begin().ok().and_then(|mut txn| self.tokens.find(&mut txn, token, self.context.now()).ok());
        token.and_then(|token| namespaces.by_id(&token.entry.namespace)).is_none_or(|own| !request.path.as_str().starts_with(&own.path))
    }

    /// Moves a request to the namespace of the token, the lease or the wrapped response that it is about.
    pub fn move_to_own_namespace(&self, request: &mut Request) {
        if let Some(path) = self.path_in_own_namespace(request) {
            request.path = path;
            request.namespace.clear();
        }
    }

    /// Reports whether a request is about a token, a lease or a wrapped response of another namespace.
    pub fn is_in_other_namespace(&self, request: &Request) -> bool {
        self.path_in_own_namespace(request).is_some()
    }

    /// Returns the complete path of a request in the namespace of the token, the lease or the wrapped response that it is about. `None` if the
    /// request stays where it is.
    pub fn path_in_own_namespace(&self, request: &Request) -> Option<ApiPath> {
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
