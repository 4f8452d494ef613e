//! `operator migrate -go-live` ends the hold only if the old server is sealed, or after a confirmation.

use serde_json::json;

use crate::support::certificate_authority::CertificateAuthority;
use crate::support::migrate::{data, moved, root_token};
use coffer_testkit::cluster::Node;
use coffer_testkit::free_ports;

/// Adds a listener with a certificate of a private authority, and returns the flag for its address.
fn add_tls_listener(node: &Node) -> String {
    let (cert, key) = CertificateAuthority::new().sign(&["127.0.0.1"]);
    std::fs::write(node.folder().with_extension("crt"), cert).unwrap();
    std::fs::write(node.folder().with_extension("key"), key).unwrap();
    let (address, name) = (format!("127.0.0.1:{}", free_ports()), node.folder().display().to_string());
    let settings = format!("address = \"{address}\"\n tls_cert_file = \"{name}.crt\"\n tls_key_file = \"{name}.key\"");
    node.configure("storage \"raft\" {", &format!("listener \"tcp\" {{\n {settings}\n}}\nstorage \"raft\" {{"));
    format!("-source=https://{address}")
}

#[test]
fn the_cluster_stays_held_until_the_old_server_is_known_to_be_out_of_service() {
    let folder = tempfile::tempdir().unwrap();
    let (new, root) = (moved(folder.path(), "new", "logins"), root_token("logins"));
    let mut old = Node::new(folder.path(), "old", "old", free_ports(), &[]);
    let (source, with_tls) = (format!("-source=http://127.0.0.1:{}", old.port), add_tls_listener(&old));
    let go_live = |flags: &[&str]| new.coffer(&[&["operator", "migrate", "-go-live"], flags].concat(), &[("VAULT_TOKEN", &root)]);
    let check_held = |flags: &[&str], cause: &str| {
        let (code, output) = go_live(flags);
        assert!(code == 1 && output.contains(cause), "{output}");
        assert_eq!(data(&new, "sys/hold", &root)["held"], true);
    };
    check_held(&[], "-source-stopped");
    check_held(&[&source], "connection refused");
    old.start();
    check_held(&[&with_tls], "failed to verify certificate");
    check_held(&[&source], "not initialized");
    let init = old.put_ok("sys/init", "", &json!({ "secret_shares": 1, "secret_threshold": 1 }));
    old.unseal(&[init["keys"][0].as_str().unwrap().to_owned()]);
    check_held(&[&source, "-source-stopped"], "is unsealed");
    old.terminate();
    old.start();
    let (code, output) = go_live(&[&source]);
    assert!(code == 0 && output.contains("The cluster is live:"), "{output}");
    assert_eq!(data(&new, "sys/hold", &root)["held"], false);
}
