//! The catalog of external plugins, and the choice of a version. Built-in engines have no rows.

use crate::base::keys;
use crate::mounts::all_paths;
use coffer_barrier::Txn;
use coffer_plugin::{PluginEntry, PluginType, parse_version};
use coffer_sdk::EngineError;
use coffer_types::KeyPrefix;

fn read_all(txn: &mut Txn, prefix: &KeyPrefix) -> Result<Vec<PluginEntry>, EngineError> {
    let rows = all_paths(txn, prefix)?;
    let mut entries: Vec<PluginEntry> = rows.iter().filter_map(|key| txn.get_json(key).transpose()).collect::<Result<_, _>>()?;
    entries.sort_by_cached_key(|entry| (entry.kind, entry.name.clone(), parse_version(&entry.version).ok()));
    Ok(entries)
}

/// Returns all entries, ordered by type, name and version.
pub(crate) fn entries(txn: &mut Txn) -> Result<Vec<PluginEntry>, EngineError> {
    read_all(txn, &keys::plugins())
}

/// Returns the entries of one plugin: the one without a version, then the others in ascending order.
pub(crate) fn versions(txn: &mut Txn, kind: PluginType, name: &str) -> Result<Vec<PluginEntry>, EngineError> {
    read_all(txn, &keys::plugin_versions(kind, name))
}

pub(crate) fn put(txn: &mut Txn, entry: &PluginEntry) {
    txn.put_json(keys::plugin(entry.kind, &entry.name, &entry.version), entry);
}

pub(crate) fn pin(txn: &mut Txn, kind: PluginType, name: &str) -> Result<Option<String>, EngineError> {
    Ok(txn.get_json(&keys::plugin_pin(kind, name))?)
}

/// Returns `version` as it is stored. It may be empty.
pub(crate) fn canonical(version: &str) -> Result<String, EngineError> {
    if version.is_empty() { Ok(String::new()) } else { Ok(format!("v{}", parse_version(version)?)) }
}

pub(crate) fn is_builtin(version: &str) -> bool {
    version.split_once('+').is_some_and(|(_, metadata)| metadata.split('.').any(|word| word == "builtin"))
}

pub(crate) fn not_found(name: &str, version: &str) -> EngineError {
    let separator = if version.is_empty() { "" } else { ", version=" };
    EngineError::Invalid(format!("plugin not found in the catalog: {name}{separator}{version}"))
}

/// Without a version: the entry that has none, or else the highest.
fn find(txn: &mut Txn, kind: PluginType, name: &str, version: &str) -> Result<Option<PluginEntry>, EngineError> {
    match txn.get_json(&keys::plugin(kind, name, version))? {
        None if version.is_empty() => Ok(versions(txn, kind, name)?.pop()),
        entry => Ok(entry),
    }
}

/// Returns the entry for a new mount or connection that requests `version`; `None` for a built-in or unknown plugin.
pub(crate) fn select(txn: &mut Txn, kind: PluginType, name: &str, version: &str) -> Result<Option<PluginEntry>, EngineError> {
    if is_builtin(version) {
        return Ok(None);
    }
    let version = canonical(version)?;
    match pin(txn, kind, name)? {
        Some(pin) if !version.is_empty() && pin != version => Err(EngineError::Invalid(format!(
            "cannot specify plugin_version for {} plugin {name:?}, as it is pinned to version {pin}",
            kind.name()
        ))),
        None if version.is_empty() => find(txn, kind, name, ""),
        _ => resolve(txn, kind, name, &version).map(Some),
    }
}

/// Returns the entry to start for a mount or connection that stores `version`. A pin has priority.
pub(crate) fn resolve(txn: &mut Txn, kind: PluginType, name: &str, version: &str) -> Result<PluginEntry, EngineError> {
    let version = pin(txn, kind, name)?.unwrap_or_else(|| version.to_owned());
    find(txn, kind, name, &version)?.ok_or_else(|| not_found(name, &version))
}
