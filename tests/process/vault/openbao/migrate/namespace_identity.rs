//! Second factors and OpenID providers in the namespaces of a real OpenBao server.
//!
//! Skipped without the program `bao`.

use std::time::Duration;

use serde_json::{Value, json};

use crate::support::migrate::{check_equal, data};
use crate::support::openbao::{program, start};
use coffer_testkit::cluster::Node;
use coffer_testkit::{free_ports, wait_until};

#[test]
fn second_factors_and_signing_keys_of_namespaces_are_carried() {
    let program = program();
    let folder = tempfile::tempdir().unwrap();
    let (old, keys, root) = start(folder.path(), program);
    let put = |path: &str, body: Value| old.put_ok(path, &root, &body);
    put("sys/namespaces/team", json!({}));
    put("team/sys/namespaces/dev", json!({}));
    put("team/dev/sys/auth/userpass", json!({ "type": "userpass" }));
    put("team/dev/sys/policies/acl/p", json!({ "policy": "path \"identity/oidc/token/*\" { capabilities = [\"read\"] }" }));
    put("team/dev/auth/userpass/users/ann", json!({ "password": "p", "token_policies": "p" }));
    let log_in = |server: &Node| server.put_ok("team/dev/auth/userpass/login/ann", "", &json!({ "password": "p" }))["auth"].clone();
    let ann = log_in(&old);

    put("team/dev/identity/oidc/config", json!({ "issuer": "https://vault.example.com" }));
    put("team/dev/identity/oidc/key/k", json!({ "algorithm": "ES256", "allowed_client_ids": "*" }));
    put("team/dev/identity/oidc/role/r", json!({ "key": "k" }));
    put("team/dev/identity/oidc/client/app", json!({ "key": "k", "assignments": "allow_all" }));
    put("team/dev/identity/oidc/provider/main", json!({ "issuer": "https://vault.example.com", "allowed_client_ids": "*" }));
    let signed = data(&old, "team/dev/identity/oidc/token/r", ann["client_token"].as_str().unwrap())["token"].clone();

    // No login uses Duo, Okta or PingID, so neither server connects to them.
    let ping =
        "use_base64_key=a2V5\nuse_signature=true\ntoken=t\nidp_url=https://ping.invalid\norg_alias=o\nadmin_url=a\nauthenticator_url=b";
    let methods = [
        ("totp", json!({ "issuer": "Team", "period": "1h" })),
        (
            "duo",
            json!({ "api_hostname": "duo.invalid", "integration_key": "i", "secret_key": "s", "push_info": "a=b", "use_passcode": true }),
        ),
        (
            "okta",
            json!({ "org_name": "acme", "base_url": "okta.invalid", "api_token": "t", "username_format": "{{identity.entity.name}}@a" }),
        ),
        ("pingid", json!({ "settings_file_base64": coffer_sdk::base64::encode(ping.as_bytes()) })),
    ]
    .map(|(kind, settings)| {
        (kind, put(&format!("team/identity/mfa/method/{kind}"), settings)["data"]["method_id"].as_str().unwrap().to_owned())
    });
    let totp = methods[0].1.as_str();
    let key = put("team/dev/identity/mfa/method/totp/admin-generate", json!({ "method_id": totp, "entity_id": ann["entity_id"] }));
    let ids = methods.each_ref().map(|(_, id)| id);
    put("team/dev/identity/mfa/login-enforcement/all", json!({ "mfa_method_ids": ids, "auth_method_types": "userpass" }));

    let (backup, keys_file) = (folder.path().join("vault.snap").display().to_string(), folder.path().join("keys.txt"));
    std::fs::write(&keys_file, keys.join("\n")).unwrap();
    let env = [("VAULT_TOKEN", root.as_str())];
    assert_eq!(old.coffer(&["operator", "raft", "snapshot", "save", &backup], &env).0, 0);
    let mut new = Node::new(folder.path(), "new", "new-0", free_ports(), &[]);
    new.start();
    let (code, output) = new.coffer(&["operator", "migrate", &format!("-keys-file={}", keys_file.display()), &backup], &env);
    assert!(code == 0 && output.contains("4 MFA methods"), "{output}");
    wait_until("the new cluster is active", Duration::from_secs(60), || new.health() == 200);
    let (code, output) = new.coffer(&["operator", "migrate", "-verify", &format!("-source=http://127.0.0.1:{}", old.port)], &env);
    assert_eq!(code, 0, "{output}");

    let paths = methods.iter().map(|(kind, id)| format!("team/dev/identity/mfa/method/{kind}/{id}"));
    for path in paths.chain(["team/dev/identity/oidc/provider/main".to_owned()]) {
        check_equal(&data(&old, &path, &root), &data(&new, &path, &root), &path);
    }
    assert_eq!(new.put_ok("team/dev/identity/oidc/introspect", &root, &json!({ "token": signed }))["active"], true);
    let requirement = log_in(&new)["mfa_requirement"].clone();
    assert_eq!(requirement["mfa_constraints"]["all"]["any"].as_array().unwrap().len(), 4);
    new.put_ok("sys/mounts/totp", &root, &json!({ "type": "totp" }));
    new.put_ok("totp/keys/app", &root, &json!({ "url": key["data"]["url"] }));
    let payload = json!({ totp: [data(&new, "totp/code/app", &root)["code"]] });
    let validated =
        new.put_ok("team/dev/sys/mfa/validate", "", &json!({ "mfa_request_id": requirement["mfa_request_id"], "mfa_payload": payload }));
    assert_eq!(validated["auth"]["entity_id"], ann["entity_id"]);
}
