//! Quotas: rate limits and lease count quotas.
//!
//! Quotas are shared rows, which each node caches until one changes. Counts are local to a cluster: requests in the memory of the active
//! node ([`clients`]), leases in its rows ([`leases`]).
//!
//! Not here: the API (`api::quotas`), enforcement (`pipeline::admission`, `pipeline::stages::lease_quota`).

pub mod clients;
pub mod leases;
pub mod metrics;
pub mod rules;
mod service;
mod table;

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use arc_swap::Guard;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub use service::LeaseCountService;
pub use table::{OpenRateLimit, QuotaRules};

use crate::base::{NodeContext, RowValue, VersionedValue, WriteError, keys};
use clients::{Client, ClientWindows, Limit, RateLimitResult};
use coffer_barrier::{BarrierError, Txn};
use coffer_types::limits::RATE_LIMITED_CLIENTS_MAX;
use coffer_types::{KeyPrefix, RowKey, Scope, Timestamp};
use leases::LeaseCounts;
use rules::{GroupBy, LeaseCount, QuotaTarget, RateLimit};

/// Caches the quotas and counts requests and leases.
pub struct QuotaManager {
    ctx: Arc<NodeContext>,
    rules: RowValue<QuotaRules>,
    clients: Mutex<ClientWindows>,
    /// Lease counts and reservations.
    pub leases: LeaseCounts,
}

impl fmt::Debug for QuotaManager {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("QuotaManager")
    }
}

impl QuotaManager {
    /// Creates an empty cache.
    pub fn new(ctx: Arc<NodeContext>) -> Self {
        Self {
            leases: LeaseCounts::new(ctx.clone()),
            rules: RowValue::new(&ctx.caches, "quotas", [keys::quotas().into()]),
            ctx,
            clients: Mutex::new(ClientWindows::new(RATE_LIMITED_CLIENTS_MAX)),
        }
    }

    /// Makes `txn` conflict with all concurrent writes of quotas, and returns the quotas before it.
    ///
    /// # Errors
    /// If storage cannot be read.
    pub fn begin_change(&self, txn: &mut Txn) -> Result<QuotaRules, WriteError> {
        let epoch = txn.revision(&keys::quota_epoch())?;
        txn.put(keys::quota_epoch(), Vec::new().into());
        let cached = self.rules();
        // A read view is published before caches are invalidated.
        if cached.epoch < epoch {
            return Ok(QuotaRules::read_all(&mut self.ctx.begin()?)?);
        }
        Ok(QuotaRules::clone(&cached))
    }

    /// Returns the quotas, including all changes that were applied before this call. Costs two atomic loads if nothing has changed.
    pub fn rules(&self) -> Guard<Arc<VersionedValue<QuotaRules>>> {
        self.rules.get_or_update(|previous, changed| {
            let mut txn = self.ctx.begin().ok()?;
            let read = match changed {
                Some(rows) => previous.clone().read_changed(&mut txn, rows),
                None => QuotaRules::read_all(&mut txn),
            };
            read.inspect_err(|error| tracing::error!(%error, "failed to read quotas")).ok()
        })
    }

    /// Counts a request of the address `remote`, or of an entity, for `limit`.
    pub fn count(&self, limit: &OpenRateLimit, remote: Option<IpAddr>, entity: Option<&str>, now: Timestamp) -> RateLimitResult {
        let rule = &limit.rule;
        let (kind, who) = match (rule.group_by, entity, remote) {
            (GroupBy::EntityThenIp | GroupBy::EntityThenNone, Some(entity), _) => (2, half_hash(entity.as_bytes())),
            (GroupBy::Ip | GroupBy::EntityThenIp, _, Some(IpAddr::V4(ip))) => (1, ip.to_ipv6_mapped().to_bits()),
            (GroupBy::Ip | GroupBy::EntityThenIp, _, Some(IpAddr::V6(ip))) => (1, ip.to_bits()),
            _ => (0, 0),
        };
        let rate = if kind != 2 && rule.group_by.by_entity() && rule.secondary_rate > 0.0 { rule.secondary_rate } else { rule.rate };
        let limits = Limit {
            most: whole(rate),
            interval_ms: rule.interval_secs.max(1).saturating_mul(1000),
            block_ms: rule.block_secs.saturating_mul(1000),
        };
        self.clients.lock().count_request(Client { rule: limit.id, who, kind }, limits, now)
    }
}

/// Only complete requests count.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a float becomes the nearest number that there is")]
fn whole(rate: f64) -> u64 {
    (rate.round() as u64).max(1)
}

fn half_hash(bytes: &[u8]) -> u128 {
    let hash = blake3::hash(bytes);
    u128::from_be_bytes(std::array::from_fn(|at| hash.as_bytes()[at]))
}

/// Moves the quotas of the mount at `from` to `to`, or deletes them.
///
/// # Errors
/// If storage cannot be read.
pub fn mount_moved(txn: &mut Txn, from: &str, to: Option<&str>) -> Result<(), BarrierError> {
    move_quotas(txn, &|mount| mount == from, to)
}

/// Deletes the quotas of the namespace at `path`, and of the mounts and namespaces in it.
///
/// # Errors
/// If storage cannot be read.
pub fn namespace_deleted(txn: &mut Txn, path: &str) -> Result<(), BarrierError> {
    move_quotas(txn, &|mount| mount.starts_with(path), None)
}

/// Restores the quotas of the state `former` whose mount or namespace has a `new_path`, unless their names are taken.
///
/// # Errors
/// If storage cannot be read.
pub fn restore(former: &mut Txn, txn: &mut Txn, new_path: &dyn Fn(&str) -> Option<String>) -> Result<(), BarrierError> {
    if txn.reader().capabilities().may_write(Scope::Shared) {
        restore_rules::<RateLimit>(former, txn, &keys::rate_limits(), |rule| &mut rule.place, new_path)?;
        restore_rules::<LeaseCount>(former, txn, &keys::lease_count_quotas(), |rule| &mut rule.place, new_path)?;
    }
    Ok(())
}

/// The row of a quota of either type.
#[derive(PartialEq, Serialize, Deserialize)]
pub(crate) struct StoredQuota {
    #[serde(default)]
    pub place: QuotaTarget,
    #[serde(flatten)]
    limits: serde_json::Map<String, serde_json::Value>,
}

/// Writes `quota` to `row`, or returns the name of another quota of its type with the same target.
pub(crate) fn put_unless_taken(txn: &mut Txn, row: &RowKey, quota: &StoredQuota) -> Result<Option<String>, BarrierError> {
    txn.revision(&keys::quota_epoch())?;
    txn.put(keys::quota_epoch(), Vec::new().into());
    let folder = if keys::rate_limits().contains(row) { keys::rate_limits() } else { keys::lease_count_quotas() };
    for other in txn.stored_paths(&folder, None, usize::MAX)?.into_iter().map(RowKey::shared).filter(|other| other != row) {
        if txn.peek_json::<StoredQuota>(&other)?.is_some_and(|other| other.place == quota.place) {
            return Ok(Some(other.path[folder.path.len()..].to_owned()));
        }
    }
    txn.put_json(row.clone(), quota);
    Ok(None)
}

fn restore_rules<R: Serialize + DeserializeOwned>(
    former: &mut Txn,
    txn: &mut Txn,
    under: &KeyPrefix,
    target: fn(&mut R) -> &mut QuotaTarget,
    new_path: &dyn Fn(&str) -> Option<String>,
) -> Result<(), BarrierError> {
    for row in former.stored_paths(under, None, usize::MAX)?.into_iter().map(RowKey::shared) {
        if let Some(mut rule) = former.get_json::<R>(&row)?
            && let Some(path) = new_path(&target(&mut rule).mount)
            && !txn.exists(&row)?
        {
            target(&mut rule).mount = path;
            txn.put_json(row, &rule);
        }
    }
    Ok(())
}

fn move_quotas(txn: &mut Txn, from: &dyn Fn(&str) -> bool, to: Option<&str>) -> Result<(), BarrierError> {
    // A local mount of a secondary has no quotas of its own.
    if txn.reader().capabilities().may_write(Scope::Shared) {
        move_rules::<RateLimit>(txn, &keys::rate_limits(), |rule| &mut rule.place, from, to)?;
        move_rules::<LeaseCount>(txn, &keys::lease_count_quotas(), |rule| &mut rule.place, from, to)?;
    }
    Ok(())
}

fn move_rules<R: Serialize + DeserializeOwned>(
    txn: &mut Txn,
    under: &KeyPrefix,
    place: fn(&mut R) -> &mut QuotaTarget,
    from: &dyn Fn(&str) -> bool,
    to: Option<&str>,
) -> Result<(), BarrierError> {
    for row in txn.stored_paths(under, None, usize::MAX)?.into_iter().map(RowKey::shared) {
        // Only the affected quotas get a precondition.
        let Some(mut rule) = txn.peek_json::<R>(&row)? else { continue };
        let place = place(&mut rule);
        if !from(&place.mount) || !txn.exists(&row)? {
            continue;
        }
        match to {
            Some(to) => {
                to.clone_into(&mut place.mount);
                txn.put_json(row, &rule);
            }
            None => txn.delete(row),
        }
    }
    Ok(())
}
