//! Engines, auth methods and settings after a move: the API returns what OpenBao returned, and keys and passwords work.

use std::time::Duration;

use serde_json::{Value, json};

use crate::support::migrate::{check_equal, data, json_of, keys_file, sample};
use coffer_testkit::cluster::Node;
use coffer_testkit::{free_ports, wait_until};

/// Fields that differ, by path.
const OTHER_FIELDS: &[(&str, &[&str])] = &[
    // 0 stands for the default.
    ("auth/cert/config", &["ocsp_cache_size"]),
    ("auth/jwt/config", &["status"]),
    // Coffer stores seconds.
    ("database/static-creds/app", &["last_vault_rotation", "ttl"]),
    ("database/static-roles/app", &["last_vault_rotation"]),
    // Settings of OpenBao that have their default value.
    ("identity/oidc/client/app", &["authorization_code"]),
    ("identity/oidc/client/spa", &["authorization_code"]),
    ("pki/config/auto-tidy", &["page_size", "pause_duration", "revoked_safety_buffer"]),
    ("pki/roles/web", &["not_before_bound"]),
    ("ssh/config/ca", &["issuer_id"]),
    ("ssh/roles/user", &["issuer_ref"]),
    // OpenBao returns the headers that Coffer always allows, too.
    ("sys/config/cors", &["allowed_headers"]),
];

#[test]
fn engines_and_settings_are_carried() {
    let folder = tempfile::tempdir().unwrap();
    let mut node = Node::new(folder.path(), "new", "new-0", free_ports(), &[]);
    node.start();
    let keys = keys_file(folder.path(), "engines");
    let (code, output) = node.coffer(&["operator", "migrate", &keys, &sample("engines.snap")], &[]);
    assert!(code == 0 && !output.contains("Needs a decision"), "{output}");
    wait_until("the node is active", Duration::from_secs(30), || node.health() == 200);

    let (mut seen, root) = (json_of("engines.seen.json"), json_of("engines.keys.json")["root_token"].as_str().unwrap().to_owned());
    let (code, output) = node.coffer(&["operator", "migrate", &keys, &sample("engines.snap")], &[("VAULT_TOKEN", &root)]);
    assert!(code == 0 && output.contains("Nothing has changed since the last run."), "{output}");
    for (path, fields) in OTHER_FIELDS {
        let expected = seen[path].as_object_mut().unwrap();
        fields.iter().for_each(|field| assert!(expected.remove(*field).is_some(), "{path} {field}"));
    }
    for (path, expected) in seen.as_object().unwrap().iter().filter(|(path, _)| path.contains('/')) {
        check_equal(expected, &data(&node, path, &root), path);
    }
    check_secrets_engines(&node, &seen, &root);
    let expected = seen["lease"]["lookup"].as_object_mut().unwrap();
    expected.remove("ttl");
    let lease = node.put_ok("sys/leases/lookup", &root, &json!({ "lease_id": expected["id"] }));
    check_equal(&seen["lease"]["lookup"], &lease["data"], "lease");
    check_second_factor(&node, &seen, &root);
    let introspected = node.put_ok("identity/oidc/introspect", &root, &json!({ "token": seen["oidc"]["token"] }));
    assert_eq!(introspected["active"], true, "{introspected}");
    let hash = node.put_ok("sys/audit-hash/declared", &root, &json!({ "input": "carried over" }));
    assert_eq!(hash["data"]["hash"], seen["audit hash"]);
}

#[track_caller]
fn check_secrets_engines(node: &Node, seen: &Value, root: &str) {
    let issued = node.put_ok("pki/issue/web", root, &json!({ "common_name": "a.example.com" }));
    assert_eq!(issued["data"]["issuing_ca"].as_str().map(str::trim), seen["pki/issuer/root"]["certificate"].as_str().map(str::trim));
    let (status, listed) = node.get("pki/eab?list=true", root).unwrap();
    assert_eq!(status, 200);
    for key in seen["eab"].as_array().unwrap() {
        let info = &listed["data"]["key_info"][key["id"].as_str().unwrap()];
        assert_eq!(info["acme_directory"], key["acme_directory"]);
    }
    let public = &seen["ssh/config/ca"]["public_key"];
    let signed = node.put_ok("ssh/sign/user", root, &json!({ "public_key": public, "valid_principals": "ops" }));
    assert!(signed["data"]["signed_key"].as_str().unwrap().starts_with("ssh-ed25519-cert-v01@openssh.com "));

    // The same key, created here, has the same codes. Both requests must be in one period.
    let settings = json!({ "key": "GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ", "digits": 8, "algorithm": "SHA256", "period": 60, "skew": 0 });
    node.put_ok("totp/keys/same", root, &settings);
    let code = |name: &str| data(node, &format!("totp/code/{name}"), root);
    wait_until("both codes are of one period", Duration::from_secs(5), || {
        let (carried, created) = (code("given"), code("same"));
        carried["expire_time"] == created["expire_time"] && carried["code"] == created["code"]
    });
}

#[track_caller]
fn check_second_factor(node: &Node, seen: &Value, root: &str) {
    let login = node.put_ok("auth/userpass/login/carol", "", &json!({ "password": "sample-carol" }));
    let requirement = &login["auth"]["mfa_requirement"];
    assert!(login["auth"]["client_token"].as_str().is_none_or(str::is_empty), "the second factor is missing: {login}");
    // An authenticator app.
    node.put_ok("totp/keys/app", root, &json!({ "url": seen["mfa"]["url"] }));
    let passcode = data(node, "totp/code/app", root)["code"].clone();
    let method = seen["mfa"]["method"].as_str().unwrap();
    let validated = node.put_ok(
        "sys/mfa/validate",
        "",
        &json!({ "mfa_request_id": requirement["mfa_request_id"], "mfa_payload": { method: [passcode] } }),
    );
    assert_eq!(validated["auth"]["entity_id"], seen["mfa"]["entity"]);
}
