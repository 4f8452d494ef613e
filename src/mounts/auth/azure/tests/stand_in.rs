//! Stand-ins for Microsoft Entra and Azure Resource Manager, which Vault's own plugin checks.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::{ISSUER, KIND, SUBSCRIPTION, claims, id};
use crate::signer::Signer;
use coffer_sdk::external::TestConnector;
use coffer_sdk::external::web::{self, RecordedRequest};
use coffer_sdk::harness::Harness;
use coffer_testkit::vault::{Vault, entra_discovery};
use coffer_types::{Clock, SystemClock};

/// Serves a tenant that signs with `signer`, and issues access tokens for `scope`.
pub fn serve(connector: &TestConnector, signer: &Signer, [login, management]: [&'static str; 2], scope: &'static str) {
    let jwk = signer.jwk();
    web::serve(connector, login, 443, move |request| match (request.method.as_str(), request.path.as_str()) {
        ("GET", "/tenant-1/.well-known/openid-configuration") => {
            (200, json!({ "issuer": ISSUER, "jwks_uri": format!("https://{login}/keys") }))
        }
        ("GET", "/keys") => (200, json!({ "keys": [jwk] })),
        ("POST", "/tenant-1/oauth2/v2.0/token") => {
            let form: BTreeMap<_, _> = url::form_urlencoded::parse(request.body.as_bytes()).collect();
            assert_eq!(form["grant_type"], "client_credentials");
            let is_known = form["client_id"] == "app" && form["client_secret"] == "hunter2&" && form["scope"].starts_with(scope);
            if is_known { (200, json!({ "token_type": "Bearer", "access_token": "at", "expires_in": 3599 })) } else { (401, json!({})) }
        }
        (_, path) => entra_discovery(path).unwrap_or((404, Value::Null)),
    });
    web::serve(connector, management, 443, resource);
}

fn resource(request: &RecordedRequest) -> (u16, Value) {
    assert_eq!((request.method.as_str(), request.authorization.as_str()), ("GET", "Bearer at"));
    let url = request.path.strip_prefix(&format!("/subscriptions/{SUBSCRIPTION}/")).unwrap().to_lowercase();
    let own = id("Microsoft.ManagedIdentity/userAssignedIdentities/Shared");
    let response = match (url.split_once('?').unwrap().0, url.split_once("api-version=").unwrap().1) {
        ("resourcegroups/shop/providers/microsoft.compute/virtualmachines/web", "2022-11-01" | "2023-03-01") => {
            json!({ "location": "westeurope", "identity": { "principalId": "o1", "tenantId": "tenant-1", "type": "SystemAssigned" } })
        }
        ("resourcegroups/shop/providers/microsoft.compute/virtualmachinescalesets/pool", "2023-03-01") => {
            json!({ "location": "northeurope", "identity": { "type": "UserAssigned", "userAssignedIdentities": { own: {} } } })
        }
        ("providers/microsoft.web", "2021-04-01") => json!({ "namespace": "Microsoft.Web", "resourceTypes": [
            { "resourceType": "serverFarms", "apiVersions": ["2030-01-01"] },
            { "resourceType": "sites", "apiVersions": ["2024-11-01-preview", "2024-04-01", "2020-01-01"] },
        ] }),
        ("resourcegroups/shop/providers/microsoft.web/sites/fun", "2024-04-01") => {
            json!({ "location": "westeurope", "identity": { "userAssignedIdentities": { own: { "principalId": "o1", "clientId": "c" } } } })
        }
        _ => return (404, json!({ "error": { "code": "ResourceNotFound" } })),
    };
    (200, response)
}

mod vault {
    use super::*;

    #[tokio::test]
    async fn vault_works_with_the_stand_in() {
        let (mut harness, signer) = (Harness::new(&KIND, &[]), Signer::new("RS256", "k"));
        let hosts = ["login.microsoftonline.com", "management.azure.com"];
        serve(&harness.connector, &signer, hosts, "https://management.core.windows.net//.default");
        let vault = Vault::start(harness.connector.clone(), "auth/azure").await;
        let config =
            json!({ "tenant_id": "tenant-1", "resource": "https://coffer.example", "client_id": "app", "client_secret": "hunter2&" });
        vault.write("auth/azure/config", config).await;
        vault.write("auth/azure/role/app", json!({ "bound_group_ids": "g1", "bound_resource_groups": "Shop" })).await;
        harness.now = SystemClock.now();
        let site = id("Microsoft.Web/sites/fun");
        for (field, value, changes) in [("vm_name", "web", json!({})), ("resource_id", &site, json!({ "xms_mirid": site }))] {
            let token = signer.sign(&claims(&harness, &changes));
            let login =
                json!({ "role": "app", "jwt": token, "subscription_id": SUBSCRIPTION, "resource_group_name": "Shop", field: value });
            assert_eq!(vault.write("auth/azure/login", login).await["auth"]["metadata"][field], value);
        }
    }
}
