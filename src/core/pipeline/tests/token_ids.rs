//! Tokens with an id that the client has chosen.

use serde_json::{Value, json};

use crate::testing::TestCore;
use coffer_sdk::Operation::{Read, Update};
use coffer_types::Secret;

#[tokio::test]
async fn the_id_of_a_revoked_token_is_free_at_once_and_inherits_nothing() {
    let test = TestCore::new(coffer_engines::ALL).await;
    let (id, create) = (Secret::new("again".to_owned()), json!({ "id": "again" }));
    test.call(Update, "auth/token/create", create.clone()).await.unwrap();
    test.call_as(&id, Update, "cubbyhole/note", json!({ "a": 1 })).await.unwrap();
    let child = test.call_as(&id, Update, "auth/token/create", json!({})).await.unwrap().auth.unwrap().client_token;
    let duplicate = test.call(Update, "auth/token/create", create.clone()).await.unwrap_err();
    assert!(duplicate.to_string().contains("duplicate ID"), "{duplicate}");

    test.call(Update, "auth/token/revoke", json!({ "token": "again" })).await.unwrap();
    test.call(Update, "auth/token/create", create).await.unwrap();
    // The queue still has the entry of the revoked token.
    test.node.clock.advance(1);
    test.core.pipeline.stages.leases.expirer().drain().await;
    assert!(test.call_as(&id, Read, "cubbyhole/note", Value::Null).await.unwrap().data.is_none());
    assert!(test.call_as(&child, Read, "auth/token/lookup-self", Value::Null).await.is_err());
}
