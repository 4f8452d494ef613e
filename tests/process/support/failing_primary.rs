//! Sites with automatic failover, whose primary a test damages.

use std::path::Path;

use serde_json::json;

use super::auto_failover::wait_until_ready;
use super::switchover::wait_until_healthy;
use super::sync_replication::{CONFIG, put_eventually};
use coffer_testkit::cluster::performance::status;
use coffer_testkit::cluster::{Cluster, Set};

/// Starts three sites at `sync-strict`. The first one is the primary, unless a busy machine has caused a failover.
pub fn start_sites(folder: &Path) -> [Cluster; 3] {
    let sites: [Cluster; 3] = Set::new(folder).secondary("second").secondary("third").start();
    enable_auto_failover(&sites);
    sites
}

pub fn enable_auto_failover(sites: &[Cluster; 3]) {
    let (primary, root) = (&sites[0].nodes[0], &sites[0].root);
    wait_until_healthy(primary, root, "performance", 3);
    put_eventually(primary, root, CONFIG, &json!({"auto_failover": true, "durability": "sync-strict", "failover_cooldown": 0}));
    sites.iter().for_each(|site| wait_until_ready(&site.nodes[0], status));
}

pub fn is_primary(site: &Cluster) -> bool {
    status(&site.nodes[0])["mode"] == "primary"
}
