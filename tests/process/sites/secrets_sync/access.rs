//! Permissions, logins and networks of secrets sync.

use serde_json::json;

use crate::support::TIMEOUT;
use crate::support::certificate_authority::CertificateAuthority;
use crate::support::move_out::Api;
use crate::support::secrets_sync::{
    ENABLE_KV, Line, SHOP, accept, associate, check_error, coffer, enable_kv, put, wait_for_value, wait_until_idle,
};
use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::{free_ports, wait_until};

#[test]
fn nobody_syncs_what_they_cannot_read_and_each_error_names_its_cause() {
    let folder = tempfile::tempdir().unwrap();
    let [hq, shop] = ["hq", "shop"].map(|name| Cluster::start(folder.path(), name, 1));
    let (hq, shop, audit) = (Api::of(&hq), Api::of(&shop), folder.path().join("audit.log"));
    [hq, shop].into_iter().for_each(enable_kv);
    hq.put("sys/audit/file", json!({ "type": "file", "options": { "file_path": audit } }));
    hq.fill(
        r#"sys/mounts/old {"type":"kv"}
        sys/mounts/own {"type":"kv","local":true,"options":{"version":"2"}}
        sys/namespaces/team"#,
    );
    ["open/a", "closed"].iter().for_each(|path| put(hq, path, "s3cr3t"));
    let (fields, set) = (accept(shop, folder.path(), ""), format!("{SHOP}/associations/set"));
    hq.put(SHOP, fields.clone());

    let secret = |mount: &str, name: &str| json!({ "mount": mount, "secret_name": name });
    check_error(hq, "sys/sync/destinations/gh/a", json!({}), 400, "no destinations of type gh");
    check_error(hq, SHOP, json!({ "adresses": "https://a" }), 400, "adresses");
    check_error(hq, SHOP, json!({ "addresses": "https://other.example" }), 400, "send the credentials again");
    check_error(hq, SHOP, json!({ "secret_id": "wrong", "verify_connection": true }), 400, "failed to log in");
    check_error(hq, SHOP, json!({ "mount": "none", "verify_connection": true }), 400, "failed to find the mount");
    check_error(hq, "sys/sync/destinations/vault/none/associations/set", secret("secret", "closed"), 404, "no destination");
    check_error(hq, &set, secret("old", "a"), 400, "no KV mount of version 2");
    check_error(hq, &set, secret("own", "/"), 400, "is local");
    check_error(hq, &set, secret("secret", "open"), 400, "A folder needs its final slash");
    check_error(hq, &set, secret("secret", "open/../closed"), 400, "secret_name must be");
    check_error(hq, "team/sys/sync/config", json!({ "disabled": true }), 400, "root namespace");

    let token_with = |name: &str, capabilities: &str| {
        let policy =
            format!(r#"path "sys/sync/*" {{ capabilities = [{capabilities}] }} path "secret/data/open/*" {{ capabilities = ["read"] }}"#);
        hq.put(&format!("sys/policies/acl/{name}"), json!({ "policy": policy }));
        hq.put("auth/token/create", json!({ "policies": [name] }))["auth"]["client_token"].take()
    };
    let tokens = [token_with("user", r#""update""#), token_with("admin", r#""update", "sudo""#)];
    let [user, admin] = tokens.each_ref().map(|token| hq.with(token));
    check_error(admin, &set, secret("secret", "closed"), 403, "permission denied to read the content of the secret closed in mount secret");
    check_error(admin, &set, secret("secret", "/"), 403, "permission denied to read");
    check_error(user, &set, secret("secret", "open/"), 403, "needs sudo");
    assert_eq!(associate(user, SHOP, "open/a")["sync_status"], "SYNCED");
    assert_eq!(associate(admin, SHOP, "open/")["sync_status"], "SYNCED");
    associate(hq, SHOP, "closed");
    check_error(admin, SHOP, json!({ "prefix": "mine" }), 403, "the secret closed");
    check_error(admin, SHOP, json!({ "addresses": "https://thief.example", "token": "t" }), 403, "the secret closed");
    check_error(hq, "sys/remount", json!({ "from": "secret", "to": "team/secret" }), 400, "remove its associations");
    assert_eq!(hq.get("sys/sync/associations?list=true")["keys"], json!(["secret/closed", "secret/open/", "secret/open/a"]));

    // The folder still covers the secret.
    coffer(hq, folder.path(), "sync remove shop secret/open/a", 0);
    coffer(hq, folder.path(), "sync remove shop secret/closed", 0);
    assert_eq!(["secret/data/open/a", "secret/metadata/closed"].map(|path| shop.status(path)), [200, 404]);
    assert!(coffer(hq, folder.path(), "sync remove -force shop", 0).contains("Replace these secrets:\n  secret/open/"));
    assert_eq!((shop.status("secret/data/open/a"), hq.status(SHOP)), (200, 404));
    let audit = std::fs::read_to_string(audit).unwrap();
    assert!(
        audit
            .lines()
            .any(|line| line.contains(&format!("{SHOP}/copies/kv_")) && line.contains("/open/a") && line.contains(r#""version":1"#))
    );
    assert!(!audit.contains("s3cr3t") && !audit.contains(fields["secret_id"].as_str().unwrap()));
}

#[test]
fn a_tenant_reaches_only_its_networks_and_its_copies_go_with_its_namespace() {
    let folder = tempfile::tempdir().unwrap();
    let egress = r#"egress { namespaces = ["team"] networks = ["127.0.0.1"] }"#;
    let hq = Cluster::start_with(folder.path(), "hq", 1, |node| node.configure(Node::EGRESS, egress));
    let shop = Cluster::start(folder.path(), "shop", 1);
    let (hq, shop) = (Api::of(&hq), Api::of(&shop));
    enable_kv(shop);
    let (mut fields, line) = (accept(shop, folder.path(), ""), Line::to(shop.port));
    fields["addresses"] = line.server.url.as_str().into();
    let [tenant, team] = ["tenant", "team"].map(|name| {
        hq.fill(&format!(
            "sys/namespaces/{name}\n {name}/{ENABLE_KV}\n {name}/secret/data/a {{\"data\":{{\"v\":\"1\"}}}}\n {name}/{SHOP} {fields}"
        ));
        (associate(hq, &format!("{name}/{SHOP}"), "/"), line.server.take_requests().len())
    });
    assert!(tenant.0["last_error"].as_str().unwrap().contains("may not connect") && tenant.1 == 0, "{tenant:?}");
    assert_eq!((&team.0["sync_status"], hq.status(SHOP), shop.status("secret/data/a")), (&json!("SYNCED"), 404, 200));
    hq.call("DELETE", "sys/namespaces/team", "");
    wait_until("the copy is removed", TIMEOUT, || shop.status("secret/metadata/a") == 404);
}

#[test]
fn each_login_outlives_its_token() {
    let folder = tempfile::tempdir().unwrap();
    let (authority, port) = (CertificateAuthority::new(), free_ports());
    let [(certificate, key), client] = [["127.0.0.1"], ["hq"]].map(|names| authority.sign(&names));
    let [certificate_file, key_file] = [("shop.crt", certificate), ("shop.key", key)].map(|(name, text)| {
        std::fs::write(folder.path().join(name), text).unwrap();
        folder.path().join(name)
    });
    let listener =
        format!(r#"listener "tcp" {{ address = "127.0.0.1:{port}" tls_cert_file = {certificate_file:?} tls_key_file = {key_file:?} }}"#);
    let shop = Cluster::start_with(folder.path(), "shop", 1, |node| node.configure(Node::EGRESS, &listener));
    let hq = Cluster::start(folder.path(), "hq", 1);
    let (hq, shop) = (Api::of(&hq), Api::of(&shop));
    [hq, shop].into_iter().for_each(enable_kv);
    shop.put("sys/policies/acl/all", json!({ "policy": r#"path "secret/*" { capabilities = ["create", "read", "update", "list"] }"# }));
    shop.fill(
        r#"sys/auth/cert {"type":"cert"}
        sys/auth/approle {"type":"approle"}
        auth/approle/role/hq {"token_policies":"all","token_ttl":"5s","role_id":"hq"}
        auth/approle/role/hq/custom-secret-id {"secret_id":"s3cr3t"}"#,
    );
    shop.put("auth/cert/certs/hq", json!({ "certificate": authority.pem, "token_policies": "all", "token_ttl": "5s" }));
    let token = shop.put("auth/token/create", json!({ "policies": ["all"], "period": "8s" }))["auth"]["client_token"].take();
    let logins = [
        ("token", json!({ "token": token })),
        ("approle", json!({ "role_id": "hq", "secret_id": "s3cr3t" })),
        ("cert", json!({ "client_cert": client.0, "client_key": client.1 })),
    ];
    put(hq, "a", "first");
    for (name, mut fields) in logins.clone() {
        (fields["addresses"], fields["ca_cert"]) = (format!("https://127.0.0.1:{port}").into(), authority.pem.as_str().into());
        (fields["mount"], fields["prefix"]) = ("secret".into(), name.into());
        let destination = format!("sys/sync/destinations/vault/{name}");
        assert_eq!(hq.put(&destination, fields)["warnings"].is_array(), name == "token");
        assert_eq!(associate(hq, &destination, "a")["last_error"], "");
    }
    std::thread::sleep(std::time::Duration::from_secs(10));
    put(hq, "a", "second");
    for (name, _) in logins {
        wait_for_value(shop, &format!("{name}/a"), Some("second"));
        assert_eq!(wait_until_idle(hq, &format!("sys/sync/destinations/vault/{name}"))["error"], "");
    }
}
