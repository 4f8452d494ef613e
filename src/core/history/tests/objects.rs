//! Undo of secrets, keys, issuers, users and roles.

use serde_json::{Value, json};

use super::{Fixture, KINDS, Results, assert_has};
use crate::testing::TestCore;
use coffer_sdk::MountClass;
use coffer_sdk::Operation::{Read, Update};
use coffer_sdk::undo::RowKind;

fn secret(value: &str) -> Value {
    json!({"data": {"v": value}})
}

#[tokio::test]
async fn later_changes_of_others_are_kept_and_named() {
    let test = Fixture::new().await;
    let names = ["damaged", "repaired", "twice"];
    for name in names {
        test.put(&format!("v2/data/{name}"), secret("good")).await;
    }
    let from = test.mark();
    for name in ["damaged", "repaired", "twice", "new"] {
        test.script_put(&format!("v2/data/{name}"), secret("bad")).await;
    }
    test.put("v2/data/repaired", secret("other")).await;
    test.put("v2/data/twice", secret("other")).await;
    test.script_put("v2/data/twice", secret("bad")).await;

    let preview = test.undo(&from, json!({"dry_run": true})).await;
    assert_eq!(test.get("v2/data/damaged").await["data"]["v"], "bad");
    assert_eq!(test.undo(&from, json!({})).await, preview);
    assert_has(&preview["v2/data/repaired"], "kept [\"root changed it at");
    for (name, expected) in names.into_iter().zip(["good", "other", "other"]) {
        assert_eq!(test.get(&format!("v2/data/{name}")).await["data"]["v"], expected);
    }
    assert_eq!(test.get("v2/metadata/new").await, Value::Null);
    assert!(test.call(Update, "v2/data/damaged", json!({"data": {}, "options": {"cas": 1}})).await.is_err());
    assert_eq!(Vec::from_iter(test.undo(&from, json!({})).await.into_keys()), ["v2/data/repaired"]);
    test.undo(&from, json!({"force": true, "path": "v2/repaired"})).await;
    assert_eq!(test.get("v2/data/repaired").await["data"]["v"], "good");
    assert_eq!(test.get("v2/data/twice").await["data"]["v"], "other");
}

#[tokio::test]
async fn destroyed_and_purged_values_are_gone_but_their_changes_are_listed() {
    let test = Fixture::new().await;
    for name in ["destroyed", "erased", "purged"] {
        test.put(&format!("v2/data/{name}"), secret("leaked")).await;
    }
    let from = test.mark();
    test.script_put("v2/destroy/destroyed", json!({"versions": [1]})).await;
    test.script_delete("v2/metadata/erased").await;
    test.script_delete("v2/metadata/purged").await;
    assert_eq!(test.get_at(&from, "v2/data/erased").await.unwrap()["data"]["v"], "leaked");
    test.put("v2/destroy/erased", json!({"versions": [1]})).await;
    assert_eq!(test.put("sys/history/purge", json!({"path": "v2/purged"})).await["values"], 2);

    let results = test.undo(&from, json!({"force": true})).await;
    assert_eq!(results.len(), 3);
    for (path, result) in results {
        assert_has(&result, "failed");
        assert_has(&test.get_at(&from, &path).await.unwrap_err(), "destroyed, purged");
        assert_eq!(test.get(&path).await, Value::Null);
    }
    assert_eq!(test.get("sys/history").await["changes"].as_array().unwrap().len(), 6);
}

#[tokio::test]
async fn history_that_exceeds_a_log_entry_is_written_ahead() {
    let test = Fixture::new().await;
    let values = ["a", "b", "c", "d"].map(|letter| letter.repeat(900_000));
    for value in &values {
        test.put("v2/data/large", secret(value)).await;
    }
    test.put("v1/large", json!({"a": values[0], "b": values[1]})).await;
    let from = test.mark();
    test.script_delete("v2/metadata/large").await;
    test.script_put("v1/large", json!({"a": values[2], "b": values[3]})).await;
    assert_has(&test.undo(&from, json!({})).await["v2/data/large"], "too large to return");
    assert!(test.get("v2/data/large").await["data"]["v"] == values[3]);
    assert!(test.get("v1/large").await["a"] == values[0]);
}

#[tokio::test]
async fn a_secret_from_before_the_upgrade_of_its_mount_returns() {
    let test = Fixture::new().await;
    for name in ["early", "erased", "written"] {
        test.put(&format!("v1/{name}"), json!({"v": "good"})).await;
    }
    let from = test.mark();
    test.script_put("v1/early", json!({"v": "bad"})).await;
    test.put("sys/mounts/v1/tune", json!({"options": {"version": "2"}})).await;
    test.script_delete("v1/metadata/erased").await;
    test.script_put("v1/data/written", secret("bad")).await;
    test.undo(&from, json!({})).await;
    for name in ["early", "erased", "written"] {
        assert_eq!(test.get(&format!("v1/data/{name}")).await["data"]["v"], "good", "{name}");
    }
}

async fn encrypt(test: &Fixture) -> Value {
    json!({"ciphertext": test.put("transit/encrypt/k", json!({"plaintext": "YQ=="})).await["ciphertext"]})
}

#[tokio::test]
async fn a_deleted_key_returns_with_all_versions_and_its_restrictions() {
    let test = Fixture::new().await;
    let trimmed = encrypt(&test).await;
    test.put("transit/keys/k/rotate", json!({})).await;
    let retired = encrypt(&test).await;
    let from = test.mark();
    test.script_put("transit/keys/k/rotate", json!({})).await;
    let newest = encrypt(&test).await;
    let config = json!({"deletion_allowed": true, "exportable": true, "min_decryption_version": 3, "min_encryption_version": 3});
    test.script_put("transit/keys/k/config", config).await;
    test.script_put("transit/keys/k/trim", json!({"min_available_version": 2})).await;
    test.script_delete("transit/keys/k").await;

    assert_has(&test.undo(&from, json!({})).await["transit/keys/k"], "min_decryption_version returns only if");
    let key = test.get("transit/keys/k").await;
    assert_eq!([&key["exportable"], &key["deletion_allowed"]], [true, false]);
    test.put("transit/decrypt/k", newest).await;
    assert!(test.call(Update, "transit/decrypt/k", retired.clone()).await.is_err());
    test.undo(&from, json!({"include_credentials": "transit/keys/k"})).await;
    test.put("transit/decrypt/k", retired).await;
    assert!(test.call(Update, "transit/decrypt/k", trimmed).await.is_err());
    assert_has(&test.get_at(&from, "transit/keys/k").await.unwrap_err(), "destroyed, purged");
}

#[tokio::test]
async fn a_key_that_an_encryption_has_created_again_decrypts_both_ciphertexts() {
    let test = Fixture::new().await;
    let before = encrypt(&test).await;
    let from = test.mark();
    test.script_put("transit/keys/k/config", json!({"deletion_allowed": true})).await;
    test.script_delete("transit/keys/k").await;
    let after = encrypt(&test).await;
    assert_has(&test.undo(&from, json!({})).await["transit/keys/k"], "kept");
    test.undo(&from, json!({"force": true})).await;
    for ciphertext in [before, after] {
        assert_eq!(test.put("transit/decrypt/k", ciphertext).await["plaintext"], "YQ==");
    }
}

#[tokio::test]
async fn every_ciphertext_decrypts_after_any_order_of_rotations_and_deletions() {
    const STEPS: u32 = 4;
    for (deletions, is_used_last) in (1..1 << STEPS).flat_map(|deletions| [(deletions, false), (deletions, true)]) {
        let test = Fixture::new().await;
        let mut ciphertexts = vec![encrypt(&test).await];
        let from = test.mark();
        for step in 0..STEPS {
            ciphertexts.push(encrypt(&test).await);
            if deletions & (1 << step) == 0 {
                test.script_put("transit/keys/k/rotate", json!({})).await;
            } else {
                test.script_put("transit/keys/k/config", json!({"deletion_allowed": true})).await;
                test.script_delete("transit/keys/k").await;
            }
        }
        if is_used_last {
            ciphertexts.push(encrypt(&test).await);
        }
        test.undo(&from, json!({"force": true})).await;
        assert_eq!(test.undo(&from, json!({"force": true})).await, Results::new());
        for ciphertext in ciphertexts {
            assert!(test.call(Update, "transit/decrypt/k", ciphertext).await.is_ok(), "deletions {deletions:04b}, {is_used_last}");
        }
    }
}

#[tokio::test]
async fn a_replaced_key_stays_exportable_and_takes_no_key_that_is_not() {
    let test = Fixture::new().await;
    let first = encrypt(&test).await;
    let from = test.mark();
    for is_exportable in [true, false] {
        encrypt(&test).await;
        test.script_put("transit/keys/k/config", json!({"deletion_allowed": true, "exportable": is_exportable})).await;
        test.script_delete("transit/keys/k").await;
    }
    assert_has(&test.undo(&from, json!({"force": true})).await["transit/keys/k"], "1 can't be merged");
    assert_eq!(test.get("transit/keys/k").await["exportable"], true);
    test.put("transit/decrypt/k", first).await;
}

#[tokio::test]
async fn a_key_that_does_not_fit_beside_its_replacement_returns_under_another_name() {
    let test = Fixture::new().await;
    test.put("transit/keys/k", json!({})).await;
    test.put("transit/keys/k/rotate", json!({})).await;
    test.put("transit/keys/k/config", json!({"min_decryption_version": 2, "deletion_allowed": true})).await;
    let before = encrypt(&test).await;
    let from = test.mark();
    test.script_delete("transit/keys/k").await;
    let after = encrypt(&test).await;
    for _ in 0..2 {
        assert_has(&test.undo(&from, json!({"force": true})).await["transit/keys/k"], "k-restored");
        test.put("transit/decrypt/k-restored", before.clone()).await;
        test.put("transit/decrypt/k", after.clone()).await;
    }
}

#[tokio::test]
async fn an_undo_takes_back_earlier_undos_only_on_request() {
    let test = Fixture::new().await;
    let undo = async |body| test.undo_as(&test.root, "sys/history/undo", body).await;
    test.put("v1/a", json!({"v": "good"})).await;
    let mut times = Vec::new();
    for value in ["bad", "worse"] {
        times.push(test.mark());
        test.script_put("v1/a", json!({ "v": value })).await;
    }
    let after_accident = test.mark();
    for (from, expected) in [(&times[1], "bad"), (&times[0], "good"), (&after_accident, "good")] {
        undo(json!({ "from": from })).await;
        assert_eq!(test.get("v1/a").await["v"], expected);
    }
    undo(json!({"from": after_accident, "include_undos": true})).await;
    assert_eq!(test.get("v1/a").await["v"], "worse");
}

#[tokio::test]
async fn earlier_versions_are_undeleted_or_named() {
    let test = Fixture::new().await;
    test.put("v2/metadata/full", json!({"max_versions": 2})).await;
    for (name, value) in [("a", "1"), ("a", "2"), ("a", "3"), ("full", "1"), ("full", "2")] {
        test.put(&format!("v2/data/{name}"), secret(value)).await;
    }
    let versions = test.get("v2/metadata/a").await["versions"].clone();
    let from = test.mark();
    test.script_put("v2/delete/a", json!({"versions": [1, 2]})).await;
    test.script_put("v2/data/full", secret("bad")).await;
    assert_has(&test.undo(&from, json!({})).await["v2/data/full"], "only the history has: 1");
    assert_eq!(test.get("v2/metadata/a").await["versions"], versions);
    assert_eq!(test.undo(&from, json!({})).await, Results::new());
}

#[tokio::test]
async fn a_group_is_selected_by_name_and_keeps_the_later_changes_of_others() {
    let test = Fixture::new().await;
    let mut ids = Vec::new();
    for name in ["stays", "removed", "added"] {
        ids.push(test.put("identity/entity", json!({ "name": name })).await["id"].clone());
    }
    let path = "identity/group/name/ops";
    test.put(path, json!({"policies": "good", "member_entity_ids": [ids[0], ids[1]]})).await;
    let from = test.mark();
    test.script_put(path, json!({"policies": "bad", "member_entity_ids": [ids[0]]})).await;
    test.put(path, json!({"member_entity_ids": [ids[0], ids[2]]})).await;
    assert_eq!(test.get("sys/history").await["changes"].as_array().unwrap().last().unwrap()["name_path"], path);
    assert_eq!(Vec::from_iter(test.undo(&from, json!({ "path": path })).await.into_values()), ["restored []"]);
    let group = test.get(path).await;
    assert_eq!((&group["policies"], group["member_entity_ids"].as_array().unwrap().len()), (&json!(["good"]), 3));

    test.put(path, json!({"policies": "other"})).await;
    assert_has(&test.undo(&from, json!({})).await.into_values().next().unwrap(), "root changed it");
}

#[tokio::test]
async fn deleted_issuers_return_and_a_revoked_one_stays_revoked() {
    let test = Fixture::new().await;
    for name in ["first", "second"] {
        test.put("pki/root/generate/internal", json!({"common_name": name, "issuer_name": name, "key_type": "ec", "ttl": "100h"})).await;
    }
    test.put("pki/roles/r", json!({"allow_any_name": true, "key_type": "ec", "ttl": "1h"})).await;
    let first = test.get("pki/issuer/first").await;
    let from = test.mark();
    test.script_put("pki/issuer/second/revoke", json!({})).await;
    test.script_delete("pki/root").await;
    test.script_delete("pki/roles/r").await;
    assert_eq!(test.get_at(&from, "pki/issuer/first").await.unwrap(), first);
    test.undo(&from, json!({})).await;
    assert_eq!(test.get("pki/issuer/default").await, first);
    test.put("pki/issue/r", json!({"common_name": "a.example.com"})).await;
    assert_eq!(test.get("pki/issuer/second").await["revoked"], true);
    assert!(test.call(Update, "pki/issuer/second/issue/r", json!({"common_name": "a.example.com"})).await.is_err());
}

#[tokio::test]
async fn a_former_password_returns_only_when_it_is_named() {
    let test = Fixture::new().await;
    let logs_in = async |password| test.call(Update, "auth/userpass/login/ann", json!({ "password": password })).await.is_ok();
    test.put("auth/userpass/users/ann", json!({"password": "leaked", "policies": "good"})).await;
    let from = test.mark();
    test.script_put("auth/userpass/users/ann", json!({"password": "new", "policies": "bad"})).await;
    test.script_delete("auth/userpass/users/ann").await;
    test.undo(&from, json!({})).await;
    assert_eq!(test.get("auth/userpass/users/ann").await["token_policies"], json!(["good"]));
    assert!(!logs_in("leaked").await && logs_in("new").await);
    test.undo(&from, json!({"include_credentials": "auth/userpass/users/ann"})).await;
    assert!(logs_in("leaked").await);
}

#[tokio::test]
async fn a_deleted_role_returns_with_its_unspent_secret_ids_only_if_it_is_named() {
    let test = Fixture::new().await;
    let role = "auth/approle/role/app";
    test.put(role, json!({"role_id": "id"})).await;
    let new_login = async || json!({"role_id": "id", "secret_id": test.put(&format!("{role}/secret-id"), json!({})).await["secret_id"]});
    let logs_in = async |login: &Value| test.call(Update, "auth/approle/login", login.clone()).await.is_ok();
    let (valid, destroyed) = (new_login().await, new_login().await);
    let from = test.mark();
    test.put(&format!("{role}/secret-id/destroy"), destroyed.clone()).await;
    test.script_delete(role).await;
    test.put("auth/approle/tidy/secret-id", json!({})).await;
    assert_has(&test.undo(&from, json!({})).await[role], "only if include_credentials");
    assert!(!logs_in(&valid).await);

    test.undo(&from, json!({ "include_credentials": role })).await;
    test.put("auth/approle/tidy/secret-id", json!({})).await;
    assert!(logs_in(&valid).await && !logs_in(&destroyed).await);
}

#[tokio::test]
async fn former_secret_ids_replace_no_present_ones() {
    let test = Fixture::new().await;
    let role = "auth/approle/role/app";
    test.put(role, json!({"role_id": "id"})).await;
    test.put(&format!("{role}/secret-id"), json!({})).await;
    let from = test.mark();
    test.script_delete(role).await;
    test.undo(&from, json!({})).await;
    let present = test.put(&format!("{role}/secret-id"), json!({})).await["secret_id"].clone();
    assert_has(&test.undo(&from, json!({ "include_credentials": role })).await[role], "would replace the present ones");
    test.put("auth/approle/login", json!({ "role_id": "id", "secret_id": present })).await;
}

/// Policies decide by that path who may see and undo the object.
#[tokio::test]
async fn the_path_of_each_object_is_an_endpoint_that_reads_and_writes_it() {
    let test = TestCore::new(&KINDS).await;
    for kind in KINDS.iter().filter(|kind| kind.mountable) {
        let table = if kind.class == MountClass::Auth { "auth" } else { "mounts" };
        let name = if kind.name == "kv" { "kv-v2" } else { kind.name };
        test.data(Update, &format!("sys/{table}/{name}"), json!({ "type": name })).await;
        let router = test.core.mounts.router().unwrap();
        let mounted = router.at(&Default::default(), &crate::mounts::full_path(kind.class, name)).unwrap();
        for (prefix, _) in kind.history.iter().filter(|(_, row_kind)| matches!(row_kind, RowKind::Object(..))) {
            // Settings with fixed names.
            if *prefix == "config/" && kind.name != "database" {
                continue;
            }
            let path = (kind.api_path)(&mounted.mount, &[*prefix, if prefix.ends_with('/') { "name" } else { "" }].concat());
            let has = |operation| mounted.engine().unwrap().1.find(operation, &path).is_ok();
            // As in Vault, this one can't be read.
            let is_write_only = (name, &*path) == ("rabbitmq", "config/connection");
            assert!((has(Read) || is_write_only) && has(Update), "{name}: {path}");
        }
    }
}
