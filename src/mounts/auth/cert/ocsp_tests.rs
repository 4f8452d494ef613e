//! OCSP with OpenSSL's responder, which runs once for each request.

use std::path::Path;
use std::process::Command;

use rcgen::ExtendedKeyUsagePurpose;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

use super::tests::{Party, UNMET, authority, log_in, numbered, params, trusting};
use coffer_sdk::Operation::Update;
use coffer_sdk::harness::Harness;
use coffer_types::{Clock, SystemClock, Ttl};

/// Index of certificates: serial number 1 is valid, 2 is revoked. All others are unknown.
const INDEX: &str = "V\t400101000000Z\t\t01\tunknown\t/CN=a\nR\t400101000000Z\t251201000000Z\t02\tunknown\t/CN=a\n";

/// Returns the response to a request, signed with the key in `folder`.
fn answer(folder: &Path, request: &[u8]) -> Vec<u8> {
    std::fs::write(folder.join("asked"), request).unwrap();
    let args = "ocsp -index index -CA root.pem -rsigner signer.pem -rkey signer.key -reqin asked -respout told -ndays 1";
    let output = Command::new("openssl").args(args.split(' ')).current_dir(folder).output().expect("this test needs the program `openssl`");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    std::fs::read(folder.join("told")).unwrap()
}

/// Configures a role that calls `ocsp.example`, where `signer` signs responses for `root`.
async fn asking(folder: &Path, root: &Party, signer: Option<&Party>, settings: Value) -> Harness {
    let mut settings = settings;
    settings.as_object_mut().unwrap().entry("ocsp_max_retries").or_insert(0.into());
    settings["ocsp_enabled"] = true.into();
    settings["ocsp_servers_override"] = "http://ocsp.example".into();
    let mut harness = trusting(&root.pem, settings).await;
    harness.now = SystemClock.now();
    let Some(signer) = signer else { return harness };
    let key = signer.issuer.key().serialize_pem();
    for (name, text) in [("index", INDEX), ("root.pem", &root.pem), ("signer.pem", &signer.pem), ("signer.key", &key)] {
        std::fs::write(folder.join(name), text).unwrap();
    }
    let folder = folder.to_owned();
    harness.connector.listen("ocsp.example", 80, move |mut stream| {
        let folder = folder.clone();
        async move {
            let (mut stream, mut length) = (BufReader::new(&mut stream), 0);
            loop {
                let mut line = String::new();
                assert!(stream.read_line(&mut line).await.unwrap() > 0, "a request has a body");
                if let Some(value) = line.strip_prefix("content-length: ") {
                    length = value.trim_end().parse().unwrap();
                }
                if line == "\r\n" {
                    break;
                }
            }
            let mut body = vec![0; length];
            stream.read_exact(&mut body).await.unwrap();
            let result = answer(&folder, &body);
            let head = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n", result.len());
            stream.write_all(&[head.as_bytes(), &result].concat()).await.unwrap();
        }
    });
    harness
}

#[tokio::test]
async fn a_login_requires_a_valid_ocsp_response() {
    let folder = tempfile::tempdir().unwrap();
    let root = Party::alone(authority("Root"));
    let mut for_ocsp = params("OCSP");
    for_ocsp.extended_key_usages = vec![ExtendedKeyUsagePurpose::OcspSigning];
    let (appointed, client) = (root.issue(for_ocsp), root.issue(params("b")));
    let [good, revoked, unknown] = [1, 2, 3].map(|number| root.issue(numbered("a", number)));
    for (case, signer, certificate, settings, is_fine) in [
        ("good", Some(&root), &good, json!({}), true),
        ("revoked", Some(&root), &revoked, json!({}), false),
        ("revoked, though silence would do", Some(&root), &revoked, json!({ "ocsp_fail_open": true }), false),
        ("unknown", Some(&root), &unknown, json!({}), false),
        ("good, says whom the issuer appointed", Some(&appointed), &good, json!({}), true),
        ("good, says another client", Some(&client), &good, json!({}), false),
        ("signed by another client, with ocsp_fail_open", Some(&client), &revoked, json!({ "ocsp_fail_open": true }), false),
        ("nobody answers", None, &good, json!({}), false),
        ("nobody answers, which will do", None, &good, json!({ "ocsp_fail_open": true }), true),
    ] {
        let mut harness = asking(folder.path(), &root, signer, settings).await;
        let outcome = log_in(&mut harness, &[certificate], json!({})).await;
        assert_eq!(outcome.err(), (!is_fine).then(|| UNMET.to_owned()), "{case}");
        let requested = harness.connector.called().len();
        let _ = log_in(&mut harness, &[certificate], json!({})).await;
        let is_remembered = harness.connector.called().len() == requested;
        assert_eq!(
            is_remembered,
            ["good", "revoked"].iter().any(|known| case.starts_with(known)) && case != "good, says another client",
            "{case}"
        );
    }
}

#[tokio::test]
async fn a_response_must_be_recent_also_in_the_cache() {
    let (folder, root) = (tempfile::tempdir().unwrap(), Party::alone(authority("Root")));
    let client = root.issue(numbered("a", 1));
    let mut harness = asking(folder.path(), &root, Some(&root), json!({ "ocsp_this_update_max_age": "1h" })).await;
    log_in(&mut harness, &[&client], json!({})).await.unwrap();
    // The responder's clock does not advance, so each of its responses is two hours old.
    harness.now = harness.now.plus(Ttl(2 * 3600));
    assert_eq!(log_in(&mut harness, &[&client], json!({})).await.unwrap_err(), UNMET);
    assert_eq!(harness.connector.called().len(), 2);
    for max_age in ["3h", "0"] {
        harness.call(Update, "certs/app", json!({ "ocsp_this_update_max_age": max_age })).await.unwrap();
        log_in(&mut harness, &[&client], json!({})).await.unwrap();
    }
}

#[tokio::test]
async fn only_failures_of_the_responder_are_retried() {
    let (folder, root) = (tempfile::tempdir().unwrap(), Party::alone(authority("Root")));
    let client = root.issue(numbered("a", 1));
    for (status, retries, requests) in [(503, 0, 1), (503, 2, 3), (404, 2, 1)] {
        let mut harness = asking(folder.path(), &root, None, json!({ "ocsp_max_retries": retries })).await;
        harness.connector.listen("ocsp.example", 80, move |stream| async move {
            let mut stream = BufReader::new(stream);
            stream.read_line(&mut String::new()).await.unwrap();
            stream.write_all(format!("HTTP/1.1 {status} No\r\ncontent-length: 0\r\n\r\n").as_bytes()).await.unwrap();
            stream.read_to_end(&mut Vec::new()).await.unwrap();
        });
        assert_eq!(log_in(&mut harness, &[&client], json!({})).await.unwrap_err(), UNMET);
        assert_eq!(harness.connector.called().len(), requests, "{status} with {retries} retries");
    }
}

#[tokio::test]
async fn a_new_role_retries_by_default() {
    let mut harness = trusting(&Party::alone(authority("Root")).pem, json!({})).await;
    assert_eq!(harness.data(coffer_sdk::Operation::Read, "certs/app", Value::Null).await["ocsp_max_retries"], 4);
}
