//! Tests of connections with the rows that Vault stores, for products that OpenBao's sample backups lack.

use serde_json::{Value, json};

use super::cassandra::cassandra;
use super::elasticsearch::elasticsearch;
use super::mssql_server::SqlServer;
use super::{KIND, created, mssql};
use crate::test_backup::{migrate, moved_lease};
use coffer_sdk::Operation::Read;
use coffer_sdk::harness::Harness;

fn connection(product: &str, mut details: Value) -> Value {
    (details["username"], details["password"]) = (json!("manager"), json!("first"));
    json!({
        "plugin_name": format!("{product}-database-plugin"), "plugin_version": "", "connection_details": details, "allowed_roles": ["*"],
        "root_credentials_rotate_statements": [], "password_policy": "", "verify_connection": true,
    })
}

#[tokio::test]
async fn moved_connections_create_and_remove_users() {
    let mut harness = Harness::new(&KIND, &[]);
    let (objects, users, server) = (elasticsearch(&harness), cassandra(&harness), mssql::serve(&harness, 1433, SqlServer::new()));
    let role = |name: &str, creation: &[&str]| json!({ "db_name": name, "statements": { "creation": creation }, "credential_type": 0 });
    let mongodb_url = "mongodb://{{username}}:{{password}}@db.example/admin";
    let rows = json!({
        "config/c": connection("cassandra", json!({
            "hosts": "db.example", "port": "9042", "protocol_version": "4", "consistency": "LOCAL_QUORUM", "connect_timeout": "5s",
        })),
        "config/es": connection("elasticsearch", json!({ "url": "https://db.example:9200", "ca_cert": "/etc/ca.pem", "insecure": false })),
        "config/mongo": connection("mongodb", json!({ "connection_url": mongodb_url, "write_concern": "", "tls_ca": "pem" })),
        "config/ms": connection("mssql", json!({ "connection_url": "server=db.example;user id={{username}};password={{password}}" })),
        "role/c": role("c", &[]),
        "role/es": role("es", &[r#"{"elasticsearch_roles": ["viewer"]}"#]),
        "role/ms": role("ms", &["CREATE LOGIN [{{name}}] WITH PASSWORD = '{{password}}'"]),
    });
    let notes = ["test/config/es: Coffer has no setting ca_cert as a file"];
    assert_eq!(migrate(&mut harness, &KIND, rows), notes);
    assert_eq!(harness.data(Read, "config/mongo", Value::Null).await["connection_details"]["connection_url"], mongodb_url);
    let count = || objects.lock().len() + users.lock().len() + server.logins.lock().len();
    for name in ["c", "es", "ms"] {
        let (username, _, _) = created(&mut harness, name).await;
        assert_eq!(count(), 7, "{name}");
        let data = json!({ "username": username, "role": name, "db_name": name, "revocation_statements": null });
        harness.revoke(&moved_lease(&KIND, "creds", data).unwrap()).await.unwrap();
        assert_eq!(count(), 6, "{name}");
    }
}
