//! The target's side of a switchover: it begins the next generation once it has the primary's last record.

use super::Controller;
use super::promotion::Cause;
use crate::replication::protocol::Handoff;
use crate::replication::record::{RoleRecord, members};
use crate::replication::site::{cannot, parse_addrs};
use coffer_barrier::Txn;
use coffer_sdk::EngineError;
use coffer_types::Generation;

impl Controller {
    /// Handles the handoff of the member `sender`.
    pub async fn accept_handoff(&self, sender: &str, handoff: &Handoff) -> Result<(), EngineError> {
        let generation = Generation(handoff.generation);
        if self.site.role().is_primary() && self.site.role().generation() >= generation {
            return Ok(());
        }
        let own_addrs = parse_addrs(handoff.primary_cluster_addr.split(',').filter(|addr| !addr.is_empty()))?;
        self.promote(Cause::Handoff { sender, handoff }, &own_addrs).await.map(drop)
    }

    pub(super) fn check_handoff(&self, txn: &mut Txn, sender: &str, handoff: &Handoff) -> Result<(), EngineError> {
        let (primary, sender) = (RoleRecord::read(txn, self.log)?.primary, members(txn, self.log)?.remove(sender));
        if !primary.zip(sender).is_some_and(|(primary, sender)| primary.secondary_id == handoff.to && primary.is_at(self.log, &sender.site))
        {
            return Err(cannot("this cluster no longer follows the sender of the handoff"));
        }
        if !handoff.ends_at(txn.reader().positions().of(self.log)) {
            return Err(EngineError::Unavailable("this cluster lacks the primary's last record".to_owned()));
        }
        Ok(())
    }
}
