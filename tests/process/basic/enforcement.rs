//! Restrictions in requests are enforced or refused. The expected results are those of Vault 2.0.1, or stricter.

use std::io::Write;
use std::process::{Command, Stdio};

use serde_json::{Value, json};
use tempfile::TempDir;

use coffer_testkit::cluster::Server;

struct Dev {
    server: Server,
    home: TempDir,
}

impl Dev {
    fn start() -> Self {
        let home = tempfile::tempdir().unwrap();
        let server = Server::dev(home.path());
        Self { server, home }
    }

    fn status(&self, token: &str, method: &str, path: &str, body: Value) -> u16 {
        self.server.json(method, &format!("/v1/{path}"), token, &body).status
    }

    #[track_caller]
    fn ok(&self, method: &str, path: &str, body: Value) -> Value {
        let response = self.server.json(method, &format!("/v1/{path}"), "root", &body);
        assert!(response.status < 300, "{path}: {}", response.text);
        response.json
    }

    #[track_caller]
    fn write(&self, path: &str, body: Value) -> Value {
        self.ok("POST", path, body)["data"].take()
    }

    #[track_caller]
    fn read(&self, path: &str) -> Value {
        self.ok("GET", path, json!({}))["data"].take()
    }

    #[track_caller]
    fn refuses(&self, path: &str, body: Value, part: &str) {
        let response = self.server.json("POST", &format!("/v1/{path}"), "root", &body);
        assert!(response.status == 400 && response.text.contains(part), "{path}: {} {}", response.status, response.text);
    }

    /// Returns a token of `namespace` with this policy.
    fn token(&self, namespace: &str, policy: &str) -> String {
        self.write(&format!("{namespace}sys/policies/acl/p"), json!({ "policy": policy }));
        text(&self.ok("POST", &format!("{namespace}auth/token/create"), json!({ "policies": ["p"] }))["auth"]["client_token"])
    }
}

fn text(value: &Value) -> String {
    value.as_str().unwrap().to_owned()
}

/// Returns a certificate as OpenSSL prints it, on one line.
fn printed(data: &Value) -> String {
    let mut openssl =
        Command::new("openssl").args(["x509", "-noout", "-text"]).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    openssl.stdin.take().unwrap().write_all(text(&data["certificate"]).as_bytes()).unwrap();
    let output = String::from_utf8(openssl.wait_with_output().unwrap().stdout).unwrap();
    output.replace(" = ", "=").split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn authorities_and_roles_restrict_certificates() {
    let dev = Dev::start();
    dev.write("sys/mounts/pki", json!({ "type": "pki" }));
    let root = json!({ "common_name": "R", "key_type": "ec", "ttl": "100h", "organization": "o", "province": "s", "key_usage": "DigitalSignature" });
    let root = dev.write("pki/root/generate/internal", root);
    assert!(printed(&root).contains("Subject: ST=s, O=o, CN=R") && printed(&root).contains("Digital Signature, Certificate Sign"));

    let csr = dev.write("pki/intermediate/generate/internal", json!({ "common_name": "sub.test", "key_type": "ec" }))["csr"].take();
    let request =
        json!({ "csr": csr, "ttl": "700h", "skid": "aa:bb", "excluded_dns_domains": "b.test", "permitted_ip_ranges": "10.1.0.0/8" });
    let intermediate = dev.write("pki/root/sign-intermediate", request);
    assert_eq!(intermediate["expiration"], root["expiration"]);
    for part in ["Subject: CN=sub.test", "AA:BB", "critical Permitted: IP:10.0.0.0/255.0.0.0 Excluded: DNS:b.test"] {
        assert!(printed(&intermediate).contains(part), "{part} in {}", printed(&intermediate));
    }
    dev.refuses("pki/root/sign-intermediate", json!({ "csr": csr, "ttl": "700h", "enforce_leaf_not_after_behavior": true }), "beyond");

    let role =
        json!({ "allowed_domains": "a.test", "allow_subdomains": true, "cn_validations": "disabled", "key_type": "ec", "ttl": "1h" });
    dev.write("pki/roles/r", role);
    dev.refuses("pki/issue/r", json!({ "common_name": "bank.test" }), "subject alternate name bank.test not allowed");
    let issue = || dev.write("pki/issue/r", json!({ "common_name": "x.a.test" }))["serial_number"].take();
    let [first, second, third] = [issue(), issue(), issue()];
    dev.write("pki/config/crl", json!({ "max_crl_entries": 1, "expiry": "" }));
    dev.write("pki/revoke", json!({ "serial_number": first }));
    assert_eq!(dev.status("root", "POST", "pki/revoke", json!({ "serial_number": second })), 500);
    dev.ok("DELETE", "pki/issuer/default", json!({}));
    assert_eq!(dev.write("pki/revoke", json!({ "serial_number": third }))["state"], "revoked");
}

#[test]
fn null_clears_a_field_and_an_omitted_one_stays() {
    let dev = Dev::start();
    dev.write("sys/auth/approle", json!({ "type": "approle" }));
    dev.write("auth/approle/role/r", json!({ "token_policies": "admin", "token_num_uses": 3, "token_ttl": 5 }));
    dev.write("auth/approle/role/r", json!({ "token_policies": null, "token_num_uses": null }));
    let role = dev.read("auth/approle/role/r");
    assert_eq!([&role["token_policies"], &role["token_num_uses"], &role["token_ttl"]], [&json!([]), &json!(0), &json!(5)]);
    for (kind, path, first, second, kept) in [
        ("nomad", "config/access", json!({ "address": "http://a", "token": "t" }), json!({ "token": "u" }), "address"),
        ("kubernetes", "config", json!({ "kubernetes_ca_cert": "c" }), json!({ "service_account_jwt": "j" }), "kubernetes_ca_cert"),
        ("aws", "config/root", json!({ "access_key": "a", "secret_key": "s", "region": "r" }), json!({ "max_retries": 1 }), "region"),
    ] {
        let path = format!("{kind}/{path}");
        dev.write(&format!("sys/mounts/{kind}"), json!({ "type": kind }));
        dev.write(&path, first.clone());
        dev.write(&path, second);
        assert_eq!(dev.read(&path)[kept], first[kept], "{path}");
    }
}

#[test]
fn unsupported_settings_are_refused_unless_they_are_neutral() {
    let dev = Dev::start();
    dev.write("sys/auth/ldap", json!({ "type": "ldap", "config": { "plugin_version": "" } }));
    dev.write("auth/ldap/config", json!({ "rotation_period": 0, "rotation_schedule": "" }));
    dev.refuses("auth/ldap/config", json!({ "rotation_policy": "weekly" }), "rotation_policy");
    dev.refuses("sys/mounts/secret/tune", json!({ "plugin_version": "v9.9.9" }), "plugin_version");
    dev.refuses("sys/mounts/kv", json!({ "type": "kv", "config": { "identity_token_key": "k" } }), "identity_token_key");
    dev.refuses("sys/audit/file", json!({ "type": "file", "options": { "file_path": "discard", "exclude": "[{}]" } }), "exclude");
}

#[test]
fn policies_see_each_element_of_a_list_and_deny_what_they_cannot_enforce() {
    let dev = Dev::start();
    dev.write("sys/mounts/kv", json!({ "type": "kv" }));
    let policy = r#"path "kv/d" { capabilities = ["create", "update"] denied_parameters = { n = ["kube-system"] } }
        path "kv/a" { capabilities = ["create", "update"] allowed_parameters = { n = ["a", "b*"] } }
        path "kv/g" { capabilities = ["create", "update"] mfa_methods = ["phone"] }"#;
    let token = dev.token("", policy);
    for (path, value, status) in [("d", "kube-system,a", 403), ("d", "a,b", 204), ("a", "a,b", 204), ("a", "b,c", 403), ("g", "a", 403)] {
        assert_eq!(dev.status(&token, "POST", &format!("kv/{path}"), json!({ "n": value })), status, "{path} {value}");
    }
}

#[test]
fn an_alias_has_the_spelling_of_its_login_and_the_metadata_of_its_role() {
    let dev = Dev::start();
    dev.write("sys/auth/approle", json!({ "type": "approle" }));
    let alias_after = |metadata: Value| {
        let role = json!({ "role_id": "AbC", "bind_secret_id": false, "token_bound_cidrs": "127.0.0.1/32", "alias_metadata": metadata });
        dev.write("auth/approle/role/r", role);
        let entity = text(&dev.ok("POST", "auth/approle/login", json!({ "role_id": "AbC" }))["auth"]["entity_id"]);
        dev.read(&format!("identity/entity/id/{entity}"))["aliases"][0].clone()
    };
    let first = alias_after(json!({ "team": "blue" }));
    assert_eq!((&first["name"], &first["custom_metadata"]), (&json!("AbC"), &json!({ "team": "blue" })));
    let second = alias_after(json!({ "site": "a" }));
    assert_eq!((&second["id"], &second["custom_metadata"]), (&first["id"], &json!({ "site": "a" })));

    let other = dev.write("identity/entity", json!({ "name": "Admin", "policies": "admin" }))["id"].take();
    assert!(dev.ok("LIST", "identity/entity/name", json!({}))["data"]["keys"].as_array().unwrap().contains(&json!("Admin")));
    dev.write("identity/entity/merge", json!({ "from_entity_ids": [other], "to_entity_id": first["canonical_id"] }));
    assert_eq!(dev.read(&format!("identity/entity/id/{}", text(&first["canonical_id"])))["policies"], json!([]));
}

#[test]
fn transit_uses_the_requested_padding_and_no_nonce_of_the_client() {
    let dev = Dev::start();
    dev.write("sys/mounts/transit", json!({ "type": "transit" }));
    dev.write("transit/keys/r", json!({ "type": "rsa-2048" }));
    let old = dev.write("transit/encrypt/r", json!({ "plaintext": "aGk=", "padding_scheme": "pkcs1v15" }))["ciphertext"].take();
    assert_ne!(dev.status("root", "POST", "transit/decrypt/r", json!({ "ciphertext": old })), 200);
    let new = dev.write("transit/rewrap/r", json!({ "ciphertext": old, "decrypt_padding_scheme": "pkcs1v15" }))["ciphertext"].take();
    assert_eq!(dev.write("transit/decrypt/r", json!({ "ciphertext": new }))["plaintext"], "aGk=");
    dev.refuses("transit/encrypt/a", json!({ "plaintext": "aGk=", "nonce": "AAAAAAAAAAAAAAAA" }), "nonce not allowed");
}

#[test]
fn a_number_in_a_request_is_hashed_in_the_audit_log() {
    let dev = Dev::start();
    let log = dev.home.path().join("audit.log");
    dev.write("sys/audit/file", json!({ "type": "file", "options": { "file_path": log } }));
    dev.write("secret/data/a", json!({ "data": { "pin": 4_815_162_342_u64 } }));
    let (records, hash) = (std::fs::read_to_string(log).unwrap(), dev.write("sys/audit-hash/file", json!({ "input": "4815162342" })));
    assert!(records.contains(&text(&hash["hash"])) && !records.contains("4815162342"));
}

#[test]
fn a_mount_of_a_namespace_is_found_by_its_path_and_a_lock_holds_against_its_administrators() {
    let dev = Dev::start();
    dev.write("sys/namespaces/a", json!({}));
    dev.write("a/sys/mounts/kv", json!({ "type": "kv" }));
    assert_eq!(dev.read("sys/internal/ui/mounts/a/kv/x")["path"], "a/kv/");
    let token = dev.token("a/", r#"path "*" { capabilities = ["create", "update", "sudo"] }"#);
    dev.write("sys/namespaces/api-lock/lock/a", json!({}));
    assert_eq!(dev.status(&token, "POST", "a/sys/namespaces/api-lock/unlock", json!({})), 400);
    dev.write("sys/namespaces/api-lock/unlock/a", json!({}));
}

#[test]
fn audit_records_trace_logins_queries_and_unwrapped_tokens() {
    let dev = Dev::start();
    let log = dev.home.path().join("audit.log");
    let last = || serde_json::from_str::<Value>(std::fs::read_to_string(&log).unwrap().lines().last().unwrap()).unwrap();
    dev.write("sys/audit/file", json!({ "type": "file", "options": { "file_path": log, "hmac_accessor": "false" } }));
    dev.write("sys/auth/userpass", json!({ "type": "userpass" }));
    dev.write("auth/userpass/users/ann", json!({ "password": "right" }));

    dev.refuses("auth/userpass/login/ann", json!({ "password": "wrong" }), "invalid username or password");
    assert!(last()["error"] == "invalid credentials" && text(&last()["response"]["data"]["error"]).starts_with("hmac-"), "{}", last());
    for expected in [json!(true), Value::Null] {
        dev.write("auth/userpass/login/ann", json!({ "password": "right" }));
        assert_eq!(last()["auth"]["entity_created"], expected);
    }

    dev.status("root", "GET", "secret/data/a?version=1&code=confidential", json!({}));
    assert!(text(&last()["request"]["request_uri"]).starts_with("/v1/secret/data/a?version=1&code=hmac-"), "{}", last());

    let mut create = ureq::post(format!("http://{}/v1/auth/token/create", dev.server.address)).header("x-vault-token", "root");
    create = create.header("x-vault-wrap-ttl", "60");
    let wrapped = create.send_empty().unwrap().body_mut().read_json::<Value>().unwrap()["wrap_info"].take();
    assert!(last()["request"]["headers"]["user-agent"].is_array());
    assert_eq!(dev.status(&text(&wrapped["token"]), "POST", "sys/wrapping/unwrap", json!({})), 200);
    assert_eq!((&last()["response"]["auth"]["accessor"], &last()["auth"]["token_ttl"]), (&wrapped["wrapped_accessor"], &json!(60)));

    dev.ok("DELETE", "sys/config/auditing/request-headers/User-Agent", json!({}));
    let headers = dev.read("sys/config/auditing/request-headers")["headers"].take();
    assert_eq!(headers, json!({ "correlation-id": { "hmac": false }, "x-correlation-id": { "hmac": false } }));
    ureq::get(format!("http://{}/v1/sys/mounts", dev.server.address)).header("x-vault-token", "root").call().unwrap();
    assert!(last()["request"]["headers"].is_null());

    let fallback = json!({ "type": "file", "options": { "file_path": "discard", "fallback": "true" } });
    dev.write("sys/audit/first", fallback.clone());
    dev.refuses("sys/audit/second", fallback, "only one audit device can be the fallback");
}

#[test]
fn a_request_without_a_token_is_denied_with_one_text_in_any_namespace() {
    let dev = Dev::start();
    dev.write("sys/namespaces/team", json!({}));
    for path in ["team/sys/internal/ui/mounts/kv", "missing/sys/internal/ui/mounts/kv", "team/sys/mounts"] {
        let response = dev.server.json("GET", &format!("/v1/{path}"), "", &Value::Null);
        assert_eq!((response.status, response.text.trim()), (403, r#"{"errors":["permission denied"]}"#), "{path}");
    }
}

#[test]
fn a_mount_without_lockouts_accepts_only_an_empty_lockout_configuration() {
    let dev = Dev::start();
    let tune = |config| dev.status("root", "POST", "sys/mounts/secret/tune", json!({ "user_lockout_config": config }));
    assert_eq!((tune(json!({})), tune(json!({ "lockout_threshold": "3" }))), (204, 400));
}

#[test]
fn cloud_mounts_outside_a_cloud_ask_for_a_key_before_they_store_a_task() {
    let dev = Dev::start();
    for kind in ["aws", "gcp"] {
        dev.write(&format!("sys/mounts/{kind}"), json!({ "type": kind }));
    }
    dev.write("aws/roles/app", json!({ "credential_type": "iam_user" }));
    dev.refuses("aws/creds/app", json!({}), "write access_key and secret_key");
    let roleset = json!({ "project": "shop", "token_scopes": "a", "bindings": r#"resource "projects/shop" { roles = ["roles/a"] }"# });
    dev.refuses("gcp/roleset/app", roleset, "write them to config");
}
