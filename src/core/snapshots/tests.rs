//! Saving and restoring on cores in memory: restored data, rejected files, and the keys afterwards.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::TryStreamExt;
use serde_json::{Value, json};

use crate::base::cluster_identity::ClusterIdentity;
use crate::base::{NodeState, RequestError, Response, keys};
use crate::node::seal::{NamedKey, StaticKey, UnsealRequest, UnsealerSet};
use crate::testing::{NoPrimary, TestCore, TestNode};
use coffer_sdk::{ByteStream, Operation, Request, SnapshotSource};
use coffer_snapshot::{SnapshotError, SnapshotRow, read};
use coffer_state_machine::{PrimaryState, ReplicationRole, SyncState};
use coffer_types::{Generation, RowKey, Scope, Secret, SetId};

pub(super) const SAVE: &str = "sys/storage/raft/snapshot";
const FORCE: &str = "sys/storage/raft/snapshot-force";
const LOAD: &str = "sys/storage/raft/snapshot-load";

async fn cluster(seed: u64) -> TestCore {
    TestCore::linked(coffer_auth::ALL, seed, Arc::new(NoPrimary)).await
}

async fn cluster_with_seal_key(seed: u64, byte: u8) -> TestCore {
    let current = NamedKey::new("key".to_owned(), &Secret::new(vec![byte; 32])).unwrap();
    let seals = UnsealerSet { current: Arc::new(StaticKey { current, previous: None }), former: None };
    TestCore::sealed_with(seals, TestNode::seeded(seed), coffer_auth::ALL, Arc::new(NoPrimary)).await
}

pub(super) async fn save(test: &TestCore) -> Vec<u8> {
    let streamed = test.call(Operation::Read, SAVE, Value::Null).await.unwrap().streamed.unwrap();
    let parts: Vec<Bytes> = streamed.body.take().unwrap().try_collect().await.unwrap();
    parts.concat()
}

async fn upload(test: &TestCore, path: &str, bytes: &[u8]) -> Result<Response, RequestError> {
    let upload = Some(ByteStream::of(Bytes::copy_from_slice(bytes)));
    test.core.serve(Request { upload, ..test.request(Operation::Update, path, Value::Null) }).await
}

async fn refused(test: &TestCore, path: &str, bytes: &[u8], words: &str) {
    let positions = test.core.context().store.positions();
    let said = upload(test, path, bytes).await.unwrap_err().to_string();
    assert!(said.contains(words), "{said}");
    assert_eq!(test.core.context().store.positions(), positions, "nothing of it is left");
    assert!(test.core.context().store.reader().list(&coffer_storage::restore::upload_chunks(), None, 1).unwrap().is_empty());
}

async fn policy(test: &TestCore, name: &str) -> Option<String> {
    let found = test.call(Operation::Read, &format!("sys/policies/acl/{name}"), Value::Null).await.unwrap();
    found.data.and_then(|data| data["policy"].as_str().map(str::to_owned))
}

async fn write_policy(test: &TestCore, name: &str, path: &str) {
    let text = format!("path \"{path}\" {{ capabilities = [\"read\"] }}");
    test.call(Operation::Update, &format!("sys/policies/acl/{name}"), json!({ "policy": text })).await.unwrap();
}

/// Restarts all services of the active node.
pub(super) async fn active_again(test: &TestCore) {
    let mut node_state = test.core.lifecycle().follow_node_state();
    let active = node_state.wait_for(|node_state| *node_state == NodeState::Active);
    tokio::time::timeout(Duration::from_secs(20), active).await.unwrap().unwrap();
}

/// Restores, and waits until the node is active again.
pub(super) async fn restore(test: &TestCore, path: &str, bytes: &[u8]) -> Response {
    restore_as(test, &test.root, path, Value::Null, bytes).await
}

pub(super) async fn restore_as(test: &TestCore, token: &Secret<String>, path: &str, fields: Value, bytes: &[u8]) -> Response {
    let mut node_state = test.core.lifecycle().follow_node_state();
    node_state.mark_unchanged();
    let (token, upload) = (Some(token.clone()), Some(ByteStream::of(Bytes::copy_from_slice(bytes))));
    let response = test.core.serve(Request { token, upload, ..test.request(Operation::Update, path, fields) }).await.unwrap();
    tokio::time::timeout(Duration::from_secs(20), node_state.changed()).await.unwrap().unwrap();
    response
}

#[tokio::test]
async fn a_snapshot_has_all_shared_and_local_rows_as_they_lie() {
    let test = cluster(7).await;
    write_policy(&test, "one", "a").await;
    let reader = test.core.context().store.reader();
    let mut rows = Vec::new();
    let bytes = save(&test).await;
    let summary = read(&*bytes, |row| {
        rows.push(row);
        Ok::<(), SnapshotError>(())
    });
    let summary = summary.unwrap();
    let mut expected = Vec::new();
    for scope in [Scope::Shared, Scope::Local] {
        let stored = reader.rows(scope, None, usize::MAX).unwrap().into_iter();
        expected.extend(stored.map(|(path, stored)| SnapshotRow { key: RowKey::new(scope, path), value: stored.value }));
    }
    assert!(rows.len() > 5);
    assert_eq!(rows, expected);
    assert_eq!(summary.meta.cluster_name, ClusterIdentity::of(test.core.context()).unwrap().name);
    assert!(summary.meta.key_uses[0].1 > 0 && summary.meta.created.starts_with("2026-01-01T"));
}

#[tokio::test]
async fn a_cluster_becomes_what_it_was_and_keeps_its_own_rows() {
    let test = cluster(7).await;
    write_policy(&test, "one", "a").await;
    let saved = save(&test).await;
    write_policy(&test, "one", "b").await;
    write_policy(&test, "two", "b").await;
    // The cluster's own rows are encrypted with a key that the snapshot lacks.
    test.call(Operation::Update, "sys/rotate", json!({})).await.unwrap();
    let later = test.token(&["default"]).await;
    let settings = json!({ "last_contact_threshold": "33s" });
    test.call(Operation::Update, "sys/storage/raft/autopilot/configuration", settings).await.unwrap();
    let (before, identity) = (test.core.context().store.positions(), ClusterIdentity::of(test.core.context()));

    let response = restore(&test, SAVE, &saved).await;
    let counts = json!({ "returned": 0, "reverted": 1, "lost_keys": 0, "revoked_credentials": 0, "ended_tokens": 1, "newer_leases": 0 });
    assert_eq!(Value::from(response.data.unwrap()), counts);
    active_again(&test).await;
    assert_eq!(policy(&test, "one").await.unwrap(), "path \"a\" { capabilities = [\"read\"] }");
    assert_eq!(policy(&test, "two").await, None);
    assert!(test.call_as(&later, Operation::Read, "auth/token/lookup-self", Value::Null).await.is_err(), "a token of later is none");
    assert_eq!(ClusterIdentity::of(test.core.context()), identity);
    let settings = test.data(Operation::Read, "sys/storage/raft/autopilot/configuration", Value::Null).await;
    assert_eq!(settings["last_contact_threshold"], "33s");
    assert!(test.core.context().store.positions().performance.wal > before.performance.wal);
    // The same file can be restored repeatedly.
    restore(&test, SAVE, &saved).await;
    active_again(&test).await;
    write_policy(&test, "three", "c").await;
}

#[tokio::test]
async fn what_is_no_snapshot_of_this_cluster_is_refused_and_changes_nothing() {
    let (test, other) = (cluster(7).await, cluster(8).await);
    let (own, foreign) = (save(&test).await, save(&other).await);
    refused(&test, SAVE, &foreign, "possibly the snapshot is using a different set of unseal keys").await;
    refused(&test, FORCE, &own[..own.len() - 1], "incomplete or damaged").await;
    refused(&test, FORCE, b"{}", "not a snapshot of Coffer").await;
    refused(&test, FORCE, b"", "no snapshot as its body").await;
    refused(&test, SAVE, include_bytes!("../../../tests/golden/vault.snap"), "snapshot of Vault or OpenBao").await;
    let secondary = ReplicationRole::Secondary { set: SetId::new("s"), generation: Generation(1), sync: SyncState::Streaming };
    test.take_role(secondary).await;
    refused(&test, SAVE, &own, "restore the snapshot on its primary").await;
}

/// The frame's checksum is right, but not the one that needs the root key.
#[tokio::test]
async fn a_snapshot_ends_the_way_back_only_by_force() {
    let test = cluster(1).await;
    let ctx = test.core.context();
    let upgraded = save(&test).await;
    let forget = ctx.write(|txn| {
        txn.delete(coffer_types::release::upgraded_row());
        Ok(())
    });
    forget.await.unwrap();
    refused(&test, SAVE, &upgraded, "finish-upgrade").await;
    assert!(!ctx.is_upgraded().unwrap());
    assert!(restore(&test, FORCE, &upgraded).await.warnings.concat().contains("has finished the upgrade"));
    assert!(ctx.is_upgraded().unwrap());
}

#[tokio::test]
async fn a_snapshot_that_somebody_changed_needs_force() {
    let test = cluster(7).await;
    let saved = save(&test).await;
    let mut rows = Vec::new();
    let summary = read(&*saved, |row| {
        rows.push(row);
        Ok::<(), SnapshotError>(())
    });
    let summary = summary.unwrap();
    rows.retain(|row| !row.key.path.starts_with("sys/policy/"));
    let (mut writer, mut changed) = coffer_snapshot::Writer::begin(summary.meta);
    changed.extend(writer.rows(&rows));
    changed.extend(writer.end(&summary.sealed));
    refused(&test, SAVE, &changed, "was changed after it was made").await;
    restore(&test, FORCE, &changed).await;
    active_again(&test).await;
}

#[tokio::test]
async fn another_clusters_snapshot_brings_its_keys_and_tokens() {
    let (old, new) = (cluster(7).await, cluster(8).await);
    write_policy(&old, "one", "a").await;
    let identity = ClusterIdentity::of(new.core.context()).unwrap();
    let response = restore(&new, FORCE, &save(&old).await).await;
    assert!(response.warnings[0].contains("unseal them with the unseal keys of that cluster"), "{:?}", response.warnings);
    assert_eq!(new.core.node_state(), NodeState::Sealed);

    let unseal = |key: &str| new.core.seal().unseal(UnsealRequest { key: Some(key.to_owned()), ..UnsealRequest::default() });
    assert!(unseal(&new.unseal_key).await.is_err());
    unseal(&old.unseal_key).await.unwrap();
    active_again(&new).await;
    let found = new.call_as(&old.root, Operation::Read, "sys/policies/acl/one", Value::Null).await.unwrap();
    assert!(found.data.is_some());
    assert!(new.call(Operation::Read, "sys/policies/acl/one", Value::Null).await.is_err(), "its own tokens are gone");
    // The node still has its identity, and an authority that it can read.
    assert_eq!(ClusterIdentity::of(new.core.context()).unwrap(), identity);
    let mut txn = new.core.context().begin().unwrap();
    assert!(txn.get(&keys::cluster_ca()).unwrap().is_some());
    assert!(!txn.exists(&keys::cluster_identity_plaintext()).unwrap());
}

#[tokio::test]
async fn a_cluster_with_the_same_seal_key_restores_without_force_and_unseals_itself() {
    let (old, new) = (cluster_with_seal_key(7, 1).await, cluster_with_seal_key(8, 1).await);
    write_policy(&old, "one", "a").await;
    let saved = save(&old).await;
    refused(&cluster_with_seal_key(9, 2).await, SAVE, &saved, "different set of unseal keys").await;
    refused(&cluster(9).await, SAVE, &saved, "different set of unseal keys").await;

    let mut rows = Vec::new();
    let summary = read(&*saved, |row| {
        rows.push(row);
        Ok::<(), SnapshotError>(())
    });
    let summary = summary.unwrap();
    rows.retain(|row| row.key != keys::policy(&coffer_types::NamespaceId::ROOT, "one"));
    let (mut writer, head) = coffer_snapshot::Writer::begin(summary.meta);
    let changed = [head, writer.rows(&rows), writer.end(&summary.sealed)].concat();
    refused(&new, SAVE, &changed, "was changed after it was made").await;

    let response = restore(&new, SAVE, &saved).await;
    assert!(response.warnings[0].contains("unseal themselves"), "{:?}", response.warnings);
    let has_policy = async {
        while !new.call_as(&old.root, Operation::Read, "sys/policies/acl/one", Value::Null).await.is_ok_and(|read| read.data.is_some()) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), has_policy).await.unwrap();
    let status = new.core.seal().status().unwrap();
    assert_eq!((status.kind.as_str(), status.migration), ("static", false));
    // Joining nodes need this key.
    assert!(new.core.context().begin().unwrap().get(&keys::auto_unseal_key()).unwrap().is_some());
}

#[tokio::test]
async fn a_primary_does_not_take_other_keys() {
    let (old, new) = (cluster(7).await, cluster(8).await);
    new.take_role(ReplicationRole::Primary { set: SetId::new("s"), generation: Generation(1), state: PrimaryState::Active }).await;
    refused(&new, FORCE, &save(&old).await, "disable replication first").await;
}

/// An unknown field could change the meaning of the request, so the request is rejected.
#[tokio::test]
async fn a_parameter_that_nobody_knows_keeps_everything_as_it_is() {
    let test = cluster(7).await;
    let saved = save(&test).await;
    write_policy(&test, "one", "a").await;
    for path in [SAVE, FORCE] {
        let upload = Some(ByteStream::of(Bytes::from(saved.clone())));
        let request = Request { upload, ..test.request(Operation::Update, path, json!({ "dry_run": "true" })) };
        let said = test.core.serve(request).await.unwrap_err().to_string();
        assert!(said.contains("unknown parameters: dry_run. Nothing was done"), "{said}");
    }
    assert!(policy(&test, "one").await.is_some());
}

#[tokio::test]
async fn single_secrets_come_back_without_the_rest() {
    let test = TestCore::new(coffer_engines::ALL).await;
    let mount = async |path: &str, version: &str| {
        let body = json!({ "type": "kv", "options": { "version": version } });
        test.call(Operation::Update, &format!("sys/mounts/{path}"), body).await.unwrap();
    };
    let write = async |path: &str, body: Value| test.call(Operation::Update, path, body).await.unwrap();
    mount("one", "1").await;
    mount("two", "2").await;
    write("one/a/b", json!({ "n": 1 })).await;
    write("two/data/a", json!({ "data": { "n": 1 } })).await;
    write("cubbyhole/a", json!({ "n": 1 })).await;
    let saved = save(&test).await;
    write("two/data/a", json!({ "data": { "n": 2 } })).await;
    write("cubbyhole/a", json!({ "n": 2 })).await;
    // The mount's data are gone, and its path is another mount's. The snapshot has older keys too.
    test.call(Operation::Delete, "sys/mounts/one", Value::Null).await.unwrap();
    mount("one", "1").await;
    test.call(Operation::Update, "sys/rotate", json!({})).await.unwrap();

    let loaded = upload(&test, LOAD, &saved).await.unwrap().data.unwrap();
    let id = loaded["snapshot_id"].as_str().unwrap();
    let said = upload(&test, LOAD, &saved).await.unwrap_err().to_string();
    assert!(said.contains("is loaded already"), "{said}");
    let from = |operation, path: &str, source: Option<&str>| {
        let source = source.map(|path| coffer_types::ApiPath::parse(path).unwrap());
        let snapshot = Some(SnapshotSource { id: id.to_owned(), source });
        test.core.serve(Request { snapshot, ..test.request(operation, path, json!({})) })
    };
    assert_eq!(from(Operation::List, "one/a/", None).await.unwrap().data.unwrap()["keys"], json!(["b"]));
    assert_eq!(from(Operation::Read, "two/data/a", None).await.unwrap().data.unwrap()["data"]["n"], 1);
    assert_eq!(test.data(Operation::Read, "two/data/a", Value::Null).await["data"]["n"], 2, "nothing changed by that");
    from(Operation::Update, "one/a/b", None).await.unwrap();
    from(Operation::Update, "one/c", Some("one/a/b")).await.unwrap();
    from(Operation::Update, "two/data/a", None).await.unwrap();
    from(Operation::Update, "cubbyhole/a", None).await.unwrap();
    for path in ["one/a/b", "one/c", "cubbyhole/a"] {
        assert_eq!(test.data(Operation::Read, path, Value::Null).await, json!({ "n": 1 }), "{path}");
    }
    let now = test.data(Operation::Read, "two/data/a", Value::Null).await;
    assert_eq!((&now["data"]["n"], &now["metadata"]["version"]), (&json!(1), &json!(3)));

    // A snapshot doesn't bypass policies for the current path.
    write("sys/policies/acl/reads", json!({ "policy": "path \"one/*\" { capabilities = [\"read\"] }" })).await;
    let token = Some(test.token(&["reads"]).await);
    let snapshot = Some(SnapshotSource { id: id.to_owned(), source: None });
    let limited = |operation, path| {
        let (token, snapshot) = (token.clone(), snapshot.clone());
        test.core.serve(Request { token, snapshot, ..test.request(operation, path, json!({})) })
    };
    assert!(limited(Operation::Read, "one/a/b").await.is_ok());
    assert!(matches!(limited(Operation::Update, "one/a/b").await, Err(RequestError::Denied)));
    assert!(matches!(limited(Operation::Read, "two/data/a").await, Err(RequestError::Denied)));

    let missing = from(Operation::Update, "one/none", None).await.unwrap_err().to_string();
    assert_eq!(missing, "the snapshot has no data at one/none");
    let (system, auth) = (from(Operation::Read, "sys/mounts", None).await, from(Operation::Read, "auth/token/lookup-self", None).await);
    assert!(system.is_err() && auth.is_err());
    test.call(Operation::Delete, &format!("{LOAD}/{id}"), Value::Null).await.unwrap();
    assert!(from(Operation::Read, "one/a/b", None).await.unwrap_err().to_string().contains("no loaded snapshot"));
}

#[tokio::test]
async fn only_a_snapshot_with_the_clusters_keys_is_loaded() {
    let (test, other) = (cluster(7).await, cluster(8).await);
    for (bytes, words) in
        [(save(&other).await, "only those of this cluster, or of its replication set"), (b"PK".to_vec(), "not a snapshot")]
    {
        let said = upload(&test, LOAD, &bytes).await.unwrap_err().to_string();
        assert!(said.contains(words), "{said}");
    }
    let cut = save(&test).await;
    assert!(upload(&test, LOAD, &cut[..cut.len() / 2]).await.is_err());
    assert!(test.call(Operation::List, LOAD, Value::Null).await.unwrap().is_missing);
    upload(&test, LOAD, &cut).await.unwrap();
}

#[tokio::test]
async fn settings_of_automated_snapshots_are_the_clusters_own() {
    let test = cluster(7).await;
    let folder = tempfile::tempdir().unwrap();
    let path = "sys/storage/raft/snapshot-auto/config/daily";
    let settings = json!({ "interval": "24h", "storage_type": "local", "path_prefix": folder.path(), "local_max_space": 1_000_000_000 });
    let saved = save(&test).await;
    test.call(Operation::Update, path, settings).await.unwrap();
    test.call(Operation::Update, path, json!({ "retain": 3 })).await.unwrap();
    let shown = test.data(Operation::Read, path, Value::Null).await;
    assert_eq!((&shown["interval"], &shown["retain"], &shown["file_prefix"]), (&json!(86400), &json!(3), &json!("vault-snapshot")));
    let is_saved = async || {
        let status = test.data(Operation::Read, "sys/storage/raft/snapshot-auto/status/daily", Value::Null).await;
        status["last_success_size"].as_u64() > Some(0)
    };
    let in_time = async {
        while !is_saved().await {
            tokio::time::sleep(Duration::from_millis(20)).await
        }
    };
    tokio::time::timeout(Duration::from_secs(20), in_time).await.unwrap();
    // A snapshot from before this feature doesn't remove the configurations.
    restore(&test, SAVE, &saved).await;
    active_again(&test).await;
    assert_eq!(test.data(Operation::Read, path, Value::Null).await, shown);
    assert!(is_saved().await);
    test.call(Operation::Delete, path, Value::Null).await.unwrap();
    assert!(test.call(Operation::Read, path, Value::Null).await.unwrap().is_missing);
}
