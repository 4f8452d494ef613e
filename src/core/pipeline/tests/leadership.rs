//! Requests whose log entry proves the leadership.

use std::sync::atomic::Ordering;

use serde_json::{Value, json};

use super::{LINES, Numbers};
use crate::testing::TestCore;
use coffer_sdk::{EngineKind, MountClass, Operation, open};
use coffer_types::Secret;

static CONTAINED: EngineKind =
    EngineKind { is_self_contained: true, ..EngineKind::new("contained", MountClass::Secret, |_| open(Numbers, LINES)) };
static KINDS: &[&EngineKind] = &[&super::NUMBERS, &CONTAINED];

async fn mounted() -> TestCore {
    let test = TestCore::new(KINDS).await;
    for kind in ["numbers", "contained"] {
        test.call(Operation::Update, &format!("sys/mounts/{kind}"), json!({ "type": kind })).await.unwrap();
    }
    test
}

#[tokio::test]
async fn only_a_committed_write_to_a_self_contained_engine_needs_no_quorum_round() {
    let test = mounted().await;
    for (operation, path, data, rounds) in [
        (Operation::Update, "contained/n/a", json!({ "number": 1 }), 0),
        (Operation::Update, "contained/n/a", json!({ "number": "none" }), 1),
        (Operation::Read, "contained/n/a", Value::Null, 1),
        (Operation::Update, "numbers/n/a", json!({ "number": 1 }), 1),
    ] {
        let before = test.node.raft.barriers.load(Ordering::Relaxed);
        drop(test.call(operation, path, data).await);
        assert_eq!(test.node.raft.barriers.load(Ordering::Relaxed) - before, rounds, "{operation:?} {path}");
    }
}

#[tokio::test]
async fn a_deposed_leader_returns_neither_results_nor_rejections() {
    let test = mounted().await;
    test.node.raft.is_deposed.store(true, Ordering::Relaxed);
    let unknown = Secret::new("created on the new leader".to_owned());
    for (token, operation, data) in [
        (&test.root, Operation::Update, json!({ "number": 1 })),
        (&test.root, Operation::Update, json!({ "number": "none" })),
        (&test.root, Operation::Delete, Value::Null),
        (&test.root, Operation::Read, Value::Null),
        (&unknown, Operation::Update, json!({ "number": 1 })),
    ] {
        let error = test.call_as(token, operation, "contained/n/a", data).await.unwrap_err();
        assert!(error.is_leadership_lost(), "{operation:?}: {error}");
    }
}
