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
