//! The endpoints below `sys/replication/performance/divergence` and `sys/replication/dr/secondary/divergence`.

use std::sync::Arc;

use serde_json::{Map, Value, json};

use super::items::{DivergedPath, PageQuery, one, page};
use super::take_over::{HandOverRequest, TAKE_OVER};
use super::{Divergence, LeftRow, left};
use crate::base::SystemHandler::{AsyncHandler, SyncHandler};
use crate::base::{SystemApi, SystemEndpoint};
use crate::set::dr::operation_token;
use crate::set::dry_run::DRY_RUN;
use crate::snapshots::Snapshots;
use coffer_barrier::{Keyring, Txn};
use coffer_sdk::Operation::{List, Read, Update};
use coffer_sdk::{Access, Call, EngineError, Field, FieldType, Fields, Reply, WriteScope};
use coffer_types::limits::PAGE_NAMES_MAX;
use coffer_types::{Timestamp, object};

/// The endpoints of this module.
#[derive(Debug)]
pub struct DivergenceApi(pub Arc<Divergence>, pub Arc<Snapshots>);

/// An endpoint of this module.
type Endpoint = SystemEndpoint<DivergenceApi>;

const PAGE: Fields = Fields::Typed(&[PAGE_FIELDS]);
const DR_TOKEN: &[Field] = &[Field::new(operation_token::FIELD, FieldType::Text, "DR operation token. Default: the token of the request.")];
const PAGE_FIELDS: &[Field] = &[
    Field::new("after", FieldType::Text, "Path before the first one to return."),
    Field::new("limit", FieldType::Integer, "Maximum number of paths to return."),
];
const WHICH: &[Field] = &[
    Field::new("path", FieldType::Text, "API path, as the list returns it. Required unless all is true."),
    Field::new("all", FieldType::Flag, "Whether to include all paths.").with_default("false"),
];
const SKIP_SNAPSHOT: Field =
    Field::new("skip_snapshot", FieldType::Flag, "Whether all=true saves no snapshot with the discarded values.").with_default("false");
const FORCE: &[Field] = &[Field::new(
    "force",
    FieldType::Flag,
    "Whether to replace paths that were changed on the primary since. The replaced values are set aside there.",
)
.with_default("false")];

static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        "replication/performance/divergence",
        &[Read],
        "Shows a summary of writes that this cluster has and its primary lacks.",
        SyncHandler(|api, _, txn| api.0.summary(txn)),
    )
    .fields(PAGE),
    Endpoint::new(
        "replication/performance/divergence",
        &[List],
        "Lists the paths of writes that this cluster has and its primary lacks.",
        SyncHandler(|api, call, _| api.0.list(call)),
    )
    .fields(PAGE),
    Endpoint::new(
        "replication/performance/divergence/export/*path",
        &[Read],
        "Exports writes that the primary lacks, with their values: one path or all.",
        SyncHandler(|api, call, _| api.0.export(call)),
    )
    .fields(PAGE)
    .access(Access::Sudo),
    Endpoint::new(
        "replication/performance/divergence/hand-over",
        &[Update],
        "Hands writes over to the primary: path=… or all=true. Fails if one is left, such as a path that was changed there since, without force=true.",
        AsyncHandler(|api, call, _| Box::pin(api.0.hand_over(call))),
    )
    .fields(Fields::Typed(&[WHICH, FORCE, &[DRY_RUN]]))
    .access(Access::Sudo)
    .writes(WriteScope::Cluster),
    Endpoint::new(
        "replication/performance/divergence/discard",
        &[Update],
        "Discards writes that the primary lacks: path=… or all=true.",
        AsyncHandler(|api, call, _| Box::pin(api.0.discard(call, &api.1))),
    )
    .fields(Fields::Typed(&[WHICH, &[DRY_RUN, SKIP_SNAPSHOT]]))
    .access(Access::Sudo)
    .writes(WriteScope::Cluster),
    Endpoint::new(
        TAKE_OVER,
        &[Update],
        "Accepts writes that another cluster of the set hands over. Called by that cluster.",
        SyncHandler(take),
    )
    .fields(Fields::Any)
    .access(Access::Sudo),
    Endpoint::new(
        "replication/dr/secondary/divergence",
        &[Read],
        "Shows a summary of writes that this DR secondary has and its primary lacks.",
        SyncHandler(|api, _, txn| api.0.summary(txn)),
    )
    .fields(Fields::Typed(&[DR_TOKEN])),
    Endpoint::new(
        "replication/dr/secondary/divergence",
        &[List],
        "Lists the paths of writes that this DR secondary has and its primary lacks, revocations of tokens included.",
        SyncHandler(|api, call, _| api.0.list(call)),
    )
    .fields(Fields::Typed(&[DR_TOKEN, PAGE_FIELDS])),
    Endpoint::new(
        "replication/dr/secondary/divergence/hand-over",
        &[Update],
        "Hands writes over to the DR primary, revocations first: path=… or all=true.",
        AsyncHandler(|api, call, _| Box::pin(api.0.hand_over(call))),
    )
    .fields(Fields::Typed(&[DR_TOKEN, WHICH, FORCE, &[DRY_RUN]]))
    .access(Access::Sudo)
    .writes(WriteScope::Cluster),
    Endpoint::new(
        "replication/dr/secondary/divergence/discard",
        &[Update],
        "Discards writes that the DR primary lacks: path=… or all=true.",
        AsyncHandler(|api, call, _| Box::pin(api.0.discard(call, &api.1))),
    )
    .fields(Fields::Typed(&[DR_TOKEN, WHICH, &[DRY_RUN, SKIP_SNAPSHOT]]))
    .access(Access::Sudo)
    .writes(WriteScope::Cluster),
];

impl SystemApi for DivergenceApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

fn take(api: &DivergenceApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let request = HandOverRequest::parse(call.data())?;
    if request.items.iter().chain(&request.trial_items).any(|item| !item.local_rows.is_empty()) {
        return Err(EngineError::invalid("local rows are handed over only within a DR pair"));
    }
    let result = api.0.take_over(txn, &request)?;
    Ok(Reply::json(json!(result)))
}

impl LeftRow {
    /// Writes with expired records are lost only if there is no snapshot either.
    fn to_response_data(&self) -> Value {
        let (in_snapshot, lost) = if self.snapshot.is_some() { (self.lost, 0) } else { (0, self.lost) };
        let mut data = object(json!({
            "set_aside": Timestamp(self.at_ms).rfc3339(),
            "writes": self.writes,
            "writes_set_aside": self.writes.saturating_sub(self.lost),
            "writes_in_snapshot": in_snapshot,
            "writes_lost": lost,
            "parted_at_wal": self.parted.wal,
            "parted_at_generation": self.parted.generation,
        }));
        if self.is_minimum {
            data.insert("writes_is_minimum".to_owned(), json!(true));
        }
        if let Some(snapshot) = &self.snapshot {
            data.insert("snapshot".to_owned(), json!(snapshot));
        }
        Value::Object(data)
    }
}

impl Divergence {
    pub(super) fn held(&self) -> Result<Arc<Keyring>, EngineError> {
        let barrier_keys = self.ctx.keys().map_err(|sealed| EngineError::Unavailable(sealed.to_string()))?;
        Ok(barrier_keys.keyring.clone())
    }

    fn page(&self, call: &Call<'_>) -> Result<Vec<DivergedPath>, EngineError> {
        let mut query = PageQuery::page(call.data().text("after")?);
        if let Some(limit) = call.data().integer("limit")?.and_then(|limit| usize::try_from(limit).ok()).filter(|limit| *limit > 0) {
            query.limit = limit.min(PAGE_NAMES_MAX);
        }
        Ok(page(self.ctx.store.reader().as_ref(), self.held()?.as_ref(), &query)?)
    }

    fn list(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        let items = self.page(call)?;
        if items.is_empty() {
            return Ok(Reply::not_found());
        }
        let info = items.iter().map(|item| {
            let is_deleted = item.latest().all(|row| row.value.is_none());
            (item.path.clone(), json!({ "written": item.written().rfc3339(), "deleted": is_deleted }))
        });
        let info: Map<String, Value> = info.collect();
        let keys: Vec<&str> = items.iter().map(|item| item.path.as_str()).collect();
        Ok(Reply::json(json!({ "keys": keys, "key_info": info })))
    }

    fn summary(&self, txn: &mut Txn) -> Result<Reply, EngineError> {
        let histories = left(txn)?;
        let data: Vec<Value> = histories.iter().map(LeftRow::to_response_data).collect();
        Ok(Reply::json(json!({ "is_empty": self.waiting_writes(txn)? == 0, "histories": data })))
    }

    fn export(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        let path = call.captures.get("path");
        if path.is_empty() {
            let items = self.page(call)?;
            let next = items.last().map(|item| item.path.clone());
            let data: Map<String, Value> = items.iter().map(|item| (item.path.clone(), item.to_response_data())).collect();
            return Ok(Reply::json(json!({ "paths": data, "after": next })));
        }
        let diverged = one(self.ctx.store.reader().as_ref(), self.held()?.as_ref(), path)?;
        Ok(diverged.map_or_else(Reply::not_found, |item| Reply::json(item.to_response_data())))
    }
}
