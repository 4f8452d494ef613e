//! Vault's own plugin checks the stand-in for Google Cloud.

use serde_json::{Value, json};

use super::{EXISTING, PROJECT, ROOT, bindings, keys_of, mounted, policies};
use coffer_testkit::vault::Vault;

#[tokio::test]
async fn vault_works_with_the_stand_in() {
    let (harness, cloud) = mounted().await;
    let vault = Vault::start(harness.connector.clone(), "mounts/gcp").await;
    let (_, file) = cloud.lock().create_key(ROOT);
    vault.write("gcp/config", json!({ "credentials": file })).await;

    let topic = "//pubsub.googleapis.com/projects/shop/topics/t";
    let resources = [PROJECT, topic, "buckets/logs", "projects/shop/zones/z/disks/d", "projects/shop/datasets/d"];
    let all = bindings(&resources.map(|resource| (resource, "roles/a")));
    vault.write("gcp/roleset/app", json!({ "project": "shop", "bindings": all, "token_scopes": "one" })).await;
    let roleset = vault.read("gcp/roleset/app").await;
    let email = roleset["data"]["service_account_email"].as_str().unwrap();
    let state = || (policies(&cloud).to_string().matches(email).count(), cloud.lock().accounts.contains(email));
    assert_eq!(state(), (resources.len(), true));
    assert_eq!(vault.read("gcp/roleset/app/token").await["data"]["token"], format!("{email} for one"));
    vault.call("DELETE", "gcp/roleset/app", Value::Null).await.unwrap();
    assert_eq!(state(), (0, false));

    vault.write("gcp/static-account/app", json!({ "service_account_email": EXISTING, "secret_type": "service_account_key" })).await;
    let key = vault.read("gcp/static-account/app/key").await;
    assert_eq!(keys_of(&cloud, EXISTING).len(), 1);
    vault.revoke(&key).await.unwrap();
    assert!(keys_of(&cloud, EXISTING).is_empty());
}
