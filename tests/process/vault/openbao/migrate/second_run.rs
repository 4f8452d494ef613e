//! Two runs from a real OpenBao server with namespaces: the second run writes only what has changed, and the cluster stays unsealed.
//!
//! Skipped without the program `bao`.

use std::time::Duration;

use serde_json::{Value, json};

use crate::support::migrate::{check_equal, data};
use crate::support::openbao::{program, start};
use coffer_testkit::cluster::Node;
use coffer_testkit::{free_ports, wait_until};

/// Namespaces as they begin a path.
const NAMESPACES: [&str; 3] = ["", "team/", "team/dev/"];

/// Paths that both servers answer alike, below each namespace.
const QUESTIONS: &[&str] = &[
    "secret/data/app",
    "secret/metadata/app",
    "pki/roles/web",
    "pki/cert/ca",
    "transit/keys/orders",
    "sys/policies/acl/reader",
    "sys/policies/password/letters",
    "auth/userpass/users/ann",
    "auth/approle/role/app",
    "auth/token/roles/batch-jobs",
    "identity/entity/name/robot",
    "identity/group/name/readers",
];

/// Credentials and data of a client in one namespace.
struct Client {
    namespace: &'static str,
    token: String,
    secret_id: String,
    lease: String,
    wrapping: String,
    ciphertext: Value,
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_else(|| panic!("{value} is a text")).to_owned()
}

/// Fills a namespace through the API of the old server.
fn fill(old: &Node, root: &str, namespace: &'static str) -> Client {
    let put = |path: &str, body: Value| old.put_ok(&format!("{namespace}{path}"), root, &body);
    put("sys/mounts/secret", json!({ "type": "kv", "options": { "version": "2" } }));
    wait_until("the mount is ready", Duration::from_secs(10), || {
        old.put(&format!("{namespace}secret/data/app"), root, &json!({ "data": { "of": namespace } }))
            .is_some_and(|(status, _)| status == 200)
    });
    put("sys/policies/acl/reader", json!({ "policy": "path \"secret/*\" { capabilities = [\"read\"] }" }));
    put("sys/policies/password/letters", json!({ "policy": "length = 12\nrule \"charset\" { charset = \"abcdefgh\" }" }));
    put("sys/mounts/transit", json!({ "type": "transit" }));
    put("transit/keys/orders", json!({}));
    put("sys/mounts/pki", json!({ "type": "pki" }));
    put("pki/root/generate/internal", json!({ "common_name": "Root", "key_type": "ec", "ttl": "90h" }));
    put("pki/roles/web", json!({ "allow_any_name": true, "key_type": "ec", "generate_lease": true, "ttl": "40h" }));
    put("sys/auth/userpass", json!({ "type": "userpass" }));
    put("auth/userpass/users/ann", json!({ "password": format!("pw {namespace}"), "token_policies": "reader" }));
    put("sys/auth/approle", json!({ "type": "approle" }));
    put("auth/approle/role/app", json!({ "token_policies": "reader", "role_id": format!("role-{}", namespace.len()) }));
    put("auth/token/roles/batch-jobs", json!({ "allowed_policies": "reader" }));
    let entity = put("identity/entity", json!({ "name": "robot", "policies": ["reader"], "metadata": { "of": namespace } }));
    put("identity/group", json!({ "name": "readers", "policies": ["reader"], "member_entity_ids": [entity["data"]["id"]] }));
    let token = text(&put("auth/token/create", json!({ "policies": ["reader"], "ttl": "50h" }))["auth"]["client_token"]);
    old.put_ok(&format!("{namespace}cubbyhole/mine"), &token, &json!({ "of": namespace }));
    let headers = [("X-Vault-Token", root), ("X-Vault-Wrap-TTL", "30h")];
    let wrapped = old.call_with("GET", &format!("{namespace}secret/data/app"), &headers, None).unwrap().1;
    Client {
        namespace,
        token,
        secret_id: text(&put("auth/approle/role/app/secret-id", json!({}))["data"]["secret_id"]),
        lease: text(&put("pki/issue/web", json!({ "common_name": "a.example.com" }))["lease_id"]),
        wrapping: text(&wrapped["wrap_info"]["token"]),
        ciphertext: put("transit/encrypt/orders", json!({ "plaintext": "Y2FycmllZCBvdmVy" }))["data"]["ciphertext"].clone(),
    }
}

/// Returns the response of a server without the fields that only OpenBao has, and without times that depend on the request or are rounded.
#[track_caller]
fn ask(server: &Node, path: &str, token: &str) -> Value {
    let mut data = data(server, path, token);
    let fields = data.as_object_mut().unwrap();
    fields.retain(|name, _| !["issue_time", "modified", "ttl"].contains(&name.as_str()));
    if path.contains("sys/policies/") {
        fields.remove("version");
    }
    data
}

/// Requests the same of both servers.
fn check_same(old: &Node, new: &Node, root: &str, clients: &[Client]) {
    for client in clients {
        let namespace = client.namespace;
        for path in QUESTIONS {
            let path = format!("{namespace}{path}");
            check_equal(&ask(old, &path, root), &ask(new, &path, root), &path);
        }
        let lookup = format!("{namespace}auth/token/lookup-self");
        check_equal(&ask(old, &lookup, &client.token), &ask(new, &lookup, &client.token), &lookup);
        let lookup = format!("{namespace}sys/leases/lookup");
        let lease = json!({ "lease_id": client.lease });
        let [old_lease, new_lease] = [old, new].map(|server| server.put_ok(&lookup, root, &lease)["data"]["expire_time"].clone());
        check_equal(&old_lease, &new_lease, &lookup);
    }
}

/// Uses the credentials of the clients on the new server.
fn check_clients(new: &Node, clients: &[Client]) {
    for client in clients {
        let namespace = client.namespace;
        let put = |path: &str, token: &str, body: Value| new.put_ok(&format!("{namespace}{path}"), token, &body);
        let login = put("auth/userpass/login/ann", "", json!({ "password": format!("pw {namespace}") }));
        let ids = json!({ "role_id": format!("role-{}", namespace.len()), "secret_id": client.secret_id });
        for login in [login, put("auth/approle/login", "", ids)] {
            let token = text(&login["auth"]["client_token"]);
            assert_eq!(data(new, &format!("{namespace}secret/data/app"), &token)["data"]["of"], namespace);
        }
        assert_eq!(data(new, &format!("{namespace}cubbyhole/mine"), &client.token)["of"], namespace);
        let unwrapped = put("sys/wrapping/unwrap", &client.wrapping, json!({}));
        assert_eq!(unwrapped["data"]["data"]["of"], namespace);
    }
}

#[test]
fn a_second_run_writes_only_what_has_changed() {
    let program = program();
    let folder = tempfile::tempdir().unwrap();
    let (old, keys, root) = start(folder.path(), program);
    old.put_ok("sys/namespaces/team", &root, &json!({ "custom_metadata": { "owner": "platform" } }));
    old.put_ok("team/sys/namespaces/dev", &root, &json!({}));
    old.put_ok("sys/namespaces/gone", &root, &json!({}));
    let clients = NAMESPACES.map(|namespace| fill(&old, &root, namespace));
    old.put_ok("sys/mounts/old", &root, &json!({ "type": "kv" }));
    old.put_ok("old/a", &root, &json!({ "k": "v" }));

    let keys_file = folder.path().join("keys.txt");
    std::fs::write(&keys_file, keys.join("\n")).unwrap();
    let keys_file = format!("-keys-file={}", keys_file.display());
    let backup = folder.path().join("vault.snap").display().to_string();
    let env = [("VAULT_TOKEN", root.as_str())];
    let save = || {
        let (code, output) = old.coffer(&["operator", "raft", "snapshot", "save", &backup], &env);
        assert_eq!(code, 0, "{output}");
    };
    let mut new = Node::new(folder.path(), "new", "new-0", free_ports(), &[]);
    new.start();
    let migrate = || {
        let (code, output) = new.coffer(&["operator", "migrate", &keys_file, &backup], &env);
        assert_eq!(code, 0, "{output}");
        output
    };
    save();
    let output = migrate();
    assert!(output.contains("3 namespaces"), "{output}");
    wait_until("the new cluster is active", Duration::from_secs(30), || new.health() == 200);
    check_same(&old, &new, &root, &clients);
    assert_eq!(data(&new, "sys/namespaces/team", &root)["custom_metadata"]["owner"], "platform");
    let output = migrate();
    assert!(output.contains("Nothing has changed since the last run."), "{output}");

    // The old server changes, and so does the held cluster.
    old.put_ok("team/dev/secret/data/app", &root, &json!({ "data": { "of": "team/dev/" } }));
    old.put_ok("secret/data/later", &root, &json!({ "data": { "k": "later" } }));
    old.call("DELETE", "team/pki/roles/web", &root, None).unwrap();
    old.put_ok("team/pki/roles/web", &root, &json!({ "allow_any_name": true, "key_type": "ec", "generate_lease": true, "ttl": "41h" }));
    old.call("DELETE", "sys/mounts/old", &root, None).unwrap();
    old.call("DELETE", "sys/namespaces/gone", &root, None).unwrap();
    old.put_ok("sys/namespaces/fresh", &root, &json!({}));
    let late = fill(&old, &root, "fresh/");
    old.put_ok("sys/remount", &root, &json!({ "from": "transit", "to": "moved" }));
    wait_until("the mount is moved", Duration::from_secs(30), || {
        old.get("moved/keys/orders", &root).is_some_and(|(status, _)| status == 200)
    });
    new.put_ok("secret/data/app", &root, &json!({ "data": { "of": "a test of the new cluster" } }));
    new.put_ok("secret/data/test", &root, &json!({ "data": { "k": "v" } }));
    check_clients(&new, &clients[1..2]);
    save();
    let output = migrate();
    assert!(output.contains("Changed since the last run: ") && output.contains("secret/: "), "{output}");
    assert_eq!(new.health(), 200, "the node stays unsealed");
    old.put_ok("sys/remount", &root, &json!({ "from": "moved", "to": "transit" }));
    wait_until("the mount is moved back", Duration::from_secs(30), || {
        old.get("transit/keys/orders", &root).is_some_and(|(status, _)| status == 200)
    });
    assert_eq!(data(&new, "moved/keys/orders", &root)["latest_version"], 1);
    save();
    migrate();
    check_same(&old, &new, &root, &clients);
    check_same(&old, &new, &root, std::slice::from_ref(&late));
    assert_eq!(data(&new, "secret/data/later", &root)["data"]["k"], "later");
    for path in ["old/a", "secret/data/test", "sys/namespaces/gone", "moved/keys/orders"] {
        assert_eq!(new.get(path, &root).unwrap().0, 404, "{path}");
    }
    let output = migrate();
    assert!(output.contains("Nothing has changed since the last run."), "{output}");
    check_clients(&new, &clients);
    for client in &clients {
        let request = json!({ "ciphertext": client.ciphertext });
        let plain = new.put_ok(&format!("{}transit/decrypt/orders", client.namespace), &root, &request);
        assert_eq!(plain["data"]["plaintext"], "Y2FycmllZCBvdmVy");
    }
    let (code, output) = new.coffer(&["operator", "migrate", "-go-live", "-source-stopped"], &env);
    assert!(code == 0 && output.contains("is live"), "{output}");
}
