//! Reads on standbys.

use std::sync::atomic::Ordering;

use serde_json::{Value, json};

use super::mounted;
use crate::base::NodeState;
use coffer_sdk::{Operation, Request};
use coffer_types::{NodeId, Ttl};

/// A rejected request must leave no changes, so that the active node can run it.
#[tokio::test]
async fn a_standby_serves_only_what_writes_nothing() {
    let test = mounted().await;
    test.call(Operation::Update, "num/n/a", json!({ "number": 7 })).await.unwrap();
    test.call(Operation::Update, "sys/policies/acl/p", json!({ "policy": "path \"num/n/*\" { capabilities = [\"read\"] }" }))
        .await
        .unwrap();
    let token = test.token(&["p"]).await;
    let limited = test.call(Operation::Update, "auth/token/create", json!({ "policies": ["p"], "num_uses": 2 })).await.unwrap();
    let limited = limited.auth.unwrap().client_token;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("audit.log");
    test.call(Operation::Update, "sys/audit/file", json!({ "type": "file", "options": { "file_path": file } })).await.unwrap();
    test.node.raft.seat(coffer_raft::Peer { id: NodeId(2), member: coffer_raft::Member::default(), is_voter: true });
    test.node.raft.follow(NodeId(2));
    let mut node_state = test.core.lifecycle().follow_node_state();
    node_state.wait_for(|state| matches!(state, NodeState::Standby { active: Some(_) })).await.unwrap();

    let records = || std::fs::read_to_string(&file).unwrap().lines().count();
    let (proposed, mut recorded) = (test.node.raft.proposed.load(Ordering::Relaxed), records());
    let root = &test.root;
    for (token, operation, path, data, is_served) in [
        (root, Operation::Read, "num/n/a", Value::Null, true),
        (root, Operation::Read, "num/n/missing", Value::Null, true),
        (root, Operation::Read, "num/open", Value::Null, true),
        (root, Operation::Read, "sys/mounts", Value::Null, true),
        (root, Operation::Read, "auth/token/lookup-self", Value::Null, true),
        (root, Operation::Update, "num/n/a", json!({ "number": 8 }), false),
        (root, Operation::Update, "num/either", Value::Null, false),
        (root, Operation::Read, "num/lease", Value::Null, false),
        (root, Operation::Read, "num/nowhere", Value::Null, false),
        (root, Operation::Read, "sys/leases/count", Value::Null, false),
        (root, Operation::Update, "auth/token/create", json!({}), false),
        // The active node counts the client first.
        (&token, Operation::Read, "num/n/a", Value::Null, false),
        (&token, Operation::Read, "num/n/a", Value::Null, true),
        (&token, Operation::Read, "num/closed", Value::Null, false),
        (&limited, Operation::Read, "num/n/a", Value::Null, false),
        (&limited, Operation::Read, "num/n/a", Value::Null, false),
    ] {
        let request = Request { token: Some(token.clone()), ..test.request(operation, path, data) };
        let served = test.core.serve_on_standby(&request).await;
        assert_eq!(served.as_ref().is_some_and(Result::is_ok), is_served, "{operation:?} {path}: {served:?}");
        recorded += if is_served { 2 } else { 0 };
        assert_eq!(records(), recorded, "{operation:?} {path}");
    }
    let wrapped = Request { wrap_ttl: Some(Ttl(60)), ..test.request(Operation::Read, "num/n/a", Value::Null) };
    assert!(test.core.serve_on_standby(&wrapped).await.is_none());
    assert_eq!(test.node.raft.proposed.load(Ordering::Relaxed), proposed);
    test.core.seal().seal();
    assert!(test.core.serve_on_standby(&test.request(Operation::Read, "num/n/a", Value::Null)).await.is_none());
}
