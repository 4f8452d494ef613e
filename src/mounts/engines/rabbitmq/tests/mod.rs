//! Promises of the engine, over a store in memory and a stand-in for RabbitMQ's management API.

mod services;

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use super::KIND;
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::external::web;
use coffer_sdk::harness::Harness;
use coffer_sdk::{Body, EngineError, ExternalTask, LeaseSpec, base64};
use coffer_types::Ttl;

/// Users by name, with their passwords, tags and permissions.
type Users = Arc<Mutex<BTreeMap<String, Value>>>;

/// Response of a fake RabbitMQ. It has the virtual hosts `/` and `a+b c`, and its administrator is `coffer`.
fn answer(users: &Users, requested: &web::RecordedRequest) -> (u16, Value) {
    let refused = |status, reason: &str| (status, json!({ "error": "no", "reason": reason }));
    if requested.authorization != format!("Basic {}", base64::encode(b"coffer:s3cret")) {
        return refused(401, "Login failed");
    }
    let path = requested.path.strip_prefix("/api/").unwrap();
    let parts: Vec<_> = path.split('/').map(|part| percent_decode_str(part).decode_utf8().unwrap()).collect();
    let parts: Vec<&str> = parts.iter().map(|part| part.as_ref()).collect();
    let sent: Value = serde_json::from_str(&requested.body).unwrap_or_default();
    let mut users = users.lock();
    match (requested.method.as_str(), parts.as_slice()) {
        ("GET", ["users?columns=name"]) => return (200, json!([{ "name": "coffer" }])),
        ("PUT", ["users", _]) if sent["tags"] == "weak" => return refused(400, &format!("{} is too weak", sent["password"])),
        ("PUT", ["users", name]) => {
            let user = users.entry((*name).to_owned()).or_default();
            (user["password"], user["tags"]) = (sent["password"].clone(), sent["tags"].clone());
        }
        ("DELETE", ["users", name]) => {
            if users.remove(*name).is_none() {
                return refused(404, "Not Found");
            }
        }
        ("PUT", [kind, vhost, name]) if ["/", "a+b c"].contains(vhost) && users.contains_key(*name) => {
            let permissions = &mut users.get_mut(*name).unwrap()[*kind][*vhost];
            match sent["exchange"].as_str() {
                Some(exchange) => permissions[exchange] = sent.clone(),
                None => *permissions = sent,
            }
        }
        _ => return refused(400, "vhost_or_user_not_found"),
    }
    (204, json!(""))
}

fn connection() -> Value {
    json!({ "connection_uri": "http://rabbit.example:15672/", "username": "coffer", "password": "s3cret" })
}

/// Returns a mount with a connection to the stand-in.
async fn connected() -> (Harness, Users) {
    let (mut harness, users) = (Harness::new(&KIND, &[]), Users::default());
    let known = users.clone();
    web::serve(&harness.connector, "rabbit.example", 15672, move |requested| answer(&known, requested));
    harness.caller.display_name = "token-app".to_owned();
    harness.call(Update, "config/connection", connection()).await.unwrap();
    (harness, users)
}

/// Returns the response and external task of a request for credentials.
async fn asked_for(harness: &mut Harness, role: &str) -> (Value, LeaseSpec, ExternalTask) {
    let (txn, reply) = harness.run(Read, &format!("creds/{role}"), Value::Null).await.unwrap();
    assert!(harness.commit(txn));
    let Body::Leased(data, lease) = reply.body else { panic!("credentials have a lease") };
    (Value::Object(data), lease, reply.intent.unwrap())
}

async fn carry_out(harness: &Harness, intent: &ExternalTask) -> Result<(), EngineError> {
    let mut txn = harness.begin();
    let view = &mut txn.storage(&harness.mount.id, harness.mount.scope, &[]);
    harness.engine.engine().run_external_task(intent, harness.now, view).await.map(drop)
}

async fn refused(harness: &mut Harness, path: &str, data: Value) -> String {
    let operation = if data.is_null() { Read } else { Update };
    harness.call(operation, path, data).await.map(drop).unwrap_err().to_string()
}

#[tokio::test]
async fn a_user_has_the_permissions_of_its_role_until_its_lease_is_revoked() {
    let (mut harness, users) = connected().await;
    let role = json!({
        "tags": "management,policymaker",
        "vhosts": r#"{"/": {"configure": "", "write": ".*", "read": "^q"}, "a+b c": {"read": ".*"}}"#,
        "vhost_topics": r#"{"/": {"amq.topic": {"write": "^a", "read": ".*"}, "other": {}}}"#,
    });
    harness.call(Update, "roles/app", role).await.unwrap();
    let (login, lease, intent) = asked_for(&mut harness, "app").await;
    let name = login["username"].as_str().unwrap();
    assert!(name.starts_with("token-app-") && name.len() == 46, "{name}");
    assert_eq!(login["password"].as_str().unwrap().len(), 36);
    assert!(users.lock().is_empty(), "it is not written down yet");
    for _ in 0..2 {
        carry_out(&harness, &intent).await.unwrap();
        let expected = json!({
            "password": login["password"],
            "tags": "management,policymaker",
            "permissions": {
                "/": { "configure": "", "write": ".*", "read": "^q" },
                "a+b c": { "configure": "", "write": "", "read": ".*" },
            },
            "topic-permissions": { "/": {
                "amq.topic": { "exchange": "amq.topic", "write": "^a", "read": ".*" },
                "other": { "exchange": "other", "write": "", "read": "" },
            } },
        });
        assert_eq!(users.lock()[name], expected);
    }

    harness.call(Delete, "roles/app", Value::Null).await.unwrap();
    for _ in 0..2 {
        harness.revoke(&lease).await.unwrap();
        assert!(users.lock().is_empty());
    }
}

#[tokio::test]
async fn errors_of_rabbitmq_are_returned_without_the_password() {
    let (mut harness, users) = connected().await;
    harness.call(Update, "roles/lost", json!({ "vhosts": r#"{"/": {}, "none": {}}"# })).await.unwrap();
    harness.call(Update, "roles/weak", json!({ "tags": "weak" })).await.unwrap();
    let (login, lease, intent) = asked_for(&mut harness, "lost").await;
    let error = carry_out(&harness, &intent).await.unwrap_err().to_string();
    let name = login["username"].as_str().unwrap();
    let expected = format!("PUT http://rabbit.example:15672/api/permissions/none/{name}: 400 vhost_or_user_not_found");
    assert!(error.contains(&expected), "{error}");
    harness.revoke(&lease).await.unwrap();
    assert!(users.lock().is_empty(), "nothing is left of a user that is half made");
    let error = refused(&mut harness, "creds/weak", Value::Null).await;
    assert!(error.ends_with(": 400 no reason given"), "{error}");

    web::serve(&harness.connector, "rabbit.example", 15672, |_| (404, json!("default backend")));
    let error = harness.revoke(&lease).await.unwrap_err().to_string();
    assert!(error.ends_with(": 404 no reason given"), "{error}");
    harness.connector.close("rabbit.example", 15672);
    let error = harness.revoke(&lease).await.unwrap_err();
    assert!(matches!(error, EngineError::Unavailable(_)), "it is tried again");
    let text = "RabbitMQ cannot be reached: rabbit.example:15672: connection refused; connection_uri must be the URL of its management API";
    assert_eq!(error.to_string(), text);
}

#[tokio::test]
async fn names_passwords_and_leases_follow_the_configuration() {
    let (mut harness, _) = connected().await;
    assert!(matches!(harness.call(Read, "config/lease", Value::Null).await.unwrap().body, Body::Missing(None)));
    harness.call(Update, "roles/app", json!({ "tags": "management" })).await.unwrap();
    let (_, lease, _) = asked_for(&mut harness, "app").await;
    assert_eq!((lease.ttl, lease.max_ttl, lease.renewable), (Ttl::ZERO, Ttl::ZERO, true));

    let mut sent = connection();
    (sent["password_policy"], sent["username_template"]) = (json!("test"), json!("{{.RoleName}}_{{random 8}}"));
    harness.call(Update, "config/connection", sent).await.unwrap();
    harness.call(Update, "config/lease", json!({ "ttl": "1h", "max_ttl": 7200 })).await.unwrap();
    assert_eq!(harness.data(Read, "config/lease", Value::Null).await, json!({ "ttl": 3600, "max_ttl": 7200 }));
    let (login, lease, _) = asked_for(&mut harness, "app").await;
    assert!(login["username"].as_str().unwrap().starts_with("app_") && login["password"].as_str().unwrap().starts_with("by-policy-"));
    assert_eq!((lease.ttl, lease.max_ttl), (Ttl(3600), Ttl(7200)));
}

#[tokio::test]
async fn invalid_input_is_rejected_with_a_solution_and_changes_nothing() {
    let mut harness = Harness::new(&KIND, &[]);
    let with = |field: &str, value: Value| {
        let mut sent = connection();
        sent[field] = value;
        sent
    };
    for (path, sent, part) in [
        ("config/connection", json!({}), "missing connection_uri"),
        ("config/connection", with("username", json!("")), "missing username"),
        ("config/connection", with("password", Value::Null), "missing password"),
        ("config/connection", with("connection_uri", json!("rabbit.example:15672")), "must be http://HOST:15672"),
        ("config/connection", with("connection_uri", json!("amqp://rabbit.example")), "must be http://HOST:15672"),
        ("config/connection", with("connection_uri", json!("http://coffer:s3cret@rabbit.example")), "without a user"),
        ("config/connection", with("password_policy", json!("none")), "there is no password policy \"none\""),
        ("config/connection", with("username_template", json!("{{.RoleName}}")), "two users would get the same name"),
        ("config/connection", connection(), "failed to validate the connection: RabbitMQ cannot be reached"),
        ("roles/app", json!({ "vhost_topics": "{}" }), "both tags and vhosts not specified"),
        ("roles/app", json!({ "vhosts": "/" }), "failed to unmarshal vhosts: expected value at line 1"),
        ("roles/app", json!({ "vhosts": r#"{"/": {"reed": ".*"}}"# }), "failed to unmarshal vhosts: expected one of `configure`"),
        ("roles/app", json!({ "tags": "a", "vhost_topics": r#"{"/": {"write": "a"}}"# }), "failed to unmarshal vhost_topics: expected "),
        ("creds/app", Value::Null, "unknown role: app"),
    ] {
        let error = refused(&mut harness, path, sent).await;
        assert!(error.contains(part) && !error.contains("s3cret"), "{error}");
    }
    assert_eq!(harness.rows(), 0);
    assert!(harness.call(Read, "config/connection", Value::Null).await.is_err(), "nobody reads it back");
    harness.call(Update, "roles/app", json!({ "vhosts": "{}" })).await.unwrap();
    assert_eq!(harness.data(List, "roles", Value::Null).await, json!({ "keys": ["app"] }));
    assert!(refused(&mut harness, "creds/app", Value::Null).await.contains("write config/connection first"));
    harness.call(Update, "config/connection", with("verify_connection", json!(false))).await.unwrap();
}
