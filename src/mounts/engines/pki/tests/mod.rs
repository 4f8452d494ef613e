//! Requests to the engine on a store in memory. OpenSSL verifies certificates, revocation lists and responses.

mod acme;
mod acme_client;
mod authorities;
mod imported;
mod moved;
mod requests;
mod revocation;
mod unified;

use serde_json::{Value, json};

use super::KIND;
use coffer_sdk::Body;
use coffer_sdk::Operation::{self, Delete, List, Patch, Read};
use coffer_sdk::harness::Harness;
use coffer_sdk::openssl::OpenSsl;
use coffer_types::{Clock, Scope, SystemClock, Ttl};

/// Returns a mount at the time that OpenSSL knows.
fn mounted() -> Harness {
    let mut harness = Harness::new(&KIND, &[]);
    harness.now = SystemClock.now();
    harness
}

/// One with a root.
async fn with_root(key_type: &str) -> (Harness, String) {
    let mut harness = mounted();
    let root = write(&mut harness, "root/generate/internal", json!({ "common_name": "Root", "key_type": key_type, "ttl": "9h" })).await;
    (harness, text(&root, "certificate"))
}

/// Returns the response to a write.
async fn write(harness: &mut Harness, path: &str, data: Value) -> Value {
    harness.data(Operation::Update, path, data).await
}

async fn refused(harness: &mut Harness, path: &str, data: Value) -> String {
    harness.call(Operation::Update, path, data).await.unwrap_err().to_string()
}

/// Returns the response to a read without a JSON envelope.
async fn raw(harness: &mut Harness, path: &str) -> Vec<u8> {
    match harness.call(Read, path, Value::Null).await.unwrap().body {
        Body::Raw(raw) => raw.bytes.to_vec(),
        other => panic!("{path}: {other:?}"),
    }
}

fn text(fields: &Value, name: &str) -> String {
    fields[name].as_str().unwrap_or_else(|| panic!("{name} in {fields}")).to_owned()
}

const ANY: fn() -> Value = || json!({ "allow_any_name": true, "key_type": "ec" });

#[tokio::test]
async fn a_certificate_has_the_settings_of_its_role() {
    let openssl = OpenSsl::new();
    let (mut harness, _) = with_root("ec").await;
    write(
        &mut harness,
        "config/urls",
        json!({ "ocsp_servers": "http://a/o", "issuing_certificates": "http://a/c", "crl_distribution_points": "http://a/l" }),
    )
    .await;
    let role = json!({
        "allow_any_name": true, "key_type": "ec", "key_bits": 384, "organization": "Example", "country": "DE", "server_flag": false,
        "ext_key_usage": "TimeStamping", "ext_key_usage_oids": "1.2.3.4", "key_usage": "ContentCommitment", "policy_identifiers": ["1.2.3.5", { "oid": "1.2.3.7", "cps": "https://a/cps", "notice": "No warranty" }],
        "basic_constraints_valid_for_non_ca": true, "allowed_other_sans": "*",
    });
    write(&mut harness, "roles/r", role).await;
    let issued = write(&mut harness, "issue/r", json!({ "common_name": "a.b", "other_sans": "1.2.3.6;utf8:me" })).await;
    openssl.write("leaf.pem", text(&issued, "certificate"));
    let message = openssl.run("x509 -in leaf.pem -noout -text");
    for part in [
        "Subject: C = DE, O = Example, CN = a.b",
        "NIST CURVE: P-384",
        "X509v3 Key Usage: critical\n                Non Repudiation",
        "TLS Web Client Authentication, Time Stamping, 1.2.3.4",
        "X509v3 Basic Constraints: critical\n                CA:FALSE",
        "Policy: 1.2.3.5",
        "CPS: https://a/cps",
        "Explicit Text: No warranty",
        "OCSP - URI:http://a/o",
        "CA Issuers - URI:http://a/c",
        "URI:http://a/l",
        "DNS:a.b, othername: 1.2.3.6::me",
    ] {
        assert!(message.contains(part), "{part} is not in\n{message}");
    }
}

#[tokio::test]
async fn signing_requests_are_signed_by_role_or_verbatim() {
    let openssl = OpenSsl::new();
    let (mut harness, root) = with_root("rsa").await;
    openssl.write("root.pem", &root);
    openssl.run(
        "req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout leaf.key -out leaf.csr -subj /CN=a.example.com/O=Mine \
                 -addext subjectAltName=DNS:b.example.com -addext keyUsage=keyAgreement -addext basicConstraints=CA:TRUE",
    );
    let csr = openssl.read("leaf.csr");
    write(&mut harness, "roles/r", json!({ "allowed_domains": "example.com", "allow_subdomains": true, "key_type": "ec" })).await;
    let signed = write(&mut harness, "sign/r", json!({ "csr": csr })).await;
    assert!(signed.get("private_key").is_none());
    openssl.write("leaf.pem", text(&signed, "certificate"));
    openssl.run("verify -x509_strict -CAfile root.pem -verify_hostname b.example.com leaf.pem");
    let message = openssl.run("x509 -in leaf.pem -noout -text");
    assert!(message.contains("Subject: CN = a.example.com\n") && !message.contains("CA:TRUE"), "{message}");

    let reply = harness.call(Operation::Update, "sign-verbatim", json!({ "csr": csr, "ttl": "5m" })).await.unwrap();
    assert!(reply.warnings[0].contains("Basic Constraints"));
    let Body::Data(signed) = reply.body else { panic!("it answers data") };
    openssl.write("leaf.pem", signed["certificate"].as_str().unwrap());
    let message = openssl.run("x509 -in leaf.pem -noout -text");
    assert!(
        message.contains("Subject: CN = a.example.com, O = Mine") && message.contains("Key Agreement") && !message.contains("CA:TRUE"),
        "{message}"
    );

    for (role, fields, expected) in [
        (json!({ "key_type": "rsa" }), json!({ "csr": csr }), "role requires keys of type rsa"),
        (
            json!({ "key_type": "ec", "key_bits": 384 }),
            json!({ "csr": csr }),
            "role requires a minimum of a 384-bit key, but CSR's key is 256 bits",
        ),
        (json!({ "key_type": "any" }), json!({ "csr": csr }), "common name a.example.com not allowed by this role"),
        (json!({}), json!({}), "\"csr\" is empty"),
        (json!({}), json!({ "csr": "abc" }), "csr contains no data"),
        (json!({}), json!({ "csr": root }), "certificate request could not be parsed"),
        (json!({}), json!({ "csr": csr.replace("MII", "AII") }), "certificate request"),
    ] {
        write(&mut harness, "roles/r", role).await;
        let message = refused(&mut harness, "sign/r", fields).await;
        assert!(message.contains(expected), "{message}");
    }
}

#[tokio::test]
async fn keys_and_certificates_have_the_requested_format() {
    let (mut harness, root) = with_root("ec").await;
    write(&mut harness, "roles/r", ANY()).await;
    let mut issued = async |more: Value| {
        let mut requested = json!({ "common_name": "a.b" });
        requested.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        write(&mut harness, "issue/r", requested).await
    };
    assert!(text(&issued(json!({})).await, "private_key").starts_with("-----BEGIN EC PRIVATE KEY-----"));
    assert!(text(&issued(json!({ "private_key_format": "pkcs8" })).await, "private_key").starts_with("-----BEGIN PRIVATE KEY-----"));
    assert!(text(&issued(json!({ "format": "der" })).await, "certificate").starts_with("MII"));
    let bundle = issued(json!({ "format": "pem_bundle" })).await;
    assert!(text(&bundle, "certificate").starts_with(&text(&bundle, "private_key")) && text(&bundle, "certificate").ends_with(&root));
    assert_eq!(issued(json!({})).await["ca_chain"], json!([root]));
    assert_eq!(issued(json!({ "remove_roots_from_chain": true })).await["ca_chain"], json!([]));
    let message = refused(&mut harness, "issue/r", json!({ "common_name": "a.b", "format": "x" })).await;
    assert_eq!(message, "the \"format\" path parameter must be \"pem\", \"der\", or \"pem_bundle\"");
}

#[tokio::test]
async fn issuing_a_certificate_writes_only_local_rows() {
    let (mut harness, _) = with_root("ec").await;
    write(&mut harness, "roles/r", ANY()).await;
    let (txn, reply) = harness.run(Operation::Update, "issue/r", json!({ "common_name": "a.b" })).await.unwrap();
    assert!(txn.writes(Scope::Local) && !txn.writes(Scope::Shared));
    assert!(harness.commit(txn));
    let Body::Data(issued) = reply.body else { panic!("it answers data") };
    let (txn, _) = harness.run(Operation::Update, "revoke", json!({ "serial_number": issued["serial_number"] })).await.unwrap();
    assert!(txn.writes(Scope::Local) && !txn.writes(Scope::Shared));
    // A primary refuses such a write of a secondary if it would leave something of its own.
    for (path, data) in [("root/generate/internal", json!({ "key_type": "ec" })), ("issuer/default/revoke", json!({}))] {
        let (txn, _) = harness.run(Operation::Update, path, data).await.unwrap();
        assert!(txn.writes(Scope::Shared) && !txn.writes(Scope::Local), "{path}");
    }
    write(&mut harness, "roles/r", json!({ "allow_any_name": true, "key_type": "ec", "no_store": true })).await;
    let (txn, _) = harness.run(Operation::Update, "issue/r", json!({ "common_name": "a.b" })).await.unwrap();
    assert!(txn.is_read_only());
}

#[tokio::test]
async fn roles_are_made_changed_and_deleted() {
    let mut harness = mounted();
    assert_eq!(refused(&mut harness, "issue/none", json!({ "common_name": "a" })).await, "unknown role: none");
    let role = write(&mut harness, "roles/r", json!({ "allowed_domains": "a.b,c.d", "ttl": "1h" })).await;
    assert_eq!((&role["allowed_domains"], &role["ttl"], &role["key_bits"]), (&json!(["a.b", "c.d"]), &json!(3600), &json!(2048)));
    let role = harness.data(Patch, "roles/r", json!({ "key_type": "ec" })).await;
    assert_eq!((&role["ttl"], &role["key_bits"]), (&json!(3600), &json!(256)));
    assert_eq!(write(&mut harness, "roles/r", json!({})).await["ttl"], 0, "what is not said is as in a new one");
    assert_eq!(harness.data(List, "roles", Value::Null).await, json!({ "keys": ["r"] }));
    harness.call(Delete, "roles/r", Value::Null).await.unwrap();
    assert!(harness.call(Patch, "roles/r", json!({})).await.is_err());
    for (data, expected) in [
        (json!({ "ttl": "5h", "max_ttl": "1h" }), "\"ttl\" value must be less than \"max_ttl\" value"),
        (json!({ "key_type": "dsa" }), "unknown key type dsa"),
        (json!({ "key_bits": 1024 }), "RSA keys < 2048 bits are unsafe"),
        (json!({ "cn_validations": "x" }), "cn_validations value incorrect: unknown type: `x`"),
        (json!({ "key_usage": "x" }), "unknown key usage"),
        (json!({ "ext_key_usage_oids": "x" }), "could not be parsed as a valid oid"),
        (json!({ "policy_identifiers": "x" }), "no valid OID"),
        (json!({ "allowed_other_sans": "x" }), "expected a semicolon"),
        (json!({ "not_after": "x" }), "not_after must be a time"),
        (json!({ "not_after_bound": "x" }), "Possible values are `permit`"),
        (json!({ "signature_bits": 5 }), "signature_bits must be"),
    ] {
        let message = refused(&mut harness, "roles/r", data).await;
        assert!(message.contains(expected), "{message}");
    }
}

#[tokio::test]
async fn only_expired_certificates_are_tidied() {
    let (mut harness, _) = with_root("ec").await;
    write(&mut harness, "roles/r", ANY()).await;
    let empty = harness.rows();
    let mut serials = Vec::new();
    for hours in [1, 2, 3] {
        serials.push(text(&write(&mut harness, "issue/r", json!({ "common_name": "a.b", "ttl": hours * 3600 })).await, "serial_number"));
    }
    write(&mut harness, "revoke", json!({ "serial_number": serials[1] })).await;
    let start = harness.now;
    harness.now = start.plus(Ttl(2 * 3600 + 60));
    let tidy = async |harness: &mut Harness, data: Value| {
        harness.call(Operation::Update, "tidy", data).await.unwrap();
        harness.run_periodic(true).unwrap();
        harness.data(List, "certs", Value::Null).await["keys"].as_array().unwrap().len()
    };
    let at_once = refused(&mut harness, "tidy", json!({ "tidy_cert_store": true, "safety_buffer": "0s" })).await;
    assert_eq!(at_once, "given safety_buffer must be at least one second; got: 0");
    // With the root's.
    assert_eq!(tidy(&mut harness, json!({ "tidy_cert_store": true })).await, 4, "they are kept for a while");
    assert_eq!(tidy(&mut harness, json!({ "tidy_cert_store": true, "safety_buffer": 1 })).await, 3, "revocations stay");
    assert_eq!(tidy(&mut harness, json!({ "tidy_revoked_certs": true, "safety_buffer": 1 })).await, 2);
    let status = harness.data(Read, "tidy-status", Value::Null).await;
    assert_eq!((&status["state"], &status["revoked_cert_deleted_count"]), (&json!("Finished"), &json!(1)));
    write(
        &mut harness,
        "config/auto-tidy",
        json!({ "enabled": true, "tidy_cert_store": true, "safety_buffer": 1, "interval_duration": "1h" }),
    )
    .await;
    harness.now = start.plus(Ttl(3 * 3600 + 30));
    assert_eq!(harness.run_periodic(false).unwrap(), 1, "it is not due yet");
    harness.now = start.plus(Ttl(4 * 3600));
    harness.run_periodic(false).unwrap();
    // The settings, the state of tidying, and that lists have changed.
    assert_eq!(harness.rows(), empty + 3);
}

#[tokio::test]
async fn tidying_pauses_for_each_deleted_certificate() {
    let (mut harness, _) = with_root("ec").await;
    write(&mut harness, "roles/r", json!({ "allow_any_name": true, "key_type": "ed25519" })).await;
    for _ in 0..201 {
        write(&mut harness, "issue/r", json!({ "common_name": "a.b", "ttl": 60 })).await;
    }
    for pause in ["soon", "-1s"] {
        assert!(refused(&mut harness, "tidy", json!({ "pause_duration": pause })).await.starts_with("pause_duration must be"));
    }
    let start = harness.now.plus(Ttl(3600));
    harness.now = start;
    harness
        .call(Operation::Update, "tidy", json!({ "tidy_cert_store": true, "safety_buffer": 1, "pause_duration": "100ms" }))
        .await
        .unwrap();
    for (secs, deleted) in [(0, 200), (19, 200), (20, 201)] {
        harness.now = start.plus(Ttl(secs));
        harness.run_periodic(false).unwrap();
        assert_eq!(harness.data(Read, "tidy-status", Value::Null).await["cert_store_deleted_count"], deleted);
    }
}

#[tokio::test]
async fn long_lists_come_in_pages() {
    let (mut harness, _) = with_root("ec").await;
    write(&mut harness, "roles/r", ANY()).await;
    for _ in 0..5 {
        write(&mut harness, "issue/r", json!({ "common_name": "a.b" })).await;
    }
    let all = harness.data(List, "certs", Value::Null).await["keys"].clone();
    let (mut paged, mut after) = (Vec::new(), String::new());
    while let Body::Data(page) = harness.call(List, "certs", json!({ "after": after, "limit": 2 })).await.unwrap().body {
        let page = page["keys"].as_array().unwrap().clone();
        assert!(page.len() <= 2);
        after = page.last().unwrap().as_str().unwrap().to_owned();
        paged.extend(page);
    }
    assert_eq!((paged.len(), Value::from(paged)), (6, all));
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn openssl_verifies_certificates_of_all_key_types() {
        let openssl = OpenSsl::new();
        for root_type in ["ec", "rsa", "ed25519"] {
            let (mut harness, root) = with_root(root_type).await;
            openssl.write("root.pem", &root);
            for key_type in ["ec", "ed25519", "rsa"] {
                write(&mut harness, "roles/r", json!({ "allow_any_name": true, "key_type": key_type, "use_pss": true })).await;
                let requested = json!({ "common_name": "a.example.com", "alt_names": "b.example.com", "ip_sans": "10.0.0.1" });
                let issued = write(&mut harness, "issue/r", requested).await;
                openssl.write("leaf.pem", text(&issued, "certificate"));
                openssl.write("leaf.key", text(&issued, "private_key"));
                openssl.run("verify -x509_strict -CAfile root.pem -verify_hostname b.example.com -purpose sslserver leaf.pem");
                openssl.run("verify -CAfile root.pem -verify_ip 10.0.0.1 -purpose sslclient leaf.pem");
                let public = openssl.run("x509 -in leaf.pem -noout -pubkey");
                assert_eq!(openssl.run("pkey -in leaf.key -pubout"), public, "{root_type} {key_type}");
                let serial = text(&issued, "serial_number").replace(':', "").to_uppercase();
                assert_eq!(openssl.run("x509 -in leaf.pem -noout -serial").trim(), format!("serial={serial}"));
            }
        }
    }
}
