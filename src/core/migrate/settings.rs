//! Settings of the server: CORS, headers of the web interface, audited headers, key rotation, and the counting of clients.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::snapshot_sink::SnapshotSink;
use crate::access::token::activity::ActivityConfig;
use crate::base::keys;
use crate::mounts::Cors;
use crate::node::seal::RotateConfig;
use coffer_vault_backup::{BackupError, MigrationReport, UnsealedBackup, seconds};

#[derive(Default, Deserialize)]
#[serde(default)]
struct SourceCors {
    /// 1 if CORS is enabled.
    enabled: u32,
    allowed_origins: Option<Vec<String>>,
    allowed_headers: Option<Vec<String>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct SourceUi {
    headers: BTreeMap<String, Vec<String>>,
}

#[derive(Deserialize)]
struct SourceAuditedHeader {
    hmac: bool,
}

#[derive(Deserialize)]
struct SourceActivity {
    /// `default`, `enable` or `disable`.
    enabled: Option<String>,
    default_report_months: Option<u32>,
    retention_months: Option<u32>,
}

pub(super) fn migrate(backup: &UnsealedBackup, sink: &mut SnapshotSink<'_>, report: &mut MigrationReport) -> Result<(), BackupError> {
    take_rotation(backup, sink, report)?;
    take_activity(backup, sink)?;
    if let Some(source) = backup.json::<SourceCors>("sys/config/cors")?.filter(|source| source.enabled == 1) {
        let cors = Cors {
            enabled: true,
            allowed_origins: source.allowed_origins.unwrap_or_default(),
            allowed_headers: source.allowed_headers.unwrap_or_default(),
        };
        sink.write(|txn| txn.put_json(keys::config("cors"), &cors))?;
    }
    let ui: SourceUi = backup.json("sys/uiconfig")?.unwrap_or_default();
    for (name, values) in ui.headers {
        sink.write(|txn| txn.put_json(keys::config(&format!("ui-headers/{}", name.to_lowercase())), &values))?;
    }
    let audited: BTreeMap<String, SourceAuditedHeader> = backup.json("sys/audited-headers-config/audited-headers")?.unwrap_or_default();
    for (name, header) in audited {
        sink.write(|txn| txn.put_json(keys::config(&format!("audited-headers/{}", name.to_lowercase())), &header.hmac))?;
    }
    Ok(())
}

fn take_rotation(backup: &UnsealedBackup, sink: &mut SnapshotSink<'_>, report: &mut MigrationReport) -> Result<(), BackupError> {
    let (source, default) = (backup.key_rotation(), RotateConfig::default());
    let max_operations = if source.max_operations == 0 { default.max_operations } else { source.max_operations };
    let config = RotateConfig { enabled: !source.disabled, max_operations, interval: seconds(source.interval) };
    match config.check() {
        Ok(()) if config == default => {}
        Ok(()) => sink.write(|txn| config.write(txn))?,
        Err(error) => report.change("sys/rotate/config", format!("{error}, so the new cluster has the default settings")),
    }
    Ok(())
}

fn take_activity(backup: &UnsealedBackup, sink: &mut SnapshotSink<'_>) -> Result<(), BackupError> {
    let Some(source) = backup.json::<SourceActivity>("sys/counters/activity/config")? else { return Ok(()) };
    let default = ActivityConfig::default();
    let config = ActivityConfig {
        enabled: source.enabled.filter(|enabled| enabled == "enable" || enabled == "disable").map(|enabled| enabled == "enable"),
        default_report_months: source.default_report_months.filter(|months| *months > 0).unwrap_or(default.default_report_months),
        retention_months: source.retention_months.unwrap_or(default.retention_months),
    };
    sink.write(|txn| txn.put_json(keys::config("activity"), &config))
}
