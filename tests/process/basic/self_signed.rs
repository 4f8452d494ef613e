//! Common mistakes in TLS files: a self-signed certificate of `openssl req -x509`, which is a CA certificate and a server certificate, and
//! a key without line ends.

use std::time::Duration;

use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};

use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::{free_ports, wait_until};

/// Creates a self-signed certificate. Returns certificate and key.
fn self_signed() -> (String, String) {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    (params.self_signed(&key).unwrap().pem(), key.serialize_pem())
}

#[test]
fn nodes_and_clients_trust_a_self_signed_certificate() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).display().to_string();
    let (cert, key) = self_signed();
    std::fs::write(path("tls.crt"), cert).unwrap();
    std::fs::write(path("tls.key"), key).unwrap();
    // Ports for HTTP and TLS of each node.
    let mut ports: Vec<(u16, u16)> = Vec::new();
    let cluster = Cluster::start_with(folder.path(), "selfsigned", 2, |node| {
        for (plain, tls) in &ports {
            let leader = format!("https://127.0.0.1:{tls}\"\n    leader_ca_cert_file = \"{}\"\n  ", path("tls.crt"));
            node.configure(
                &format!("{{ leader_api_addr = \"http://127.0.0.1:{plain}\" }}"),
                &format!("{{\n    leader_api_addr = \"{leader}}}"),
            );
        }
        let tls = free_ports();
        ports.push((node.port, tls));
        let files = format!("tls_cert_file = \"{}\"\n  tls_key_file = \"{}\"", path("tls.crt"), path("tls.key"));
        let listener = format!("listener \"tcp\" {{\n  address = \"127.0.0.1:{tls}\"\n  {files}\n}}\nstorage \"raft\"");
        node.configure("storage \"raft\"", &listener);
    });
    for (node, (_, tls)) in cluster.nodes.iter().zip(&ports) {
        let (address, authority) = (format!("https://127.0.0.1:{tls}"), path("tls.crt"));
        let status = || node.coffer(&["status"], &[("VAULT_ADDR", &address), ("VAULT_CACERT", &authority)]);
        wait_until("the command line trusts the server", Duration::from_secs(30), || status().0 == 0);
        let (code, text) = node.coffer(&["status"], &[("VAULT_ADDR", &address)]);
        assert!(code == 1 && text.contains("certificate"), "{code} {text}");
    }
}

#[test]
fn a_damaged_key_is_never_printed() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).display().to_string();
    let (cert, key) = self_signed();
    std::fs::write(path("tls.crt"), cert).unwrap();
    std::fs::write(path("tls.key"), key.replace('\n', "")).unwrap();
    let node = Node::new(folder.path(), "damaged", "damaged", free_ports(), &[]);
    node.configure("tls_disable = true", &format!("tls_cert_file = \"{}\"\n  tls_key_file = \"{}\"", path("tls.crt"), path("tls.key")));
    let (crt, key_file) = (path("tls.crt"), path("tls.key"));
    let client =
        [("VAULT_ADDR", "https://127.0.0.1:1"), ("VAULT_CLIENT_CERT", &crt), ("VAULT_CLIENT_KEY", &key_file), ("VAULT_CACERT", &crt)];
    let middle = &key.lines().nth(1).unwrap()[..16];
    // Errors could also contain the key as a list of bytes.
    let numbers = format!("{}, {}, {}", middle.as_bytes()[0], middle.as_bytes()[1], middle.as_bytes()[2]);
    for (code, text) in [node.coffer(&["server", &format!("-config={}", node.config().display())], &[]), node.coffer(&["status"], &client)]
    {
        assert!(code != 0 && text.contains("tls.key") && text.contains("no line breaks"), "{code} {text}");
        assert!(!text.contains(middle) && !text.contains(&numbers), "{text}");
    }
}
