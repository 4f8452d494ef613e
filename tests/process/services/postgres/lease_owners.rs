//! Finding and revoking by owner, with two sites and real database users.

use serde_json::{Value, json};

use crate::support::roles::TIMEOUT;
use coffer_testkit::cluster::database::{new_user, set_up};
use coffer_testkit::cluster::performance::wait_until_equal;
use coffer_testkit::cluster::{Client, Set};
use coffer_testkit::{Postgres, wait_until};

fn auth(response: &Value, field: &str) -> String {
    response["auth"][field].as_str().unwrap().to_owned()
}

fn is_valid(node: &Client, token: &str) -> bool {
    node.get("auth/token/lookup-self", token).unwrap().0 == 200
}

#[test]
fn one_command_revokes_what_an_entity_holds_also_at_a_site_that_was_down() {
    let server = Postgres::start();
    server.create_manager();
    let folder = tempfile::tempdir().unwrap();
    let [primary, mut secondary] = Set::new(folder.path()).secondary("second").start();
    let (node, root) = (primary.active(), &primary.root);
    set_up(node, root, &server);
    node.put_ok("sys/policies/acl/app", root, &json!({"policy": r#"path "*" { capabilities = ["read", "update"] }"#}));
    node.put_ok("sys/auth/staff", root, &json!({"type": "userpass"}));
    for name in ["leaver", "colleague"] {
        node.put_ok(&format!("auth/staff/users/{name}"), root, &json!({"password": "p", "token_policies": "app"}));
    }
    wait_until_equal(node, secondary.active());
    let log_in = |node: &Client, name: &str| node.put_ok(&format!("auth/staff/login/{name}"), "", &json!({"password": "p"}));
    let [at_primary, at_secondary] = [node, secondary.active()].map(|node| {
        let [own, other] = ["leaver", "colleague"].map(|name| auth(&log_in(node, name), "client_token"));
        let batch = auth(&node.put_ok("auth/token/create", &own, &json!({"type": "batch"})), "client_token");
        let tokens = [own, batch, other];
        tokens.iter().for_each(|token| drop(new_user(node, token)));
        tokens
    });
    let entity = auth(&log_in(node, "leaver"), "entity_id");

    let coffer = |args: &[&str]| node.coffer(args, &[("VAULT_TOKEN", root), ("VAULT_FORMAT", "json")]);
    let output = |args: &[&str]| serde_json::from_str::<Vec<Value>>(&coffer(args).1).unwrap();
    assert_eq!(output(&["lease", "top"])[0], json!({"owner": entity, "tokens": 2, "leases": 2}));
    assert_eq!(output(&["lease", "top", "-by=role", "-limit=1"]), [json!({"owner": "database/app", "tokens": 0, "leases": 3})]);
    assert_eq!(output(&["lease", "list", "-entity", &entity, "database"]).len(), 2);
    assert_eq!(output(&["lease", "list", "-role=colleague"]).len(), 1);
    assert_eq!(coffer(&["lease", "revoke-entity", "leaver"]).0, 2);
    node.put_ok("sys/namespaces/team", root, &json!({}));
    assert_eq!(coffer(&["lease", "revoke-entity", "-namespace=team", "-force", &entity]).0, 2);
    assert!(output(&["lease", "list", "-namespace=team"]).is_empty());

    secondary.nodes[0].kill();
    assert_eq!(coffer(&["lease", "revoke-entity", &entity]).0, 0);
    assert_eq!(at_primary.map(|token| is_valid(node, &token)), [false, false, true]);
    let later = auth(&log_in(node, "leaver"), "client_token");
    secondary.restart(0, &primary.keys);
    wait_until_equal(node, secondary.active());
    assert_eq!(at_secondary.map(|token| is_valid(secondary.active(), &token)), [false, false, true]);
    wait_until("only the users of the colleague are left", 3 * TIMEOUT, || server.user_count() == 2);
    assert!(is_valid(node, &later));
}
