//! Token behavior, through the API.

use serde_json::json;

use super::testing::TokenFixture;
use super::{TokenEntry, TokenSpec};
use crate::access::ttl::TtlTerms;
use coffer_barrier::Txn;
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::{Body, EngineError, Grant, TokenKind};
use coffer_types::{Secret, Ttl};

#[tokio::test]
async fn a_token_is_looked_up_and_never_stored() {
    let world = TokenFixture::new().await;
    let root = &world.root;
    let token = world.token(root, "auth/token/create", json!({"policies": ["app"], "ttl": "30m", "display_name": "me"})).await;
    let shown = world.data(&token, Read, "auth/token/lookup-self", json!({})).await;
    assert_eq!(shown["id"], json!(token.expose()));
    assert_eq!(shown["policies"], json!(["app", "default"]));
    assert_eq!(shown["ttl"], json!(1800));
    assert_eq!(shown["display_name"], "token-me");
    assert_eq!(shown["path"], "auth/token/create");
    assert_eq!(shown["orphan"], false);
    let accessor = shown["accessor"].as_str().unwrap().to_owned();
    let by_accessor = world.data(root, Update, "auth/token/lookup-accessor", json!({ "accessor": accessor })).await;
    assert_eq!(by_accessor["id"], "");
    assert_eq!(by_accessor["accessor"], json!(accessor));
    assert_eq!(world.refused(root, "auth/token/lookup", json!({"token": "hvs.none"})).await, "bad token");
    assert_eq!(world.data(root, Update, "auth/token/lookup", json!({})).await["id"], json!(root.expose()));
    assert_eq!(world.refused(root, "auth/token/lookup-accessor", json!({"accessor": "x"})).await, "invalid accessor");
    let of_root = world.data(root, Read, "auth/token/lookup-self", json!({})).await;
    assert_eq!((&of_root["expire_time"], &of_root["ttl"]), (&json!(null), &json!(0)));
}

#[tokio::test]
async fn a_tree_of_tokens_dies_with_its_root_and_orphans_live() {
    let world = TokenFixture::new().await;
    let root = &world.root;
    let parent = world.token(root, "auth/token/create", json!({"policies": ["root"], "ttl": "1h"})).await;
    let child = world.token(&parent, "auth/token/create", json!({"policies": ["root"], "ttl": "1h"})).await;
    let grandchild = world.token(&child, "auth/token/create", json!({"policies": ["a"]})).await;
    let orphan = world.token(&child, "auth/token/create-orphan", json!({"policies": ["a"]})).await;
    world.call(Some(root), Update, "auth/token/revoke", json!({"token": parent.expose()})).await.unwrap();
    for dead in [&parent, &child, &grandchild] {
        assert!(world.find(dead).is_none());
    }
    assert!(world.find(&orphan).is_some());
    world.sweep().await;
    assert!(world.find(&orphan).is_some());
    assert_eq!(world.rows("sys/token/id/"), 2, "root and the orphan");
    assert_eq!(world.rows("sys/token/accessor/"), 2);
    assert_eq!(world.rows("sys/token/parent/"), 0);
    assert_eq!(world.rows("sys/lease/due/"), 1);
}

#[tokio::test]
async fn a_role_has_tokens_made_for_whom_it_allows() {
    let world = TokenFixture::new().await;
    let root = &world.root;
    world.call(Some(root), Update, "auth/token/roles/ci", json!({"allowed_entity_aliases": ["Build-*"]})).await.unwrap();
    let token = world.token(root, "auth/token/create/ci", json!({"entity_alias": "build-1", "policies": ["a"]})).await;
    let entity = world.data(&token, Read, "auth/token/lookup-self", json!({})).await["entity_id"].clone();
    assert!(entity.as_str().is_some_and(|id| id.len() == 36), "{entity}");
    for (alias, is_same) in [("BUILD-1", true), ("build-2", false)] {
        let token = world.token(root, "auth/token/create/ci", json!({"entity_alias": alias, "policies": ["a"]})).await;
        let other = world.data(&token, Read, "auth/token/lookup-self", json!({})).await["entity_id"].clone();
        assert_eq!(other == entity, is_same, "{alias}");
    }
    assert_eq!(world.refused(root, "auth/token/create/ci", json!({"entity_alias": "me"})).await, "invalid 'entity_alias' value");
    let without_role = world.refused(root, "auth/token/create", json!({"entity_alias": "build-1"})).await;
    assert_eq!(without_role, "'entity_alias' is only allowed in combination with token role");
}

/// A secondary may have had no active node when the primary disabled the method, so that nothing was swept.
#[tokio::test]
async fn a_login_ends_with_its_auth_method_and_so_does_what_was_made_with_it() {
    let world = TokenFixture::new().await;
    let mount = world.mount("auth/up/");
    let mut logins = Vec::new();
    for kind in [TokenKind::Service, TokenKind::Batch] {
        let grant = Grant { kind: Some(kind), policies: vec!["a".to_owned()], ..Grant::default() };
        let login = |txn: &mut Txn| world.tokens.login(txn, &mount, "auth/up/login/a", grant.clone(), "", None, world.now());
        logins.push(world.write(login).await.unwrap());
    }
    let child = world.make(TokenSpec { parent: Some(logins[0].key.clone()), ttl: Ttl(60), ..TokenSpec::default() }).await;
    let tokens = [&logins[0].token, &logins[1].token, &child];
    assert!(tokens.iter().all(|token| world.find(token).is_some()));
    *world.mounts.gone.lock() = mount.id.to_string();
    assert!(tokens.iter().all(|token| world.find(token).is_none()));
    assert!(world.find(&world.root).is_some());
}

#[tokio::test]
async fn a_large_tree_dies_in_steps() {
    let world = TokenFixture::new().await;
    let parent = world.token(&world.root, "auth/token/create", json!({"policies": ["root"], "ttl": "1h"})).await;
    let mut children = Vec::new();
    for _ in 0..450 {
        children.push(world.token(&parent, "auth/token/create", json!({"policies": ["a"]})).await);
    }
    world.call(Some(&parent), Update, "auth/token/revoke-self", json!({})).await.unwrap();
    assert!(children.iter().all(|child| world.find(child).is_none()), "dead at once, before any sweep");
    world.sweep().await;
    assert_eq!(world.rows("sys/token/id/"), 1);
    assert_eq!(world.rows("sys/token/parent/") + world.rows("sys/lease/"), 0);
}

#[tokio::test]
async fn a_deep_chain_is_invalid_before_the_sweep() {
    let world = TokenFixture::new().await;
    let first = world.token(&world.root, "auth/token/create", json!({"policies": ["root"], "ttl": "1h"})).await;
    let mut last = first.clone();
    for _ in 0..500 {
        let parent = world.find(&last).unwrap().key;
        last = world.make(TokenSpec { parent: Some(parent), ttl: Ttl(60), ..TokenSpec::default() }).await;
    }
    assert!(world.find(&last).is_some());
    world.call(Some(&first), Update, "auth/token/revoke-self", json!({})).await.unwrap();
    assert!(world.find(&last).is_none());
    world.sweep().await;
    assert_eq!(world.rows("sys/token/id/"), 1);
}

/// Together, the rows exceed the maximum size of a log entry.
#[tokio::test]
async fn tokens_with_much_metadata_end_as_others_do() {
    let world = TokenFixture::new().await;
    let note = |bytes: usize| json!({"policies": ["a"], "meta": {"note": "x".repeat(bytes)}});
    assert!(world.refused(&world.root, "auth/token/create", note(900_000)).await.contains("has at most"));
    for (way, lives) in [("revoke", false), ("revoke-orphan", true)] {
        let parent = world.token(&world.root, "auth/token/create", json!({"policies": ["root"], "ttl": "1h"})).await;
        let mut children = Vec::new();
        for bytes in [[100_000; 27].as_slice(), &[800_000; 3]].concat() {
            children.push(world.token(&parent, "auth/token/create", note(bytes)).await);
        }
        world.call(Some(&world.root), Update, &format!("auth/token/{way}"), json!({"token": parent.expose()})).await.unwrap();
        world.sweep().await;
        assert!(world.find(&parent).is_none());
        assert!(children.iter().all(|child| world.find(child).is_some() == lives), "{way}");
    }
    assert_eq!(world.rows("sys/token/id/"), 1 + 30);
    world.call(Some(&world.root), Update, "sys/leases/revoke-prefix/auth/token/create", json!({})).await.unwrap();
    world.sweep().await;
    assert_eq!(world.rows("sys/token/id/"), 1);
}

/// The command line sends this for `-policy="$UNSET"`.
#[tokio::test]
async fn a_policy_without_a_name_is_none_and_not_all_of_the_creators() {
    let world = TokenFixture::new().await;
    for path in ["auth/token/create", "auth/token/create-orphan"] {
        let token = world.token(&world.root, path, json!({"policies": [""]})).await;
        let found = world.find(&token).unwrap();
        assert_eq!((found.entry.policies.clone(), found.entry.expires_ms.is_some()), (vec!["default".to_owned()], true));
    }
}

#[tokio::test]
async fn whoever_has_the_key_of_batch_tokens_makes_none_that_is_all_powerful() {
    let world = TokenFixture::new().await;
    let forged = |policy: &str| TokenEntry {
        is_batch: true,
        policies: vec![policy.to_owned()],
        expires_ms: Some(u64::MAX),
        ..TokenEntry::default()
    };
    for (policy, is_good) in [("a", true), ("root", false)] {
        let token = world.write(|txn| Ok(world.tokens.seal_batch(txn, &forged(policy))?)).await.unwrap();
        assert_eq!(world.find(&token).is_some(), is_good, "{policy}");
    }
}

#[tokio::test]
async fn revoking_a_token_alone_makes_its_children_orphans() {
    let world = TokenFixture::new().await;
    let parent = world.token(&world.root, "auth/token/create", json!({"policies": ["root"], "ttl": "1h"})).await;
    let child = world.token(&parent, "auth/token/create", json!({"policies": ["a"]})).await;
    world.call(Some(&world.root), Update, "auth/token/revoke-orphan", json!({"token": parent.expose()})).await.unwrap();
    world.sweep().await;
    assert!(world.find(&parent).is_none());
    assert!(world.find(&child).unwrap().entry.parent.is_empty());
}

#[tokio::test]
async fn a_token_is_used_as_often_as_it_may() {
    let world = TokenFixture::new().await;
    let token = world.token(&world.root, "auth/token/create", json!({"policies": ["a"], "num_uses": 2})).await;
    let shown = world.data(&token, Read, "auth/token/lookup-self", json!({})).await;
    assert_eq!(shown["num_uses"], 1);
    assert!(world.call(Some(&token), Read, "auth/token/lookup-self", json!({})).await.is_ok(), "the last use succeeds");
    assert!(matches!(world.call(Some(&token), Read, "auth/token/lookup-self", json!({})).await, Err(EngineError::Denied)));
    world.sweep().await;
    assert_eq!(world.rows("sys/token/id/"), 1);
    let limited = world.token(&world.root, "auth/token/create", json!({"policies": ["root"], "ttl": "1h", "num_uses": 5})).await;
    let text = world.refused(&limited, "auth/token/create", json!({})).await;
    assert_eq!(text, "restricted use token cannot generate child tokens");
}

#[tokio::test]
async fn a_token_ends_and_renewing_is_capped() {
    let world = TokenFixture::new().await;
    let token = world.token(&world.root, "auth/token/create", json!({"policies": ["a"], "ttl": 100, "explicit_max_ttl": 150})).await;
    world.node.clock.advance(90);
    let reply = world.call(Some(&token), Update, "auth/token/renew-self", json!({"increment": 100})).await.unwrap();
    let Body::Auth(auth) = reply.body else { panic!("an auth block") };
    assert_eq!(auth.fields["lease_duration"], 60);
    assert_eq!(reply.warnings.len(), 1);
    world.node.clock.advance(60);
    assert!(world.find(&token).is_none(), "dead at its end, before any sweep");
    world.sweep().await;
    assert_eq!(world.rows("sys/token/id/"), 1);
    assert_eq!(world.rows("sys/lease/"), 0);
}

#[tokio::test]
async fn renewing_without_an_increment_gives_what_the_token_was_made_with() {
    let world = TokenFixture::new().await;
    for (data, expected) in [
        (json!({"policies": "a", "ttl": "10m"}), 600),
        (json!({"policies": "a", "ttl": "2h"}), 7200),
        (json!({"policies": "a"}), 3600),
        (json!({"policies": "a", "ttl": "10m", "explicit_max_ttl": "11m"}), 560),
        (json!({"policies": "a", "ttl": "10m", "period": "5m"}), 300),
    ] {
        let token = world.token(&world.root, "auth/token/create", data.clone()).await;
        world.node.clock.advance(100);
        for increment in [json!({}), json!({"increment": 0})] {
            assert_eq!(world.renewed(&token, increment).await, expected, "{data}");
        }
    }
}

#[tokio::test]
async fn a_token_with_the_id_of_a_revoked_one_does_not_revive_its_batch_tokens() {
    let world = TokenFixture::new().await;
    let (create, batch) = (json!({"id": "again"}), json!({"policies": ["a"], "type": "batch", "ttl": 60}));
    // Issues the token again without its parent's accessor, on a node whose clock is `lag_ms` behind.
    let without_accessor = async |token: &Secret<String>, lag_ms: u64| {
        let entry = world.find(token).unwrap().entry;
        let entry = TokenEntry { parent_accessor: String::new(), issued_ms: entry.issued_ms - lag_ms, ..TokenEntry::clone(&entry) };
        world.write(|txn| Ok(world.tokens.seal_batch(txn, &entry)?)).await.unwrap()
    };
    let parent = world.token(&world.root, "auth/token/create", create.clone()).await;
    let current = world.token(&parent, "auth/token/create", batch.clone()).await;
    let by_time = without_accessor(&current, 0).await;
    assert!(world.find(&by_time).is_some());

    for is_later in [false, true] {
        world.call(Some(&parent), Update, "auth/token/revoke-self", json!({})).await.unwrap();
        world.node.clock.advance(is_later.into());
        world.token(&world.root, "auth/token/create", create.clone()).await;
        assert!(world.find(&current).is_none());
    }
    assert!(world.find(&by_time).is_none());
    assert!(world.find(&world.token(&parent, "auth/token/create", batch.clone()).await).is_some());

    let random = world.token(&world.root, "auth/token/create", json!({})).await;
    let lagging = without_accessor(&world.token(&random, "auth/token/create", batch).await, 500).await;
    assert!(world.find(&lagging).is_some());
}

#[tokio::test]
async fn batch_tokens_are_stored_nowhere_and_can_little() {
    let world = TokenFixture::new().await;
    let root = &world.root;
    let rows = world.rows("");
    let parent = world.token(root, "auth/token/create", json!({"policies": ["root"], "ttl": "1h"})).await;
    let batch = world.token(&parent, "auth/token/create", json!({"policies": ["a"], "type": "batch", "ttl": 60})).await;
    assert!(batch.expose().starts_with("hvb."));
    assert_eq!(world.rows("sys/token/id/"), 2);
    let shown = world.data(&batch, Read, "auth/token/lookup-self", json!({})).await;
    assert_eq!((&shown["accessor"], &shown["renewable"], &shown["type"]), (&json!(""), &json!(false), &json!("batch")));
    for (path, text) in [
        ("auth/token/renew", "batch tokens cannot be renewed"),
        ("auth/token/revoke", "batch tokens cannot be revoked"),
        ("auth/token/revoke-orphan", "batch tokens cannot be revoked"),
    ] {
        assert_eq!(world.refused(root, path, json!({"token": batch.expose()})).await, text);
    }
    let mut forged = batch.expose().clone();
    forged.replace_range(20..21, if &forged[20..21] == "A" { "B" } else { "A" });
    assert!(world.find(&Secret::new(forged)).is_none());
    let text = world.refused(root, "auth/token/create", json!({"policies": ["root"], "type": "batch"})).await;
    assert_eq!(text, "batch tokens cannot be root tokens");
    world.call(Some(&parent), Update, "auth/token/revoke-self", json!({})).await.unwrap();
    assert!(world.find(&batch).is_none(), "it dies with its parent");
    world.sweep().await;
    assert_eq!(world.rows(""), rows);
}

#[tokio::test]
async fn what_needs_sudo_is_refused_without_it() {
    let world = TokenFixture::new().await;
    let policy = r#"path "auth/token/create" { capabilities = ["update"] }"#;
    world.call(Some(&world.root), Update, "sys/policies/acl/maker", json!({ "policy": policy })).await.unwrap();
    let maker = world.token(&world.root, "auth/token/create", json!({"policies": ["maker"]})).await;
    for (data, text) in [
        (json!({"no_parent": true}), "root or sudo privileges required to create orphan token"),
        (json!({"period": "1h"}), "root or sudo privileges required to create periodic token"),
        (json!({"id": "mine"}), "root or sudo privileges required to specify token id"),
        (json!({"policies": ["root"]}), "child policies must be subset of parent"),
        (json!({"policies": ["other"]}), "child policies must be subset of parent"),
        (json!({"ttl": "-1s"}), "ttl must be positive"),
        (json!({"type": "odd"}), "invalid 'token_type' value"),
    ] {
        assert_eq!(world.refused(&maker, "auth/token/create", data).await, text);
    }
    assert!(matches!(world.call(Some(&maker), Update, "auth/token/create-orphan", json!({})).await, Err(EngineError::Denied)));
    let policy = r#"path "auth/token/create*" { capabilities = ["update"] }"#;
    world.call(Some(&world.root), Update, "sys/policies/acl/maker", json!({ "policy": policy })).await.unwrap();
    let orphan = world.token(&maker, "auth/token/create-orphan", json!({})).await;
    assert!(world.find(&orphan).unwrap().entry.parent.is_empty(), "a path of its own, so that a policy can allow this alone");
    assert_eq!(
        world.refused(&maker, "auth/token/create-orphan", json!({"policies": ["other"]})).await,
        "child policies must be subset of parent"
    );
    let child = world.token(&maker, "auth/token/create", json!({})).await;
    assert_eq!(world.find(&child).unwrap().entry.policies, ["default", "maker"]);
    let own = world.token(&world.root, "auth/token/create", json!({"id": "mine"})).await;
    assert_eq!(own.expose(), "mine");
    assert_eq!(world.refused(&world.root, "auth/token/create", json!({"id": "mine"})).await, "cannot create a token with a duplicate ID");
}

#[tokio::test]
async fn roles_say_what_tokens_are() {
    let world = TokenFixture::new().await;
    let root = &world.root;
    let role = json!({"allowed_policies": "a,b", "orphan": true, "period": "1h", "path_suffix": "end", "renewable": true});
    world.call(Some(root), Update, "auth/token/roles/r", role).await.unwrap();
    let shown = world.data(root, Read, "auth/token/roles/r", json!({})).await;
    assert_eq!((&shown["period"], &shown["token_period"], &shown["name"]), (&json!(3600), &json!(3600), &json!("r")));
    let token = world.token(root, "auth/token/create/r", json!({})).await;
    let shown = world.data(root, Update, "auth/token/lookup", json!({"token": token.expose()})).await;
    assert_eq!(shown["policies"], json!(["a", "b", "default"]));
    assert_eq!(shown["path"], "auth/token/create/r/end");
    assert_eq!((&shown["orphan"], &shown["period"], &shown["role"]), (&json!(true), &json!(3600), &json!("r")));
    assert_eq!(world.refused(root, "auth/token/create/none", json!({})).await, "unknown role none");
    assert_eq!(world.data(root, List, "auth/token/roles/", json!({})).await["keys"], json!(["r"]));
    world.call(Some(root), Delete, "auth/token/roles/r", json!({})).await.unwrap();
    let text = world.refused(root, "auth/token/renew", json!({"token": token.expose()})).await;
    assert!(text.contains("could not be found, not renewing"), "{text}");
}

#[tokio::test]
async fn what_a_role_says_of_lives_counts_at_the_next_renewal() {
    let world = TokenFixture::new().await;
    let none = json!(null);
    // Period and explicit maximum of: the role, the request, the role after a change; TTL at creation and after a renewal.
    for (role, own, later, at_first, then) in [
        ((3600, 0), json!({}), (0, 0), (json!(3600), 0), (none.clone(), 0)),
        ((3600, 0), json!({}), (600, 900), (json!(3600), 0), (json!(600), 900)),
        ((3600, 0), json!({"period": 600}), (0, 0), (json!(600), 0), (json!(600), 0)),
        ((3600, 0), json!({"period": 7200}), (300, 0), (json!(3600), 0), (json!(300), 0)),
        ((0, 7200), json!({"explicit_max_ttl": 3600}), (0, 9000), (none.clone(), 3600), (none.clone(), 3600)),
    ] {
        let write = async |(period, max): (u64, u64)| {
            let data = json!({"allowed_policies": "a", "token_period": period, "token_explicit_max_ttl": max});
            world.call(Some(&world.root), Update, "auth/token/roles/r", data).await.unwrap();
        };
        let has = async |token, expected: &(serde_json::Value, u64)| {
            let shown = world.data(token, Read, "auth/token/lookup-self", json!({})).await;
            assert_eq!((&shown["period"], &shown["explicit_max_ttl"]), (&expected.0, &json!(expected.1)), "{role:?} {own} {later:?}");
        };
        write(role).await;
        let token = world.token(&world.root, "auth/token/create/r", own.clone()).await;
        has(&token, &at_first).await;
        write(later).await;
        world.renewed(&token, json!({})).await;
        has(&token, &then).await;
    }
}

#[tokio::test]
async fn a_token_without_own_terms_follows_its_role() {
    let world = TokenFixture::new().await;
    let made = TokenSpec {
        role: "r".to_owned(),
        policies: vec!["default".to_owned()],
        renewable: true,
        ttl: Ttl(360),
        terms: TtlTerms { period_secs: 360, ..TtlTerms::default() },
        ..TokenSpec::default()
    };
    let token = world.make(made).await;
    for period in [600, 120, 360] {
        let data = json!({"allowed_policies": "a", "token_period": period});
        world.call(Some(&world.root), Update, "auth/token/roles/r", data).await.unwrap();
        assert_eq!(world.renewed(&token, json!({})).await, period);
    }
}

#[tokio::test]
async fn a_mount_of_batch_tokens_gives_these_to_users_with_a_period() {
    let world = TokenFixture::new().await;
    let mount = world.mount("auth/up/");
    let grant = Grant { kind: Some(TokenKind::Batch), period: Ttl(60), num_uses: 3, ..Grant::default() };
    let login = |txn: &mut Txn| world.tokens.login(txn, &mount, "auth/up/login/a", grant.clone(), "", None, world.now());
    assert!(world.write(login).await.unwrap().entry.is_batch);
}

#[tokio::test]
async fn a_login_never_makes_a_root_token() {
    let world = TokenFixture::new().await;
    let login = |policies: &[&str], kind| {
        let grant = Grant {
            policies: policies.iter().map(|name| (*name).to_owned()).collect(),
            display_name: "userpass-a".to_owned(),
            kind: Some(kind),
            renewable: true,
            ttl: Ttl(60),
            ..Grant::default()
        };
        let mount = world.mount("auth/userpass/");
        let world = &world;
        async move { world.write(|txn| world.tokens.login(txn, &mount, "auth/userpass/login/a", grant.clone(), "", None, world.now())).await }
    };
    for name in ["root", "ROOT", " Root "] {
        let refused = login(&["a", name], TokenKind::Service).await.unwrap_err().to_string();
        assert_eq!(refused, "auth methods cannot create root tokens");
    }
    let made = login(&["A"], TokenKind::Service).await.unwrap();
    assert_eq!(made.entry.policies, ["a", "default"]);
    assert!(made.entry.parent.is_empty());
    let auth = made.auth(None, world.now());
    assert_eq!((&auth.fields["lease_duration"], &auth.fields["orphan"]), (&json!(60), &json!(true)));
    assert!(login(&["a"], TokenKind::Batch).await.unwrap().token.expose().starts_with("hvb."));
}

#[tokio::test]
async fn capabilities_are_those_that_count() {
    let world = TokenFixture::new().await;
    let root = &world.root;
    world.call(Some(root), Update, "sys/policy/App", json!({"rules": r#"path "secret/*" { policy = "read" }"#})).await.unwrap();
    let token = world.token(root, "auth/token/create", json!({"policies": ["app"]})).await;
    let shown = world.data(&token, Update, "sys/capabilities-self", json!({"paths": ["secret/a", "sys/mounts"]})).await;
    assert_eq!(shown, json!({"secret/a": ["list", "read"], "sys/mounts": ["deny"]}));
    let shown = world.data(root, Update, "sys/capabilities", json!({"token": token.expose(), "path": "secret/a"})).await;
    assert_eq!(shown["capabilities"], json!(["list", "read"]));
    let root_shown = world.data(root, Update, "sys/capabilities-self", json!({"paths": "x"})).await;
    assert_eq!(root_shown["capabilities"], json!(["root"]));
    world.call(Some(root), Update, "sys/policies/acl/app", json!({"policy": r#"path "secret/*" { policy = "deny" }"#})).await.unwrap();
    let shown = world.data(&token, Update, "sys/capabilities-self", json!({"path": "secret/a"})).await;
    assert_eq!(shown["capabilities"], json!(["deny"]), "a changed policy counts at once");
    world.call(Some(root), Delete, "sys/policies/acl/APP", json!({})).await.unwrap();
    let list = world.data(root, List, "sys/policies/acl/", json!({})).await;
    assert_eq!(list["keys"], json!(["default", "root"]));
    for (path, text) in [
        ("sys/policies/acl/root", "cannot update \"root\" policy"),
        ("sys/policies/acl/response-wrapping", "cannot update \"response-wrapping\" policy"),
    ] {
        assert_eq!(world.refused(root, path, json!({"policy": "path \"a\" {}"})).await, text);
    }
    assert!(world.refused(root, "sys/policies/acl/x", json!({"policy": "nonsense {"})).await.starts_with("failed to parse policy: "));
    let text = world.call(Some(root), Delete, "sys/policies/acl/default", json!({})).await.unwrap_err().to_string();
    assert_eq!(text, "cannot delete default policy");
}

#[tokio::test]
async fn names_of_policies_may_have_slashes() {
    let world = TokenFixture::new().await;
    let root = &world.root;
    let policy = json!({"policy": r#"path "secret/*" { capabilities = ["read"] }"#});
    for path in ["sys/policies/acl/team/app", "sys/policy/team", "sys/policies/acl/Team/Deep/er/"] {
        world.call(Some(root), Update, path, policy.clone()).await.unwrap();
    }
    let listed = world.data(root, List, "sys/policies/acl/", json!({})).await;
    assert_eq!(listed["keys"], json!(["default", "root", "team", "team/app", "team/deep/er"]));
    assert_eq!(world.data(root, Read, "sys/policy/team/app", json!({})).await["name"], "team/app");
    let token = world.token(root, "auth/token/create", json!({"policies": ["team/app"]})).await;
    let shown = world.data(&token, Update, "sys/capabilities-self", json!({"path": "secret/a"})).await;
    assert_eq!(shown["capabilities"], json!(["read"]));
    world.call(Some(root), Delete, "sys/policies/acl/team/app", json!({})).await.unwrap();
    assert_eq!(world.data(root, List, "sys/policy", json!({})).await["keys"], json!(["default", "root", "team", "team/deep/er"]));
    for path in ["sys/policies/acl", "sys/policies/acl/", "sys/policy/"] {
        assert!(matches!(world.call(Some(root), Update, path, policy.clone()).await, Err(EngineError::Unsupported)), "{path}");
    }
}

#[tokio::test]
async fn a_use_is_counted_for_every_node() {
    let world = TokenFixture::new().await;
    let token = world.token(&world.root, "auth/token/create", json!({"policies": ["a"], "num_uses": 3})).await;
    world.call(Some(&token), Read, "auth/token/lookup-self", json!({})).await.unwrap();
    // State that another node would find if it became active now.
    assert_eq!(world.find(&token).unwrap().entry.num_uses, 2);
}

#[tokio::test]
async fn a_child_may_be_used_where_its_parent_may_unless_a_role_says_otherwise() {
    let world = TokenFixture::new().await;
    let parent = TokenSpec { policies: vec!["root".to_owned()], bound_cidrs: vec!["10.0.0.0/8".to_owned()], ..TokenSpec::default() };
    let parent = world.make(parent).await;
    for (role, cidrs) in [("open", ""), ("bound", "10.1.0.0/16")] {
        let role = format!("auth/token/roles/{role}");
        world.call(Some(&world.root), Update, &role, json!({"allowed_policies": "a", "token_bound_cidrs": cidrs})).await.unwrap();
    }
    for (path, data, expected) in [
        ("create", json!({"policies": ["a"]}), json!(["10.0.0.0/8"])),
        ("create", json!({"policies": ["a"], "type": "batch"}), json!(["10.0.0.0/8"])),
        ("create", json!({"policies": ["a"], "no_parent": true}), json!(null)),
        ("create-orphan", json!({"policies": ["a"]}), json!(null)),
        ("create/open", json!({}), json!(null)),
        ("create/bound", json!({}), json!(["10.1.0.0/16"])),
    ] {
        let child = world.token(&parent, &format!("auth/token/{path}"), data).await;
        let shown = world.data(&world.root, Update, "auth/token/lookup", json!({"token": child.expose()})).await;
        assert_eq!(shown["bound_cidrs"], expected, "{path}");
    }
}
