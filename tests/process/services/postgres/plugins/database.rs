//! A database plugin, with a real PostgreSQL.

use serde_json::json;

use crate::support::database_plugin::{can_log_in, set_up};
use crate::support::plugins::{active, check_error, start};
use coffer_testkit::Postgres;

#[test]
fn users_and_passwords_are_managed_as_with_a_built_in_product() {
    let server = Postgres::start();
    let (_folder, mut cluster) = start(1);
    let api = active(&cluster);
    set_up(api, &server);
    let details = api.get("database/config/pg")["connection_details"].take();
    assert_eq!((&details["auth_type"], details.get("password")), (&json!("own"), None));
    api.put("database/rotate-root/pg", json!({}));
    assert!(server.sql_as("manager", "first", "SELECT 1").is_err());

    let user = api.call("GET", "database/creds/app", "");
    assert!(can_log_in(&server, &user["data"]) && user["data"].as_object().unwrap().len() == 2, "{user}");
    api.put("sys/leases/renew", json!({ "lease_id": user["lease_id"], "increment": 7200 }));
    assert_eq!(server.sql("SELECT rolvaliduntil > now() + '119 min' FROM pg_roles WHERE rolname LIKE 'v-app-%'"), Ok("t".to_owned()));

    server.sql("CREATE ROLE legacy LOGIN").unwrap();
    api.put("database/static-roles/legacy", json!({ "db_name": "pg", "username": "legacy", "rotation_period": "1h" }));
    let before = api.get("database/static-creds/legacy");
    api.fill("sys/plugins/reload/database/example\n database/rotate-role/legacy");
    assert!(!can_log_in(&server, &before) && can_log_in(&server, &api.get("database/static-creds/legacy")));

    api.put("database/roles/bad", json!({ "db_name": "pg", "creation_statements": "SELECT \"{{password}}\"" }));
    check_error(api, "GET database/creds/bad", json!({}), 500, "***");
    cluster.nodes[0].kill();
    cluster.restart(0, &cluster.keys.clone());
    active(&cluster).call("DELETE", "sys/mounts/database", "");
    assert_eq!(server.user_count(), 0);
}
