//! Tests with a stand-in for SQL Server. FreeTDS, an independent client, checks the stand-in's protocol.

use std::process::Stdio;
use std::sync::Arc;

use async_trait::async_trait;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::{CertificateDer, ServerName};
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;
use tokio_rustls::TlsConnector;

use super::mssql_server::{SqlServer, tls};
use super::{KIND, created, refused};
use coffer_sdk::Operation::{Read, Update};
use coffer_sdk::external::{ConnectionStream, Connector, ExternalError, TestConnector, TlsTrust};
use coffer_sdk::harness::Harness;
use coffer_testkit::require_programs;

pub(super) const CREATE_BOTH: &str = "CREATE LOGIN [{{name}}] WITH PASSWORD = '{{password}}'; CREATE USER [{{name}}] FOR LOGIN [{{name}}]";
pub(super) const DROP_BOTH: &str = "DECLARE @k nvarchar(max) = N''; EXEC (@k); DROP USER [{{name}}]; DROP LOGIN [{{name}}]";
pub(super) const ROTATION: &str = "ALTER LOGIN [{{name}}] WITH PASSWORD = '{{password}}'; SELECT * FROM samples";

pub(super) fn serve(harness: &Harness, port: u16, server: SqlServer) -> Arc<SqlServer> {
    let server = Arc::new(server);
    let served = server.clone();
    harness.connector.listen("db.example", port, move |stream| {
        let connection = served.clone().serve(Box::new(stream));
        async { _ = connection.await }
    });
    server
}

pub(super) fn connection(password: &str, options: &str) -> Value {
    json!({
        "plugin_name": "mssql-database-plugin", "allowed_roles": "*", "username": "manager", "password": password,
        "connection_url": format!("sqlserver://{{{{username}}}}:{{{{password}}}}@db.example?database=master&{options}"),
    })
}

/// Connects to in-memory servers with real TLS, and trusts one certificate.
struct TrustingConnector(Arc<TestConnector>, CertificateDer<'static>);

#[async_trait]
impl Connector for TrustingConnector {
    async fn connect(&self, host: &str, port: u16) -> Result<Box<dyn ConnectionStream>, ExternalError> {
        self.0.connect(host, port).await
    }

    async fn secure(
        &self,
        stream: Box<dyn ConnectionStream>,
        host: &str,
        _: &TlsTrust,
    ) -> Result<Box<dyn ConnectionStream>, ExternalError> {
        let mut roots = RootCertStore::empty();
        roots.add(self.1.clone()).unwrap();
        let config = ClientConfig::builder_with_provider(default_provider().into()).with_safe_default_protocol_versions().unwrap();
        let connector = TlsConnector::from(Arc::new(config.with_root_certificates(roots).with_no_client_auth()));
        Ok(Box::new(connector.connect(ServerName::try_from(host.to_owned()).unwrap(), stream).await.map_err(ExternalError::new)?))
    }
}

#[tokio::test]
async fn logins_are_created_in_a_transaction_after_tls_and_a_redirection() {
    let (mut harness, (acceptor, certificate)) = (Harness::new(&KIND, &[]), tls());
    harness.mount.connector = Arc::new(TrustingConnector(harness.connector.clone(), certificate));
    harness.upgrade(&KIND, &[]);
    let server = serve(&harness, 11_000, SqlServer { tls: Some(acceptor.clone()), ..SqlServer::new() });
    serve(&harness, 1433, SqlServer { tls: Some(acceptor), route: Some(("db.example\\instance", 11_000)), ..SqlServer::new() });
    assert!(refused(&mut harness, "config/ms", connection("wrong", "")).await.contains("Login failed for user 'manager'. [18456]"));
    harness.call(Update, "config/ms", connection("first", "encrypt=true")).await.unwrap();

    let login = "CREATE LOGIN [{{name}}] WITH PASSWORD = '{{password}}';";
    let role = json!({ "db_name": "ms", "creation_statements": [login, "USE [shop]; CREATE USER [{{name}}] FOR LOGIN [{{name}}]"] });
    harness.call(Update, "roles/app", role).await.unwrap();
    let (name, password, lease) = created(&mut harness, "app").await;
    assert_eq!(server.logins.lock()[&name], password);
    harness.revoke(&lease).await.unwrap();
    let log = server.log.lock().clone();
    let expected =
        ["master: CREATE LOGIN", "shop: USE", "shop: CREATE USER", "master: ALTER LOGIN", "KILL", "DROP USER", "master: DROP LOGIN"];
    assert!(log.len() == expected.len() && log.iter().zip(expected).all(|(batch, part)| batch.contains(part)), "{log:#?}");

    harness.call(Update, "roles/app", json!({ "creation_statements": [login, "{{password}}"] })).await.unwrap();
    assert_eq!(refused(&mut harness, "creds/app", Value::Null).await, "database \"ms\" refused: syntax error [102]");
    harness.call(Update, "roles/app", json!({ "creation_statements": "CREATE USER [{{name}}] WITHOUT LOGIN" })).await.unwrap();
    assert!(refused(&mut harness, "creds/app", Value::Null).await.contains("no login that Coffer could remove"));
    assert_eq!(server.logins.lock().len(), 2);
}

#[tokio::test]
async fn contained_users_rotate_and_tls_is_not_downgraded() {
    let mut harness = Harness::new(&KIND, &[]);
    let server = serve(&harness, 1433, SqlServer::new());
    assert!(refused(&mut harness, "config/ms", connection("first", "encrypt=true")).await.contains("does not support TLS"));
    harness.call(Update, "config/ms", connection("first", "")).await.unwrap();
    harness.call(Update, "rotate-root/ms", json!({})).await.unwrap();
    assert_ne!(server.logins.lock()["manager"], "first");

    harness.call(Update, "config/ms", json!({ "contained_db": true })).await.unwrap();
    let role = |username: &str| json!({ "db_name": "ms", "username": username, "rotation_period": "1h" });
    assert!(refused(&mut harness, "static-roles/old", role("other")).await.contains("has no user"));
    assert!(refused(&mut harness, "static-roles/old", role("a]b")).await.contains("closing bracket"));
    harness.call(Update, "static-roles/old", role("legacy")).await.unwrap();
    let password = harness.data(Read, "static-creds/old", Value::Null).await["password"].as_str().unwrap().to_owned();
    assert_eq!(server.log.lock().pop().unwrap(), format!("master: ALTER USER [legacy] WITH PASSWORD = '{password}'"));
}

/// Mounts the engine with the connection `ms` and the role `app`.
async fn with_role(creation: &str, revocation: Value) -> (Harness, Arc<SqlServer>) {
    let mut harness = Harness::new(&KIND, &[]);
    let server = serve(&harness, 1433, SqlServer::new());
    harness.call(Update, "config/ms", connection("first", "encrypt=0")).await.unwrap();
    let role = json!({ "db_name": "ms", "creation_statements": creation, "revocation_statements": revocation });
    harness.call(Update, "roles/app", role).await.unwrap();
    (harness, server)
}

#[tokio::test]
async fn a_revocation_fails_while_a_user_without_a_login_remains() {
    let (mut harness, server) = with_role("CREATE USER [{{name}}] WITH PASSWORD = '{{password}}'", json!("DROP USER [{{name}}]")).await;
    let (name, _, lease) = created(&mut harness, "app").await;
    *server.owner.lock() = Some(name.clone());
    // The user remains with the role's statements, with those that miss it, and with the default.
    for (statements, number) in [("DROP USER [{{name}}]", "[15138]"), ("DROP LOGIN [{{name}}]", "[15151]"), ("", "[15138]")] {
        harness.call(Update, "roles/app", json!({ "revocation_statements": statements })).await.unwrap();
        assert!(harness.revoke(&lease).await.unwrap_err().to_string().ends_with(number), "{statements}");
    }
    *server.owner.lock() = None;
    harness.revoke(&lease).await.unwrap();
    assert!(!server.users.lock().contains(&name));
}

#[tokio::test]
async fn a_retry_removes_the_login_that_was_connected() {
    for revocation in [json!(DROP_BOTH), json!(["DROP USER [{{name}}]", "DROP LOGIN [{{name}}]"])] {
        let (mut harness, server) = with_role(CREATE_BOTH, revocation).await;
        let (name, _, lease) = created(&mut harness, "app").await;
        *server.connected.lock() = Some(name.clone());
        for _ in 0..2 {
            assert!(harness.revoke(&lease).await.unwrap_err().to_string().ends_with("[15434]"));
        }
        assert!(server.log.lock().contains(&format!("master: ALTER LOGIN [{name}] DISABLE")));
        *server.connected.lock() = None;
        harness.revoke(&lease).await.unwrap();
        assert!(!server.logins.lock().contains_key(&name) && !server.users.lock().contains(&name));
    }
}

#[tokio::test]
async fn a_rotation_skips_rows_and_changes_nothing_if_it_fails() {
    let (mut harness, server) = with_role(CREATE_BOTH, json!([])).await;
    let role = json!({ "db_name": "ms", "username": "legacy", "rotation_period": "1h", "rotation_statements": ROTATION });
    harness.call(Update, "static-roles/old", role).await.unwrap();
    let password = harness.data(Read, "static-creds/old", Value::Null).await["password"].clone();
    assert_eq!(server.logins.lock()["legacy"], password);
    harness.call(Update, "static-roles/old", json!({ "rotation_statements": [ROTATION, "WRONG"] })).await.unwrap();
    assert!(refused(&mut harness, "rotate-role/old", json!({})).await.contains("syntax error"));
    assert_eq!(server.logins.lock()["legacy"], password);
}

mod services {
    mod freetds {
        use super::super::*;

        #[tokio::test]
        async fn freetds_works_with_the_stand_in() {
            let [program] = require_programs("freetds", ["tsql"]);
            let (server, listener) =
                (Arc::new(SqlServer { tls: Some(tls().0), ..SqlServer::new() }), TcpListener::bind("127.0.0.1:0").await.unwrap());
            let (folder, port, served) = (tempfile::tempdir().unwrap(), listener.local_addr().unwrap().port(), server.clone());
            tokio::spawn(async move { served.serve(Box::new(listener.accept().await.unwrap().0)).await });
            let config = folder.path().join("freetds.conf");
            std::fs::write(&config, format!("[db]\nhost = 127.0.0.1\nport = {port}\ntds version = 7.4\nencryption = require\n")).unwrap();
            let mut client = tokio::process::Command::new(program);
            client.env_clear().env("FREETDSCONF", config).args(["-S", "db", "-U", "manager", "-P", "first", "-D", "shop"]);
            let mut client = client.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
            let batches = [
                "BEGIN TRANSACTION",
                "CREATE LOGIN [a] WITH PASSWORD = 'b'",
                "COMMIT TRANSACTION",
                "IF EXISTS ('a') PRINT 'there'",
                "SELECT * FROM samples",
                "WRONG",
                "quit\n",
            ];
            client.stdin.take().unwrap().write_all(batches.join("\ngo\n").as_bytes()).await.unwrap();
            let output = client.wait_with_output().await.unwrap();
            let output = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
            assert!(output.contains("there") && output.contains("Msg 102") && output.contains("Incorrect syntax near 'WRONG'"), "{output}");
            assert!(["123.45", "short", "long", "3 rows affected"].iter().all(|part| output.contains(part)), "{output}");
            assert_eq!(*server.log.lock(), ["shop: CREATE LOGIN [a] WITH PASSWORD = 'b'"]);
        }
    }
}
