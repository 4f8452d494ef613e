//! Certificates and revocations that outlive their site, as OpenSSL reads them.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::json;

use crate::support::portable::{enable, promote, snapshot, start_pair, text};
use crate::support::roles::TIMEOUT;
use crate::support::sync_replication::{CONFIG, check, put_eventually};
use coffer_testkit::cluster::performance::wait_until_equal;
use coffer_testkit::cluster::{Cluster, Set};
use coffer_testkit::{require_programs, wait_until};

fn set_up(site: &Cluster) {
    let (node, token) = (site.active(), &site.token);
    node.put_ok("sys/mounts/pki", token, &json!({"type": "pki"}));
    node.put_ok("pki/root/generate/internal", token, &json!({"common_name": "root", "key_type": "ec"}));
    node.put_ok("pki/roles/web", token, &json!({"allow_any_name": true, "key_type": "ec", "ttl": "1h"}));
}

fn issue(site: &Cluster) -> String {
    text(&site.active().put_ok("pki/issue/web", &site.token, &json!({"common_name": "web"}))["data"]["serial_number"])
}

fn revoke(site: &Cluster, serial: &str) -> String {
    site.active().put_ok("pki/revoke", &site.token, &json!({ "serial_number": serial })).to_string()
}

/// Reports whether both the CRL and the OCSP responder of `site` have the revocation, the CRL exactly once.
fn is_revoked(folder: &Path, site: &Cluster, serial: &str) -> bool {
    let [openssl] = require_programs("openssl", ["openssl"]);
    let run = |args: &[&str]| String::from_utf8(Command::new(&openssl).args(args).current_dir(folder).output().unwrap().stdout).unwrap();
    let node = site.active();
    fs::write(folder.join("crl.pem"), node.text("pki/crl/pem", &[])).unwrap();
    fs::write(folder.join("ca.pem"), node.text("pki/ca/pem", &[])).unwrap();
    let digits = serial.replace(':', "").to_uppercase();
    let url = format!("http://{}/v1/pki/ocsp", node.address);
    let status = run(&["ocsp", "-issuer", "ca.pem", "-CAfile", "ca.pem", "-serial", &format!("0x{digits}"), "-url", &url]);
    run(&["crl", "-in", "crl.pem", "-noout", "-text"]).matches(&digits).count() == 1 && status.contains(": revoked")
}

#[test]
fn revocations_survive_a_restore_and_the_loss_of_their_site_whose_certificates_can_be_revoked() {
    let folder = tempfile::tempdir().unwrap();
    let [mut first, second] = start_pair(folder.path());
    set_up(&second);
    let (revoked, valid) = (issue(&first), issue(&first));
    let file = folder.path().join("before.snap");
    snapshot(&first, "save", &file);
    assert!(!is_revoked(folder.path(), &second, &revoked));
    revoke(&first, &revoked);
    assert!(is_revoked(folder.path(), &first, &revoked));
    snapshot(&first, "restore", &file);
    wait_until_equal(first.active(), second.active());

    first.nodes[0].kill();
    promote(&second);
    assert!(is_revoked(folder.path(), &second, &revoked));
    check(second.active().call("LIST", "pki/certs", &second.token, None), 200, &valid);
    revoke(&second, &valid);
    assert!(is_revoked(folder.path(), &second, &valid));
}

#[test]
fn revocations_from_before_the_setting_and_of_a_site_that_was_cut_off_reach_the_others() {
    let folder = tempfile::tempdir().unwrap();
    let sites: [Cluster; 2] = Set::new(folder.path()).secondary("second").start();
    set_up(&sites[1]);
    let earlier = issue(&sites[1]);
    revoke(&sites[1], &earlier);
    enable(&sites);
    let [mut first, second] = sites;
    wait_until("the primary has the earlier revocation", TIMEOUT, || is_revoked(folder.path(), &first, &earlier));

    first.nodes[0].kill();
    let later = issue(&second);
    assert!(revoke(&second, &later).contains("Only this site has the revocation"));
    first.restart(0, &first.keys.clone());
    wait_until("the primary has the later revocation", TIMEOUT, || is_revoked(folder.path(), &first, &later));
}

#[test]
fn a_portable_certificate_is_revoked_everywhere_after_the_setting_is_turned_off() {
    let folder = tempfile::tempdir().unwrap();
    let sites: [Cluster; 3] = Set::new(folder.path()).secondary("second").secondary("third").start();
    enable(&sites);
    set_up(&sites[1]);
    let serial = issue(&sites[1]);
    put_eventually(sites[2].active(), &sites[2].token, CONFIG, &json!({"portable": false}));

    revoke(&sites[2], &serial);
    for site in &sites {
        wait_until("the site has the revocation", TIMEOUT, || is_revoked(folder.path(), site, &serial));
    }
}
