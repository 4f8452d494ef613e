//! A policy and a handler read the same request.

use serde_json::json;

use super::{mounted, refused};
use crate::testing::TestCore;
use coffer_sdk::Handler::SyncHandler;
use coffer_sdk::Operation::Update;
use coffer_sdk::{Call, Endpoint, Engine, EngineError, EngineKind, Field, FieldType, Fields, MountClass, Reply, Storage, open};

/// Test engine that returns the fields that it receives.
struct Echo;

impl Engine for Echo {}

static ECHO: EngineKind = EngineKind::new("echo", MountClass::Secret, |_| open(Echo, ENDPOINTS));
static KINDS: &[&EngineKind] = &[&ECHO];

static ENDPOINTS: &[Endpoint<Echo>] = &[
    Endpoint::new("typed/:name", &[Update], "Returns its fields.", SyncHandler(echo)).fields(Fields::Typed(&[&[Field::new(
        "a",
        FieldType::Text,
        "",
    )]])),
    Endpoint::new("any", &[Update], "Returns its fields.", SyncHandler(echo)).fields(Fields::Any),
];

fn echo(_: &Echo, call: &Call<'_>, _: &mut Storage<'_>) -> Result<Reply, EngineError> {
    Ok(Reply::data(call.request.data.0.clone()))
}

#[tokio::test]
async fn a_handler_receives_only_its_declared_fields() {
    let test = TestCore::new(KINDS).await;
    test.call(Update, "sys/mounts/echo", json!({ "type": "echo" })).await.unwrap();
    let sent = json!({ "a": "1", "id": "2", "name": "3" });
    let response = test.call(Update, "echo/typed/x", sent.clone()).await.unwrap();
    assert_eq!(json!(response.data), json!({ "a": "1" }));
    assert!(response.warnings[0].contains("unrecognized parameters: [id]"), "{:?}", response.warnings);
    assert_eq!(test.data(Update, "echo/any", sent.clone()).await, sent);
}

#[tokio::test]
async fn a_policy_judges_all_fields_in_their_declared_types() {
    let test = mounted().await;
    let policy = r#"path "num/n/*" {
        capabilities = ["create", "update"]
        denied_parameters = { "number" = [7], "undeclared" = [] }
    }"#;
    test.call(Update, "sys/policies/acl/writer", json!({ "policy": policy })).await.unwrap();
    let token = test.token(&["writer"]).await;
    for sent in [json!({ "number": 7 }), json!({ "number": "7" }), json!({ "number": "007" }), json!({ "undeclared": 1 })] {
        refused(test.call_as(&token, Update, "num/n/a", sent).await, "permission denied");
    }
    test.call_as(&token, Update, "num/n/a", json!({ "number": "8" })).await.unwrap();
}
