//! The cleanup of a deleted namespace revokes accounts in other systems.

use serde_json::{Value, json};

use crate::support::TIMEOUT;
use crate::support::namespaces::{Client, is_cleaned_up, text};
use coffer_testkit::cluster::Cluster;
use coffer_testkit::cluster::database::CREATION;
use coffer_testkit::{Postgres, wait_until};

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
