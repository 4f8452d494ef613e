//! ACME as clients know it, with servers in memory.

use super::acme_client::{ChallengeContent, Client, MOUNT, RESOLVER, SERVER, encode, showing};
use super::*;
use coffer_crypto::hash::Hash;
use coffer_types::Secret;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

const DIRECTORY: &str = "acme";

async fn with_acme(settings: Value) -> (Harness, String) {
    let (mut harness, root) = with_root("ec").await;
    let message = refused(&mut harness, "config/acme", json!({ "enabled": true })).await;
    assert!(message.contains("write it to config/cluster first"), "{message}");
    write(&mut harness, "config/cluster", json!({ "path": MOUNT })).await;
    write(&mut harness, "config/acme", json!({ "enabled": true })).await;
    write(&mut harness, "config/acme", settings).await;
    harness.connector.name("a.example.com", SERVER);
    (harness, root)
}

/// Orders a certificate and completes the challenge of this type. Returns the URLs of the order and of its finalization.
async fn ordered(client: &mut Client, harness: &mut Harness, output: &ChallengeContent, name: &str, by: &str) -> (Value, Value) {
    let order = client.ask(harness, "new-order", json!({ "identifiers": [{ "type": "dns", "value": name }] })).await;
    let url = Value::from(order.location.clone());
    let order = order.is(201);
    let authorization = client.follow(harness, &order["authorizations"][0], Value::Null).await.is(200);
    let challenges = authorization["challenges"].as_array().unwrap();
    let challenge = challenges.iter().find(|challenge| challenge["type"] == by).unwrap_or_else(|| panic!("no {by} in {authorization}"));
    *output.lock() = client.key_authorization(&challenge["token"]);
    let answered = client.follow(harness, &challenge["url"], json!({})).await.is(200);
    assert_eq!(answered["status"], "processing");
    (url, order["finalize"].clone())
}

fn csr(openssl: &OpenSsl, names: &str) -> String {
    openssl.run(&format!(
        "req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout leaf.key -out leaf.csr -outform DER -subj / -addext subjectAltName={names}"
    ));
    encode(openssl.read_bytes("leaf.csr"))
}

#[tokio::test]
async fn a_server_gets_a_certificate_after_a_challenge() {
    let openssl = OpenSsl::new();
    for (name, by, dns_resolver) in [
        ("a.example.com", "http-01", ""),
        ("b.example.com", "http-01", "10.0.0.53:53"),
        ("a.example.com", "tls-alpn-01", ""),
        ("a.example.com", "dns-01", "10.0.0.53:53"),
        ("*.example.com", "dns-01", "10.0.0.53:53"),
    ] {
        let (mut harness, root) = with_acme(json!({ "dns_resolver": dns_resolver })).await;
        openssl.write("root.pem", &root);
        let output = showing(&harness);
        let mut client = Client::with_account(&mut harness, DIRECTORY).await;
        let (url, finalize) = ordered(&mut client, &mut harness, &output, name, by).await;
        let order = client.follow(&mut harness, &url, Value::Null).await.is(200);
        let authorization = client.follow(&mut harness, &order["authorizations"][0], Value::Null).await.is(200);
        assert_eq!(order["status"], "ready", "{authorization}");
        assert_eq!((&authorization["status"], &authorization["challenges"][0]["status"]), (&json!("valid"), &json!("valid")));

        let csr = csr(&openssl, &format!("DNS:{name}"));
        let order = client.follow(&mut harness, &finalize, json!({ "csr": csr })).await.is(200);
        assert_eq!(order["status"], "valid");
        let chain = client.follow(&mut harness, &order["certificate"], Value::Null).await.is(200);
        openssl.write("chain.pem", chain.as_str().unwrap());
        assert_eq!(chain.as_str().unwrap().matches("BEGIN CERTIFICATE").count(), 2);
        openssl
            .run(&format!("verify -x509_strict -purpose sslserver -CAfile root.pem -verify_hostname {} chain.pem", name.replace('*', "w")));
        let message = openssl.run("x509 -in chain.pem -noout -text");
        assert!(!message.contains("TLS Web Client Authentication"), "{message}");
        let orders = client.ask(&mut harness, "orders", Value::Null).await.is(200);
        assert_eq!(orders, json!({ "orders": [url] }));

        openssl.run("x509 -in chain.pem -outform DER -out leaf.der");
        let revoke = json!({ "certificate": encode(openssl.read_bytes("leaf.der")), "reason": 4 });
        let mut other = Client::with_account(&mut harness, DIRECTORY).await;
        assert_eq!(other.ask(&mut harness, "revoke-cert", revoke.clone()).await.problem(), "unauthorized");
        client.ask(&mut harness, "revoke-cert", revoke.clone()).await.is(200);
        assert_eq!(client.ask(&mut harness, "revoke-cert", revoke).await.problem(), "alreadyRevoked");
        assert_eq!(harness.data(List, "certs/revoked", Value::Null).await["keys"].as_array().unwrap().len(), 1);
    }
}

/// Starts a server at 10.0.0.6 that redirects all requests to `location`.
fn redirecting(harness: &Harness, location: &'static str) {
    harness.connector.listen("10.0.0.6", 80, move |mut stream| async move {
        assert!(stream.read(&mut [0; 1024]).await.unwrap() > 0);
        let response = format!("HTTP/1.1 302 Found\r\nlocation: {location}\r\ncontent-length: 0\r\n\r\n");
        stream.write_all(response.as_bytes()).await.unwrap();
    });
}

#[tokio::test]
async fn http_01_follows_redirects_to_other_hosts_after_the_same_address_check() {
    for (location, expected) in [
        ("http://a.example.com/.well-known/acme-challenge/x", Ok(())),
        ("http://10.0.0.5/.well-known/acme-challenge/x", Ok(())),
        ("http://here.example.com/x", Err("challenge_permitted_ip_ranges")),
        ("http://[::ffff:127.0.0.1]/x", Err("challenge_permitted_ip_ranges")),
        ("http://a.example.com:8200/v1/sys/init", Err("port 80 or 443")),
        ("http://old.example.com/x", Err("redirects more than 5 times")),
    ] {
        let (mut harness, _) = with_acme(json!({})).await;
        let output = showing(&harness);
        harness.connector.name("old.example.com", "10.0.0.6");
        harness.connector.name("here.example.com", "127.0.0.1");
        harness.connector.listen("127.0.0.1", 80, |_| async { panic!("this machine must not be called") });
        redirecting(&harness, location);
        let mut client = Client::with_account(&mut harness, DIRECTORY).await;
        let (url, _) = ordered(&mut client, &mut harness, &output, "old.example.com", "http-01").await;
        let order = client.follow(&mut harness, &url, Value::Null).await.is(200);
        let authorization = client.follow(&mut harness, &order["authorizations"][0], Value::Null).await.is(200);
        match expected {
            Ok(()) => assert_eq!(authorization["status"], "valid", "{location}: {authorization}"),
            Err(text) => {
                let detail = authorization["challenges"][0]["error"]["detail"].as_str().unwrap_or_default();
                assert!(authorization["status"] == "invalid" && detail.contains(text), "{location}: {authorization}");
            }
        }
    }
}

#[tokio::test]
async fn a_failed_challenge_gets_no_certificate() {
    let (mut harness, _) = with_acme(json!({})).await;
    let output = showing(&harness);
    harness.connector.name("here.example.com", "127.0.0.1");
    harness.connector.listen("127.0.0.1", 80, |_| async { panic!("nobody is to call this machine") });
    let mut client = Client::with_account(&mut harness, DIRECTORY).await;
    for (name, by, expected, text) in [
        ("a.example.com", "http-01", "incorrectResponse", "not the key authorization"),
        ("a.example.com", "tls-alpn-01", "incorrectResponse", "is not the one for this challenge"),
        ("a.example.com", "dns-01", "dns", "no resolver"),
        ("here.example.com", "http-01", "connection", "challenge_permitted_ip_ranges"),
        ("nowhere.example.com", "http-01", "dns", "no such name"),
    ] {
        let order = client.ask(&mut harness, "new-order", json!({ "identifiers": [{ "type": "dns", "value": name }] })).await;
        let (url, order) = (Value::from(order.location.clone()), order.is(201));
        let authorization = client.follow(&mut harness, &order["authorizations"][0], Value::Null).await.is(200);
        *output.lock() = "something.else".to_owned();
        let challenge = authorization["challenges"].as_array().unwrap().iter().find(|challenge| challenge["type"] == by).unwrap().clone();
        client.follow(&mut harness, &challenge["url"], json!({})).await.is(200);
        let authorization = client.follow(&mut harness, &order["authorizations"][0], Value::Null).await.is(200);
        let error = &authorization["challenges"][0]["error"];
        assert_eq!(authorization["status"], "invalid", "{authorization}");
        assert!(error["type"].as_str().unwrap().ends_with(expected) && error["detail"].as_str().unwrap().contains(text), "{error}");
        assert_eq!(client.follow(&mut harness, &url, Value::Null).await.is(200)["status"], "invalid");
        let finalized = client.follow(&mut harness, &order["finalize"], json!({ "csr": "" })).await;
        assert_eq!((finalized.status, finalized.problem()), (403, "orderNotReady"));
    }
    assert!(harness.connector.called().iter().all(|(host, _)| host == SERVER), "{:?}", harness.connector.called());
}

#[tokio::test]
async fn an_acme_certificate_has_the_ordered_names_and_follows_its_role() {
    let openssl = OpenSsl::new();
    let (mut harness, _) = with_acme(json!({ "dns_resolver": format!("{RESOLVER}:53") })).await;
    let output = showing(&harness);
    let role = json!({ "allowed_domains": "example.com", "allow_subdomains": true, "key_type": "ec", "organization": "Mine", "ttl": "5m" });
    write(&mut harness, "roles/web", role).await;
    let mut client = Client::with_account(&mut harness, "roles/web/acme").await;
    for (value, expected) in [("a.other.com", "rejectedIdentifier"), ("10.0.0.999", "malformed")] {
        let sort = if value.starts_with('1') { "ip" } else { "dns" };
        let answer = client.ask(&mut harness, "new-order", json!({ "identifiers": [{ "type": sort, "value": value }] })).await;
        assert_eq!(answer.problem(), expected);
    }
    let (_, finalize) = ordered(&mut client, &mut harness, &output, "a.example.com", "http-01").await;
    for names in ["DNS:b.example.com", "DNS:a.example.com,DNS:b.example.com", "DNS:a.example.com,email:a@example.com"] {
        let csr = csr(&openssl, names);
        assert_eq!(client.follow(&mut harness, &finalize, json!({ "csr": csr })).await.problem(), "badCSR", "{names}");
    }
    let csr = csr(&openssl, "DNS:A.example.com");
    let order = client.follow(&mut harness, &finalize, json!({ "csr": csr })).await.is(200);
    let chain = client.follow(&mut harness, &order["certificate"], Value::Null).await.is(200);
    openssl.write("chain.pem", chain.as_str().unwrap());
    let message = openssl.run("x509 -in chain.pem -noout -subject -checkend 240");
    assert!(message.contains("subject=O = Mine, CN = a.example.com"), "{message}");
    assert!(openssl.try_run("x509 -in chain.pem -noout -checkend 360").is_err(), "the role gives it five minutes");

    write(&mut harness, "config/acme", json!({ "allowed_roles": "web", "default_directory_policy": "forbid" })).await;
    write(&mut harness, "roles/other", json!({})).await;
    for directory in ["acme", "roles/other/acme", "issuer/default/acme"] {
        let reply = harness.call(Read, &format!("{directory}/directory"), Value::Null).await.unwrap();
        assert_eq!(reply.status, Some(401), "{directory}");
    }
    let Body::Raw(raw) = harness.call(Read, "issuer/default/roles/web/acme/directory", Value::Null).await.unwrap().body else { panic!() };
    let directory: Value = serde_json::from_slice(&raw.bytes).unwrap();
    assert_eq!(directory["newOrder"], format!("{MOUNT}/issuer/default/roles/web/acme/new-order"));
    write(&mut harness, "config/acme", json!({ "enabled": false })).await;
    assert!(harness.call(Read, "roles/web/acme/directory", Value::Null).await.is_err());
}

#[tokio::test]
async fn acme_requests_need_a_valid_signature_url_and_nonce() {
    let (mut harness, _) = with_acme(json!({})).await;
    let mut client = Client::with_account(&mut harness, DIRECTORY).await;
    let with = |client: &Client, field: &str, value: Value| {
        let mut header = client.header("new-order");
        header[field] = value;
        header
    };
    for (field, value, expected) in [
        ("url", json!("https://ca.example/v1/pki/acme/new-account"), "unauthorized"),
        ("nonce", json!("none"), "badNonce"),
        ("nonce", Value::Null, "badNonce"),
        ("alg", json!("HS256"), "badSignatureAlgorithm"),
        ("alg", json!("none"), "badSignatureAlgorithm"),
        ("kid", json!("https://ca.example/v1/pki/acme/account/x"), "accountDoesNotExist"),
        ("jwk", client.jwk(), "malformed"),
        ("crit", json!(["b64"]), "malformed"),
    ] {
        let signed = client.signed(&with(&client, field, value.clone()), "{}");
        assert_eq!(client.send(&mut harness, "new-order", signed).await.problem(), expected, "{field} {value}");
    }
    let mut forged = client.signed(&client.header("new-order"), "{}");
    forged["payload"] = encode(r#"{"identifiers":[]}"#).into();
    assert_eq!(client.send(&mut harness, "new-order", forged).await.problem(), "malformed");
    let mut other = Client::new(&mut harness, DIRECTORY).await;
    other.kid = client.kid.clone();
    assert_eq!(other.ask(&mut harness, "new-order", json!({})).await.problem(), "malformed");
    let mut elsewhere = Client::new(&mut harness, "issuer/default/acme").await;
    assert_eq!(elsewhere.ask(&mut harness, "new-account", json!({ "onlyReturnExisting": true })).await.problem(), "accountDoesNotExist");
    harness.headers.clear();
    assert_eq!(client.ask(&mut harness, "new-order", json!({})).await.problem(), "malformed");
}

#[tokio::test]
async fn acme_accounts_are_identified_by_their_key() {
    let (mut harness, _) = with_acme(json!({})).await;
    let mut client = Client::with_account(&mut harness, DIRECTORY).await;
    let kid = client.kid.take().unwrap();
    let again = client.ask(&mut harness, "new-account", json!({ "onlyReturnExisting": true })).await;
    assert_eq!(again.location, kid);
    assert_eq!(again.is(200)["contact"], json!(["mailto:a@example.com"]));
    client.kid = Some(kid.clone());
    let url = Value::from(kid.clone());
    let changed = client.follow(&mut harness, &url, json!({ "contact": ["mailto:b@example.com"] })).await.is(200);
    assert_eq!(changed["contact"], json!(["mailto:b@example.com"]));
    assert_eq!(client.follow(&mut harness, &url, json!({ "contact": ["no url"] })).await.problem(), "invalidContact");

    let mut next = Client::new(&mut harness, DIRECTORY).await;
    let message = json!({ "account": kid, "oldKey": client.jwk() });
    let inner = next.signed(&json!({ "alg": "ES256", "jwk": next.jwk(), "url": next.url("key-change") }), &message.to_string());
    client.ask(&mut harness, "key-change", inner.clone()).await.is(200);
    assert_eq!(client.follow(&mut harness, &url, Value::Null).await.problem(), "malformed", "the key before signs for nobody");
    next.kid = Some(kid);
    let accounts = harness.data(List, "acme/mgmt/account/keyid/", Value::Null).await;
    let managed = format!("acme/mgmt/account/keyid/{}", accounts["keys"][0].as_str().unwrap());
    assert_eq!(write(&mut harness, &managed, json!({ "status": "revoked" })).await["contacts"], json!(["mailto:b@example.com"]));
    assert_eq!(next.follow(&mut harness, &url, Value::Null).await.problem(), "unauthorized");
    assert_ne!(harness.data(Read, &managed, Value::Null).await["revoked_time"], "");
    assert_eq!(write(&mut harness, &managed, json!({ "status": "valid" })).await["revoked_time"], "");
    next.follow(&mut harness, &url, json!({ "status": "deactivated" })).await.is(200);
    assert_eq!(next.follow(&mut harness, &url, Value::Null).await.problem(), "unauthorized");
}

#[tokio::test]
async fn operators_can_create_external_account_bindings() {
    let (mut harness, _) = with_acme(json!({})).await;
    let mut old = Client::with_account(&mut harness, DIRECTORY).await;
    write(&mut harness, "config/acme", json!({ "eab_policy": "new-account-required" })).await;
    let mut client = Client::new(&mut harness, DIRECTORY).await;
    assert_eq!(client.ask(&mut harness, "new-account", json!({})).await.problem(), "externalAccountRequired");
    old.ask(&mut harness, "orders", Value::Null).await.is(200);

    let input = write(&mut harness, "acme/new-eab", Value::Null).await;
    let elsewhere = write(&mut harness, "issuer/default/acme/new-eab", Value::Null).await;
    assert_eq!(input["acme_directory"], "acme/directory");
    let bound = |client: &Client, input: &Value, payload: &Value| {
        let secret = base64::Engine::decode(&base64::engine::general_purpose::URL_SAFE_NO_PAD, text(input, "key")).unwrap();
        let header = json!({ "alg": "HS256", "kid": input["id"], "url": client.url("new-account") });
        let signed = format!("{}.{}", encode(header.to_string()), encode(payload.to_string()));
        let signature = encode(Hash::Sha2_256.hmac(&Secret::new(secret), signed.as_bytes()));
        let (protected, payload) = signed.split_once('.').unwrap();
        json!({ "externalAccountBinding": { "protected": protected, "payload": payload, "signature": signature } })
    };
    let mut wrong_key = input.clone();
    wrong_key["key"] = elsewhere["key"].clone();
    for (input, payload, expected) in
        [(&elsewhere, client.jwk(), "unauthorized"), (&wrong_key, client.jwk(), "unauthorized"), (&input, old.jwk(), "malformed")]
    {
        let account = bound(&client, input, &payload);
        assert_eq!(client.ask(&mut harness, "new-account", account).await.problem(), expected);
    }
    assert_eq!(harness.data(List, "eab/", Value::Null).await["keys"].as_array().unwrap().len(), 2);
    let account = bound(&client, &input, &client.jwk());
    client.ask(&mut harness, "new-account", account.clone()).await.is(201);
    let mut second = Client::new(&mut harness, DIRECTORY).await;
    let account = bound(&second, &input, &second.jwk());
    assert_eq!(second.ask(&mut harness, "new-account", account).await.problem(), "unauthorized", "it is used up");
    harness.call(Delete, &format!("eab/{}", text(&elsewhere, "id")), Value::Null).await.unwrap();
    assert!(matches!(harness.call(List, "eab/", Value::Null).await.unwrap().body, Body::Missing(_)));
    write(&mut harness, "config/acme", json!({ "eab_policy": "always-required" })).await;
    assert_eq!(old.ask(&mut harness, "orders", Value::Null).await.problem(), "externalAccountRequired");
}

#[tokio::test]
async fn rows_of_unauthenticated_clients_are_local_and_expire() {
    let (mut harness, _) = with_acme(json!({})).await;
    let output = showing(&harness);
    write(&mut harness, "config/auto-tidy", json!({ "enabled": true, "tidy_acme": true })).await;
    harness.run_periodic(false).unwrap();
    let empty = harness.rows();
    let client = Client::new(&mut harness, DIRECTORY).await;
    let signed = client.signed(&client.header("new-account"), "{}");
    let (txn, _) = harness.run(Operation::Update, "acme/new-account", signed).await.unwrap();
    assert!(txn.writes(Scope::Local) && !txn.writes(Scope::Shared));

    let mut client = Client::with_account(&mut harness, DIRECTORY).await;
    ordered(&mut client, &mut harness, &output, "a.example.com", "http-01").await;
    let (_, finalize) = ordered(&mut client, &mut harness, &output, "a.example.com", "http-01").await;
    let csr = csr(&OpenSsl::new(), "DNS:a.example.com");
    client.follow(&mut harness, &finalize, json!({ "csr": csr })).await.is(200);
    let start = harness.now;
    harness.now = start.plus(Ttl(25 * 3600));
    harness.run_periodic(true).unwrap();
    // The account and its key; the certificate, and when it ends.
    assert_eq!(harness.rows(), empty + 4);
    harness.now = start.plus(Ttl(32 * 24 * 3600));
    harness.run_periodic(true).unwrap();
    assert_eq!(harness.rows(), empty + 2);
}
