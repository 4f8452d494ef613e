//! After a failover, all clusters follow the successor without an operator. The group only decides when: addresses and credentials come
//! from the set's directory, so a witness can't redirect a cluster.

use std::sync::Arc;

use futures::future::join_all;

use crate::replication::Replication;
use crate::replication::membership::{Site, members};
use coffer_replication::RoleEvent;
use coffer_sdk::EngineError;
use coffer_types::Generation;

impl Replication {
    /// Notifies all members of this primary, before their streams to the former one time out.
    pub(super) fn announce_to_members(self: &Arc<Self>) {
        for of_type in self.types() {
            let members = of_type.begin().and_then(|mut txn| members(&mut txn, of_type.log)).unwrap_or_default();
            tokio::spawn(async move { join_all(members.into_iter().map(|(id, member)| of_type.exchange_states(id, member))).await });
        }
    }

    /// Reports whether the failover group has elected or registered `site` as the primary.
    pub(in crate::replication) fn is_elected(&self, site: &Site) -> bool {
        let state = self.gate.group().map(|group| group.state());
        state.is_some_and(|state| state.election.map_or(state.primary, |election| election.successor) == site.cluster_id)
    }

    /// Demotes this fenced primary in this type of replication, and follows `site`. Writes that `site` lacks are set aside as usual.
    pub(in crate::replication) async fn rejoin(&self, generation: Generation, site: &Site) -> Result<(), EngineError> {
        let event = RoleEvent::FollowSuccessor(generation);
        let followed = self.try_change_role(&event, |change| self.follow_successor(change, site));
        if followed.await?.is_ok() {
            tracing::warn!(%generation, primary = site.api_addr, "this cluster was replaced, and follows its successor");
        }
        Ok(())
    }
}
