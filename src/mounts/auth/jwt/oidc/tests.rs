//! Logins with a browser, with a provider in memory. `tests/process/services/nodejs/oidc.rs` uses a real one.

use std::collections::HashMap;
use std::sync::Arc;

use base64::Engine as _;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use parking_lot::Mutex;
use serde_json::{Value, json};
use url::Url;

use crate::jwt::OIDC;
use crate::signer::Signer;
use coffer_crypto::mac::sha256;
use coffer_sdk::Operation::{Read, Update};
use coffer_sdk::external::web;
use coffer_sdk::harness::Harness;
use coffer_sdk::{Body, Grant, Reply};
use coffer_types::{Scope, Ttl};

const PROVIDER: &str = "https://idp.example";
const REDIRECT: &str = "http://localhost:8250/oidc/callback";

/// Provider that exchanges each code once.
#[derive(Default)]
struct Provider {
    /// Parameters of the authorization request, by code.
    codes: HashMap<String, HashMap<String, String>>,
    /// Additional claims of the ID token.
    claims: Value,
    userinfo: Value,
    refused_clients: u32,
    /// Whether the client is registered with `client_secret_post`.
    wants_post: bool,
    /// Number of token requests and of userinfo requests.
    asked: (u32, u32),
}

type Shared = Arc<Mutex<Provider>>;

fn pairs(text: &str) -> HashMap<String, String> {
    url::form_urlencoded::parse(text.as_bytes()).into_owned().collect()
}

fn id_token(signer: &Signer, now: u64, asked: &HashMap<String, String>, claims: &Value) -> String {
    let mut token = json!({ "iss": PROVIDER, "aud": "coffer", "sub": "u1", "iat": now, "exp": now + 600, "nonce": asked["nonce"] });
    token.as_object_mut().unwrap().extend(claims.as_object().cloned().unwrap_or_default());
    signer.sign(&token)
}

async fn mount(config: Value, role: Value) -> (Harness, Shared, Arc<Signer>) {
    let (mut harness, provider, signer) = (Harness::new(&OIDC, &[]), Shared::default(), Arc::new(Signer::new("RS256", "k")));
    let (shared, signs, now) = (provider.clone(), signer.clone(), harness.now.0 / 1000);
    web::serve(&harness.connector, "idp.example", 443, move |asked| {
        let mut provider = shared.lock();
        let client = match provider.wants_post {
            true => pairs(&asked.body).get("client_secret").cloned().unwrap_or_default() == "hunter2&",
            false => asked.authorization == format!("Basic {}", BASE64_STANDARD.encode("coffer:hunter2%26")),
        };
        if asked.method == "POST" && !client {
            provider.refused_clients += 1;
            return (401, json!({ "error": "invalid_client" }));
        }
        match asked.path.as_str() {
            "/.well-known/openid-configuration" => (
                200,
                json!({
                    "issuer": PROVIDER, "jwks_uri": "https://idp.example/keys", "authorization_endpoint": "https://idp.example/auth?tenant=a",
                    "device_authorization_endpoint": "https://idp.example/device", "token_endpoint": "https://idp.example/token", "userinfo_endpoint": "https://idp.example/me",
                }),
            ),
            "/keys" => (200, json!({ "keys": [signs.jwk()] })),
            // Microsoft Entra requires client_id in both forms of the device flow, whatever the header contains.
            "/device" | "/token"
                if ["scope=", "device_code="].iter().any(|field| asked.body.contains(field))
                    && !asked.body.contains("client_id=coffer") =>
            {
                (400, json!({ "error": "invalid_request" }))
            }
            "/device" => {
                assert_eq!(pairs(&asked.body)["scope"], "openid profile");
                (
                    200,
                    json!({ "device_code": "d1", "user_code": "ABCD", "verification_uri": "https://idp.example/activate", "interval": 7 }),
                )
            }
            "/token" if asked.body.contains("device_code") => {
                assert_eq!(pairs(&asked.body)["device_code"], "d1");
                provider.asked.0 += 1;
                match provider.asked.0 {
                    1 => (400, json!({ "error": "authorization_pending" })),
                    2 => (
                        200,
                        json!({ "access_token": "at", "id_token": id_token(&signs, now, &[("nonce".to_owned(), String::new())].into(), &json!({})) }),
                    ),
                    _ => (400, json!({ "error": "invalid_grant" })),
                }
            }
            "/token" => {
                provider.asked.0 += 1;
                let form = pairs(&asked.body);
                let result = provider.codes.remove(&form["code"]);
                let is_asker = |code: &HashMap<String, String>| {
                    code["code_challenge"] == BASE64_URL_SAFE_NO_PAD.encode(sha256(form["code_verifier"].as_bytes()))
                        && code["redirect_uri"] == form["redirect_uri"]
                };
                match result.filter(is_asker) {
                    Some(code) => (200, json!({ "access_token": "at", "id_token": id_token(&signs, now, &code, &provider.claims) })),
                    None => (400, json!({ "error": "invalid_grant" })),
                }
            }
            "/me" if asked.authorization == "Bearer at" => {
                provider.asked.1 += 1;
                (200, provider.userinfo.clone())
            }
            _ => (404, Value::Null),
        }
    });
    let mut settings = json!({ "oidc_discovery_url": PROVIDER, "oidc_client_id": "coffer", "oidc_client_secret": "hunter2&\n" });
    settings.as_object_mut().unwrap().extend(config.as_object().unwrap().clone());
    harness.call(Update, "config", settings).await.unwrap();
    let mut settings = json!({ "user_claim": "sub", "allowed_redirect_uris": REDIRECT, "oidc_scopes": "profile" });
    settings.as_object_mut().unwrap().extend(role.as_object().unwrap().clone());
    harness.call(Update, "role/people", settings).await.unwrap();
    (harness, provider, signer)
}

/// Starts a login, and returns the parameters of the authorization request.
async fn begin(harness: &mut Harness) -> HashMap<String, String> {
    let asked = json!({ "role": "people", "redirect_uri": REDIRECT, "client_nonce": "mine" });
    let url = harness.data(Update, "oidc/auth_url", asked).await["auth_url"].as_str().unwrap().to_owned();
    assert!(url.starts_with("https://idp.example/auth?tenant=a&client_id=coffer&"), "{url}");
    pairs(Url::parse(&url).unwrap().query().unwrap())
}

fn login(reply: Reply) -> Grant {
    match reply.body {
        Body::Login(grant) => *grant,
        other => panic!("expected a grant, got {other:?}"),
    }
}

fn callback(asked: &HashMap<String, String>, code: &str) -> Value {
    json!({ "state": asked["state"], "code": code, "client_nonce": "mine" })
}

#[tokio::test]
async fn a_browser_logs_in_once() {
    let (mut harness, provider, _) = mount(json!({}), json!({ "token_policies": "people" })).await;
    let rows = harness.rows();
    let asked = begin(&mut harness).await;
    for (name, expected) in
        [("response_type", "code"), ("scope", "openid profile"), ("redirect_uri", REDIRECT), ("code_challenge_method", "S256")]
    {
        assert_eq!(asked[name], expected);
    }
    assert!(asked["state"].starts_with("st_") && asked["nonce"].starts_with("n_"));
    provider.lock().codes.insert("c1".to_owned(), asked.clone());
    for (invalid, part) in [
        (json!({ "state": "st_other", "code": "c1" }), "Expired or missing OAuth state"),
        (json!({ "state": asked["state"], "code": "c1", "client_nonce": "other" }), "invalid client_nonce"),
        (json!({ "state": asked["state"], "client_nonce": "mine" }), "No code or id_token received"),
        (json!({ "state": asked["state"], "client_nonce": "mine", "error": "access_denied" }), "Vault login failed. access_denied"),
    ] {
        let error = harness.call(Read, "oidc/callback", invalid).await.unwrap_err().to_string();
        assert!(error.contains(part), "{error}");
    }
    let grant = login(harness.call(Read, "oidc/callback", callback(&asked, "c1")).await.unwrap());
    assert_eq!((grant.alias.as_str(), grant.policies), ("u1", vec!["people".to_owned()]));
    assert_eq!((harness.rows(), provider.lock().asked), (rows, (1, 1)));
    let again = harness.call(Read, "oidc/callback", callback(&asked, "c1")).await.unwrap_err().to_string();
    assert!(again.contains("Expired or missing OAuth state"), "{again}");
}

#[tokio::test]
async fn the_secret_is_sent_in_the_form_if_the_provider_refuses_it_in_a_header() {
    let (mut harness, provider, _) = mount(json!({}), json!({})).await;
    provider.lock().wants_post = true;
    for _ in 0..2 {
        let asked = begin(&mut harness).await;
        provider.lock().codes.insert("c1".to_owned(), asked.clone());
        assert_eq!(login(harness.call(Read, "oidc/callback", callback(&asked, "c1")).await.unwrap()).alias, "u1");
    }
    assert_eq!(provider.lock().refused_clients, 1, "the second login knows the method");
    // A wrong secret is refused both ways.
    harness
        .call(Update, "config", json!({ "oidc_discovery_url": PROVIDER, "oidc_client_id": "coffer", "oidc_client_secret": "wrong" }))
        .await
        .unwrap();
    let asked = begin(&mut harness).await;
    let error = harness.call(Read, "oidc/callback", callback(&asked, "c1")).await.unwrap_err().to_string();
    assert_eq!((error.as_str(), provider.lock().refused_clients), ("Token verification failed. See the server's log.", 3));
}

/// A request runs again after a conflict, but the provider accepts a code only once.
#[tokio::test]
async fn a_code_is_exchanged_once_however_often_a_request_runs() {
    let (mut harness, provider, _) = mount(json!({}), json!({})).await;
    let asked = begin(&mut harness).await;
    provider.lock().codes.insert("c1".to_owned(), asked.clone());
    let run = || harness.run(Read, "oidc/callback", callback(&asked, "c1"));
    let (first, second) = tokio::join!(run(), run());
    let ((first, reply), (second, _)) = (first.unwrap(), second.unwrap());
    assert!(!first.writes(Scope::Shared), "a secondary logs people in by itself");
    assert_eq!((login(reply).alias.as_str(), provider.lock().asked.0), ("u1", 1));
    assert!(harness.commit(first) && !harness.commit(second), "one of them logs in");
}

#[tokio::test]
async fn userinfo_adds_and_replaces_claims() {
    let (mut harness, provider, _) = mount(json!({}), json!({ "groups_claim": "groups", "bound_claims": { "team": "blue" } })).await;
    provider.lock().claims = json!({ "team": "blue" });
    provider.lock().userinfo = json!({ "sub": "u1", "groups": ["dev"] });
    let asked = begin(&mut harness).await;
    provider.lock().codes.insert("c1".to_owned(), asked.clone());
    assert_eq!(login(harness.call(Read, "oidc/callback", callback(&asked, "c1")).await.unwrap()).groups, ["dev"]);
    // Claims of another user are ignored.
    provider.lock().userinfo = json!({ "sub": "u2", "groups": ["ops"] });
    let asked = begin(&mut harness).await;
    provider.lock().codes.insert("c2".to_owned(), asked.clone());
    let error = harness.call(Read, "oidc/callback", callback(&asked, "c2")).await.unwrap_err().to_string();
    assert!(error.contains("\"groups\" claim not found in token"), "{error}");
    // The ID token has all claims that the role uses.
    provider.lock().claims = json!({ "team": "blue", "groups": ["dev"] });
    provider.lock().userinfo = json!({ "sub": "u1", "team": "red" });
    let asked = begin(&mut harness).await;
    provider.lock().codes.insert("c3".to_owned(), asked.clone());
    let error = harness.call(Read, "oidc/callback", callback(&asked, "c3")).await.unwrap_err().to_string();
    assert!(error.contains("\"team\""), "{error}");
    assert_eq!(provider.lock().asked, (3, 3));
}

#[tokio::test]
async fn invalid_id_tokens_are_refused() {
    let (mut harness, provider, _) = mount(json!({}), json!({ "max_age": "1h" })).await;
    let now = harness.now.0 / 1000;
    for (claims, is_good) in [
        (json!({ "auth_time": now - 60 }), true),
        (json!({ "auth_time": now - 4000 }), false),
        (json!({}), false),
        (json!({ "auth_time": now, "aud": "other" }), false),
        (json!({ "auth_time": now, "aud": ["coffer", "other"], "azp": "other" }), false),
        (json!({ "auth_time": now, "aud": ["coffer", "other"] }), false),
        (json!({ "auth_time": now, "aud": ["coffer", "other"], "azp": "coffer" }), true),
        (json!({ "auth_time": now, "aud": ["coffer"] }), true),
        (json!({ "auth_time": now, "nonce": "other" }), false),
        (json!({ "auth_time": now, "iss": "https://other.example" }), false),
        (json!({ "auth_time": now, "exp": now - 61 }), false),
    ] {
        provider.lock().claims = claims.clone();
        let asked = begin(&mut harness).await;
        assert_eq!(asked["max_age"], "3600");
        provider.lock().codes.insert("c".to_owned(), asked.clone());
        let response = harness.call(Read, "oidc/callback", callback(&asked, "c")).await;
        assert_eq!(response.is_ok(), is_good, "{claims}");
        if let Err(error) = response {
            assert_eq!(error.to_string(), "Token verification failed. See the server's log.");
        }
    }
}

#[tokio::test]
async fn a_browser_can_post_the_response() {
    let (mut harness, _, signer) = mount(json!({ "oidc_response_mode": "form_post", "oidc_response_types": "id_token" }), json!({})).await;
    let asked = begin(&mut harness).await;
    assert_eq!((asked["response_mode"].as_str(), asked["response_type"].as_str()), ("form_post", "id_token"));
    assert!(!asked.contains_key("code_challenge"));
    let token = id_token(&signer, harness.now.0 / 1000, &asked, &json!({}));
    let posted = harness.call(Update, "oidc/callback", json!({ "state": asked["state"], "id_token": token })).await.unwrap();
    assert!(matches!(posted.body, Body::Raw(_)));
    let error = harness.call(Read, "oidc/callback", json!({ "state": asked["state"], "code": "no_code" })).await.unwrap_err().to_string();
    assert_eq!(error, "invalid client_nonce", "who posts is not who logs in");
    assert_eq!(login(harness.call(Read, "oidc/callback", callback(&asked, "no_code")).await.unwrap()).alias, "u1");
}

#[tokio::test]
async fn a_user_can_log_in_on_another_device() {
    let (mut harness, provider, _) = mount(json!({}), json!({ "callback_mode": "device", "allowed_redirect_uris": null })).await;
    let error = harness.call(Update, "oidc/auth_url", json!({ "role": "people" })).await.unwrap_err().to_string();
    assert_eq!(error, "missing client_nonce");
    let begun = harness.data(Update, "oidc/auth_url", json!({ "role": "people", "client_nonce": "mine" })).await;
    let message = (&begun["auth_url"], &begun["user_code"], &begun["poll_interval"]);
    assert_eq!(message, (&json!("https://idp.example/activate"), &json!("ABCD"), &json!("7")));
    let poll = |nonce: &str| json!({ "state": begun["state"], "client_nonce": nonce });
    for (asked, expected) in [(poll("other"), "invalid client_nonce"), (poll("mine"), "authorization_pending")] {
        assert_eq!(harness.call(Update, "oidc/poll", asked).await.unwrap_err().to_string(), expected);
    }
    // A browser can't complete it: the ID token would be checked without a nonce.
    let brought = json!({ "state": begun["state"], "client_nonce": "mine", "code": "c1" });
    let error = harness.call(Read, "oidc/callback", brought).await.unwrap_err().to_string();
    assert!(error.contains("Expired or missing OAuth state"), "{error}");
    // The request may run again, but the provider is called once.
    harness.run(Update, "oidc/poll", poll("mine")).await.unwrap();
    assert_eq!(login(harness.call(Update, "oidc/poll", poll("mine")).await.unwrap()).alias, "u1");
    assert_eq!(provider.lock().asked.0, 2);
    let error = harness.call(Update, "oidc/poll", poll("mine")).await.unwrap_err().to_string();
    assert!(error.contains("Expired or missing OAuth state"), "{error}");
}

#[tokio::test]
async fn a_login_in_progress_expires() {
    let (mut harness, provider, _) = mount(json!({}), json!({})).await;
    let asked = begin(&mut harness).await;
    provider.lock().codes.insert("c".to_owned(), asked.clone());
    harness.now = harness.now.plus(Ttl(600));
    let late = harness.call(Read, "oidc/callback", callback(&asked, "c")).await.unwrap_err().to_string();
    assert!(late.contains("Expired or missing OAuth state"), "{late}");
}

/// Unauthenticated clients can start logins.
#[tokio::test]
async fn logins_in_progress_use_a_fixed_number_of_rows() {
    let (harness, ..) = mount(json!({}), json!({})).await;
    for _ in 0..50 {
        let asked = json!({ "role": "people", "redirect_uri": REDIRECT });
        let (txn, _) = harness.run(Update, "oidc/auth_url", asked).await.unwrap();
        assert!(txn.writes(Scope::Local) && !txn.writes(Scope::Shared));
        let written = txn.into_batch(harness.now).ops;
        let path = &written[0].key().path;
        let row = path.rsplit_once("login/").map(|(_, row)| u16::from_str_radix(row, 16).unwrap());
        assert!(written.len() == 1 && row.is_some_and(|row| row < 8192), "{path}");
    }
}

#[tokio::test]
async fn one_redirect_url_serves_all_namespaces() {
    let (mut harness, provider, _) = mount(json!({}), json!({})).await;
    let request = json!({ "role": "people", "redirect_uri": format!("{REDIRECT}?namespace=team%2Fdev"), "client_nonce": "mine" });
    let url = harness.data(Update, "oidc/auth_url", request.clone()).await["auth_url"].as_str().unwrap().to_owned();
    let asked = pairs(Url::parse(&url).unwrap().query().unwrap());
    assert!(asked["redirect_uri"] == REDIRECT && asked["state"].ends_with(",ns=team/dev"), "{url}");
    provider.lock().codes.insert("c1".to_owned(), asked.clone());
    assert_eq!(login(harness.call(Read, "oidc/callback", callback(&asked, "c1")).await.unwrap()).alias, "u1");

    let (mut harness, ..) = mount(json!({ "namespace_in_state": false }), json!({})).await;
    assert_eq!(
        harness.data(Update, "oidc/auth_url", request).await,
        json!({ "auth_url": "" }),
        "the role allows the URL without a parameter"
    );
}

#[tokio::test]
async fn a_forbidden_redirect_uri_returns_an_empty_url() {
    let (mut harness, ..) = mount(json!({}), json!({})).await;
    let asked = |uri: &str| json!({ "role": "people", "redirect_uri": uri });
    let refused = harness.data(Update, "oidc/auth_url", asked("https://evil.example/")).await;
    assert_eq!(refused, json!({ "auth_url": "" }));
    let error = harness.call(Update, "oidc/auth_url", asked("")).await.unwrap_err().to_string();
    assert_eq!(error, "missing redirect_uri");
    harness.connector.close("idp.example", 443);
    harness.now = harness.now.plus(Ttl(7200));
    let error = harness.call(Update, "oidc/auth_url", asked(REDIRECT)).await.unwrap_err().to_string();
    assert!(error.starts_with("the identity provider cannot be reached"), "{error}");
    let posted = harness.call(Update, "oidc/callback", json!({ "state": "x" })).await.unwrap_err().to_string();
    assert_eq!(posted, "unsupported operation");
}
