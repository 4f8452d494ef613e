//! Auto-unseal with a hardware security module.

use std::fs;
use std::time::Duration;

use serde_json::json;

use crate::support::hsm::SoftHsm;
use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::{free_ports, wait_until};

const TIMEOUT: Duration = Duration::from_secs(60);

fn wait_for_warning(node: &Node, part: &str) {
    wait_until(part, TIMEOUT, || node.get("sys/seal-status", "").unwrap().1["warnings"].to_string().contains(part));
}

#[test]
fn a_cluster_unseals_itself_with_a_key_in_an_hsm() {
    let hsm = SoftHsm::new();
    let mut cluster = Cluster::start_with(hsm.folder.path(), "hsm", 1, |node| hsm.configure(node, ""));
    let node = &mut cluster.nodes[0];
    assert_eq!(node.get("sys/seal-status", "").unwrap().1["type"], "pkcs11");

    // The token appears after the node has started.
    hsm.kill(node);
    let unplugged = hsm.folder.path().join("unplugged");
    fs::rename(&hsm.token, &unplugged).unwrap();
    node.start();
    wait_for_warning(node, "the module has no token");
    fs::rename(&unplugged, &hsm.token).unwrap();
    wait_until("the node unseals itself", TIMEOUT, || node.health() == 200);

    // The module rejects the PIN, and receives no second login.
    hsm.kill(node);
    node.configure("pin = \"1234\"", "pin = \"wrong-pin\"");
    let last_login = || fs::metadata(&hsm.login_file.0).unwrap().modified().unwrap();
    let before_start = last_login();
    node.start();
    wait_for_warning(node, "PinIncorrect");
    let log = || fs::read_to_string(node.log_path()).unwrap();
    let (rejected_login, failures) = (last_login(), log().matches("PinIncorrect").count());
    assert!(rejected_login > before_start, "the module records failed logins");
    wait_until("the node has retried", TIMEOUT, || log().matches("PinIncorrect").count() >= failures + 2);
    assert_eq!(last_login(), rejected_login);
    assert!(log().contains("correct the PIN and restart") && !log().contains("wrong-pin"));

    hsm.kill(node);
    node.configure("wrong-pin", "1234");
    node.start();
    wait_until("the node unseals itself", TIMEOUT, || node.health() == 200);
}

/// SoftHSM uses the IV that it receives.
#[test]
fn a_key_is_never_stored_with_a_zeroed_iv() {
    let hsm = SoftHsm::new();
    let mut node = Node::new(hsm.folder.path(), "hsm", "hsm-0", free_ports(), &[]);
    hsm.configure(&mut node, "module_generates_iv = \"true\"");
    node.start();
    let (status, response) = node.put("sys/init", "", &json!({"recovery_shares": 1, "recovery_threshold": 1})).unwrap();
    assert!(status >= 400 && response.to_string().contains("the module has not generated an IV"), "{status} {response}");
    assert_eq!(node.get("sys/init", "").unwrap().1["initialized"], false);
}

#[test]
fn a_module_without_gcm_uses_cbc_with_an_hmac() {
    let hsm = SoftHsm::new();
    let cbc = "mechanism = \"CKM_AES_CBC_PAD\"\nhmac_key_label = \"mac\"";
    let mut cluster = Cluster::start_with(hsm.folder.path(), "hsm", 1, |node| hsm.configure(node, cbc));
    let node = &mut cluster.nodes[0];
    // The stored ciphertext names its mechanism, so the configuration may have another one.
    hsm.kill(node);
    node.configure(cbc, "");
    node.start();
    wait_until("the node unseals itself", TIMEOUT, || node.health() == 200);
    let is_changed = || fs::read_to_string(node.log_path()).unwrap().contains("the seal of the cluster has changed");
    wait_until("the node encrypts its key with AES-GCM", TIMEOUT, is_changed);
}
