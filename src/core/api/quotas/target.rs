//! Target of a quota, from the fields of a request.

use super::QuotasApi;
use crate::access::quota::rules::QuotaTarget;
use coffer_sdk::{EngineError, FieldData, MountClass, Reply};

/// Reads `path` and `role`.
///
/// # Errors
/// If no mount is at the path, or the mount has no roles.
pub(super) fn read(api: &QuotasApi, data: &FieldData) -> Result<QuotaTarget, EngineError> {
    let path = data.text("path")?.unwrap_or_default();
    let path = path.trim_matches('/');
    let role = data.text("role")?.unwrap_or_default();
    if path.is_empty() && role.is_empty() {
        return Ok(QuotaTarget::default());
    }
    let router = api.mounts.router().map_err(|error| EngineError::Unavailable(error.to_string()))?;
    let namespaces = api.mounts.namespaces()?;
    if let Some(entry) = namespaces.at(&format!("{path}/")).filter(|_| role.is_empty()) {
        return Ok(QuotaTarget { mount: entry.namespace.path.clone(), ..QuotaTarget::default() });
    }
    let namespace = namespaces.of_path(path);
    let Some((mounted, suffix)) = router.find(&namespace.id, namespace.relative(path)).filter(|_| !path.is_empty()) else {
        let text = if path.is_empty() { unsuitable("") } else { format!("invalid mount path \"{path}/\"") };
        return Err(EngineError::invalid(text));
    };
    let mount = mounted.mount.path.clone();
    if !role.is_empty() {
        if !suffix.is_empty() {
            return Err(EngineError::invalid(
                "Quotas cannot contain both a path suffix and a role. If a role is provided, path must be a valid auth mount with a concept of roles",
            ));
        }
        if mounted.class != MountClass::Auth {
            return Err(EngineError::invalid(unsuitable(&mount)));
        }
        if mounted.plugin.is_none() && mounted.engine().is_none_or(|(kind, _)| kind.login_role.is_none()) {
            return Err(EngineError::invalid(format!("Mount path {mount:?} does not support use with role-based quotas")));
        }
    }
    Ok(QuotaTarget { mount, suffix: suffix.to_owned(), role })
}

fn unsuitable(path: &str) -> String {
    format!("Mount path {path:?} is not a valid auth method and therefore unsuitable for use with role-based quotas")
}

/// Returns the response to a write. `inheritable` on the quota of a mount is deprecated, and only warns.
pub(super) fn written(api: &QuotasApi, target: &QuotaTarget, is_inheritable: bool) -> Result<Reply, EngineError> {
    let is_namespace = target.mount.is_empty() || api.mounts.namespaces()?.at(&target.mount).is_some();
    if is_inheritable && !is_namespace {
        return Ok(Reply::empty().warn("inheritable has no effect, because the quota is not that of a namespace."));
    }
    Ok(Reply::empty())
}
