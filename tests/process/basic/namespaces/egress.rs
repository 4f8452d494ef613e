//! A tenant's engines connect only to the networks of their namespace.

use serde_json::json;

use crate::support::scripted_server::{ScriptedServer, json_response};
use coffer_testkit::cluster::{Cluster, Node};

#[test]
fn a_tenant_reaches_loopback_only_if_the_configuration_lists_it() {
    let folder = tempfile::tempdir().unwrap();
    let stanzas = r#"egress { namespaces = ["lab"] networks = ["127.0.0.1"] }
        egress { namespaces = ["shop"] networks = ["127.0.0.2"] }"#;
    let cluster = Cluster::start_with(folder.path(), "egress", 1, |node| node.configure(Node::EGRESS, stanzas));
    let (node, root) = (cluster.active(), &cluster.root);
    let service = ScriptedServer::start(|_| json_response(400, &json!("internal detail")));
    for path in ["sys/namespaces/lab", "lab/sys/namespaces/new", "sys/namespaces/shop", "sys/namespaces/tenant"] {
        node.put_ok(path, root, &json!({}));
    }
    for (namespace, is_allowed) in [("", true), ("lab/", true), ("lab/new/", true), ("shop/", false), ("tenant/", false)] {
        node.put_ok(&format!("{namespace}sys/mounts/consul"), root, &json!({"type": "consul"}));
        let access = json!({"address": service.url.replace("127.0.0.1", "localhost"), "token": "t"});
        node.put_ok(&format!("{namespace}consul/config/access"), root, &access);
        node.put_ok(&format!("{namespace}consul/roles/app"), root, &json!({"consul_policies": "app"}));
        let response = node.get(&format!("{namespace}consul/creds/app"), root).unwrap().1.to_string();
        let expected = if is_allowed { "internal detail" } else { "this namespace may not connect to" };
        assert!(response.contains(expected), "{namespace}: {response}");
    }
}

#[test]
fn an_invalid_stanza_stops_the_server_with_its_cause() {
    for (stanza, expected) in [
        (r#"egress { networks = ["10.0.0.0/8"] }"#, "egress needs namespaces other than root"),
        (r#"egress { namespaces = ["a"] networks = ["db.example"] }"#, "\"db.example\" is not an address or a CIDR block"),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let mut cluster = Cluster::configure(folder.path(), "egress", 1);
        cluster.nodes[0].configure(Node::EGRESS, stanza);
        cluster.nodes[0].spawn();
        let log = cluster.nodes[0].wait_for_failure();
        assert!(log.contains(expected), "{log}");
    }
}
