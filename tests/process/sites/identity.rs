//! Identity in two clusters: one entity per user, whichever cluster the first login uses, and a disabled entity is locked out of both.

use std::sync::Barrier;
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};

use crate::support::pair::start_pair;
use coffer_testkit::cluster::Node;
use coffer_testkit::wait_until;

const TIMEOUT: Duration = Duration::from_secs(60);

fn log_in(node: &Node, mount: &str, name: &str) -> (u16, Value) {
    node.put(&format!("auth/{mount}/login/{name}"), "", &json!({"password": "changeme"})).expect("a response")
}

fn entity(response: &(u16, Value)) -> &str {
    assert_eq!(response.0, 200, "{}", response.1);
    response.1["auth"]["entity_id"].as_str().unwrap_or_default()
}

#[test]
fn simultaneous_first_logins_create_one_entity_and_disabling_it_locks_out_of_both_clusters() {
    let mut pair = start_pair(1);
    let (root, tester) = (pair.primary.root.clone(), pair.tester.clone());
    let (primary, secondary) = (pair.primary.active(), pair.secondary.active());
    for name in ["ann", "bob", "cat", "dan", "eve"] {
        primary.put_ok(&format!("auth/userpass/users/{name}"), &root, &json!({"password": "changeme"}));
    }
    secondary.put_ok("sys/auth/here", &tester, &json!({"type": "userpass", "local": true}));
    secondary.put_ok("auth/here/users/ann", &tester, &json!({"password": "changeme"}));
    wait_until("the users are replicated", TIMEOUT, || {
        secondary.get("auth/userpass/users/eve", &tester).is_some_and(|(status, _)| status == 200)
    });

    for name in ["ann", "bob", "cat", "dan"] {
        let together = Barrier::new(2);
        let at = |node: &Node| {
            together.wait();
            log_in(node, "userpass", name)
        };
        let (first, second) = thread::scope(|scope| {
            let first = scope.spawn(|| at(primary));
            (at(secondary), first.join().unwrap())
        });
        assert!(!entity(&first).is_empty(), "{first:?}");
        assert_eq!(entity(&first), entity(&second), "{name}");
    }

    // A user of a local auth method has a shared entity and a local alias.
    let local = log_in(secondary, "here", "ann");
    let id = entity(&local);
    let entity_data = |node: &Node, token: &str| node.get(&format!("identity/entity/id/{id}"), token).unwrap().1["data"].clone();
    assert_eq!(entity_data(secondary, &tester)["aliases"][0]["name"], "ann");
    assert_eq!((&entity_data(primary, &root)["id"], &entity_data(primary, &root)["aliases"]), (&json!(id), &json!([])));

    // Tokens with an entity alias that doesn't exist yet.
    primary.put_ok("auth/token/roles/ci", &root, &json!({"allowed_entity_aliases": "build-*"}));
    let build =
        |node: &Node, token: &str| node.put("auth/token/create/ci", token, &json!({"entity_alias": "build-1"})).expect("a response");
    wait_until("the role is replicated", TIMEOUT, || {
        secondary.get("auth/token/roles/ci", &tester).is_some_and(|(status, _)| status == 200)
    });
    let remote_entity = build(secondary, &tester);
    assert!(!entity(&remote_entity).is_empty(), "{remote_entity:?}");
    assert_eq!(entity(&remote_entity), entity(&build(primary, &root)));

    // Capabilities of a token through group membership, on the secondary.
    let ann = log_in(secondary, "userpass", "ann");
    let token = ann.1["auth"]["client_token"].as_str().unwrap().to_owned();
    let rule = json!({"policy": "path \"secret/data/{{identity.entity.name}}\" { capabilities = [\"read\", \"update\", \"create\"] }"});
    primary.put_ok("sys/policies/acl/own", &root, &rule);
    primary.put_ok("identity/group", &root, &json!({"name": "all", "policies": "own", "member_entity_ids": [entity(&ann)]}));
    primary.put_ok(&format!("identity/entity/id/{}", entity(&ann)), &root, &json!({"name": "ann"}));
    wait_until("the group membership applies on the secondary", TIMEOUT, || {
        secondary.put("secret/data/ann", &token, &json!({"data": {"v": 1}})).is_some_and(|(code, _)| code == 200)
    });
    assert_eq!(secondary.put("secret/data/bob", &token, &json!({"data": {"v": 1}})).unwrap().0, 403);

    primary.put_ok("identity/entity/name/ann", &root, &json!({"disabled": true}));
    wait_until("the entity is locked out", TIMEOUT, || {
        secondary.get("auth/token/lookup-self", &token).is_some_and(|(code, _)| code == 403)
    });
    assert_eq!((log_in(secondary, "userpass", "ann").0, log_in(primary, "userpass", "ann").0), (403, 403));

    // Without the primary, users with an entity log in as before, and others get a token without an entity.
    let bob = entity(&log_in(secondary, "userpass", "bob")).to_owned();
    pair.primary.nodes[0].kill();
    let secondary = pair.secondary.active();
    assert_eq!(entity(&log_in(secondary, "userpass", "bob")), bob);
    let eve = log_in(secondary, "userpass", "eve");
    assert_eq!(entity(&eve), "");
    assert!(eve.1["warnings"][0].as_str().unwrap_or_default().contains("has no entity"), "{}", eve.1);
}

/// The primary records each passcode as used, also for logins at the secondary.
#[test]
fn a_passcode_is_valid_once_in_both_clusters() {
    let pair = start_pair(1);
    let (root, tester) = (pair.primary.root.clone(), pair.tester.clone());
    let (primary, secondary) = (pair.primary.active(), pair.secondary.active());
    primary.put_ok("sys/mounts/totp", &root, &json!({"type": "totp"}));
    // A long period, so that none ends during the test.
    let method = primary.put_ok("identity/mfa/method/totp", &root, &json!({"issuer": "Us", "period": "1h", "qr_size": 0}));
    let method = method["data"]["method_id"].as_str().unwrap().to_owned();
    let mut codes = Vec::new();
    for name in ["ann", "bob"] {
        primary.put_ok(&format!("auth/userpass/users/{name}"), &root, &json!({"password": "changeme"}));
        let id = entity(&log_in(primary, "userpass", name)).to_owned();
        let key = json!({"method_id": method, "entity_id": id});
        let key = primary.put_ok("identity/mfa/method/totp/admin-generate", &root, &key);
        primary.put_ok(&format!("totp/keys/{name}"), &root, &json!({"url": key["data"]["url"]}));
        codes.push(primary.get(&format!("totp/code/{name}"), &root).unwrap().1["data"]["code"].clone());
    }
    let rule = json!({"mfa_method_ids": [method], "auth_method_types": "userpass"});
    primary.put_ok("identity/mfa/login-enforcement/all", &root, &rule);
    let path = "identity/mfa/login-enforcement/all";
    wait_until("the enforcement is replicated", TIMEOUT, || secondary.get(path, &tester).is_some_and(|(status, _)| status == 200));

    let status = |node: &Node, name: &str, code: &Value| {
        let login = log_in(node, "userpass", name).1;
        let id = &login["auth"]["mfa_requirement"]["mfa_request_id"];
        node.put("sys/mfa/validate", "", &json!({"mfa_request_id": id, "mfa_payload": {method.as_str(): [code]}})).expect("a response").0
    };
    assert_eq!((status(primary, "ann", &codes[0]), status(secondary, "ann", &codes[0])), (200, 403));
    assert_eq!((status(secondary, "bob", &codes[1]), status(primary, "bob", &codes[1])), (200, 403));
}
