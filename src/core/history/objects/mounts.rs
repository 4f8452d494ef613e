//! Undo of mounts and namespaces. They return with their ids and rows, and what they have issued stays revoked.
//!
//! An undo disables and moves nothing, because that would revoke the leases of others.

use super::CoreUndo;
use crate::access::mfa::rows::LoginEnforcement;
use crate::access::quota;
use crate::base::history_keys::{self, Stamp};
use crate::base::{NamespaceRow, Namespaces, identity_keys, keys};
use crate::history::reader::Retention;
use crate::mounts::{MountConfig, MountEntry, MountPath, MountTombstone, change_epoch, mount_api_path};
use coffer_barrier::BarrierError;
use coffer_sdk::undo::{UndoOutcome, if_retained};
use coffer_sdk::{EngineError, MountClass};
use coffer_types::{NamespaceId, Scope};

/// Takes back the tombstone. Conflicts with the end of its retention, after which a job deletes the rows.
fn remove_tombstone(undo: &mut CoreUndo<'_>) -> Result<(), EngineError> {
    if undo.reader.retention(undo.row)? != Some(Retention::Data) {
        return Err(EngineError::invalid("its data was purged"));
    }
    for stamp in undo.reader.stamps(undo.row, Stamp(0))? {
        undo.current.exists(&history_keys::former_value(undo.row, stamp))?;
    }
    undo.current.delete(undo.row.clone());
    undo.current.mark_critical();
    undo.note("its former tokens and leases stay revoked");
    Ok(())
}

/// The clock of this node may be behind that of the deletion.
fn restored_ms(undo: &CoreUndo<'_>) -> u64 {
    undo.call.now.0.max(undo.time.0 + 1)
}

fn restore_quotas(undo: &mut CoreUndo<'_>, new_path: &dyn Fn(&str) -> Option<String>) -> Result<(), EngineError> {
    if if_retained(quota::restore(undo.former, undo.current, new_path).map(Some))?.is_none() {
        undo.report.omit("its quotas are no longer in the history");
    }
    Ok(())
}

/// Returns a login enforcement that has applied to the auth method before the selected changes, and no longer does.
fn find_lost_enforcement(undo: &mut CoreUndo<'_>, namespaces: &Namespaces, method: &MountEntry) -> Result<Option<String>, BarrierError> {
    let may_apply = |rule: &LoginEnforcement| {
        let names_users = !rule.identity_entity_ids.is_empty() || !rule.identity_group_ids.is_empty();
        names_users || rule.auth_method_accessors.contains(&method.accessor) || rule.auth_method_types.contains(&method.kind)
    };
    let enclosing = namespaces.along(&undo.namespace.path).map(|entry| &entry.namespace.id);
    for namespace in [&NamespaceId::ROOT].into_iter().chain(enclosing) {
        for name in undo.initial.children(&identity_keys::mfa_enforcements(namespace), None, usize::MAX)? {
            let row = identity_keys::mfa_enforcement(namespace, &name);
            let former: Option<LoginEnforcement> = undo.initial.get_json(&row)?;
            let current: Option<LoginEnforcement> = undo.current.get_json(&row)?;
            if former.is_some_and(|rule| may_apply(&rule)) && !current.is_some_and(|rule| may_apply(&rule)) {
                return Ok(Some(name));
            }
        }
    }
    Ok(None)
}

pub(super) fn restore_mount(undo: &mut CoreUndo<'_>) -> Result<UndoOutcome, EngineError> {
    let (None, Some(MountTombstone { path, mut row, .. })) = undo.load()? else { return Ok(UndoOutcome::Unchanged) };
    let scope = undo.row.scope;
    let namespaces = undo.mounts.namespaces()?;
    let new_path = undo.options.mount_paths.get(&path).unwrap_or(&path);
    let target = MountPath::parse(&namespaces, new_path);
    let is_free =
        undo.mounts.router()?.check_free(&target.namespace.id, &target.full()).is_ok() && target.find_row(undo.current)?.is_none();
    if !is_free || target.namespace.id != undo.namespace.id {
        let name = undo.call.mount.namespace.relative(&path).trim_end_matches('/');
        return Err(EngineError::Invalid(format!(
            "its path is taken: choose another one with mount_paths, such as {name}={name}-restored"
        )));
    }
    if target.class == MountClass::Auth
        && !undo.options.is_forced
        && let Some(name) = if_retained(find_lost_enforcement(undo, &namespaces, &row))?
    {
        return Ok(UndoOutcome::Blocked(format!("the login enforcement {name:?} no longer guards it: restore that first, or use force")));
    }
    remove_tombstone(undo)?;
    undo.require_update(&mount_api_path(target.class, target.path));
    row.config.restored_ms = Some(restored_ms(undo));
    change_epoch(undo.current, scope, &undo.namespace.id)?;
    undo.current.put_json(keys::mount(scope, &undo.namespace.id, target.class, target.path), &row);
    restore_quotas(undo, &|quota_path| (quota_path == path).then(|| new_path.clone()))?;
    Ok(UndoOutcome::Restored)
}

pub(super) fn restore_tuning(undo: &mut CoreUndo<'_>) -> Result<UndoOutcome, EngineError> {
    let (former, Some(current)) = undo.load::<MountEntry>()? else { return Ok(UndoOutcome::Unchanged) };
    let Some(former) = former.filter(|former| former.uuid == current.uuid) else {
        return Ok(UndoOutcome::Kept("it was enabled or moved here, and an undo disables and moves no mount".to_owned()));
    };
    let mut config = MountConfig { restored_ms: current.config.restored_ms, ..former.config };
    if current.config.is_protected() {
        config.set_flag(MountConfig::DELETION_PROTECTION, true);
    }
    let row = MountEntry { description: former.description, config, ..current.clone() };
    if row == current {
        return Ok(UndoOutcome::Unchanged);
    }
    if let Some((_, class, path)) = keys::split_mount(&undo.row.path) {
        undo.require_update(&format!("{}/tune", mount_api_path(class, path)));
    }
    change_epoch(undo.current, undo.row.scope, &undo.namespace.id)?;
    undo.current.put_json(undo.row.clone(), &row);
    Ok(UndoOutcome::Restored)
}

pub(super) fn restore_namespace(undo: &mut CoreUndo<'_>) -> Result<UndoOutcome, EngineError> {
    let (None, Some(path)) = undo.load::<String>()? else { return Ok(UndoOutcome::Unchanged) };
    let parent = undo.namespace;
    let key = keys::namespace(path.trim_end_matches('/'));
    let Some(row) = undo.former.get_json::<NamespaceRow>(&key)? else { return Ok(UndoOutcome::Unchanged) };
    let former_parent_id = match path.trim_end_matches('/').rsplit_once('/') {
        Some((parent_path, _)) => undo.former.get_json::<NamespaceRow>(&keys::namespace(parent_path))?.map(|parent| parent.id),
        None => Some(NamespaceId::ROOT),
    };
    if former_parent_id.as_ref() != Some(&parent.id) {
        return Ok(UndoOutcome::Blocked("its parent namespace is deleted".to_owned()));
    }
    if undo.current.exists(&key)? || undo.mounts.router()?.first_below(&parent.id, parent.relative(&path)).is_some() {
        return Err(EngineError::invalid("its path is taken: remove the namespace or mount there, then repeat the undo"));
    }
    remove_tombstone(undo)?;
    change_epoch(undo.current, Scope::Shared, &parent.id)?;
    let row = NamespaceRow { restored_ms: Some(restored_ms(undo)), ..row };
    undo.current.put_json(key, &row);
    restore_quotas(undo, &|quota_path| quota_path.starts_with(&path).then(|| quota_path.to_owned()))?;
    Ok(UndoOutcome::Restored)
}

pub(super) fn restore_namespace_metadata(undo: &mut CoreUndo<'_>) -> Result<UndoOutcome, EngineError> {
    let (former, Some(current)) = undo.load::<NamespaceRow>()? else { return Ok(UndoOutcome::Unchanged) };
    let Some(former) = former.filter(|former| former.id == current.id) else {
        return Ok(UndoOutcome::Kept("an undo deletes no namespace".to_owned()));
    };
    let deletion_protection = former.deletion_protection || current.deletion_protection;
    let row = NamespaceRow { custom_metadata: former.custom_metadata, deletion_protection, ..current.clone() };
    if row == current {
        return Ok(UndoOutcome::Unchanged);
    }
    undo.current.put_json(undo.row.clone(), &row);
    Ok(UndoOutcome::Restored)
}
