//! The manual's commands for plugins.

use crate::support::manual::{page_blocks, run_commands};
use crate::support::plugins::{directory, prepare};
use coffer_testkit::cluster::Cluster;

#[test]
fn the_commands_of_the_manual_run() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start_with(folder.path(), "c", 1, prepare);
    let directory = directory(&cluster.nodes[0]);
    run_commands(folder.path(), &cluster, &page_blocks("tasks/plugins", &[("/etc/coffer/plugins", directory.to_str().unwrap())]).concat());
}
