//! `sys/quotas/`: API of rate limits and lease count quotas.
//!
//! Not here: counting and enforcement (`access::quota`).

mod config;
mod lease_count;
mod rate_limit;
mod target;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use crate::access::quota::QuotaManager;
use crate::access::quota::rules::{QuotaTarget, RuleIndex};
use crate::base::SystemHandler::{AsyncHandler, SyncHandler};
use crate::base::{SystemApi, SystemEndpoint, keys};
use crate::mounts::MountTable;
use coffer_barrier::{BarrierError, Txn};
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::{Call, EngineError, Field, FieldType, Fields, Reply};
use coffer_types::limits::QUOTAS_MAX;
use coffer_types::{KeyPrefix, RowKey};

/// `sys/quotas`.
pub struct QuotasApi {
    /// Counts requests and leases.
    pub quotas: Arc<QuotaManager>,
    /// Validates the paths of quotas.
    pub mounts: Arc<MountTable>,
}

type Endpoint = SystemEndpoint<QuotasApi>;

const TARGET: &[Field] = &[
    Field::new(
        "path",
        FieldType::Text,
        "Mount that the quota applies to, or a path below a mount, which may end in *. Default: all requests.",
    ),
    Field::new(
        "role",
        FieldType::Text,
        "Role that the quota applies to. Requires the path of an auth method with roles. Default: any role.",
    ),
    Field::new("inheritable", FieldType::Flag, "Whether a quota of a namespace also applies to the namespaces below it."),
];

static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new("quotas/config", &[Read], "Returns the settings of all rate limits.", SyncHandler(|_, _, txn| config::read(txn)))
        .id("rate-limit-quotas-read-configuration"),
    Endpoint::new(
        "quotas/config",
        &[Update],
        "Configures the settings of all rate limits.",
        SyncHandler(|_, call, txn| config::write(call, txn)),
    )
    .fields(Fields::Typed(&[config::FIELDS]))
    .id("rate-limit-quotas-configure"),
    Endpoint::new(
        "quotas/rate-limit",
        &[List],
        "Lists the names of the rate limits.",
        SyncHandler(|_, _, txn| list(txn, &keys::rate_limits())),
    )
    .id("rate-limit-quotas-list"),
    Endpoint::new(
        "quotas/rate-limit/*name",
        &[Read],
        "Returns a rate limit.",
        SyncHandler(|_, call, txn| rate_limit::read(name(call)?, txn)),
    )
    .id("rate-limit-quotas-read"),
    Endpoint::new(
        "quotas/rate-limit/*name",
        &[Update],
        "Creates or updates a rate limit, which limits the requests of each client.",
        SyncHandler(rate_limit::write),
    )
    .fields(Fields::Typed(&[TARGET, rate_limit::FIELDS]))
    .id("rate-limit-quotas-write"),
    Endpoint::new(
        "quotas/rate-limit/*name",
        &[Delete],
        "Deletes a rate limit.",
        SyncHandler(|_, call, txn| delete(txn, keys::rate_limit(name(call)?))),
    )
    .id("rate-limit-quotas-delete"),
    Endpoint::new(
        "quotas/lease-count",
        &[List],
        "Lists the names of the lease count quotas.",
        SyncHandler(|_, _, txn| list(txn, &keys::lease_count_quotas())),
    )
    .id("lease-count-quotas-list"),
    Endpoint::new(
        "quotas/lease-count/*name",
        &[Read],
        "Returns a lease count quota.",
        AsyncHandler(|api, call, txn| Box::pin(lease_count::read(api, call, txn))),
    )
    .id("lease-count-quotas-read"),
    Endpoint::new(
        "quotas/lease-count/*name",
        &[Update],
        "Creates or updates a lease count quota, which limits the number of leases.",
        AsyncHandler(|api, call, txn| Box::pin(lease_count::write(api, call, txn))),
    )
    .fields(Fields::Typed(&[TARGET, lease_count::FIELDS]))
    .id("lease-count-quotas-write"),
    Endpoint::new(
        "quotas/lease-count/*name",
        &[Delete],
        "Deletes a lease count quota.",
        SyncHandler(|_, call, txn| delete(txn, keys::lease_count_quota(name(call)?))),
    )
    .id("lease-count-quotas-delete"),
];

impl SystemApi for QuotasApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

fn name<'c>(call: &Call<'c>) -> Result<&'c str, EngineError> {
    let name = call.captures.get("name").trim_end_matches('/');
    if name.is_empty() { Err(EngineError::Unsupported) } else { Ok(name) }
}

fn names(txn: &Txn, rows: &KeyPrefix) -> Result<Vec<String>, BarrierError> {
    Ok(txn.stored_paths(rows, None, usize::MAX)?.iter().map(|path| path[rows.path.len()..].to_owned()).collect())
}

fn list(txn: &Txn, rows: &KeyPrefix) -> Result<Reply, EngineError> {
    Ok(Reply::keys(names(txn, rows)?))
}

fn delete(txn: &mut Txn, row: RowKey) -> Result<Reply, EngineError> {
    txn.delete(row);
    Ok(Reply::empty())
}

/// Refuses a quota beyond the maximum number, and a second one for a target, because only one could apply.
fn check<R>(existing: &RuleIndex<R>, name: &str, target: &QuotaTarget) -> Result<(), EngineError> {
    if let Some(other) = existing.names_at(target).find(|other| *other != name) {
        return Err(EngineError::invalid(format!("quota rule with similar properties exists under the name {other:?}")));
    }
    if existing.get(name).is_none() && existing.len() >= QUOTAS_MAX {
        return Err(EngineError::invalid(format!("the limit of {QUOTAS_MAX} quotas of this type is reached")));
    }
    Ok(())
}
