//! The catalog of plugins during a rolling upgrade.

use crate::support::plugins::{TIMEOUT, active, entry, prepare};
use crate::support::upgrade;
use coffer_testkit::cluster::Cluster;
use coffer_testkit::wait_until;

#[test]
fn registration_waits_for_the_upgrade_of_all_nodes() {
    let released = upgrade::released();
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start_with(folder.path(), "c", 3, |node| {
        prepare(node);
        if node.name == "c-2" {
            node.program.clone_from(&released);
        }
    });
    let (status, text) = active(&cluster).text("PUT", "sys/plugins/catalog/secret/example", &entry(&[]).to_string()).unwrap();
    assert!(status >= 400 && text.contains("external plugins"), "{status} {text}");
    cluster.nodes[2].kill();
    cluster.nodes[2].program = cluster.nodes[0].program.clone();
    cluster.restart(2, &cluster.keys.clone());
    let register = || active(&cluster).text("PUT", "sys/plugins/catalog/secret/example", &entry(&[]).to_string());
    wait_until("the plugin is registered", TIMEOUT, || register().is_some_and(|(status, _)| status == 204));
}
