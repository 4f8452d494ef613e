//! `sys/mounts/PATH/tune` and `sys/auth/PATH/tune`: settings of one mount.

use super::mounts::{MountsApi, is_reserved};
use super::{deletion_protection, mount_config, mount_plugin, mount_view};
use crate::base::{NamespaceRow, keys};
use crate::mounts;
use crate::mounts::MountEntry;
use crate::mounts::{change_epoch, find_row};
use coffer_barrier::Txn;
use coffer_sdk::{Call, EngineError, FieldData, MountClass, Reply};
use coffer_types::Scope;

const UPGRADING: &str =
    "Upgrading mount from version 1 to version 2. Each secret is the first version of its key now, and its path begins with data/.";

/// Returns class and path of the mount. `mounts/auth/PATH/tune` refers to an auth method too.
fn mount_of<'a>(api: &MountsApi, call: &Call<'a>) -> (MountClass, &'a str) {
    let path = call.captures.get("path");
    // Terraform tunes this auth method by the path of its configuration.
    let is_gcp = |path: &&str| {
        api.mounts.cached_router().at(&call.mount.namespace.id, &format!("{path}/")).is_some_and(|mounted| mounted.row.kind == "gcp")
    };
    let path = path.strip_suffix("/config").filter(is_gcp).unwrap_or(path);
    match path.strip_prefix("auth/") {
        Some(path) if api.class == MountClass::Secret => (MountClass::Auth, path),
        _ => (api.class, path),
    }
}

/// Returns the settings.
pub(super) fn read(api: &MountsApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let (class, path) = mount_of(api, call);
    // The row is the object of a conditional write.
    find_row(txn, &call.mount.namespace.id, class, path)?;
    let (router, full) = (api.router()?, mounts::full_path(class, path));
    let built_in = || api.mounts.built_in_at(&call.mount.namespace, &full).filter(|(_, rest)| rest.is_empty()).map(|(mounted, _)| mounted);
    let mounted = router.at(&call.mount.namespace.id, &full).cloned().or_else(built_in);
    let mounted = mounted.ok_or_else(|| EngineError::invalid(format!("cannot fetch sysview for path \"{full}\"")))?;
    Ok(Reply::data(mount_view::tuning(&mounted)))
}

/// Changes the settings. Absent fields keep their values.
pub(super) fn write(api: &MountsApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let (class, path) = mount_of(api, call);
    let (namespace, full) = (&call.mount.namespace, mounts::full_path(class, path));
    if class == MountClass::Secret && is_reserved(path) {
        return Err(EngineError::invalid(format!("cannot tune \"{full}\"")));
    }
    if full == "auth/token/" && deletion_protection::requested(call.data())? == Some(true) {
        return Err(EngineError::invalid("auth/token/ cannot be disabled, and has no deletion_protection"));
    }
    if !namespace.is_root() && full == "auth/token/" {
        return tune_token_mount(api, call, txn);
    }
    let Some((scope, mut row)) = find_row(txn, &namespace.id, class, path)? else {
        return Err(EngineError::invalid(format!("tune of path \"{full}\" failed: no mount entry found")));
    };
    deletion_protection::update_mount(call, scope, &mut row)?;
    mount_plugin::tune(txn, class, &mut row, call.data())?;
    mount_config::change_identity_key(txn, &namespace.id, &mut row, call.data())?;
    let reply = change(api, &mut row, class, scope, call.data())?;
    if !reply.warnings.is_empty()
        && row.plugin.is_none()
        && let Some(upgraded) = api.mounts.open(scope, namespace, class, path, row.clone())
        && let Some((kind, engine)) = upgraded.engine()
    {
        engine.engine().upgrade(&mut txn.storage(&upgraded.mount.id, scope, kind.local), call.now);
    }
    change_epoch(txn, scope, &namespace.id)?;
    txn.put_json(keys::mount(scope, &namespace.id, class, path), &row);
    Ok(reply)
}

/// Tunes `auth/token/` of a namespace other than root, which has no row of its own.
fn tune_token_mount(api: &MountsApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let (namespace, deleted) = (&call.mount.namespace, || EngineError::invalid("the namespace was deleted"));
    let key = keys::namespace(namespace.path.trim_end_matches('/'));
    let stored: NamespaceRow = txn.get_json(&key)?.ok_or_else(deleted)?;
    let mut row = api.mounts.built_in_at(namespace, "auth/token/").ok_or_else(deleted)?.0.row.clone();
    mount_plugin::tune(txn, MountClass::Auth, &mut row, call.data())?;
    mount_config::change_identity_key(txn, &namespace.id, &mut row, call.data())?;
    let reply = change(api, &mut row, MountClass::Auth, Scope::Shared, call.data())?;
    txn.put_json(key, &NamespaceRow { token_mount: Some(serde_json::json!(row)), ..stored });
    Ok(reply)
}

fn change(api: &MountsApi, row: &mut MountEntry, class: MountClass, scope: Scope, data: &FieldData) -> Result<Reply, EngineError> {
    check_fixed(row, scope, data)?;
    let is_lockable = api.mounts.is_lockable(class, row);
    mount_config::change(row, class, is_lockable, data)?;
    mount_config::check_tuned_ttls(&row.config)?;
    if let Some(description) = data.text("description")? {
        row.description = description;
    }
    change_options(row, data)
}

/// Rejects changes of properties that are set when a mount is enabled. Ignoring them would be dangerous: a client that requests a local
/// mount would get a replicated one.
fn check_fixed(row: &MountEntry, scope: Scope, data: &FieldData) -> Result<(), EngineError> {
    let flags = [("local", scope == Scope::Local), ("seal_wrap", row.seal_wrap), ("external_entropy_access", row.external_entropy_access)];
    for (name, current) in flags {
        if data.flag(name)?.is_some_and(|requested| requested != current) {
            return Err(EngineError::invalid(format!("{name:?} is set when a mount is enabled and cannot be changed")));
        }
    }
    match data.text("type")?.filter(|kind| !kind.is_empty() && *kind != row.kind) {
        Some(_) => Err(EngineError::invalid("the type of a mount is set when it is enabled and cannot be changed")),
        None => Ok(()),
    }
}

fn change_options(row: &mut MountEntry, data: &FieldData) -> Result<Reply, EngineError> {
    let Some(sent) = data.text_map("options")?.filter(|sent| !sent.is_empty()) else { return Ok(Reply::empty()) };
    let mut reply = Reply::empty();
    if let Some(requested) = sent.get("version").filter(|_| row.plugin.is_none() || row.kind == "kv") {
        if row.kind != "kv" {
            return Err(EngineError::invalid(format!("secrets engine \"{}\" does not allow setting a version", row.kind)));
        }
        let current = row.options.as_ref().and_then(|options| options.get("version")).map_or("1", String::as_str);
        match (current, requested.as_str()) {
            (current, requested) if current == requested => {}
            ("1", "2") => reply = reply.warn(UPGRADING),
            ("2", "1") => return Err(EngineError::invalid("cannot downgrade mount from version 2")),
            (_, requested) => return Err(EngineError::invalid(format!("invalid version provided: {requested}"))),
        }
    }
    row.options.get_or_insert_default().extend(sent);
    Ok(reply)
}
