//! Vault's own plugin checks the stand-in for Azure.

use serde_json::{Value, json};

use super::{counts, mounted, reader};
use coffer_testkit::vault::Vault;

#[tokio::test]
async fn vault_works_with_the_stand_in() {
    let (harness, tenant) = mounted().await;
    let vault = Vault::start(harness.connector.clone(), "mounts/azure").await;
    let config = json!({ "subscription_id": "sub", "tenant_id": "tenant", "client_id": "coffer-client", "client_secret": "first" });
    vault.write("azure/config", config).await;
    let is_valid = |secret: &Value| {
        let [id, password] = ["client_id", "client_secret"].map(|field| secret["data"][field].as_str().unwrap());
        tenant.lock().log_in(id, password).is_some()
    };
    let (roles, groups) = (json!([reader("/subscriptions/sub")]), json!([{ "group_name": "Ops" }, { "object_id": "g-dev" }]));
    for (name, role, expected) in [
        ("new", json!({ "azure_roles": roles.to_string(), "azure_groups": groups.to_string() }), (3, 1, 2)),
        ("existing", json!({ "application_object_id": "existing" }), (2, 0, 0)),
    ] {
        vault.write(&format!("azure/roles/{name}"), role).await;
        let secret = vault.read(&format!("azure/creds/{name}")).await;
        assert_eq!((is_valid(&secret), counts(&tenant)), (true, expected), "{name}");
        vault.revoke(&secret).await.unwrap();
        assert_eq!((is_valid(&secret), counts(&tenant)), (false, (2, 0, 0)), "{name}");
    }
}
