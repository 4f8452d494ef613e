//! Tests with a stand-in for the security API of Elasticsearch.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::{Value, json};

use super::{KIND, created, refused};
use coffer_sdk::Operation::{Read, Update};
use coffer_sdk::base64;
use coffer_sdk::external::web::{RecordedRequest, serve};
use coffer_sdk::harness::Harness;
use coffer_testkit::vault::Vault;

/// Users and roles by path, such as `user/manager`.
pub(super) type Objects = Arc<Mutex<BTreeMap<String, Value>>>;

fn respond(objects: &mut BTreeMap<String, Value>, request: &RecordedRequest) -> (u16, Value) {
    let error = |status, reason: &str| (status, json!({ "error": { "type": "exception", "reason": reason }, "status": status }));
    let basic = String::from_utf8(base64::decode(request.authorization.strip_prefix("Basic ").unwrap()).unwrap()).unwrap();
    let (username, password) = basic.split_once(':').unwrap();
    if objects.get(&format!("user/{username}")).is_none_or(|user| user["password"] != password) {
        return error(401, "unable to authenticate user");
    }
    let (path, body): (_, Value) =
        (request.path.strip_prefix("/_security/").unwrap(), serde_json::from_str(&request.body).unwrap_or_default());
    assert!(body.is_null() || request.headers["content-type"] == "application/json");
    match request.method.as_str() {
        "GET" if path == "_authenticate" || objects.contains_key(path) => (200, json!({})),
        "POST" if path.ends_with("/_password") => {
            objects.get_mut(path.strip_suffix("/_password").unwrap()).unwrap()["password"] = body["password"].clone();
            (200, json!({}))
        }
        "PUT" | "POST" if path.starts_with("role/") && body.get("indices").is_none() => error(400, "failed to parse role"),
        "PUT" | "POST" => (200, json!({ "created": objects.insert(path.to_owned(), body).is_none() })),
        "DELETE" if objects.remove(path).is_some() => (200, json!({ "found": true })),
        _ => (404, json!({ "found": false })),
    }
}

/// Serves `db.example:9200`, with the users `manager` and `legacy`.
pub(super) fn elasticsearch(harness: &Harness) -> Objects {
    let users = ["user/manager", "user/legacy"].map(|path| (path.to_owned(), json!({ "password": "first" })));
    let objects = Arc::new(Mutex::new(BTreeMap::from(users)));
    let served = objects.clone();
    serve(&harness.connector, "db.example", 9200, move |request| respond(&mut served.lock(), request));
    objects
}

fn connection(field: &str, value: &str) -> Value {
    let mut connection = json!({
        "plugin_name": "elasticsearch-database-plugin", "allowed_roles": "*", "url": "https://db.example:9200/",
        "username": "manager", "password": "first",
    });
    connection[field] = json!(value);
    connection
}

#[tokio::test]
async fn users_get_existing_roles_or_their_own() {
    let mut harness = Harness::new(&KIND, &[]);
    let objects = elasticsearch(&harness);
    let object = |path: String| objects.lock().get(&path).cloned();
    harness.call(Update, "config/es", connection("password", "first")).await.unwrap();
    harness.call(Update, "rotate-root/es", json!({})).await.unwrap();
    assert_ne!(object("user/manager".to_owned()).unwrap()["password"], "first");

    let role = |statement: Value| json!({ "db_name": "es", "creation_statements": statement.to_string() });
    harness.call(Update, "roles/app", role(json!({ "elasticsearch_roles": ["viewer"] }))).await.unwrap();
    let (name, password, first) = created(&mut harness, "app").await;
    assert_eq!(object(format!("user/{name}")), Some(json!({ "password": password, "roles": ["viewer"] })));
    let definition = json!({ "indices": [{ "names": ["*"], "privileges": ["read"] }] });
    harness.call(Update, "roles/app", role(json!({ "elasticsearch_role_definition": definition }))).await.unwrap();
    let (name, _, second) = created(&mut harness, "app").await;
    assert_eq!((&object(format!("user/{name}")).unwrap()["roles"], object(format!("role/{name}"))), (&json!([name]), Some(definition)));
    for (statement, part) in [
        (json!({ "elasticsearch_role_definition": { "other": 1 } }), "returned 400: failed to parse role"),
        (json!({ "elasticsearch_role_definition": { "other": 1 }, "elasticsearch_roles": ["a"] }), "mutually exclusive"),
        (json!({ "roles": ["a"] }), "must be JSON such as"),
    ] {
        harness.call(Update, "roles/app", role(statement)).await.unwrap();
        assert!(refused(&mut harness, "creds/app", Value::Null).await.contains(part), "{part}");
    }
    harness.revoke(&first).await.unwrap();
    harness.revoke(&second).await.unwrap();
    assert_eq!(objects.lock().len(), 2);

    let role = |username: &str| json!({ "db_name": "es", "username": username, "rotation_period": "1h" });
    assert!(refused(&mut harness, "static-roles/old", role("other")).await.contains("has no user"));
    harness.call(Update, "static-roles/old", role("legacy")).await.unwrap();
    let password = harness.data(Read, "static-creds/old", Value::Null).await["password"].clone();
    assert_eq!(object("user/legacy".to_owned()), Some(json!({ "password": password })));
}

#[tokio::test]
async fn invalid_connections_are_rejected() {
    let mut harness = Harness::new(&KIND, &[]);
    elasticsearch(&harness);
    for (field, value, part) in [
        ("password", "secret", "returned 401: unable to authenticate user"),
        ("url", "https://me:secret@db.example:9200", "without a user"),
        ("username", "", "username cannot be empty"),
        ("ca_cert", "ca.pem", "must be PEM"),
        ("client_key", "-----BEGIN secret", "belong together"),
    ] {
        let error = refused(&mut harness, "config/es", connection(field, value)).await;
        assert!(error.contains(part) && !error.contains("secret"), "{error}");
    }
}

mod vault {
    use super::*;

    #[tokio::test]
    async fn vault_works_with_the_stand_in() {
        let harness = Harness::new(&KIND, &[]);
        let objects = elasticsearch(&harness);
        let object = |path: &str| objects.lock()[path].clone();
        let vault = Vault::start(harness.connector.clone(), "mounts/database").await;
        vault.write("database/config/es", connection("url", "https://db.example:9200")).await;
        vault.write("database/rotate-root/es", json!({})).await;
        assert_ne!(object("user/manager")["password"], "first");

        let definition = json!({ "indices": [{ "names": ["*"], "privileges": ["read"] }] });
        let statement = json!({ "elasticsearch_role_definition": definition }).to_string();
        vault.write("database/roles/app", json!({ "db_name": "es", "creation_statements": statement })).await;
        let user = vault.read("database/creds/app").await;
        let name = user["data"]["username"].as_str().unwrap();
        assert_eq!(object(&format!("user/{name}")), json!({ "password": user["data"]["password"], "roles": [name] }));
        assert_eq!(object(&format!("role/{name}")), definition);
        vault.revoke(&user).await.unwrap();
        assert_eq!(objects.lock().len(), 2);
    }
}
