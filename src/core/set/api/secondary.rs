//! Operators' calls on a secondary, or on a cluster that becomes one: enable, update-primary, disable.

use super::primary::DISABLED;
use crate::base::keys;
use crate::set::activation::ActivationBundle;
use crate::set::controller::INTERRUPTED_REPAIR;
use crate::set::record::{KnownPrimary, RoleRecord};
use crate::set::site::{cannot, cluster_addr};
use crate::set::{Replication, dry_run};
use coffer_rules::RoleEvent;
use coffer_sdk::{Call, EngineError, Reply};
use coffer_state_machine::{PrimaryState, ReplicationRole, SyncState, WalLog};
use coffer_types::Scope;
use coffer_types::SetId;

const FOUND: &str = "Vault has successfully found secondary information; it may take a while to perform setup tasks. Vault will be \
                     unavailable until these tasks and initial sync complete.";
const KEEPS_A_COPY: &str = "This cluster keeps its copy of the shared data and accepts writes of its own. It receives no more updates. \
                            Activating it again deletes all its data, local mounts included.";
const DROPS_PORTABLE: &str = "Portable tokens and leases belong to the set: this cluster deletes its copies, and revokes none of them. \
                              If the other sites are lost, promote it instead.";

impl Replication {
    pub(crate) async fn enable_secondary(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        match self.site.role() {
            ReplicationRole::Alone => {}
            ReplicationRole::Primary { .. } => {
                return Err(self.site.wrong_role("this cluster is a performance primary: use primary/demote or primary/disable first"));
            }
            ReplicationRole::Secondary { .. } => {
                return Err(self
                    .site
                    .wrong_role("this cluster is a performance secondary already: use secondary/update-primary to follow another"));
            }
        }
        self.check_other_type()?;
        if dry_run::is_requested(call)? {
            return self.activation.preflight(call, None).await;
        }
        let bundle = self.activation.unwrapped(call).await?;
        self.join_set(call, bundle).await
    }

    /// Replaces all rows of this cluster by those of the primary, after saving a snapshot.
    async fn join_set(&self, call: &Call<'_>, bundle: ActivationBundle) -> Result<Reply, EngineError> {
        self.check_other_type()?;
        let package = self.peers.member_client.bootstrap(&bundle.cluster_addrs, &bundle.identity).await;
        let package = package.map_err(|why| EngineError::Invalid(format!("error fetching secondary bootstrap package: {why}")))?;
        if package.set.as_str() != bundle.set {
            return Err(cannot("the primary belongs to another replication set than the token"));
        }
        let primary = known(bundle);
        let addr_warning = self.peers.request_addr_check(&primary, package.set.as_str()).await?;
        let record = RoleRecord { primary: Some(primary), ..RoleRecord::default() };
        self.activation.prepare_adoption(&package).await?;
        let snapshot = if self.activation.keeps_own(call)? { self.snapshots.take_safety_snapshot().await? } else { None };
        self.activation.adopt(package, &record).await?;
        self.site.refresh();
        let mut reply = Reply::empty().warn(FOUND);
        reply.warnings.extend(addr_warning);
        Ok(snapshot.iter().fold(reply, |reply, snapshot| reply.warn(snapshot.told.as_str())))
    }

    pub(crate) async fn disable_secondary(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        self.controller.check_event(&RoleEvent::DisableSecondary)?;
        let mut reply = Reply::empty().warn(DISABLED).warn(KEEPS_A_COPY);
        if self.ctx.has_rows(&keys::leases(Scope::Shared, ""))? {
            reply = reply.warn(DROPS_PORTABLE);
        }
        let reply = if self.site.role().sync() == Some(SyncState::Repairing) { reply.warn(INTERRUPTED_REPAIR) } else { reply };
        if dry_run::is_requested(call)? {
            return Ok(dry_run::instead_of(reply));
        }
        self.controller.disable_secondary().await?;
        Ok(reply)
    }

    pub(crate) async fn update_primary(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        let set = match self.site.role() {
            ReplicationRole::Secondary { set, .. } => set,
            ReplicationRole::Primary { .. } => {
                return Err(self.site.wrong_role("this cluster is a performance primary: use primary/demote first"));
            }
            ReplicationRole::Alone => return Err(self.site.wrong_role("performance replication is disabled: use secondary/enable")),
        };
        let token = call.data().text("token")?;
        let addrs = call.data().texts("update_primary_addrs")?.unwrap_or_default();
        let is_dry_run = dry_run::is_requested(call)?;
        match (token.as_deref(), addrs.is_empty()) {
            (Some(token), false) if !token.is_empty() => Err(cannot("token and update_primary_addrs exclude each other")),
            (_, false) => {
                let addrs = addrs.iter().map(|addr| cluster_addr(addr)).collect::<Result<Vec<String>, _>>()?;
                if is_dry_run {
                    return Ok(self.activation.look_at_ports(&addrs).await);
                }
                self.site
                    .change_record(|_, record| match &mut record.primary {
                        Some(primary) => {
                            primary.cluster_addrs.clone_from(&addrs);
                            Ok(())
                        }
                        None => Err(cannot("this secondary knows no primary: update-primary needs a token of the new one")),
                    })
                    .await?;
                self.site.reconnect();
                Ok(Reply::empty().warn(FOUND))
            }
            (None, true) => Err(cannot("missing token or update_primary_addrs")),
            (Some(""), true) => {
                let reply = Reply::empty().warn("This cluster no longer follows its primary until update-primary names one.");
                if is_dry_run {
                    return Ok(dry_run::instead_of(reply));
                }
                self.site
                    .change_record(|_, record| {
                        record.primary.iter_mut().for_each(|primary| primary.cluster_addrs.clear());
                        Ok(())
                    })
                    .await?;
                self.site.reconnect();
                Ok(reply)
            }
            (Some(_), true) if is_dry_run => {
                let reply = self.activation.preflight(call, Some(&set)).await?;
                Ok(self.warn_of_own_writes(reply, self.reconciler.writes_only_here()))
            }
            (Some(_), true) => {
                let bundle = self.activation.unwrapped(call).await?;
                if SetId::new(bundle.set.as_str()) != set {
                    return self.join_set(call, bundle).await;
                }
                let promotions = bundle.promotions.clone();
                let primary = known(bundle);
                if self.site.is_dr() {
                    let abandoned = self.reconciler.abandoned_for(None, &promotions, &[]).await?;
                    let writes = abandoned.map(|history| history.writes).unwrap_or_default();
                    self.controller.follow(&primary).await?;
                    self.site.reconnect();
                    return Ok(self.warn_of_own_writes(Reply::empty().warn(FOUND), writes));
                }
                // The writes are counted again before any row is replaced, so an unreachable primary is no error here.
                let left = match self.reconciler.abandoned_for(Some(&primary), &promotions, &[]).await {
                    Ok(left) => left,
                    Err(_) => self.reconciler.abandoned_for(None, &promotions, &[]).await?,
                };
                self.controller.follow(&primary).await?;
                self.site.reconnect();
                let reply = Reply::empty().warn(FOUND);
                Ok(match left {
                    None => reply,
                    Some(left) => self.warn_of_own_writes(reply, left.writes),
                })
            }
        }
    }

    /// Checks whether the other type of replication allows that this cluster's rows are replaced by those of a primary.
    fn check_other_type(&self) -> Result<(), EngineError> {
        let other = if self.site.is_dr() { WalLog::Performance } else { WalLog::Dr };
        match (self.ctx.store.role_in(other), self.log) {
            (ReplicationRole::Alone, _) => Ok(()),
            // Its DR secondaries follow: see `follow_keys`.
            (ReplicationRole::Primary { state: PrimaryState::Active, .. }, WalLog::Performance) => Ok(()),
            (_, WalLog::Performance) => {
                Err(cannot("this cluster was replaced by its DR secondary: use sys/replication/dr/primary/demote first"))
            }
            (ReplicationRole::Primary { .. }, WalLog::Dr) => {
                Err(cannot("this cluster is a performance primary: use sys/replication/performance/primary/disable first"))
            }
            (ReplicationRole::Secondary { .. }, WalLog::Dr) => {
                Err(cannot("this cluster is a performance secondary: use sys/replication/performance/secondary/disable first"))
            }
        }
    }
}

fn known(bundle: ActivationBundle) -> KnownPrimary {
    KnownPrimary { secondary_id: bundle.secondary_id, identity: bundle.identity, cluster_addrs: bundle.cluster_addrs }
}
