//! Tests of what differs from PostgreSQL, with a real MongoDB server.

use std::time::Duration;

use bson::doc;
use serde_json::{Value, json};

use super::{created, mounted_at, refused};
use coffer_sdk::Operation::{Delete, Read, Update};
use coffer_sdk::harness::Harness;
use coffer_testkit::MongoDb;
use coffer_testkit::mongodb::Client;
use coffer_types::Ttl;

const CREATION: &str = r#"{"roles": [{"role": "read", "db": "shop"}]}"#;

fn connection() -> Value {
    json!({
        "plugin_name": "mongodb-database-plugin", "allowed_roles": "app*", "username": "manager", "password": "first",
        "connection_url": "mongodb://{{username}}:{{password}}@db.example/",
    })
}

async fn mounted() -> (Harness, MongoDb) {
    let server = MongoDb::start(&["--auth".to_owned()]);
    server.create_manager();
    let mut harness = mounted_at(server.port, 27017);
    harness.call(Update, "config/mongo", connection()).await.unwrap();
    (harness, server)
}

/// Returns the names of dynamic users in all databases.
fn users(server: &MongoDb, password: &str) -> Vec<String> {
    let query = doc! { "usersInfo": { "forAllDBs": true } };
    let response = server.log_in("manager", password).unwrap().call("admin", query).unwrap();
    let names = response.get_array("users").unwrap().iter().map(|user| user.as_document().unwrap().get_str("user").unwrap().to_owned());
    names.filter(|name| name.starts_with("v-")).collect()
}

#[tokio::test]
async fn a_user_has_its_roles_until_its_lease_is_revoked() {
    let (mut harness, server) = mounted().await;
    let role = |creation: &str| json!({"db_name": "mongo", "creation_statements": creation, "default_ttl": "1h"});
    harness.call(Update, "roles/app", role(CREATION)).await.unwrap();
    let (name, password, lease) = created(&mut harness, "app").await;
    let dialled = harness.connector.called().len();
    assert!(name.starts_with("v--app-"), "{name}");
    let mut session = server.log_in(&name, &password).unwrap();
    let (find, insert) = (doc! { "find": "things" }, doc! { "insert": "things", "documents": [{ "n": 7 }] });
    session.call("shop", find.clone()).unwrap();
    assert!(session.call("shop", insert).unwrap_err().contains("not authorized on shop"));
    harness.renew(&lease, harness.now.plus(Ttl(7200))).await.unwrap();

    // A user of another database is removed from it.
    harness.call(Update, "roles/app-shop", role(r#"{"db": "shop", "roles": [{"role": "readWrite"}]}"#)).await.unwrap();
    let (_, _, other_lease) = created(&mut harness, "app-shop").await;
    assert_eq!(users(&server, "first").len(), 2);
    harness.revoke(&other_lease).await.unwrap();
    assert_eq!(users(&server, "first"), [name.as_str()]);
    harness.call(Delete, "roles/app", Value::Null).await.unwrap();
    harness.revoke(&lease).await.unwrap();
    assert!(session.call("shop", find).is_err(), "an open session has no rights after the revocation");
    assert!(server.log_in(&name, &password).is_err() && users(&server, "first").is_empty());
    assert_eq!(harness.connector.called().len(), dialled, "the connection is reused");
}

#[tokio::test]
async fn invalid_statements_and_logins_are_reported() {
    let (mut harness, server) = mounted().await;
    let mut wrong = connection();
    wrong["password"] = json!("wrong");
    assert!(refused(&mut harness, "config/other", wrong).await.contains("db.example:27017: SCRAM failure: Authentication failed"));
    let other_set = json!({ "connection_url": "mongodb://{{username}}:{{password}}@db.example/?replicaSet=other&connectTimeoutMS=2000" });
    let error = refused(&mut harness, "config/mongo", other_set).await;
    assert!(error.contains("db.example:27017") && !error.contains("first") && !error.contains(".sock"), "{error}");
    for (creation, part) in [
        ("", "empty creation statements"),
        ("CREATE USER", "creation_statements must be JSON such as {\"db\""),
        (r#"{"db": "shop"}"#, "roles array is required in creation statement"),
        (r#"{"roles": [{"role": "nothing"}]}"#, "database \"mongo\" refused: Could not find role: nothing@admin [31]"),
    ] {
        harness.call(Update, "roles/app", json!({"db_name": "mongo", "creation_statements": creation})).await.unwrap();
        let error = refused(&mut harness, "creds/app", Value::Null).await;
        assert!(error.contains(part), "{error}");
    }
    // The user is removed from its database, even if the statement names another.
    let role = json!({"db_name": "mongo", "creation_statements": CREATION, "revocation_statements": r#"{"db": "shop", "comment": "x"}"#});
    harness.call(Update, "roles/app", role).await.unwrap();
    let (_, _, lease) = created(&mut harness, "app").await;
    harness.revoke(&lease).await.unwrap();
    assert!(users(&server, "first").is_empty());

    // Further keys are accepted, and one that restricts the user is enforced.
    let creation = r#"{"roles": [{"role": "read"}], "comment": "x", "authenticationRestrictions": [{"clientSource": ["192.0.2.1"]}]}"#;
    harness.call(Update, "roles/app", json!({"creation_statements": creation})).await.unwrap();
    let (name, password, _) = created(&mut harness, "app").await;
    assert!(users(&server, "first") == [name.as_str()] && server.log_in(&name, &password).is_err());
    harness.call(Update, "config/mongo", json!({"write_concern": r#"{"w": 2}"#})).await.unwrap();
    assert!(refused(&mut harness, "creds/app", Value::Null).await.contains("cannot use 'w' > 1"));
}

#[tokio::test]
async fn the_administrator_of_one_database_revokes_and_rotates() {
    let (mut harness, server) = mounted().await;
    let mut manager = server.log_in("manager", "first").unwrap();
    let limited = doc! { "createUser": "limited", "pwd": "first", "roles": ["userAdmin"], "mechanisms": ["SCRAM-SHA-1"] };
    manager.call("shop", limited).unwrap();
    for (database, name) in [("shop", "legacy"), ("billing", "app")] {
        manager.call(database, doc! { "createUser": name, "pwd": "known", "roles": [] }).unwrap();
    }
    let url = "mongodb://{{username}}:{{password}}@db.example/shop";
    harness.call(Update, "config/mongo", json!({"connection_url": format!("{url}?authSource=admin")})).await.unwrap();
    let role = |username: &str| json!({"db_name": "mongo", "username": username, "rotation_period": "1h"});
    assert!(refused(&mut harness, "static-roles/app2", role("app")).await.contains("has no user \"app\""), "billing.app is another user");

    let creation = r#"{"db": "shop", "roles": [{"role": "read"}]}"#;
    harness.call(Update, "roles/app", json!({"db_name": "mongo", "creation_statements": creation})).await.unwrap();
    for fields in [json!({}), json!({"connection_url": url, "username": "limited"})] {
        harness.call(Update, "config/mongo", fields).await.unwrap();
        let ((_, _, lease), (_, _, mut old_lease)) = (created(&mut harness, "app").await, created(&mut harness, "app").await);
        // Stored by 0.1.0: leases without a database, like those from Vault.
        assert_eq!(old_lease.internal.remove("user_database"), Some(json!("shop")));
        for (lease, left) in [(lease, 1), (old_lease, 0)] {
            harness.revoke(&lease).await.unwrap();
            assert_eq!(users(&server, "first").len(), left);
        }
    }
    let mut hashes = || manager.call("shop", doc! { "usersInfo": "legacy", "showCredentials": true }).unwrap();
    let before = hashes();
    harness.call(Update, "static-roles/app2", role("legacy")).await.unwrap();
    assert_ne!(hashes(), before);
    harness.call(Update, "rotate-root/mongo", json!({})).await.unwrap();

    // Without the right, a revocation fails.
    let (_, _, mut lease) = created(&mut harness, "app").await;
    manager.call("shop", doc! { "updateUser": "limited", "roles": [] }).unwrap();
    for _ in 0..2 {
        assert!(harness.revoke(&lease).await.unwrap_err().to_string().ends_with("[13]"));
        lease.internal.remove("user_database");
    }
}

#[tokio::test]
async fn a_server_that_hangs_delays_no_request() {
    let (mut harness, _server) = mounted().await;
    harness.connector.listen("hung.example", 27017, |stream| async move {
        tokio::time::sleep(Duration::from_secs(600)).await;
        drop(stream);
    });
    let url = |hosts: &str| json!({ "connection_url": format!("mongodb://{{{{username}}}}:{{{{password}}}}@{hosts}/") });
    let written = harness.call(Update, "config/mongo", url("hung.example,down.example,db.example"));
    tokio::time::timeout(Duration::from_secs(9), written).await.unwrap().unwrap();
    assert!(refused(&mut harness, "config/mongo", url("down.example")).await.contains("down.example:27017: connection refused"));
}

#[tokio::test]
async fn passwords_rotate_and_are_only_in_storage() {
    let (mut harness, server) = mounted().await;
    let mut manager = server.log_in("manager", "first").unwrap();
    manager.call("admin", doc! { "createUser": "legacy", "pwd": "known", "roles": [] }).unwrap();
    harness.call(Update, "rotate-root/mongo", json!({})).await.unwrap();
    assert!(server.log_in("manager", "first").is_err());
    harness.call(Update, "reset/mongo", json!({})).await.unwrap();

    // An interrupted rotation: the next password is stored first, then valid.
    let (txn, reply) = harness.run(Update, "rotate-root/mongo", json!({})).await.unwrap();
    assert!(harness.commit(txn));
    harness.call(Update, "reset/mongo", json!({})).await.unwrap();
    let mut unwritten = harness.begin();
    let mut storage = unwritten.storage(&harness.mount.id, harness.mount.scope, &[]);
    harness.engine.engine().run_external_task(&reply.intent.unwrap(), harness.now, &mut storage).await.unwrap();
    drop(unwritten);
    harness.call(Update, "reset/mongo", json!({})).await.unwrap();

    let role = |username: &str| json!({"db_name": "mongo", "username": username, "rotation_period": "1h"});
    assert!(refused(&mut harness, "static-roles/app2", role("nobody")).await.contains("has no user \"nobody\""));
    harness.call(Update, "static-roles/app", role("legacy")).await.unwrap();
    let password = harness.data(Read, "static-creds/app", Value::Null).await["password"].as_str().unwrap().to_owned();
    assert!(server.log_in("legacy", &password).is_ok() && server.log_in("legacy", "known").is_err());
}

#[tokio::test]
async fn the_primary_of_a_replica_set_is_found() {
    let options = ["--replSet", "shop"].map(str::to_owned);
    let (first, mut second) = (MongoDb::start(&options), MongoDb::start(&options));
    let member =
        |id: i32, server: &MongoDb, priority: i32| doc! { "_id": id, "host": format!("127.0.0.1:{}", server.port), "priority": priority };
    let config = doc! { "_id": "shop", "members": [member(0, &first, 1), member(1, &second, 0)] };
    let mut client = Client::connect(first.port).unwrap();
    client.call("admin", doc! { "replSetInitiate": config }).unwrap();
    let secondary = |client: &mut Client| client.call("admin", doc! { "hello": 1 }).unwrap().get_bool("secondary").unwrap();
    while client.call("admin", doc! { "hello": 1 }).unwrap().get_bool("isWritablePrimary").is_ok_and(|is_primary| !is_primary)
        || !secondary(&mut Client::connect(second.port).unwrap())
    {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    first.create_manager();

    // The URL names the secondary only.
    let mut harness = mounted_at(second.port, 27017);
    harness.connector.forward("127.0.0.1", first.port, first.port);
    harness.call(Update, "config/mongo", connection()).await.unwrap();
    harness.call(Update, "roles/app", json!({"db_name": "mongo", "creation_statements": CREATION})).await.unwrap();
    let (name, password, _) = created(&mut harness, "app").await;
    // The secondary has the user in its log, and applies it soon.
    while second.log_in(&name, &password).is_err() {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    second.stop();
    let error = refused(&mut harness, "creds/app", Value::Null).await;
    assert!(error.starts_with("database \"mongo\""), "a change that can get lost is an error: {error}");
}
