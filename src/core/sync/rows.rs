//! Stored destinations, associations and results of checks.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::named::NamingRule;
use super::settings::Settings;
use crate::base::sync_keys;
use crate::mounts::all_paths;
use coffer_barrier::{BarrierError, Txn};
use coffer_types::{KeyPrefix, Namespace, NamespaceId, RowKey, Ttl};

/// The id of a mount, a slash, and the path of a secret. It names a folder if it ends with a slash.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SecretId(Arc<str>);

impl SecretId {
    pub fn new(mount_id: &str, path: &str) -> Self {
        Self([mount_id, "/", path].concat().into())
    }

    /// Returns the secret in the path of a row below `rows`.
    pub fn of_row(rows: &KeyPrefix, path: &str) -> Option<Self> {
        sync_keys::split(rows, path).map(|id| Self(id.into()))
    }

    /// Returns the secrets of all stored rows below `rows`.
    pub fn all_in(txn: &Txn, rows: &KeyPrefix) -> Result<Vec<Self>, BarrierError> {
        Ok(all_paths(txn, rows)?.iter().filter_map(|key| Self::of_row(rows, &key.path)).collect())
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    pub fn mount_id(&self) -> &str {
        self.0.split_once('/').unwrap_or_default().0
    }

    pub fn path(&self) -> &str {
        self.0.split_once('/').unwrap_or_default().1
    }

    /// Returns the `secret_name` of the API, where a whole mount is `/`.
    pub fn name(&self) -> &str {
        if self.path().is_empty() { "/" } else { self.path() }
    }

    pub fn is_folder(&self) -> bool {
        self.0.ends_with('/')
    }

    /// Reports whether `other` is this secret, or is in this folder.
    pub fn covers(&self, other: &Self) -> bool {
        self == other || self.is_folder() && other.0.starts_with(&*self.0)
    }
}

/// `sys/sync/config`.
#[derive(Clone, Serialize, Deserialize)]
pub struct Config {
    pub disabled: bool,
    /// Only stored: the marks have one row for each secret, and need no limit.
    pub queue_capacity: u64,
}

impl Config {
    pub fn read(txn: &mut Txn) -> Result<Self, BarrierError> {
        Ok(txn.get_json(&sync_keys::config())?.unwrap_or(Self { disabled: false, queue_capacity: 1_000_000 }))
    }
}

/// The treatment of the copies of a deleted destination.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Ending {
    Purge,
    Leave,
}

/// A store with its credentials. Each write of its row makes all its checks due.
#[derive(Clone, Serialize, Deserialize)]
pub struct Destination {
    /// Never used again.
    pub id: String,
    pub namespace_id: NamespaceId,
    /// Selects the allowed networks, also after the namespace is deleted.
    pub namespace_path: String,
    pub name: String,
    pub settings: Settings,
    pub check_interval: Option<Ttl>,
    pub max_delay: Ttl,
    /// The [`sync_keys::exposure`] after which the credentials were written.
    pub exposure: Option<String>,
    /// Set while the destination is being deleted.
    pub ending: Option<Ending>,
}

impl Destination {
    /// Returns the destinations below `rows`, in the order of their types and names.
    pub fn all_in(txn: &mut Txn, rows: &KeyPrefix) -> Result<Vec<Self>, BarrierError> {
        all_paths(txn, rows)?.iter().filter_map(|key| txn.get_json(key).transpose()).collect()
    }

    pub fn kind(&self) -> &'static str {
        self.settings.kind()
    }

    pub fn key(&self) -> RowKey {
        sync_keys::destination(&self.namespace_id, self.kind(), &self.name)
    }

    pub fn namespace(&self) -> Namespace {
        Namespace { id: self.namespace_id.clone(), path: self.namespace_path.clone() }
    }

    /// Returns the complete API path.
    pub fn api_path(&self) -> String {
        format!("{}sys/sync/destinations/{}/{}", self.namespace_path, self.kind(), self.name)
    }

    /// Reports whether a stolen site has had the credentials, or may have created the destination.
    pub fn is_exposed(&self, txn: &mut Txn) -> Result<bool, BarrierError> {
        Ok(txn.get_json::<String>(&sync_keys::exposure())? != self.exposure)
    }

    pub fn association(&self, txn: &mut Txn, secret: &SecretId) -> Result<Option<Association>, BarrierError> {
        txn.get_json(&sync_keys::association(&self.id, secret.as_str()))
    }

    pub fn associations(&self, txn: &mut Txn) -> Result<Vec<(SecretId, Association)>, BarrierError> {
        let mut associations = Vec::new();
        for secret in SecretId::all_in(txn, &sync_keys::associations(&self.id))? {
            associations.extend(self.association(txn, &secret)?.map(|association| (secret, association)));
        }
        Ok(associations)
    }
}

/// The link of a secret or folder to a destination. Each write of its row makes its check due.
#[derive(Clone, Serialize, Deserialize)]
pub struct Association {
    pub accessor: String,
    /// The path of the mount in its namespace when the association was written. It names a mount that has since been disabled.
    pub mount_path: String,
    /// The destination's rule at the last write of the association.
    pub naming: Option<NamingRule>,
    pub updated_ms: u64,
    /// Whether the copies are being removed, after which the association is deleted.
    pub is_removing: bool,
}

/// The state of the mount of an association.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum MountState {
    Enabled,
    /// The mount or its namespace is deleted, but an undo can bring it back.
    Disabled,
    Gone,
}

/// The conditions under which a check was made. Revisions also change with a restore, and differ between sites.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct CheckBasis {
    pub generation: u64,
    pub destination_revision: u64,
    pub association_revision: u64,
    pub mount: MountState,
}

/// The last check of an association.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct CheckRecord {
    /// `None` until the first check is complete.
    pub basis: Option<CheckBasis>,
    /// Whether a replaced primary could still send. The check is due again once it can't.
    pub had_rival: bool,
    pub checked_ms: u64,
    /// Number of copies that have differed.
    pub repaired: u64,
}
