//! Runs the command line at a cluster.

use coffer_testkit::cluster::Cluster;

/// Runs `line` at the active node with the cluster's token, checks its exit code, and returns its output.
#[track_caller]
pub fn run(cluster: &Cluster, line: &str, expected_code: i32) -> String {
    let (code, output) = cluster.active().coffer(&Vec::from_iter(line.split(' ')), &[("VAULT_TOKEN", &cluster.token)]);
    assert_eq!(code, expected_code, "{line}: {output}");
    output
}
