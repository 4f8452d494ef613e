//! The rule of a restore for each row of the core. Engines declare theirs: see [`coffer_sdk::EngineKind::on_restore`].

use crate::base::{identity_keys, keys, portable, sync_keys};
use coffer_sdk::{MountClass, OnRestore};
use coffer_types::release::upgraded_row;
use coffer_types::{NamespaceId, RowKey, Scope};

/// Local rows below the prefix of a namespace. The first match applies.
const LOCAL_ROWS: &[(&str, OnRestore)] = &[
    // These record which jobs were submitted, and the jobs are those of the snapshot.
    ("token/swept-", OnRestore::Replaced),
    ("token/", OnRestore::Kept),
    ("lease/", OnRestore::Kept),
    ("intent/", OnRestore::Kept),
    ("retired/", OnRestore::Kept),
    ("control-group/", OnRestore::Kept),
    ("lockout/", OnRestore::Kept),
    ("replication/activation/", OnRestore::Kept),
    ("replication/dr/token-expiry", OnRestore::Kept),
    ("identity/mfa-used", OnRestore::Final),
];

/// Folders of rows that grant access, with their API paths.
const GRANTS: &[(&str, &str)] = &[
    ("policy/acl/", "sys/policies/acl/"),
    ("token/role/", "auth/token/roles/"),
    ("identity/entity/", "identity/entity/id/"),
    ("identity/group/", "identity/group/id/"),
];

/// Returns the rule for a row that even an exact restore keeps: backups and secrets sync continue, and a stolen site gets nothing back.
pub(super) fn set_rule(key: &RowKey) -> Option<OnRestore> {
    let is_kept = keys::set_snapshots().contains(key)
        || sync_keys::all().contains(key)
        || keys::exposure().contains(key)
        || [keys::shared_batch_token_key(), keys::token_keys_floor(), keys::site_removals()].contains(key);
    if is_kept { Some(OnRestore::Kept) } else { (*key == upgraded_row()).then_some(OnRestore::Final) }
}

/// Returns the rule for a row that no engine owns, or that is portable; `None` for all other rows.
pub(super) fn core_rule(key: &RowKey) -> Option<OnRestore> {
    if portable::is_portable_row(key) {
        return Some(OnRestore::Kept);
    }
    let (_, name) = keys::split_namespace(&key.path)?;
    Some(match key.scope {
        Scope::Local => LOCAL_ROWS.iter().find(|(prefix, _)| name.starts_with(prefix)).map_or(OnRestore::Replaced, |(_, rule)| *rule),
        _ if keys::shared_revocations().contains(key) => OnRestore::Kept,
        _ if identity_keys::epochs().contains(key) || name.starts_with("identity/mfa-used") => OnRestore::Final,
        _ => OnRestore::Replaced,
    })
}

/// Returns the namespace and the API path of a row of the core that grants access.
pub(super) fn grant_path(row: &str) -> Option<(NamespaceId, String)> {
    if let Some((namespace, class, path)) = keys::split_mount(row) {
        return (class == MountClass::Auth).then(|| (namespace, format!("sys/auth/{path}")));
    }
    let (namespace, name) = keys::split_namespace(row)?;
    GRANTS.iter().find_map(|(folder, path)| Some((namespace.clone(), [path, name.strip_prefix(folder)?].concat())))
}
