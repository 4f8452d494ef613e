//! The auth methods `aws`, `kerberos` and `radius` after a move from Vault.

use std::time::Duration;

use serde_json::json;

use crate::support::migrate::{check_equal, data, json_of, keys_file, sample};
use coffer_testkit::cluster::Node;
use coffer_testkit::{free_ports, wait_until};

#[test]
fn logins_of_vault_are_carried() {
    let folder = tempfile::tempdir().unwrap();
    let mut node = Node::new(folder.path(), "new", "new-0", free_ports(), &[]);
    node.start();
    let (keys, backup) = (keys_file(folder.path(), "logins"), sample("logins.snap"));
    // Each server of Vault 2 has the mount `agent-registry`, which is empty here and needs no decision.
    let (code, output) = node.coffer(&["operator", "migrate", &keys, &backup], &[]);
    assert_eq!(code, 0, "{output}");
    wait_until("the node is active", Duration::from_secs(30), || node.health() == 200);

    let (seen, root) = (json_of("logins.seen.json"), json_of("logins.keys.json")["root_token"].as_str().unwrap().to_owned());
    for (path, expected) in seen.as_object().unwrap().iter().filter(|(path, _)| path.contains('/')) {
        check_equal(expected, &data(&node, path, &root), path);
    }
    assert_eq!(data(&node, "auth/aws/role/tagged", &root)["role_tag"], "VaultRole");
    // An update checks the stored keytab.
    node.put_ok("auth/kerberos/config", &root, &json!({ "service_account": "HTTP/vault.example.com@EXAMPLE.COM" }));

    // Without credentials, a login or renewal stops at its last step, the lookup of the instance.
    node.put_ok("auth/aws/config/client", &root, &json!({ "access_key": "", "secret_key": "" }));
    let mut login = seen["login"].clone();
    assert_eq!(node.put("auth/aws/login", "", &login).unwrap().1["errors"], json!(["client nonce mismatch"]));
    login["nonce"] = seen["nonce"].clone();
    let renewal = node.put("auth/token/renew-self", seen["token"].as_str().unwrap(), &json!({}));
    for (_, response) in [node.put("auth/aws/login", "", &login).unwrap(), renewal.unwrap()] {
        assert!(response.to_string().contains("Coffer has no credentials for AWS"), "{response}");
    }
}
