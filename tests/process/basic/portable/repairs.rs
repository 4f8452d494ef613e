//! Warnings of the repairs that invalidate tokens.

use serde_json::json;

use crate::support::portable::{add_app_role, log_in, lookup, new_secret_id, snapshot, start_pair, token_in};
use crate::support::roles::TIMEOUT;
use coffer_testkit::wait_for;

#[test]
fn a_restore_counts_the_tokens_whose_entity_or_auth_method_it_removes() {
    let folder = tempfile::tempdir().unwrap();
    let [first, _second] = start_pair(folder.path());
    let (node, root) = (first.active(), &first.root);
    add_app_role(&first);
    let file = folder.path().join("before.snap");
    snapshot(&first, "save", &file);
    let of_known_entity = log_in(node);
    let of_new_entity = token_in(&node.put_ok("auth/approle/login", "", &new_secret_id(&first)));
    node.put_ok("sys/auth/staff", root, &json!({"type": "userpass"}));
    node.put_ok("auth/staff/users/ann", root, &json!({"password": "p"}));
    let of_new_method = token_in(&node.put_ok("auth/staff/login/ann", "", &json!({"password": "p"})));

    let output = snapshot(&first, "restore", &file);
    assert!(output.contains("of 2 portable token(s)"), "{output}");
    assert_eq!([of_known_entity, of_new_entity, of_new_method].map(|token| lookup(first.active(), &token).0), [200, 403, 403]);
}

#[test]
fn the_revocation_of_a_site_ends_batch_tokens_only_on_request() {
    for (replaces_key, expected) in [(false, 200), (true, 403)] {
        let folder = tempfile::tempdir().unwrap();
        let [first, second] = start_pair(folder.path());
        let create = json!({"type": "batch", "policies": "default"});
        let token_of_set = || {
            let token = token_in(&second.active().put_ok("auth/token/create-orphan", &second.token, &create));
            (lookup(first.active(), &token).0 == 200).then_some(token)
        };
        let token = wait_for("the set has a key", TIMEOUT, token_of_set).unwrap();
        let request = json!({"id": "second", "force": true, "replace_batch_token_key": replaces_key});
        let response = first.active().put_ok("sys/replication/performance/primary/revoke-secondary", &first.root, &request);
        assert_eq!((response.to_string().contains("batch tokens"), lookup(first.active(), &token).0), (replaces_key, expected));
    }
}
