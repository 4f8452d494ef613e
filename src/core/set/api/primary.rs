//! Operators' calls that change the role of a primary: enable, demote, disable.

use crate::set::divergence::{OwnWrites, own_writes};
use crate::set::site::configured_addrs;
use crate::set::{Replication, dry_run};
use coffer_crypto::entropy::random_uuid;
use coffer_rules::{Durability, RoleEvent};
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

impl Replication {
    pub(crate) async fn enable_primary(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        let set = SetId::new(random_uuid(self.ctx.entropy.as_ref()));
        self.controller.check_event(&RoleEvent::EnablePrimary(set.clone()))?;
        let primary_cluster_addr = configured_addrs(call)?;
        let reply = self.site.warn_of_single_address(Reply::empty().warn(ENABLED), &primary_cluster_addr);
        if dry_run::is_requested(call)? {
            return Ok(dry_run::instead_of(reply));
        }
        self.controller.enable_primary(set, &primary_cluster_addr).await?;
        self.ensure_shared_key().await;
        Ok(reply)
    }

    pub(crate) fn resume(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        let names = self.controller.overdue_clusters().join(", ");
        if names.is_empty() {
            return Err(crate::set::site::cannot("this cluster is no primary whose wait after an outage is overdue"));
        }
        let reply = Reply::empty()
            .warn(format!("These sites have not responded: {names}. If one was promoted, the writes of this site will be set aside."));
        if dry_run::is_requested(call)? {
            return Ok(dry_run::instead_of(reply));
        }
        self.controller.resume();
        Ok(reply)
    }

    pub(crate) async fn demote(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        self.controller.check_event(&RoleEvent::BeginDemotion)?;
        let own_writes = self.reconciler.writes_only_here();
        if dry_run::is_requested(call)? {
            return Ok(dry_run::instead_of(self.demotion_reply(own_writes)));
        }
        self.controller.begin_demotion().await?;
        let reply = self.demotion_reply(own_writes);
        self.controller.complete_demotion().await?;
        Ok(reply)
    }

    fn demotion_reply(&self, own_writes: OwnWrites) -> Reply {
        let effect = match self.site.role().fenced_by() {
            _ if self.site.is_dr() => SERVES_NO_CLIENTS,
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
        self.controller.check_event(&RoleEvent::DisablePrimary)?;
        self.check_auto_failover_is_off()?;
        let mut reply = Reply::empty().warn(DISABLED);
        if self.gate.policy().config.durability > Durability::Async {
            reply = reply.warn(format!("Writes no longer wait for {} secondaries.", self.site.name()));
        }
        let reply = match self.site.known_secondaries().as_slice() {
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
        self.controller.disable_primary().await?;
        Ok(reply)
    }

    /// Adds a warning if this cluster has writes that its successor lacks.
    pub(super) fn warn_of_own_writes(&self, reply: Reply, OwnWrites { total, expired }: OwnWrites) -> Reply {
        let saves_snapshots = self.snapshots.announced().is_some();
        if total > 0 && self.site.is_dr() {
            return reply.warn(own_writes::text(total, saves_snapshots));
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
