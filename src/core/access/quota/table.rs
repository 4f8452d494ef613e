//! All quotas in memory. A change reads only its own rows.

use std::collections::BTreeSet;

use rpds::RedBlackTreeSetSync;

use super::leases::{CountedQuota, folder};
use super::rules::{LeaseCount, QuotaConfig, QuotaTarget, RateLimit, RuleIndex};
use crate::base::{keys, prove_sync};
use coffer_barrier::{BarrierError, Txn};
use coffer_types::{Revision, RowKey};

/// Rate limit with the id of its clients.
#[derive(Debug)]
pub struct OpenRateLimit {
    /// Name of the quota.
    pub name: String,
    /// Settings of the quota.
    pub rule: RateLimit,
    /// Changes with each write of the quota, which resets the counts of its clients.
    pub(super) id: u64,
}

/// Cached quotas.
#[derive(Clone, Default)]
pub struct QuotaRules {
    /// Settings of all rate limits.
    pub config: QuotaConfig,
    /// Rate limits.
    pub rate_limits: RuleIndex<OpenRateLimit>,
    /// Lease count quotas.
    pub lease_counts: RuleIndex<CountedQuota>,
    /// The [`position`] and the name of each lease count quota.
    positions: RedBlackTreeSetSync<(String, String)>,
    /// Revision of [`keys::quota_epoch`].
    pub(super) epoch: Option<Revision>,
}

prove_sync!(QuotaRules: config, rate_limits, lease_counts, positions, epoch);

/// Returns the folder by which a quota is nested in others. The logins of a role are within the folder of their mount.
fn position(quota: &CountedQuota) -> String {
    let QuotaTarget { mount, role, .. } = &quota.rule.place;
    if role.is_empty() { quota.folder.clone() } else { format!("id/{mount}login/{role}/") }
}

/// Returns `folder` and all folders above it.
fn lineage(folder: &str) -> impl Iterator<Item = &str> {
    folder.match_indices('/').map(|(slash, _)| &folder[..=slash])
}

impl QuotaRules {
    pub(super) fn read_all(txn: &mut Txn) -> Result<Self, BarrierError> {
        let rows = txn.stored_paths(&keys::quotas(), None, usize::MAX)?.into_iter().map(RowKey::shared).collect();
        Self::default().read_changed(txn, rows)
    }

    pub(super) fn read_changed(mut self, txn: &mut Txn, rows: Vec<RowKey>) -> Result<Self, BarrierError> {
        let mut changed_positions = Vec::new();
        for row in rows {
            if let Some(name) = row.path.strip_prefix(&keys::rate_limits().path) {
                self.read_rate_limit(txn, name)?;
            } else if let Some(name) = row.path.strip_prefix(&keys::lease_count_quotas().path) {
                changed_positions.extend(self.remove_lease_count(name));
                changed_positions.extend(txn.get_json(&row)?.and_then(|rule| self.insert_lease_count(name, rule, Vec::new())));
            } else if row == keys::quota_config() {
                self.config = txn.get_json(&row)?.unwrap_or_default();
            } else if row == keys::quota_epoch() {
                self.epoch = txn.revision(&row)?;
            }
        }
        let affected: BTreeSet<&str> = changed_positions.iter().flat_map(|position| lineage(position)).collect();
        affected.into_iter().for_each(|folder| self.update_nesting(folder));
        Ok(self)
    }

    fn read_rate_limit(&mut self, txn: &mut Txn, name: &str) -> Result<(), BarrierError> {
        let row = keys::rate_limit(name);
        self.rate_limits.remove(name);
        let Some(rule) = txn.get_json::<RateLimit>(&row)? else { return Ok(()) };
        let revision = txn.revision(&row)?.map_or(0, |revision| revision.0);
        let hash = blake3::hash(format!("{revision}/{name}").as_bytes());
        let id = u64::from_be_bytes(std::array::from_fn(|at| hash.as_bytes()[at]));
        self.rate_limits.insert(name, rule.place.clone(), rule.inheritable, OpenRateLimit { name: name.to_owned(), rule, id });
        Ok(())
    }

    /// Returns the position that the quota had.
    fn remove_lease_count(&mut self, name: &str) -> Option<String> {
        let position = position(&*self.lease_counts.remove(name)?);
        self.positions.remove_mut(&(position.clone(), name.to_owned()));
        Some(position)
    }

    /// Returns the position of the quota. The API stores no quota without one.
    fn insert_lease_count(&mut self, name: &str, rule: LeaseCount, others: Vec<String>) -> Option<String> {
        let quota = CountedQuota { name: name.to_owned(), folder: folder(&rule.place).ok()?, rule, others };
        let position = position(&quota);
        self.positions.insert_mut((position.clone(), name.to_owned()));
        self.lease_counts.insert(name, quota.rule.place.clone(), quota.rule.inheritable, quota);
        Some(position)
    }

    /// Returns the lease count quotas at or below `folder`, in the order of their positions.
    fn below<'a>(&'a self, folder: &'a str) -> impl Iterator<Item = (&'a str, &'a CountedQuota)> {
        let positions =
            self.positions.range((folder.to_owned(), String::new())..).take_while(move |(position, _)| position.starts_with(folder));
        positions.filter_map(|(position, name)| Some((position.as_str(), &**self.lease_counts.get(name)?)))
    }

    /// Finds the outermost quotas within those of `folder`.
    fn update_nesting(&mut self, folder: &str) {
        let at_folder = self.below(folder).take_while(|(position, _)| *position == folder).filter(|(_, quota)| quota.folder == folder);
        let outer: Vec<(String, LeaseCount)> = at_folder.map(|(_, quota)| (quota.name.clone(), quota.rule.clone())).collect();
        for (name, rule) in outer {
            let inner = || self.below(folder).filter(|(_, quota)| quota.folder != folder);
            let inner_folders: BTreeSet<&str> = inner().map(|(_, quota)| quota.folder.as_str()).collect();
            let is_nested = |position, own: &str| lineage(position).any(|above| above != own && inner_folders.contains(above));
            let outermost = inner().filter(|(position, quota)| !is_nested(position, &quota.folder));
            let others: BTreeSet<String> = outermost.map(|(_, quota)| quota.folder.clone()).collect();
            self.insert_lease_count(&name, rule, Vec::from_iter(others));
        }
    }
}
