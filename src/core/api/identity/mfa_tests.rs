//! Logins with second factors: in namespaces, and with stand-ins for Duo, Okta and PingID.

mod duo;
mod namespaces;
mod okta;
mod pingid;

use std::sync::Arc;

use serde_json::{Value, json};

use crate::base::RequestError;
use crate::testing::{NoPrimary, TestCore, TestNode};
use coffer_sdk::Operation::Update;
use coffer_sdk::external::TestConnector;
use coffer_sdk::{AuthInfo, Request};
use coffer_testkit::vault::Vault;

/// Creates a core that reaches only the servers of `connector`.
async fn core(connector: &Arc<TestConnector>) -> TestCore {
    TestCore::on(TestNode::connected(connector.clone()), coffer_auth::ALL, Arc::new(NoPrimary)).await
}

/// Creates the user `ann` in a namespace, and returns the id of her entity, which has the same name.
async fn add_ann(test: &TestCore, namespace: &str) -> String {
    test.data(Update, &format!("{namespace}sys/auth/userpass"), json!({ "type": "userpass" })).await;
    test.data(Update, &format!("{namespace}auth/userpass/users/ann"), json!({ "password": "right" })).await;
    let id = log_in(test, namespace, &[]).await.unwrap().fields["entity_id"].as_str().unwrap().to_owned();
    rename(test, namespace, &id, "ann").await;
    id
}

async fn rename(test: &TestCore, namespace: &str, entity: &str, name: &str) {
    test.data(Update, &format!("{namespace}identity/entity/id/{entity}"), json!({ "name": name })).await;
}

/// Creates a method, and returns its id.
async fn add_method(test: &TestCore, namespace: &str, kind: &str, settings: Value) -> String {
    test.data(Update, &format!("{namespace}identity/mfa/method/{kind}"), settings).await["method_id"].as_str().unwrap().to_owned()
}

/// Requires one of `methods` for all logins with a password.
async fn enforce(test: &TestCore, namespace: &str, name: &str, methods: &[&str]) -> Result<(), RequestError> {
    let rule = json!({ "mfa_method_ids": methods, "auth_method_types": "userpass" });
    test.call(Update, &format!("{namespace}identity/mfa/login-enforcement/{name}"), rule).await.map(drop)
}

/// Logs `ann` in, with one header `X-Vault-MFA` for each of `factors`.
async fn log_in(test: &TestCore, namespace: &str, factors: &[&str]) -> Result<AuthInfo, RequestError> {
    let path = format!("{namespace}auth/userpass/login/ann");
    let mut request = Request { token: None, ..test.request(Update, &path, json!({ "password": "right" })) };
    request.headers.insert("x-vault-mfa".to_owned(), factors.iter().map(|factor| (*factor).to_owned()).collect());
    request.connection.remote = "192.0.2.7:1234".parse().ok();
    Ok(test.core.serve(request).await?.auth.unwrap())
}

/// Begins a login, and returns its `mfa_requirement`.
async fn begin(test: &TestCore, namespace: &str) -> Value {
    let auth = log_in(test, namespace, &[]).await.unwrap();
    assert!(auth.client_token.expose().is_empty(), "the login needs a second factor");
    auth.fields["mfa_requirement"].clone()
}

async fn validate(test: &TestCore, namespace: &str, requirement: &Value, payload: Value) -> Result<AuthInfo, RequestError> {
    let data = json!({ "mfa_request_id": requirement["mfa_request_id"], "mfa_payload": payload });
    let request = Request { token: None, ..test.request(Update, &format!("{namespace}sys/mfa/validate"), data) };
    Ok(test.core.serve(request).await?.auth.unwrap())
}

/// Starts Vault with the user `ann`, whose logins require one MFA method.
async fn start_vault(connector: Arc<TestConnector>, kind: &str, settings: Value) -> Vault {
    let vault = Vault::start(connector, "auth/userpass").await;
    vault.write("auth/userpass/users/ann", json!({ "password": "right" })).await;
    let login = vault.write("auth/userpass/login/ann", json!({ "password": "right" })).await;
    vault.write("identity/entity", json!({ "id": login["auth"]["entity_id"], "name": "ann" })).await;
    let method = vault.write(&format!("identity/mfa/method/{kind}"), settings).await;
    let rule = json!({ "mfa_method_ids": [method["data"]["method_id"]], "auth_method_types": ["userpass"] });
    vault.write("identity/mfa/login-enforcement/all", rule).await;
    vault
}

/// Logs `ann` in to Vault with a push notification.
async fn log_in_to_vault(vault: &Vault) -> Result<Value, String> {
    let login = vault.write("auth/userpass/login/ann", json!({ "password": "right" })).await;
    let requirement = &login["auth"]["mfa_requirement"];
    let method = requirement["mfa_constraints"]["all"]["any"][0]["id"].as_str().unwrap();
    vault.call("POST", "sys/mfa/validate", json!({ "mfa_request_id": requirement["mfa_request_id"], "mfa_payload": { method: [] } })).await
}

#[track_caller]
fn has_token(login: Result<AuthInfo, RequestError>) {
    assert!(login.unwrap().client_token.expose().starts_with("hvs."));
}

#[track_caller]
fn refused<T: std::fmt::Debug>(result: Result<T, impl ToString>, part: &str) {
    let error = result.unwrap_err().to_string();
    assert!(error.contains(part), "{error}");
}
