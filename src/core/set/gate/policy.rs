//! Everything stored that the gate depends on, read from one view and cached on each node.

use std::collections::BTreeSet;

use super::withdrawal::Rollback;
use crate::base::{LogMark, RowSet, keys};
use crate::set::record::{
    HighWatermark, ReplicationConfig, RoleRecord, SecondaryRecord, complete_members, is_replicated, promotions, read_all,
};
use coffer_barrier::Txn;
use coffer_rules::InSyncList;
use coffer_sdk::EngineError;
use coffer_state_machine::{ReplicationRole, WalLog};
use coffer_storage::ReadView;
use coffer_types::{Scope, Timestamp};

/// The settings, and the state of both logs.
#[derive(Debug, Default)]
pub struct SyncPolicy {
    /// The settings; the defaults in a cluster without replication.
    pub config: ReplicationConfig,
    /// See [`keys::fresh_at`].
    pub fresh_at: Timestamp,
    /// See [`keys::manual_promotion`].
    pub is_promoted_manually: bool,
    /// See [`keys::lease_lost`].
    pub has_lost_lease: bool,
    pub(super) rollback: Option<Rollback>,
    /// See [`keys::left_set`].
    pub has_left_set: bool,
    /// See [`keys::exposed_tokens`].
    pub has_exposed_tokens: bool,
    /// Whether the cluster has a role in any type of replication.
    pub(super) is_replicated: bool,
    /// False until the rows could be read.
    pub(super) is_loaded: bool,
    logs: [LogPolicy; 2],
}

#[derive(Debug, Default)]
pub struct LogPolicy {
    pub is_primary: bool,
    /// Of a primary: the secondaries whose acknowledgements confirm a write.
    pub in_sync_members: BTreeSet<String>,
    /// See [`SecondaryRecord::is_absent`].
    pub(super) absent_members: BTreeSet<String>,
    /// Whether the log names the primary's generation. Before that, a later promotion could not rank what is confirmed.
    pub has_begun: bool,
    /// Of a primary, the watermark of its generation; else that of its last time as one.
    pub(super) watermark: HighWatermark,
}

impl SyncPolicy {
    pub(super) fn rows() -> impl Iterator<Item = RowSet> {
        let of_log = |log| {
            [
                keys::replication_role(log).into(),
                keys::high_watermark(log).into(),
                keys::secondaries(log).into(),
                keys::set_directories(log).into(),
            ]
        };
        let configs = [Scope::Shared, Scope::Node].map(|scope| keys::replication_config(scope).into());
        let others = [
            keys::paths_filters().into(),
            keys::promotions().into(),
            keys::fresh_at().into(),
            keys::manual_promotion().into(),
            keys::lease_lost().into(),
            keys::rollback().into(),
            keys::left_set().into(),
            keys::exposed_tokens().into(),
        ];
        WalLog::ALL.into_iter().flat_map(of_log).chain(configs).chain(others)
    }

    pub(super) fn read(txn: &mut Txn) -> Result<Self, EngineError> {
        let is_replicated = is_replicated(&**txn.reader());
        let config = if is_replicated { ReplicationConfig::read(txn)?.unwrap_or_default() } else { ReplicationConfig::default() };
        let logs = [LogPolicy::read(txn, WalLog::Performance, &config)?, LogPolicy::read(txn, WalLog::Dr, &config)?];
        let fresh_at = Timestamp(txn.get_json(&keys::fresh_at())?.unwrap_or_default());
        let is_promoted_manually = txn.exists(&keys::manual_promotion())?;
        let has_lost_lease = txn.exists(&keys::lease_lost())?;
        let rollback = txn.get_json(&keys::rollback())?;
        let is_secondary = WalLog::ALL.iter().any(|log| txn.reader().role_in(*log).is_secondary());
        let has_left_set = !is_secondary && txn.exists(&keys::left_set())?;
        let has_exposed_tokens = txn.exists(&keys::exposed_tokens())?;
        Ok(Self {
            config,
            fresh_at,
            has_left_set,
            has_exposed_tokens,
            has_lost_lease,
            rollback,
            is_promoted_manually,
            is_replicated,
            is_loaded: true,
            logs,
        })
    }

    pub(in crate::set) fn log(&self, log: WalLog) -> &LogPolicy {
        &self.logs[log as usize]
    }

    /// Reports whether any secondary could confirm a write of `scope`.
    pub(in crate::set) fn can_confirm(&self, scope: Scope) -> bool {
        WalLog::of_scope(scope).iter().any(|log| !self.log(*log).in_sync_members.is_empty())
    }
}

impl LogPolicy {
    fn read(txn: &mut Txn, log: WalLog, config: &ReplicationConfig) -> Result<Self, EngineError> {
        let role = txn.reader().role_in(log);
        let stored = HighWatermark::read(txn, log)?;
        let ReplicationRole::Primary { set, .. } = &role else {
            return Ok(Self { watermark: stored.unwrap_or_default(), ..Self::default() });
        };
        let mut in_sync_members = complete_members(txn, log)?;
        if let Some(list) = txn.get_json::<InSyncList>(&keys::in_sync_list(log, set))?
            && config.has_in_sync_list()
        {
            in_sync_members.retain(|id| list.members.contains(id));
        }
        let generation = role.generation().0;
        let promotion = RoleRecord::read(txn, log)?.promotion.filter(|promotion| promotion.generation == generation);
        let has_begun = log == WalLog::Dr || promotion.is_none() || promotions::all(txn)?.iter().any(|one| one.generation == generation);
        // A promotion confirms what the cluster has. In the DR log, it is a record itself.
        let inherited = promotion.map(|promotion| promotion.wal + u64::from(log == WalLog::Dr));
        let wal = stored.filter(|stored| stored.generation == generation).map(|stored| stored.wal).max(inherited).unwrap_or_default();
        let records = read_all::<SecondaryRecord>(txn, &keys::secondaries(log))?;
        let absent_members = in_sync_members.iter().filter(|id| records.get(*id).is_some_and(|record| record.is_absent)).cloned().collect();
        let watermark = HighWatermark { set: set.to_string(), generation, wal, tail: None };
        Ok(Self { is_primary: true, in_sync_members, absent_members, has_begun, watermark })
    }

    /// Reports whether the log has no secondary that a promotion could rely on, so that nothing waits for it.
    pub fn is_unprotected(&self) -> bool {
        self.is_primary && self.in_sync_members.is_empty()
    }

    /// The end of this cluster's own writes in `view`; `None` if the log is a copy.
    pub fn own_end(&self, view: &dyn ReadView, log: WalLog) -> Option<LogMark> {
        LogMark::end_of(view, log).or_else(|| self.watermark.tail_in(view, log))
    }
}
