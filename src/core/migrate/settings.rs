//! CORS, headers of the web interface, and audited headers.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::snapshot_sink::SnapshotSink;
use crate::base::keys;
use crate::mounts::Cors;
use coffer_migrate::{BackupError, UnsealedBackup};

/// Headers that rows contain besides the configured ones. Coffer always allows them.
const CLIENT_HEADERS: [&str; 3] = ["authorization", "content-type", "x-requested-with"];
const CLIENT_PREFIX: &str = "x-vault-";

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

pub(super) fn migrate(backup: &UnsealedBackup, sink: &mut SnapshotSink<'_>) -> Result<(), BackupError> {
    if let Some(source) = backup.json::<SourceCors>("sys/config/cors")?.filter(|source| source.enabled == 1) {
        let is_configured = |name: &String| {
            let name = name.to_lowercase();
            !CLIENT_HEADERS.contains(&name.as_str()) && !name.starts_with(CLIENT_PREFIX)
        };
        let cors = Cors {
            enabled: true,
            allowed_origins: source.allowed_origins.unwrap_or_default(),
            allowed_headers: source.allowed_headers.unwrap_or_default().into_iter().filter(is_configured).collect(),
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
