//! `after` and `limit` of listings.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::testing::TestCore;
use coffer_sdk::Operation::{List, Read, Update};

fn keys(data: &Value) -> Vec<String> {
    serde_json::from_value(data["keys"].clone()).unwrap()
}

#[tokio::test]
async fn the_pages_of_a_listing_have_each_name_once() {
    let test = TestCore::new(coffer_auth::ALL).await;
    let write = async |path: &str, body: Value| drop(test.call(Update, path, body).await.unwrap());
    let mut accessors = Vec::new();
    for (mount, is_local) in [("shared", false), ("local", true)] {
        write(&format!("sys/auth/{mount}"), json!({"type": "approle", "local": is_local})).await;
        accessors.push(test.data(Read, &format!("sys/auth/{mount}"), json!({})).await["accessor"].take());
    }
    for (name, accessor) in ["a", "B", "c", "D", "e"].into_iter().zip(accessors.iter().cycle()) {
        write(&format!("identity/entity/name/{name}"), json!({})).await;
        write(&format!("identity/group/name/{name}"), json!({})).await;
        write("identity/entity-alias", json!({"name": name, "mount_accessor": accessor})).await;
        write(&format!("auth/shared/role/{name}"), json!({})).await;
        write("auth/shared/role/a/secret-id", json!({})).await;
        write(&format!("sys/policies/acl/z{name}"), json!({"policy": r#"path "a" { capabilities = ["read"] }"#})).await;
        write(&format!("sys/namespaces/{name}"), json!({})).await;
        test.token(&["a"]).await;
    }
    for path in [
        "identity/entity/id",
        "identity/entity/name",
        "identity/entity-alias/id",
        "identity/group/id",
        "identity/group/name",
        "auth/shared/role",
        "auth/shared/role/a/secret-id",
        "auth/token/accessors",
        "sys/leases/lookup/auth/token/create",
        "sys/policies/acl",
        "sys/namespaces",
    ] {
        let mut remaining = BTreeSet::from_iter(keys(&test.data(List, path, json!({})).await));
        assert!(remaining.len() >= 5, "{path}");
        let mut after = String::new();
        while !remaining.is_empty() {
            let response = test.call(List, path, json!({"after": after, "limit": "2"})).await.unwrap();
            assert_eq!(response.warnings, [""; 0], "{path}");
            let data = Value::from(response.data.unwrap());
            let mut page = keys(&data);
            assert_eq!(page.len(), remaining.len().min(2), "{path}");
            assert!(data["key_info"].as_object().is_none_or(|key_info| key_info.len() == page.len()), "{path}");
            assert!(page.iter().all(|name| remaining.remove(name)), "{path}");
            after = page.pop().unwrap();
        }
        assert!(test.call(List, path, json!({"after": after})).await.unwrap().is_missing, "{path}");
        assert!(test.call(List, path, json!({"limit": "many"})).await.is_err(), "{path}");
    }
}
