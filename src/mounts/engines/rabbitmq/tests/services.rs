//! The engine with a real RabbitMQ server.

use http::{HeaderValue, Method, header};

use super::*;
use coffer_sdk::external::TlsTrust;
use coffer_sdk::external::rest::{RestError, send};
use coffer_testkit::rabbitmq::{ADMINISTRATOR, RabbitMq};

/// Sends a request to the management API as a user.
async fn request(harness: &Harness, (username, password): (&str, &str), method: Method, path: &str) -> Result<Value, RestError> {
    let login = HeaderValue::try_from(format!("Basic {}", base64::encode(format!("{username}:{password}").as_bytes()))).unwrap();
    let (url, body) = (format!("http://rabbit.example:15672/api/{path}"), if method == Method::PUT { json!({}) } else { Value::Null });
    send(harness.connector.as_ref(), (method, &url), vec![(header::AUTHORIZATION, login)], &body, &TlsTrust::default()).await
}

#[tokio::test]
async fn a_user_of_a_real_server_works_until_its_lease_is_revoked() {
    let server = RabbitMq::start();
    let mut harness = Harness::new(&KIND, &[]);
    harness.connector.forward("rabbit.example", 15672, server.port);
    let connection =
        |password: &str| json!({ "connection_uri": "http://rabbit.example:15672", "username": ADMINISTRATOR.0, "password": password });
    assert!(refused(&mut harness, "config/connection", connection("wrong")).await.contains("401"));
    harness.call(Update, "config/connection", connection(ADMINISTRATOR.1)).await.unwrap();
    let role = json!({
        "tags": "management",
        "vhosts": r#"{"/": {"configure": "^orders$", "write": ".*", "read": ".*"}}"#,
        "vhost_topics": r#"{"/": {"amq.topic": {"write": "^a", "read": ".*"}}}"#,
    });
    harness.call(Update, "roles/app", role).await.unwrap();
    let Body::Leased(data, lease) = harness.call(Read, "creds/app", Value::Null).await.unwrap().body else { panic!("expected a lease") };
    let user = (data["username"].as_str().unwrap(), data["password"].as_str().unwrap());

    request(&harness, user, Method::PUT, "queues/%2F/orders").await.unwrap();
    let error = request(&harness, user, Method::PUT, "queues/%2F/other").await.unwrap_err();
    assert!(error.is(401) || error.is(403), "{error}");
    let topics = request(&harness, ADMINISTRATOR, Method::GET, "topic-permissions").await.unwrap();
    assert_eq!(topics, json!([{ "user": user.0, "vhost": "/", "exchange": "amq.topic", "write": "^a", "read": ".*" }]));
    assert_eq!(request(&harness, user, Method::GET, "whoami").await.unwrap()["tags"], json!(["management"]));

    harness.revoke(&lease).await.unwrap();
    assert!(request(&harness, user, Method::GET, "whoami").await.unwrap_err().is(401));
    assert_eq!(request(&harness, ADMINISTRATOR, Method::GET, "users?columns=name").await.unwrap(), json!([{ "name": ADMINISTRATOR.0 }]));
}
