//! A tenant can't make the server use the operator's files, or find its neighbours.

use serde_json::json;

use coffer_testkit::cluster::Cluster;

#[test]
fn only_listed_namespaces_use_the_files_and_the_pod_of_the_server() {
    let folder = tempfile::tempdir().unwrap();
    let cluster =
        Cluster::start_with(folder.path(), "host", 1, |node| node.configure("storage ", "cloud_identity_namespaces = [\"ops\"]\nstorage "));
    let (node, root) = (cluster.active(), &cluster.root);
    let identity = rcgen::generate_simple_self_signed(["operator".to_owned()]).unwrap();
    let file = folder.path().join("operator.pem").display().to_string();
    std::fs::write(&file, identity.cert.pem() + &identity.signing_key.serialize_pem()).unwrap();
    let url = format!("postgresql://operator@127.0.0.1:0/app?sslcert={file}&sslkey={file}");
    let connection = json!({"plugin_name": "postgresql-database-plugin", "connection_url": url, "verify_connection": false});
    for namespace in ["ops", "tenant"] {
        node.put_ok(&format!("sys/namespaces/{namespace}"), root, &json!({}));
        node.put_ok(&format!("{namespace}/sys/mounts/database"), root, &json!({"type": "database"}));
    }
    node.put_ok("ops/database/config/app", root, &connection);

    node.put_ok("tenant/sys/mounts/kubernetes", root, &json!({"type": "kubernetes"}));
    node.put_ok(
        "tenant/kubernetes/config",
        root,
        &json!({"kubernetes_host": "http://127.0.0.1:0", "kubernetes_ca_cert": identity.cert.pem()}),
    );
    node.put_ok("tenant/kubernetes/roles/app", root, &json!({"allowed_kubernetes_namespaces": "app", "service_account_name": "app"}));
    for (path, body) in
        [("tenant/database/config/app", connection), ("tenant/kubernetes/creds/app", json!({"kubernetes_namespace": "app"}))]
    {
        let error = node.must("PUT", path, root, &body).unwrap_err().to_string();
        assert!(error.contains("may not use the server's files"), "{error}");
    }
}

#[test]
fn a_token_gets_the_same_status_in_a_foreign_a_locked_and_a_missing_namespace() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "tenants", 1);
    let (node, root) = (cluster.active(), &cluster.root);
    for path in ["own", "foreign", "locked", "api-lock/lock/locked"] {
        node.put_ok(&format!("sys/namespaces/{path}"), root, &json!({}));
    }
    let token = node.put_ok("own/auth/token/create", root, &json!({"policies": ["default"]}))["auth"]["client_token"].take();
    for namespace in ["foreign", "locked", "missing"] {
        for path in ["sys/internal/ui/namespaces", "sys/mounts"] {
            assert_eq!(node.get(&format!("{namespace}/{path}"), token.as_str().unwrap()).unwrap().0, 403, "{namespace}/{path}");
        }
    }
    assert_eq!(node.get("locked/sys/mounts", root).unwrap().0, 503);
}
