//! Managed keys in SoftHSM. OpenSSL and OpenSSH verify the signatures.

use std::fs;

use serde_json::{Value, json};

use crate::support::hsm::{LIBRARY, SoftHsm};
use crate::support::managed_keys::{check_authority, shell};
use crate::support::move_out::Api;
use crate::support::pair::start_pair_with;
use crate::support::plugins::check_error;
use coffer_testkit::cluster::performance::wait_for_role;
use coffer_testkit::cluster::{Cluster, Node};

const KEYS: &str = "sys/managed-keys/pkcs11";

fn attach(hsm: &SoftHsm, node: &mut Node) {
    node.env.push(("SOFTHSM2_CONF", hsm.folder.path().join("softhsm2.conf").display().to_string()));
    node.configure(
        "storage \"raft\" {",
        &format!("kms_library \"pkcs11\" {{\nname = \"hsm\"\nlibrary = \"{LIBRARY}\"\n}}\nstorage \"raft\" {{"),
    );
}

fn entry(name: &str, mechanism: &str, size: &str) -> Value {
    let size_field = if size.starts_with('P') { "curve" } else { "key_bits" };
    json!({
        "library": "hsm", "token_label": "coffer", "pin": "1234", "key_label": name, "mechanism": mechanism, size_field: size,
        "allow_generate_key": true, "any_mount": true, "usages": "sign,verify,encrypt,decrypt",
    })
}

#[test]
fn engines_use_keys_on_the_token_of_the_seal() {
    let hsm = SoftHsm::new();
    let folder = hsm.folder.path();
    let cluster = Cluster::start_with(folder, "managed", 1, |node| {
        hsm.configure(node, "");
        attach(&hsm, node);
    });
    let api = Api::of(&cluster);
    api.fill("sys/mounts/transit {\"type\":\"transit\"}\n sys/mounts/ssh {\"type\":\"ssh\"}");
    api.put("ssh/roles/any", json!({ "key_type": "ca", "allow_user_certificates": true, "allowed_users": "*" }));
    let transit = |path: &str, body| api.put(&format!("transit/{path}"), body)["data"].take();
    for (name, mechanism, size) in
        [("rsa", "0x0001", "2048"), ("pss", "0x000D", "2048"), ("p256", "0x1041", "P256"), ("p384", "0x1041", "P384")]
    {
        api.put(&format!("{KEYS}/{name}"), entry(name, mechanism, size));
        // A second key with the label would fail all later calls.
        std::thread::scope(|scope| (0..10).for_each(|_| drop(scope.spawn(|| api.fill(&format!("{KEYS}/{name}/test/sign"))))));
        check_authority(api, folder, name);
        transit(
            if name == "rsa" { "keys/signer" } else { "keys/signer/rotate" },
            json!({ "type": "managed_key", "managed_key_name": name }),
        );
        for form in ["asn1", "jws"] {
            let signature = transit("sign/signer", json!({ "input": "aGk=", "marshaling_algorithm": form }))["signature"].take();
            let is_valid = |input| {
                transit("verify/signer", json!({ "input": input, "signature": signature, "marshaling_algorithm": form }))["valid"].take()
            };
            assert_eq!(["aGk=", "aG8="].map(is_valid), [true, false], "{name}");
        }
        if name != "pss" {
            api.put("ssh/config/ca", json!({ "managed_key_name": name }));
            let issued = api.put("ssh/issue/any", json!({ "key_type": "ed25519", "valid_principals": "ann" }));
            fs::write(folder.join("cert.pub"), issued["data"]["signed_key"].as_str().unwrap()).unwrap();
            assert!(shell(folder, "ssh-keygen -L -f cert.pub").contains("Signing CA"), "{name}");
            api.call("DELETE", "ssh/config/ca", "");
        }
    }
    for (name, mechanism, size) in [("aes", "0x1087", "256"), ("oaep", "0x0009", "2048")] {
        api.put(&format!("{KEYS}/{name}"), entry(name, mechanism, size));
        transit(&format!("keys/{name}"), json!({ "type": "managed_key", "managed_key_name": name }));
        let rewrapped = transit(&format!("rewrap/{name}"), transit(&format!("encrypt/{name}"), json!({ "plaintext": "aGk=" })));
        assert_eq!(transit(&format!("decrypt/{name}"), rewrapped)["plaintext"], "aGk=");
        check_error(
            api,
            &format!("PUT transit/decrypt/{name}"),
            json!({ "ciphertext": format!("vault:v1:{}", "A".repeat(64)) }),
            400,
            "cannot decrypt",
        );
    }
    let zeroed_iv = json!({ "module_generates_iv": true });
    check_error(api, &format!("PUT {KEYS}/oaep"), zeroed_iv.clone(), 400, "applies only to");
    api.put(&format!("{KEYS}/aes"), zeroed_iv);
    check_error(api, "PUT transit/encrypt/aes", json!({ "plaintext": "aGk=" }), 503, "has not generated an IV");
    api.put(&format!("{KEYS}/aes"), json!({ "module_generates_iv": false }));
    assert_eq!(api.get(&format!("{KEYS}/aes"))["pin"], "redacted");
    api.fill(&format!("sys/namespaces/team\n {KEYS}/p384 {{\"any_mount\":false}}\n {KEYS}/aes {{\"usages\":\"decrypt\"}}"));
    for (request, body, text) in [
        ("PUT transit/sign/signer", json!({}), "allowed_managed_keys"),
        ("PUT transit/sign/signer", json!({ "key_version": 1, "signature_algorithm": "pss" }), "cannot sign with PSS"),
        ("PUT transit/encrypt/aes", json!({ "plaintext": "aGk=" }), "include encrypt"),
        ("PUT transit/keys/aes/config", json!({ "exportable": true }), "do not support"),
        ("PUT rsa/root/generate/internal", json!({ "common_name": "a", "managed_key_name": "rsa" }), "need the type kms"),
        ("PUT sys/managed-keys/pkcs11/aes", json!({ "key_label": "other" }), "used by transit/"),
        ("DELETE sys/managed-keys/pkcs11/rsa", json!({}), "rsa/, transit/"),
        ("PUT sys/managed-keys/awskms/rsa", json!({}), "exists with the type pkcs11"),
        ("PUT team/sys/managed-keys/pkcs11/rsa", entry("rsa", "0x0001", "2048"), "not a kms_library"),
        ("PUT team/sys/managed-keys/awskms/a", json!({ "kms_key": "k", "key_type": "RSA" }), "cloud_identity_namespaces"),
    ] {
        check_error(api, request, body, 400, text);
    }
}

#[test]
fn an_outage_or_a_wrong_pin_fails_only_signatures() {
    let hsm = SoftHsm::new();
    let mut cluster = Cluster::start_with(hsm.folder.path(), "outage", 1, |node| attach(&hsm, node));
    let (root, keys) = (cluster.root.clone(), cluster.keys.clone());
    let api = Api { port: cluster.nodes[0].port, token: &root };
    let mut restart = || {
        cluster.nodes[0].kill();
        cluster.restart(0, &keys);
        cluster.active();
    };
    api.put(&format!("{KEYS}/ca"), entry("ca", "0x1041", "P256"));
    check_authority(api, hsm.folder.path(), "ca");
    let (leaf, unplugged) = (json!({ "common_name": "leaf" }), hsm.folder.path().join("unplugged"));
    let serial = api.put("ca/issue/any", leaf.clone())["data"]["serial_number"].take();
    fs::rename(&hsm.token, &unplugged).unwrap();
    restart();
    check_error(api, "PUT ca/issue/any", leaf.clone(), 503, "no token");
    assert!(api.put("ca/revoke", json!({ "serial_number": serial }))["warnings"].to_string().contains("unavailable"));
    assert_eq!(api.status("ca/crl/pem"), 503);
    fs::rename(&unplugged, &hsm.token).unwrap();
    fs::write(hsm.folder.path().join("crl.pem"), api.text("GET", "ca/crl/pem", "").unwrap().1).unwrap();
    assert_eq!(shell(hsm.folder.path(), "openssl crl -text -in crl.pem").matches("Serial Number").count(), 2);

    api.put(&format!("{KEYS}/ca"), json!({ "pin": "wrong-pin" }));
    check_error(api, "PUT ca/issue/any", leaf.clone(), 400, "PinIncorrect");
    let last_login = || fs::metadata(hsm.token.join("token.object")).unwrap().modified().unwrap();
    let rejected_login = last_login();
    restart();
    check_error(api, "PUT ca/issue/any", leaf.clone(), 400, "PinIncorrect");
    assert_eq!(last_login(), rejected_login);
    check_error(api, &format!("PUT {KEYS}/ca/test/sign"), json!({}), 400, "PinIncorrect");
    assert!(last_login() > rejected_login);
    api.put(&format!("{KEYS}/ca"), json!({ "pin": "1234" }));
    api.put("ca/issue/any", leaf);
}

#[test]
fn a_secondary_with_another_key_under_the_label_issues_nothing() {
    let (first, second) = (SoftHsm::new(), SoftHsm::new());
    let import = "SOFTHSM2_CONF=softhsm2.conf softhsm2-util --import key.pem --token coffer --label ca --id 01 --pin 1234";
    shell(second.folder.path(), &format!("openssl genpkey -algorithm RSA -out key.pem && {import}"));
    let pair = start_pair_with(1, |node| attach(if node.name.starts_with("primary") { &first } else { &second }, node));
    let (primary, secondary) = (Api::of(&pair.primary), Api { port: pair.secondary.nodes[0].port, token: &pair.tester });
    secondary.put(&format!("{KEYS}/ca"), entry("ca", "0x0001", "2048"));
    check_authority(primary, first.folder.path(), "ca");
    // Returns once all earlier writes are replicated.
    secondary.put("secret/data/sync", json!({ "data": {} }));
    check_error(secondary, "PUT ca/issue/any", json!({ "common_name": "leaf" }), 503, "has the key with fingerprint");
    let dry_run = secondary.put("sys/replication/performance/secondary/promote", json!({ "dry_run": true, "force": true }));
    assert!(dry_run["warnings"].to_string().contains("fingerprint"), "{dry_run}");
}

#[test]
fn a_secondary_with_a_copy_of_the_key_signs_without_its_primary_and_after_its_promotion() {
    let (first, second) = (SoftHsm::new(), SoftHsm::new());
    let key = first.folder.path().join("key.pem").display().to_string();
    shell(first.folder.path(), "openssl genpkey -algorithm RSA -out key.pem");
    for hsm in [&first, &second] {
        shell(
            hsm.folder.path(),
            &format!("SOFTHSM2_CONF=softhsm2.conf softhsm2-util --import {key} --token coffer --label ca --id 01 --pin 1234"),
        );
    }
    let mut pair = start_pair_with(1, |node| attach(if node.name.starts_with("primary") { &first } else { &second }, node));
    let secondary = Api { port: pair.secondary.nodes[0].port, token: &pair.tester };
    secondary.put(&format!("{KEYS}/ca"), entry("ca", "0x0001", "2048"));
    check_authority(Api::of(&pair.primary), first.folder.path(), "ca");
    secondary.put("secret/data/sync", json!({ "data": {} }));
    pair.primary.nodes[0].kill();
    let check_issuing = || {
        let leaf = secondary.put("ca/issue/any", json!({ "common_name": "leaf" }));
        fs::write(first.folder.path().join("leaf.pem"), leaf["data"]["certificate"].as_str().unwrap()).unwrap();
        assert_eq!(shell(first.folder.path(), "openssl verify -CAfile ca.pem leaf.pem"), "leaf.pem: OK\n");
    };
    check_issuing();
    secondary.fill("sys/replication/performance/secondary/promote");
    wait_for_role(&pair.secondary.nodes[0], "primary");
    check_issuing();
}

#[test]
fn the_keys_of_a_token_share_one_login_and_one_rejection() {
    let hsm = SoftHsm::new();
    let folder = hsm.folder.path();
    let import = format!("SOFTHSM2_CONF=softhsm2.conf pkcs11-tool --module {LIBRARY} --pin 1234 --id 01 --write-object");
    shell(
        folder,
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=a -keyout key.pem -outform DER -out a.der",
    );
    let output = shell(folder, &format!("{import} key.pem --type privkey --label imported && {import} a.der --type cert"));
    assert!(output.contains("Created certificate"), "{output}");
    let cluster = Cluster::start_with(folder, "pool", 1, |node| attach(&hsm, node));
    let api = Api::of(&cluster);
    let last_login = || fs::metadata(hsm.token.join("token.object")).unwrap().modified().unwrap();
    let names = ["a", "b", "c"];
    for name in names {
        api.put(&format!("{KEYS}/{name}"), entry("imported", "0x1041", "P256"));
    }
    check_error(api, &format!("PUT {KEYS}/a"), json!({ "pin": "1234\n" }), 400, "line break");
    for (pin, is_valid) in [("1234", true), ("wrong-pin", false), ("1234", true)] {
        let before = last_login();
        let logins = names.map(|name| {
            api.put(&format!("{KEYS}/{name}"), json!({ "pin": pin }));
            let (status, body) = api.text("PUT", &format!("{KEYS}/{name}/test/sign"), "").unwrap();
            assert_eq!(status < 300, is_valid, "{body}");
            last_login()
        });
        assert!(logins[0] > before && logins == [logins[0]; 3], "{pin}: {logins:?}");
    }
}
