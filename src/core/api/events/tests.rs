//! Subscriptions through a complete core in memory.

use futures::FutureExt;

use super::subscribers::SUBSCRIPTIONS_PER_CLIENT_MAX;
use super::*;
use crate::testing::TestCore;
use coffer_sdk::ChunkStream;
use coffer_sdk::Operation::Update;
use coffer_state_machine::{Batch, Command, DrCommand, PrimaryState, ReplicationRole};
use coffer_types::{Generation, SetId};

const SUBSCRIBE: &str = r#"path "sys/events/subscribe/*" { capabilities = ["read"] }"#;

/// Returns a core with a key-value store at `kv/` in the root namespace and in `team`.
async fn core() -> TestCore {
    let test = TestCore::new(coffer_engines::ALL).await;
    test.call(Update, "sys/namespaces/team", json!({})).await.unwrap();
    for namespace in ["", "team/"] {
        test.call(Update, &format!("{namespace}sys/mounts/kv"), json!({ "type": "kv-v2" })).await.unwrap();
    }
    test
}

async fn subscribe(test: &TestCore, token: &Secret<String>, namespace: &str, query: Value) -> ChunkStream {
    let response = test.call_as(token, Read, &format!("{namespace}sys/events/subscribe/kv*"), query).await.unwrap();
    response.streamed.unwrap().body.take().unwrap()
}

async fn write(test: &TestCore, path: &str) {
    test.call(Update, path, json!({ "data": { "a": "1" } })).await.unwrap();
}

async fn token(test: &TestCore, rules: &str) -> Secret<String> {
    test.call(Update, "sys/policies/acl/events", json!({ "policy": rules })).await.unwrap();
    test.token(&["events"]).await
}

/// Returns the queued events.
fn received(events: &mut ChunkStream) -> Vec<Value> {
    std::iter::from_fn(|| events.next().now_or_never()?).map(|line| serde_json::from_slice(&line.unwrap()).unwrap()).collect()
}

/// Returns the queued events as `NAMESPACE|PATH`.
fn paths(events: &mut ChunkStream) -> Vec<String> {
    let text = |event: &Value, pointer: &str| event.pointer(pointer).and_then(Value::as_str).unwrap().to_owned();
    received(events)
        .iter()
        .map(|event| format!("{}|{}", text(event, "/data/namespace"), text(event, "/data/event/metadata/path")))
        .collect()
}

#[tokio::test]
async fn a_subscription_ends_when_a_dr_secondary_replaces_the_cluster() {
    let test = core().await;
    let mut events = subscribe(&test, &test.root, "", json!({})).await;
    write(&test, "kv/data/a").await;
    let role = ReplicationRole::Primary { set: SetId::new("s"), generation: Generation(1), state: PrimaryState::Fenced(Generation(2)) };
    test.node.raft.apply(&Command::Dr(DrCommand::SetRole { role, performance: None, batch: Batch::default() }));
    assert!(events.next().await.is_none());
}

#[tokio::test]
async fn clients_receive_the_events_that_their_policies_allow() {
    let test = core().await;
    let rules = r#"path "kv/data/a" { capabilities = ["subscribe"] subscribe_event_types = ["kv-v2/*"] }
        path "kv/data/b" { capabilities = ["subscribe"] subscribe_event_types = ["kv-v1/*"] }
        path "kv/data/c" { capabilities = ["read"] }"#;
    let token = token(&test, &format!("{SUBSCRIBE} {rules}")).await;
    let mut events = subscribe(&test, &token, "", json!({})).await;
    for path in ["kv/data/b", "kv/data/c", "kv/data/a"] {
        write(&test, path).await;
    }
    assert_eq!(paths(&mut events), ["|kv/data/a"]);
}

#[tokio::test]
async fn a_subscription_ends_with_its_token_its_policy_or_the_lock_of_its_namespace() {
    for (path, data) in [
        ("sys/policies/acl/events", json!({ "policy": r#"path "kv/*" { capabilities = ["read"] }"# })),
        ("sys/namespaces/api-lock/lock/team", json!({})),
        ("auth/token/revoke", Value::Null),
    ] {
        let test = core().await;
        let token = token(&test, r#"path "*" { capabilities = ["read", "subscribe"] subscribe_event_types = ["*"] }"#).await;
        let mut events = subscribe(&test, &token, "team/", json!({})).await;
        write(&test, "team/kv/data/a").await;
        test.call(Update, path, if data.is_null() { json!({ "token": token.expose() }) } else { data }).await.unwrap();
        assert!(events.next().await.is_none(), "{path}");
    }
}

#[tokio::test]
async fn events_of_other_namespaces_are_sent_on_request_and_only_from_below() {
    let test = core().await;
    let mut root = subscribe(&test, &test.root, "", json!({})).await;
    let mut all = subscribe(&test, &test.root, "", json!({ "namespaces": "t*" })).await;
    let mut team = subscribe(&test, &test.root, "team/", json!({ "namespaces": "*" })).await;
    write(&test, "kv/data/a").await;
    write(&test, "team/kv/data/b").await;
    assert_eq!(paths(&mut root), ["|kv/data/a"]);
    assert_eq!(paths(&mut all), ["|kv/data/a", "team/|kv/data/b"]);
    assert_eq!(paths(&mut team), ["team/|kv/data/b"]);
}

#[tokio::test]
async fn filters_select_events_and_all_clients_get_the_same_id() {
    let test = core().await;
    let mut all = subscribe(&test, &test.root, "", json!({})).await;
    let mut one = subscribe(&test, &test.root, "", json!({ "filter": r#"data_path == kv/data/b and operation != "delete""# })).await;
    write(&test, "kv/data/a").await;
    write(&test, "kv/data/b").await;
    assert_eq!(received(&mut one), received(&mut all)[1..]);
    let error = test.call(Read, "sys/events/subscribe/*", json!({ "filter": "tenant == a" })).await.unwrap_err();
    assert!(error.to_string().contains("unknown field tenant"), "{error}");
}

#[tokio::test]
async fn one_client_cannot_take_all_subscriptions() {
    let test = core().await;
    let mut streams = Vec::new();
    let greedy = token(&test, SUBSCRIBE).await;
    for _ in 0..SUBSCRIPTIONS_PER_CLIENT_MAX {
        streams.push(subscribe(&test, &greedy, "", json!({})).await);
    }
    let sibling = test.token(&["events"]).await;
    let error = test.call_as(&sibling, Read, "sys/events/subscribe/kv*", json!({})).await.unwrap_err();
    assert!(error.to_string().contains("this client has"), "{error}");
    streams[0] = subscribe(&test, &test.root, "", json!({})).await;
    drop(subscribe(&test, &sibling, "", json!({})).await);
}

#[tokio::test]
async fn a_client_that_falls_behind_is_disconnected() {
    let test = core().await;
    let events = subscribe(&test, &test.root, "", json!({})).await;
    let event =
        || Event { kind: "kv".to_owned(), path: "kv/a".to_owned(), namespace: String::new(), metadata: Map::new(), plugin: json!({}) };
    (0..2000).for_each(|_| test.core.pipeline.stages.publisher.events.publish(|| Some(event())));
    assert_eq!(events.count().await, 1024);
}

#[tokio::test]
async fn changes_of_a_database_engine_are_events() {
    let test = core().await;
    test.call(Update, "sys/mounts/db", json!({ "type": "database" })).await.unwrap();
    let mut events = test.call(Read, "sys/events/subscribe/database/*", json!({})).await.unwrap().streamed.unwrap().body.take().unwrap();
    let config = json!({ "plugin_name": "postgresql-database-plugin", "connection_url": "postgres://u:p@127.0.0.1:1/a", "verify_connection": false });
    test.call(Update, "db/config/shop", config).await.unwrap();
    let events = received(&mut events);
    assert_eq!(events[0]["data"]["event_type"], "database/config-write");
    assert_eq!(events[0]["data"]["event"]["metadata"]["name"], "shop");
}
