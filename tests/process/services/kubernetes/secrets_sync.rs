//! The destination `kubernetes` of secrets sync, with a real API server.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};

use crate::support::TIMEOUT;
use crate::support::move_out::Api;
use crate::support::secrets_sync::{associate, check_error, check_named_destination, coffer, enable_kv, put, wait_until_idle};
use coffer_sdk::base64;
use coffer_testkit::cluster::Cluster;
use coffer_testkit::kubernetes::{ADMINISTRATOR, Kubernetes};
use coffer_testkit::wait_until;

const PODS: &str = "sys/sync/destinations/kubernetes/pods";
const SECRETS: &str = "api/v1/namespaces/app/secrets";

struct Server {
    kubernetes: Kubernetes,
    authority: PathBuf,
    /// The fields of a destination, whose account has only the rights that the manual names.
    fields: Value,
}

impl Server {
    fn start(folder: &Path) -> Self {
        let mut server = Self { kubernetes: Kubernetes::start(), authority: folder.join("ca.pem"), fields: Value::Null };
        let certificate = pem::encode(&pem::Pem::new("CERTIFICATE", server.kubernetes.certificate.clone()));
        std::fs::write(&server.authority, &certificate).unwrap();
        wait_until("Kubernetes is ready", 4 * TIMEOUT, || {
            server.call("GET", "api/v1/namespaces/default", &Value::Null)["kind"] == "Namespace"
        });
        let rbac = "apis/rbac.authorization.k8s.io/v1/namespaces/app";
        let rule = json!({ "apiGroups": [""], "resources": ["secrets"], "verbs": ["get", "create", "update", "delete"] });
        let (role, subject) =
            (json!({ "kind": "Role", "name": "sync" }), json!({ "kind": "ServiceAccount", "name": "sync", "namespace": "app" }));
        let metadata = json!({ "name": "sync" });
        server.call("POST", "api/v1/namespaces", &json!({ "metadata": { "name": "app" } }));
        server.call("POST", "api/v1/namespaces/app/serviceaccounts", &json!({ "metadata": metadata }));
        server.call("POST", &format!("{rbac}/roles"), &json!({ "metadata": metadata, "rules": [rule] }));
        server.call("POST", &format!("{rbac}/rolebindings"), &json!({ "metadata": metadata, "roleRef": role, "subjects": [subject] }));
        let token =
            server.call("POST", "api/v1/namespaces/app/serviceaccounts/sync/token", &json!({ "spec": { "expirationSeconds": 3600 } }));
        let (host, jwt) = (format!("https://localhost:{}", server.kubernetes.port), &token["status"]["token"]);
        wait_until("the account has its role", TIMEOUT, || {
            server.call_as(jwt.as_str().unwrap(), "GET", &format!("{SECRETS}/none"), &Value::Null)["code"] == 404
        });
        server.fields =
            json!({ "kubernetes_host": host, "kubernetes_ca_cert": certificate, "service_account_jwt": jwt, "namespace": "app" });
        server
    }

    fn call(&self, method: &str, path: &str, body: &Value) -> Value {
        self.call_as(ADMINISTRATOR, method, path, body)
    }

    fn call_as(&self, token: &str, method: &str, path: &str, body: &Value) -> Value {
        let mut curl = Command::new("curl");
        curl.args(["-q", "-s", "--noproxy", "*", "-X", method, "--oauth2-bearer", token, "--cacert"]).arg(&self.authority);
        if !body.is_null() {
            curl.args(["-H", "content-type: application/json", "-d", &body.to_string()]);
        }
        serde_json::from_slice(&curl.arg(format!("https://localhost:{}/{path}", self.kubernetes.port)).output().unwrap().stdout)
            .unwrap_or_default()
    }

    fn secret(&self, name: &str) -> Value {
        self.call("GET", &format!("{SECRETS}/{name}"), &Value::Null)
    }

    fn value_of(&self, name: &str) -> Option<String> {
        Some(String::from_utf8(base64::decode(self.secret(name)["data"]["v"].as_str()?).unwrap()).unwrap())
    }
}

#[test]
fn kubernetes_keeps_the_copies_of_a_folder() {
    let folder = tempfile::tempdir().unwrap();
    let (server, mut cluster) = (Server::start(folder.path()), Cluster::start(folder.path(), "hq", 1));
    enable_kv(Api::of(&cluster));
    let name_of = |path: &str| path.replace('/', "-");
    check_named_destination(folder.path(), &mut cluster, ("kubernetes", &server.fields), name_of, |name| server.value_of(name));
}

#[test]
fn a_copy_is_repaired_and_a_secret_of_another_owner_is_left_alone() {
    let folder = tempfile::tempdir().unwrap();
    let (server, cluster) = (Server::start(folder.path()), Cluster::start(folder.path(), "hq", 1));
    let (hq, path) = (Api::of(&cluster), format!("{SECRETS}/a"));
    enable_kv(hq);
    hq.put(PODS, server.fields.clone());
    for (fields, expected) in [
        (json!({ "namespace": "kube-system", "verify_connection": true }), "is forbidden"),
        (json!({ "namespace": "../nodes" }), "namespace must name"),
        (json!({ "service_account_jwt": "wrong", "verify_connection": true }), "rejects service_account_jwt"),
        (json!({ "service_account_jwt": "" }), "needs service_account_jwt"),
        (json!({ "kubernetes_host": "https://other.example" }), "send the credentials again"),
    ] {
        check_error(hq, PODS, fields, 400, expected);
    }
    ["a", "b"].iter().for_each(|path| put(hq, path, "first"));
    associate(hq, PODS, "/");
    assert!(hq.get("sys/health/report").to_string().contains("its token expires at"));

    // A call that was sent before a write of the same value is void.
    let (mut late, delete) =
        (server.secret("a"), |secret: &Value| json!({ "preconditions": { "resourceVersion": secret["metadata"]["resourceVersion"] } }));
    put(hq, "a", "first");
    wait_until_idle(hq, PODS);
    late["data"]["v"] = base64::encode(b"late").into();
    assert_eq!(
        [server.call("PUT", &path, &late), server.call("DELETE", &path, &delete(&late))].map(|status| status["code"].clone()),
        [409, 409]
    );

    assert!(coffer(hq, folder.path(), "sync check pods", 0).contains("Repaired copies: 0"));
    let mut edited = server.secret("b");
    (edited["data"], edited["metadata"]["labels"]["team"]) = (json!({ "other": "eA==" }), "shop".into());
    server.call("PUT", &format!("{SECRETS}/b"), &edited);
    assert!(coffer(hq, folder.path(), "sync check pods", 0).contains("Repaired copies: 1"));
    let repaired = server.secret("b");
    assert_eq!((&repaired["data"], &repaired["metadata"]["labels"]["team"]), (&json!({ "v": "Zmlyc3Q=" }), &json!("shop")));

    for name in ["foreign", "wanted"] {
        server.call("POST", SECRETS, &json!({ "metadata": { "name": name }, "stringData": { "v": "foreign" } }));
        put(hq, name, "ours");
    }
    hq.put("secret/data/odd", json!({ "data": { "no spaces": "s3cr3t" } }));
    let refusals = wait_until_idle(hq, PODS)["refusals"].take();
    assert!(refusals["secret/foreign"].as_str().unwrap().contains("another owner"), "{refusals}");
    assert!(refusals["secret/odd"].as_str().unwrap().contains("no spaces") && !refusals.to_string().contains("s3cr3t"), "{refusals}");
    hq.call("DELETE", "secret/metadata/foreign", "");
    hq.put(PODS, json!({ "overwrite": true }));
    wait_until_idle(hq, PODS);
    assert_eq!(["foreign", "wanted"].map(|name| server.value_of(name).unwrap()), ["foreign", "ours"]);
}
