//! Tests with a store in memory and a mock of GitHub's API.

use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::KIND;
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::harness::Harness;
use coffer_sdk::{Body, Grant, RenewalRequest, Reply};
use coffer_testkit::vault::Vault;

/// Token, name and teams of each member.
type Members = Arc<Mutex<Vec<(&'static str, &'static str, Vec<Value>)>>>;

fn team(name: &str, slug: &str, organization: i64) -> Value {
    json!({ "name": name, "slug": slug, "organization": { "id": organization } })
}

/// Returns status and body of the mock's response.
fn answer(members: &Members, request: &str) -> (u16, Value) {
    let path = request.split(' ').nth(1).unwrap_or_default();
    let (path, query) = path.split_once('?').unwrap_or((path, ""));
    if path == "/api/v3/orgs/acme" {
        return (200, json!({ "id": 7, "login": "acme" }));
    }
    let members = members.lock();
    let Some((_, user, teams)) = members.iter().find(|(token, ..)| request.contains(&format!("Bearer {token}\r\n"))) else {
        return (if path.starts_with("/api/v3/user") { 401 } else { 404 }, json!({ "message": "no" }));
    };
    let page = |all: Vec<Value>| {
        let number: usize = query.rsplit_once("&page=").map_or(1, |(_, number)| number.parse().unwrap());
        all.chunks(100).nth(number - 1).unwrap_or_default().to_vec()
    };
    match path {
        "/api/v3/user" => (200, json!({ "login": user, "id": 1 })),
        "/api/v3/user/orgs" if *user == "Trent" => (200, Value::Null),
        "/api/v3/user/orgs" if *user == "Mallory" => (200, json!([{ "id": 8, "login": "acme" }])),
        "/api/v3/user/orgs" => (200, json!([{ "id": 3, "login": "other" }, { "id": 7, "login": "Acme" }])),
        "/api/v3/user/teams" => (200, json!(page(teams.clone()))),
        _ => (404, Value::Null),
    }
}

/// Configures a mount for an organization at the mock.
async fn configured() -> (Harness, Members) {
    let mut harness = Harness::new(&KIND, &[]);
    let members = Members::default();
    let known = members.clone();
    harness.connector.listen("github.example", 80, move |mut stream| {
        let known = known.clone();
        async move {
            let mut request = vec![0; 4096];
            let length = stream.read(&mut request).await.unwrap_or(0);
            let (status, body) = answer(&known, &String::from_utf8_lossy(&request[..length]).replace("authorization: ", "Authorization: "));
            let body = if body.is_null() { String::new() } else { body.to_string() };
            let head = format!("HTTP/1.1 {status} X\r\ncontent-length: {}\r\n\r\n", body.len());
            let _ = stream.write_all([head, body].concat().as_bytes()).await;
        }
    });
    let config = json!({ "organization": "acme", "base_url": "http://github.example/api/v3", "token_policies": "all", "token_ttl": "1h" });
    harness.call(Update, "config", config).await.unwrap();
    (harness, members)
}

async fn log_in(harness: &mut Harness, token: &str) -> Result<Grant, String> {
    match harness.call(Update, "login", json!({ "token": token })).await {
        Ok(Reply { body: Body::Login(grant), .. }) => Ok(*grant),
        Ok(other) => panic!("expected a grant, got {other:?}"),
        Err(error) => Err(error.to_string()),
    }
}

#[tokio::test]
async fn members_get_the_policies_of_their_teams_and_name() {
    let (mut harness, members) = configured().await;
    let config = harness.data(Read, "config", Value::Null).await;
    assert_eq!((&config["organization_id"], &config["base_url"]), (&json!(7), &json!("http://github.example/api/v3/")));
    for (path, value) in [("teams/core-team", "core,Ops"), ("teams/elsewhere", "no"), ("users/BOB", "bob"), ("teams/default", "anybody")] {
        harness.call(Update, &format!("map/{path}"), json!({ "value": value })).await.unwrap();
    }
    let mut teams: Vec<Value> = (0..100).map(|n| team(&format!("t{n}"), &format!("t{n}"), 3)).collect();
    // On the second page.
    teams.extend([team("Core Team", "core-team", 7), team("elsewhere", "elsewhere", 3)]);
    *members.lock() = vec![("b0b", "Bob", teams), ("m", "Mallory", Vec::new()), ("t", "Trent", Vec::new()), ("e", "Eve", Vec::new())];
    let grant = log_in(&mut harness, "b0b").await.unwrap();
    assert_eq!((grant.alias.as_str(), grant.display_name.as_str()), ("Bob", "test-Bob"));
    assert_eq!(
        (grant.policies, grant.groups),
        (["all", "anybody", "bob", "core", "ops"].map(str::to_owned).to_vec(), ["Core Team", "core-team"].map(str::to_owned).to_vec())
    );
    assert_eq!(grant.metadata["org"], "Acme");
    assert_eq!(log_in(&mut harness, "e").await.unwrap().policies, ["all", "anybody"]);
    for outsider in ["m", "t"] {
        assert_eq!(log_in(&mut harness, outsider).await.unwrap_err(), "user is not part of required org");
    }
    assert_eq!(log_in(&mut harness, "x").await.unwrap_err(), "GitHub does not accept this token");
    assert_eq!(log_in(&mut harness, "x\ny").await.unwrap_err(), "the token contains invalid characters");
    assert_eq!(harness.data(Read, "map/teams/Core-Team", Value::Null).await, json!({ "key": "core-team", "value": "core,Ops" }));
    harness.call(Delete, "map/users/bob", Value::Null).await.unwrap();
    for path in ["map/users/bob", "map/teams/nobody"] {
        assert_eq!(harness.data(Read, path, Value::Null).await, json!({}));
    }
    assert!(harness.call(List, "map/users", Value::Null).await.is_ok_and(|reply| matches!(reply.body, Body::Missing(_))));
    harness.connector.close("github.example", 80);
    assert_eq!(log_in(&mut harness, "b0b").await.unwrap_err(), "github.example:80: connection refused");
}

#[tokio::test]
async fn a_former_member_cannot_renew_a_token() {
    let (mut harness, members) = configured().await;
    harness.call(Update, "map/teams/core", json!({ "value": "core" })).await.unwrap();
    *members.lock() = vec![("b0b", "Bob", vec![team("core", "core", 7)])];
    let grant = log_in(&mut harness, "b0b").await.unwrap();
    let connection = harness.connection.clone();
    let holder = RenewalRequest {
        meta: &grant.metadata,
        internal: &grant.internal,
        policies: &grant.policies,
        connection: &connection,
        now: harness.now,
    };
    assert_eq!(harness.check_renewal(&holder).unwrap().unwrap().ttl, grant.ttl);
    assert!(harness.check_renewal_external(&holder).await.is_ok());
    *members.lock() = vec![("b0b", "Bob", Vec::new())];
    assert!(harness.check_renewal_external(&holder).await.unwrap_err().to_string().contains("policies"));
    members.lock().clear();
    assert_eq!(harness.check_renewal_external(&holder).await.unwrap_err().to_string(), "GitHub does not accept this token");
}

#[tokio::test]
async fn invalid_input_is_refused_with_the_reason() {
    let mut harness = Harness::new(&KIND, &[]);
    assert_eq!(log_in(&mut harness, "a").await.unwrap_err(), "configuration has not been set");
    for (path, body, part) in [
        ("config", json!({}), "organization is a required parameter"),
        ("config", json!({ "organization": "a", "base_url": "x" }), "error parsing given base_url"),
        ("config", json!({ "organization": "a", "base_url": "http://nobody" }), "you must manually set it in the config: nobody:80"),
        ("config", json!({ "organization": "a", "organization_id": 1, "token_ttl": -1 }), "'token_ttl' cannot be negative"),
    ] {
        let error = harness.call(Update, path, body).await.unwrap_err().to_string();
        assert!(error.contains(part), "{path}: {error}");
    }
    assert_eq!((harness.rows(), harness.connector.called().len()), (0, 1));
    // With an id, GitHub is not called.
    harness.call(Update, "config", json!({ "organization": "a", "organization_id": 1 })).await.unwrap();
    assert_eq!(harness.connector.called().len(), 1);
}

mod vault {
    use super::*;

    #[tokio::test]
    async fn vault_works_with_the_stand_in() {
        let (harness, members) = configured().await;
        let vault = Vault::start(harness.connector.clone(), "auth/github").await;
        *members.lock() = vec![("b0b", "Bob", vec![team("Core Team", "core-team", 7)]), ("m", "Mallory", Vec::new())];
        vault.write("auth/github/config", json!({ "organization": "acme", "base_url": "http://github.example/api/v3/" })).await;
        vault.write("auth/github/map/teams/core-team", json!({ "value": "core" })).await;
        let log_in = |token| vault.call("POST", "auth/github/login", json!({ "token": token }));
        assert_eq!(log_in("b0b").await.unwrap()["auth"]["policies"], json!(["core", "default"]));
        assert!(log_in("m").await.unwrap_err().contains("not part of required org"));
        assert!(log_in("x").await.unwrap_err().contains("401"));
    }
}
