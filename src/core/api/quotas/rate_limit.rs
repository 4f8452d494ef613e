//! `sys/quotas/rate-limit/:name`.

use serde_json::{Value, json};

use super::{QuotasApi, name, target};
use crate::access::quota::rules::{GroupBy, RateLimit};
use crate::base::keys;
use coffer_barrier::Txn;
use coffer_sdk::{Call, EngineError, Field, FieldData, FieldType, Reply};

pub(super) const FIELDS: &[Field] = &[
    Field::new("rate", FieldType::Json, "Maximum number of requests of a client in an interval. Required."),
    Field::refused("type", FieldType::Text, "Not supported: the path selects the type.").with_default("rate-limit"),
    Field::new("interval", FieldType::Duration, "Length of the interval.").with_default("1s"),
    Field::new(
        "block_interval",
        FieldType::Duration,
        "Time that a client is blocked after exceeding the rate. Default: until the next interval.",
    ),
    Field::new(
        "group_by",
        FieldType::Text,
        "Grouping of requests into clients: ip, none (all together), entity_then_ip or entity_then_none. Default: ip.",
    )
    .with_default("ip"),
    Field::new(
        "secondary_rate",
        FieldType::Json,
        "Rate for requests without an entity, if group_by is entity_then_ip or entity_then_none. Default: the same rate.",
    ),
];

/// Reads a number of requests, which may be a fraction.
fn rate(data: &FieldData, field: &str) -> Result<Option<f64>, EngineError> {
    let rate = match data.get(field) {
        None => return Ok(None),
        Some(Value::Number(number)) => number.as_f64(),
        Some(Value::String(text)) => text.trim().parse().ok(),
        Some(_) => None,
    };
    let invalid = || EngineError::invalid(format!("'{field}' is invalid"));
    rate.filter(|rate: &f64| rate.is_finite() && *rate > 0.0).ok_or_else(invalid).map(Some)
}

fn group_by(data: &FieldData) -> Result<GroupBy, EngineError> {
    let Some(text) = data.text("group_by")?.filter(|text| !text.is_empty()) else { return Ok(GroupBy::default()) };
    let matching = GroupBy::NAMES.into_iter().find(|(name, _)| *name == text);
    let names = || GroupBy::NAMES.map(|(name, _)| name).join(", ");
    matching.map(|(_, group_by)| group_by).ok_or_else(|| EngineError::invalid(format!("'group_by' is invalid: it is one of {}", names())))
}

/// Fields that aren't sent get their defaults.
pub(super) fn write(api: &QuotasApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let (name, data) = (name(call)?, call.data());
    let rate_max = rate(data, "rate")?.ok_or_else(|| EngineError::invalid("'rate' is invalid"))?;
    if data.is_negative("interval") {
        return Err(EngineError::invalid("'interval' is invalid"));
    }
    if data.is_negative("block_interval") {
        return Err(EngineError::invalid("'block' is invalid"));
    }
    let (target, group_by) = (target::read(api, data)?, group_by(data)?);
    // Clients send zero for a rate that is not set.
    let is_unset = data.get("secondary_rate").is_some_and(|value| value.as_u64() == Some(0) || value.as_str() == Some("0"));
    let secondary_rate = if is_unset { None } else { rate(data, "secondary_rate")? };
    if secondary_rate.is_some() && !group_by.by_entity() {
        return Err(EngineError::invalid("'secondary_rate' needs 'group_by' to be entity_then_ip or entity_then_none"));
    }
    let rule = RateLimit {
        rate: rate_max,
        interval_secs: data.ttl("interval")?.map_or(1, |ttl| ttl.0.max(1)),
        block_secs: data.ttl("block_interval")?.map_or(0, |ttl| ttl.0),
        inheritable: data.flag("inheritable")?.unwrap_or(target.mount.is_empty()),
        group_by,
        secondary_rate: secondary_rate.unwrap_or(0.0),
        place: target,
    };
    let row = keys::rate_limit(name);
    let existing = api.quotas.begin_change(txn)?;
    super::check(&existing.rate_limits, name, &rule.place)?;
    txn.put_json(row, &rule);
    target::written(api, &rule.place, rule.inheritable)
}

pub(super) fn read(name: &str, txn: &mut Txn) -> Result<Reply, EngineError> {
    let Some(rule) = txn.get_json::<RateLimit>(&keys::rate_limit(name))? else { return Ok(Reply::not_found()) };
    let mut data = json!({
        "type": "rate-limit",
        "name": name,
        "path": rule.place.path(),
        "role": rule.place.role,
        "rate": number(rule.rate),
        "interval": rule.interval_secs,
        "block_interval": rule.block_secs,
        "inheritable": rule.inheritable,
        "group_by": rule.group_by.name(),
    });
    if rule.group_by.by_entity() {
        data["secondary_rate"] = number(if rule.secondary_rate > 0.0 { rule.secondary_rate } else { rule.rate });
    }
    Ok(Reply::json(data))
}

/// Returns integers without a fraction, as clients expect.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "only small integers are converted")]
fn number(rate: f64) -> Value {
    if rate.fract() == 0.0 && rate < 1e15 { json!(rate as u64) } else { json!(rate) }
}
