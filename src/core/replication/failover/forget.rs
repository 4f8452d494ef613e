//! Removes a lost primary from the replaced ones that are notified.

use crate::replication::record::KnownPrimary;
use crate::replication::{Replication, cannot, dry_run};
use coffer_sdk::{Call, EngineError, Reply};
use coffer_types::host_and_port;

const UNTOLD: &str = "That cluster is not told any more that it was replaced: if it ever comes back, it may take shared writes as a primary. Erase its \
                      data first.";

impl Replication {
    /// Stops notifying the replaced primary with the address `cluster_addr`.
    pub(crate) async fn forget_replaced_primary(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        let addr = call.data().required_text("cluster_addr")?;
        let is_there = |former: &KnownPrimary| former.cluster_addrs.iter().any(|known| host_and_port(known) == host_and_port(&addr));
        let known = self.known_record()?.replaced;
        if !known.iter().any(is_there) {
            let known: Vec<&str> = known.iter().flat_map(|former| &former.cluster_addrs).map(String::as_str).collect();
            let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
            return Err(cannot(&format!("no primary that was replaced has the address {addr:?}; those that are told: {known}")));
        }
        let reply = Reply::empty().warn(UNTOLD);
        if dry_run::is_asked(call)? {
            return Ok(dry_run::instead_of(reply));
        }
        self.change_record(|_, record| {
            record.replaced.retain(|former| !is_there(former));
            Ok(())
        })
        .await?;
        Ok(reply)
    }
}
