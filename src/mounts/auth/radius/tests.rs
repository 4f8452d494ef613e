//! Tests with a real FreeRADIUS server.

use serde_json::{Value, json};

use super::KIND;
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::harness::Harness;
use coffer_sdk::{Body, ClientConnection, EngineError, Grant, RenewalRequest};
use coffer_testkit::freeradius::FreeRadius;

async fn configured() -> (Harness, FreeRadius) {
    let server = FreeRadius::start();
    let mut harness = Harness::new(&KIND, &[]);
    harness.connector.name("radius.example", "127.0.0.1");
    let config = json!({
        "host": "radius.example", "port": server.port, "secret": "s3cret", "nas_identifier": "coffer", "nas_port": 7, "read_timeout": 1,
        "unregistered_user_policies": "guest", "token_policies": "all",
    });
    harness.call(Update, "config", config).await.unwrap();
    (harness, server)
}

async fn log_in(harness: &mut Harness, username: &str, password: &str) -> Result<Box<Grant>, EngineError> {
    match harness.call(Update, &format!("login/{username}"), json!({ "password": password })).await?.body {
        Body::Login(grant) => Ok(grant),
        other => panic!("expected a login, got {other:?}"),
    }
}

#[tokio::test]
async fn the_configuration_is_checked_and_returned_without_the_secret() {
    let mut harness = Harness::new(&KIND, &[]);
    for (config, part) in [
        (json!({ "secret": "a" }), "`host` cannot be empty"),
        (json!({ "host": "a" }), "`secret` cannot be empty"),
        (json!({ "host": "a", "secret": "a", "port": 0 }), "port must be"),
        (json!({ "host": "a", "secret": "a", "port": 70_000 }), "expected u16"),
        (json!({ "host": "a", "secret": "a", "read_timeout": "1h" }), "read_timeout must be"),
        (json!({ "host": "a", "secret": "a", "unregistered_user_policies": "root" }), "root"),
    ] {
        let error = harness.call(Update, "config", config).await.map(drop).unwrap_err().to_string();
        assert!(error.contains(part), "{error}");
    }
    assert_eq!(harness.rows(), 0);
    assert!(log_in(&mut harness, "ann", "pw").await.unwrap_err().to_string().contains("not configured"));
    harness.call(Update, "config", json!({ "host": "a", "secret": "hunter2" })).await.unwrap();
    let config = harness.data(Read, "config", Value::Null).await;
    assert_eq!((&config["port"], &config["require_message_authenticator"], config.get("secret")), (&json!(1812), &json!(true), None));
    harness.call(Update, "users/Ann", json!({ "policies": ["ops"] })).await.unwrap();
    assert_eq!(harness.data(List, "users", Value::Null).await, json!({ "keys": ["ann"] }));
    assert_eq!(harness.data(Read, "users/ann", Value::Null).await, json!({ "policies": ["ops"] }));
}

mod services {
    mod freeradius {
        use super::super::*;

        #[tokio::test]
        async fn users_log_in_with_the_passwords_of_the_server() {
            let (mut harness, server) = configured().await;
            let password = "a password of more than 16 bytes: ä";
            let grant = log_in(&mut harness, "Ann", "typed").await.unwrap();
            assert_eq!((grant.alias.as_str(), grant.policies.as_slice()), ("ann", ["all".to_owned(), "guest".to_owned()].as_slice()));
            harness.call(Update, "users/ann", json!({ "policies": "ops" })).await.unwrap();
            let grant = log_in(&mut harness, "ann", password).await.unwrap();
            assert_eq!(grant.policies, ["all", "ops"]);
            assert_eq!(grant.metadata["policies"], "ops");

            let body = json!({ "username": "Ann", "password": "typed" });
            assert!(matches!(harness.call(Update, "login", body).await.unwrap().body, Body::Login(grant) if grant.alias == "ann"));

            let wrong = log_in(&mut harness, "ann", "wrong").await.unwrap_err();
            assert!(matches!(wrong, EngineError::BadLogin { is_known: true, .. }), "{wrong}");
            assert!(matches!(log_in(&mut harness, "eve", "wrong").await, Err(EngineError::BadLogin { is_known: false, .. })));
            for (username, password, part) in
                [("ann", "", "missing password"), ("ann", &"a".repeat(129), "RADIUS allows"), ("a  b", "a", "invalid username")]
            {
                let error = log_in(&mut harness, username, password).await.unwrap_err().to_string();
                assert!(error.contains(part), "{error}");
            }

            // The response for this user could be forged.
            let error = log_in(&mut harness, "old", "pw").await.unwrap_err();
            assert!(
                matches!(&error, EngineError::Unavailable(text) if text.contains("has responded without Message-Authenticator")),
                "{error}"
            );
            harness.call(Update, "config", json!({ "require_message_authenticator": false })).await.unwrap();
            assert!(log_in(&mut harness, "old", "pw").await.is_ok());

            // A renewal needs the same policies, not the server.
            drop(server);
            assert!(matches!(log_in(&mut harness, "ann", password).await, Err(EngineError::Unavailable(_))));
            let holder = RenewalRequest {
                meta: &grant.metadata,
                internal: &grant.internal,
                policies: &grant.policies,
                connection: &ClientConnection::default(),
                now: harness.now,
            };
            assert!(harness.check_renewal(&holder).unwrap().unwrap().is_unchecked);
            harness.call(Delete, "users/ann", Value::Null).await.unwrap();
            assert!(harness.check_renewal(&holder).unwrap_err().to_string().contains("have changed"));
        }
    }
}
