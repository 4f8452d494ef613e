//! Removes a lost primary from the replaced ones that are notified.

use crate::base::keys;
use crate::set::record::{KnownPrimary, members};
use crate::set::site::cannot;
use crate::set::{Replication, dry_run};
use coffer_sdk::{Call, EngineError, Reply};
use coffer_types::host_and_port;

const NO_LONGER_NOTIFIED: &str = "That cluster is no longer notified that it was replaced. If it returns, it may accept shared writes (split brain). Erase its \
                      data first.";

impl Replication {
    /// Stops notifying the replaced primary with the address `cluster_addr`, and removes it from the members.
    pub(crate) async fn forget_replaced_primary(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        let addr = call.data().required_text("cluster_addr")?;
        let is_there = |former: &KnownPrimary| former.cluster_addrs.iter().any(|stored| host_and_port(stored) == host_and_port(&addr));
        let replaced = self.site.role_record()?.replaced;
        if !replaced.iter().any(is_there) {
            let addrs: Vec<&str> = replaced.iter().flat_map(|former| &former.cluster_addrs).map(String::as_str).collect();
            let addrs = if addrs.is_empty() { "none".to_owned() } else { addrs.join(", ") };
            return Err(cannot(&format!("no replaced primary has the address {addr:?}. Known addresses: {addrs}")));
        }
        let reply = Reply::empty().warn(NO_LONGER_NOTIFIED);
        if dry_run::is_requested(call)? {
            return Ok(dry_run::instead_of(reply));
        }
        self.site
            .change_record(|txn, record| {
                for (id, member) in members(txn, self.log)? {
                    if record.replaced.iter().any(|former| is_there(former) && former.is_at(self.log, &member.site)) {
                        txn.delete(keys::secondary(self.log, &id));
                    }
                }
                record.replaced.retain(|former| !is_there(former));
                Ok(())
            })
            .await?;
        Ok(reply)
    }
}
