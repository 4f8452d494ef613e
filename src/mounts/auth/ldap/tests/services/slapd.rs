//! Logins with a real OpenLDAP.

mod rotation;

use super::super::*;

#[tokio::test]
async fn users_and_groups_are_mapped_to_policies() {
    let (mut harness, _server, _) = mounted();
    set(&mut harness, "config", config(json!({ "token_policies": "everybody", "token_ttl": "1h" }))).await;
    set(&mut harness, "groups/DEVS", json!({ "policies": "dev,Deploy" })).await;
    set(&mut harness, "groups/local", json!({ "policies": "here" })).await;
    set(&mut harness, "users/ALICE", json!({ "policies": "own", "groups": "Local,other" })).await;
    let grant = log_in(&mut harness, "alice", "of-alice").await.unwrap();
    assert_eq!((grant.alias.as_str(), grant.display_name.as_str(), grant.ttl), ("Alice", "test-alice", Ttl(3600)));
    assert_eq!(grant.policies, ["deploy", "dev", "everybody", "here", "own"]);
    assert_eq!(grant.groups, ["Devs", "by-uid", "local", "other"]);
    assert_eq!(grant.metadata, [("username".to_owned(), "alice".to_owned())].into());
    let names = log_in(&mut harness, "ALICE", "of-alice").await.unwrap().alias_metadata;
    assert_eq!(json!(names), json!({ "name": "alice", "rawUsername": "ALICE", "effectiveUsername": "Alice" }));
    assert_eq!(log_in(&mut harness, "j, smith (ops)*", "of-smith").await.unwrap().policies, ["everybody"]);
    assert_eq!(harness.data(Read, "users/alice", Value::Null).await, json!({ "groups": "local,other", "policies": ["own"] }));
    assert_eq!(harness.data(List, "groups", Value::Null).await, json!({ "keys": ["devs", "local"] }));
}

#[tokio::test]
async fn wrong_logins_get_the_same_error() {
    let (mut harness, _server, _) = mounted();
    let known = async |harness: &mut Harness, name: &str, password: &str| match try_login(harness, name, password).await {
        Err(EngineError::BadLogin { is_known, refusal: WRONG }) => is_known,
        other => panic!("{name}: {other:?}"),
    };
    set(&mut harness, "users/twin", json!({ "policies": "a" })).await;
    for (more, is_told) in [(json!({}), true), (json!({ "binddn": "" }), false)] {
        set(&mut harness, "config", config(more)).await;
        for name in ["alice", "*", "a*", "alice)(uid=*", "nobody", "twin"] {
            assert_eq!(known(&mut harness, name, "wrong").await, name == "twin" || is_told && name == "alice", "{name}");
        }
        assert_eq!(log_in(&mut harness, "alice", "").await.unwrap_err(), "missing password");
        for name in ["alice ", "alice  b", "\u{ff41}lice", "ali\u{ad}ce"] {
            assert!(log_in(&mut harness, name, "of-alice").await.unwrap_err().contains("invalid username"), "{name}");
        }
    }
    // The filter excludes the user, although the password is correct.
    set(&mut harness, "config", config(json!({ "userfilter": "(&(uid={{.Username}})(!(sn=Example)))" }))).await;
    assert!(!known(&mut harness, "alice", "of-alice").await);
}

#[tokio::test]
async fn users_are_found_in_each_configured_way() {
    let (mut harness, _server, _) = mounted();
    for more in [
        json!({ "binddn": "" }),
        json!({ "binddn": "", "discoverdn": true }),
        json!({ "anonymous_group_search": true }),
        json!({ "max_page_size": 1 }),
        json!({ "userfilter": "(&(objectClass=inetOrgPerson)({{.UserAttr}}={{.Username}}))", "dereference_aliases": "always" }),
    ] {
        set(&mut harness, "config", config(json!({ "discoverdn": false, "anonymous_group_search": false }))).await;
        set(&mut harness, "config", config(more.clone())).await;
        let grant = log_in(&mut harness, "alice", "of-alice").await.unwrap();
        assert_eq!((grant.alias.as_str(), grant.groups), ("Alice", vec!["Devs".to_owned(), "by-uid".to_owned()]), "{more}");
        assert!(log_in(&mut harness, "j, smith (ops)*", "of-smith").await.is_ok(), "{more}");
    }
    set(&mut harness, "config", config(json!({ "username_as_alias": true }))).await;
    assert_eq!(log_in(&mut harness, "ALICE", "of-alice").await.unwrap().alias, "alice");
    // Two users have the same name, so neither can log in.
    set(&mut harness, "config", config(json!({ "userattr": "cn" }))).await;
    assert!(matches!(try_login(&mut harness, "twin", "of-twin").await, Err(EngineError::Unavailable(_))));
}

#[tokio::test]
async fn names_can_be_case_sensitive() {
    let (mut harness, _server, _) = mounted();
    set(&mut harness, "config", config(json!({ "case_sensitive_names": true }))).await;
    set(&mut harness, "groups/Devs", json!({ "policies": "right" })).await;
    set(&mut harness, "groups/devs", json!({ "policies": "wrong" })).await;
    set(&mut harness, "users/alice", json!({ "policies": "own" })).await;
    assert_eq!(log_in(&mut harness, "alice", "of-alice").await.unwrap().policies, ["own", "right"]);
    assert_eq!(log_in(&mut harness, "Alice", "of-alice").await.unwrap().policies, ["right"]);
}

#[tokio::test]
async fn the_old_group_behavior_shortens_no_dn_in_lower_case() {
    let (mut harness, _server, _) = mounted();
    for (is_old, group) in [(false, "Devs"), (true, "cn=Devs,ou=groups,dc=example,dc=org")] {
        set(&mut harness, "config", config(json!({ "groupattr": "entryDN", "use_pre111_group_cn_behavior": is_old }))).await;
        let groups = log_in(&mut harness, "alice", "of-alice").await.unwrap().groups;
        assert!(groups.iter().any(|name| name == group), "{groups:?}");
    }
}

#[tokio::test]
async fn nested_groups_are_resolved() {
    let (mut harness, _server, _) = mounted();
    set(&mut harness, "config", config(json!({ "nested_groups": true }))).await;
    assert_eq!(log_in(&mut harness, "alice", "of-alice").await.unwrap().groups, ["Devs", "by-uid", "everybody", "staff"]);
    assert_eq!(log_in(&mut harness, "twin", "of-twin").await.unwrap().groups, [""; 0]);
}

#[tokio::test]
async fn connections_are_reused_until_the_configuration_changes() {
    let (mut harness, mut server, open) = mounted();
    set(&mut harness, "config", config(json!({}))).await;
    for _ in 0..5 {
        assert!(log_in(&mut harness, "alice", "of-alice").await.is_ok());
        assert_eq!(log_in(&mut harness, "alice", "wrong").await.unwrap_err(), WRONG);
    }
    assert_eq!((harness.connector.called().len(), open.load(Ordering::SeqCst)), (1, 1));
    set(&mut harness, "config", json!({ "groupdn": "" })).await;
    let deadline = Instant::now() + Duration::from_secs(10);
    while open.load(Ordering::SeqCst) > 0 && Instant::now() < deadline {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert_eq!(open.load(Ordering::SeqCst), 0);
    // The restarted server has closed the pooled connections.
    assert!(log_in(&mut harness, "alice", "of-alice").await.unwrap().groups.is_empty());
    server.stop();
    assert!(server.serve());
    assert!(log_in(&mut harness, "alice", "of-alice").await.is_ok());
}

#[tokio::test]
async fn tls_verifies_the_server() {
    let (mut harness, server, _) = mounted();
    harness.engine = (KIND.open)(Mount { connector: Arc::new(network::Loopback), ..harness.mount.clone() });
    let (plain, tls) = (format!("ldap://ldap.example:{}", server.port), format!("ldaps://ldap.example:{}", server.tls_port));
    let with = |url: &str, more: Value| {
        let mut config = config(json!({
            "url": url, "starttls": true, "certificate": server.certificate,
            "client_tls_cert": server.client.0, "client_tls_key": server.client.1,
        }));
        config.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        config
    };
    for url in [&plain, &tls] {
        set(&mut harness, "config", with(url, json!({}))).await;
        assert!(log_in(&mut harness, "alice", "of-alice").await.is_ok(), "{url}");
        for invalid in [json!({ "certificate": server.client.0 }), json!({ "client_tls_cert": "", "client_tls_key": "" })] {
            set(&mut harness, "config", with(url, invalid)).await;
            assert!(matches!(try_login(&mut harness, "alice", "of-alice").await, Err(EngineError::Unavailable(_))), "{url}");
        }
    }
    let output = harness.data(Read, "config", Value::Null).await;
    assert!(output.get("bindpass").is_none() && output.get("client_tls_key").is_none());
    assert_eq!((&output["groupattr"], &output["deny_null_bind"], &output["token_type"]), (&json!("cn"), &json!(true), &json!("default")));
}

async fn renew(harness: &Harness, grant: &Grant) -> Result<Grant, String> {
    let holder = RenewalRequest {
        meta: &grant.metadata,
        internal: &grant.internal,
        policies: &[&grant.policies[..], &["default".to_owned()]].concat(),
        connection: &ClientConnection::default(),
        now: Timestamp(0),
    };
    let renewed = harness.check_renewal(&holder).map_err(|error| error.to_string())?;
    harness.check_renewal_external(&holder).await.map_err(|error| error.to_string())?;
    Ok(renewed.unwrap())
}

#[tokio::test]
async fn a_renewal_fails_if_the_policies_have_changed() {
    let (mut harness, _server, _) = mounted();
    for binddn in ["cn=reader,dc=example,dc=org", ""] {
        set(&mut harness, "config", config(json!({ "token_ttl": "1h", "binddn": binddn }))).await;
        set(&mut harness, "groups/devs", json!({ "policies": "dev" })).await;
        let grant = log_in(&mut harness, "alice", "of-alice").await.unwrap();
        set(&mut harness, "config", json!({ "token_ttl": "2h" })).await;
        let renewed = renew(&harness, &grant).await.unwrap();
        assert_eq!((renewed.ttl, renewed.is_unchecked), (Ttl(7200), binddn.is_empty()));
        harness.call(Delete, "groups/devs", Value::Null).await.unwrap();
        assert!(renew(&harness, &grant).await.unwrap_err().contains("have changed: log in again"));
    }
}

#[tokio::test]
async fn a_renewal_looks_the_user_up() {
    let (mut harness, mut server, _) = mounted();
    set(&mut harness, "config", config(json!({}))).await;
    set(&mut harness, "groups/by-uid", json!({ "policies": "posix" })).await;
    // `memberUid` is case-sensitive, so the spellings have different groups.
    let capitalized = log_in(&mut harness, "Alice", "of-alice").await.unwrap();
    let grant = log_in(&mut harness, "alice", "of-alice").await.unwrap();
    assert_ne!(capitalized.policies, grant.policies);
    renew(&harness, &capitalized).await.unwrap();
    renew(&harness, &grant).await.unwrap();
    for (field, filter, error) in [
        ("groupfilter", "(memberUid={{.Username}})", "has left the group \"Devs\""),
        ("groupfilter", "(member={{.UserDN}})", "have changed"),
        ("userfilter", "(&(uid={{.Username}})(!(sn=Example)))", "no longer in the directory"),
    ] {
        set(&mut harness, "config", json!({ field: filter })).await;
        assert!(renew(&harness, &grant).await.unwrap_err().contains(error), "{filter}");
    }
    server.stop();
    assert!(renew(&harness, &grant).await.unwrap_err().contains("cannot be reached"));
}

/// Such a token names only those of its groups that are external groups.
#[tokio::test]
async fn a_token_from_vault_is_renewed_with_the_groups_of_the_directory() {
    let (mut harness, _server, _) = mounted();
    set(&mut harness, "config", config(json!({}))).await;
    set(&mut harness, "groups/devs", json!({ "policies": "dev" })).await;
    let moved = |groups: Value| Grant {
        policies: vec!["dev".to_owned()],
        metadata: [("username".to_owned(), "Alice".to_owned())].into(),
        internal: coffer_types::object(json!({ "groups": groups })),
        ..Grant::default()
    };
    renew(&harness, &moved(json!([]))).await.unwrap();
    renew(&harness, &moved(json!(["Devs"]))).await.unwrap();
    assert!(renew(&harness, &moved(json!(["admins"]))).await.unwrap_err().contains("has left the group"));
}
