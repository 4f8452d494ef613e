//! Changes the primary that this cluster follows.

use super::Controller;
use super::role_change::RoleChange;
use crate::base::keys;
use crate::set::record::{KnownPrimary, LatestPrimary, MemberCredentials, RoleRecord, Site, forget_secondaries};
use crate::set::site::merge_addrs;
use coffer_barrier::Txn;
use coffer_rules::RoleEvent;
use coffer_sdk::EngineError;
use coffer_types::Generation;

impl Controller {
    /// Completes the entry that makes this primary a secondary of the member at `site`.
    pub(super) fn follow_successor(&self, change: &mut RoleChange<'_>, site: &Site) -> Result<(), EngineError> {
        let primary = self.site.successor_as_primary(change.txn, site)?;
        let RoleRecord { replaced, last_common, promotions, .. } = std::mem::take(&mut change.record);
        let latest_primary = Some(LatestPrimary { generation: change.role.generation().0, cluster_id: site.cluster_id.clone() });
        change.record = RoleRecord { replaced, last_common, latest_primary, promotions, ..RoleRecord::default() };
        self.set_primary(change.txn, &mut change.record, &primary)?;
        if self.site.is_dr() {
            Self::suspend_performance_role(change);
        }
        Ok(())
    }

    /// Follows another primary of the same set.
    pub async fn follow(&self, primary: &KnownPrimary) -> Result<(), EngineError> {
        let stored = self.ctx.write(|txn| {
            if !txn.reader().role_in(self.log).is_secondary() {
                return Err(self.site.wrong_role("this cluster is a performance primary: use primary/demote first"));
            }
            txn.delete(keys::activation_key(self.log));
            let record = RoleRecord::read(txn, self.log)?;
            self.store_primary(txn, record, primary)
        });
        let stored = stored.await;
        self.site.refresh();
        Ok(stored?)
    }

    /// Writes `record` with another primary.
    fn store_primary(&self, txn: &mut Txn, mut record: RoleRecord, primary: &KnownPrimary) -> Result<(), EngineError> {
        self.set_primary(txn, &mut record, primary)?;
        txn.put(keys::replication_role(self.log), record.row());
        Ok(())
    }

    /// Sets the primary in `record`. The secondaries that a demoted cluster still serves are no longer admitted.
    fn set_primary(&self, txn: &mut Txn, record: &mut RoleRecord, primary: &KnownPrimary) -> Result<(), EngineError> {
        // The promotions of a DR primary are in no other row.
        if !self.site.is_dr() {
            record.promotions.clear();
        }
        record.follow(primary.clone());
        self.site.retain_keys(txn)?;
        forget_secondaries(txn, self.log)
    }

    /// Follows `site`, the primary of `generation`. `txn` has read the rows of that decision, so an operator's call since then prevails.
    pub(super) async fn follow_claim(&self, mut txn: Txn, generation: Generation, site: &Site) -> Result<(), EngineError> {
        let role = txn.reader().role_in(self.log);
        debug_assert!(role.is_secondary(), "only a secondary changes its primary");
        let record = RoleRecord::read(&mut txn, self.log)?;
        let Some(credentials) = MemberCredentials::read(&mut txn, self.log)? else { return Ok(()) };
        let stored_addrs = match &record.primary {
            Some(primary) if primary.is_at(self.log, site) => primary.cluster_addrs.as_slice(),
            _ => &[],
        };
        let cluster_addrs = merge_addrs(&site.cluster_addrs, stored_addrs);
        let is_unchanged = cluster_addrs == stored_addrs && generation <= role.generation();
        if cluster_addrs.is_empty() || is_unchanged {
            return Ok(());
        }
        tracing::warn!(%generation, primary = site.api_addr, "following the current primary of the replication set");
        let primary = KnownPrimary { identity: credentials.for_site(site), secondary_id: credentials.id, cluster_addrs };
        self.store_primary(&mut txn, record, &primary)?;
        if self.ctx.commit(txn, self.ctx.now()).await?.is_done() {
            // A rejection means that the cluster has accepted this generation before.
            let _ = self.try_change_role(&RoleEvent::PromotedElsewhere(generation), |_| Ok(())).await?;
            self.site.reconnect();
        }
        Ok(())
    }

    /// Demotes this fenced primary in this type of replication, and follows `site`. Writes that `site` lacks are set aside as usual.
    pub(super) async fn rejoin(&self, generation: Generation, site: &Site) -> Result<(), EngineError> {
        let event = RoleEvent::FollowSuccessor(generation);
        let followed = self.try_change_role(&event, |change| self.follow_successor(change, site));
        if followed.await?.is_ok() {
            tracing::warn!(%generation, primary = site.api_addr, "this cluster was replaced, and follows its successor");
        }
        Ok(())
    }
}
