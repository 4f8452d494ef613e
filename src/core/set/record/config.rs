//! The stored settings of `sys/replication/config`.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::failover_settings::FailoverSettings;
use super::portable_settings::PortableSettings;
use crate::base::keys;
use coffer_barrier::{BarrierError, Txn};
use coffer_health::Description;
use coffer_rules::Durability;
use coffer_state_machine::WalLog;
use coffer_storage::ReadView;
use coffer_types::Scope;

/// Settings of all clusters that have the same shared data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ReplicationConfig {
    /// The level of all writes.
    pub durability: Durability,
    /// Stronger levels, by the id of a mount.
    pub mount_durability: BTreeMap<String, Durability>,
    /// Age of its shared data at which a secondary refuses requests; zero for no limit.
    pub max_staleness_secs: u64,
    /// Automatic failover.
    pub failover: FailoverSettings,
    /// Portable tokens, leases and certificates.
    #[serde(skip_serializing_if = "PortableSettings::is_default")]
    pub portable: PortableSettings,
    /// The protection that the operator wants. No server acts on it: less is a finding.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub intent: Option<Protection>,
    /// The sites and features that the operator wants. No server acts on it either.
    #[serde(skip_serializing_if = "Description::is_empty")]
    pub description: Description,
    /// Whether a primary that reaches no site after an outage refuses shared writes. Automatic failover has its own rule.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub waits_after_outage: bool,
}

/// The settings with which a set survives the loss of a site.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Protection {
    /// The level of all writes.
    pub durability: Durability,
    /// Whether automatic failover is on.
    pub auto_failover: bool,
    /// Whether new tokens are portable.
    pub portable: bool,
}

impl ReplicationConfig {
    /// Returns the protection that is in force.
    pub(crate) fn protection(&self) -> Protection {
        Protection { durability: self.durability, auto_failover: self.failover.group.is_some(), portable: self.portable.is_in_use() }
    }

    /// Returns the intended settings that are not in force, as fields of a write.
    pub(crate) fn unmet_intent(&self) -> Vec<String> {
        let (Some(intent), actual) = (self.intent, self.protection()) else { return Vec::new() };
        let unmet = [
            (intent.durability > actual.durability).then(|| format!("durability={}", intent.durability)),
            (intent.auto_failover && !actual.auto_failover).then(|| "auto_failover=true".to_owned()),
            (intent.portable && !actual.portable).then(|| "portable=true".to_owned()),
        ];
        unmet.into_iter().flatten().collect()
    }

    /// Reads the settings. On a primary, its own row prevails: restoring a backup must not weaken a guarantee.
    pub(crate) fn read(txn: &mut Txn) -> Result<Option<Self>, BarrierError> {
        let is_copy = txn.reader().role().is_secondary() || txn.reader().dr_role().is_secondary();
        let own = if is_copy { None } else { txn.get_json(&keys::replication_config(Scope::Node))? };
        let mut config: Option<Self> = if own.is_some() { own } else { txn.get_json(&keys::replication_config(Scope::Shared))? };
        config.iter_mut().for_each(|config| config.failover.drop_foreign_group(&**txn.reader()));
        Ok(config)
    }

    /// Makes both rows equal to `config`.
    pub(crate) fn store(txn: &mut Txn, config: Option<&Self>) -> Result<(), BarrierError> {
        for key in [Scope::Node, Scope::Shared].map(keys::replication_config) {
            match config {
                _ if txn.get_json::<Self>(&key)?.as_ref() == config => {}
                Some(config) => txn.put_json(key, config),
                None => txn.delete(key),
            }
        }
        Ok(())
    }

    /// Reports whether the set's level is `sync-strict`.
    pub fn is_strict(&self) -> bool {
        self.durability == Durability::SyncStrict
    }

    /// Reports whether promotions rely on an in-sync list.
    pub(crate) fn has_in_sync_list(&self) -> bool {
        match self.durability {
            Durability::Async => false,
            Durability::Sync => self.failover.group.is_some(),
            Durability::SyncStrict => true,
        }
    }

    /// Reports whether a site can be elected that lacks confirmed writes.
    pub(crate) fn has_lossy_failover(&self) -> bool {
        self.durability == Durability::Async && self.failover.group.is_some()
    }

    /// The limit for the age of a secondary's shared data.
    pub fn max_staleness(&self) -> Option<Duration> {
        (self.max_staleness_secs > 0).then(|| Duration::from_secs(self.max_staleness_secs))
    }

    /// The level of writes to the mount `id`.
    pub fn durability_of(&self, id: &str) -> Durability {
        self.mount_durability.get(id).map_or(self.durability, |level| self.durability.max(*level))
    }

    /// Reports whether any write has a stronger level than with `before`.
    pub(crate) fn is_more_durable_than(&self, before: &Self) -> bool {
        self.durability > before.durability || self.mount_durability.iter().any(|(id, level)| *level > before.durability_of(id))
    }
}

pub fn is_replicated(view: &dyn ReadView) -> bool {
    WalLog::ALL.iter().any(|log| view.role_in(*log).set().is_some())
}
