//! Role tags and their deny list.

use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::{Value, json};

use super::stand_in::{Account, INSTANCE, account, document, identity};
use super::{ACCOUNT, log_in, renew};
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::base64::encode;
use coffer_sdk::harness::Harness;
use coffer_sdk::{Body, Grant};
use coffer_types::Ttl;

/// Mount with the roles `web` and `other`, which require the tag `Role`.
struct Tagged {
    harness: Harness,
    account: Arc<Mutex<Account>>,
}

impl Tagged {
    async fn new() -> Self {
        let (mut harness, account) = account().await;
        for path in ["role/web", "role/other"] {
            let role = json!({ "auth_type": "ec2", "bound_account_id": ACCOUNT, "role_tag": "Role", "token_policies": "a,b", "token_max_ttl": "2h" });
            harness.call(Update, path, role).await.unwrap();
        }
        Self { harness, account }
    }

    async fn create(&mut self, role: &str, settings: Value) -> String {
        let tag = self.harness.data(Update, &format!("role/{role}/tag"), settings).await;
        assert_eq!(tag["tag_key"], "Role");
        tag["tag_value"].as_str().unwrap().to_owned()
    }

    async fn log_in(&mut self, tag: &str) -> Result<Grant, String> {
        tag.clone_into(&mut self.account.lock().tag);
        let mut login = identity(&document(json!({})));
        login["nonce"] = "n".into();
        log_in(&mut self.harness, login).await
    }

    async fn update_role(&mut self, settings: Value) {
        self.harness.call(Update, "role/web", settings).await.unwrap();
    }
}

#[tokio::test]
async fn a_tag_restricts_its_role() {
    let mut test = Tagged::new().await;
    for (settings, policies, max_ttl) in [
        (json!({}), json!(["a", "b"]), 7200),
        (json!({ "policies": "default", "max_ttl": "3h" }), json!(["default"]), 7200),
        (json!({ "policies": "B", "max_ttl": "1h", "instance_id": INSTANCE }), json!(["b"]), 3600),
    ] {
        let tag = test.create("web", settings).await;
        let grant = test.log_in(&tag).await.unwrap();
        assert_eq!((json!(grant.policies), grant.max_ttl), (policies, Ttl(max_ttl)));
        assert_eq!(renew(&mut test.harness, &grant).await.unwrap().max_ttl, Ttl(max_ttl));
    }
    test.update_role(json!({ "token_period": "10m" })).await;
    let tag = test.create("web", json!({ "max_ttl": "1h", "disallow_reauthentication": true })).await;
    assert_eq!(test.log_in(&tag).await.unwrap().explicit_max_ttl, Ttl(3600));
    assert_eq!(test.log_in(&tag).await.unwrap_err(), "reauthentication is disabled");
}

#[tokio::test]
async fn a_tag_of_vault_is_valid_with_the_key_of_its_role() {
    // Created by Vault 2.0.1 for a test server.
    const TAG: &str = "v1:fc2Nzh+ZLco=:r=web:d=false:m=false:p=b:i=i-0123456789abcdef0:t=3600:xuKqaUrJfRi4bJ0M1v2AEROYuuY4K+CpMQbmPummMkw=";
    let mut test = Tagged::new().await;
    let mut txn = test.harness.begin();
    let storage = &mut txn.storage(&test.harness.mount.id, test.harness.mount.scope, &[]);
    let mut role: Value = storage.get_json("role/web").unwrap().unwrap();
    role["tag_secret"] = "09af5115-3f43-f6ab-c12a-4015b06d5955".into();
    storage.put_json("role/web", &role);
    assert!(test.harness.commit(txn));
    let grant = test.log_in(TAG).await.unwrap();
    assert_eq!((json!(grant.policies), grant.max_ttl), (json!(["b"]), Ttl(3600)));
}

#[tokio::test]
async fn a_login_needs_a_valid_tag_under_the_key_of_the_role() {
    let mut test = Tagged::new().await;
    let (rows, valid) = (test.harness.rows(), test.create("web", json!({ "policies": "a" })).await);
    for (tag, part) in [
        (String::new(), "the instance has no tag \"Role\""),
        ("text".to_owned(), "was not created for this role"),
        (valid.replace(":p=a", ":p=b"), "was not created for this role"),
        (valid.trim_end_matches('=').to_owned(), "was not created for this role"),
        (test.create("other", json!({})).await, "was not created for this role"),
        (test.create("web", json!({ "instance_id": "i-00000000" })).await, "for another instance"),
        (test.create("web", json!({ "policies": "a,c" })).await, "not a subset"),
        (test.create("web", json!({ "allow_instance_migration": true })).await, "allows instance migration"),
    ] {
        let error = test.log_in(&tag).await.unwrap_err();
        assert!(error.contains(part), "{tag}: {error}");
    }
    test.update_role(json!({ "role_tag": "Other" })).await;
    assert!(test.log_in(&valid).await.unwrap_err().contains("has no tag \"Other\""));
    assert_eq!(test.harness.rows(), rows, "a refused login sets no nonce");

    test.update_role(json!({ "role_tag": "" })).await;
    for (role, settings, part) in [
        ("web", json!({}), "tag creation is not enabled"),
        ("none", json!({}), "entry not found for role none"),
        ("other", json!({ "policies": "a:t=1" }), "cannot contain"),
        ("other", json!({ "policies": "a".repeat(200) }), "limit of 255"),
        ("other", json!({ "disallow_reauthentication": true, "allow_instance_migration": true }), "cannot set both"),
    ] {
        let error = test.harness.call(Update, &format!("role/{role}/tag"), settings).await.unwrap_err().to_string();
        assert!(error.contains(part), "{error}");
    }
}

#[tokio::test]
async fn a_renewal_needs_the_tag_of_the_login() {
    let mut test = Tagged::new().await;
    let tag = test.create("web", json!({ "policies": "a" })).await;
    let grant = test.log_in(&tag).await.unwrap();
    test.update_role(json!({ "token_policies": "b" })).await;
    assert!(renew(&mut test.harness, &grant).await.unwrap_err().contains("not a subset"));
    test.update_role(json!({ "token_policies": "a" })).await;
    test.account.lock().tag.clear();
    assert!(renew(&mut test.harness, &grant).await.unwrap_err().contains("no longer has the role tag"));

    test.update_role(json!({ "role_tag": "" })).await;
    let untagged = test.log_in("").await.unwrap();
    test.update_role(json!({ "role_tag": "Role" })).await;
    assert!(renew(&mut test.harness, &untagged).await.unwrap_err().contains("now requires a role tag"));
    test.log_in(&tag).await.unwrap();
}

#[tokio::test]
async fn a_denied_tag_neither_logs_in_nor_renews() {
    let mut test = Tagged::new().await;
    let tag = test.create("web", json!({})).await;
    let grant = test.log_in(&tag).await.unwrap();
    let (plain, encoded) = (format!("roletag-blacklist/{tag}"), format!("roletag-denylist/{}", encode(tag.as_bytes())));
    let rows = test.harness.rows();
    test.harness.call(Update, &encoded, Value::Null).await.unwrap();
    assert_eq!(test.log_in(&tag).await.unwrap_err(), "the role tag is in the deny list");
    assert_eq!(renew(&mut test.harness, &grant).await.unwrap_err(), "the role tag is in the deny list");
    assert_eq!(test.harness.data(List, "roletag-denylist", Value::Null).await, json!({ "keys": [tag] }));
    assert_eq!(test.harness.data(Read, &plain, Value::Null).await["creation_time"], test.harness.now.rfc3339());
    test.harness.call(Delete, &plain, Value::Null).await.unwrap();
    assert_eq!(test.harness.rows(), rows);
    renew(&mut test.harness, &grant).await.unwrap();
    assert!(test.harness.call(Update, "roletag-denylist/v1:a:r=web:b", Value::Null).await.is_err());
}

#[tokio::test]
async fn the_primary_deletes_a_denied_tag_after_the_safety_buffer() {
    let mut test = Tagged::new().await;
    let path = format!("roletag-denylist/{}", encode(test.create("web", json!({})).await.as_bytes()));
    let (harness, day) = (&mut test.harness, Ttl(24 * 3600));
    let (rows, lifetime) = (harness.rows(), harness.mount.max_ttl);
    // The second request extends the entry.
    for wait in [day, Ttl(lifetime.0 + 180 * day.0)] {
        harness.call(Update, &path, Value::Null).await.unwrap();
        harness.now = harness.now.plus(wait);
    }
    harness.run_periodic(false).unwrap();
    harness.now = harness.now.plus(Ttl(1));
    harness.run_periodic(true).unwrap();
    assert_eq!(harness.rows(), rows + 2);
    harness.run_periodic(false).unwrap();
    assert_eq!(harness.rows(), rows);

    harness.call(Update, "config/tidy/roletag-blacklist", json!({ "disable_periodic_tidy": true })).await.unwrap();
    let config = harness.data(Read, "config/tidy/roletag-denylist", Value::Null).await;
    assert_eq!(config, json!({ "disable_periodic_tidy": true, "safety_buffer": 15_552_000 }));
    assert!(matches!(harness.call(Read, "config/tidy/identity-accesslist", Value::Null).await.unwrap().body, Body::Missing(_)));
    harness.call(Update, &path, Value::Null).await.unwrap();
    harness.now = harness.now.plus(lifetime).plus(Ttl(200 * day.0));
    harness.run_periodic(false).unwrap();
    assert_eq!(harness.rows(), rows + 3);
    harness.call(Update, "tidy/roletag-denylist", Value::Null).await.unwrap();
    assert_eq!(harness.rows(), rows + 1);
}
