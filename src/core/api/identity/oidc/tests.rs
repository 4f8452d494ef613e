//! OpenID Connect: logins of client applications, and identity tokens for other services.

use serde_json::{Map, Value, json};

use crate::Response;
use crate::testing::TestCore;
use coffer_crypto::jws::verify;
use coffer_sdk::Operation::{Delete, Read, Update};
use coffer_sdk::Request;
use coffer_types::Secret;

async fn with_ann() -> (TestCore, Secret<String>, String) {
    let test = TestCore::new(coffer_auth::ALL).await;
    test.call(Update, "sys/auth/userpass", json!({ "type": "userpass" })).await.unwrap();
    test.call(Update, "auth/userpass/users/ann", json!({ "password": "right" })).await.unwrap();
    let auth = test.call(Update, "auth/userpass/login/ann", json!({ "password": "right" })).await.unwrap().auth.unwrap();
    let id = auth.fields["entity_id"].as_str().unwrap().to_owned();
    (test, auth.client_token, id)
}

pub(super) fn said(response: Response) -> (u16, Value) {
    let bytes = match (&response.raw, &response.data) {
        (Some(raw), _) => raw.bytes.to_vec(),
        (None, data) => serde_json::to_vec(data).unwrap(),
    };
    (response.status.unwrap_or(200), serde_json::from_slice(&bytes).unwrap())
}

pub(super) async fn keys(test: &TestCore, path: &str) -> Vec<Map<String, Value>> {
    let published = said(test.call(Read, path, Value::Null).await.unwrap()).1;
    serde_json::from_value(published["keys"].clone()).unwrap()
}

#[tokio::test]
async fn an_identity_token_identifies_its_caller() {
    let (test, token, id) = with_ann().await;
    test.call(Update, "identity/oidc/key/k", json!({ "algorithm": "ES256", "allowed_client_ids": "*" })).await.unwrap();
    let role = json!({ "key": "k", "client_id": "wiki", "template": "{\"who\": {{identity.entity.name}}}", "ttl": "1h" });
    test.call(Update, "identity/oidc/role/r", role).await.unwrap();
    test.call(Update, "sys/policies/acl/t", json!({ "policy": "path \"identity/oidc/token/r\" { capabilities = [\"read\"] }" }))
        .await
        .unwrap();
    test.call(Update, &format!("identity/entity/id/{id}"), json!({ "name": "ann", "policies": "t" })).await.unwrap();
    let made = test.call_as(&token, Read, "identity/oidc/token/r", Value::Null).await.unwrap().data.unwrap()["token"].clone();
    let claims = verify(made.as_str().unwrap(), &keys(&test, "identity/oidc/.well-known/keys").await).unwrap();
    assert_eq!((&claims["sub"], &claims["aud"], &claims["who"]), (&json!(id), &json!("wiki"), &json!("ann")));
    let active = async || said(test.call(Update, "identity/oidc/introspect", json!({ "token": made })).await.unwrap()).1["active"].clone();
    assert_eq!(active().await, true);
    let too_short = test.call(Update, "identity/oidc/key/k", json!({ "verification_ttl": "59m" })).await;
    assert!(too_short.unwrap_err().to_string().contains("with a token ttl greater than 3540 seconds"));
    test.call(Update, "identity/oidc/key/k", json!({ "algorithm": "EdDSA", "verification_ttl": "1h" })).await.unwrap();
    assert_eq!(active().await, true, "the previous public key stays published");
    test.node.clock.advance(3601);
    assert_eq!(active().await, false);
    let made = test.call_as(&token, Read, "identity/oidc/token/r", Value::Null).await.unwrap().data.unwrap()["token"].clone();
    let active = async || said(test.call(Update, "identity/oidc/introspect", json!({ "token": made })).await.unwrap()).1["active"].clone();
    assert_eq!(active().await, true);
    test.call(Update, "identity/oidc/key/k/rotate", json!({ "verification_ttl": 0 })).await.unwrap();
    assert_eq!(active().await, false, "its key is published no more");
}

#[tokio::test]
async fn an_authorization_code_is_valid_once_and_for_one_client() {
    let (test, token, id) = with_ann().await;
    test.call(Update, "identity/oidc/assignment/a", json!({ "entity_ids": id })).await.unwrap();
    test.call(Update, "identity/oidc/scope/profile", json!({ "template": "{\"name\": {{identity.entity.name}}}" })).await.unwrap();
    for name in ["app", "other"] {
        let client = json!({ "redirect_uris": "http://127.0.0.1:9/cb,http://localhost:9/app", "assignments": "a" });
        test.call(Update, &format!("identity/oidc/client/{name}"), client).await.unwrap();
    }
    let app = test.data(Read, "identity/oidc/client/app", Value::Null).await;
    let other = test.data(Read, "identity/oidc/client/other", Value::Null).await;
    let provider = json!({ "allowed_client_ids": [app["client_id"], other["client_id"]], "scopes_supported": "profile" });
    test.call(Update, "identity/oidc/provider/p", provider).await.unwrap();

    let authorize = async |changed: Value| {
        let mut sent = json!({
            "response_type": "code", "client_id": app["client_id"], "redirect_uri": "http://127.0.0.1:12345/cb", "scope": "openid profile",
            "state": "s", "nonce": "n",
        });
        sent.as_object_mut().unwrap().extend(changed.as_object().unwrap().clone());
        said(test.call_as(&token, Read, "identity/oidc/provider/p/authorize", sent).await.unwrap())
    };
    for (changed, error) in [
        (json!({ "client_id": "x" }), "invalid_client_id"),
        (json!({ "redirect_uri": "http://127.0.0.1:9/other" }), "invalid_redirect_uri"),
        (json!({ "redirect_uri": "http://example.org/cb" }), "invalid_redirect_uri"),
        (json!({ "redirect_uri": "http://localhost:9/cb" }), "invalid_redirect_uri"),
        (json!({ "redirect_uri": "http://localhost.example.org:9/app" }), "invalid_redirect_uri"),
        (json!({ "scope": "profile" }), "invalid_request"),
        (json!({ "response_type": "token" }), "unsupported_response_type"),
        (json!({ "request": "x.y.z", "scope": "" }), "request_not_supported"),
        (json!({ "request_uri": "https://example.org/r" }), "request_uri_not_supported"),
        (json!({ "registration": "{}" }), "registration_not_supported"),
    ] {
        let (status, answer) = authorize(changed).await;
        assert_eq!((status, &answer["error"], &answer["state"]), (400, &json!(error), &json!("s")));
    }
    assert_eq!(authorize(json!({ "redirect_uri": "http://localhost:9000/app" })).await.0, 200);
    let exchange = async |code: &Value, client: &Value, verifier: &str| {
        let sent = json!({
            "grant_type": "authorization_code", "code": code, "redirect_uri": "http://127.0.0.1:12345/cb",
            "client_id": client["client_id"], "client_secret": client["client_secret"], "code_verifier": verifier,
        });
        let request = Request { token: None, ..test.request(Update, "identity/oidc/provider/p/token", sent) };
        said(test.core.serve(request).await.unwrap())
    };
    let code = authorize(json!({})).await.1["code"].clone();
    let wrong = json!({ "client_id": app["client_id"], "client_secret": "no" });
    assert_eq!(exchange(&code, &wrong, "").await.0, 401);
    let (status, tokens) = exchange(&code, &app, "").await;
    assert_eq!(status, 200, "{tokens}");
    let claims = verify(tokens["id_token"].as_str().unwrap(), &keys(&test, "identity/oidc/provider/p/.well-known/keys").await).unwrap();
    assert_eq!((&claims["sub"], &claims["nonce"], &claims["aud"]), (&json!(id), &json!("n"), &app["client_id"]));
    assert!(claims["name"].as_str().unwrap().starts_with("entity_"));
    assert_eq!(exchange(&code, &app, "").await.1["error"], "invalid_grant", "once");
    let code = authorize(json!({})).await.1["code"].clone();
    assert_eq!(exchange(&code, &other, "").await.1["error"], "invalid_grant", "it is another's");

    let code = authorize(json!({})).await.1["code"].clone();
    assert_eq!(exchange(&code, &app, "unexpected").await.1["error"], "invalid_grant", "a verifier needs a challenge");
    let challenge = "E9Melhoa2OwvFrEMTJguCHaoeK1t8URWbuGJSstw-cM";
    let proof = json!({ "code_challenge": challenge, "code_challenge_method": "S256" });
    let code = authorize(proof.clone()).await.1["code"].clone();
    assert_eq!(exchange(&code, &app, "wrong").await.1["error"], "invalid_grant");
    let code = authorize(proof).await.1["code"].clone();
    assert_eq!(exchange(&code, &app, "dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk").await.0, 200, "as in RFC 7636, appendix B");

    let access = Secret::new(tokens["access_token"].as_str().unwrap().to_owned());
    let info = async |provider: &str| {
        said(test.call_as(&access, Read, &format!("identity/oidc/provider/{provider}/userinfo"), Value::Null).await.unwrap())
    };
    assert_eq!((info("p").await.1["sub"].clone(), info("default").await.0), (json!(id), 401));
    assert!(test.call_as(&access, Read, "auth/token/lookup-self", Value::Null).await.is_err(), "it is good for nothing else");

    // Later changes apply to issued codes and tokens too.
    let assign = async |ids: Value| test.call(Update, "identity/oidc/assignment/a", json!({ "entity_ids": ids })).await.unwrap();
    let code = authorize(json!({})).await.1["code"].clone();
    assign(json!([])).await;
    assert_eq!((exchange(&code, &app, "").await.1["error"].clone(), info("p").await.0), (json!("invalid_grant"), 401));
    assign(json!([id])).await;
    assert_eq!(info("p").await.1["name"], claims["name"]);
    let provider = async |clients: Value, scopes: Value| {
        let sent = json!({ "allowed_client_ids": clients, "scopes_supported": scopes });
        test.call(Update, "identity/oidc/provider/p", sent).await.unwrap()
    };
    provider(json!([other["client_id"]]), json!([])).await;
    assert_eq!(info("p").await.0, 401);
    provider(json!(["*"]), json!([])).await;
    assert_eq!(info("p").await, (200, json!({ "sub": id })));

    // Tokens remain valid after the client was assigned another key.
    test.call(Update, "identity/oidc/key/k", json!({ "allowed_client_ids": "*", "algorithm": "ES256" })).await.unwrap();
    for name in ["app", "other"] {
        test.call(Update, &format!("identity/oidc/client/{name}"), json!({ "key": "k" })).await.unwrap();
    }
    let verifies =
        async || verify(tokens["id_token"].as_str().unwrap(), &keys(&test, "identity/oidc/provider/p/.well-known/keys").await).is_ok();
    assert!(verifies().await);

    let code = authorize(json!({})).await.1["code"].clone();
    test.call(Delete, "identity/oidc/client/app", Value::Null).await.unwrap();
    assert_eq!((exchange(&code, &app, "").await.0, info("p").await.0), (401, 401));
}

#[tokio::test]
async fn userinfo_is_refused_once_the_entity_is_disabled() {
    let (test, token, id) = with_ann().await;
    let client = json!({ "redirect_uris": "http://127.0.0.1:9/cb", "assignments": "allow_all" });
    test.call(Update, "identity/oidc/client/app", client).await.unwrap();
    let app = test.data(Read, "identity/oidc/client/app", Value::Null).await;
    let sent =
        json!({ "response_type": "code", "client_id": app["client_id"], "redirect_uri": "http://127.0.0.1:9/cb", "scope": "openid" });
    let code = said(test.call_as(&token, Read, "identity/oidc/provider/default/authorize", sent).await.unwrap()).1["code"].clone();
    let sent = json!({
        "grant_type": "authorization_code", "code": code, "redirect_uri": "http://127.0.0.1:9/cb",
        "client_id": app["client_id"], "client_secret": app["client_secret"],
    });
    let request = Request { token: None, ..test.request(Update, "identity/oidc/provider/default/token", sent) };
    let tokens = said(test.core.serve(request).await.unwrap()).1;
    let access = Secret::new(tokens["access_token"].as_str().unwrap().to_owned());
    let info = async || said(test.call_as(&access, Read, "identity/oidc/provider/default/userinfo", Value::Null).await.unwrap()).0;
    assert_eq!(info().await, 200);
    test.call(Update, &format!("identity/entity/id/{id}"), json!({ "disabled": true })).await.unwrap();
    assert_eq!(info().await, 401);
}
