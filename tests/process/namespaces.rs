//! Namespaces of real servers: two replicating clusters here, and a single cluster in the modules.

mod api;
mod deletion;
mod host;
mod tenants;

use std::time::Duration;

use serde_json::{Value, json};

use super::replication::start_pair;
use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::wait_until;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Client that sends its namespace in the header.
#[derive(Clone, Copy)]
struct Client<'a> {
    node: &'a Node,
    token: &'a str,
    namespace: &'a str,
}

impl<'a> Client<'a> {
    /// Returns a client with the root token in the root namespace.
    fn root(cluster: &'a Cluster) -> Self {
        Self { node: cluster.active(), token: &cluster.root, namespace: "" }
    }

    fn within(self, namespace: &'a str) -> Self {
        Self { namespace, ..self }
    }

    fn using(self, token: &'a str) -> Self {
        Self { token, ..self }
    }

    /// Sends `request`, a method and a path.
    fn send(self, request: &str, body: &Value) -> (u16, Value) {
        let (method, path) = request.split_once(' ').unwrap();
        let json = if method == "PATCH" { "application/merge-patch+json" } else { "application/json" };
        let headers = [("X-Vault-Token", self.token), ("X-Vault-Namespace", self.namespace), ("Content-Type", json)];
        self.node.call_with(method, path, &headers, Some(body).filter(|body| !body.is_null())).expect("a response")
    }

    /// Sends a request without a body, and checks the status of the response.
    #[track_caller]
    fn expect(self, request: &str, status: u16) -> Value {
        self.expect_with(request, &Value::Null, status)
    }

    #[track_caller]
    fn expect_with(self, request: &str, body: &Value, status: u16) -> Value {
        let (actual, response) = self.send(request, body);
        assert_eq!(actual, status, "[{}] {request}: {response}", self.namespace);
        response
    }

    /// Sends a write that must succeed.
    #[track_caller]
    fn put(self, path: &str, body: Value) -> Value {
        let (status, response) = self.send(&format!("PUT {path}"), &body);
        assert!(status < 300, "[{}] {path}: {status} {response}", self.namespace);
        response
    }

    /// Replaces the policy `p` by one that allows everything on `path`, and returns a token with it.
    fn token_for(self, path: &str) -> String {
        let policy = format!(r#"path "{path}" {{ capabilities = ["create", "read", "update", "patch", "delete", "list", "sudo"] }}"#);
        self.put("sys/policies/acl/p", json!({ "policy": policy }));
        text(&self.put("auth/token/create", json!({ "policies": ["p"] }))["auth"]["client_token"])
    }

    /// Mounts an SSH engine whose endpoint `ssh/creds/otp` issues leases.
    fn mount_leases(self) {
        self.put("sys/mounts/ssh", json!({ "type": "ssh" }));
        self.put("ssh/roles/otp", json!({ "key_type": "otp", "default_user": "ann", "cidr_list": "192.0.2.0/24" }));
    }

    fn new_lease(self) -> String {
        text(&self.put("ssh/creds/otp", json!({ "ip": "192.0.2.1" }))["lease_id"])
    }
}

#[track_caller]
fn text(value: &Value) -> String {
    value.as_str().unwrap_or_else(|| panic!("{value} is a text")).to_owned()
}

/// Returns the records of a file audit device.
fn audit_records(file: &std::path::Path) -> Vec<Value> {
    std::fs::read_to_string(file).unwrap().lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn login(node: &Node) -> Option<String> {
    let header = [("x-vault-namespace", "team")];
    let (status, response) = node.call_with("POST", "auth/userpass/login/ann", &header, Some(&json!({"password": "changeme"})))?;
    (status == 200).then(|| response["auth"]["client_token"].as_str().unwrap().to_owned())
}

fn status(node: &Node, path: &str, token: &str) -> u16 {
    node.get(path, token).map_or(0, |(status, _)| status)
}

#[test]
fn a_namespace_is_shared_and_its_tokens_are_not() {
    let pair = start_pair(1);
    let (primary, secondary) = (pair.primary.active(), pair.secondary.active());
    let env = [("VAULT_TOKEN", pair.tester.as_str()), ("VAULT_NAMESPACE", "team")];
    let run = |args: &[&str]| {
        let (code, output) = secondary.coffer(args, if args[0] == "namespace" { &env[..1] } else { &env });
        assert_eq!(code, 0, "{args:?}: {output}");
        output
    };
    // The primary runs these writes.
    assert!(run(&["namespace", "create", "team"]).contains("team/"));
    assert!(run(&["namespace", "list"]).contains("team/"));
    run(&["secrets", "enable", "-path=kv", "kv"]);
    run(&["auth", "enable", "userpass"]);
    run(&["write", "auth/userpass/users/ann", "password=changeme", "policies=own"]);
    let policy = json!({"policy": "path \"*\" { capabilities = [\"create\", \"read\", \"update\"] }"});
    secondary.put_ok("team/sys/policies/acl/own", &pair.tester, &policy);
    let (there, here) = (login(secondary).unwrap(), login(primary).unwrap());
    secondary.put_ok("team/kv/a", &there, &json!({"v": 1}));
    assert_eq!(status(primary, "team/kv/a", &here), 200);
    assert_eq!((status(primary, "team/kv/a", &there), status(primary, "sys/mounts", &here)), (403, 403));
    assert_eq!(primary.get("auth/token/lookup-self", &here).unwrap().1["data"]["namespace_path"], "team/");

    let (code, output) = primary.coffer(&["namespace", "delete", "team"], &[("VAULT_TOKEN", &pair.primary.root)]);
    assert!(code == 0 && output.contains("Success! Namespace deleted at: team/"), "{output}");
    assert_eq!(status(primary, "team/kv/a", &here), 403);
    wait_until("tokens of the secondary are invalid", TIMEOUT, || status(secondary, "auth/token/lookup-self", &there) == 403);
    assert!(login(secondary).is_none());
}
