//! The members of a replication set, as data that every member has. A cluster and its DR secondaries are a set of their own.
//!
//! The primary admits secondaries and stores their filters in rows of its own, which a restore doesn't reset. It publishes both as replicated
//! rows, the *directory*. A promoted cluster inherits the directory, so it admits all members, with their filters. Members authenticate each
//! other by the fingerprints and certificate authorities in the directory, and find the current primary through `discovery`.
//!
//! The reasons are in docs/contributing/adr.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::filter::StoredFilter;
use super::role::{KnownPrimary, RoleRecord};
use super::{read, read_all, row};
use crate::base::cluster_identity::ClusterIdentity;
use crate::base::{NodeContext, keys};
use crate::mounts::all_paths;
use coffer_barrier::{BarrierError, Txn};
use coffer_crypto::cert::{ClusterCa, PeerCredentials};
use coffer_sdk::EngineError;
use coffer_state_machine::{ReplicationRole, WalLog};
use coffer_types::release::Release;
use coffer_types::{Scope, Secret, Timestamp};

/// Maximum lengths of texts that are stored of another cluster, in bytes.
pub(super) const TEXT_BYTES_MAX: usize = 256;
const ID_BYTES_MAX: usize = 128;
const AUTHORITIES_BYTES_MAX: usize = 16 * 1024;
pub const NO_CREDENTIALS: &str = "this cluster has no credentials as a member";
/// Maximum number of stored addresses of a cluster.
pub const ADDRS_MAX: usize = 16;
const FEATURES_MAX: usize = 256;

/// Addresses and certificate authorities of a cluster, as reported by that cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Site {
    /// The cluster's id.
    pub cluster_id: String,
    /// `https://host:port` of the cluster listeners of its nodes.
    pub cluster_addrs: Vec<String>,
    /// URL of its API.
    pub api_addr: String,
    /// The certificate authorities of its nodes, the current one first.
    pub ca_pem: String,
}

/// A member of the set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Member {
    /// SHA-256 of the certificate with which it calls other members, in hexadecimal.
    pub fingerprint: String,
    /// How to reach it.
    pub site: Site,
    /// Of a performance member that is a DR primary: its DR set and its generation there.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dr_generation: Option<(String, u64)>,
    /// The names that identify its release.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub features: Vec<String>,
}

/// The id and certificate of this cluster as a member.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MemberCredentials {
    pub id: String,
    pub identity: PeerCredentials,
}

/// Reports whether two lists of certificate authorities belong to the same member. A promoted DR secondary takes over the authority of the
/// cluster that it replaces, and with it the membership.
pub(super) fn is_same_member(ca_pem: &str, other: &str) -> bool {
    ca_pem.split("-----END").next() == other.split("-----END").next()
}

impl KnownPrimary {
    /// Reports whether this primary is `site`. The clusters of a DR set share one authority once they were promoted, so addresses decide.
    pub(crate) fn is_at(&self, log: WalLog, site: &Site) -> bool {
        match log {
            WalLog::Performance => is_same_member(&self.identity.ca_pem, &site.ca_pem),
            WalLog::Dr => site.cluster_addrs.iter().any(|addr| self.cluster_addrs.contains(addr)),
        }
    }
}

impl Site {
    /// Reports whether both are the same member in the replication of `log`.
    pub(crate) fn is(&self, log: WalLog, other: &Self) -> bool {
        match log {
            WalLog::Performance => is_same_member(&self.ca_pem, &other.ca_pem),
            WalLog::Dr => self.cluster_id == other.cluster_id,
        }
    }

    pub(crate) fn is_within_limits(&self) -> bool {
        let mut texts = self.cluster_addrs.iter().chain([&self.cluster_id, &self.api_addr]);
        self.cluster_addrs.len() <= ADDRS_MAX
            && texts.all(|text| text.len() <= TEXT_BYTES_MAX)
            && self.ca_pem.len() <= AUTHORITIES_BYTES_MAX
    }
}

impl Member {
    pub(crate) fn is_within_limits(&self, id: &str) -> bool {
        let dr_set = self.dr_generation.as_ref().map_or("", |(set, _)| set);
        let mut texts = self.features.iter().map(String::as_str).chain([id, &self.fingerprint, dr_set]);
        self.site.is_within_limits() && self.features.len() <= FEATURES_MAX && texts.all(|text| text.len() <= TEXT_BYTES_MAX)
    }

    pub(crate) fn release(&self) -> Release {
        Release::of(&self.features)
    }

    /// Reports whether a DR failover has given the membership of `other` to this cluster.
    pub(crate) fn has_replaced(&self, other: &Self) -> bool {
        let (Some((set, generation)), Some((other_set, other_generation))) = (&self.dr_generation, &other.dr_generation) else {
            return false;
        };
        self.fingerprint == other.fingerprint && set == other_set && generation > other_generation
    }

    /// Reports whether this entry leads to the same nodes as `newer`. Another active node is no reason to write the directory again.
    pub(crate) fn covers(&self, newer: &Self) -> bool {
        let ours = &self.site;
        let theirs = &newer.site;
        (&self.fingerprint, &ours.cluster_id, &ours.ca_pem) == (&newer.fingerprint, &theirs.cluster_id, &theirs.ca_pem)
            && self.dr_generation == newer.dr_generation
            && self.features == newer.features
            && theirs.cluster_addrs.iter().all(|addr| ours.cluster_addrs.contains(addr))
    }
}

impl MemberCredentials {
    /// Reads the credentials of the last activation. A cluster that was never a secondary has self-issued credentials.
    pub fn read(txn: &mut Txn, log: WalLog) -> Result<Option<Self>, BarrierError> {
        match RoleRecord::read(txn, log)?.primary {
            Some(primary) => Ok(Some(Self { id: primary.secondary_id, identity: primary.identity })),
            None => txn.get_json(&keys::member_credentials(log)),
        }
    }

    /// The credentials for a call to `site`.
    pub(crate) fn for_site(&self, site: &Site) -> PeerCredentials {
        PeerCredentials { ca_pem: site.ca_pem.clone(), ..self.identity.clone() }
    }
}

pub fn own_authority(txn: &mut Txn) -> Result<ClusterCa, EngineError> {
    txn.get_json(&keys::cluster_ca())?.ok_or_else(|| EngineError::Internal("this cluster has no certificate authority".to_owned()))
}

/// This cluster, without its addresses.
pub fn own_identity(txn: &mut Txn) -> Result<Site, EngineError> {
    let cluster_id = ClusterIdentity::read(txn)?.map(|identity| identity.id).unwrap_or_default();
    Ok(Site { cluster_id, ca_pem: own_authority(txn)?.trusted(), ..Site::default() })
}

pub fn is_valid_id(id: &str) -> bool {
    !id.is_empty() && id.len() <= ID_BYTES_MAX && !id.contains('/') && !id.chars().any(char::is_control)
}

/// The id of a cluster that no primary has activated: its name, unless that is redacted or stands for a secondary.
pub fn default_id(ctx: &NodeContext, txn: &mut Txn, log: WalLog) -> Result<String, EngineError> {
    // Every site of the set shows the id to clients without a token.
    if ctx.redacts_cluster_name {
        return generated_id(txn);
    }
    let name = ClusterIdentity::read(txn)?.map(|identity| identity.name).unwrap_or_default();
    let is_free = is_valid_id(&name) && !txn.exists(&keys::secondary(log, &name))? && !txn.exists(&keys::paths_filter(&name))?;
    if is_free { Ok(name) } else { generated_id(txn) }
}

fn generated_id(txn: &mut Txn) -> Result<String, EngineError> {
    let cluster_id = own_identity(txn)?.cluster_id;
    Ok(format!("cluster-{}", cluster_id.get(..8).unwrap_or(&cluster_id)))
}

/// A row at `keys::secondary`: a secondary that this primary admits.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SecondaryRecord {
    /// SHA-256 of its certificate, in hexadecimal.
    pub fingerprint: String,
    /// When its activation token was made.
    pub created_ms: u64,
    /// When its activation token expires; zero if that is unknown.
    #[serde(default)]
    pub expires_ms: u64,
    /// Whether its activation token was used.
    #[serde(default)]
    pub is_used: bool,
    /// The secondary's last report. Its certificate stays valid until that of a new activation token is used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member: Option<Member>,
    /// Whether an earlier primary has activated the secondary. Then its id may be given a new activation token.
    #[serde(default)]
    pub is_inherited: bool,
    /// Whether the member has not streamed from this cluster since its promotion.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_absent: bool,
}

impl SecondaryRecord {
    /// The record of a member that a promoted cluster admits.
    pub fn inherited(member: Member, now: Timestamp) -> Self {
        Self {
            fingerprint: member.fingerprint.clone(),
            created_ms: now.0,
            expires_ms: 0,
            is_used: true,
            member: Some(member),
            is_inherited: true,
            is_absent: true,
        }
    }

    /// Reports whether the certificate belongs to this secondary, even if its activation token has expired.
    pub fn has_certificate(&self, fingerprint: &str) -> bool {
        self.fingerprint == fingerprint || self.member.as_ref().is_some_and(|member| member.fingerprint == fingerprint)
    }

    /// Reports whether the certificate is valid for this secondary.
    pub fn admits(&self, fingerprint: &str, now: Timestamp) -> bool {
        self.has_certificate(fingerprint) && !(self.fingerprint == fingerprint && self.is_void(now))
    }

    /// Reports whether no cluster can ever use this certificate: its activation token expired unused.
    pub fn is_void(&self, now: Timestamp) -> bool {
        !self.is_used && self.expires_ms > 0 && self.expires_ms <= now.0
    }

    /// Reports whether the activation token was used.
    ///
    /// Stored by 0.1.0: rows without `expires_ms` and `is_used`. Their tokens count as used.
    pub fn was_activated(&self) -> bool {
        self.is_used || self.expires_ms == 0 || self.member.is_some()
    }

    /// Reads the row of the secondary `id`.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn read(txn: &mut Txn, log: WalLog, id: &str) -> Result<Option<Self>, BarrierError> {
        read(txn, &keys::secondary(log, id))
    }

    /// Encodes the row.
    pub fn row(&self) -> Secret<Vec<u8>> {
        row(self)
    }
}

/// The other members, by id: those of the directory while this cluster follows a primary, else those that it admits itself.
pub fn members(txn: &mut Txn, log: WalLog) -> Result<BTreeMap<String, Member>, EngineError> {
    let Some(set) = txn.reader().role_in(log).set().cloned() else { return Ok(BTreeMap::new()) };
    let Some(primary) = RoleRecord::read(txn, log)?.primary else {
        let records = read_all::<SecondaryRecord>(txn, &keys::secondaries(log))?;
        return Ok(records.into_iter().filter_map(|(id, record)| Some((id, record.member?))).collect());
    };
    let mut members = read_all::<Member>(txn, &keys::set_members(log, &set))?;
    let own = own_identity(txn)?;
    members.retain(|id, member| *id != primary.secondary_id && !member.site.is(log, &own));
    Ok(members)
}

/// The ids of the other members that have no paths filter.
pub fn complete_members(txn: &mut Txn, log: WalLog) -> Result<BTreeSet<String>, EngineError> {
    let role = txn.reader().role_in(log);
    let mut complete = BTreeSet::new();
    for id in members(txn, log)?.into_keys() {
        let key = match &role {
            ReplicationRole::Secondary { set, .. } => keys::set_filter(set, &id),
            _ => keys::paths_filter(&id),
        };
        if log == WalLog::Dr || txn.get_json(&key)?.and_then(StoredFilter::in_force).is_none() {
            complete.insert(id);
        }
    }
    Ok(complete)
}

/// Deletes everything that this cluster stores as the primary of its secondaries.
pub fn forget_secondaries(txn: &mut Txn, log: WalLog) -> Result<(), EngineError> {
    for id in txn.children(&keys::secondaries(log), None, usize::MAX)? {
        txn.delete(keys::secondary(log, &id));
    }
    if log == WalLog::Performance {
        for rows in [keys::paths_filters(), keys::revoked_members()] {
            all_paths(txn, &rows)?.into_iter().for_each(|key| txn.delete(key));
        }
        txn.delete(keys::replication_config(Scope::Node));
    }
    txn.delete(keys::member_credentials(log));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secondary_without_an_expiration_is_activated_and_admitted() {
        let record: SecondaryRecord = serde_json::from_str(r#"{"fingerprint":"f","created_ms":1}"#).unwrap();
        assert!(record.was_activated() && record.admits("f", Timestamp(9)));
        let unused = SecondaryRecord { expires_ms: 5, ..record };
        assert!(!unused.was_activated() && !unused.admits("f", Timestamp(9)));
    }
}
