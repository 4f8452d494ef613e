//! Namespaces of real servers: two replicating clusters here, and a single cluster in the modules.

mod api;
mod egress;
mod host;

use serde_json::json;

use crate::support::TIMEOUT;
use crate::support::pair::start_pair;
use coffer_testkit::cluster::Node;
use coffer_testkit::wait_until;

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
