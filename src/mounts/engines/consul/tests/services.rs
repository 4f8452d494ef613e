//! Tests with a real Consul.

use super::*;

#[tokio::test]
async fn a_token_has_the_rights_of_its_role_until_its_lease_is_revoked() {
    let (mut harness, _server) = mounted().await;
    assert_eq!(consul(&harness, ROOT, Method::PUT, "kv/shop/a", json!(1)).await.0, 200);
    harness.call(Update, "roles/app", json!({ "consul_policies": "read-shop", "ttl": "1h", "local": true })).await.unwrap();
    let role = harness.data(Read, "roles/app", Value::Null).await;
    assert_eq!([&role["consul_policies"], &role["policies"]], [&json!(["read-shop"]); 2]);
    let (token, lease) = leased(&mut harness, "app").await;
    assert_eq!((lease.ttl, lease.renewable), (Ttl(3600), true));
    assert_eq!(consul(&harness, &token, Method::GET, "kv/shop/a", Value::Null).await.0, 200);
    assert_eq!(consul(&harness, &token, Method::PUT, "kv/shop/a", json!(2)).await.0, 403);
    let (_, created) = consul(&harness, &token, Method::GET, "acl/token/self", Value::Null).await;
    assert_eq!((&created["Local"], created["Description"].as_str().unwrap().starts_with("Vault app ")), (&json!(true), true), "{created}");

    harness.call(Update, "roles/web", json!({ "service_identities": "web:dc1,dc2;api" })).await.unwrap();
    let (web, web_lease) = leased(&mut harness, "web").await;
    let (_, created) = consul(&harness, &web, Method::GET, "acl/token/self", Value::Null).await;
    let services = json!([{ "ServiceName": "api" }, { "ServiceName": "web", "Datacenters": ["dc1", "dc2"] }]);
    assert_eq!(created["ServiceIdentities"], services);

    harness.call(Delete, "roles/app", Value::Null).await.unwrap();
    for (token, lease) in [(token, lease), (web, web_lease)] {
        harness.revoke(&lease).await.unwrap();
        assert_eq!(consul(&harness, &token, Method::GET, "acl/token/self", Value::Null).await.0, 403);
    }
}

#[tokio::test]
async fn errors_name_the_cause_and_no_token() {
    let (mut harness, server) = mounted().await;
    harness.call(Update, "roles/app", json!({ "policies": "nothing" })).await.unwrap();
    let error = refused(&mut harness, "creds/app", Value::Null).await;
    assert!(
        error.ends_with("PUT http://consul.example:8500/v1/acl/token returned 500: No such ACL policy with name \"nothing\""),
        "{error}"
    );
    let error = refused(&mut harness, "config/access", json!({ "address": "consul.example:8500", "token": "" })).await;
    assert!(error.contains("missing token") && error.contains("bootstrap no longer allowed"), "{error}");
    let wrong = "00000000-0000-4000-8000-000000000009";
    harness.call(Update, "config/access", json!({ "address": "http://consul.example:8500/", "token": wrong })).await.unwrap();
    let error = refused(&mut harness, "creds/app", Value::Null).await;
    assert!(error.ends_with("returned 403: ACL not found") && !error.contains(wrong), "{error}");
    drop(server);
    assert!(!refused(&mut harness, "creds/app", Value::Null).await.contains(wrong));
}

#[tokio::test]
async fn only_the_lease_of_a_failed_creation_ends_without_consul() {
    let (mut harness, _server) = mounted().await;
    harness.call(Update, "roles/app", json!({ "policies": "read-shop" })).await.unwrap();
    harness.call(Update, "roles/broken", json!({ "policies": "nothing" })).await.unwrap();
    let (_, delivered) = leased(&mut harness, "app").await;
    for (address, token) in [("consul.example:8500", ROOT), ("consul.example:8500", "wrong"), ("other.example:8500", ROOT)] {
        harness.call(Update, "config/access", json!({ "address": address, "token": token })).await.unwrap();
        let (txn, reply) = harness.run(Read, "creds/broken", Value::Null).await.unwrap();
        assert!(harness.commit(txn));
        harness.run_external_task(&reply.intent.unwrap()).await.unwrap_err();
        let Body::Leased(_, lease) = reply.body else { panic!("credentials have a lease") };
        let (due, mut txn) =
            (PeriodicContext { mount: &harness.mount, clock: AlarmClock::new(harness.now), is_copy: false }, harness.begin());
        harness.engine.engine().revoke(&lease, &due, &mut txn.storage(&harness.mount.id, harness.mount.scope, KIND.local)).await.unwrap();
        assert!(harness.commit(txn));
        assert_eq!(harness.rows(), 3, "the access and the roles");
    }
    assert!(matches!(harness.revoke(&delivered).await, Err(EngineError::Unavailable(_))));
}

#[tokio::test]
async fn a_moved_mount_issues_and_revokes_tokens() {
    let (mut harness, _server) = mounted().await;
    harness.call(Update, "config/access", json!({ "address": "consul.example:8500", "token": "replaced" })).await.unwrap();
    let rows = json!({
        "config/access": { "address": "consul.example:8500", "scheme": "http", "token": ROOT, "ca_cert": "", "client_key": "" },
        "policy/app": {
            "policy": "", "policies": ["read-shop"], "consul_roles": null, "service_identities": ["web:dc1,dc2"], "node_identities": null,
            "lease": 600_000_000_000_i64, "max_ttl": 0, "token_type": "client", "local": false, "consul_namespace": "", "partition": "",
        },
        "policy/legacy": { "policy": "key \"\" { policy = \"read\" }", "token_type": "client" },
    });
    let notes = migrate(&mut harness, &KIND, rows);
    assert!(matches!(&notes[..], [note] if note.starts_with("test/roles/legacy: ") && note.contains("before 1.4")), "{notes:?}");
    let (token, lease) = leased(&mut harness, "app").await;
    let (_, created) = consul(&harness, &token, Method::GET, "acl/token/self", Value::Null).await;
    assert_eq!((lease.ttl, &created["ServiceIdentities"][0]["Datacenters"]), (Ttl(600), &json!(["dc1", "dc2"])));

    let lease = |version: &str| moved_lease(&KIND, "token", json!({ "token": created["AccessorID"], "role": "app", "version": version }));
    assert_eq!(lease(""), None);
    harness.revoke(&lease("token").unwrap()).await.unwrap();
    assert_eq!(consul(&harness, &token, Method::GET, "acl/token/self", Value::Null).await.0, 403);
}
