//! `sys/health/report` and `sys/replication/drill`: the health of the set, and the rehearsal of a site's loss.

use std::sync::Arc;

use coffer_sdk::Operation::{Read, Update};
use coffer_sdk::{Access, Call, EngineError, Field, FieldType, Fields, Reply, WriteScope};
use coffer_types::Timestamp;
use serde_json::json;

use crate::base::SystemHandler::AsyncHandler;
use crate::base::{SystemApi, SystemEndpoint};
use crate::health::HealthReporter;
use crate::set::{DrillRequest, Replication};

pub(crate) struct HealthApi {
    pub reporter: Arc<HealthReporter>,
    pub replication: Arc<Replication>,
}

type Endpoint = SystemEndpoint<HealthApi>;

const REPORT: &[Field] =
    &[Field::new("cached", FieldType::Flag, "Whether the newest report is returned, without querying the nodes.").with_default("false")];

const DRILL: &[Field] = &[
    Field::new("site", FieldType::Text, "Id of the site that becomes silent. Required."),
    Field::new("duration", FieldType::Duration, "Duration of the silence, at most 15m.").with_default("1m"),
    Field::new("dry_run", FieldType::Flag, "Whether the drill is only checked.").with_default("false"),
];

static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        "health/report",
        &[Read],
        "Returns all sites and nodes of the set, and the findings about them.",
        AsyncHandler(|api, call, _| Box::pin(api.report(call))),
    )
    .fields(Fields::Typed(&[REPORT]))
    // Only the active node has the state of the nodes and the links.
    .writes(WriteScope::Local)
    .last_resort(),
    Endpoint::new(
        "replication/drill",
        &[Update],
        "Makes a site silent for a time, if the set survives that without a loss.",
        AsyncHandler(|api, call, _| Box::pin(api.drill(call))),
    )
    .fields(Fields::Typed(&[DRILL]))
    .rejects_unknown_fields()
    .access(Access::Sudo)
    .writes(WriteScope::Local),
];

impl SystemApi for HealthApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

impl HealthApi {
    async fn report(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        let is_cached = call.data().flag("cached")? == Some(true);
        let report = if is_cached { self.reporter.cached_report().await? } else { self.reporter.report().await? };
        Ok(Reply::json(json!(*report)))
    }

    async fn drill(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        let data = call.data();
        let site = data.required_text("site")?;
        let seconds = data.ttl("duration")?.map_or(60, |duration| duration.0);
        let is_dry_run = data.flag("dry_run")? == Some(true);
        let drill = self.replication.drill(DrillRequest { site: site.clone(), seconds, is_dry_run }).await?;
        Ok(Reply::json(json!({
            "site": site,
            "dry_run": is_dry_run,
            "start": drill.map(|drill| Timestamp(drill.start_ms).rfc3339()),
            "end": drill.map(|drill| Timestamp(drill.end_ms).rfc3339()),
        })))
    }
}
