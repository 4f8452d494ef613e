//! Requests at the sizes of `docs/reference/limits.md`. Most of the existing objects are written as rows.

use serde_json::{Value, json};

use crate::access::identity::rows::{EntityRow, put_entity};
use crate::access::quota::rules::{LeaseCount, QuotaTarget};
use crate::base::{ActiveNodeService, identity_keys, keys};
use crate::mounts::{MountEntry, default_row};
use crate::testing::{TestCore, eventually};
use coffer_barrier::Txn;
use coffer_sdk::MountClass;
use coffer_sdk::Operation::{Delete, Read, Update};
use coffer_types::{KeyPrefix, NamespaceId, RowKey, Scope, Timestamp};

const GROUP: &str = "identity/group/name/all";

async fn seed(test: &TestCore, count: usize, write: impl Fn(&mut Txn, usize) + Sync) {
    let write = |txn: &mut Txn, number: &usize| {
        write(txn, *number);
        Ok(())
    };
    test.node.context.write_each(&Vec::from_iter(0..count), write).await.unwrap();
}

fn job_runner(test: &TestCore) -> &dyn ActiveNodeService {
    test.core.active_services.iter().find(|service| service.name() == "jobs").unwrap().as_ref()
}

/// Also stops all jobs, except during [`complete_jobs`].
async fn seed_entities(test: &TestCore, count: usize) -> Vec<String> {
    job_runner(test).stop().await;
    let id = |number: usize| format!("{number:036}");
    let row = |number| EntityRow { id: id(number), name: format!("entity_{number:08}"), ..EntityRow::default() };
    seed(test, count, |txn, number| put_entity(txn, &mut row(number), None, Timestamp(0))).await;
    (0..count).map(id).collect()
}

async fn complete_jobs(test: &TestCore) {
    job_runner(test).start().await.unwrap();
    for prefix in [identity_keys::all_pending(), keys::jobs()[0].clone(), KeyPrefix::new(Scope::Shared, "sys/identity/staged/")] {
        eventually(&prefix.path, || !test.node.context.has_rows(&prefix).unwrap()).await;
    }
    job_runner(test).stop().await;
}

async fn set_members(test: &TestCore, members: &[String]) {
    test.call(Update, GROUP, json!({"member_entity_ids": members, "policies": "staff"})).await.unwrap();
}

/// Checks the group, and the cached entities of a sample.
async fn check_members(test: &TestCore, all: &[String], members: &[String]) {
    assert!(test.data(Read, GROUP, json!({})).await["member_entity_ids"] == json!(members));
    for id in all.iter().step_by(97) {
        let has_policy =
            test.core.pipeline.preparer.identities.entity(id).unwrap().is_some_and(|resolved| resolved.entity.policies == ["staff"]);
        assert_eq!(has_policy, members.binary_search(id).is_ok(), "{id}");
    }
}

fn has_memberships(test: &TestCore) -> bool {
    test.node.context.has_rows(&KeyPrefix::new(Scope::Shared, "sys/identity/member")).unwrap()
}

#[tokio::test]
async fn changes_of_a_group_apply_in_order_whether_or_not_its_job_has_run() {
    let test = TestCore::new(&[]).await;
    let ids = seed_entities(&test, 3000).await;
    for (range, runs_job) in [(0..200, false), (100..2000, false), (0..1800, false), (1500..3000, true), (0..1, false), (0..1600, false)] {
        set_members(&test, &ids[range.clone()]).await;
        check_members(&test, &ids, &ids[range]).await;
        if runs_job {
            complete_jobs(&test).await;
        }
    }
    test.call(Delete, &format!("identity/entity/id/{}", ids[0]), json!({})).await.unwrap();
    test.call(Update, "identity/entity/merge", json!({"from_entity_ids": ids[1], "to_entity_id": ids[1600]})).await.unwrap();
    let too_many = Vec::from_iter((0..41_000).map(|number| number.to_string()));
    let error = test.call(Update, GROUP, json!({"member_entity_ids": too_many})).await.unwrap_err();
    assert!(error.to_string().contains("the limit is 40000"), "{error}");
    check_members(&test, &ids, &ids[2..1601]).await;
    complete_jobs(&test).await;
    check_members(&test, &ids, &ids[2..1601]).await;
}

#[tokio::test]
async fn a_batch_of_5000_entities_is_deleted_with_one_entry() {
    let test = TestCore::new(&[]).await;
    let ids = seed_entities(&test, 5000).await;
    set_members(&test, &ids).await;
    complete_jobs(&test).await;
    test.call(Update, "identity/entity/batch-delete", json!({"entity_ids": ids})).await.unwrap();
    assert!(!test.node.context.has_rows(&identity_keys::entities(&NamespaceId::ROOT)).unwrap());
    complete_jobs(&test).await;
    assert!(!has_memberships(&test));
}

#[tokio::test]
async fn a_token_has_28000_policies() {
    let test = TestCore::new(&[]).await;
    let names: Vec<String> = (0..28_000).map(|number| format!("{number:025}")).collect();
    let policy = |number| json!({"text": format!(r#"path "app{number}/*" {{ capabilities = ["read"] }}"#)});
    seed(&test, names.len(), |txn, number| txn.put_json(keys::policy(&NamespaceId::ROOT, &names[number]), &policy(number))).await;
    let token = test.token(&Vec::from_iter(names.iter().map(String::as_str))).await;
    let paths = ["app0/a", "app27999/a", "app28000/a"];
    let data = test.data(Update, "sys/capabilities", json!({"token": token.expose(), "paths": paths})).await;
    assert_eq!(paths.map(|path| data[path][0].as_str().unwrap()), ["read", "read", "deny"]);
    test.call(Update, "auth/token/revoke", json!({"token": token.expose()})).await.unwrap();
}

#[tokio::test]
async fn a_namespace_has_14000_mounts_with_a_quota_each() {
    let test = TestCore::new(coffer_engines::ALL).await;
    let write = |txn: &mut Txn, number| {
        let name = format!("m{number}");
        let row = MountEntry { uuid: name.clone(), accessor: name.clone(), ..default_row("kv") };
        txn.put_json(keys::mount(Scope::Shared, &NamespaceId::ROOT, MountClass::Secret, &name), &row);
        let place = QuotaTarget { mount: format!("{name}/"), ..QuotaTarget::default() };
        txn.put_json(keys::lease_count_quota(&name), &LeaseCount { place, max_leases: 1, inheritable: false });
    };
    seed(&test, 14_000, write).await;
    for (path, is_free) in [("m13999/below", false), ("a/b", true), ("a", false), ("m", true)] {
        assert_eq!(test.call(Update, &format!("sys/mounts/{path}"), json!({"type": "kv"})).await.is_ok(), is_free, "{path}");
    }
    test.call(Update, "m13999/a", json!({"v": 1})).await.unwrap();
    let quota = || test.core.pipeline.stages.quotas.rules().lease_counts.find("", "m9999/a", None).unwrap().clone();
    let before = quota();
    for (path, is_free) in [("m9999", false), ("m", true), ("", true)] {
        assert_eq!(
            test.call(Update, "sys/quotas/lease-count/new", json!({"path": path, "max_leases": 1})).await.is_ok(),
            is_free,
            "{path}"
        );
    }
    assert!(std::sync::Arc::ptr_eq(&before, &quota()), "another quota was read again");
}

#[tokio::test]
async fn a_secret_has_24000_versions() {
    let test = TestCore::new(coffer_engines::ALL).await;
    test.call(Update, "sys/mounts/kv", json!({"type": "kv-v2"})).await.unwrap();
    test.call(Update, "kv/data/a", json!({"data": {"v": 1}})).await.unwrap();
    let id = test.core.mounts.router().unwrap().at(&NamespaceId::ROOT, "kv/").unwrap().mount.id.clone();
    let add_versions = |txn: &mut Txn, _| {
        let version = json!({"c": 1_800_000_000_000_u64, "cb": {"a": "root", "o": "update"}});
        let versions: Value = (1..24_000).map(|number| (number.to_string(), version.clone())).collect();
        // The form of an unfinished upgrade, which is the larger one.
        let record = json!({
            "current": 23_999, "oldest": 0, "created_ms": 0, "updated_ms": 0, "max_versions": 24_000,
            "cas_required": false, "delete_version_after": "Unset", "versions": versions,
        });
        txn.put_json(RowKey::shared(format!("{id}/metadata/a")), &record);
    };
    seed(&test, 1, add_versions).await;
    for version in [24_000, 24_001] {
        test.call(Update, "kv/data/a", json!({"data": {"v": version}})).await.unwrap();
        for _ in 0..2 {
            assert_eq!(test.data(Read, "kv/data/a", json!({})).await["metadata"]["version"], version);
        }
    }
    assert_eq!(test.data(Read, "kv/data/a", json!({"version": 24_000})).await["data"]["v"], 24_000);
    test.call(Delete, "kv/data/a", json!({})).await.unwrap();
    assert!(test.call(Read, "kv/data/a", json!({})).await.unwrap().is_missing);
    test.call(Delete, "kv/metadata/a", json!({})).await.unwrap();
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn a_group_of_23000_members_is_created_and_deleted_with_one_entry_each() {
        let test = TestCore::new(&[]).await;
        let ids = seed_entities(&test, 23_000).await;
        set_members(&test, &ids).await;
        check_members(&test, &ids, &ids).await;
        assert!(!has_memberships(&test), "the job has not run");
        complete_jobs(&test).await;
        check_members(&test, &ids, &ids).await;

        test.call(Delete, GROUP, json!({})).await.unwrap();
        let member = test.core.pipeline.preparer.identities.entity(&ids[0]).unwrap().unwrap();
        assert!(member.entity.policies.is_empty() && member.direct.is_empty() && has_memberships(&test));
        complete_jobs(&test).await;
        assert!(!has_memberships(&test));
    }
}
