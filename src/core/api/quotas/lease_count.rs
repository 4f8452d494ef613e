//! `sys/quotas/lease-count/:name`.

use serde_json::json;

use super::{QuotasApi, name, target};
use crate::access::quota::leases::folder;
use crate::access::quota::rules::LeaseCount;
use crate::base::keys;
use coffer_barrier::Txn;
use coffer_sdk::{Call, EngineError, Field, FieldType, Reply};

pub(super) const FIELDS: &[Field] =
    &[Field::new("max_leases", FieldType::Integer, "Maximum number of leases that exist at the same time. Required.")];

/// Counts existing leases before the quota applies, so that logins need not wait for that.
pub(super) async fn write(api: &QuotasApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let (name, data) = (name(call)?, call.data());
    let max_leases = data.integer("max_leases")?.and_then(|max| u64::try_from(max).ok()).filter(|max| *max > 0);
    let target = target::read(api, data)?;
    let rule = LeaseCount {
        max_leases: max_leases.ok_or_else(|| EngineError::invalid("'max_leases' is invalid"))?,
        inheritable: data.flag("inheritable")?.unwrap_or(target.mount.is_empty()),
        place: target,
    };
    let folder = folder(&rule.place)?;
    let row = keys::lease_count_quota(name);
    let existing = api.quotas.begin_change(txn)?;
    super::check(&existing.lease_counts, name, &rule.place)?;
    api.quotas.leases.begin(&folder).await?;
    txn.put_json(row, &rule);
    target::written(api, &rule.place, rule.inheritable)
}

pub(super) async fn read(api: &QuotasApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let name = name(call)?;
    let Some(rule) = txn.get_json::<LeaseCount>(&keys::lease_count_quota(name))? else { return Ok(Reply::not_found()) };
    let quota = api.quotas.rules().lease_counts.get(name).cloned();
    let counter = match quota {
        Some(quota) => api.quotas.leases.count_or_list(quota).await?,
        None => 0,
    };
    Ok(Reply::json(json!({
        "type": "lease-count",
        "name": name,
        "path": rule.place.path(),
        "role": rule.place.role,
        "max_leases": rule.max_leases,
        "counter": counter,
        "inheritable": rule.inheritable,
    })))
}
