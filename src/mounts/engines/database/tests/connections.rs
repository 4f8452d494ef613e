//! Tests of connections and roles that need no real server.

use std::time::Duration;

use serde_json::{Value, json};

use super::super::plugin::broken;
use super::cassandra::cassandra;
use super::mssql_server::SqlServer;
use super::{KIND, created, mssql, refused};
use coffer_sdk::Operation::{Read, Update};
use coffer_sdk::harness::Harness;

fn connection(fields: Value) -> Value {
    let mut connection = json!({
        "plugin_name": "cassandra-database-plugin", "allowed_roles": "*", "hosts": "db.example", "consistency": "LOCAL_QUORUM",
        "username": "manager", "password": "first",
    });
    connection.as_object_mut().unwrap().extend(coffer_types::object(fields));
    connection
}

#[test]
fn the_active_node_of_each_cluster_resets_its_connections() {
    let harness = Harness::new(&KIND, &[]);
    for path in ["reset/a", "reload/a"] {
        assert_eq!(harness.engine.find(Update, path).unwrap().0.writes, coffer_sdk::WriteScope::Local, "{path}");
    }
}

#[tokio::test]
async fn a_reload_resets_the_connections_of_one_plugin() {
    let mut harness = Harness::new(&KIND, &[]);
    cassandra(&harness);
    mssql::serve(&harness, 1433, SqlServer::new());
    for (name, connection) in [("a", connection(json!({}))), ("b", connection(json!({}))), ("ms", mssql::connection("first", ""))] {
        harness.call(Update, &format!("config/{name}"), connection).await.unwrap();
    }
    let before = harness.connector.called().len();
    let reloaded = harness.data(Update, "reload/cassandra-database-plugin", json!({})).await;
    assert_eq!(reloaded, json!({ "connections": ["a", "b"], "count": 2 }));
    let called = harness.connector.called().split_off(before);
    assert!(called.len() >= 2 && called.iter().all(|(_, port)| *port == 9042), "{called:?}");
    assert_eq!(harness.data(Update, "reload/other", json!({})).await, json!({ "connections": [], "count": 0 }));
    harness.connector.close("db.example", 9042);
    assert!(refused(&mut harness, "reload/cassandra-database-plugin", json!({})).await.contains("\"a\" cannot be reached"));
    harness.call(Update, "config/a", json!({ "verify_connection": false })).await.unwrap();
    harness.call(Update, "reset/a", json!({})).await.unwrap();
}

#[tokio::test]
async fn details_are_returned_as_sent_without_secrets() {
    let mut harness = Harness::new(&KIND, &[]);
    cassandra(&harness);
    let mut details = json!({
        "hosts": "db.example", "port": 9042, "username": "manager", "consistency": "LOCAL_QUORUM", "protocol_version": 4, "tls": false,
        "connect_timeout": 5, "socket_keep_alive": "0", "skip_verification": true, "local_datacenter": "east", "use_private_ip": false,
    });
    harness.call(Update, "config/c", connection(details.clone())).await.unwrap();
    harness.call(Update, "config/c", json!({ "pem_bundle": "", "port": "9042" })).await.unwrap();
    details["port"] = json!("9042");
    assert_eq!(harness.data(Read, "config/c", Value::Null).await["connection_details"], details);
    for (field, value) in [
        ("socket_keep_alive", "30s"),
        ("plugin_version", "v1.2.3"),
        ("auth_type", "gcp_iam"),
        ("ca_path", "/etc"),
        ("local_datacenter", "st"),
        ("connect_timeout", "soon"),
    ] {
        let error = refused(&mut harness, "config/c", json!({ field: value })).await;
        assert!(error.contains(field), "{error}");
    }
}

#[tokio::test]
async fn a_cassandra_node_that_hangs_is_left_after_connect_timeout() {
    let mut harness = Harness::new(&KIND, &[]);
    cassandra(&harness);
    harness.connector.listen("hung.example", 9042, |stream| async move {
        tokio::time::sleep(Duration::from_secs(600)).await;
        drop(stream);
    });
    let error = refused(&mut harness, "config/c", connection(json!({ "hosts": "hung.example", "connect_timeout": "50ms" }))).await;
    assert!(error.contains("hung.example:9042: no response within connect_timeout"), "{error}");
    harness.call(Update, "config/c", connection(json!({ "hosts": "hung.example,db.example", "connect_timeout": 1 }))).await.unwrap();
}

#[tokio::test]
async fn passwords_of_a_role_follow_its_own_policy() {
    let mut harness = Harness::new(&KIND, &[]);
    cassandra(&harness);
    harness.call(Update, "config/c", connection(json!({}))).await.unwrap();
    let mut role = json!({ "db_name": "c", "credential_config": { "password_policy": "test" } });
    harness.call(Update, "roles/app", role.clone()).await.unwrap();
    harness.call(Update, "roles/app", json!({ "default_ttl": 60 })).await.unwrap();
    harness.call(Update, "roles/plain", json!({ "db_name": "c" })).await.unwrap();
    assert_eq!(harness.data(Read, "roles/app", Value::Null).await["credential_config"], role["credential_config"]);
    assert!(created(&mut harness, "app").await.1.starts_with("by-policy-"));
    assert!(!created(&mut harness, "plain").await.1.starts_with("by-policy-"));

    (role["username"], role["rotation_period"]) = (json!("legacy"), json!("1h"));
    harness.call(Update, "static-roles/old", role).await.unwrap();
    assert!(harness.data(Read, "static-creds/old", Value::Null).await["password"].as_str().unwrap().starts_with("by-policy-"));
}

#[tokio::test]
async fn a_role_for_rsa_keys_is_stored_and_creates_no_users() {
    let mut harness = Harness::new(&KIND, &[]);
    cassandra(&harness);
    harness.call(Update, "config/c", connection(json!({}))).await.unwrap();
    for (update, key_bits) in [
        (json!({ "db_name": "c", "credential_type": "rsa_private_key" }), 2048),
        (json!({ "credential_config": { "key_bits": "3072" } }), 3072),
        (json!({ "default_ttl": 60 }), 3072),
    ] {
        harness.call(Update, "roles/app", update).await.unwrap();
        let role = harness.data(Read, "roles/app", Value::Null).await;
        assert_eq!(role["credential_type"], "rsa_private_key");
        assert_eq!(role["credential_config"], json!({ "key_bits": key_bits, "format": "pkcs8" }));
    }
    let unsupported = "unsupported credential_type: \"rsa_private_key\"";
    assert_eq!(harness.call(Read, "creds/app", Value::Null).await.unwrap_err().to_string(), unsupported);
    let static_role = json!({ "db_name": "c", "username": "legacy", "rotation_period": "1h", "credential_type": "rsa_private_key" });
    assert_eq!(refused(&mut harness, "static-roles/old", static_role).await, unsupported);
    for (update, part) in [
        (json!({ "credential_config": { "key_bits": 1024 } }), "invalid key_bits: 1024"),
        (json!({ "credential_config": { "format": "der" } }), "invalid format: der"),
        (json!({ "credential_config": { "password_policy": "test" } }), "RSA keys have no setting password_policy"),
        (json!({ "credential_type": "client_certificate" }), "no database plugin of Coffer"),
    ] {
        assert!(refused(&mut harness, "roles/app", update).await.contains(part), "{part}");
    }
    harness.call(Update, "roles/app", json!({ "credential_type": "password" })).await.unwrap();
    assert_eq!(harness.data(Read, "roles/app", Value::Null).await["credential_config"], json!({}));
    created(&mut harness, "app").await;
}

#[tokio::test]
async fn another_version_of_cassandras_protocol_causes_a_warning() {
    let mut harness = Harness::new(&KIND, &[]);
    cassandra(&harness);
    for (version, warnings) in [(4, 0), (3, 1)] {
        let reply = harness.call(Update, "config/c", connection(json!({ "protocol_version": version }))).await.unwrap();
        assert_eq!(reply.warnings.len(), warnings);
    }
}

#[test]
fn a_failed_handshake_names_the_required_suites_once() {
    let alert = broken(rustls::Error::AlertReceived(rustls::AlertDescription::HandshakeFailure));
    assert_eq!(broken(alert).of("pg").to_string().matches("ECDHE and AES-GCM or ChaCha20-Poly1305").count(), 1);
    assert_eq!(broken("connection refused").to_string(), "connection refused");
}
