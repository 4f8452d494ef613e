//! A mount that creates users of a PostgreSQL server.

use serde_json::json;

use super::Client;
use crate::Postgres;

pub const CREATION: &str =
    "CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}'; GRANT SELECT ON things TO \"{{name}}\"";

/// Creates a mount with a connection and a role, `app`.
pub fn set_up(node: &Client, root: &str, server: &Postgres) {
    node.put_ok("sys/mounts/database", root, &json!({"type": "database"}));
    let url = format!("postgresql://{{{{username}}}}:{{{{password}}}}@127.0.0.1:{}/postgres", server.port);
    let connection = json!({
        "plugin_name": "postgresql-database-plugin", "allowed_roles": ["*"], "connection_url": url,
        "username": "manager", "password": "first",
    });
    node.put_ok("database/config/pg", root, &connection);
    node.put_ok("database/roles/app", root, &json!({"db_name": "pg", "creation_statements": CREATION, "default_ttl": "1h"}));
}

/// Returns lease id, username and password of a new user.
pub fn new_user(node: &Client, token: &str) -> [String; 3] {
    let (status, response) = node.get("database/creds/app", token).expect("a response");
    assert_eq!(status, 200, "{response}");
    [&response["lease_id"], &response["data"]["username"], &response["data"]["password"]].map(|text| text.as_str().unwrap().to_owned())
}
