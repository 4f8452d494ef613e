//! `sys/seal-status`.

use serde::Serialize;

use super::first_shares::NO_SHARES;
use super::unsealer::SHAMIR;
use super::{Seal, SealError, SelfInitStatus};
use crate::base::cluster_identity::ClusterIdentity;
use coffer_types::Timestamp;

/// Seal status of this node. Every node serves it, sealed or not.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct SealStatus {
    /// Type of the seal: the cluster's, or the configured one before there is a cluster.
    #[serde(rename = "type")]
    pub kind: String,
    /// Whether the cluster exists.
    pub initialized: bool,
    /// Whether this node has no keys.
    pub sealed: bool,
    /// Threshold of the unseal shares, or with auto-unseal of the recovery shares.
    pub t: u8,
    /// Number of shares.
    pub n: u8,
    /// Creation time of the shares that this cluster accepts, if it was recorded. A secondary that was disconnected during a rekey still
    /// accepts the earlier ones.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keys_created: Option<String>,
    /// Number of shares that were provided.
    pub progress: usize,
    /// Nonce of the unseal in progress.
    pub nonce: String,
    /// Version of the supported API.
    pub version: &'static str,
    /// See [`coffer_types::release()`].
    pub coffer_release: &'static str,
    /// Build date.
    pub build_date: &'static str,
    /// Whether this node's configuration has a different seal than the cluster.
    pub migration: bool,
    /// Name of the cluster. Only while unsealed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster_name: Option<String>,
    /// Id of the cluster. Only while unsealed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// Whether the cluster has auto-unseal, so that the shares are recovery shares.
    pub recovery_seal: bool,
    /// Type of the recovery shares.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recovery_seal_type: Option<&'static str>,
    /// Always `raft`.
    pub storage_type: &'static str,
    /// Whether this node was removed from its cluster.
    pub removed_from_cluster: bool,
    /// On a removed node: number of writes that it accepted and that its cluster lacks after a recovery from quorum loss.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unrecovered_writes: Option<u64>,
    /// Whether the cluster is held after a move from another server.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub held: bool,
    /// Only while this node waits for self-initialization.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub self_init: Option<SelfInitStatus>,
    /// Problems of auto-unseal and of `retry_join`, a hold, and what to do before the data of a removed node is erased.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// `sys/seal-backend-status`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct SealBackendStatus {
    #[serde(flatten)]
    health: SealHealth,
    backends: Vec<NamedSealHealth>,
    /// Whether the key of the cluster is encrypted with each of the seals that are not disabled.
    fully_wrapped: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct NamedSealHealth {
    name: String,
    /// Always true: a seal that is not configured is not listed.
    configured: bool,
    disabled: bool,
    #[serde(flatten)]
    health: SealHealth,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct SealHealth {
    healthy: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    unhealthy_since: Option<String>,
}

impl SealHealth {
    fn of(failing_since: Option<Timestamp>) -> Self {
        Self { healthy: failing_since.is_none(), unhealthy_since: failing_since.map(Timestamp::rfc3339) }
    }
}

impl Seal {
    /// `sys/seal-backend-status`.
    ///
    /// # Errors
    /// If the seal's configuration cannot be read.
    pub fn backend_status(&self) -> Result<SealBackendStatus, SealError> {
        let current = self.seals.current.health();
        let former = self.seals.former.iter().flat_map(|former| former.health());
        let backend = |disabled| move |(name, since)| NamedSealHealth { name, configured: true, disabled, health: SealHealth::of(since) };
        Ok(SealBackendStatus {
            health: SealHealth::of(current.iter().filter_map(|(_, since)| *since).min()),
            backends: current.into_iter().map(backend(false)).chain(former.map(backend(true))).collect(),
            fully_wrapped: self.present_seal()?.is_none_or(|(_, name)| name == self.seals.current.name()),
        })
    }

    /// `sys/seal-status`.
    ///
    /// # Errors
    /// If the seal's configuration cannot be read.
    pub fn status(&self) -> Result<SealStatus, SealError> {
        let config = self.seal_config()?;
        let cluster = ClusterIdentity::of(&self.ctx);
        let kind = self.present_seal()?.map_or_else(|| self.seals.current.kind().to_owned(), |(kind, _)| kind);
        let is_auto = kind != SHAMIR;
        let trouble = self.auto.trouble.lock().clone();
        let unrecovered_writes = self.ctx.raft.unrecovered_writes().filter(|_| self.ctx.raft.status().borrow().is_removed);
        let trouble = trouble.map(|reason| format!("auto-unseal does not work: {reason}"));
        let to_copy = unrecovered_writes.filter(|writes| *writes > 0).map(|writes| {
            format!(
                "this node has {writes} writes that its cluster lacks, which was recovered without it: copy them before you erase its data"
            )
        });
        let held = self.ctx.is_held().map_err(|error| SealError::failed(error.to_string()))?;
        let hold = self.ctx.hold_warning().map_err(|error| SealError::failed(error.to_string()))?.map(str::to_owned);
        let (progress, nonce) = {
            let progress = self.progress();
            (progress.unseal.progress(), progress.unseal.nonce().to_owned())
        };
        let no_shares = self.lacks_shares()?.then(|| NO_SHARES.to_owned());
        let self_init = self.self_init_status();
        let waiting = self_init
            .as_ref()
            .and_then(|status| status.obstacle.as_ref())
            .map(|reason| format!("self-initialization is waiting: {reason}"));
        Ok(SealStatus {
            kind,
            initialized: config.is_some(),
            sealed: self.ctx.is_sealed(),
            t: config.map_or(0, |config| config.secret_threshold),
            n: config.map_or(0, |config| config.secret_shares),
            keys_created: config.filter(|config| config.created_ms > 0).map(|config| Timestamp(config.created_ms).rfc3339()),
            progress,
            nonce,
            version: self.ctx.api_version,
            coffer_release: coffer_types::release(),
            build_date: coffer_types::build_date(),
            migration: self.migration()?.is_some(),
            cluster_name: cluster.as_ref().map(|cluster| cluster.name.clone()),
            cluster_id: cluster.map(|cluster| cluster.id),
            recovery_seal: is_auto,
            recovery_seal_type: is_auto.then_some(SHAMIR),
            storage_type: "raft",
            removed_from_cluster: self.ctx.raft.status().borrow().is_removed,
            unrecovered_writes,
            held,
            self_init,
            warnings: trouble.into_iter().chain(to_copy).chain(hold).chain(no_shares).chain(waiting).chain(self.join_warnings()).collect(),
        })
    }
}
