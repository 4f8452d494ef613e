//! Operators' calls on a secondary, or on a cluster that becomes one: enable, update-primary, disable.
//!
//! Not here: the promotion (`failover::promote`).

use serde_json::json;

use super::activation::bundle::{ActivationBundle, ActivationToken};
use super::addresses::cluster_addr;
use super::admission::forget_secondaries;
use super::primary::DISABLED;
use super::record::{KnownPrimary, RoleRecord};
use super::role_change::INTERRUPTED_REPAIR;
use super::{Replication, cannot, dry_run};
use crate::base::keys;
use crate::node::seal::join::JoinTarget;
use coffer_barrier::Txn;
use coffer_replication::{RoleEvent, RoleWarning, SyncStatus};
use coffer_sdk::{Call, EngineError, Reply};
use coffer_state_machine::ReplicationRole;
use coffer_types::SetId;

const FOUND: &str = "Vault has successfully found secondary information; it may take a while to perform setup tasks. Vault will be \
                     unavailable until these tasks and initial sync complete.";
const KEEPS_A_COPY: &str = "This cluster keeps its copy of the shared data and accepts writes of its own. It receives no more updates. \
                            Activating it again deletes all its data, local mounts included.";
const OLDER: &str = "The primary runs an earlier version, which does not report its promotions. Writes of this cluster that it lacks are \
                     discarded. To keep them, upgrade the primary first, and repeat this call with a new token.";

impl Replication {
    pub(crate) async fn enable_secondary(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        match self.role() {
            ReplicationRole::Alone => {}
            ReplicationRole::Primary { .. } => {
                return Err(self.wrong_role("this cluster is a performance primary: use primary/demote or primary/disable first"));
            }
            ReplicationRole::Secondary { .. } => {
                return Err(
                    self.wrong_role("this cluster is a performance secondary already: use secondary/update-primary to follow another")
                );
            }
        }
        self.check_other_type()?;
        if dry_run::is_requested(call)? {
            return self.preflight(call, None).await;
        }
        let bundle = self.unwrapped(call).await?;
        self.join_set(call, bundle).await
    }

    /// Replaces all rows of this cluster by those of the primary, after saving a snapshot.
    async fn join_set(&self, call: &Call<'_>, bundle: ActivationBundle) -> Result<Reply, EngineError> {
        self.check_other_type()?;
        let package = self.primary_client.bootstrap(&bundle.cluster_addrs, &bundle.identity).await;
        let package = package.map_err(|why| EngineError::Invalid(format!("error fetching secondary bootstrap package: {why}")))?;
        if package.set.as_str() != bundle.set {
            return Err(cannot("the primary belongs to another replication set than the token"));
        }
        let record = RoleRecord { primary: Some(known(bundle)), ..RoleRecord::default() };
        let snapshot = if self.keeps_own(call)? { self.snapshots.take_safety_snapshot().await? } else { None };
        self.adopt(package, &record).await?;
        self.refresh();
        let reply = Reply::empty().warn(FOUND);
        Ok(snapshot.iter().fold(reply, |reply, snapshot| reply.warn(snapshot.told.as_str())))
    }

    pub(crate) async fn disable_secondary(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        let planned = self.plan(&RoleEvent::DisableSecondary, &SyncStatus::default())?;
        let reply = Reply::empty().warn(DISABLED).warn(KEEPS_A_COPY);
        let reply = if planned.warnings.contains(&RoleWarning::InterruptedRepair) { reply.warn(INTERRUPTED_REPAIR) } else { reply };
        if dry_run::is_requested(call)? {
            return Ok(dry_run::instead_of(reply));
        }
        self.change_role(&RoleEvent::DisableSecondary, |change| {
            change.record = RoleRecord::default();
            if self.is_dr() {
                change.performance_role = Some(ReplicationRole::Alone);
                return self.forget_copied_rows(change.txn);
            }
            forget_secondaries(change.txn, self.log)
        })
        .await?;
        Ok(reply)
    }

    pub(crate) async fn update_primary(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        let set = match self.role() {
            ReplicationRole::Secondary { set, .. } => set,
            ReplicationRole::Primary { .. } => {
                return Err(self.wrong_role("this cluster is a performance primary: use primary/demote first"));
            }
            ReplicationRole::Alone => return Err(self.wrong_role("performance replication is disabled: use secondary/enable")),
        };
        let token = call.data().text("token")?;
        let addrs = call.data().texts("update_primary_addrs")?.unwrap_or_default();
        let is_dry_run = dry_run::is_requested(call)?;
        match (token.as_deref(), addrs.is_empty()) {
            (Some(token), false) if !token.is_empty() => Err(cannot("token and update_primary_addrs exclude each other")),
            (_, false) => {
                let addrs = addrs.iter().map(|addr| cluster_addr(addr)).collect::<Result<Vec<String>, _>>()?;
                if is_dry_run {
                    return Ok(self.look_at_ports(&addrs).await);
                }
                self.change_record(|_, record| match &mut record.primary {
                    Some(primary) => {
                        primary.cluster_addrs.clone_from(&addrs);
                        Ok(())
                    }
                    None => Err(cannot("this secondary knows no primary: update-primary needs a token of the new one")),
                })
                .await?;
                self.reconnect();
                Ok(Reply::empty().warn(FOUND))
            }
            (None, true) => Err(cannot("missing token or update_primary_addrs")),
            (Some(""), true) => {
                let reply = Reply::empty().warn("This cluster no longer follows its primary until update-primary names one.");
                if is_dry_run {
                    return Ok(dry_run::instead_of(reply));
                }
                self.change_record(|_, record| {
                    record.primary.iter_mut().for_each(|primary| primary.cluster_addrs.clear());
                    Ok(())
                })
                .await?;
                self.reconnect();
                Ok(reply)
            }
            (Some(_), true) if is_dry_run => {
                let reply = self.preflight(call, Some(&set)).await?;
                Ok(self.warn_of_own_writes(reply, self.writes_only_here()))
            }
            (Some(_), true) => {
                let bundle = self.unwrapped(call).await?;
                if SetId::new(bundle.set.as_str()) != set {
                    return self.join_set(call, bundle).await;
                }
                let promotions = bundle.promotions.clone();
                let primary = known(bundle);
                if self.is_dr() {
                    let abandoned = self.abandoned_for(None, promotions.as_deref().unwrap_or_default()).await?;
                    let writes = abandoned.map(|history| history.writes).unwrap_or_default();
                    self.follow(&primary).await?;
                    self.reconnect();
                    return Ok(self.warn_of_own_writes(Reply::empty().warn(FOUND), writes));
                }
                let left = match &promotions {
                    // The writes are counted again before any row is replaced, so an unreachable primary is no error here.
                    Some(theirs) => match self.abandoned_for(Some(&primary), theirs).await {
                        Ok(left) => Some(left),
                        Err(_) => Some(self.abandoned_for(None, theirs).await?),
                    },
                    None => None,
                };
                self.follow(&primary).await?;
                self.reconnect();
                let reply = Reply::empty().warn(FOUND);
                Ok(match left {
                    None => reply.warn(OLDER),
                    Some(None) => reply,
                    Some(Some(left)) => self.warn_of_own_writes(reply, left.writes),
                })
            }
        }
    }

    /// Follows another primary of the same set.
    pub(super) async fn follow(&self, primary: &KnownPrimary) -> Result<(), EngineError> {
        let stored = self.ctx.write(|txn| {
            if !txn.reader().role_in(self.log).is_secondary() {
                return Err(self.wrong_role("this cluster is a performance primary: use primary/demote first"));
            }
            txn.delete(keys::activation_key(self.log));
            let record = RoleRecord::read(txn, self.log)?;
            self.store_primary(txn, record, primary)
        });
        let stored = stored.await;
        self.refresh();
        Ok(stored?)
    }

    /// Writes `record` with another primary.
    pub(super) fn store_primary(&self, txn: &mut Txn, mut record: RoleRecord, primary: &KnownPrimary) -> Result<(), EngineError> {
        self.set_primary(txn, &mut record, primary)?;
        txn.put(keys::replication_role(self.log), record.row());
        Ok(())
    }

    /// Sets the primary in `record`. The secondaries that a demoted cluster still serves are no longer admitted.
    pub(super) fn set_primary(&self, txn: &mut Txn, record: &mut RoleRecord, primary: &KnownPrimary) -> Result<(), EngineError> {
        // The promotions of a DR primary are in no other row.
        if !self.is_dr() {
            record.promotions.clear();
        }
        record.follow(primary.clone());
        self.retain_keys(txn)?;
        forget_secondaries(txn, self.log)
    }

    /// Stores all keys that this cluster has as former keys. The primary's keyring may lack some, after a promotion or a restore, and local
    /// rows and diverged writes are encrypted with them.
    pub(super) fn retain_keys(&self, txn: &mut Txn) -> Result<(), EngineError> {
        let barrier_keys = self.ctx.keys().map_err(|sealed| EngineError::Unavailable(sealed.to_string()))?;
        txn.put_raw(
            keys::former_keys(),
            barrier_keys.keyring.encrypt_with_former_keys(&barrier_keys.root.cipher, self.ctx.entropy.as_ref()).into(),
        );
        Ok(())
    }

    /// The activation token in the request, and the API address for unwrapping it.
    pub(super) async fn activation(&self, call: &Call<'_>) -> Result<(ActivationToken, JoinTarget), EngineError> {
        let text = call.data().required_text("token")?;
        let activation = ActivationToken::read(&text).ok_or_else(|| cannot("invalid activation token"))?;
        let given = call.data().text("primary_api_addr")?.unwrap_or_default();
        let leader_api_addr = if given.is_empty() { activation.api_addr.clone() } else { given };
        if leader_api_addr.is_empty() {
            return Err(cannot("the token does not contain the primary's API address: supply primary_api_addr"));
        }
        Ok((activation, JoinTarget { leader_api_addr, leader_ca_cert: authorities(call).await?, ..JoinTarget::default() }))
    }

    /// Exchanges the activation token in the request for its bundle. Only this cluster can repeat the exchange.
    async fn unwrapped(&self, call: &Call<'_>) -> Result<ActivationBundle, EngineError> {
        if let Some(bundle) = self.decrypt_activation(&call.data().required_text("token")?, call.now)? {
            return if bundle.log() == self.log { Ok(bundle) } else { Err(self.other_type()) };
        }
        let (activation, target) = self.activation(call).await?;
        self.check_token_type(&activation, &target).await?;
        let claim = self.claim(&activation.token).map_err(|sealed| EngineError::Unavailable(sealed.to_string()))?;
        let envelope = self.primary_client.unwrap(&target, &activation.whole, &claim).await.map_err(|why| {
            let asked = &target.leader_api_addr;
            let text = format!("error unwrapping secondary token at {asked}: {why} (primary_api_addr names another node of the primary)");
            EngineError::Invalid(text)
        })?;
        let bundle = ActivationBundle::of_envelope(&envelope);
        let bundle = bundle.ok_or_else(|| self.wrong_role("the token was not made by primary/secondary-token"))?;
        if bundle.log() == self.log { Ok(bundle) } else { Err(self.other_type()) }
    }

    /// Rejects a token for the other type of replication before it is used. If the primary doesn't describe the token, unwrapping decides.
    async fn check_token_type(&self, activation: &ActivationToken, target: &JoinTarget) -> Result<(), EngineError> {
        let origin = self.primary_client.look(target, "sys/wrapping/lookup", Some(&activation.whole)).await.unwrap_or_default();
        let path = origin["data"]["creation_path"].as_str().unwrap_or_default();
        let is_token = path.starts_with("sys/replication/") && path.ends_with("/secondary-token");
        if is_token && path.starts_with("sys/replication/dr/") != self.is_dr() { Err(self.other_type()) } else { Ok(()) }
    }

    pub(super) fn other_type(&self) -> EngineError {
        cannot(if self.is_dr() {
            "this token is for performance replication: use sys/replication/performance/secondary/enable, or get one from \
             sys/replication/dr/primary/secondary-token"
        } else {
            "this token is for DR replication: use sys/replication/dr/secondary/enable, or get one from \
             sys/replication/performance/primary/secondary-token"
        })
    }
}

fn known(bundle: ActivationBundle) -> KnownPrimary {
    KnownPrimary { secondary_id: bundle.secondary_id, identity: bundle.identity, cluster_addrs: bundle.cluster_addrs }
}

/// Reads `ca_file`, or all files in `ca_path`, from this server's disk. They are used only for calls to the primary's API.
async fn authorities(call: &Call<'_>) -> Result<String, EngineError> {
    let file = call.data().text("ca_file")?.unwrap_or_default();
    let folder = call.data().text("ca_path")?.unwrap_or_default();
    let unreadable = |error: std::io::Error| EngineError::Invalid(format!("ca_file or ca_path cannot be read: {error}"));
    if !file.is_empty() {
        return tokio::fs::read_to_string(&file).await.map_err(unreadable);
    }
    let mut all = String::new();
    if !folder.is_empty() {
        let mut entries = tokio::fs::read_dir(&folder).await.map_err(unreadable)?;
        while let Some(entry) = entries.next_entry().await.map_err(unreadable)? {
            if entry.path().extension().is_some_and(|extension| extension == "pem" || extension == "crt") {
                all.push_str(&tokio::fs::read_to_string(entry.path()).await.map_err(unreadable)?);
                all.push('\n');
            }
        }
    }
    Ok(all)
}

/// The secondary's part of the status about its primary.
pub(super) fn describe(record: &RoleRecord) -> serde_json::Value {
    match &record.primary {
        Some(primary) => json!({
            "secondary_id": primary.secondary_id,
            "known_primary_cluster_addrs": primary.cluster_addrs,
        }),
        None => json!({ "secondary_id": "", "known_primary_cluster_addrs": [] }),
    }
}
