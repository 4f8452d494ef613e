//! Tests with a real PostgreSQL server. What differs for other databases is in their own files.

mod cassandra;
mod connections;
mod elasticsearch;
mod migrate;
mod mssql;
mod mssql_rows;
mod mssql_server;
mod services;
mod vault;

use serde_json::{Value, json};

use super::KIND;
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::harness::Harness;
use coffer_sdk::{Body, LeaseSpec, base64};
use coffer_testkit::Postgres;
use coffer_types::Ttl;

const URL: &str = "postgresql://{{username}}:{{password}}@db.example/postgres";

/// Mounts the engine, which reaches the server at `port` as `db.example` on its default port.
fn mounted_at(port: u16, usual: u16) -> Harness {
    let harness = Harness::new(&KIND, &[]);
    harness.connector.forward("db.example", usual, port);
    harness
}

/// Mounts the engine with a new server.
fn mounted() -> (Harness, Postgres) {
    let server = Postgres::start();
    server.create_manager();
    (mounted_at(server.port, 5432), server)
}

fn connection() -> Value {
    json!({
        "plugin_name": "postgresql-database-plugin", "allowed_roles": "app*", "connection_url": URL,
        "username": "manager", "password": "first",
    })
}

async fn refused(harness: &mut Harness, path: &str, data: Value) -> String {
    let operation = if data.is_null() { Read } else { Update };
    harness.call(operation, path, data).await.map(drop).unwrap_err().to_string()
}

/// Name, password and lease of a new user.
async fn created(harness: &mut Harness, role: &str) -> (String, String, LeaseSpec) {
    let reply = harness.call(Read, &format!("creds/{role}"), Value::Null).await.unwrap();
    let Body::Leased(data, lease) = reply.body else { panic!("credentials have a lease") };
    let text = |field: &str| data[field].as_str().unwrap().to_owned();
    (text("username"), text("password"), lease)
}

/// Checks that need no server.
#[tokio::test]
async fn invalid_input_is_rejected_with_a_solution() {
    let mut harness = Harness::new(&KIND, &[]);
    let with = |field: &str, value: Value| {
        let mut sent = connection();
        sent[field] = value;
        sent
    };
    let mut distrusting = with("connection_url", json!("postgresql://db/app?sslmode=disable"));
    distrusting["tls_ca"] = json!("x");
    for (sent, part) in [
        (json!({}), "empty plugin name"),
        (json!({"plugin_name": "oracle"}), "must be a registered plugin, or one of: postgresql-database-plugin"),
        (json!({"plugin_name": "postgresql-database-plugin"}), "connection_url cannot be empty"),
        (connection(), "error verifying connection: db.example:5432: connection refused; set verify_connection=false"),
        (with("connection_url", json!("postgresql:///app")), "names no host"),
        (with("connection_url", json!("host=/run/postgresql")), "must name a host and a port"),
        (distrusting, "leave out one of them"),
        (with("max_open_connections", json!("many")), "max_open_connections"),
        (with("password_authentication", json!("md5")), "must be password or scram-sha-256"),
        (with("private_key", json!("x")), "set both or none"),
        (with("password_policy", json!("long")), "there is no password policy \"long\""),
        (with("username_template", json!("{{.RoleName}}")), "two users would get the same name"),
    ] {
        let error = refused(&mut harness, "config/pg", sent).await;
        assert!(error.contains(part) && !error.contains("first\""), "{error}");
    }
    assert_eq!(harness.rows(), 0);
    let reply = harness.call(Update, "config/pg", with("verify_connection", json!(false))).await.unwrap();
    assert!(reply.warnings.is_empty());
    let output = harness.data(Read, "config/pg", Value::Null).await;
    assert_eq!((&output["connection_details"]["username"], output["connection_details"].get("password")), (&json!("manager"), None));
    assert_eq!(output["allowed_roles"], json!(["app*"]));

    let role = json!({"db_name": "pg", "creation_statements": ["CREATE"]});
    harness.call(Update, "roles/app", role.clone()).await.unwrap();
    harness.call(Update, "roles/other", role).await.unwrap();
    harness.call(Update, "roles/empty", json!({"db_name": "none"})).await.unwrap();
    for (path, sent, part) in [
        ("creds/nobody", Value::Null, "unknown role: nobody"),
        ("creds/other", Value::Null, "\"other\" is not an allowed role"),
        ("creds/empty", Value::Null, "failed to find entry for connection with name: \"none\""),
        ("roles/new", json!({}), "database name is required"),
        ("roles/new", json!({"db_name": "pg", "credential_type": "x"}), "invalid credential_type \"x\""),
        ("static-roles/app", json!({"db_name": "pg"}), "Role and Static Role names must be unique"),
        ("static-roles/new", json!({}), "database name is a required field"),
        ("static-roles/new", json!({"db_name": "pg"}), "username is a required field to create a static account"),
        ("static-roles/new", json!({"db_name": "pg", "username": "a"}), "rotation_period is required to create static accounts"),
        ("static-roles/new", json!({"db_name": "pg", "username": "a", "rotation_period": 4}), "rotation_period must be 5 seconds or more"),
        ("static-roles/new", json!({"db_name": "pg", "username": "a", "rotation_schedule": "x"}), "could not parse rotation_schedule"),
        ("static-roles/new", json!({"db_name": "pg", "username": "a'b", "rotation_period": 5}), "must have no quotes"),
        (
            "static-roles/app2",
            json!({"db_name": "pg", "username": "manager", "rotation_period": 5}),
            "use rotate-root to change its password",
        ),
        ("rotate-role/new", json!({}), "no static role found for role name"),
        ("static-creds/new", Value::Null, "unknown role: new"),
        ("rotate-root/none", json!({}), "failed to find entry"),
    ] {
        let error = refused(&mut harness, path, sent).await;
        assert!(error.contains(part), "{path}: {error}");
    }
}

#[tokio::test]
async fn new_passwords_follow_the_password_policy() {
    let mut harness = Harness::new(&KIND, &[]);
    let mut sent = connection();
    (sent["password_policy"], sent["verify_connection"]) = (json!("test"), json!(false));
    harness.call(Update, "config/pg", sent).await.unwrap();
    assert_eq!(harness.data(Read, "config/pg", Value::Null).await["password_policy"], "test");
    harness.call(Update, "roles/app", json!({"db_name": "pg", "creation_statements": "CREATE ROLE \"{{name}}\""})).await.unwrap();
    let (_, reply) = harness.run(Read, "creds/app", Value::Null).await.unwrap();
    let Body::Leased(data, _) = reply.body else { panic!("credentials have a lease") };
    assert!(data["password"].as_str().unwrap().starts_with("by-policy-"), "{data:?}");
}

/// Starts the servers for the check of updates.
pub(crate) fn servers(harness: &mut Harness) {
    cassandra::cassandra(harness);
}
