//! Deleted namespaces: the cleanup finishes by itself, also after a crash.

use serde_json::{Value, json};

use crate::support::TIMEOUT;
use crate::support::namespaces::{Client, is_cleaned_up, text};
use coffer_testkit::cluster::Cluster;
use coffer_testkit::wait_until;

#[test]
fn the_cleanup_of_many_leases_continues_after_a_crash() {
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(folder.path(), "deletion", 1);
    let root = Client::root(&cluster);
    let (id, team) = (text(&root.put("sys/namespaces/team", Value::Null)["data"]["id"]), root.within("team"));
    team.mount_leases();
    std::thread::scope(|scope| {
        for _ in 0..10 {
            scope.spawn(|| (0..100).for_each(|_| drop(team.new_lease())));
        }
    });
    let token = team.token_for("*");
    let unread = [("X-Vault-Token", root.token), ("X-Vault-Wrap-TTL", "1h")];
    assert!(root.node.call_with("GET", "team/sys/mounts", &unread, None).unwrap().1["wrap_info"].is_object());
    assert_eq!(root.expect("DELETE sys/namespaces/team", 200)["data"]["status"], "in-progress");
    root.expect("GET sys/namespaces/team", 404);
    assert_ne!(root.put("sys/namespaces/team", Value::Null)["data"]["id"], id);
    cluster.nodes[0].kill();
    cluster.restart(0, &cluster.keys.clone());

    let root = Client::root(&cluster);
    let team = root.within("team");
    team.using(&token).expect("GET sys/mounts", 403);
    team.mount_leases();
    let lease = team.new_lease();
    wait_until("the namespace is cleaned up", 3 * TIMEOUT, || is_cleaned_up(root.node, &id));
    let left = team.expect("LIST sys/leases/lookup/ssh/creds/otp", 200);
    assert_eq!(left["data"]["keys"], json!([lease.rsplit('/').next()]), "only the lease of the new namespace");
}
