//! Vault's own plugin checks the stand-in for SQL Server, with the statements that Coffer's tests use.

use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use tokio::net::TcpListener;
use tokio::process::Command;

use super::mssql::{CREATE_BOTH, DROP_BOTH, ROTATION};
use super::mssql_server::{SqlServer, tls};
use coffer_testkit::require_programs;

#[tokio::test]
async fn vault_works_with_the_stand_in() {
    let Some([program]) = require_programs("vault", "micromamba install -c conda-forge vault", ["vault"]) else { return };
    let (server, listener) =
        (Arc::new(SqlServer { tls: Some(tls().0), ..SqlServer::new() }), TcpListener::bind("127.0.0.1:0").await.unwrap());
    let (folder, port, served) = (tempfile::tempdir().unwrap(), listener.local_addr().unwrap().port(), server.clone());
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(served.clone().serve(Box::new(stream)));
        }
    });
    let address = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
    let command = |arguments: &[&str]| {
        let mut command = Command::new(&program);
        command.env_clear().env("HOME", folder.path()).env("VAULT_ADDR", format!("http://{address}"));
        command.envs([("CHECKPOINT_DISABLE", "1"), ("VAULT_TOKEN", "root"), ("VAULT_FORMAT", "json"), ("VAULT_MAX_RETRIES", "0")]);
        command.args(arguments).kill_on_drop(true);
        command
    };
    let mut start =
        command(&["server", "-dev", "-dev-no-store-token", "-dev-root-token-id=root", &format!("-dev-listen-address={address}")]);
    let mut process = start.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    let vault = async |arguments: &[&str]| {
        let output = command(arguments).output().await.unwrap();
        let data = serde_json::from_slice::<Value>(&output.stdout).unwrap_or_default();
        if output.status.success() { Ok(data) } else { Err(String::from_utf8_lossy(&output.stderr).into_owned()) }
    };
    while vault(&["secrets", "enable", "database"]).await.is_err() {
        assert!(process.try_wait().unwrap().is_none(), "Vault does not start");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    let url =
        format!("connection_url=odbc:server=127.0.0.1;port={port};user id=manager;password={{first}};encrypt=1;TrustServerCertificate=1");
    vault(&["write", "database/config/ms", "plugin_name=mssql-database-plugin", "allowed_roles=*", &url]).await.unwrap();
    let (creation, revocation) = (format!("creation_statements={CREATE_BOTH}"), format!("revocation_statements={DROP_BOTH}"));
    vault(&["write", "database/roles/app", "db_name=ms", &creation, &revocation]).await.unwrap();
    let user = vault(&["read", "database/creds/app"]).await.unwrap();
    let (name, revoke) = (user["data"]["username"].as_str().unwrap(), ["lease", "revoke", "-sync", user["lease_id"].as_str().unwrap()]);
    assert_eq!(server.logins.lock().unwrap()[name], user["data"]["password"]);

    *server.connected.lock().unwrap() = Some(name.to_owned());
    assert!(vault(&revoke).await.unwrap_err().contains("currently logged in"));
    *server.connected.lock().unwrap() = None;
    // Vault reports the missing user, but the rest of the batch has run.
    assert!(vault(&revoke).await.unwrap_err().contains("does not exist"));
    assert!(!server.logins.lock().unwrap().contains_key(name));

    let rotation = format!("rotation_statements={ROTATION}");
    vault(&["write", "database/static-roles/old", "db_name=ms", "username=legacy", "rotation_period=1h", &rotation]).await.unwrap();
    let password = vault(&["read", "database/static-creds/old"]).await.unwrap()["data"]["password"].clone();
    assert_eq!(server.logins.lock().unwrap()["legacy"], password);
}
