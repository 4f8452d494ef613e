//! Vault's own plugin checks the stand-in for SQL Server, with the statements that Coffer's tests use.

use std::sync::Arc;

use serde_json::json;

use super::mssql::{CREATE_BOTH, DROP_BOTH, ROTATION};
use super::mssql_server::{SqlServer, tls};
use coffer_sdk::external::TestConnector;
use coffer_testkit::proxy::listen;
use coffer_testkit::vault::Vault;

#[tokio::test]
async fn vault_works_with_the_stand_in() {
    let vault = Vault::start(Arc::new(TestConnector::default()), "mounts/database").await;
    let server = Arc::new(SqlServer { tls: Some(tls().0), ..SqlServer::new() });
    let shared = server.clone();
    let port = listen(move |stream| shared.clone().serve(Box::new(stream))).await;
    let url = format!("odbc:server=127.0.0.1;port={port};user id=manager;password={{first}};encrypt=1;TrustServerCertificate=1");
    vault.write("database/config/ms", json!({ "plugin_name": "mssql-database-plugin", "allowed_roles": "*", "connection_url": url })).await;
    let role = json!({ "db_name": "ms", "creation_statements": CREATE_BOTH, "revocation_statements": DROP_BOTH });
    vault.write("database/roles/app", role).await;
    let user = vault.read("database/creds/app").await;
    let name = user["data"]["username"].as_str().unwrap();
    assert_eq!(server.logins.lock()[name], user["data"]["password"]);

    *server.connected.lock() = Some(name.to_owned());
    assert!(vault.revoke(&user).await.unwrap_err().contains("currently logged in"));
    *server.connected.lock() = None;
    // Vault reports the missing user, but the rest of the batch has run.
    assert!(vault.revoke(&user).await.unwrap_err().contains("does not exist"));
    assert!(!server.logins.lock().contains_key(name));

    let role = json!({ "db_name": "ms", "username": "legacy", "rotation_period": "1h", "rotation_statements": ROTATION });
    vault.write("database/static-roles/old", role).await;
    let user = vault.read("database/static-creds/old").await;
    assert_eq!(server.logins.lock()["legacy"], user["data"]["password"]);
}
