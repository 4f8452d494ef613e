//! Background work of the active node: keeps the settings, the in-sync list and the high watermark current, and reports the state.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Map, Value, json};

use super::SyncGate;
use crate::base::{LogMark, NodeContext, keys};
use crate::set::record::{
    FailoverSettings, HighWatermark, ReplicationConfig, RoleRecord, SecondaryRecord, complete_members, is_replicated, read_all,
};
use crate::set::site::LocalSite;
use coffer_barrier::Txn;
use coffer_rules::{Action, Contender, Durability, InSyncList, Listing, choose_quorum_sites};
use coffer_sdk::EngineError;
use coffer_shipping::ReplicationHandle;
use coffer_state_machine::WalLog;
use coffer_types::limits::QUORUM_SITES_MAX;
use coffer_types::{Scope, object};

const INTERVAL: Duration = Duration::from_millis(500);
const IN_SYNC: &str = "coffer_replication_in_sync";

/// Tracks the secondaries that confirm the writes of one log.
pub struct InSyncTracker {
    pub log: WalLog,
    pub ctx: Arc<NodeContext>,
    pub streams: ReplicationHandle,
    pub site: Arc<LocalSite>,
    pub gate: Arc<SyncGate>,
}

impl InSyncTracker {
    /// Runs on the active node until it is dropped.
    pub async fn maintain_durability(self: Arc<Self>) {
        let mut was_stalled = false;
        loop {
            tokio::time::sleep(INTERVAL).await;
            self.gate.maintain_views();
            let results =
                [self.publish_config().await, self.advance_watermark().await, self.clear_absences().await, self.record_catch_up().await];
            if let Some(error) = results.into_iter().find_map(Result::err) {
                tracing::warn!(%error, "failed to store the state of synchronous replication, retrying");
            }
            let is_in_sync = self.is_in_sync();
            self.measure_in_sync(is_in_sync);
            let is_stalled = is_in_sync.is_some() && self.gate.progress(self.log).is_stalled();
            match (std::mem::replace(&mut was_stalled, is_stalled), is_stalled) {
                (false, true) => tracing::warn!(log = ?self.log, "no secondary is in sync"),
                (true, false) if is_in_sync.is_some() => tracing::info!(log = ?self.log, "a secondary is in sync again"),
                _ => {}
            }
        }
    }

    /// Repairs the rows of the settings after a restore or a promotion, and deletes them once replication is disabled.
    pub async fn publish_config(&self) -> Result<(), EngineError> {
        if self.site.is_dr() || self.ctx.permits(Action::WriteAtOnce, Scope::Shared).is_err() {
            return Ok(());
        }
        let published = self.ctx.write(|txn| {
            if txn.reader().capabilities().shared_writes {
                let config = if is_replicated(&**txn.reader()) { ReplicationConfig::read(txn)? } else { None };
                ReplicationConfig::store(txn, config.as_ref())?;
            }
            Ok(())
        });
        Ok(published.await?)
    }

    /// Waits until the present end of the log is confirmed, which also detects an outage without requests. Then stores what follows.
    async fn advance_watermark(&self) -> Result<(), EngineError> {
        let mut txn = self.site.begin()?;
        if !self.site.is_writable_primary(&txn) {
            return Ok(());
        }
        let Some(end) = LogMark::end_of(&**txn.reader(), self.log) else { return Ok(()) };
        let level = self.gate.policy().config.durability;
        let is_confirmed = level > Durability::Async && self.gate.wait_for(self.log, level, end).await;
        self.update_list(&mut txn, is_confirmed)?;

        // The watermark is itself a record of the DR log.
        let stored = self.gate.policy().log(self.log).watermark.wal + u64::from(self.site.is_dr());
        let watermark = self.watermark(self.log);
        if level > Durability::Async && watermark.wal > stored {
            txn.put_json(keys::high_watermark(self.log), &watermark);
        }
        // A role change since the view is a conflict.
        txn.exists(&keys::replication_role(self.log))?;
        self.ctx.commit(txn, self.ctx.now()).await?;
        Ok(())
    }

    fn update_list(&self, txn: &mut Txn, is_confirmed: bool) -> Result<(), EngineError> {
        let Some(key) = txn.reader().role_in(self.log).set().map(|set| keys::in_sync_list(self.log, set)) else { return Ok(()) };
        if self.ctx.permits(Action::WriteAtOnce, key.scope).is_err() {
            return Ok(());
        }
        let stored: Option<InSyncList> = txn.get_json(&key)?;
        if self.gate.policy().config.has_in_sync_list() {
            let next = self.next_list(txn, stored.as_ref(), is_confirmed)?;
            if stored.as_ref() != Some(&next) {
                txn.put_json(key, &next);
            }
        } else if stored.is_some() {
            txn.delete(key);
        }
        Ok(())
    }

    async fn clear_absences(&self) -> Result<(), EngineError> {
        for id in self.streaming(&self.gate.policy().log(self.log).absent_members) {
            let mut txn = self.site.begin()?;
            let key = keys::secondary(self.log, &id);
            if let Some(record) = txn.get_json::<SecondaryRecord>(&key)?
                && self.site.is_writable_primary(&txn)
                && self.ctx.permits(Action::WriteAtOnce, key.scope).is_ok()
            {
                txn.put(key, SecondaryRecord { is_absent: false, ..record }.row());
                self.ctx.commit(txn, self.ctx.now()).await?;
            }
        }
        Ok(())
    }

    /// Lets a promoted DR secondary count as the performance secondary that it has replaced.
    async fn record_catch_up(&self) -> Result<(), EngineError> {
        let mut txn = self.site.begin()?;
        let record = RoleRecord::read(&mut txn, self.log)?;
        let key = keys::replication_role(self.log);
        if record.may_lack_confirmed && self.site.has_caught_up() && self.ctx.permits(Action::WriteAtOnce, key.scope).is_ok() {
            txn.put(key, RoleRecord { may_lack_confirmed: false, ..record }.row());
            self.ctx.commit(txn, self.ctx.now()).await?;
        }
        Ok(())
    }

    /// `is_confirmed`: whether a secondary has `stored`.
    fn next_list(&self, txn: &mut Txn, stored: Option<&InSyncList>, is_confirmed: bool) -> Result<InSyncList, EngineError> {
        let own_id = self.site.own_id(txn)?;
        let complete = complete_members(txn, self.log)?;
        let Some(stored) = stored else { return Ok(InSyncList::of(&own_id, &complete)) };
        let chosen = self.choose_quorum_sites(txn, &self.gate.policy().config.failover)?;
        let streaming = self.streaming(&chosen);
        let mut next = stored.next(&own_id, &complete, &streaming, is_confirmed);
        if is_confirmed {
            let group = self.gate.group().filter(|group| group.has_quorum());
            for (id, member) in &self.site.directory()?.members {
                let is_away = !streaming.contains(id) && group.as_ref().is_some_and(|group| group.misses(&member.site.cluster_id));
                if is_away || (!chosen.contains(id) && stored.contains(id)) {
                    next.evict(id, stored);
                }
            }
        }
        debug_assert!(next.members.contains(&own_id), "the primary is in its list");
        Ok(next)
    }

    /// Of a primary: the secondaries that should confirm writes and vote. All DR secondaries do.
    pub fn choose_quorum_sites(&self, txn: &mut Txn, settings: &FailoverSettings) -> Result<BTreeSet<String>, EngineError> {
        let complete = complete_members(txn, self.log)?;
        if self.site.is_dr() || complete.len() < QUORUM_SITES_MAX {
            return Ok(complete);
        }
        let (list, streaming) = (self.site.in_sync_list(txn)?, self.streaming(&complete));
        let mut records = read_all::<SecondaryRecord>(txn, &keys::secondaries(self.log))?;
        records.retain(|id, _| complete.contains(id));
        let has_list = self.gate.policy().config.has_in_sync_list();
        let describe = |(id, record): (String, SecondaryRecord)| {
            let contender = Contender {
                priority: settings.priority_of(&id),
                is_voter: settings.group.iter().flat_map(|group| group.voters.values()).any(|voter| voter.member == id),
                listing: if has_list { list.listing(&id) } else { Listing::None },
                is_streaming: streaming.contains(&id),
                activated_ms: record.created_ms,
            };
            (id, contender)
        };
        Ok(choose_quorum_sites(records.into_iter().map(describe).collect()))
    }

    fn streaming(&self, ids: &BTreeSet<String>) -> BTreeSet<String> {
        ids.iter().filter(|id| self.streams.acknowledgement(id).is_some_and(|ack| ack.is_streaming && ack.is_complete)).cloned().collect()
    }

    fn watermark(&self, log: WalLog) -> HighWatermark {
        let policy = self.gate.policy();
        let confirmed = self.gate.progress(log).confirmed;
        let wal = if policy.log(log).is_unprotected() { self.ctx.store.positions().of(log).wal } else { confirmed.wal };
        HighWatermark { generation: confirmed.generation.0, wal: wal.0, ..policy.log(log).watermark.clone() }
    }

    /// Completes a demotion: requests that still wait learn their outcome, and unconfirmed rows stay undisclosed.
    pub fn store_last_watermarks(&self, txn: &mut Txn) {
        // A demotion in DR replication ends both roles.
        for log in WalLog::ALL.into_iter().filter(|log| *log == self.log || self.site.is_dr()) {
            if txn.reader().role_in(log).is_primary() {
                let watermark = self.watermark(log).with_tail(txn.reader().positions().of(log));
                txn.put_json(keys::high_watermark(log), &watermark);
            }
        }
    }

    /// Of a primary: the secondaries that confirm its writes now.
    pub fn in_sync_secondaries(&self) -> BTreeSet<String> {
        let is_in_sync = self.gate.progress(self.log).is_in_sync();
        if is_in_sync { self.streaming(&self.gate.policy().log(self.log).in_sync_members) } else { BTreeSet::new() }
    }

    /// Reports whether a secondary confirms writes; `None` if none has to.
    pub fn is_in_sync(&self) -> Option<bool> {
        let policy = self.gate.policy();
        let has_no_secondary = !policy.can_confirm(Scope::Shared) && self.ctx.store.capabilities().shared_writes;
        let is_needed = self.site.role().is_active_primary() && (has_no_secondary || !policy.log(self.log).in_sync_members.is_empty());
        (is_needed && policy.config.is_more_durable_than(&ReplicationConfig::default())).then(|| self.gate.progress(self.log).is_in_sync())
    }

    pub fn measure_in_sync(&self, is_in_sync: Option<bool>) {
        metrics::gauge!(IN_SYNC, "type" => if self.site.is_dr() { "dr" } else { "performance" })
            .set(is_in_sync.map_or(f64::NAN, f64::from));
    }

    /// The part of a primary's status about synchronous replication.
    pub fn durability_status(&self) -> Map<String, Value> {
        let Some(is_in_sync) = self.is_in_sync() else { return Map::new() };
        let policy = self.gate.policy();
        let confirmed = self.gate.progress(self.log).confirmed.wal;
        let mut status = object(json!({
            "durability": policy.config.durability,
            "in_sync_secondaries": self.in_sync_secondaries(),
            "last_confirmed_wal": confirmed.0,
        }));
        if !is_in_sync {
            let effect = if policy.config.is_strict() { "writes are refused" } else { "the loss of this site would lose writes" };
            let advice = match Vec::from_iter(policy.log(self.log).in_sync_members.iter().cloned()).join(" or ") {
                ids if ids.is_empty() => "Activate a secondary without a paths filter".to_owned(),
                ids => format!("Bring back {ids}, revoke a site that is lost and activate another"),
            };
            let reason = format!("No secondary is in sync, so {effect}. {advice}, or lower the durability at sys/replication/config.");
            status.insert("state_reason".to_owned(), json!(reason));
        }
        status
    }
}
