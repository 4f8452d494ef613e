//! Tests of what differs from PostgreSQL, with a real Redis server.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::TcpStream;

use serde_json::{Value, json};

use super::{created, mounted_at, refused};
use coffer_sdk::Operation::{Read, Update};
use coffer_testkit::Redis;
use coffer_types::Ttl;

#[tokio::test]
async fn users_are_created_saved_and_deleted() {
    let mut server = Redis::start(&[]);
    let mut harness = mounted_at(server.port, 6379);
    let connection = json!({
        "plugin_name": "redis-database-plugin", "allowed_roles": "app*", "host": "db.example", "username": "manager", "password": "wrong",
    });
    assert!(refused(&mut harness, "config/cache", connection.clone()).await.contains("db.example:6379: WRONGPASS"));
    let mut connection = connection;
    connection["password"] = json!("first");
    harness.call(Update, "config/cache", connection).await.unwrap();
    harness.call(Update, "rotate-root/cache", json!({})).await.unwrap();
    assert!(server.call_as("manager", "first", &["ACL", "WHOAMI"]).is_err());

    // The usual rules let users read.
    harness.call(Update, "roles/app", json!({"db_name": "cache"})).await.unwrap();
    let (name, password, lease) = created(&mut harness, "app").await;
    assert!(name.starts_with("V__APP_"), "{name}");
    assert!(server.call_as(&name, &password, &["GET", "a"]).is_ok());
    assert!(server.call_as(&name, &password, &["SET", "a", "1"]).unwrap_err().contains("NOPERM"));
    harness.renew(&lease, harness.now.plus(Ttl(7200))).await.unwrap();
    let rules = json!({"db_name": "cache", "creation_statements": r#"["~{{name}}:*", "+set", "nopass", ">known"]"#});
    harness.call(Update, "roles/app-own", rules).await.unwrap();
    let (other, own, other_lease) = created(&mut harness, "app-own").await;
    assert_eq!(server.call_as(&other, &own, &["SET", &format!("{other}:a"), "1"]).as_deref(), Ok("OK"));
    assert!(server.call_as(&other, &own, &["SET", "a", "1"]).is_err() && server.call_as(&other, "known", &["SET", "a", "1"]).is_err());
    assert!(server.saved().contains(&name) && !server.saved().contains(&password));

    // Users and passwords outlive the server.
    server.stop();
    server.resume();
    while server.call_as("root", "of-root", &["PING"]).is_err() {
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
    assert!(server.call_as(&name, &password, &["GET", "a"]).is_ok());
    let mut session = TcpStream::connect(("127.0.0.1", server.port)).unwrap();
    let mut response = [0; 5];
    write!(session, "AUTH {name} {password}\r\n").unwrap();
    session.read_exact(&mut response).unwrap();
    assert_eq!(&response, b"+OK\r\n");
    for lease in [&lease, &other_lease, &lease] {
        harness.revoke(lease).await.unwrap();
    }
    session.set_read_timeout(Some(std::time::Duration::from_secs(30))).unwrap();
    let is_closed = session.read(&mut response).map_or_else(|error| error.kind() == ErrorKind::ConnectionReset, |len| len == 0);
    assert!(is_closed, "the server closes the sessions of a removed user");
    assert_eq!(server.users(), ["default", "manager", "root"]);

    harness.call(Update, "roles/app", json!({"creation_statements": "+nonsense"})).await.unwrap();
    let error = refused(&mut harness, "creds/app", Value::Null).await;
    assert!(error.contains("database \"cache\" refused: ERR Error in ACL SETUSER modifier '+nonsense'"), "{error}");
    let role = json!({"db_name": "cache", "username": "legacy", "rotation_period": "1h"});
    assert!(refused(&mut harness, "static-roles/app2", role.clone()).await.contains("has no user \"legacy\""));
    server.call_as("root", "of-root", &["ACL", "SETUSER", "legacy", "on", ">known", "+get", "~*"]).unwrap();
    harness.call(Update, "static-roles/app2", role).await.unwrap();
    let password = harness.data(Read, "static-creds/app2", Value::Null).await["password"].as_str().unwrap().to_owned();
    assert!(server.call_as("legacy", &password, &["GET", "a"]).is_ok() && server.call_as("legacy", "known", &["GET", "a"]).is_err());
}
