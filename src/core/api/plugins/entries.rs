//! `sys/plugins/catalog`.

use std::collections::BTreeSet;
use std::slice;

use serde_json::{Value, json};

use super::{PluginsApi, requested_version, type_and_name};
use crate::api::mount_view::builtin_version;
use crate::base::keys;
use crate::mounts::catalog;
use crate::set::warn_of_missing;
use coffer_barrier::Txn;
use coffer_plugin::{PluginEntry, PluginFile, PluginType};
use coffer_sdk::{Call, EngineError, FieldData, Reply};

const NAME_BYTES_MAX: usize = 128;
const ENTRIES_MAX: usize = 1024;

fn built_in(api: &PluginsApi, kind: PluginType) -> BTreeSet<&'static str> {
    let engines = api.mounts.kinds().iter();
    match kind {
        PluginType::Database => engines.flat_map(|engine| (engine.plugins)()).collect(),
        _ => engines.filter(|engine| kind == engine.class.into() && engine.mountable).map(|engine| engine.name).collect(),
    }
}

fn names(api: &PluginsApi, kind: PluginType, entries: &[PluginEntry]) -> Vec<String> {
    let mut names: BTreeSet<&str> = built_in(api, kind);
    names.extend(entries.iter().filter(|entry| entry.kind == kind).map(|entry| entry.name.as_str()));
    names.into_iter().map(str::to_owned).collect()
}

pub(super) fn all(api: &PluginsApi, _: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let (entries, mut detailed) = (catalog::entries(txn)?, Vec::<Value>::new());
    let mut data = json!({ "audit": api.audit_kinds.iter().map(|kind| kind.name).collect::<Vec<_>>() });
    for kind in PluginType::ALL {
        data[kind.name()] = names(api, kind, &entries).into();
        detailed.extend(built_in(api, kind).iter().map(
            |name| json!({ "type": kind, "name": name, "version": builtin_version(), "builtin": true, "deprecation_status": "supported" }),
        ));
    }
    for PluginEntry { kind, name, version, file, .. } in &entries {
        detailed.push(json!({ "type": kind, "name": name, "version": version, "builtin": false, "sha256": file.sha256 }));
    }
    detailed.sort_by_cached_key(|plugin| ["type", "name"].map(|field| plugin[field].as_str().map(str::to_owned)));
    data["detailed"] = detailed.into();
    Ok(Reply::json(data))
}

pub(super) fn list(api: &PluginsApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    Ok(Reply::keys(names(api, type_and_name(call)?.0, &catalog::entries(txn)?)))
}

pub(super) fn read(api: &PluginsApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let ((kind, name), version) = (type_and_name(call)?, requested_version(call)?);
    Ok(match txn.get_json(&keys::plugin(kind, name, &version))? {
        Some(PluginEntry { file, args, .. }) => {
            // Arguments are the operator's, and may contain credentials.
            let args = if call.mount.namespace.is_root() { args } else { Vec::new() };
            Reply::json(
                json!({ "name": name, "command": file.command, "args": args, "sha256": file.sha256, "builtin": false, "version": version }),
            )
        }
        None if built_in(api, kind).contains(name) && (version.is_empty() || catalog::is_builtin(&version)) => Reply::json(json!({
            "name": name, "command": "", "args": null, "sha256": "", "builtin": true,
            "version": builtin_version(), "deprecation_status": "supported",
        })),
        None => Reply::not_found(),
    })
}

/// Commas belong to the values here.
fn items(data: &FieldData, field: &str) -> Result<Vec<String>, EngineError> {
    match data.get(field) {
        Some(Value::String(text)) if !text.is_empty() => Ok(vec![text.clone()]),
        _ => Ok(data.texts(field)?.unwrap_or_default()),
    }
}

fn requested_entry(call: &Call<'_>) -> Result<PluginEntry, EngineError> {
    let ((kind, name), version, data) = (type_and_name(call)?, requested_version(call)?, call.data());
    if name.len() > NAME_BYTES_MAX || !name.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_.".contains(letter)) {
        return Err(EngineError::Invalid(format!("a plugin's name has at most {NAME_BYTES_MAX} letters, digits, '-', '_' and '.'")));
    }
    if catalog::is_builtin(&version) {
        return Err(EngineError::Invalid(format!(
            "version {version:?} is not allowed because 'builtin' is a reserved metadata identifier"
        )));
    }
    let sha256 = data.text("sha256")?.into_iter().chain(data.text("sha_256")?).find(|text| !text.is_empty());
    let sha256 =
        hex::decode(sha256.ok_or_else(|| EngineError::invalid("missing SHA-256 value: set sha256"))?).ok().filter(|sum| sum.len() == 32);
    let sha256 = hex::encode(sha256.ok_or_else(|| EngineError::invalid("sha256 must have 64 hexadecimal digits"))?);
    let line = data.text("command")?.unwrap_or_default();
    let mut words = line.split_whitespace().map(str::to_owned);
    let command = words.next().ok_or_else(|| EngineError::invalid("missing command value"))?;
    let args = match (words.collect::<Vec<_>>(), items(data, "args")?) {
        (args, other) | (other, args) if other.is_empty() => args,
        _ => return Err(EngineError::invalid("must not specify args in command and args field")),
    };
    Ok(PluginEntry { kind, name: name.to_owned(), version, file: PluginFile { command, sha256 }, args, env: items(data, "env")? })
}

pub(super) async fn register(api: &PluginsApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let entry = api.mounts.plugins().verify(requested_entry(call)?).await?;
    let count = txn.stored_paths(&keys::plugins(), None, ENTRIES_MAX)?.len();
    if count == ENTRIES_MAX && !txn.exists(&keys::plugin(entry.kind, &entry.name, &entry.version))? {
        return Err(EngineError::Invalid(format!("the catalog has {ENTRIES_MAX} entries: deregister versions that are not used")));
    }
    catalog::put(txn, &entry);
    let entries = slice::from_ref(&entry);
    Ok(warn_of_missing(Reply::empty(), entries, &api.replication.check_plugin_files(entries).await?))
}

pub(super) fn deregister(api: &PluginsApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let ((kind, name), version) = (type_and_name(call)?, requested_version(call)?);
    if catalog::is_builtin(&version) {
        return Err(EngineError::Invalid(format!("version {version:?} cannot be deleted")));
    }
    if catalog::pin(txn, kind, name)?.is_some_and(|pin| pin == version) {
        return Err(EngineError::invalid("cannot delete a pinned version"));
    }
    let mut users = BTreeSet::new();
    for mounted in api.router()?.all().filter(|mounted| kind == mounted.class.into() && mounted.row.kind == name) {
        let entry = mounted.row.plugin.as_ref().and_then(|plugin| catalog::resolve(txn, kind, name, &plugin.version).ok());
        users.extend(entry.filter(|entry| entry.version == version).map(|_| mounted.mount.path.clone()));
    }
    txn.delete(keys::plugin(kind, name, &version));
    let paths = Vec::from_iter(users).join(", ");
    let warning = format!("These mounts use the plugin, and can't start it after their next reload or failover: {paths}");
    Ok(if paths.is_empty() { Reply::empty() } else { Reply::empty().warn(warning) })
}
