//! Tests with a real PostgreSQL.

use super::*;

#[tokio::test]
async fn a_user_exists_until_its_lease_is_revoked() {
    let (mut harness, server) = mounted();
    harness.call(Update, "config/pg", connection()).await.unwrap();
    let creation = "CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}'; GRANT SELECT, INSERT ON things TO \"{{name}}\"";
    harness.call(Update, "roles/app", json!({"db_name": "pg", "creation_statements": creation, "default_ttl": "1h"})).await.unwrap();
    let (name, password, lease) = created(&mut harness, "app").await;
    assert!(name.starts_with("v--app-"), "{name}");
    // Its clock is not that of the test.
    let until =
        |name: &str| server.sql(&format!("SELECT rolvaliduntil AT TIME ZONE 'UTC' FROM pg_roles WHERE rolname = '{name}'")).unwrap();
    assert_eq!(until(&name), "2026-01-01 01:00:05");
    harness.renew(&lease, harness.now.plus(Ttl(10 * 365 * 86_400))).await.unwrap();
    assert_eq!(until(&name), "2035-12-30 00:00:05");
    assert_eq!(server.sql_as(&name, &password, "INSERT INTO things VALUES (7); SELECT n FROM things").unwrap(), "7");

    // The role may be gone: the lease knows enough.
    harness.call(Delete, "roles/app", Value::Null).await.unwrap();
    harness.revoke(&lease).await.unwrap();
    assert!(server.sql_as(&name, &password, "SELECT 1").is_err());
    assert_eq!(server.user_count(), 0);
    harness.revoke(&lease).await.unwrap();
}

#[tokio::test]
async fn failed_creations_and_revocations_report_the_error() {
    let (mut harness, server) = mounted();
    harness.call(Update, "config/pg", connection()).await.unwrap();
    let creation = "CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}'";
    let role = |statements: Value| json!({"db_name": "pg", "creation_statements": statements});
    harness.call(Update, "roles/app", role(json!([creation, "GRANT ALL ON nothing TO \"{{name}}\""]))).await.unwrap();
    let error = refused(&mut harness, "creds/app", Value::Null).await;
    assert!(error.contains("database \"pg\" refused: relation \"nothing\" does not exist [42P01]"), "{error}");
    // A server quotes what it does not understand.
    harness.call(Update, "roles/app", role(json!([creation, "{{password}}"]))).await.unwrap();
    let error = refused(&mut harness, "creds/app", Value::Null).await;
    assert!(error.contains("syntax error at character") && !error.contains("near"), "{error}");
    assert_eq!(server.user_count(), 0);

    harness.call(Update, "roles/app", role(json!([creation, "GRANT CREATE ON SCHEMA public TO \"{{name}}\""]))).await.unwrap();
    server.sql("GRANT CREATE ON SCHEMA public TO manager WITH GRANT OPTION").unwrap();
    let (name, password, lease) = created(&mut harness, "app").await;
    server.sql_as(&name, &password, "CREATE TABLE kept ()").unwrap();
    let error = harness.revoke(&lease).await.unwrap_err().to_string();
    assert!(error.contains("owns tables or other objects in database \"postgres\"") && error.contains("REASSIGN OWNED"), "{error}");
    assert!(server.sql_as(&name, &password, "SELECT 1").unwrap_err().contains("not permitted to log in"));
    server.sql(&format!("REASSIGN OWNED BY \"{name}\" TO manager")).unwrap();
    harness.revoke(&lease).await.unwrap();
    assert_eq!((server.user_count(), server.sql("SELECT count(*) FROM kept").unwrap().as_str()), (0, "0"));
}

#[tokio::test]
async fn a_revoked_user_loses_its_sessions_and_rights_everywhere() {
    let (mut harness, server) = mounted();
    let limits = json!({"max_idle_connections": -1, "max_open_connections": 200, "verify_connection": false});
    harness.call(Update, "config/pg", connection()).await.unwrap();
    harness.call(Update, "config/pg", limits).await.unwrap();
    let creation = "CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}'; GRANT SELECT ON things TO \"{{name}}\"";
    harness.call(Update, "roles/app", json!({"db_name": "pg", "creation_statements": creation})).await.unwrap();
    server.sql("CREATE DATABASE other").unwrap();

    // A temporary table, and a right in another database.
    let (name, password, lease) = created(&mut harness, "app").await;
    server
        .sql_in("other", &format!("CREATE TABLE more (); ALTER TABLE more OWNER TO manager; GRANT SELECT ON more TO \"{name}\""))
        .unwrap();
    let mut session = server.session(&name, &password);
    assert_eq!(session.query("CREATE TEMPORARY TABLE mine (); SELECT count(*) FROM things").as_deref(), Some("0"));
    harness.revoke(&lease).await.unwrap();
    assert_eq!((session.query("SELECT count(*) FROM things"), server.user_count()), (None, 0));

    // A right that only a superuser can revoke, then objects of its own, in another database: the user is kept, and locked out.
    let (other, _, other_lease) = created(&mut harness, "app").await;
    let (name, password, lease) = created(&mut harness, "app").await;
    server.sql_in("other", &format!("CREATE TABLE owned (); ALTER TABLE owned OWNER TO \"{name}\"")).unwrap();
    let mut session = server.session(&name, &password);
    assert!(session.query("SELECT count(*) FROM things").is_some());
    server.sql_in("other", &format!("CREATE TABLE foreign_table (); GRANT SELECT ON foreign_table TO \"{other}\"")).unwrap();
    let error = harness.revoke(&other_lease).await.unwrap_err().to_string();
    assert!(error.contains("can no longer log in, but was kept: role"), "{error}");
    let error = harness.revoke(&lease).await.unwrap_err().to_string();
    assert!(error.contains("in database \"other\""), "{error}");
    assert!(session.query("SELECT count(*) FROM things").is_none());
    assert!(server.sql_as(&name, &password, "SELECT 1").unwrap_err().contains("not permitted to log in"));

    // Statements of the operator's that fail.
    harness.call(Update, "roles/app", json!({"revocation_statements": "DROP ROLE \"{{name}}\""})).await.unwrap();
    let (name, password, lease) = created(&mut harness, "app").await;
    let mut session = server.session(&name, &password);
    assert!(session.query("SELECT count(*) FROM things").is_some());
    assert!(harness.revoke(&lease).await.unwrap_err().to_string().contains("cannot be dropped"));
    assert!(session.query("SELECT count(*) FROM things").is_none());
    assert!(server.sql_as(&name, &password, "SELECT 1").unwrap_err().contains("not permitted to log in"));
}

#[tokio::test]
async fn statements_are_parsed_in_all_documented_forms() {
    let (mut harness, server) = mounted();
    let url = format!("{URL}?search_path=app&sslmode=allow");
    let mut connection = connection();
    connection["connection_url"] = json!(url);
    harness.call(Update, "config/pg", connection).await.unwrap();
    server
        .sql("CREATE SCHEMA app; CREATE TABLE app.own (); GRANT USAGE ON SCHEMA app TO PUBLIC; ALTER TABLE app.own OWNER TO manager")
        .unwrap();
    // The table is found by the search path of the connection.
    let statements = ["CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}'", "GRANT SELECT ON own TO \"{{name}}\""];
    let (text, list) = (statements.join("; "), json!(statements).to_string());
    let revocation = json!(["DROP OWNED BY \"{{name}}\"", "DROP ROLE \"{{name}}\""]).to_string();
    for creation in [&text, &list, &base64::encode(text.as_bytes()), &base64::encode(list.as_bytes())] {
        let role =
            json!({"db_name": "pg", "creation_statements": creation, "revocation_statements": base64::encode(revocation.as_bytes())});
        harness.call(Update, "roles/app", role).await.unwrap();
        let (name, password, lease) = created(&mut harness, "app").await;
        assert_eq!(server.sql_as(&name, &password, "SELECT count(*) FROM app.own").as_deref(), Ok("0"), "{creation}");
        harness.revoke(&lease).await.unwrap();
        assert_eq!(server.user_count(), 0, "{creation}");
    }
}

#[tokio::test]
async fn passwords_rotate_and_are_only_in_storage() {
    let (mut harness, server) = mounted();
    let hashing = json!({"password_authentication": "scram-sha-256"});
    harness.call(Update, "config/pg", connection()).await.unwrap();
    harness.call(Update, "config/pg", hashing).await.unwrap();
    harness.call(Update, "rotate-root/pg", json!({})).await.unwrap();
    assert!(server.sql_as("manager", "first", "SELECT 1").unwrap_err().contains("password authentication failed"));
    harness.call(Update, "reset/pg", json!({})).await.unwrap();

    let role = json!({"db_name": "pg", "username": "legacy", "rotation_period": "1h"});
    let error = refused(&mut harness, "static-roles/app", role.clone()).await;
    assert!(error.contains("has no user \"legacy\""), "{error}");
    assert!(matches!(harness.call(List, "static-roles", Value::Null).await.unwrap().body, Body::Missing(None)));
    server.sql("CREATE ROLE legacy LOGIN PASSWORD 'known'").unwrap();
    harness.call(Update, "static-roles/app", role).await.unwrap();
    let output = harness.data(Read, "static-creds/app", Value::Null).await;
    let password = output["password"].as_str().unwrap().to_owned();
    assert_eq!((&output["username"], &output["ttl"], &output["rotation_period"]), (&json!("legacy"), &json!(3600), &json!(3600)));
    assert!(server.sql_as("legacy", &password, "SELECT 1").is_ok() && server.sql_as("legacy", "known", "SELECT 1").is_err());

    assert_eq!(harness.run_due_external_tasks().await.unwrap(), 0);
    harness.now = harness.now.plus(Ttl(3600));
    assert_eq!(harness.run_due_external_tasks().await.unwrap(), 1);
    let output = harness.data(Read, "static-creds/app", Value::Null).await;
    assert_ne!(output["password"], json!(password));
    assert_eq!((&output["ttl"], &output["last_vault_rotation"]), (&json!(3600), &json!("2026-01-01T01:00:00.000Z")));
    assert!(server.sql_as("legacy", output["password"].as_str().unwrap(), "SELECT 1").is_ok());
    harness.call(Delete, "static-roles/app", Value::Null).await.unwrap();
    assert_eq!(harness.rows(), 2, "the connection, and the record of its rotation");
}

#[tokio::test]
async fn an_interrupted_rotation_keeps_a_valid_password() {
    let (mut harness, server) = mounted();
    harness.call(Update, "config/pg", connection()).await.unwrap();
    // Written down, and not carried out; or carried out, and not written down.
    let (txn, reply) = harness.run(Update, "rotate-root/pg", json!({})).await.unwrap();
    assert!(harness.commit(txn) && reply.intent.is_some());
    harness.call(Update, "reset/pg", json!({})).await.unwrap();
    let intent = reply.intent.unwrap();
    let mut unwritten = harness.begin();
    harness
        .engine
        .engine()
        .run_external_task(&intent, harness.now, &mut unwritten.storage(&harness.mount.id, harness.mount.scope, &[]))
        .await
        .unwrap();
    drop(unwritten);
    assert!(server.sql_as("manager", "first", "SELECT 1").is_err());
    harness.call(Update, "reset/pg", json!({})).await.unwrap();
    harness.call(Update, "rotate-root/pg", json!({})).await.unwrap();
    harness.call(Update, "reset/pg", json!({})).await.unwrap();
}

#[tokio::test]
async fn the_pool_limits_and_replaces_connections() {
    let (mut harness, mut server) = mounted();
    harness.call(Update, "config/pg", connection()).await.unwrap();
    let creation = "CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}'";
    harness.call(Update, "roles/app", json!({"db_name": "pg", "creation_statements": creation})).await.unwrap();
    let before = harness.connector.called().len();
    for _ in 0..5 {
        created(&mut harness, "app").await;
    }
    assert_eq!(harness.connector.called().len(), before + 1);
    // The idle connection is closed, which the pool finds out at its next use.
    server.stop();
    let error = refused(&mut harness, "creds/app", Value::Null).await;
    assert!(error.contains("database \"pg\" cannot be reached"), "{error}");
    server.resume();
    while server.sql("SELECT 1").is_err() {
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
    created(&mut harness, "app").await;
    assert_eq!(server.user_count(), 6);
}

#[tokio::test]
async fn a_password_rotates_within_its_scheduled_window() {
    let (mut harness, mut server) = mounted();
    server.sql("CREATE ROLE legacy LOGIN PASSWORD 'known'").unwrap();
    harness.call(Update, "config/pg", connection()).await.unwrap();
    let role = json!({
        "db_name": "pg", "username": "legacy", "rotation_schedule": "0 3 * * *", "rotation_window": "1h",
        "skip_import_rotation": true, "password": "known",
    });
    harness.call(Update, "static-roles/app", role).await.unwrap();
    let output = harness.data(Read, "static-creds/app", Value::Null).await;
    assert_eq!((&output["password"], &output["ttl"], output.get("last_vault_rotation")), (&json!("known"), &json!(3 * 3600), None));
    assert_eq!((&output["rotation_schedule"], &output["rotation_window"]), (&json!("0 3 * * *"), &json!(3600)));

    // The database is away for all of the window.
    harness.now = harness.now.plus(Ttl(3 * 3600 + 60));
    server.stop();
    assert!(harness.run_due_external_tasks().await.is_err());
    server.resume();
    while server.sql("SELECT 1").is_err() {
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
    harness.now = harness.now.plus(Ttl(3600));
    let retry = harness.next_external_task().unwrap().unwrap();
    assert!(harness.run_external_task(&retry).await.unwrap().contains_key(coffer_sdk::ExternalTask::MISSED_WINDOW));
    assert_eq!(harness.run_due_external_tasks().await.unwrap(), 0);
    let output = harness.data(Read, "static-creds/app", Value::Null).await;
    assert_eq!((&output["password"], &output["ttl"]), (&json!("known"), &json!(23 * 3600 - 60)));
    assert!(server.sql_as("legacy", "known", "SELECT 1").is_ok());

    harness.now = harness.now.plus(Ttl(23 * 3600));
    assert_eq!(harness.run_due_external_tasks().await.unwrap(), 1);
    let output = harness.data(Read, "static-creds/app", Value::Null).await;
    assert!(server.sql_as("legacy", output["password"].as_str().unwrap(), "SELECT 1").is_ok());
    assert!(server.sql_as("legacy", "known", "SELECT 1").is_err());
}

#[tokio::test]
async fn users_may_change_their_passwords_themselves() {
    let (mut harness, server) = mounted();
    server.sql("CREATE ROLE legacy LOGIN PASSWORD 'known'").unwrap();
    let connection =
        json!({"plugin_name": "postgresql-database-plugin", "allowed_roles": "*", "connection_url": URL, "self_managed": true});
    harness.call(Update, "config/pg", connection).await.unwrap();
    harness.call(Update, "reset/pg", json!({})).await.unwrap();
    let mut role = json!({"db_name": "pg", "username": "legacy", "rotation_period": "1h"});
    assert!(refused(&mut harness, "static-roles/app", role.clone()).await.contains("self_managed_password must be"));
    role["self_managed_password"] = json!("wrong");
    assert!(refused(&mut harness, "static-roles/app", role.clone()).await.contains("password authentication failed"));
    role["self_managed_password"] = json!("known");
    harness.call(Update, "static-roles/app", role).await.unwrap();
    for _ in 0..2 {
        let password = harness.data(Read, "static-creds/app", Value::Null).await["password"].as_str().unwrap().to_owned();
        assert!(server.sql_as("legacy", &password, "SELECT 1").is_ok() && server.sql_as("legacy", "known", "SELECT 1").is_err());
        harness.call(Update, "rotate-role/app", json!({})).await.unwrap();
    }
    harness.call(Update, "roles/other", json!({"db_name": "pg", "creation_statements": "CREATE"})).await.unwrap();
    assert!(refused(&mut harness, "creds/other", Value::Null).await.contains("only static roles work"));
}
