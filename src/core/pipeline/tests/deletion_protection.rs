//! Protected mounts and namespaces.

use serde_json::json;

use crate::testing::TestCore;
use coffer_sdk::EngineKind;
use coffer_sdk::Operation::{Delete, Patch, Read, Update};

static KINDS: &[&EngineKind] = &[&super::NUMBERS];

#[tokio::test]
async fn a_protected_mount_keeps_its_leases_until_sudo_removes_the_flag() {
    let test = TestCore::new(KINDS).await;
    test.data(Update, "sys/mounts/m", json!({"type": "numbers", "config": {"deletion_protection": true}})).await;
    let lease_id = test.call(Read, "m/lease", json!({})).await.unwrap().lease_id;
    let error = test.call(Delete, "sys/mounts/m", json!({})).await.unwrap_err().to_string();
    assert!(error.contains("deletion_protection=false"), "{error}");
    test.data(Update, "sys/leases/lookup", json!({ "lease_id": lease_id })).await;

    test.data(Update, "sys/policies/acl/ops", json!({"policy": r#"path "sys/*" { capabilities = ["update"] }"#})).await;
    let token = test.token(&["ops"]).await;
    test.call_as(&token, Update, "sys/mounts/m/tune", json!({"description": "d"})).await.unwrap();
    let error = test.call_as(&token, Update, "sys/mounts/m/tune", json!({"deletion_protection": false})).await.unwrap_err().to_string();
    assert!(error.contains("sudo"), "{error}");
    assert_eq!(test.data(Read, "sys/mounts/m/tune", json!({})).await["deletion_protection"], true);

    test.data(Update, "sys/mounts/m/tune", json!({"deletion_protection": false})).await;
    test.data(Delete, "sys/mounts/m", json!({})).await;
}

#[tokio::test]
async fn a_namespace_is_protected_by_anything_protected_in_it() {
    let test = TestCore::new(KINDS).await;
    test.data(Update, "sys/namespaces/a", json!({})).await;
    test.data(Update, "a/sys/namespaces/b", json!({"deletion_protection": true})).await;
    test.data(Update, "a/b/sys/mounts/m", json!({"type": "numbers", "deletion_protection": true})).await;
    let local = json!({"type": "numbers", "local": true, "deletion_protection": true});
    assert!(test.call(Update, "a/sys/mounts/local", local).await.unwrap_err().to_string().contains("protect the namespace"));
    for (protected, operation, path) in [("a/b/", Patch, "a/sys/namespaces/b"), ("a/b/m/", Update, "a/b/sys/mounts/m/tune")] {
        let error = test.call(Delete, "sys/namespaces/a", json!({"recursive": true})).await.unwrap_err().to_string();
        assert!(error.contains(&format!("{protected:?} has deletion protection")), "{error}");
        test.data(operation, path, json!({"deletion_protection": false})).await;
    }
    test.data(Delete, "sys/namespaces/a", json!({"recursive": true})).await;
}
