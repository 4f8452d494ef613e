//! A client in a namespace.

use serde_json::{Value, json};

use coffer_testkit::cluster::{Cluster, Node};

/// Client that sends its namespace in the header.
#[derive(Clone, Copy)]
pub struct Client<'a> {
    pub node: &'a Node,
    pub token: &'a str,
    namespace: &'a str,
}

impl<'a> Client<'a> {
    /// Returns a client with the root token in the root namespace.
    pub fn root(cluster: &'a Cluster) -> Self {
        Self { node: cluster.active(), token: &cluster.root, namespace: "" }
    }

    pub fn within(self, namespace: &'a str) -> Self {
        Self { namespace, ..self }
    }

    pub fn using(self, token: &'a str) -> Self {
        Self { token, ..self }
    }

    /// Sends `request`, a method and a path.
    pub fn send(self, request: &str, body: &Value) -> (u16, Value) {
        let (method, path) = request.split_once(' ').unwrap();
        let json = if method == "PATCH" { "application/merge-patch+json" } else { "application/json" };
        let headers = [("X-Vault-Token", self.token), ("X-Vault-Namespace", self.namespace), ("Content-Type", json)];
        self.node.call_with(method, path, &headers, Some(body).filter(|body| !body.is_null())).expect("a response")
    }

    /// Sends a request without a body, and checks the status of the response.
    #[track_caller]
    pub fn expect(self, request: &str, status: u16) -> Value {
        self.expect_with(request, &Value::Null, status)
    }

    #[track_caller]
    pub fn expect_with(self, request: &str, body: &Value, status: u16) -> Value {
        let (actual, response) = self.send(request, body);
        assert_eq!(actual, status, "[{}] {request}: {response}", self.namespace);
        response
    }

    /// Sends a write that must succeed.
    #[track_caller]
    pub fn put(self, path: &str, body: Value) -> Value {
        let (status, response) = self.send(&format!("PUT {path}"), &body);
        assert!(status < 300, "[{}] {path}: {status} {response}", self.namespace);
        response
    }

    /// Replaces the policy `p` by one that allows everything on `path`, and returns a token with it.
    pub fn token_for(self, path: &str) -> String {
        let policy = format!(r#"path "{path}" {{ capabilities = ["create", "read", "update", "patch", "delete", "list", "sudo"] }}"#);
        self.put("sys/policies/acl/p", json!({ "policy": policy }));
        text(&self.put("auth/token/create", json!({ "policies": ["p"] }))["auth"]["client_token"])
    }

    /// Mounts an SSH engine whose endpoint `ssh/creds/otp` issues leases.
    pub fn mount_leases(self) {
        self.put("sys/mounts/ssh", json!({ "type": "ssh" }));
        self.put("ssh/roles/otp", json!({ "key_type": "otp", "default_user": "ann", "cidr_list": "192.0.2.0/24" }));
    }

    pub fn new_lease(self) -> String {
        text(&self.put("ssh/creds/otp", json!({ "ip": "192.0.2.1" }))["lease_id"])
    }
}

#[track_caller]
pub fn text(value: &Value) -> String {
    value.as_str().unwrap_or_else(|| panic!("{value} is a text")).to_owned()
}

/// Returns the records of a file audit device.
pub fn audit_records(file: &std::path::Path) -> Vec<Value> {
    std::fs::read_to_string(file).unwrap().lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// Reports whether the log of a node names the end of the cleanup of the namespace `id`.
pub fn is_cleaned_up(node: &Node, id: &str) -> bool {
    std::fs::read_to_string(node.log_path())
        .unwrap()
        .lines()
        .any(|line| line.contains("deleted namespace is cleaned up") && line.contains(id))
}
