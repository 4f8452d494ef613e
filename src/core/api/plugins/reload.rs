//! `sys/plugins/reload`.

use std::sync::Arc;

use futures::future::join_all;
use serde_json::json;

use super::PluginsApi;
use crate::mounts::{MountEntry, MountedEngine, catalog};
use coffer_barrier::Txn;
use coffer_crypto::entropy::random_uuid;
use coffer_plugin::PluginType;
use coffer_sdk::{Call, EngineError, Reply};

type Mounts<'r> = Vec<&'r Arc<MountedEngine>>;

pub(super) async fn mounts(api: &PluginsApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let (router, namespace) = (api.router()?, &call.mount.namespace.id);
    let (name, paths) = (call.data().text("plugin")?.unwrap_or_default(), call.data().texts("mounts")?.unwrap_or_default());
    let at = |path: &String| {
        let path = format!("{}/", path.trim_matches('/'));
        let mounted = router.at(namespace, path.strip_prefix("sys/").filter(|rest| rest.starts_with("auth/")).unwrap_or(&path));
        mounted.ok_or_else(|| EngineError::invalid(format!("cannot fetch mount entry on {path:?}")))
    };
    let mounts = match (name.is_empty(), paths.is_empty()) {
        (true, true) => return Err(EngineError::invalid("plugin or mounts must be provided")),
        (false, false) => return Err(EngineError::invalid("plugin and mounts cannot be set at the same time")),
        (true, false) => paths.iter().map(at).collect::<Result<_, _>>()?,
        (false, true) => users(txn, router.in_namespace(namespace).collect(), None, &name)?,
    };
    api.mounts.plugins().host.evict(&name);
    reload(api, call, txn, mounts).await
}

pub(super) async fn plugin(api: &PluginsApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let (kind, name) = (Some(call.captures.get("type")).filter(|kind| *kind != "unknown"), call.captures.get("name"));
    let router = api.router()?;
    let mounts = users(txn, router.all().collect(), kind.map(str::parse).transpose()?, name)?;
    api.mounts.plugins().host.evict(name);
    reload(api, call, txn, mounts).await
}

/// Selects the mounts of the plugin `name`. For a database plugin, these are all mounts of the database engine.
fn users<'r>(txn: &mut Txn, mut mounts: Mounts<'r>, kind: Option<PluginType>, name: &str) -> Result<Mounts<'r>, EngineError> {
    let is_external_database = !catalog::versions(txn, PluginType::Database, name)?.is_empty();
    let has_type = |actual: PluginType| kind.is_none_or(|kind| kind == actual);
    mounts.retain(|mounted| {
        let Some((engine, _)) = mounted.engine() else { return false };
        let is_named = if mounted.plugin.is_some() { mounted.row.kind == name } else { engine.is_called(name) };
        let has_database = (engine.plugins)().iter().any(|product| is_external_database || *product == name);
        is_named && has_type(mounted.class.into()) || has_database && has_type(PluginType::Database)
    });
    Ok(mounts)
}

async fn reload(api: &PluginsApi, call: &Call<'_>, txn: &mut Txn, mounts: Mounts<'_>) -> Result<Reply, EngineError> {
    let id = random_uuid(call.mount.entropy.as_ref());
    let reply = Reply::json(json!({ "reload_id": id }));
    let reply = if mounts.is_empty() { reply.warn("no plugins were reloaded") } else { reply };
    match call.data().text("scope")?.unwrap_or_default().as_str() {
        "" => reload_here(api, &mounts).await.map(|()| reply),
        // Every node opens a mount again when its row is written.
        "global" => {
            // A secondary drops this transaction if it forwards the request, and the primary lacks its local mounts.
            if txn.reader().role().is_secondary() {
                reload_here(api, &mounts.iter().copied().filter(|mounted| mounted.is_local()).collect()).await?;
            }
            for key in mounts.iter().map(|mounted| mounted.row_key()) {
                if let Some(mut row) = txn.get_json::<MountEntry>(&key)? {
                    row.plugin.iter_mut().for_each(|plugin| plugin.reload_id.clone_from(&id));
                    txn.put_json(key, &row);
                }
            }
            Ok(reply.with_status(202))
        }
        _ => Err(EngineError::invalid("reload scope must be omitted or 'global'")),
    }
}

/// Returns once the external plugins run again.
async fn reload_here(api: &PluginsApi, mounts: &Mounts<'_>) -> Result<(), EngineError> {
    mounts.iter().for_each(|mounted| api.mounts.reopen(mounted));
    let plugins: Vec<_> = mounts.iter().filter_map(|mounted| mounted.plugin.as_ref()).collect();
    api.mounts.plugins().reload(&plugins);
    let starts: Vec<_> = plugins.iter().map(|plugin| plugin.supervisor.enter()).collect();
    join_all(starts).await.into_iter().try_for_each(|started| started.map(drop))
}
