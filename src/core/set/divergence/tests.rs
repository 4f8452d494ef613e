//! Setting writes aside, and the endpoints for it: clusters in memory, without streams.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use serde_json::{Value, json};

use crate::set::controller::tests::{primary, promote, secondary, write};
use crate::set::tests::{active, post};
use crate::testing::{NoPrimary, TestCore};
use coffer_sdk::Operation;
use coffer_types::{KeyPrefix, Scope, WalIndex, drill};

const DIVERGENCE: &str = "sys/replication/performance/divergence";

async fn listed(core: &TestCore) -> Vec<String> {
    let answer = core.call(Operation::List, DIVERGENCE, Value::Null).await.unwrap();
    let keys = answer.data.and_then(|mut data| data.remove("keys")).unwrap_or_default();
    serde_json::from_value(keys).unwrap_or_default()
}

/// A former primary with two acknowledged policies that its successor lacks, and that successor.
async fn parted() -> (TestCore, TestCore) {
    let primary = primary().await;
    let (next, line) = secondary(&primary, "eu", 32).await;
    line.is_down.store(true, Ordering::Relaxed);
    for name in ["a", "b", "a"] {
        write(&primary, name).await.unwrap();
    }
    promote(&next).await;
    post(&primary, "primary/demote", json!({})).await.unwrap();
    active(&primary).await;
    (primary, next)
}

#[tokio::test]
async fn what_the_successor_lacks_is_set_aside_once() {
    let (old, next) = parted().await;
    for _ in 0..2 {
        old.core
            .replication()
            .reconciler
            .preserve_diverged_writes(&next.core.replication().reconciler.encode_promotions(), &[], WalIndex(0))
            .await
            .unwrap();
    }
    assert_eq!(listed(&old).await, ["sys/policies/acl/a", "sys/policies/acl/b"]);
    let summary = old.data(Operation::Read, DIVERGENCE, Value::Null).await;
    assert_eq!((&summary["histories"][0]["writes"], &summary["histories"][0]["writes_lost"]), (&json!(3), &json!(0)), "{summary}");
    let exported = old.data(Operation::Read, &format!("{DIVERGENCE}/export/sys/policies/acl/b"), Value::Null).await;
    assert!(exported.to_string().contains("capabilities"), "{exported}");

    let discard = format!("{DIVERGENCE}/discard");
    for wrong in [json!({}), json!({ "path": "sys/policies/acl/a", "all": true }), json!({ "path": "nowhere" }), json!({ "al": true })] {
        assert!(old.call(Operation::Update, &discard, wrong.clone()).await.is_err(), "{wrong}");
    }
    old.call(Operation::Update, &discard, json!({ "path": "sys/policies/acl/a" })).await.unwrap();
    assert_eq!(listed(&old).await, ["sys/policies/acl/b"]);
    old.call(Operation::Update, &discard, json!({ "all": true })).await.unwrap();
    assert!(listed(&old).await.is_empty());
    assert_eq!(old.data(Operation::Read, DIVERGENCE, Value::Null).await, json!({ "is_empty": true, "histories": [] }));
}

#[tokio::test]
async fn nothing_is_given_up_while_it_is_not_known_what_the_primary_lacks() {
    let (old, next) = parted().await;
    assert!(old.core.replication().reconciler.preserve_diverged_writes(b"null", &[], WalIndex(0)).await.is_err());
    // A cluster whose history is that of the primary has no diverged writes.
    old.core.replication().reconciler.preserve_diverged_writes(b"[]", &[], WalIndex(0)).await.unwrap();
    assert!(listed(&old).await.is_empty());
    next.core.replication().reconciler.preserve_diverged_writes(b"[]", &[], WalIndex(0)).await.unwrap();
    assert!(listed(&next).await.is_empty());
}

#[tokio::test]
async fn the_primary_is_asked_for_its_history_only_if_it_retains_a_position_of_the_secondary() {
    let primary = primary().await;
    let (secondary, line) = secondary(&primary, "eu", 32).await;
    line.is_down.store(true, Ordering::Relaxed);
    let (replication, last) = (secondary.core.replication(), secondary.core.context.store.positions().performance.wal);
    assert!(replication.reconciler.preserve_diverged_writes(b"[]", &[], last).await.is_err());
    replication.reconciler.preserve_diverged_writes(b"[]", &[], last.next()).await.unwrap();
}

#[tokio::test]
async fn an_incomplete_history_takes_no_name_from_an_entity() {
    let primary = primary().await;
    primary.call(Operation::Update, "identity/entity", json!({"name": "bob"})).await.unwrap();
    let (store, divergence) = (&primary.core.context.store, &primary.core.replication().divergence);
    let rows = store.reader().list(&KeyPrefix::new(Scope::Shared, ""), None, usize::MAX).unwrap();
    let (index, position) = (rows.iter().find(|row| row.contains("entity-name")).unwrap(), store.positions().performance);
    for has_unlisted_writes in [false, true] {
        let request = json!({
            "parted": {"wal": position.wal.0},
            "parted_history": hex::encode(position.history.0),
            "has_unlisted_writes": has_unlisted_writes,
            "items": [{"path": "identity/entity/id/other", "rows": [[index, "b3RoZXI="]]}],
        });
        let result = divergence.take_over(&mut divergence.begin().unwrap(), &serde_json::from_value(request).unwrap()).unwrap();
        assert_eq!(result.taken.is_empty(), has_unlisted_writes, "{:?}", result.refused);
    }
}

#[tokio::test]
async fn the_test_writes_of_a_drill_are_not_set_aside() {
    for (description, expected) in [(drill::MOUNT_DESCRIPTION, Vec::new()), ("an operator's", vec!["coffer-drill/1"])] {
        let old = TestCore::linked(coffer_engines::ALL, 31, Arc::new(NoPrimary)).await;
        post(&old, "primary/enable", json!({})).await.unwrap();
        active(&old).await;
        old.call(Operation::Update, "sys/mounts/coffer-drill", json!({"type": "kv", "description": description})).await.unwrap();
        let (next, line) = secondary(&old, "eu", 32).await;
        line.is_down.store(true, Ordering::Relaxed);
        old.call(Operation::Update, "coffer-drill/1", json!({"number": 1})).await.unwrap();
        promote(&next).await;
        post(&old, "primary/demote", json!({})).await.unwrap();
        active(&old).await;

        let reconciler = &old.core.replication().reconciler;
        reconciler.preserve_diverged_writes(&next.core.replication().reconciler.encode_promotions(), &[], WalIndex(0)).await.unwrap();
        assert_eq!(listed(&old).await, expected);
        assert_eq!(reconciler.count_diverged_writes(), expected.len() as u64);
    }
}
