//! Tests of the auth method on in-memory storage. The transcripts have the responses that clients receive.

use serde_json::{Map, Value, json};

use super::KIND;
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::harness::Harness;
use coffer_sdk::{Body, ClientConnection, Grant, RenewalRequest, Reply};
use coffer_types::{Scope, Timestamp, Ttl};

/// Creates a role `app` with these settings, and returns its role ID.
async fn role(settings: Value) -> (Harness, String) {
    let mut harness = Harness::new(&KIND, &[]);
    harness.call(Update, "role/app", settings).await.unwrap();
    let id = harness.data(Read, "role/app/role-id", Value::Null).await["role_id"].as_str().unwrap().to_owned();
    (harness, id)
}

/// Creates a secret ID, and returns it with its accessor.
async fn secret_id(harness: &mut Harness, settings: Value) -> (String, String) {
    let created = harness.data(Update, "role/app/secret-id", settings).await;
    let text = |field: &str| created[field].as_str().unwrap().to_owned();
    (text("secret_id"), text("secret_id_accessor"))
}

async fn log_in(harness: &mut Harness, role_id: &str, secret_id: &str) -> Result<Grant, String> {
    match harness.call(Update, "login", json!({ "role_id": role_id, "secret_id": secret_id })).await {
        Ok(Reply { body: Body::Login(grant), .. }) => Ok(*grant),
        Ok(other) => panic!("expected a grant, got {other:?}"),
        Err(error) => Err(error.to_string()),
    }
}

const WRONG: &str = "invalid role or secret ID";

#[tokio::test]
async fn a_role_id_and_secret_id_log_in() {
    let (mut harness, id) = role(json!({ "token_policies": "deploy", "token_ttl": "20m" })).await;
    let (secret, accessor) = secret_id(&mut harness, json!({ "metadata": "{\"host\": \"a1\"}" })).await;
    let grant = log_in(&mut harness, &id, &secret).await.unwrap();
    assert_eq!((grant.alias.as_str(), grant.display_name.as_str(), grant.ttl), (id.as_str(), "test", Ttl(1200)));
    assert_eq!(grant.policies, ["deploy"]);
    assert_eq!(grant.metadata, [("host".to_owned(), "a1".to_owned()), ("role_name".to_owned(), "app".to_owned())].into());
    for (id, secret) in [(id.as_str(), "no"), ("no", secret.as_str()), (id.as_str(), accessor.as_str()), (secret.as_str(), id.as_str())] {
        assert_eq!(log_in(&mut harness, id, secret).await.unwrap_err(), WRONG);
    }
}

#[tokio::test]
async fn a_login_depends_on_the_current_role_although_the_role_is_cached() {
    let (mut harness, id) = role(json!({ "token_policies": "old" })).await;
    let (secret, _) = secret_id(&mut harness, json!({ "num_uses": 9 })).await;
    assert_eq!(log_in(&mut harness, &id, &secret).await.unwrap().policies, ["old"]);
    let (under_way, _) = harness.run(Update, "login", json!({ "role_id": id, "secret_id": secret })).await.unwrap();
    harness.call(Update, "role/app", json!({ "token_policies": "new" })).await.unwrap();
    assert!(!harness.commit(under_way), "the role has changed since the login read it");
    assert_eq!(log_in(&mut harness, &id, &secret).await.unwrap().policies, ["new"]);
    harness.call(Update, "role/app/role-id", json!({ "role_id": "another" })).await.unwrap();
    assert_eq!(log_in(&mut harness, &id, &secret).await.unwrap_err(), WRONG);
    log_in(&mut harness, "another", &secret).await.unwrap();
    harness.call(Delete, "role/app", Value::Null).await.unwrap();
    assert_eq!(log_in(&mut harness, "another", &secret).await.unwrap_err(), WRONG);
}

#[tokio::test]
async fn concurrent_logins_never_exceed_the_limit_of_uses() {
    let (mut harness, id) = role(json!({ "secret_id_num_uses": 2 })).await;
    let (secret, accessor) = secret_id(&mut harness, Value::Null).await;
    let login = json!({ "role_id": id, "secret_id": secret });
    let (first, _) = harness.run(Update, "login", login.clone()).await.unwrap();
    let (second, _) = harness.run(Update, "login", login).await.unwrap();
    assert!(harness.commit(first));
    assert!(!harness.commit(second), "it rests on a use that is taken");
    let named = json!({ "secret_id_accessor": accessor });
    assert_eq!(harness.data(Update, "role/app/secret-id-accessor/lookup", named.clone()).await["secret_id_num_uses"], 1);
    log_in(&mut harness, &id, &secret).await.unwrap();
    assert_eq!(log_in(&mut harness, &id, &secret).await.unwrap_err(), WRONG);
    let missing = harness.call(Update, "role/app/secret-id-accessor/lookup", named).await.unwrap();
    assert!(matches!(missing.body, Body::Missing(Some(_))));
}

#[tokio::test]
async fn a_login_without_a_limit_of_uses_writes_nothing() {
    let (mut harness, id) = role(json!({})).await;
    for _ in 0..20 {
        secret_id(&mut harness, Value::Null).await;
    }
    let (secret, _) = secret_id(&mut harness, json!({ "ttl": "1h" })).await;
    let (txn, _) = harness.run(Update, "login", json!({ "role_id": id, "secret_id": secret })).await.unwrap();
    assert!(txn.is_read_only());
    assert_eq!(txn.into_batch(Timestamp(0)).preconditions.len(), 4);
}

#[tokio::test]
async fn ids_are_not_stored() {
    let (mut harness, id) = role(json!({ "role_id": "chosen-role", "local_secret_ids": false })).await;
    assert_eq!(id, "chosen-role");
    let given = json!({ "secret_id": "chosen-secret", "ttl": "1h" });
    let (txn, _) = harness.run(Update, "role/app/custom-secret-id", given.clone()).await.unwrap();
    for op in txn.into_batch(Timestamp(0)).ops {
        assert!(!op.key().path.contains("chosen"), "{:?}", op.key());
    }
    harness.call(Update, "role/app/custom-secret-id", given).await.unwrap();
    assert!(log_in(&mut harness, "chosen-role", "chosen-secret").await.is_ok());
}

#[tokio::test]
async fn a_recreated_role_does_not_accept_former_secret_ids() {
    let (mut harness, _) = role(json!({ "role_id": "r" })).await;
    let (secret, _) = secret_id(&mut harness, Value::Null).await;
    harness.call(Delete, "role/app", Value::Null).await.unwrap();
    assert_eq!(log_in(&mut harness, "r", &secret).await.unwrap_err(), WRONG);
    harness.call(Update, "role/app", json!({ "role_id": "r" })).await.unwrap();
    assert_eq!(log_in(&mut harness, "r", &secret).await.unwrap_err(), WRONG);
    assert!(matches!(harness.call(List, "role/app/secret-id", Value::Null).await.unwrap().body, Body::Missing(None)));
}

#[tokio::test]
async fn expired_secret_ids_are_refused_at_once_and_deleted_later() {
    let (mut harness, id) = role(json!({ "secret_id_ttl": "1h" })).await;
    let (secret, _) = secret_id(&mut harness, json!({ "ttl": "1m" })).await;
    let (_, longer) = secret_id(&mut harness, Value::Null).await;
    let given = json!({ "secret_id": "given", "ttl": "1m" });
    harness.call(Update, "role/app/custom-secret-id", given).await.unwrap();
    harness.now = harness.now.plus(Ttl(60));
    assert_eq!(log_in(&mut harness, &id, &secret).await.unwrap_err(), WRONG);
    // The same ID can be created again. The former expiration does not apply.
    harness.call(Update, "role/app/custom-secret-id", json!({ "secret_id": "given" })).await.unwrap();
    assert_eq!(harness.data(List, "role/app/secret-id", Value::Null).await["keys"].as_array().unwrap().len(), 3);
    harness.run_periodic(false).unwrap();
    let left = harness.data(List, "role/app/secret-id", Value::Null).await["keys"].clone();
    assert!(left.as_array().unwrap().len() == 2 && left.as_array().unwrap().contains(&json!(longer)));
    assert!(log_in(&mut harness, &id, "given").await.is_ok());
}

#[tokio::test]
async fn many_secret_ids_are_deleted_in_batches() {
    let (mut harness, _) = role(json!({ "secret_id_ttl": "1h" })).await;
    let rows = harness.rows();
    for _ in 0..1100 {
        secret_id(&mut harness, Value::Null).await;
    }
    harness.call(Delete, "role/app", Value::Null).await.unwrap();
    assert!(harness.run_periodic(false).unwrap() > 2);
    harness.now = harness.now.plus(Ttl(3600));
    harness.run_periodic(false).unwrap();
    assert!(harness.rows() < rows, "the role is gone too");
}

#[tokio::test]
async fn local_secret_ids_stay_in_their_cluster() {
    let (mut harness, id) = role(json!({ "local_secret_ids": true, "secret_id_num_uses": 5 })).await;
    let (txn, _) = harness.run(Update, "role/app/secret-id", Value::Null).await.unwrap();
    assert!(txn.writes(Scope::Local) && !txn.writes(Scope::Shared));
    let (secret, _) = secret_id(&mut harness, Value::Null).await;
    let (txn, _) = harness.run(Update, "login", json!({ "role_id": id, "secret_id": secret })).await.unwrap();
    assert!(txn.writes(Scope::Local) && !txn.writes(Scope::Shared));
    // A secondary deletes its local secret IDs, and leaves the replicated ones to the primary.
    harness.call(Delete, "role/app", Value::Null).await.unwrap();
    let before = harness.rows();
    harness.run_periodic(true).unwrap();
    assert_eq!(harness.rows(), before - 1);
    harness.now = harness.now.plus(Ttl(100 * 24 * 3600));
    harness.run_periodic(false).unwrap();
    assert_eq!(harness.rows(), 1, "what ids are hashed with");
}

#[tokio::test]
async fn a_renewal_uses_the_current_role() {
    let (mut harness, _) = role(json!({ "token_ttl": "1h" })).await;
    let meta = [("role_name".to_owned(), "app".to_owned())].into();
    let holder =
        RenewalRequest { meta: &meta, internal: &Map::new(), policies: &[], connection: &ClientConnection::default(), now: harness.now };
    harness.call(Update, "role/app/token-ttl", json!({ "token_ttl": "2h" })).await.unwrap();
    assert_eq!(harness.check_renewal(&holder).unwrap().unwrap().ttl, Ttl(7200));
    harness.call(Delete, "role/app", Value::Null).await.unwrap();
    assert_eq!(harness.check_renewal(&holder).unwrap_err().to_string(), "role \"app\" does not exist during renewal");
}

#[tokio::test]
async fn invalid_input_is_refused_with_the_reason() {
    let (mut harness, _) =
        role(json!({ "secret_id_num_uses": 3, "secret_id_ttl": "1h", "secret_id_bound_cidrs": "10.0.0.0/8", "token_ttl": "1h" })).await;
    for (path, body, part) in [
        ("role/-a", json!({}), "invalid role name"),
        ("role/app", json!({ "local_secret_ids": true }), "can only be modified during role creation"),
        ("role/app", json!({ "secret_id_bound_cidrs": "x" }), "invalid CIDR blocks"),
        ("role/app", json!({ "secret_id_num_uses": -1 }), "secret_id_num_uses cannot be negative"),
        ("role/app", json!({ "secret_id_ttl": -1 }), "secret_id_ttl cannot be negative"),
        ("role/app", json!({ "token_period": "9000h" }), "greater than the backend's maximum"),
        ("role/b", json!({ "bind_secret_id": false }), "at least one constraint"),
        ("role/app/token-ttl", json!({}), "missing token_ttl"),
        ("role/app/token-max-ttl", json!({ "token_max_ttl": "10m" }), "should be greater than or equal to token_ttl"),
        ("role/app/secret-id", json!({ "num_uses": 4 }), "num_uses cannot be higher"),
        ("role/app/secret-id", json!({ "num_uses": 0 }), "num_uses cannot be higher"),
        ("role/app/secret-id", json!({ "num_uses": -1 }), "num_uses cannot be negative"),
        ("role/app/secret-id", json!({ "ttl": "2h" }), "ttl cannot be longer"),
        ("role/app/secret-id", json!({ "cidr_list": "11.0.0.0/8" }), "subset"),
        ("role/app/secret-id", json!({ "metadata": "{\"a\": {}}" }), "failed to parse metadata"),
        ("role/app/custom-secret-id", json!({ "secret_id": "x".repeat(5000) }), "4096 bytes"),
        ("role/app/custom-secret-id", json!({}), "missing secret_id"),
        ("role/none/secret-id", json!({}), "role \"none\" does not exist"),
        ("login", json!({}), "missing role_id"),
    ] {
        let error = harness.call(Update, path, body).await.unwrap_err().to_string();
        assert!(error.contains(part), "{path}: {error}");
    }
    let (secret, _) = secret_id(&mut harness, Value::Null).await;
    let again = harness.call(Update, "role/app/custom-secret-id", json!({ "secret_id": secret })).await;
    assert_eq!(again.unwrap_err().to_string(), "SecretID is already registered");
    let id = harness.data(Read, "role/app/role-id", Value::Null).await["role_id"].clone();
    let taken = harness.call(Update, "role/other", json!({ "role_id": id })).await;
    assert_eq!(taken.unwrap_err().to_string(), "role_id already in use");
    // The connection has no address, so it is not within the role's CIDR blocks.
    let error = log_in(&mut harness, id.as_str().unwrap(), &secret).await.unwrap_err();
    assert!(error.contains("unauthorized through CIDR restrictions on the role"), "{error}");
}
