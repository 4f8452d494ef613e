//! `sys/internal/counters/activity` and `…/config`: reports about active clients, and the settings of client counting.

mod export;
mod origin;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::{Map, Value, json};

use crate::access::token::activity::{ActiveClient, ActivityConfig, ActivityLog, ActivityReport, ClientCounts, CountsByMount};
use crate::base::SystemHandler::{AsyncHandler, SyncHandler};
use crate::base::{SystemApi, SystemEndpoint, keys};
use crate::mounts::MountTable;
use coffer_barrier::Txn;
use coffer_pool::run_blocking;
use coffer_sdk::Operation::{Read, Update};
use coffer_sdk::{Access, Call, EngineError, Field, FieldType, Fields, HandlerFuture, Reply};
use coffer_types::{Month, Timestamp};
use export::Export;
use origin::{Origin, Origins};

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

const PERIOD: &[Field] = &[
    Field::new("start_time", FieldType::Text, "Start of the period: RFC 3339 or Unix time. Default: default_report_months before the end."),
    Field::new("end_time", FieldType::Text, "End of the period: RFC 3339 or Unix time. Default: now."),
];
const FORMAT: &[Field] =
    &[Field::new("format", FieldType::Text, "json, for one line of JSON for each client, or csv.").with_default("json")];
const REPORT: &[Field] = &[
    Field::new("current_billing_period", FieldType::Flag, "Accepted for compatibility, without effect."),
    Field::new("limit_namespaces", FieldType::Integer, "Number of namespaces to list, those with most clients first. Default: all."),
];

const CONFIG: Fields = Fields::Typed(&[&[
    Field::new("enabled", FieldType::Text, "enable, disable or default, which is to count clients.").with_default("default"),
    Field::new("default_report_months", FieldType::Integer, "Number of months that a report covers without start_time.").with_default("12"),
    Field::new("retention_months", FieldType::Integer, "Number of past months that are stored.").with_default("24"),
]]);

static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        "internal/counters/activity",
        &[Read],
        "Returns the number of clients in a period, by month, namespace and auth method.",
        AsyncHandler(activity),
    )
    .fields(Fields::Typed(&[PERIOD, REPORT]))
    .id("internal-client-activity-report-counts"),
    Endpoint::new(
        "internal/counters/activity/monthly",
        &[Read],
        "Returns the number of clients in the current month.",
        AsyncHandler(current_month),
    )
    .fields(Fields::Any)
    .id("internal-client-activity-report-counts-this-month"),
    Endpoint::new("internal/counters/activity/export", &[Read], "Returns a record for each client in a period.", AsyncHandler(export))
        .fields(Fields::Typed(&[PERIOD, FORMAT]))
        .access(Access::Sudo)
        .id("internal-client-activity-export"),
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
        let (period, origins) = (period(call, txn)?, Origins::new(&api.mounts, &call.mount.namespace)?);
        let limit = call.data().integer("limit_namespaces")?.and_then(|limit| usize::try_from(limit).ok()).filter(|limit| *limit > 0);
        let report = api.scan(txn, period, &origins, ActivityReport::default(), |report, client, _| report.add(client)).await?;
        if report.total.is_empty() {
            return Ok(Reply::empty());
        }
        let mut by_namespace = namespaces(&origins, &report.total);
        by_namespace.truncate(limit.unwrap_or(usize::MAX));
        Ok(Reply::json(json!({
            "start_time": period.0.first_second(),
            "end_time": period.1.last_second(),
            "total": sum(report.total.values()),
            "by_namespace": by_namespace,
            "months": months(&origins, &report),
        })))
    })
}

fn current_month<'a>(api: &'a ActivityApi, call: &'a Call<'a>, txn: &'a mut Txn) -> HandlerFuture<'a> {
    Box::pin(async move {
        let (now, origins) = (Month::of(call.now), Origins::new(&api.mounts, &call.mount.namespace)?);
        let report = api.scan(txn, (now, now), &origins, ActivityReport::default(), |report, client, _| report.add(client)).await?;
        let mut data = sum(report.total.values());
        data.insert("by_namespace".to_owned(), namespaces(&origins, &report.total).into());
        data.insert("months".to_owned(), months(&origins, &report));
        Ok(Reply::data(data))
    })
}

fn export<'a>(api: &'a ActivityApi, call: &'a Call<'a>, txn: &'a mut Txn) -> HandlerFuture<'a> {
    Box::pin(async move {
        let (period, origins) = (period(call, txn)?, Origins::new(&api.mounts, &call.mount.namespace)?);
        let export = Export::new(&call.data().text("format")?.unwrap_or_default())?;
        Ok(api.scan(txn, period, &origins, export, Export::add).await?.into_reply())
    })
}

/// Returns the first and the last month of the request.
fn period(call: &Call<'_>, txn: &mut Txn) -> Result<(Month, Month), EngineError> {
    let (config, now) = (ActivityConfig::read(txn)?, Month::of(call.now));
    let last = month(call, "end_time")?.unwrap_or(now).min(now);
    let first = month(call, "start_time")?.unwrap_or_else(|| last.minus(config.default_report_months.saturating_sub(1)));
    if first > last { Err(EngineError::invalid("start_time is later than end_time")) } else { Ok((first, last)) }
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

fn sum<'c>(counts: impl Iterator<Item = &'c ClientCounts>) -> Map<String, Value> {
    let add =
        |sum: ClientCounts, one: &ClientCounts| ClientCounts { entities: sum.entities + one.entities, tokens: sum.tokens + one.tokens };
    counts_json(counts.fold(ClientCounts::default(), add))
}

/// Returns a row for each namespace, those with most clients first.
fn namespaces(origins: &Origins, by_mount: &CountsByMount) -> Vec<Value> {
    let mut by_namespace: BTreeMap<_, BTreeMap<String, Vec<&ClientCounts>>> = BTreeMap::new();
    for (origin, counts) in by_mount.iter().filter_map(|(mount, counts)| Some((origins.get(mount)?, counts))) {
        by_namespace.entry((origin.namespace_path, origin.namespace_id)).or_default().entry(origin.mount_path).or_default().push(counts);
    }
    let mut rows = Vec::new();
    for ((path, id), mounts) in by_namespace {
        let counts = sum(mounts.values().flatten().copied());
        let mounts: Vec<_> =
            mounts.into_iter().map(|(path, counts)| json!({ "mount_path": path, "counts": sum(counts.into_iter()) })).collect();
        rows.push(json!({ "namespace_id": id, "namespace_path": path, "counts": counts, "mounts": mounts }));
    }
    rows.sort_by_key(|row| Reverse(row["counts"]["clients"].as_u64()));
    rows
}

fn months(origins: &Origins, report: &ActivityReport) -> Value {
    let months = report.months.iter().map(|(month, clients)| {
        json!({
            "timestamp": month.first_second(),
            "counts": sum(clients.active.values()),
            "namespaces": namespaces(origins, &clients.active),
            "new_clients": { "counts": sum(clients.new.values()), "namespaces": namespaces(origins, &clients.new) },
        })
    });
    months.collect()
}

impl ActivityApi {
    /// Adds the retained clients of a period to `result`, if `origins` has theirs.
    async fn scan<T: Send + 'static>(
        &self,
        txn: &mut Txn,
        (first, last): (Month, Month),
        origins: &Origins,
        mut result: T,
        add: fn(&mut T, ActiveClient<'_>, Origin),
    ) -> Result<T, EngineError> {
        let first = first.max(self.log.oldest_retained(ActivityConfig::read(txn)?));
        let (log, reader, origins) = (self.log.clone(), Arc::clone(txn.reader()), origins.clone());
        let scanned = run_blocking(move || {
            let visit =
                |client: ActiveClient<'_>| origins.get(client.mount).into_iter().for_each(|origin| add(&mut result, client, origin));
            log.scan(reader.as_ref(), first, last, visit).map(|()| result)
        });
        let scanned = scanned.await.map_err(|_| EngineError::Unavailable("the count was cancelled".to_owned()))?;
        scanned.map_err(|error| EngineError::Barrier(error.into()))
    }
}
