//! Tests of what differs from PostgreSQL, with a real MariaDB server.

use serde_json::{Value, json};

use super::{created, mounted_at, refused};
use coffer_sdk::Operation::{Delete, Read, Update};
use coffer_sdk::harness::Harness;
use coffer_testkit::MariaDb;
use coffer_types::Ttl;

const CREATION: &str = "CREATE USER '{{name}}'@'%' IDENTIFIED BY '{{password}}'; GRANT SELECT, INSERT ON shop.* TO '{{name}}'@'%';";

async fn mounted() -> (Harness, MariaDb) {
    let server = MariaDb::start(&[]);
    server.create_manager();
    let mut harness = mounted_at(server.port, 3306);
    let connection = json!({
        "plugin_name": "mysql-database-plugin", "allowed_roles": "app*", "username": "manager", "password": "first",
        "connection_url": "{{username}}:{{password}}@tcp(db.example:3306)/",
    });
    harness.call(Update, "config/my", connection).await.unwrap();
    (harness, server)
}

#[tokio::test]
async fn an_account_exists_until_its_lease_is_revoked() {
    let (mut harness, server) = mounted().await;
    harness.call(Update, "roles/app", json!({"db_name": "my", "creation_statements": CREATION, "default_ttl": "1h"})).await.unwrap();
    let dialled = harness.connector.called().len();
    let (name, password, lease) = created(&mut harness, "app").await;
    assert!(name.starts_with("v--app-") && name.len() == 32, "{name}");
    assert_eq!(server.sql_as(&name, &password, "INSERT INTO shop.things VALUES (7); SELECT n FROM shop.things").unwrap(), "7");
    harness.renew(&lease, harness.now.plus(Ttl(7200))).await.unwrap();

    // A task that runs twice, after an interruption between two statements: the user has all its rights.
    let (txn, reply) = harness.run(Read, "creds/app", Value::Null).await.unwrap();
    drop(txn);
    let intent = reply.intent.unwrap();
    let (other, first_half) = (intent.0["create_user"]["user"]["username"].as_str().unwrap(), "CREATE USER '{}'@'%' IDENTIFIED BY 'other'");
    server.sql(&first_half.replace("{}", other)).unwrap();
    for _ in 0..2 {
        let mut txn = harness.begin();
        let mut view = txn.storage(&harness.mount.id, harness.mount.scope, &[]);
        harness.engine.engine().run_external_task(&intent, harness.now, &mut view).await.unwrap();
    }
    let password = intent.0["create_user"]["user"]["password"].as_str().unwrap();
    assert_eq!(server.sql_as(other, password, "SELECT n FROM shop.things").unwrap(), "7");
    assert_eq!(server.user_count(), 2);

    harness.call(Delete, "roles/app", Value::Null).await.unwrap();
    harness.revoke(&lease).await.unwrap();
    harness.revoke(&lease).await.unwrap();
    assert_eq!((server.user_count(), harness.connector.called().len()), (1, dialled + 1), "all over one connection");
}

#[tokio::test]
async fn a_failed_creation_reports_the_error_and_leaves_no_user() {
    let (mut harness, server) = mounted().await;
    let role = |statements: Value| json!({"db_name": "my", "creation_statements": statements});
    for (statement, part) in [
        (
            "GRANT SELECT ON secret.* TO '{{name}}'@'%'",
            "database \"my\" refused: Access denied for user 'manager'@'%' to database 'secret' [1044]",
        ),
        ("{{password}}", "syntax error in line 1 of a statement [1064]"),
    ] {
        harness.call(Update, "roles/app", role(json!([CREATION, statement]))).await.unwrap();
        let error = refused(&mut harness, "creds/app", Value::Null).await;
        assert!(error.contains(part), "{error}");
        assert_eq!(server.user_count(), 0);
    }
    // An account for one host only, and statements for its end that do not like to be repeated.
    server.sql("GRANT SELECT ON mysql.user TO manager@'%'").unwrap();
    let creation = CREATION.replace("'%'", "'127.0.0.1'");
    harness.call(Update, "roles/app", role(json!(creation))).await.unwrap();
    let (name, password, lease) = created(&mut harness, "app").await;
    assert!(server.sql_as(&name, &password, "SELECT 1").is_ok());
    harness.revoke(&lease).await.unwrap();
    assert_eq!(server.user_count(), 0);
    let ending = json!({"revocation_statements": "DROP USER '{{name}}'@'127.0.0.1'"});
    harness.call(Update, "roles/app", ending).await.unwrap();
    let (_, _, lease) = created(&mut harness, "app").await;
    harness.revoke(&lease).await.unwrap();
    harness.revoke(&lease).await.unwrap();
    assert_eq!(server.user_count(), 0);
}

#[tokio::test]
async fn a_revoked_user_loses_its_sessions_and_cannot_log_in_again() {
    let (mut harness, server) = mounted().await;
    server.sql("GRANT PROCESS, CONNECTION ADMIN ON *.* TO manager@'%'").unwrap();
    harness.call(Update, "roles/app", json!({"db_name": "my", "creation_statements": CREATION})).await.unwrap();
    let (name, password, lease) = created(&mut harness, "app").await;
    let mut session = server.session(&name, &password);
    assert_eq!(session.query("SELECT count(*) FROM shop.things").as_deref(), Some("0"));
    harness.revoke(&lease).await.unwrap();
    assert_eq!((session.query("SELECT count(*) FROM shop.things"), server.user_count()), (None, 0));

    // Statements of the operator's that fail.
    harness.call(Update, "roles/app", json!({"revocation_statements": "DROP TABLE shop.nothing; DROP USER '{{name}}'@'%'"})).await.unwrap();
    let (name, password, lease) = created(&mut harness, "app").await;
    assert!(server.sql_as(&name, &password, "SELECT 1").is_ok());
    harness.revoke(&lease).await.unwrap_err();
    assert!(server.sql_as(&name, &password, "SELECT 1").unwrap_err().contains("locked"));

    // Accounts that Coffer could not find again are not created.
    let creation = json!({"creation_statements": CREATION.replace("'%'", "'127.0.0.1'"), "revocation_statements": ""});
    harness.call(Update, "roles/app", creation).await.unwrap();
    assert!(refused(&mut harness, "creds/app", Value::Null).await.contains("GRANT SELECT ON mysql.user"));
    assert_eq!(server.user_count(), 1);
}

#[tokio::test]
async fn passwords_rotate_and_are_only_in_storage() {
    let (mut harness, server) = mounted().await;
    harness.call(Update, "rotate-root/my", json!({})).await.unwrap();
    assert!(server.sql_as("manager", "first", "SELECT 1").unwrap_err().contains("Access denied"));
    harness.call(Update, "reset/my", json!({})).await.unwrap();

    server.sql("CREATE USER legacy@'127.0.0.1' IDENTIFIED BY 'known'; GRANT SELECT ON mysql.user TO manager@'%'").unwrap();
    let role = |username: &str| json!({"db_name": "my", "username": username, "rotation_period": "1h"});
    assert!(refused(&mut harness, "static-roles/app2", role("nobody")).await.contains("has no user \"nobody\""));
    harness.call(Update, "static-roles/app", role("legacy")).await.unwrap();
    let password = harness.data(Read, "static-creds/app", Value::Null).await["password"].as_str().unwrap().to_owned();
    assert!(server.sql_as("legacy", &password, "SELECT 1").is_ok() && server.sql_as("legacy", "known", "SELECT 1").is_err());
    // Which of two accounts is meant, only an operator can say.
    server.sql("CREATE USER legacy@'10.0.0.%' IDENTIFIED BY 'known'").unwrap();
    let error = refused(&mut harness, "rotate-role/app", json!({})).await;
    assert!(error.contains("set rotation_statements that name one"), "{error}");
    let statement = json!({"username": "legacy", "rotation_statements": "ALTER USER '{{name}}'@'127.0.0.1' IDENTIFIED BY '{{password}}'"});
    harness.call(Update, "static-roles/app", statement).await.unwrap();
    let password = harness.data(Read, "static-creds/app", Value::Null).await["password"].as_str().unwrap().to_owned();
    assert!(server.sql_as("legacy", &password, "SELECT 1").is_ok());
}
