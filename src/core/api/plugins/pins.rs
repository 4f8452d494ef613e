//! `sys/plugins/pins`.

use serde_json::json;

use super::{PluginsApi, requested_version, type_and_name};
use crate::base::keys;
use crate::mounts::catalog;
use coffer_barrier::Txn;
use coffer_plugin::PluginEntry;
use coffer_sdk::{Call, EngineError, Reply};

pub(super) fn list(_: &PluginsApi, _: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let mut pins = Vec::new();
    for PluginEntry { kind, name, version, .. } in catalog::entries(txn)? {
        if catalog::pin(txn, kind, &name)?.is_some_and(|pin| pin == version) {
            pins.push(json!({ "name": name, "type": kind, "version": version }));
        }
    }
    Ok(Reply::json(json!({ "pinned_versions": pins })))
}

pub(super) fn read(_: &PluginsApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let (kind, name) = type_and_name(call)?;
    let missing = || EngineError::Plugin { status: 404, text: "no pinned version for this plugin".to_owned(), is_listed: true };
    Ok(Reply::json(json!({ "name": name, "type": kind, "version": catalog::pin(txn, kind, name)?.ok_or_else(missing)? })))
}

pub(super) fn write(_: &PluginsApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let ((kind, name), version) = (type_and_name(call)?, requested_version(call)?);
    if version.is_empty() {
        return Err(EngineError::invalid("missing version"));
    }
    if !txn.exists(&keys::plugin(kind, name, &version))? {
        return Err(catalog::not_found(name, &version));
    }
    txn.put_json(keys::plugin_pin(kind, name), &version);
    Ok(Reply::empty().with_status(200))
}

pub(super) fn delete(_: &PluginsApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let (kind, name) = type_and_name(call)?;
    txn.delete(keys::plugin_pin(kind, name));
    Ok(Reply::empty().with_status(200))
}
