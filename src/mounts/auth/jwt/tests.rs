//! Logins with tokens, with a store and providers in memory.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use serde_json::{Map, Value, json};

use super::{KIND, OIDC};
use crate::signer::Signer;
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::external::web;
use coffer_sdk::harness::Harness;
use coffer_sdk::{Body, ClientConnection, Grant, RenewalRequest, Reply};
use coffer_types::{Timestamp, Ttl};

const PROVIDER: &str = "https://idp.example";

/// Claims that role `app` accepts, with some of them changed.
fn claims(harness: &Harness, changes: &Value) -> Value {
    let now = harness.now.0 / 1000;
    let mut claims = json!({ "iss": PROVIDER, "aud": "coffer", "sub": "bob", "iat": now, "exp": now + 600, "groups": ["dev"] });
    claims.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    claims
}

async fn configured(config: Value) -> Harness {
    let mut harness = Harness::new(&KIND, &[]);
    harness.call(Update, "config", config).await.unwrap();
    harness.call(Update, "role/App", json!({
        "role_type": "jwt", "user_claim": "sub", "bound_audiences": "coffer,other", "groups_claim": "groups", "token_policies": "app",
        "claim_mappings": { "team": "team" }, "token_ttl": "1h",
    })).await.unwrap();
    harness
}

async fn log_in(harness: &mut Harness, token: &str) -> Result<Grant, String> {
    match harness.call(Update, "login", json!({ "role": "app", "jwt": token })).await {
        Ok(Reply { body: Body::Login(grant), .. }) => Ok(*grant),
        Ok(other) => panic!("expected a grant, got {other:?}"),
        Err(error) => Err(error.to_string()),
    }
}

#[tokio::test]
async fn a_token_of_a_known_key_logs_in() {
    let signer = Signer::new("ES256", "k");
    let mut harness = configured(json!({ "jwt_validation_pubkeys": [signer.pem()], "default_role": "APP" })).await;
    let token = signer.sign(&claims(&harness, &json!({ "team": "blue" })));
    let grant = log_in(&mut harness, &token).await.unwrap();
    assert_eq!((grant.alias.as_str(), grant.display_name.as_str(), grant.ttl), ("bob", "test-bob", Ttl(3600)));
    assert_eq!((grant.groups, grant.policies), (vec!["dev".to_owned()], vec!["app".to_owned()]));
    assert_eq!(grant.metadata, [("role".to_owned(), "app".to_owned()), ("team".to_owned(), "blue".to_owned())].into());
    let (txn, _) = harness.run(Update, "login", json!({ "jwt": token })).await.unwrap();
    assert!(txn.is_read_only(), "a login writes nothing of its own");
}

#[tokio::test]
async fn the_provider_determines_how_groups_are_split() {
    let signer = Signer::new("ES256", "k");
    for (provider, groups) in [("ibmisam", ["a", "b,c"].as_slice()), ("secureauth", &["a b", "c"]), ("azure", &["a b,c"])] {
        let provider_config = json!({ "provider": provider });
        let mut harness = configured(json!({ "jwt_validation_pubkeys": signer.pem(), "provider_config": provider_config })).await;
        let token = signer.sign(&claims(&harness, &json!({ "groups": "a b,c" })));
        assert_eq!(log_in(&mut harness, &token).await.unwrap().groups, groups, "{provider}");
        assert_eq!(harness.data(Read, "config", Value::Null).await["provider_config"], provider_config);
        let fetching = json!({ "jwt_validation_pubkeys": signer.pem(), "provider_config": { "provider": provider, "fetch_groups": true } });
        assert!(harness.call(Update, "config", fetching).await.unwrap_err().to_string().contains("fetch_groups is not supported"));
    }
}

/// The reason is logged, not returned: all invalid tokens get the same error.
#[tokio::test]
async fn all_invalid_tokens_get_the_same_error() {
    let (signer, stranger) = (Signer::new("RS256", "k"), Signer::new("RS256", "k"));
    let mut harness =
        configured(json!({ "jwt_validation_pubkeys": [signer.pem()], "jwt_supported_algs": "RS256", "bound_issuer": PROVIDER })).await;
    harness.call(Update, "role/app", json!({ "role_type": "jwt", "bound_subject": "bob" })).await.unwrap();
    let (now, right) = (harness.now.0 / 1000, claims(&harness, &json!({})));
    let mut invalid: Vec<String> = [
        json!({ "iss": "https://other.example" }),
        json!({ "iss": null }),
        json!({ "aud": "someone" }),
        json!({ "aud": null }),
        json!({ "sub": "eve" }),
        json!({ "exp": now - 61 }),
        json!({ "nbf": now + 61 }),
        json!({ "exp": null, "iat": null }),
    ]
    .iter()
    .map(|changes| signer.sign(&claims(&harness, changes)))
    .collect();
    invalid.extend([
        stranger.sign(&right),
        signer.sign_as(&json!({ "alg": "none" }), &right),
        Signer::new("PS256", "k").sign(&right),
        "x".to_owned(),
    ]);
    for token in invalid {
        let response = log_in(&mut harness, &token).await.unwrap_err();
        assert!(
            response.starts_with("error validating token: its signature, issuer, audience, subject or time is not accepted"),
            "{response}"
        );
    }
    assert!(log_in(&mut harness, &signer.sign(&right)).await.is_ok());
    for (changes, part) in [
        (json!({ "sub": "bob", "groups": null }), "\"groups\" claim not found in token"),
        (json!({ "team": 5 }), "error converting claim 'team' to string"),
    ] {
        let token = signer.sign(&claims(&harness, &changes));
        let response = log_in(&mut harness, &token).await.unwrap_err();
        assert!(response.contains(part), "{response}");
    }
}

/// Starts a provider at `https://idp.example` with keys that the test can change. Returns the number of reads.
fn provider(harness: &Harness, keys: Arc<parking_lot::Mutex<Value>>) -> Arc<AtomicU32> {
    let reads = Arc::new(AtomicU32::new(0));
    let counted = reads.clone();
    web::serve(&harness.connector, "idp.example", 443, move |requested| match requested.path.as_str() {
        "/.well-known/openid-configuration" => (200, json!({ "issuer": PROVIDER, "jwks_uri": "https://idp.example/keys" })),
        "/keys" => {
            counted.fetch_add(1, Ordering::Relaxed);
            (200, json!({ "keys": *keys.lock() }))
        }
        "/moved" => (302, Value::Null),
        _ => (404, Value::Null),
    });
    reads
}

#[tokio::test]
async fn keys_are_fetched_again_for_a_token_with_an_unknown_key() {
    let (old, new) = (Signer::new("RS256", "old"), Signer::new("RS256", "new"));
    let keys = Arc::new(parking_lot::Mutex::new(json!([old.jwk()])));
    let mut harness = Harness::new(&KIND, &[]);
    let reads = provider(&harness, keys.clone());
    harness.call(Update, "config", json!({ "oidc_discovery_url": PROVIDER })).await.unwrap();
    harness.call(Update, "role/app", json!({ "role_type": "jwt", "user_claim": "sub", "bound_audiences": "coffer" })).await.unwrap();
    assert_eq!(reads.swap(0, Ordering::Relaxed), 1, "the configuration is tried");
    for _ in 0..5 {
        let token = old.sign(&claims(&harness, &json!({})));
        log_in(&mut harness, &token).await.unwrap();
    }
    assert_eq!(reads.load(Ordering::Relaxed), 1);
    // The issuer is checked although none is configured.
    let token = old.sign(&claims(&harness, &json!({ "iss": "https://other.example" })));
    assert!(log_in(&mut harness, &token).await.is_err());
    *keys.lock() = json!([new.jwk()]);
    let token = new.sign(&claims(&harness, &json!({})));
    assert!(log_in(&mut harness, &token).await.is_err(), "not so soon after the last time");
    harness.now = harness.now.plus(Ttl(10));
    for _ in 0..5 {
        log_in(&mut harness, &token).await.unwrap();
    }
    assert_eq!(reads.load(Ordering::Relaxed), 2);
    let withdrawn = old.sign(&claims(&harness, &json!({})));
    assert!(log_in(&mut harness, &withdrawn).await.is_err());
    // Cached keys stay valid for a while after the provider becomes unreachable.
    harness.connector.close("idp.example", 443);
    harness.now = harness.now.plus(Ttl(1800));
    let token = new.sign(&claims(&harness, &json!({})));
    log_in(&mut harness, &token).await.unwrap();
    harness.now = harness.now.plus(Ttl(3600));
    let token = new.sign(&claims(&harness, &json!({})));
    let response = log_in(&mut harness, &token).await.unwrap_err();
    assert!(response.contains("the identity provider cannot be reached") && !response.contains("idp.example"), "{response}");
}

#[tokio::test]
async fn any_key_of_several_sets_verifies_by_any_algorithm() {
    let (one, two) = (Signer::new("ES384", "1"), Signer::new("EdDSA", "2"));
    let mut harness = Harness::new(&KIND, &[]);
    for (host, jwk) in [("one.example", one.jwk()), ("two.example", two.jwk())] {
        web::serve(&harness.connector, host, 80, move |_| (200, json!({ "keys": [{ "kty": "oct", "k": "AAAA" }, jwk] })));
    }
    let pairs = json!([{ "jwks_url": "http://one.example/" }, "{\"jwks_url\": \"http://two.example/\"}"]);
    harness.call(Update, "config", json!({ "jwks_pairs": pairs })).await.unwrap();
    harness.call(Update, "role/app", json!({ "role_type": "jwt", "user_claim": "sub", "bound_audiences": "coffer" })).await.unwrap();
    let tokens = [&one, &two].map(|signer| signer.sign(&claims(&harness, &json!({}))));
    for token in &tokens {
        log_in(&mut harness, token).await.unwrap();
    }
    harness.call(Update, "config", json!({ "jwks_url": "http://one.example/" })).await.unwrap();
    log_in(&mut harness, &tokens[0]).await.unwrap();
    harness.call(Update, "config", json!({ "jwks_pairs": pairs, "jwt_supported_algs": "EdDSA" })).await.unwrap();
    log_in(&mut harness, &tokens[0]).await.unwrap_err();
    log_in(&mut harness, &tokens[1]).await.unwrap();
    harness.connector.close("one.example", 80);
    harness.now = harness.now.plus(Ttl(30));
    log_in(&mut harness, &tokens[1]).await.unwrap();
}

#[tokio::test]
async fn a_configuration_is_verified_before_it_is_stored() {
    let mut harness = Harness::new(&OIDC, &[]);
    provider(&harness, Arc::new(parking_lot::Mutex::new(json!([]))));
    web::serve(&harness.connector, "open.example", 443, |_| {
        (200, json!({ "issuer": "https://open.example", "jwks_uri": "http://open.example/keys" }))
    });
    let pem = Signer::new("ES256", "k").pem();
    for (config, part) in [
        (json!({}), "exactly one of 'jwt_validation_pubkeys'"),
        (json!({ "jwt_validation_pubkeys": pem, "jwks_url": "https://idp.example/keys" }), "exactly one of"),
        (json!({ "jwt_validation_pubkeys": "x" }), "error parsing public key"),
        (json!({ "jwt_validation_pubkeys": pem, "jwt_supported_algs": "none" }), "unsupported signing algorithm \"none\""),
        (json!({ "jwt_validation_pubkeys": pem, "jwt_supported_algs": "HS256" }), "unsupported signing algorithm"),
        (json!({ "jwt_validation_pubkeys": pem, "oidc_client_id": "a" }), "both 'oidc_client_id' and 'oidc_client_secret'"),
        (json!({ "jwt_validation_pubkeys": pem, "oidc_client_id": "a", "oidc_client_secret": "b" }), "'oidc_discovery_url' must be set"),
        (json!({ "jwt_validation_pubkeys": pem, "oidc_response_mode": "x" }), "invalid response_mode"),
        (json!({ "jwt_validation_pubkeys": pem, "oidc_response_types": "x" }), "invalid response_types [x]"),
        (json!({ "jwt_validation_pubkeys": pem, "oidc_response_types": "id_token" }), "may not be used with an id_token"),
        (json!({ "jwt_validation_pubkeys": pem, "provider_config": { "provider": "x" } }), "provider \"x\" not found"),
        (json!({ "jwks_pairs": [{ "url": "x" }] }), "invalid jwks_pairs"),
        (json!({ "jwks_url": "https://idp.example/moved" }), "error checking jwks URL: https://idp.example/moved returned status 302"),
        (json!({ "jwks_url": "https://nobody.example/" }), "connection refused"),
        (json!({ "jwks_url": "file:///etc/passwd" }), "error checking jwks URL"),
        (json!({ "oidc_discovery_url": "https://idp.example/" }), "configure the issuer"),
        (json!({ "oidc_discovery_url": "https://idp.example/realm" }), "status 404"),
        (json!({ "oidc_discovery_url": "https://open.example" }), "uses TLS but names"),
    ] {
        let error = harness.call(Update, "config", config.clone()).await.unwrap_err().to_string();
        assert!(error.contains(part), "{config}: {error}");
    }
    assert_eq!(harness.rows(), 0);
    let config = json!({ "oidc_discovery_url": PROVIDER, "oidc_client_id": "coffer", "oidc_client_secret": "hunter2\n" });
    harness.call(Update, "config", config).await.unwrap();
    let output = harness.data(Read, "config", Value::Null).await;
    assert_eq!((&output["oidc_client_id"], output.get("oidc_client_secret")), (&json!("coffer"), None));
}

#[tokio::test]
async fn a_provider_without_an_authorization_endpoint_causes_a_warning() {
    let mut harness = Harness::new(&OIDC, &[]);
    provider(&harness, Arc::new(parking_lot::Mutex::new(json!([]))));
    let config = json!({ "oidc_discovery_url": PROVIDER, "oidc_client_id": "coffer", "oidc_client_secret": "hunter2" });
    harness.call(Update, "config", config).await.unwrap();
    let redirect_uri = "http://localhost:8250/oidc/callback";
    harness.call(Update, "role/people", json!({ "user_claim": "sub", "allowed_redirect_uris": redirect_uri })).await.unwrap();
    let reply = harness.call(Update, "oidc/auth_url", json!({ "role": "people", "redirect_uri": redirect_uri })).await.unwrap();
    assert!(reply.warnings[0].contains("no authorization_endpoint"));
    let Body::Data(data) = reply.body else { panic!("expected data") };
    assert!(data["auth_url"].as_str().unwrap().starts_with("?client_id=coffer&"));
}

#[tokio::test]
async fn roles_are_read_as_they_were_written() {
    let mut harness = Harness::new(&KIND, &[]);
    for (role, part) in [
        (json!({}), "a user claim must be defined"),
        (json!({ "user_claim": "sub" }), "'allowed_redirect_uris' must be set"),
        (json!({ "user_claim": "sub", "role_type": "x" }), "invalid 'role_type': x"),
        (json!({ "user_claim": "sub", "role_type": "jwt" }), "must have at least one bound constraint"),
        (json!({ "user_claim": "sub", "role_type": "jwt", "bound_claims": {} }), "must have at least one bound constraint"),
        (json!({ "user_claim": "sub", "bound_claims_type": "x" }), "invalid 'bound_claims_type': x"),
        (json!({ "user_claim": "sub", "bound_claims_type": "glob", "bound_claims": { "a": 1 } }), "claim is not a string: 1"),
        (json!({ "user_claim": "sub", "bound_claims": { "a": {} } }), "claim is not a string: {}"),
        (json!({ "user_claim": "sub", "claim_mappings": { "a": "role" } }), "metadata key \"role\" is reserved"),
        (json!({ "user_claim": "sub", "claim_mappings": { "a": "x", "b": "x" } }), "multiple keys are mapped to metadata key \"x\""),
        (json!({ "user_claim": "sub", "token_period": "9000h" }), "greater than the backend's maximum"),
    ] {
        let mut role = role;
        role.as_object_mut()
            .unwrap()
            .entry("allowed_redirect_uris")
            .or_insert_with(|| if part.contains("greater") { json!("http://localhost/cb") } else { Value::Null });
        let error = harness.call(Update, "role/a", role.clone()).await.unwrap_err().to_string();
        assert!(error.contains(part), "{role}: {error}");
    }
    let role = json!({ "role_type": "jwt", "user_claim": "sub", "bound_claims": "{\"a\": [\"b\", 5]}", "policies": "p", "period": "1h",
        "claim_mappings": "a=b", "clock_skew_leeway": "-1s", "expiration_leeway": "2m" });
    harness.call(Update, "role/a", role).await.unwrap();
    harness.call(Update, "role/a", json!({ "role_type": "jwt", "groups_claim": "g" })).await.unwrap();
    let output = harness.data(Read, "role/A", Value::Null).await;
    for (name, expected) in [
        ("role_type", json!("jwt")),
        ("groups_claim", json!("g")),
        ("bound_claims", json!({ "a": ["b", 5] })),
        ("claim_mappings", json!({ "a": "b" })),
        ("bound_audiences", Value::Null),
        ("clock_skew_leeway", json!(-1)),
        ("expiration_leeway", json!(120)),
        ("not_before_leeway", json!(0)),
        ("token_policies", json!(["p"])),
        ("policies", json!(["p"])),
        ("period", json!(3600)),
        ("token_period", json!(3600)),
    ] {
        assert_eq!(output[name], expected, "{name}");
    }
    assert_eq!(harness.data(List, "role", Value::Null).await, json!({ "keys": ["a"] }));
    let meta = [("role".to_owned(), "a".to_owned())].into();
    let holder =
        RenewalRequest { meta: &meta, internal: &Map::new(), policies: &[], connection: &ClientConnection::default(), now: Timestamp(0) };
    assert_eq!(harness.check_renewal(&holder).unwrap().unwrap().period, Ttl(3600));
    harness.call(Delete, "role/a", Value::Null).await.unwrap();
    assert_eq!(harness.check_renewal(&holder).unwrap_err().to_string(), "role \"a\" does not exist during renewal");
}

#[tokio::test]
async fn missing_input_is_named() {
    let mut harness = Harness::new(&KIND, &[]);
    let request = |role: &str, jwt: &str| json!({ "role": role, "jwt": jwt });
    let error = harness.call(Update, "login", request("a", "x")).await.unwrap_err().to_string();
    assert_eq!(error, "could not load configuration");
    let signer = Signer::new("ES256", "k");
    let mut harness = configured(json!({ "jwt_validation_pubkeys": signer.pem() })).await;
    harness.call(Update, "role/people", json!({ "user_claim": "sub", "allowed_redirect_uris": "http://localhost/cb" })).await.unwrap();
    harness.call(Update, "role/free", json!({ "role_type": "jwt", "user_claim": "sub", "bound_subject": "bob" })).await.unwrap();
    harness.call(Update, "role/near", json!({ "role_type": "jwt", "user_claim": "sub", "bound_cidrs": "10.0.0.0/8" })).await.unwrap();
    let token = signer.sign(&claims(&harness, &json!({})));
    for (requested, expected) in [
        (request("", "x"), "missing role"),
        (request("none", "x"), "role \"none\" could not be found"),
        (request("people", "x"), "role with oidc role_type is not allowed"),
        (request("app", ""), "missing token"),
        (request("near", &token), "permission denied"),
        (request("free", &token), "audience claim found in JWT but no audiences bound to the role"),
    ] {
        assert_eq!(harness.call(Update, "login", requested).await.unwrap_err().to_string(), expected);
    }
}
