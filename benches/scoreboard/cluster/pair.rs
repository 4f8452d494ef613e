//! A primary and a secondary with three nodes each, and a simulated wide-area network between them.
//!
//! The primary announces only the relay's addresses (`primary_cluster_addr`), so all connections from the secondary pass the relay:
//! replication, reconnections and forwarded writes. Nodes of one cluster connect directly.

use std::time::Duration;

use anyhow::Context;
use coffer_testkit::cluster::performance;
use serde_json::{Value, json};

use super::vault::VaultCluster;
use super::{ClusterConfig, LONG, coffer, wait_for};
use crate::stage::BenchContext;
use crate::wan::Wan;

/// Two clusters, and the relay between them.
pub struct Pair {
    pub primary: VaultCluster,
    pub secondary: VaultCluster,
    pub wan: Wan,
}

impl Pair {
    /// Starts both clusters and waits until the secondary streams. The network has no delay yet.
    ///
    /// # Errors
    /// If a cluster does not start, or the secondary does not replicate.
    pub fn start(stage: &BenchContext) -> anyhow::Result<Self> {
        stage.show_progress("start a primary and a secondary");
        let cluster =
            |name: &str| coffer::start(&ClusterConfig { folder: stage.folders.subfolder(name), name: name.into(), ..Default::default() });
        let (primary, mut secondary) = (cluster("primary")?, cluster("secondary")?);
        let wan = Wan::start(&primary.cluster_addresses())?;
        enable_primary(&primary, &wan.doors);
        activate(&primary, &mut secondary, "bench")?;
        let pair = Self { primary, secondary, wan };
        pair.check_addresses()?;
        Ok(pair)
    }

    /// Checks that the secondary knows only the relay's addresses.
    fn check_addresses(&self) -> anyhow::Result<()> {
        let addresses = wait_for("addresses of the primary", LONG, || {
            let addresses = performance::status(self.secondary.active().ok()?)["known_primary_cluster_addrs"].as_array()?.clone();
            (!addresses.is_empty()).then_some(addresses)
        })?;
        let is_relay = |addresses: &Value| {
            addresses.as_str().is_some_and(|addresses| self.wan.doors.iter().any(|door| addresses.ends_with(door.as_str())))
        };
        anyhow::ensure!(addresses.iter().all(is_relay), "the secondary knows an address other than the relay's: {addresses:?}");
        Ok(())
    }

    /// Returns the last WAL positions of primary and secondary.
    ///
    /// # Errors
    /// If one of them has no active node.
    pub fn positions(&self) -> anyhow::Result<(u64, u64)> {
        let last = performance::status(self.primary.active()?)["last_performance_wal"].as_u64().context("the primary's position")?;
        let has = performance::status(self.secondary.active()?)["last_remote_wal"].as_u64().context("the secondary's position")?;
        Ok((last, has))
    }

    /// Waits until the secondary has all records of the primary.
    ///
    /// # Errors
    /// If that takes longer than `limit`.
    pub fn in_sync(&self, limit: Duration) -> anyhow::Result<()> {
        wait_for("the secondary to be in sync", limit, || {
            let (last, has) = self.positions().ok()?;
            (has >= last).then_some(())
        })
    }

    /// Returns the size of the records that the primary retains for its secondaries.
    pub fn retained_bytes(&self) -> Option<f64> {
        self.primary.active().ok()?.metric("vault_logshipper_buffer_size")
    }
}

/// Enables replication. Secondaries connect to `addrs`, or else to the nodes.
pub fn enable_primary(cluster: &VaultCluster, addrs: &[String]) {
    performance::enable_primary(cluster, &json!({ "primary_cluster_addr": addrs }));
}

/// Activates `secondary`, and logs in there, because tokens are local.
pub fn activate(primary: &VaultCluster, secondary: &mut VaultCluster, id: &str) -> anyhow::Result<()> {
    secondary.token = performance::activate(primary.active()?, &primary.root, secondary, id);
    // The secondary has adopted the primary's seal.
    secondary.keys.clone_from(&primary.keys);
    Ok(())
}
