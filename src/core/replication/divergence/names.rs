//! Maps shared rows to API paths.

use crate::base::{identity_keys, keys};
use crate::mounts::router::Router;
use coffer_sdk::MountClass;
use coffer_types::{KeyPrefix, NamespaceId, Scope};

/// The core's own rows that clients write through the API, with their paths.
fn own() -> [(KeyPrefix, &'static str); 10] {
    [
        (keys::policies(&NamespaceId::ROOT), "sys/policies/acl/"),
        (keys::password_policies(&NamespaceId::ROOT), "sys/policies/password/"),
        (keys::rate_limits(), "sys/quotas/rate-limit/"),
        (keys::lease_count_quotas(), "sys/quotas/lease-count/"),
        (KeyPrefix::new(Scope::Shared, &*keys::quota_config().path), "sys/quotas/config"),
        (keys::mounts(Scope::Shared, &NamespaceId::ROOT, MountClass::Secret), "sys/mounts/"),
        (keys::mounts(Scope::Shared, &NamespaceId::ROOT, MountClass::Auth), "sys/auth/"),
        (keys::audit_devices(Scope::Shared), "sys/audit/"),
        (keys::token_roles(&NamespaceId::ROOT), "auth/token/roles/"),
        (keys::configs(""), "sys/config/"),
    ]
}

/// Returns the API path of the shared row at `row`. `None` for internal rows of the core, such as keys, and for rows without a mount.
pub(super) fn api_path(row: &str, mounts: &Router) -> Option<String> {
    if let Some((namespace, rest)) = keys::split_namespace(row).filter(|(namespace, _)| !namespace.is_root()) {
        let path = api_path(&[keys::OWN, rest].concat(), mounts)?;
        return Some(format!("{path} (namespace {namespace})"));
    }
    // Identity rows refer to each other, so they are useful only together.
    if row.starts_with(identity_keys::OWN) {
        return Some("identity".to_owned());
    }
    if row.starts_with(keys::OWN) {
        return own().into_iter().find_map(|(under, path)| row.strip_prefix(&under.path).map(|name| format!("{path}{name}")));
    }
    let (id, name) = row.split_once('/')?;
    let mounted = mounts.by_id(id)?;
    let (kind, _) = mounted.engine()?;
    Some(format!("{}{}", mounted.mount.path, (kind.api_path)(&mounted.mount, name)))
}

/// Reports whether the path is that of a mount or an auth method.
pub(super) fn is_mount(path: &str) -> bool {
    path.starts_with("sys/mounts/") || path.starts_with("sys/auth/")
}
