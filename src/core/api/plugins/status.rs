//! `sys/plugins/status`.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::PluginsApi;
use crate::mounts::{MountedEngine, catalog};
use coffer_barrier::Txn;
use coffer_plugin::MountStatus;
use coffer_sdk::{EngineError, Reply};

pub(super) async fn read(api: &PluginsApi, txn: &mut Txn) -> Result<Reply, EngineError> {
    let entries = catalog::entries(txn)?;
    let reports = api.replication.check_plugin_files(&entries).await?;
    let nodes = |index| -> BTreeMap<_, _> {
        reports.iter().map(|(node, report)| (node, report.problem(index).unwrap_or_else(|| "ok".to_owned()))).collect()
    };
    let binaries: BTreeMap<_, _> = entries.iter().enumerate().map(|(index, entry)| (entry.to_string(), nodes(index))).collect();
    let mounts: BTreeMap<_, _> = api.router()?.all().filter_map(|mounted| Some((mounted.mount.path.clone(), status(mounted)?))).collect();
    Ok(Reply::json(json!({ "mounts": mounts, "binaries": binaries })))
}

fn status(mounted: &MountedEngine) -> Option<Value> {
    let plugin = &mounted.row.kind;
    Some(match mounted.plugin.as_ref()?.supervisor.status() {
        MountStatus::Stopped => json!({ "plugin": plugin, "state": "stopped" }),
        MountStatus::Starting => json!({ "plugin": plugin, "state": "starting" }),
        MountStatus::Running(entry, pid) => json!({ "plugin": plugin, "state": "running", "version": entry.version, "pid": pid }),
        MountStatus::Failed(error) => json!({ "plugin": plugin, "state": "failed", "error": error.0 }),
    })
}
