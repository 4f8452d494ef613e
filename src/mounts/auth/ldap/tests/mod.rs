//! Tests with a real OpenLDAP server.

mod active_directory;
mod network;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tokio::io::copy_bidirectional;
use tokio::net::TcpStream;

use super::KIND;
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::harness::Harness;
use coffer_sdk::{Body, ClientConnection, EngineError, Grant, Mount, RenewalRequest, Reply};
use coffer_testkit::slapd::Slapd;
use coffer_types::{Timestamp, Ttl};

const WRONG: &str = "ldap operation failed: failed to bind as user";

/// Number of open connections.
type OpenConnections = Arc<AtomicUsize>;

/// Configures a mount for a server at `ldap.example`.
fn mounted() -> (Harness, Slapd, OpenConnections) {
    let server = Slapd::start();
    let (harness, port, open) = (Harness::new(&KIND, &[]), server.port, OpenConnections::default());
    let counted = open.clone();
    harness.connector.listen("ldap.example", 389, move |mut stream| {
        let open = counted.clone();
        async move {
            open.fetch_add(1, Ordering::SeqCst);
            if let Ok(mut server) = TcpStream::connect(("127.0.0.1", port)).await {
                let _ = copy_bidirectional(&mut stream, &mut server).await;
            }
            open.fetch_sub(1, Ordering::SeqCst);
        }
    });
    (harness, server, open)
}

/// Configuration with an account that searches, and `more`.
fn config(more: Value) -> Value {
    let mut config = json!({
        "url": "ldap://ldap.example", "userattr": "uid", "userdn": "ou=people,dc=example,dc=org",
        "groupdn": "ou=groups,dc=example,dc=org", "binddn": "cn=reader,dc=example,dc=org", "bindpass": "of-the-reader",
    });
    config.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    config
}

async fn set(harness: &mut Harness, path: &str, data: Value) {
    harness.call(Update, path, data).await.unwrap();
}

async fn try_login(harness: &mut Harness, name: &str, password: &str) -> Result<Grant, EngineError> {
    match harness.call(Update, &format!("login/{name}"), json!({ "password": password })).await? {
        Reply { body: Body::Login(grant), .. } => Ok(*grant),
        other => panic!("expected a grant, got {other:?}"),
    }
}

async fn log_in(harness: &mut Harness, name: &str, password: &str) -> Result<Grant, String> {
    try_login(harness, name, password).await.map_err(|error| error.to_string())
}

#[tokio::test]
async fn logins_time_out_if_the_directory_does_not_respond() {
    let mut harness = Harness::new(&KIND, &[]);
    harness.connector.listen("silent", 389, |stream| async move {
        tokio::time::sleep(Duration::from_secs(3600)).await;
        drop(stream);
    });
    harness.connector.listen("corp.example", 389, active_directory::serve);
    assert_eq!(log_in(&mut harness, "alice", "x").await.unwrap_err(), "ldap backend not configured");
    assert_eq!(harness.data(Read, "config", Value::Null).await["userattr"], "cn", "what it would begin with is shown");
    for url in ["ldap://away", "ldap://silent", "ldap://away,ldap://silent"] {
        set(&mut harness, "config", config(json!({ "url": url, "request_timeout": 1 }))).await;
        let began = Instant::now();
        let Err(EngineError::Unavailable(text)) = try_login(&mut harness, "alice", "x").await else { panic!("{url} answers") };
        assert!(text.contains("the directory cannot be reached") && !text.contains("silent"), "{text}");
        assert!(began.elapsed() < Duration::from_secs(5));
    }
    // One reachable server is enough, and is tried first from then on.
    let url = "ldap://away,ldap://corp.example";
    set(&mut harness, "config", json!({ "url": url, "binddn": "", "upndomain": "corp.example", "userattr": "sAMAccountName", "userdn": "DC=corp,DC=example", "groupdn": "" })).await;
    let before = harness.connector.called().len();
    for _ in 0..2 {
        log_in(&mut harness, "bob", "of-bob").await.unwrap();
    }
    let called: Vec<_> = harness.connector.called().drain(before..).map(|(host, _)| host).collect();
    assert_eq!(called, ["away", "corp.example", "corp.example"]);
}

#[tokio::test]
async fn active_directory_uses_principal_names_and_token_groups() {
    let mut harness = Harness::new(&KIND, &[]);
    harness.connector.listen("corp.example", 389, active_directory::serve);
    let config = json!({
        "url": "ldap://corp.example", "upndomain": "corp.example", "userattr": "sAMAccountName", "userdn": "DC=corp,DC=example",
        "use_token_groups": true,
    });
    set(&mut harness, "config", config).await;
    let grant = log_in(&mut harness, "bob", "of-bob").await.unwrap();
    assert_eq!((grant.alias.as_str(), grant.groups), ("Bob", vec!["Administrators".to_owned()]));
    assert_eq!(log_in(&mut harness, "bob", "x").await.unwrap_err(), WRONG);

    set(&mut harness, "config", json!({ "discoverdn": true })).await;
    assert_eq!(log_in(&mut harness, "rexample", "of-bob").await.unwrap_err(), WRONG);
    set(&mut harness, "config", json!({ "enable_samaccountname_login": true })).await;
    for name in ["bob", "rexample"] {
        assert_eq!(log_in(&mut harness, name, "of-bob").await.unwrap().alias, "Bob");
        assert_eq!(log_in(&mut harness, name, "x").await.unwrap_err(), WRONG);
    }
}

mod services {
    mod slapd;
}
