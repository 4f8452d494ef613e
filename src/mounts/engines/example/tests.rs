//! Tests of the engine on in-memory storage. `transcript.txt` has the responses that clients receive.

use serde_json::{Value, json};

use super::KIND;
use coffer_sdk::Body;
use coffer_sdk::Operation::{Read, Update};
use coffer_sdk::harness::Harness;

#[tokio::test]
async fn a_login_is_valid_until_its_lease_is_revoked() {
    let mut harness = Harness::new(&KIND, &[]);
    harness.call(Update, "roles/app", json!({ "password_length": 30 })).await.unwrap();

    let reply = harness.call(Read, "creds/app", Value::Null).await.unwrap();
    let Body::Leased(login, lease) = reply.body else { panic!("expected a lease") };
    let path = format!("logins/{}", login["username"].as_str().unwrap());
    let password = json!({ "password": login["password"] });
    assert_eq!(harness.data(Update, &path, password.clone()).await, json!({ "is_valid": true }));
    assert_eq!(harness.data(Update, &path, json!({ "password": "other" })).await, json!({ "is_valid": false }));

    harness.revoke(&lease).await.unwrap();
    assert_eq!(harness.data(Update, &path, password).await, json!({ "is_valid": false }));
}
