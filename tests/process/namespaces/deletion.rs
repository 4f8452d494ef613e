//! Deleted namespaces: the cleanup finishes by itself, also after a crash, and revokes accounts in other systems.

use super::*;
use coffer_testkit::Postgres;
use coffer_testkit::cluster::database::CREATION;

/// Reports whether the log of a node names the end of the cleanup of the namespace `id`.
fn is_cleaned_up(node: &Node, id: &str) -> bool {
    std::fs::read_to_string(node.log_path())
        .unwrap()
        .lines()
        .any(|line| line.contains("deleted namespace is cleaned up") && line.contains(id))
}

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

#[test]
fn database_users_are_dropped_although_one_lease_is_irrevocable() {
    let server = Postgres::start();
    server.create_manager();
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "deletion", 1);
    let root = Client::root(&cluster);
    let mut ids = Vec::new();
    for (namespace, roles) in [("team", &["broken", "working"][..]), ("team/dev", &["working"])] {
        let (parent, name) = namespace.rsplit_once('/').unwrap_or(("", namespace));
        ids.push(text(&root.within(parent).put(&format!("sys/namespaces/{name}"), Value::Null)["data"]["id"]));
        let client = root.within(namespace);
        client.put("sys/mounts/db", json!({ "type": "database" }));
        let url = format!("postgresql://manager:first@127.0.0.1:{}/postgres", server.port);
        client.put("db/config/pg", json!({ "plugin_name": "postgresql-database-plugin", "allowed_roles": "*", "connection_url": url }));
        for role in roles {
            let revocation = if *role == "broken" { json!(["SELECT 1 / 0"]) } else { json!([]) };
            let settings = json!({ "db_name": "pg", "creation_statements": CREATION, "revocation_statements": revocation });
            client.put(&format!("db/roles/{role}"), settings);
            client.expect(&format!("GET db/creds/{role}"), 200);
        }
    }
    assert_eq!(server.user_count(), 3);
    root.expect("DELETE sys/namespaces/team?recursive=true", 200);
    wait_until("the other users are dropped", TIMEOUT, || server.user_count() == 1 && is_cleaned_up(root.node, &ids[1]));
    let irrevocable = || root.expect("GET sys/leases?type=irrevocable&include_child_namespaces=true", 200)["data"]["leases"][0].clone();
    wait_until("the failed revocation is listed", TIMEOUT, || !irrevocable().is_null());
    assert!(text(&irrevocable()["lease_id"]).starts_with("team/db/creds/broken/"), "{}", irrevocable());
    root.put("sys/leases/revoke-force/team/db", Value::Null);
    wait_until("the namespace is cleaned up", 2 * TIMEOUT, || is_cleaned_up(root.node, &ids[0]));
}
