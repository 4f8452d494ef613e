//! Reports of revocations between clusters, and the unified lists and OCSP responses.

use serde_json::Map;

use super::super::certs;
use super::super::revoke::{self, LISTED};
use super::super::x509::certificate::ParsedCertificate;
use super::super::x509::pem;
use super::*;
use coffer_sdk::EngineError;
use coffer_types::Secret;

const UNIFIED: fn() -> Value = || json!({ "auto_rebuild": true, "enable_delta": true, "unified_crl": true });

/// Two clusters with the same authority, and its certificate.
async fn two() -> ([Harness; 2], String) {
    let mut both = [mounted(), mounted()];
    let root = write(&mut both[0], "root/generate/exported", json!({ "common_name": "Root", "key_type": "ec", "ttl": "9h" })).await;
    let bundle = format!("{}\n{}", text(&root, "private_key"), text(&root, "certificate"));
    write(&mut both[1], "config/ca", json!({ "pem_bundle": bundle })).await;
    for harness in &mut both {
        write(harness, "roles/r", ANY()).await;
        write(harness, "config/crl", UNIFIED()).await;
    }
    (both, text(&root, "certificate"))
}

/// Issues a certificate and revokes it.
async fn revoked(harness: &mut Harness) -> Value {
    let issued = write(harness, "issue/r", json!({ "common_name": "a.b" })).await;
    write(harness, "revoke", json!({ "serial_number": issued["serial_number"] })).await;
    issued
}

/// Merges all reports of `from` in both clusters. Returns their number.
fn tell(from: &mut Harness, cluster: &str, to: &mut Harness) -> usize {
    for parts in 0.. {
        let Some(report) = from.report(cluster).unwrap() else { return parts };
        to.merge_report(cluster, &report).unwrap();
        from.merge_report(cluster, &report).unwrap();
    }
    unreachable!("nobody counts that far")
}

/// Returns the serial numbers on a list, as OpenSSL reads it.
async fn on_list(openssl: &OpenSsl, harness: &mut Harness, path: &str) -> Vec<String> {
    openssl.write("list.pem", raw(harness, path).await);
    openssl.run("crl -in list.pem -noout -CAfile root.pem");
    let message = openssl.run("crl -in list.pem -noout -text");
    message.lines().filter_map(|line| line.trim().strip_prefix("Serial Number: ")).map(str::to_lowercase).collect()
}

fn plain(issued: &Value) -> String {
    text(issued, "serial_number").replace(':', "")
}

#[tokio::test]
async fn the_unified_list_has_the_revocations_of_all_clusters() {
    let openssl = OpenSsl::new();
    let ([mut primary, mut secondary], root) = two().await;
    openssl.write("root.pem", root);
    let (here, there) = (revoked(&mut primary).await, revoked(&mut secondary).await);
    assert_eq!(on_list(&openssl, &mut secondary, "unified-crl/pem").await, [plain(&there)], "it knows its own before it has told them");
    assert_eq!(tell(&mut secondary, "b", &mut primary), 1);
    assert!(primary.report("a").unwrap().is_some(), "what others have told is not its own");
    let expected = [plain(&here), plain(&there)];
    assert_eq!(on_list(&openssl, &mut primary, "unified-crl/pem").await, expected);
    assert_eq!(on_list(&openssl, &mut primary, "issuer/default/unified-crl/pem").await, expected);
    assert_eq!(on_list(&openssl, &mut primary, "crl/pem").await, [plain(&here)]);
    let output = primary.data(Read, "cert/unified-crl", Value::Null).await;
    assert_eq!(text(&output, "certificate").as_bytes(), raw(&mut primary, "unified-crl/pem").await);

    // Revoked in both clusters, it is one.
    write(&mut primary, "revoke", json!({ "certificate": there["certificate"] })).await;
    let report = primary.report("a").unwrap().unwrap();
    primary.merge_report("a", &report).unwrap();
    assert_eq!(primary.report("a").unwrap(), None);
    primary.data(Read, "crl/rotate", Value::Null).await;
    assert_eq!(on_list(&openssl, &mut primary, "unified-crl/pem").await.len(), 2);
    let listed = primary.data(List, "certs/unified-revoked", Value::Null).await;
    assert_eq!(listed["keys"].as_array().unwrap().len(), 2);
    let clusters = |issued: &Value| listed["key_info"][text(issued, "serial_number")]["revoking_clusters"].clone();
    assert_eq!((clusters(&here), clusters(&there)), (json!(["a"]), json!(["b", "a"])));
}

#[tokio::test]
async fn existing_paths_can_return_the_unified_list() {
    let openssl = OpenSsl::new();
    let ([mut primary, mut secondary], root) = two().await;
    openssl.write("root.pem", root);
    let there = revoked(&mut secondary).await;
    openssl.write("leaf.pem", text(&there, "certificate"));
    tell(&mut secondary, "b", &mut primary);
    openssl.run("ocsp -no_nonce -issuer root.pem -cert leaf.pem -reqout request.der");
    let request = coffer_sdk::base64::encode(&openssl.read_bytes("request.der"));
    let check = async |primary: &mut Harness, path: &str, expected: &str| {
        let Body::Raw(response) = primary.call(Operation::Update, path, json!({ "request": request })).await.unwrap().body else {
            panic!("it has no envelope")
        };
        openssl.write("answer.der", &response.bytes);
        let message = openssl.run("ocsp -respin answer.der -issuer root.pem -cert leaf.pem -CAfile root.pem");
        assert!(message.contains(expected), "{path}: {message}");
        let in_path = request.replace('/', "_").replace('+', "-");
        assert!(raw(primary, &format!("{path}/{in_path}")).await.len() > 100, "it is signed");
    };
    check(&mut primary, "ocsp", "leaf.pem: good").await;
    check(&mut primary, "unified-ocsp", "leaf.pem: revoked").await;
    assert!(on_list(&openssl, &mut primary, "crl/pem").await.is_empty());
    write(&mut primary, "config/crl", json!({ "unified_crl_on_existing_paths": true })).await;
    check(&mut primary, "ocsp", "leaf.pem: revoked").await;
    assert_eq!(on_list(&openssl, &mut primary, "crl/pem").await, [plain(&there)]);

    let message = refused(&mut primary, "config/crl", json!({ "unified_crl": false })).await;
    assert!(message.contains("unified_crl_on_existing_paths cannot be enabled"), "{message}");
    write(&mut primary, "config/crl", json!({ "unified_crl": false, "unified_crl_on_existing_paths": false })).await;
    assert!(raw(&mut primary, "unified-crl").await.is_empty(), "there is none");
    let in_path = request.replace('/', "_").replace('+', "-");
    assert_eq!(raw(&mut primary, &format!("unified-ocsp/{in_path}")).await, [0x30, 3, 0x0a, 1, 6]);
    let message = refused(&mut primary, "config/crl", json!({ "auto_rebuild": false, "enable_delta": false, "unified_crl": true })).await;
    assert!(message.starts_with("unified_crl=true requires auto_rebuild=true"), "{message}");
}

/// A secondary whose primary was away for a day tells of a revocation that is older than the primary's list.
#[tokio::test]
async fn a_delta_list_has_all_revocations_reported_since_the_complete_list() {
    let openssl = OpenSsl::new();
    let ([mut primary, mut secondary], root) = two().await;
    openssl.write("root.pem", root);
    let there = revoked(&mut secondary).await;
    primary.now = primary.now.plus(Ttl(3 * 3600));
    assert!(on_list(&openssl, &mut primary, "unified-crl/pem").await.is_empty());
    tell(&mut secondary, "b", &mut primary);
    assert!(on_list(&openssl, &mut primary, "unified-crl/pem").await.is_empty(), "it has its own time");
    assert_eq!(on_list(&openssl, &mut primary, "unified-crl/delta/pem").await, [plain(&there)]);
    assert_eq!(on_list(&openssl, &mut primary, "issuer/default/unified-crl/delta/pem").await, [plain(&there)]);
    assert!(on_list(&openssl, &mut primary, "crl/delta/pem").await.is_empty());
    primary.data(Read, "crl/rotate", Value::Null).await;
    assert_eq!(on_list(&openssl, &mut primary, "unified-crl/pem").await, [plain(&there)]);
    assert!(on_list(&openssl, &mut primary, "unified-crl/delta/pem").await.is_empty());
}

/// Writes a revocation as one that is `age` seconds old.
fn plant(harness: &mut Harness, certificate: &ParsedCertificate, number: u32, age: u64) {
    let (serial, at_ms) = (format!("01:{:02x}:{:02x}", number / 256, number % 256), harness.now.0 - age * 1000);
    let mut txn = harness.begin();
    let mut storage = txn.storage(&harness.mount.id, harness.mount.scope, KIND.local);
    certs::store(&mut storage, &serial, &certificate.der, certificate.not_after());
    storage.put(&format!("{LISTED}{}/{at_ms:015}.{serial}", revoke::authority(certificate).unwrap()), Secret::default());
    assert!(harness.commit(txn));
}

#[tokio::test]
async fn a_cluster_reports_each_revocation_once() {
    let ([mut primary, mut secondary], root) = two().await;
    let certificate = ParsedCertificate::new(pem::find(pem::CERTIFICATE, &root).unwrap()).unwrap();
    write(&mut secondary, "config/crl", json!({ "unified_crl": false })).await;
    for number in 0..700 {
        plant(&mut secondary, &certificate, number, 7200 - u64::from(number));
    }
    assert_eq!(secondary.report("b").unwrap(), None, "it is switched off");
    write(&mut secondary, "config/crl", UNIFIED()).await;
    assert_eq!(tell(&mut secondary, "b", &mut primary), 3);
    let result =
        async |primary: &mut Harness| primary.data(List, "certs/unified-revoked", Value::Null).await["keys"].as_array().unwrap().len();
    assert_eq!(result(&mut primary).await, 700);
    // One that was written later than others which say that they are younger.
    plant(&mut secondary, &certificate, 1000, 7200 - 600);
    assert_eq!(tell(&mut secondary, "b", &mut primary), 1);
    assert_eq!((result(&mut primary).await, tell(&mut secondary, "b", &mut primary)), (701, 0));
}

#[tokio::test]
async fn reported_revocations_are_deleted_after_expiration() {
    let ([mut primary, mut secondary], _) = two().await;
    revoked(&mut secondary).await;
    let before = primary.rows();
    tell(&mut secondary, "b", &mut primary);
    let tidied = async |primary: &mut Harness, is_copy: bool| {
        write_quietly(primary, "tidy", json!({ "tidy_cross_cluster_revoked_certs": true, "safety_buffer": "1h" })).await;
        primary.run_periodic(is_copy).unwrap();
        primary.data(Read, "tidy-status", Value::Null).await["cross_revoked_cert_deleted_count"].clone()
    };
    primary.now = primary.now.plus(Ttl(90 * 60));
    assert_eq!(tidied(&mut primary, false).await, 0, "its end is not long enough ago");
    primary.now = primary.now.plus(Ttl(3600));
    assert_eq!(tidied(&mut primary, true).await, 0, "the primary does it");
    assert_eq!(tidied(&mut primary, false).await, 1);
    // What tidying has done last, and how far the cluster has told.
    assert_eq!(primary.rows(), before + 3);
}

async fn write_quietly(harness: &mut Harness, path: &str, data: Value) {
    harness.call(Operation::Update, path, data).await.unwrap();
}

#[tokio::test]
async fn an_invalid_report_changes_nothing() {
    let ([mut primary, mut secondary], _) = two().await;
    revoked(&mut secondary).await;
    let good = secondary.report("b").unwrap().unwrap();
    let with = |field: &str, value: Value| {
        let mut report = Value::Object(good.clone());
        report["revoked"][0][field] = value;
        report.as_object().unwrap().clone()
    };
    let before = primary.rows();
    for (cluster, report) in [
        ("b", Map::new()),
        ("b", with("serial", json!("1/2"))),
        ("b", with("authority", json!("a/b"))),
        ("b", with("at_ms", json!("soon"))),
        ("b/c", good.clone()),
        ("", good.clone()),
    ] {
        assert!(matches!(primary.merge_report(cluster, &report), Err(EngineError::Invalid(_))), "{cluster} {report:?}");
        assert_eq!(primary.rows(), before);
    }
    primary.merge_report("b", &good).unwrap();
    let taken = primary.rows();
    primary.merge_report("b", &good).unwrap();
    assert_eq!(primary.rows(), taken, "it may come twice");
}

#[tokio::test]
async fn a_list_from_before_the_end_of_a_backlog_is_rebuilt() {
    let openssl = OpenSsl::new();
    for count in [5, 600] {
        let ([mut primary, mut secondary], root) = two().await;
        let certificate = ParsedCertificate::new(pem::find(pem::CERTIFICATE, &root).unwrap()).unwrap();
        openssl.write("root.pem", root);
        (0..count).for_each(|number| plant(&mut secondary, &certificate, number, 60));
        let mut warnings = Vec::new();
        while let Some(report) = secondary.report("b").unwrap() {
            assert!(on_list(&openssl, &mut primary, "unified-crl/pem").await.len() < count as usize);
            primary.merge_report("b", &report).unwrap();
            secondary.merge_report("b", &report).unwrap();
            warnings.push(primary.call(Read, "config/crl", Value::Null).await.unwrap().warnings.concat());
        }
        assert_eq!(on_list(&openssl, &mut primary, "unified-crl/pem").await.len(), count as usize);
        assert_eq!(warnings.pop().unwrap(), "");
        assert!(warnings.iter().all(|warning| warning.ends_with("still reporting: b")), "{warnings:?}");
    }
}
