//! Maps rows to the API paths under which diverged writes are listed.

use crate::access::stored_lease::StoredLease;
use crate::access::token::TokenEntry;
use crate::base::{identity_keys, keys, portable};
use crate::mounts::Router;
use coffer_barrier::{Keyring, PORTABLE_ROWS, decrypt_value};
use coffer_sdk::MountClass;
use coffer_state_machine::{Op, WalLog};
use coffer_types::{KeyPrefix, NamespaceId, RowKey, Scope, Secret, Timestamp, drill};

pub(super) const NAMESPACES: &str = "sys/namespaces/";
/// Followed by the hash of a token that was revoked or spent.
pub(super) const TOKEN_REVOCATIONS: &str = "auth/token/revoke/";
const PATHS_FILTERS: &str = "sys/replication/performance/primary/paths-filter/";

/// The core's own rows that clients write through the API, with their paths. The scope of a prefix is ignored.
fn own() -> [(KeyPrefix, &'static str); 17] {
    [
        (keys::policies(&NamespaceId::ROOT), "sys/policies/acl/"),
        (keys::password_policies(&NamespaceId::ROOT), "sys/policies/password/"),
        (keys::rate_limits(), "sys/quotas/rate-limit/"),
        (keys::lease_count_quotas(), "sys/quotas/lease-count/"),
        (KeyPrefix::new(Scope::Shared, &*keys::quota_config().path), "sys/quotas/config"),
        (keys::mounts(Scope::Shared, &NamespaceId::ROOT, MountClass::Secret), "sys/mounts/"),
        (keys::mounts(Scope::Shared, &NamespaceId::ROOT, MountClass::Auth), "sys/auth/"),
        (keys::audit_devices(Scope::Shared), "sys/audit/"),
        (keys::namespaces(), NAMESPACES),
        (keys::tokens(Scope::Local), TOKEN_REVOCATIONS),
        (keys::leases(Scope::Local, ""), "sys/leases/"),
        (keys::shared_revocations(), "sys/leases/revoke/"),
        (keys::token_roles(&NamespaceId::ROOT), "auth/token/roles/"),
        (keys::managed_keys(&NamespaceId::ROOT), "sys/managed-keys/"),
        (keys::plugins(), "sys/plugins/catalog/"),
        (keys::plugin_pins(), "sys/plugins/pins/"),
        (keys::configs(""), "sys/config/"),
    ]
}

/// Returns the API path of a row. `None` for internal rows of the core, such as keys, and for rows without a mount.
pub(super) fn api_path(row: &str, mounts: &Router) -> Option<String> {
    let row = row.strip_prefix(PORTABLE_ROWS).unwrap_or(row);
    if let Some((namespace, class, path)) = keys::split_mount(row).filter(|(namespace, ..)| !namespace.is_root()) {
        return Some(in_namespace(&api_path(&keys::mount(Scope::Shared, &NamespaceId::ROOT, class, path).path, mounts)?, &namespace));
    }
    if let Some((namespace, rest)) = keys::split_namespace(row).filter(|(namespace, _)| !namespace.is_root()) {
        return Some(in_namespace(&api_path(&[keys::OWN, rest].concat(), mounts)?, &namespace));
    }
    if let Some((kind, rest)) = split_identity(row) {
        let path = identity_path(kind, rest)?;
        let namespace = identity_keys::namespace_of_global_row(row).filter(|namespace| !namespace.is_root());
        return Some(namespace.map(|namespace| in_namespace(&path, &namespace)).unwrap_or(path));
    }
    if let Some(in_set) = row.strip_prefix(&keys::set_directories(WalLog::Performance).path) {
        return Some([PATHS_FILTERS, in_set.split_once("/filter/")?.1].concat());
    }
    if row.starts_with(keys::OWN) {
        return own().into_iter().find_map(|(under, path)| row.strip_prefix(&under.path).map(|name| format!("{path}{name}")));
    }
    let (id, name) = row.split_once('/').filter(|(id, _)| *id != keys::CUBBYHOLE_ID)?;
    let mounted = mounts.by_id(id)?;
    let (kind, backend) = mounted.engine()?;
    let path = coffer_sdk::root_rotation::api_path(backend.engine(), name).unwrap_or_else(|| (kind.api_path)(&mounted.mount, name));
    Some(format!("{}{path}", mounted.mount.path))
}

fn in_namespace(path: &str, namespace: &NamespaceId) -> String {
    format!("{path} (namespace {namespace})")
}

/// Splits the path of an identity row into its kind and the rest.
fn split_identity(row: &str) -> Option<(&str, &str)> {
    keys::split_namespace(row)?.1.strip_prefix("identity/")?.split_once('/')
}

/// All rows of an entity have one path, and so have those of a group.
fn identity_path(kind: &str, rest: &str) -> Option<String> {
    let (first, second) = rest.split_once('/').unwrap_or((rest, ""));
    Some(match kind {
        "entity" | "merged" | "alias" | "mfa-key" => format!("identity/entity/id/{first}"),
        "group" | "member" | "pending" => format!("identity/group/id/{first}"),
        "membership" | "staged" => format!("identity/group/id/{second}"),
        "epoch" => format!("sys/leases/revoke-entity/{first}"),
        "mfa-used" | "mfa-used-by" => return None,
        _ if kind.starts_with("oidc-") => "identity/oidc".to_owned(),
        _ if kind.starts_with("mfa-") => "identity/mfa".to_owned(),
        _ => "identity".to_owned(),
    })
}

/// Of an index that leads from a name or an alias to an entity or a group: which of both.
pub(super) fn identity_index(row: &str) -> Option<&'static str> {
    match split_identity(row)?.0 {
        "entity-name" | "alias-id" | "alias-name" => Some("identity/entity/id/"),
        "group-name" | "group-alias-id" | "group-alias-name" => Some("identity/group/id/"),
        _ => None,
    }
}

/// Returns the API paths of writes that were committed together, for those that an operator can hand over.
pub(super) fn name_writes(ops: Vec<Op>, at: Timestamp, mounts: &Router, keyring: &Keyring) -> Vec<(String, Op)> {
    let plaintext = |op: &Op| op.value().and_then(|value| decrypt_value(keyring, op.key(), value).ok());
    let ops = ops.into_iter().filter(|op| match op.key().scope {
        Scope::Shared if is_test_write(op.key(), mounts) => false,
        Scope::Shared if keys::shared_revocations().contains(op.key()) => op.value().is_some(),
        Scope::Shared if portable::id_of_row(&op.key().path).is_none() => true,
        Scope::Shared => plaintext(op).is_some_and(|value| is_worth_keeping(op.key(), Some(&value)) && !is_expired_token(&value, at)),
        _ => is_worth_keeping(op.key(), plaintext(op).as_ref()),
    });
    let mut named: Vec<(String, Op)> = ops.filter_map(|op| Some((api_path(&op.key().path, mounts)?, op))).collect();
    let subjects: Vec<String> = named.iter().map(|(path, _)| path.clone()).filter(|path| path.starts_with("identity/")).collect();
    // An index belongs to the entity or group that it names, which is written with it.
    for (path, op) in &mut named {
        let Some(prefix) = identity_index(&op.key().path) else { continue };
        let value = plaintext(op).map(|value| String::from_utf8_lossy(value.expose()).into_owned()).unwrap_or_default();
        let mut candidates = subjects.iter().filter(|subject| subject.starts_with(prefix));
        let is_named = |subject: &&String| subject[prefix.len()..].split(' ').next().is_some_and(|id| value.contains(id));
        if let Some(subject) = candidates.clone().find(is_named).or_else(|| candidates.next()) {
            path.clone_from(subject);
        }
    }
    named
}

/// A drill of the primary may interrupt one of its own writes, which needs no operator.
fn is_test_write(key: &RowKey, mounts: &Router) -> bool {
    let mounted = key.path.split_once('/').and_then(|(id, _)| mounts.by_id(id));
    mounted.is_some_and(|mounted| {
        mounted.mount.path.strip_suffix('/') == Some(drill::MOUNT) && mounted.row.description == drill::MOUNT_DESCRIPTION
    })
}

/// The successor may have renewed a portable token that has expired here.
fn is_expired_token(value: &Secret<Vec<u8>>, at: Timestamp) -> bool {
    serde_json::from_slice::<TokenEntry>(value.expose()).is_ok_and(|token| token.expires_ms.is_some_and(|expires_ms| expires_ms <= at.0))
}

/// A token that was lost needs no operator: its client logs in again.
fn is_worth_keeping(key: &RowKey, value: Option<&Secret<Vec<u8>>>) -> bool {
    let is_lease = keys::split_lease(&key.path).is_some();
    match value.map(|value| value.expose().as_slice()) {
        Some(value) if key.path.starts_with(&*keys::token("").path) => {
            serde_json::from_slice::<TokenEntry>(value).is_ok_and(|token| token.is_revoked || token.is_limited)
        }
        Some(value) if is_lease => matches!(serde_json::from_slice(value), Ok(StoredLease::Secret(_))),
        _ => key.scope == Scope::Local && !(is_lease && key.path.starts_with(&keys::leases(Scope::Local, "auth/").path)),
    }
}
