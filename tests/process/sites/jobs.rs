//! Jobs that need no external system.

use serde_json::{Value, json};

use crate::support::jobs::status;
use crate::support::roles::TIMEOUT;
use coffer_testkit::cluster::Set;
use coffer_testkit::cluster::performance::wait_until_equal;
use coffer_testkit::wait_until;

#[test]
fn tokens_of_a_moved_auth_method_are_revoked_at_a_secondary() {
    let folder = tempfile::tempdir().unwrap();
    let [primary, secondary] = Set::new(folder.path()).secondary("second").start();
    let node = secondary.active();
    node.put_ok("sys/auth/old", &secondary.token, &json!({"type": "userpass"}));
    primary.active().put_ok("auth/old/users/ann", &primary.root, &json!({"password": "p"}));
    wait_until_equal(primary.active(), node);
    let log_in =
        |mount: &str| node.put_ok(&format!("auth/{mount}/login/ann"), "", &json!({"password": "p"}))["auth"]["client_token"].take();
    let lookup = |token: &Value| status(node, token.as_str().unwrap(), "GET auth/token/lookup-self");
    let before = log_in("old");
    node.put_ok("sys/remount", &secondary.token, &json!({"from": "auth/old", "to": "auth/new"}));
    wait_until_equal(primary.active(), node);
    assert_eq!(lookup(&before), 403);
    let after = log_in("new");
    wait_until("the token is revoked", TIMEOUT, || status(node, &secondary.token, "LIST sys/leases/lookup/auth/old") == 404);
    assert_eq!([lookup(&before), lookup(&after)], [403, 200]);
}

#[test]
fn a_move_ends_the_leases_of_certificates_but_revokes_none_at_any_site() {
    let folder = tempfile::tempdir().unwrap();
    let [primary, secondary] = Set::new(folder.path()).secondary("second").start();
    let write = |path, body: Value| primary.active().put_ok(path, &primary.root, &body);
    write("sys/mounts/old", json!({"type": "pki"}));
    write("old/root/generate/internal", json!({"common_name": "Root", "key_type": "ec"}));
    write("old/roles/r", json!({"allow_any_name": true, "key_type": "ec", "ttl": "1h", "generate_lease": true}));
    wait_until_equal(primary.active(), secondary.active());
    let sites = [(primary.active(), &primary.root), (secondary.active(), &secondary.token)];
    let issue = |mount: &str| sites.map(|(node, token)| node.put_ok(&format!("{mount}/issue/r"), token, &json!({"common_name": "a.b"})));
    let before = issue("old");
    write("sys/remount", json!({"from": "old", "to": "new"}));
    wait_until_equal(primary.active(), secondary.active());
    for (((node, token), before), after) in sites.into_iter().zip(before).zip(issue("new")) {
        let is_revoked = |issued: &Value| {
            let path = format!("new/cert/{}", issued["data"]["serial_number"].as_str().unwrap());
            node.get(&path, token).unwrap().1["data"]["revocation_time"].as_u64().unwrap() > 0
        };
        wait_until("the lease has ended", TIMEOUT, || status(node, token, "LIST sys/leases/lookup/old") == 404);
        node.put_ok("sys/leases/revoke-prefix/new", token, &json!({}));
        assert_eq!([is_revoked(&before), is_revoked(&after)], [false, true]);
    }
}
