//! Certificate logins over TLS: at the active node, through a standby, and behind a proxy that terminates TLS. The `pki` engine issues the
//! certificates and reports revocations.

use std::path::Path;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::free_ports;

/// Files with a client's certificate and key.
struct Client {
    issued: Value,
    cert: String,
    key: String,
}

impl Client {
    fn issue(folder: &Path, node: &Node, root: &str, name: &str) -> Self {
        let issued = node.put_ok("pki/issue/client", root, &json!({"common_name": name}))["data"].clone();
        let file = |field: &str| {
            let path = folder.join(format!("{name}.{field}")).display().to_string();
            std::fs::write(&path, issued[field].as_str().unwrap()).unwrap();
            path
        };
        Self { cert: file("certificate"), key: file("private_key"), issued }
    }
}

#[test]
fn a_certificate_logs_in_at_every_node_until_it_is_revoked() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).display().to_string();
    let tls = rcgen::generate_simple_self_signed(vec!["127.0.0.1".to_owned()]).unwrap();
    std::fs::write(path("tls.crt"), tls.cert.pem()).unwrap();
    std::fs::write(path("tls.key"), tls.signing_key.serialize_pem()).unwrap();
    let mut tls_ports = Vec::new();
    let cluster = Cluster::start_with(folder.path(), "certs", 2, |node| {
        let port = free_ports();
        tls_ports.push(port);
        let listener = format!(
            "listener \"tcp\" {{\n  address = \"127.0.0.1:{port}\"\n  tls_cert_file = \"{}\"\n  tls_key_file = \"{}\"\n}}\nstorage \"raft\"",
            path("tls.crt"),
            path("tls.key")
        );
        node.configure("storage \"raft\"", &listener);
        let proxy = "tls_disable = true\n  x_forwarded_for_authorized_addrs = \"127.0.0.1\"\n  \
                     x_forwarded_for_client_cert_header = \"X-Client-Cert\"\n  x_forwarded_for_client_cert_header_decoders = \"URL,DER\"";
        node.configure("tls_disable = true", proxy);
    });
    let (active, root) = (cluster.active(), cluster.root.as_str());
    active.put_ok("sys/mounts/pki", root, &json!({"type": "pki"}));
    let authority = active.put_ok("pki/root/generate/internal", root, &json!({"common_name": "Root", "key_type": "ec"}));
    active.put_ok("pki/config/urls", root, &json!({"ocsp_servers": format!("http://127.0.0.1:{}/v1/pki/ocsp", active.port)}));
    active.put_ok("pki/roles/client", root, &json!({"allow_any_name": true, "key_type": "ec", "ttl": "1h", "server_flag": false}));
    active.put_ok("sys/auth/cert", root, &json!({"type": "cert"}));
    let role = json!({
        "certificate": authority["data"]["certificate"], "allowed_common_names": "web-*", "token_policies": "web", "ocsp_enabled": true
    });
    active.put_ok("auth/cert/certs/web", root, &role);
    let clients = ["web-1", "web-2", "db-1"].map(|name| Client::issue(folder.path(), active, root, name));
    let [valid, revoked, other] = &clients;
    active.put_ok("pki/revoke", root, &json!({"serial_number": revoked.issued["serial_number"]}));

    for (node, port) in cluster.nodes.iter().zip(&tls_ports) {
        let context = format!("at the {} node", if node.port == active.port { "active" } else { "standby" });
        let (address, authority) = (format!("https://127.0.0.1:{port}"), path("tls.crt"));
        let env = [("VAULT_ADDR", address.as_str()), ("VAULT_CACERT", authority.as_str())];
        let run = |args: &[&str], client: &Client, token: &str| {
            let client_args = [format!("-client-cert={}", client.cert), format!("-client-key={}", client.key)];
            let args: Vec<&str> = [args, &[client_args[0].as_str(), &client_args[1]]].concat();
            node.coffer(&args, &[&env[..], &[("VAULT_TOKEN", token)]].concat())
        };
        let log_in = |client| run(&["login", "-method=cert", "-token-only"], client, "");
        let (code, token) = log_in(valid);
        assert_eq!(code, 0, "{context}: {token}");
        let token = token.trim();
        let token_info = node.get("auth/token/lookup-self", token).unwrap().1["data"].clone();
        assert_eq!((&token_info["policies"], &token_info["display_name"]), (&json!(["default", "web"]), &json!("cert-web")), "{context}");
        assert_eq!(token_info["meta"]["common_name"], "web-1", "{context}");
        // A token is renewed only with the certificate of its login.
        let renew = |client| run(&["token", "renew"], client, token);
        assert_eq!(renew(valid).0, 0, "{context}");
        let (code, text) = renew(other);
        assert!(code == 2 && text.contains("no chain matching all constraints"), "{context}: {code} {text}");
        assert_eq!(node.put("auth/token/renew-self", token, &json!({})).unwrap().0, 400, "{context}: without a certificate");
        for (client, words) in [(revoked, "no chain matching all constraints"), (other, "no chain matching all constraints")] {
            let (code, text) = log_in(client);
            assert!(code == 2 && text.contains(words), "{context}: {code} {text}");
        }
        let (code, text) = node.coffer(&["login", "-method=cert"], &env);
        assert!(code == 2 && text.contains("invalid certificate or no client certificate supplied"), "{context}: {code} {text}");

        // Behind a proxy, the client certificate is the one in the proxy's header.
        let escaped = utf8_percent_encode(valid.issued["certificate"].as_str().unwrap(), NON_ALPHANUMERIC).to_string();
        for (headers, expected) in [
            (&[("X-Forwarded-For", "192.0.2.1"), ("X-Client-Cert", &escaped)][..], 200),
            (&[("X-Forwarded-For", "192.0.2.1")], 400),
            (&[("X-Client-Cert", &escaped)], 400),
        ] {
            assert_eq!(node.call_with("POST", "auth/cert/login", headers, Some(&json!({}))).unwrap().0, expected, "{context}: {headers:?}");
        }
    }
}
