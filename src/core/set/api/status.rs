//! Replication status in the format of Vault's tools: counts are numbers, epochs and milliseconds are text.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use serde_json::{Map, Value, json};

use crate::base::keys;
use crate::mounts;
use crate::set::Replication;
use crate::set::record::{FilterMode, Member, Promotion, RoleRecord, complete_members, members};
use coffer_sdk::EngineError;
use coffer_state_machine::{PrimaryState, ReplicationRole, WalLog};
use coffer_types::limits::PAGE_NAMES_MAX;
use coffer_types::{KeyPrefix, Scope, Timestamp, object};

/// Go's zero time in seconds, for "never".
const NEVER: &str = "-62135596800";

impl Replication {
    /// The response of `performance/status` or `dr/status`.
    pub fn status(&self) -> Map<String, Value> {
        let reader = self.ctx.store.reader();
        let role = reader.role_in(self.log);
        let positions = reader.positions();
        let Some(set) = role.set() else { return object(json!({ "mode": "disabled" })) };
        let record = self.ctx.begin().ok().and_then(|mut txn| RoleRecord::read(&mut txn, self.log).ok()).unwrap_or_default();
        let checked = self.checked_at.load(Ordering::Relaxed);
        let mut status = object(json!({
            "mode": role.mode(),
            "cluster_id": set.as_str(),
            "generation": role.generation().0,
            "merkle_root": self.merkle_root.get(&reader, self.log),
            "corrupted_merkle_tree": self.is_corrupted.load(Ordering::Relaxed),
            "last_corruption_check_epoch": if checked == 0 { NEVER.to_owned() } else { checked.to_string() },
            "last_reindex_epoch": "0",
            "ssct_generation_counter": 0,
            "last_wal": positions.dr.wal.0,
        }));
        let last_record = if self.site.is_dr() { "last_dr_wal" } else { "last_performance_wal" };
        status.insert(last_record.to_owned(), json!(positions.of(self.log).wal.0));
        let streams = self.streams.describe();
        let only_here = self.reconciler.writes_only_here();
        if only_here.total > 0 {
            status.insert("writes_only_here".to_owned(), json!(only_here.total));
            status.insert("writes_only_here_expired".to_owned(), json!(only_here.expired));
        }
        let diverged = self.reconciler.count_diverged_writes();
        if diverged > 0 {
            status.insert("has_divergence".to_owned(), json!(true));
            status.insert("diverged_writes".to_owned(), json!(diverged));
            if let Some(snapshot) = record.saved_writes.as_ref().and_then(|saved| saved.snapshot.as_deref()) {
                status.insert("diverged_writes_snapshot".to_owned(), json!(snapshot));
            }
        }
        let members = self.site.begin().and_then(|mut txn| members(&mut txn, self.log)).unwrap_or_default();
        if !self.site.is_dr() && self.gate.policy().config.portable.is_in_use() {
            let unfiltered = self.site.begin().and_then(|mut txn| complete_members(&mut txn, self.log)).unwrap_or_default();
            let addresses = unfiltered.iter().filter_map(|id| Some(members.get(id)?.site.api_addr.as_str()));
            status.insert("portable_sites".to_owned(), addresses.collect());
        }
        if !members.is_empty() {
            let describe =
                |(id, Member { site, .. })| json!({ "id": id, "api_address": site.api_addr, "cluster_addresses": site.cluster_addrs });
            status.insert("members".to_owned(), members.into_iter().map(describe).collect());
        }
        if role.set().is_some()
            && let Ok(id) = self.site.begin().and_then(|mut txn| self.site.own_id(&mut txn))
        {
            status.insert("site_id".to_owned(), json!(id));
        }
        if !self.site.is_dr()
            && let Ok(Some(fingerprint)) = self.site.begin().and_then(|mut txn| self.peers.own_fingerprint(&mut txn))
        {
            status.insert("site_fingerprint".to_owned(), json!(fingerprint));
        }
        match &role {
            ReplicationRole::Alone => {}
            ReplicationRole::Primary { state, .. } => {
                let configured = Some(&record.primary_cluster_addr).filter(|addrs| !addrs.is_empty()).or(self.site.site_addr.as_ref());
                status.insert("primary_cluster_addr".to_owned(), json!(configured.map_or("", String::as_str)));
                status.insert("known_secondaries".to_owned(), json!(self.site.known_secondaries()));
                status.extend(streams);
                status.extend(self.in_sync.durability_status());
                let filters = self.filters.filters().unwrap_or_default();
                if !filters.is_empty() {
                    let modes: BTreeMap<&String, FilterMode> = filters.iter().map(|(id, filter)| (id, filter.mode)).collect();
                    status.insert("paths_filters".to_owned(), json!(modes));
                }
                if let Some(promotion) = &record.promotion {
                    status.insert("promotion".to_owned(), promotion_status(promotion));
                }
                if let Some((state, reason)) = self.controller.outage_status() {
                    status.insert("state".to_owned(), json!(state));
                    status.insert("state_reason".to_owned(), json!(reason));
                }
                if let Some(reason) = self.gate.primary_lease_warning() {
                    status.insert("state_reason".to_owned(), json!(reason));
                }
                if !record.replaced.is_empty() {
                    status.insert("replaced_primaries".to_owned(), self.controller.replaced_status(&record));
                }
                if *state != PrimaryState::Active {
                    let by = role.latest();
                    let writes = if self.site.is_dr() { "writes" } else { "shared writes" };
                    let reason = match (state, &record.switchover) {
                        (PrimaryState::Demoting, Some(pending)) => pending.state_reason(),
                        (PrimaryState::Demoting, None) => {
                            format!("this primary is being demoted and rejects {writes}. If the demotion was interrupted, demote it again")
                        }
                        _ => format!(
                            "Another cluster was promoted: generation {by} took over. This primary rejects {writes}. Demote it, then point it to its successor."
                        ),
                    };
                    status.insert("state".to_owned(), json!("idle"));
                    status.insert("state_reason".to_owned(), json!(reason));
                    status.insert("fenced_by_generation".to_owned(), json!(by.0));
                    if let Some(successor) = &record.successor {
                        status.insert("successor_cluster_addrs".to_owned(), json!(successor.cluster_addrs));
                        status.insert("successor_api_addr".to_owned(), json!(successor.api_addr));
                    }
                }
            }
            ReplicationRole::Secondary { .. } => {
                status.extend(object(describe_primary(&record)));
                status.insert("last_remote_wal".to_owned(), json!(positions.of(self.log).wal.0));
                // The status needs no token, so it names no mounts and namespaces.
                if let Some(filter) = &record.filter {
                    status.insert("paths_filter".to_owned(), json!(filter.rules.mode));
                }
                status.extend(streams);
                if record.primary.is_none() {
                    // A demoted cluster still serves its secondaries.
                    status.insert("known_secondaries".to_owned(), json!(self.site.known_secondaries()));
                    let latest = record.latest_primary.as_ref().map(|latest| latest.generation);
                    // Ignore the successor of an earlier switch.
                    if let Some(successor) = record.successor.as_ref()
                        && latest >= Some(role.generation().0)
                    {
                        status.insert("successor_api_addr".to_owned(), json!(successor.api_addr));
                    }
                }
            }
        }
        if let Some(by) = reader.role_in(WalLog::Dr).fenced_by()
            && !self.site.is_dr()
        {
            let reason = format!(
                "A DR secondary has replaced this cluster in generation {by}. It serves no clients. See sys/replication/dr/status."
            );
            status.extend([("state".to_owned(), json!("idle")), ("state_reason".to_owned(), json!(reason))]);
        }
        if let Some(reason) = self.gate.staleness()
            && !self.site.is_dr()
        {
            status.extend([("stale".to_owned(), json!(true)), ("stale_reason".to_owned(), json!(reason))]);
        }
        status.extend(Some(("auto_failover".to_owned(), self.supervisor.failover_status())).filter(|(_, group)| !group.is_null()));
        let clashes = if self.site.is_dr() { Vec::new() } else { self.clashes().unwrap_or_default() };
        if !clashes.is_empty() {
            let reason = format!(
                "a local (non-replicated) mount already exists at {}. It overlaps a shared mount or a namespace, so only one of both is served. \
                 Move or remove one",
                clashes.join(", ")
            );
            if role.is_secondary() || !status.contains_key("state_reason") {
                status.insert("state_reason".to_owned(), json!(reason));
            }
            status.insert("mount_clashes".to_owned(), json!(clashes));
        }
        status
    }

    /// The part of the status about links. It is requested often, so it must not count or hash anything.
    pub fn link_status(&self) -> Map<String, Value> {
        let role = self.ctx.store.reader().role();
        let mut status = object(json!({ "mode": role.mode() }));
        if role.set().is_some() {
            status.extend(self.streams.describe());
        }
        let record = || self.ctx.begin().ok().and_then(|mut txn| RoleRecord::read(&mut txn, self.log).ok()).unwrap_or_default();
        if matches!(role, ReplicationRole::Secondary { .. }) && record().primary.is_none() {
            status.insert("known_secondaries".to_owned(), json!(self.site.known_secondaries()));
        }
        status
    }

    /// Complete paths of local mounts that conflict with a shared mount at, above or below them, or that a namespace hides. The longer path
    /// is served, and of equal ones the local mount.
    fn clashes(&self) -> Result<Vec<String>, EngineError> {
        let mut txn = self.site.begin()?;
        let namespaces = self.ctx.namespaces()?;
        let mut clashes = Vec::new();
        for row in txn.stored_paths(&keys::all_mounts(Scope::Local), None, PAGE_NAMES_MAX)? {
            let Some((id, class, path)) = keys::split_mount(&row) else { continue };
            let Some(namespace) = namespaces.by_id(&id) else { continue };
            let complete = [namespace.path.as_str(), &mounts::full_path(class, path)].concat();
            let mut is_taken = namespaces.of_path(&complete).id != id;
            for folder in path.match_indices('/').map(|(end, _)| &path[..end]).chain([path]) {
                is_taken |= txn.exists(&keys::mount(Scope::Shared, &id, class, folder))?;
            }
            let below = KeyPrefix::new(Scope::Shared, format!("{}{path}/", keys::mounts(Scope::Shared, &id, class).path));
            if is_taken || !txn.stored_paths(&below, None, 1)?.is_empty() {
                clashes.push(complete);
            }
        }
        Ok(clashes)
    }
}

/// The secondary's synchronization state at its promotion.
#[expect(clippy::cast_precision_loss, reason = "a lag of more than 2^52 milliseconds may be rounded")]
fn promotion_status(promotion: &Promotion) -> Value {
    json!({
        "generation": promotion.generation,
        "at": Timestamp(promotion.at_ms).rfc3339(),
        "wal": promotion.wal,
        "connected": promotion.is_connected,
        // Without a link, a secondary doesn't know what the primary has written since.
        "lag_records": Some(promotion.records_behind).filter(|behind| promotion.is_connected || *behind > 0),
        "lag_seconds": promotion.behind_ms.map(|ms| ms as f64 / 1000.0),
    })
}

/// The secondary's part of the status about its primary.
fn describe_primary(record: &RoleRecord) -> serde_json::Value {
    match &record.primary {
        Some(primary) => json!({
            "secondary_id": primary.secondary_id,
            "known_primary_cluster_addrs": primary.cluster_addrs,
        }),
        None => json!({ "secondary_id": "", "known_primary_cluster_addrs": [] }),
    }
}
