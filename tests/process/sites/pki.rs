//! A certificate authority in two clusters: each issues without the other, and revokes its own certificates.

use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};

use crate::support::pair::start_pair;
use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::wait_until;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the certificate status from a node's OCSP responder, as reported by OpenSSL.
fn ocsp(node: &Node, folder: &std::path::Path, issued: &Value) -> String {
    let write = |file: &str, field: &str| std::fs::write(folder.join(file), issued["data"][field].as_str().unwrap()).unwrap();
    write("leaf.pem", "certificate");
    write("root.pem", "issuing_ca");
    let url = format!("http://127.0.0.1:{}/v1/pki/ocsp", node.port);
    let args = ["ocsp", "-issuer", "root.pem", "-cert", "leaf.pem", "-CAfile", "root.pem", "-url", &url];
    let output = Command::new("openssl").args(args).current_dir(folder).output().expect("this test needs the program `openssl`");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    text.lines().next().unwrap_or_default().to_owned()
}

/// Returns the serial numbers on a node's newest unified revocation list, as reported by OpenSSL.
fn unified_crl(node: &Node, token: &str, folder: &std::path::Path) -> Vec<String> {
    node.get("pki/crl/rotate", token).expect("a response");
    std::fs::write(folder.join("list.pem"), node.text("pki/unified-crl/pem", &[])).unwrap();
    let output = Command::new("openssl").args(["crl", "-in", "list.pem", "-noout", "-text"]).current_dir(folder).output();
    let text = String::from_utf8(output.expect("this test needs the program `openssl`").stdout).unwrap();
    let mut serials: Vec<String> =
        text.lines().filter_map(|line| line.trim().strip_prefix("Serial Number: ")).map(str::to_lowercase).collect();
    serials.sort_unstable();
    serials
}

#[test]
fn the_unified_crl_contains_revocations_of_all_clusters() {
    let folder = tempfile::tempdir().unwrap();
    let mut pair = start_pair(1);
    let (root, tester, keys) = (pair.primary.root.clone(), pair.tester.clone(), pair.primary.keys.clone());
    let (primary, secondary) = (pair.primary.active(), pair.secondary.active());
    primary.put_ok("sys/mounts/pki", &root, &json!({"type": "pki"}));
    primary.put_ok("pki/root/generate/internal", &root, &json!({"common_name": "Root", "key_type": "ec"}));
    primary.put_ok("pki/roles/web", &root, &json!({"allow_any_name": true, "key_type": "ec", "ttl": "1h"}));
    wait_until("the configuration is replicated", TIMEOUT, || {
        secondary.get("pki/roles/web", &tester).is_some_and(|(status, _)| status == 200)
    });
    let revoke = |node: &Node, token: &str| {
        let issued = node.put_ok("pki/issue/web", token, &json!({"common_name": "a.example.com"}));
        let serial = issued["data"]["serial_number"].as_str().unwrap();
        node.put_ok("pki/revoke", token, &json!({"serial_number": serial}));
        serial.replace(':', "")
    };
    // Includes revocations from before the list was enabled.
    let mut expected = vec![revoke(secondary, &tester)];
    primary.put_ok("pki/config/crl", &root, &json!({"auto_rebuild": true, "unified_crl": true}));
    expected.push(revoke(primary, &root));
    expected.sort_unstable();
    for (node, token) in [(primary, &root), (secondary, &tester)] {
        wait_until("both lists are complete", TIMEOUT, || unified_crl(node, token, folder.path()) == expected);
    }

    pair.primary.nodes[0].kill();
    let secondary = pair.secondary.active();
    expected.push(revoke(secondary, &tester));
    expected.sort_unstable();
    assert_eq!(unified_crl(secondary, &tester, folder.path()), expected, "a cluster adds its own revocations immediately");
    pair.primary.restart(0, &keys);
    let primary = pair.primary.active();
    wait_until("the primary receives the revocation after its restart", TIMEOUT, || unified_crl(primary, &root, folder.path()) == expected);
    let listed = primary.call("LIST", "pki/certs/unified-revoked", &root, None).expect("a response").1;
    let id = |node: &Node| node.get("sys/health", "").expect("a response").1["cluster_id"].clone();
    let by = |id: Value| {
        listed["data"]["key_info"].as_object().unwrap().values().filter(|info| info["revoking_clusters"] == json!([id])).count()
    };
    assert_eq!((by(id(primary)), by(id(pair.secondary.active()))), (1, 2), "{listed}");
}

#[test]
fn a_cluster_revokes_certificates_of_another_cluster() {
    let pair = start_pair(1);
    let (root, tester) = (pair.primary.root.clone(), pair.tester.clone());
    let (primary, secondary) = (pair.primary.active(), pair.secondary.active());
    primary.put_ok("sys/mounts/pki", &root, &json!({"type": "pki"}));
    primary.put_ok("pki/root/generate/internal", &root, &json!({"common_name": "Root", "key_type": "ec"}));
    primary.put_ok("pki/roles/web", &root, &json!({"allow_any_name": true, "key_type": "ec", "ttl": "1h"}));
    primary.put_ok("pki/config/crl", &root, &json!({"cross_cluster_revocation": true}));
    wait_until("the configuration is replicated", TIMEOUT, || {
        secondary.get("pki/config/crl", &tester).is_some_and(|(_, response)| response["data"]["cross_cluster_revocation"] == true)
    });
    for (issuing, issuing_token, other, other_token) in [(primary, &root, secondary, &tester), (secondary, &tester, primary, &root)] {
        let issued = issuing.put_ok("pki/issue/web", issuing_token, &json!({"common_name": "a.example.com"}));
        let serial = issued["data"]["serial_number"].as_str().unwrap();
        let response = other.put_ok("pki/revoke", other_token, &json!({"serial_number": serial}));
        assert!(
            response["data"]["state"] == "pending" && response["warnings"][0].as_str().unwrap().contains("does not have"),
            "{response}"
        );
        wait_until("the issuing cluster revokes the certificate", TIMEOUT, || {
            let (_, certificate) = issuing.get(&format!("pki/cert/{serial}"), "").expect("a response");
            certificate["data"]["revocation_time"].as_u64().is_some_and(|time| time > 0)
        });
    }
}

#[test]
fn a_secondary_issues_and_revokes_certificates_without_its_primary() {
    let folder = tempfile::tempdir().unwrap();
    let mut pair = start_pair(1);
    let (root, tester) = (pair.primary.root.clone(), pair.tester.clone());
    let (primary, secondary) = (pair.primary.active(), pair.secondary.active());
    primary.put_ok("sys/mounts/pki", &root, &json!({"type": "pki"}));
    // Requested at the secondary, created by the primary.
    wait_until("the mount is replicated", TIMEOUT, || {
        secondary.get("pki/config/issuers", &tester).is_some_and(|(status, _)| status == 200)
    });
    secondary.put_ok("pki/root/generate/internal", &tester, &json!({"common_name": "Root", "key_type": "ec"}));
    secondary.put_ok("pki/roles/web", &tester, &json!({"allow_any_name": true, "key_type": "ec", "ttl": "1h", "generate_lease": true}));
    let request = json!({"common_name": "a.example.com"});
    let issued = primary.put_ok("pki/issue/web", &root, &request);
    assert_eq!(ocsp(primary, folder.path(), &issued), "leaf.pem: good");

    pair.primary.nodes[0].kill();
    let secondary = pair.secondary.active();
    let alone = secondary.put_ok("pki/issue/web", &tester, &request);
    assert_eq!(alone["data"]["issuing_ca"], issued["data"]["issuing_ca"]);
    assert_eq!(ocsp(secondary, folder.path(), &alone), "leaf.pem: good");
    secondary.put_ok("sys/leases/revoke", &tester, &json!({"lease_id": alone["lease_id"]}));
    assert_eq!(ocsp(secondary, folder.path(), &alone), "leaf.pem: revoked");
    let (status, _) = secondary.get(&format!("pki/cert/{}", issued["data"]["serial_number"].as_str().unwrap()), "").expect("a response");
    assert_eq!(status, 404, "each cluster stores only its own certificates");
    let (status, response) = secondary.put("pki/roles/new", &tester, &json!({})).expect("a response");
    assert_eq!(status, 503, "only the primary writes roles: {response}");
}

/// Returns the number of a published CRL, the number of its base CRL if it is a delta CRL, and its serial numbers, as reported by OpenSSL.
fn published(node: &Node, folder: &std::path::Path, path: &str) -> (String, Option<String>, Vec<String>) {
    std::fs::write(folder.join("list.pem"), node.text(path, &[])).unwrap();
    let output = Command::new("openssl").args(["crl", "-in", "list.pem", "-noout", "-text"]).current_dir(folder).output();
    let text = String::from_utf8(output.expect("this test needs the program `openssl`").stdout).unwrap();
    let after = |name: &str| {
        let mut lines = text.lines().skip_while(|line| !line.contains(name));
        lines.next().and_then(|_| lines.next()).map(|line| line.trim().to_owned())
    };
    let serials = text.lines().filter_map(|line| line.trim().strip_prefix("Serial Number: ")).map(str::to_lowercase).collect();
    (after("X509v3 CRL Number").unwrap_or_default(), after("X509v3 Delta CRL Indicator"), serials)
}

#[test]
fn delta_lists_continue_after_a_failover() {
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(folder.path(), "deltas", 3);
    let root = cluster.root.clone();
    let node = cluster.active();
    node.put_ok("sys/mounts/pki", &root, &json!({"type": "pki"}));
    node.put_ok("pki/root/generate/internal", &root, &json!({"common_name": "Root", "key_type": "ec"}));
    node.put_ok("pki/roles/web", &root, &json!({"allow_any_name": true, "key_type": "ec", "ttl": "1h"}));
    node.put_ok("pki/config/crl", &root, &json!({"auto_rebuild": true, "enable_delta": true}));
    let revoke = |node: &Node| {
        let issued = node.put_ok("pki/issue/web", &root, &json!({"common_name": "a.example.com"}));
        node.put_ok("pki/revoke", &root, &json!({"serial_number": issued["data"]["serial_number"]}));
        issued["data"]["serial_number"].as_str().unwrap().replace(':', "")
    };
    let before = revoke(node);
    assert_eq!(node.get("pki/crl/rotate", &root).unwrap().0, 200);
    let complete = published(node, folder.path(), "pki/crl/pem");
    assert_eq!(complete.2, [before.as_str()]);
    let mut since = vec![revoke(node)];

    let lost = cluster.active_index();
    cluster.nodes[lost].kill();
    let node = cluster.active();
    since.push(revoke(node));
    assert_eq!(published(node, folder.path(), "pki/crl/pem"), complete, "the complete list is not published again");
    let (number, base, serials) = published(node, folder.path(), "pki/crl/delta/pem");
    assert_eq!(base.as_deref(), Some(complete.0.as_str()));
    assert!(since.iter().all(|serial| serials.contains(serial)), "{since:?} {serials:?}");
    assert_ne!(number, complete.0);
}
