//! `sys/internal/counters/activity` and `…/config`: reports about active clients, and the settings of client counting.

use std::sync::Arc;

use serde_json::{Map, Value, json};

use crate::access::token::activity::{ActivityConfig, ActivityLog, ActivityReport, ClientCounts, CountsByMount};
use crate::base::SystemHandler::{AsyncHandler, SyncHandler};
use crate::base::{SystemApi, SystemEndpoint, keys};
use crate::mounts::MountTable;
use coffer_barrier::Txn;
use coffer_pool::run_blocking;
use coffer_sdk::Operation::{Read, Update};
use coffer_sdk::{Call, EngineError, Field, FieldType, Fields, HandlerFuture, Reply};
use coffer_types::{Month, Timestamp};

/// `sys/internal/counters/activity` and `…/config`.
pub struct ActivityApi {
    /// Active clients.
    pub log: Arc<ActivityLog>,
    /// Paths of the auth methods.
    pub mounts: Arc<MountTable>,
}

type Endpoint = SystemEndpoint<ActivityApi>;

/// Largest value of `retention_months` and `default_report_months`.
const MONTHS_MAX: i64 = 60;

const PERIOD: Fields = Fields::Typed(&[&[
    Field::new("start_time", FieldType::Text, "Start of the period: RFC 3339 or Unix time. Default: default_report_months before the end."),
    Field::new("end_time", FieldType::Text, "End of the period: RFC 3339 or Unix time. Default: now."),
    Field::new("current_billing_period", FieldType::Flag, "Accepted for compatibility, without effect."),
    Field::new("limit_namespaces", FieldType::Integer, "Accepted for compatibility, without effect: there is only the root namespace."),
]]);

const CONFIG: Fields = Fields::Typed(&[&[
    Field::new("enabled", FieldType::Text, "enable, disable or default, which is to count clients.").with_default("default"),
    Field::new("default_report_months", FieldType::Integer, "Number of months that a report covers without start_time.").with_default("12"),
    Field::new("retention_months", FieldType::Integer, "Number of past months that are stored.").with_default("24"),
]]);

static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        "internal/counters/activity",
        &[Read],
        "Returns the number of clients in a period, by month and auth method.",
        AsyncHandler(activity),
    )
    .fields(PERIOD)
    .id("internal-client-activity-report-counts"),
    Endpoint::new(
        "internal/counters/activity/monthly",
        &[Read],
        "Returns the number of clients in the current month.",
        AsyncHandler(current_month),
    )
    .fields(Fields::Any)
    .id("internal-client-activity-report-counts-this-month"),
    Endpoint::new("internal/counters/config", &[Read], "Returns the settings of client counting.", SyncHandler(config))
        .id("internal-client-activity-read-configuration"),
    Endpoint::new(
        "internal/counters/config",
        &[Update],
        "Configures client counting. Disabling it deletes the counts of the current month.",
        SyncHandler(configure),
    )
    .fields(CONFIG)
    .id("internal-client-activity-configure"),
];

impl SystemApi for ActivityApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

fn activity<'a>(api: &'a ActivityApi, call: &'a Call<'a>, txn: &'a mut Txn) -> HandlerFuture<'a> {
    Box::pin(async move {
        let config = ActivityConfig::read(txn)?;
        let now = Month::of(call.now);
        let last = month(call, "end_time")?.unwrap_or(now).min(now);
        let first = month(call, "start_time")?.unwrap_or_else(|| last.minus(config.default_report_months.saturating_sub(1)));
        if first > last {
            return Err(EngineError::invalid("start_time is later than end_time"));
        }
        let report = api.report(txn, first.max(now.minus(config.retention_months)), last).await?;
        if report.total.is_empty() {
            return Ok(Reply::empty());
        }
        Ok(Reply::json(json!({
            "start_time": first.first_second(),
            "end_time": last.last_second(),
            "total": sum(&report.total),
            "by_namespace": api.namespaces(&report.total),
            "months": api.months(&report),
        })))
    })
}

fn current_month<'a>(api: &'a ActivityApi, call: &'a Call<'a>, txn: &'a mut Txn) -> HandlerFuture<'a> {
    Box::pin(async move {
        let now = Month::of(call.now);
        let report = api.report(txn, now, now).await?;
        let mut data = sum(&report.total);
        data.insert("by_namespace".to_owned(), api.namespaces(&report.total));
        data.insert("months".to_owned(), api.months(&report));
        Ok(Reply::data(data))
    })
}

fn config(_: &ActivityApi, _: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let config = ActivityConfig::read(txn)?;
    let enabled = match config.enabled {
        None => "default-enabled",
        Some(true) => "enable",
        Some(false) => "disable",
    };
    Ok(Reply::json(json!({
        "enabled": enabled,
        "default_report_months": config.default_report_months,
        "retention_months": config.retention_months,
        "minimum_retention_months": 0,
        "queries_available": !txn.stored_paths(&keys::active_clients(), None, 1)?.is_empty(),
        "reporting_enabled": false,
        "billing_start_timestamp": null,
    })))
}

/// Fields that aren't sent keep their values.
fn configure(_: &ActivityApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let (data, mut config) = (call.data(), ActivityConfig::read(txn)?);
    match data.text("enabled")?.as_deref() {
        None => {}
        Some("default") => config.enabled = None,
        Some("enable") => config.enabled = Some(true),
        Some("disable") => config.enabled = Some(false),
        Some(_) => return Err(EngineError::invalid("enabled must be one of \"default\", \"enable\", \"disable\"")),
    }
    for (field, least, months) in
        [("default_report_months", 1, &mut config.default_report_months), ("retention_months", 0, &mut config.retention_months)]
    {
        let Some(sent) = data.integer(field)? else { continue };
        *months = u32::try_from(sent)
            .ok()
            .filter(|_| (least..=MONTHS_MAX).contains(&sent))
            .ok_or_else(|| EngineError::invalid(format!("{field} must be between {least} and {MONTHS_MAX}")))?;
    }
    txn.put_json(keys::config("activity"), &config);
    Ok(Reply::empty())
}

/// Reads the month of a time, which is RFC 3339 or Unix time.
fn month(call: &Call<'_>, field: &str) -> Result<Option<Month>, EngineError> {
    let Some(text) = call.data().text(field)?.filter(|text| !text.is_empty()) else { return Ok(None) };
    let time = text.parse().map(Timestamp::from_secs).ok().or_else(|| Timestamp::parse_rfc3339(&text));
    let time = time.ok_or_else(|| EngineError::invalid(format!("{field} must be RFC 3339, such as 2026-01-31T00:00:00Z, or Unix time")))?;
    Ok(Some(Month::of(time)))
}

fn counts_json(counts: ClientCounts) -> Map<String, Value> {
    let fields = [
        ("distinct_entities", counts.entities),
        ("entity_clients", counts.entities),
        ("non_entity_tokens", counts.tokens),
        ("non_entity_clients", counts.tokens),
        ("secret_syncs", 0),
        ("acme_clients", 0),
        ("clients", counts.entities + counts.tokens),
    ];
    fields.into_iter().map(|(name, count)| (name.to_owned(), count.into())).collect()
}

fn sum(by_mount: &CountsByMount) -> Map<String, Value> {
    let add =
        |sum: ClientCounts, one: &ClientCounts| ClientCounts { entities: sum.entities + one.entities, tokens: sum.tokens + one.tokens };
    counts_json(by_mount.values().fold(ClientCounts::default(), add))
}

impl ActivityApi {
    async fn report(&self, txn: &Txn, first: Month, last: Month) -> Result<ActivityReport, EngineError> {
        let (log, reader) = (self.log.clone(), Arc::clone(txn.reader()));
        let report = run_blocking(move || log.report(reader.as_ref(), first, last)).await;
        let report = report.map_err(|_| EngineError::Unavailable("the count was cancelled".to_owned()))?;
        report.map_err(|error| EngineError::Barrier(error.into()))
    }

    /// Returns the root namespace, or an empty list without clients.
    fn namespaces(&self, by_mount: &CountsByMount) -> Value {
        if by_mount.is_empty() {
            return json!([]);
        }
        let router = self.mounts.router().ok();
        let path = |id: &str| match router.as_ref().and_then(|router| router.by_id(id)) {
            Some(mounted) => mounted.mount.path.clone(),
            None if id == "token" => "auth/token/".to_owned(),
            None => format!("deleted mount; id {id:?}"),
        };
        let mounts: Vec<Value> =
            by_mount.iter().map(|(id, counts)| json!({ "mount_path": path(id), "counts": counts_json(*counts) })).collect();
        json!([{ "namespace_id": "root", "namespace_path": "", "counts": sum(by_mount), "mounts": mounts }])
    }

    fn months(&self, report: &ActivityReport) -> Value {
        let months = report.months.iter().map(|(month, clients)| {
            json!({
                "timestamp": month.first_second(),
                "counts": sum(&clients.active),
                "namespaces": self.namespaces(&clients.active),
                "new_clients": { "counts": sum(&clients.new), "namespaces": self.namespaces(&clients.new) },
            })
        });
        months.collect()
    }
}
