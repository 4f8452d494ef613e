//! The example plugin as a database plugin, with a real PostgreSQL.

use serde_json::{Value, json};

use super::move_out::Api;
use super::plugins::{check_error, entry};
use coffer_testkit::Postgres;

pub fn set_up(api: Api<'_>, server: &Postgres) {
    server.create_manager();
    api.put("sys/plugins/catalog/database/example", entry(&["v1.0.0"]));
    api.put("sys/mounts/database", json!({ "type": "database" }));
    // Built-in products refuse `auth_type`.
    let mut connection = json!({
        "plugin_name": "example", "allowed_roles": "*", "address": format!("127.0.0.1:{}", server.port), "auth_type": "own",
        "username": "manager", "password": "wrong",
    });
    check_error(api, "PUT database/config/pg", connection.clone(), 400, "password authentication failed");
    connection["password"] = "first".into();
    api.put("database/config/pg", connection);
    let creation = "CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}'";
    api.put("database/roles/app", json!({ "db_name": "pg", "creation_statements": creation, "default_ttl": "1h" }));
}

pub fn can_log_in(server: &Postgres, user: &Value) -> bool {
    server.sql_as(user["username"].as_str().unwrap(), user["password"].as_str().unwrap(), "SELECT 1").is_ok()
}
