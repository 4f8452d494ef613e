//! The program of the previous release.

use std::path::PathBuf;

use coffer_testkit::cluster::Cluster;

/// Returns the program in `COFFER_RELEASED`, or else the one that `scripts/released.sh` has built.
pub fn released() -> PathBuf {
    let built = coffer_testkit::cache().join("released/coffer-1ca6827");
    coffer_testkit::require("released", std::env::var_os("COFFER_RELEASED").map(PathBuf::from).or_else(|| built.exists().then_some(built)))
}

/// Restarts a node with this build, and unseals it.
pub fn upgrade_node(cluster: &mut Cluster, node: usize, keys: &[String]) {
    cluster.nodes[node].terminate();
    cluster.nodes[node].program = coffer_testkit::cluster::program();
    cluster.restart(node, keys);
}
