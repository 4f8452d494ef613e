//! `sys/config/history`: turns the history on, and reports what it covers.

use serde_json::json;

use super::HistoryApi;
use crate::base::NodeCheck;
use crate::history::{HistoryConfig, SCOPES};
use coffer_barrier::Txn;
use coffer_sdk::{Call, EngineError, Field, FieldType, Reply};
use coffer_types::{Scope, Ttl};

const BYTES_MIN: u64 = 1 << 20;

pub(super) const FIELDS: &[Field] = &[
    Field::new("retention", FieldType::Duration, "How long former values are kept, such as 72h. 0 turns the history off and deletes it.")
        .with_default("0"),
    Field::new(
        "max_bytes",
        FieldType::Integer,
        "Size limit of the shared history, and of each site's local one. Disabled mounts don't count.",
    )
    .with_default("1073741824"),
];

pub(super) fn read(api: &HistoryApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let config = HistoryConfig::read(txn)?;
    let mut catalog = api.catalog(call, txn)?;
    let start = api.history.start(&catalog.reader, Scope::Shared).ok();
    let shortened = catalog.shortened(&SCOPES)?.into_iter().map(|shortening| (shortening.path, shortening.start.rfc3339().into()));
    Ok(Reply::json(json!({
        "retention": config.retention_secs,
        "max_bytes": config.max_bytes,
        "used_bytes": api.history.used_bytes(),
        "start_time": start.map(|start| start.time().rfc3339()),
        "shortened": serde_json::Map::from_iter(shortened),
    })))
}

pub(super) async fn write(api: &HistoryApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let before = HistoryConfig::read(txn)?;
    let mut config = before;
    if let Some(retention) = call.data().ttl("retention")? {
        config.retention_secs = retention.0;
    }
    if let Some(bytes) = call.data().integer("max_bytes")? {
        let bytes = u64::try_from(bytes).ok().filter(|bytes| *bytes >= BYTES_MIN);
        config.max_bytes = bytes.ok_or_else(|| EngineError::Invalid(format!("max_bytes must be at least {BYTES_MIN}")))?;
    }
    let mut reply = Reply::empty();
    if config.is_enabled() && !before.is_enabled() {
        api.context.require_all_nodes(NodeCheck::Responds).await?;
        let retention = Ttl(config.retention_secs);
        reply = reply.warn(format!("Overwritten and deleted data now remains for {retention}, unless it is destroyed or purged."));
    }
    api.history.configure(txn, config)?;
    Ok(reply)
}
