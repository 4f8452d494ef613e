//! The stored rows of replication. The names of their fields are part of the storage format.

mod config;
mod exposure;
mod failover_settings;
mod filter;
mod filter_rules;
mod invitation;
mod members;
mod portable_settings;
pub mod promotions;
mod role;
mod switchover;
mod timelines;
mod voter;
mod watermark;

use std::collections::BTreeMap;

use serde::Serialize;
use serde::de::DeserializeOwned;

pub use config::{ReplicationConfig, is_replicated};
pub use exposure::Exposure;
pub use failover_settings::FailoverSettings;
pub use filter::{FilterVersion, StoredFilter};
pub use filter_rules::{FilterMode, PathsFilter};
pub use invitation::{InvitationRecord, InvitedNode, StoredAuthority};
pub use members::{
    ADDRS_MAX, Member, MemberCredentials, NO_CREDENTIALS, SecondaryRecord, Site, complete_members, default_id, forget_secondaries,
    is_valid_id, members, own_authority, own_identity,
};
pub use portable_settings::PortableSettings;
pub use promotions::{PromotionRecord, all_of_history, divergence_point};
pub use role::{KnownPrimary, LastCommonWal, LatestPrimary, Promotion, RoleRecord, SavedWrites, SuccessorCluster};
pub use switchover::PendingSwitchover;
pub use timelines::Timelines;
pub use voter::{read_voter, write_voter};
pub use watermark::HighWatermark;

use crate::mounts::all_paths;
use coffer_barrier::{BarrierError, Txn};
use coffer_types::{KeyPrefix, RowKey, Secret};

fn row(record: &impl Serialize) -> Secret<Vec<u8>> {
    Secret::new(serde_json::to_vec(record).expect("texts and numbers are JSON"))
}

fn read<T: serde::de::DeserializeOwned>(txn: &mut Txn, key: &RowKey) -> Result<Option<T>, BarrierError> {
    match txn.get(key)? {
        None => Ok(None),
        Some(stored) => serde_json::from_slice(stored.expose()).map(Some).map_err(|_| BarrierError::Damaged(key.clone())),
    }
}

/// Reads the rows below `prefix`, by the rest of their paths.
pub fn read_all<T: DeserializeOwned>(txn: &mut Txn, prefix: &KeyPrefix) -> Result<BTreeMap<String, T>, BarrierError> {
    let mut rows = BTreeMap::new();
    for key in all_paths(txn, prefix)? {
        rows.extend(txn.get_json(&key)?.map(|row| (key.path[prefix.path.len()..].to_owned(), row)));
    }
    Ok(rows)
}
