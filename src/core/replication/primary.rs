//! Operators' calls that change the role of a primary: enable, demote, disable.

use std::time::Duration;

use super::addresses::configured_addrs;
use super::admission::forget_secondaries;
use super::divergence::OwnWrites;
use super::membership::Site;
use super::record::{LatestPrimary, RoleRecord};
use super::role_change::RoleChange;
use super::{Replication, dry_run};
use crate::base::Durability;
use coffer_crypto::entropy::random_uuid;
use coffer_raft::DR_REPLICATION;
use coffer_replication::{RoleEvent, SyncStatus};
use coffer_sdk::{Call, EngineError, Reply};
use coffer_types::SetId;

const ENABLED: &str = "This cluster is being enabled as a primary for replication. Vault will be unavailable for a brief period and \
                       will resume service shortly.";
const DEMOTED: &str = "This cluster is being demoted to a replication secondary. Vault will be unavailable for a brief period and \
                       will resume service shortly.";
pub(super) const DISABLED: &str = "This cluster is having replication disabled. Vault will be unavailable for a brief period and \
                                   will resume service shortly.";
const NO_SHARED_WRITES: &str = "No cluster of this set accepts shared writes now. Promote a secondary, unless one is promoted already.";
const HAS_SUCCESSOR: &str = "Another cluster has been promoted. If this one does not follow it by itself, use secondary/update-primary.";
const SERVES_NO_CLIENTS: &str = "This cluster serves no clients until it is promoted again. Operations on it need a DR operation token \
                                 (operator generate-root -dr-token), a batch token, or a root token.";

/// Time limit for connected secondaries to catch up before a demotion.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

impl Replication {
    pub(crate) async fn enable_primary(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        let event = RoleEvent::EnablePrimary(SetId::new(random_uuid(self.ctx.entropy.as_ref())));
        self.plan(&event, &SyncStatus::default())?;
        let primary_cluster_addr = configured_addrs(call)?;
        let reply = self.warn_of_single_address(Reply::empty().warn(ENABLED), &primary_cluster_addr);
        if dry_run::is_requested(call)? {
            return Ok(dry_run::instead_of(reply));
        }
        if self.is_dr() {
            self.ctx.raft.require_feature(DR_REPLICATION).await.map_err(EngineError::Unavailable)?;
        }
        self.change_role(&event, |change| {
            change.record = RoleRecord { primary_cluster_addr: primary_cluster_addr.clone(), ..RoleRecord::default() };
            Ok(())
        })
        .await?;
        Ok(reply)
    }

    pub(crate) async fn demote(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        self.plan(&RoleEvent::BeginDemotion, &SyncStatus::default())?;
        let own_writes = self.writes_only_here();
        if dry_run::is_requested(call)? {
            return Ok(dry_run::instead_of(self.demotion_reply(own_writes)));
        }
        // The next primary needs the last changes of members and filters.
        self.publish_directory().await?;
        // If this node fails between both steps, the operator repeats the call.
        self.change_role(&RoleEvent::BeginDemotion, |_| Ok(())).await?;
        if !self.wait_until_drained(DRAIN_TIMEOUT).await {
            tracing::warn!("demoted before all connected secondaries had caught up");
        }
        let reply = self.demotion_reply(own_writes);
        // Secondaries stay admitted: those that lack records receive them from here until this cluster follows another.
        self.change_role(&RoleEvent::CompleteDemotion, |change| {
            let RoleRecord { replaced, last_common, latest_primary, promotions, .. } = std::mem::take(&mut change.record);
            change.record = RoleRecord { replaced, last_common, latest_primary, promotions, ..RoleRecord::default() };
            if self.is_dr() {
                Self::suspend_performance_role(change);
            }
            Ok(())
        })
        .await?;
        Ok(reply)
    }

    /// Completes the entry that makes this primary a secondary of the member at `site`.
    pub(super) fn follow_successor(&self, change: &mut RoleChange<'_>, site: &Site) -> Result<(), EngineError> {
        let primary = self.successor_as_primary(change.txn, site)?;
        let RoleRecord { replaced, last_common, promotions, .. } = std::mem::take(&mut change.record);
        let latest_primary = Some(LatestPrimary { generation: change.role.generation().0, cluster_id: site.cluster_id.clone() });
        change.record = RoleRecord { replaced, last_common, latest_primary, promotions, ..RoleRecord::default() };
        self.set_primary(change.txn, &mut change.record, &primary)?;
        if self.is_dr() {
            Self::suspend_performance_role(change);
        }
        Ok(())
    }

    fn demotion_reply(&self, own_writes: OwnWrites) -> Reply {
        let effect = match self.role().fenced_by() {
            _ if self.is_dr() => SERVES_NO_CLIENTS,
            Some(_) => HAS_SUCCESSOR,
            None => NO_SHARED_WRITES,
        };
        let reply = Reply::empty().warn(DEMOTED).warn(effect);
        let lagging = self.streams.secondaries().into_iter().filter(|secondary| secondary.lag_records > 0);
        let reply = lagging.fold(reply, |reply, secondary| {
            reply.warn(format!(
                "The secondary {:?} lacks {} records. Promoting it now loses them. It still receives them from this cluster: wait until its \
                 lag_records is 0.",
                secondary.id, secondary.lag_records
            ))
        });
        self.warn_of_own_writes(reply, own_writes)
    }

    pub(crate) async fn disable_primary(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        self.plan(&RoleEvent::DisablePrimary, &SyncStatus::default())?;
        self.check_auto_failover_is_off()?;
        let mut reply = Reply::empty().warn(DISABLED);
        if self.gate.policy().config.durability > Durability::Async {
            reply = reply.warn(format!("Writes no longer wait for {} secondaries.", self.name()));
        }
        let reply = match self.known_secondaries().as_slice() {
            [] => reply,
            [id] => reply
                .warn(format!("Disconnects 1 secondary: {id}. It keeps serving its current data. Activating it again deletes that data.")),
            ids => reply.warn(format!(
                "Disconnects {} secondaries: {}. They keep serving their current data. Activating them again deletes that data.",
                ids.len(),
                ids.join(", ")
            )),
        };
        if dry_run::is_requested(call)? {
            return Ok(dry_run::instead_of(reply));
        }
        self.change_role(&RoleEvent::DisablePrimary, |change| {
            change.record = RoleRecord::default();
            forget_secondaries(change.txn, self.log)
        })
        .await?;
        Ok(reply)
    }

    /// Adds a warning if this cluster has writes that its successor lacks.
    pub(super) fn warn_of_own_writes(&self, reply: Reply, OwnWrites { total, expired }: OwnWrites) -> Reply {
        let saves_snapshots = self.snapshots.announced().is_some();
        if total > 0 && self.is_dr() {
            return reply.warn(super::dr::own_writes::text(total, saves_snapshots));
        }
        let text = format!(
            "This cluster has {total} shared writes that its successor lacks. It sets them aside when it follows the successor. List, hand \
             over or discard them then at sys/replication/performance/divergence."
        );
        match (total, expired, saves_snapshots) {
            (0, ..) => reply,
            (_, 0, _) => reply.warn(text),
            (.., true) => {
                reply.warn(format!("{text} The records of {expired} of them have expired. The cluster saves a snapshot for those."))
            }
            (.., false) => reply.warn(format!(
                "{text} The records of {expired} of them have expired, and this node saves no snapshots. Save one first (operator raft \
                 snapshot save), or they are lost."
            )),
        }
    }
}
