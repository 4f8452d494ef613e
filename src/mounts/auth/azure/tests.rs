//! Logins of managed identities, with mocks of Microsoft Entra and Azure Resource Manager.

mod root;
mod stand_in;

use serde_json::{Map, Value, json};

use super::KIND;
use crate::signer::Signer;
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::harness::Harness;
use coffer_sdk::{Body, ClientConnection, Grant, RenewalRequest, Reply};
use coffer_types::{Timestamp, Ttl};

const ISSUER: &str = "https://sts.example/tenant-1/";
const SUBSCRIPTION: &str = "11111111-2222-3333-4444-555555555555";

fn id(rest: &str) -> String {
    format!("/subscriptions/{SUBSCRIPTION}/resourcegroups/Shop/providers/{rest}")
}

/// Configures a mount whose tenant signs with `signer`, and whose application can read resources.
async fn tenant(signer: &Signer) -> Harness {
    let mut harness = Harness::new(&KIND, &[]);
    stand_in::serve(&harness.connector, signer, ["login.example", "management.example"], "https://management.example/.default");
    let config = json!({ "tenant_id": "tenant-1", "resource": "https://coffer.example", "client_id": "app", "client_secret": "hunter2&\n",
        "login_url": "https://login.example/", "management_url": "https://management.example" });
    harness.call(Update, "config", config).await.unwrap();
    harness
}

/// Claims of a token from the metadata service, with some of them changed.
fn claims(harness: &Harness, changes: &Value) -> Value {
    let now = harness.now.0 / 1000;
    let mut claims = json!({ "iss": ISSUER, "aud": "https://coffer.example", "oid": "o1", "appid": "a1", "groups": ["g1"], "iat": now, "nbf": now,
        "exp": now + 86_400, "xms_mirid": id("Microsoft.Compute/virtualMachines/web") });
    claims.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    claims
}

async fn log_in(harness: &mut Harness, token: &str, place: Value) -> Result<Grant, String> {
    let mut login = json!({ "role": "App", "jwt": token });
    login.as_object_mut().unwrap().extend(place.as_object().unwrap().clone());
    match harness.call(Update, "login", login).await {
        Ok(Reply { body: Body::Login(grant), .. }) => Ok(*grant),
        Ok(other) => panic!("expected a grant, got {other:?}"),
        Err(error) => Err(error.to_string()),
    }
}

#[tokio::test]
async fn a_managed_identity_logs_in() {
    let signer = Signer::new("RS256", "k");
    let mut harness = tenant(&signer).await;
    let role = json!({ "bound_service_principal_ids": "O1,o2", "bound_group_ids": "g1", "token_policies": "app", "token_ttl": "20m" });
    harness.call(Update, "role/app", role).await.unwrap();
    let token = signer.sign(&claims(&harness, &json!({})));
    let grant = log_in(&mut harness, &token, json!({ "vm_name": "somebody's", "subscription_id": "any" })).await.unwrap();
    assert_eq!((grant.alias.as_str(), grant.display_name.as_str(), grant.ttl), ("o1", "test-o1", Ttl(1200)));
    assert_eq!((grant.groups, grant.policies), (vec!["g1".to_owned()], vec!["app".to_owned()]));
    // Fields that the role does not check are not copied to the metadata.
    assert_eq!(grant.metadata, [("app_id".to_owned(), "a1".to_owned()), ("role".to_owned(), "app".to_owned())].into());
    let holder = RenewalRequest {
        meta: &grant.metadata,
        internal: &grant.internal,
        policies: &[],
        connection: &ClientConnection::default(),
        now: Timestamp(0),
    };
    assert_eq!(harness.check_renewal(&holder).unwrap().unwrap().ttl, Ttl(1200));
    for (changes, expected) in
        [(json!({ "oid": "o3" }), "service principal not authorized"), (json!({ "groups": ["g2"] }), "groups not authorized")]
    {
        let token = signer.sign(&claims(&harness, &changes));
        assert_eq!(log_in(&mut harness, &token, json!({})).await.unwrap_err(), expected);
    }
    harness.call(Delete, "role/app", Value::Null).await.unwrap();
    assert_eq!(harness.check_renewal(&holder).unwrap_err().to_string(), "role \"app\" does not exist during renewal");
}

#[tokio::test]
async fn all_invalid_tokens_get_the_same_error() {
    let (signer, stranger) = (Signer::new("RS256", "k"), Signer::new("RS256", "k"));
    let mut harness = tenant(&signer).await;
    harness.call(Update, "role/app", json!({ "bound_service_principal_ids": "*" })).await.unwrap();
    let (now, right) = (harness.now.0 / 1000, claims(&harness, &json!({})));
    let invalid = [
        json!({ "iss": "https://sts.example/tenant-2/" }),
        json!({ "aud": "https://management.azure.com" }),
        json!({ "exp": now - 61 }),
        json!({ "nbf": now + 61 }),
        json!({ "oid": null }),
    ];
    let mut invalid: Vec<String> = invalid.iter().map(|changes| signer.sign(&claims(&harness, changes))).collect();
    invalid.extend([
        stranger.sign(&right),
        signer.sign_as(&json!({ "alg": "none" }), &right),
        Signer::new("ES256", "k").sign(&right),
        "x".to_owned(),
    ]);
    for token in invalid {
        let response = log_in(&mut harness, &token, json!({})).await.unwrap_err();
        assert!(response.starts_with("error validating token: its signature, issuer, audience or time is not accepted"), "{response}");
    }
    log_in(&mut harness, &signer.sign(&right), json!({})).await.unwrap();
}

#[tokio::test]
async fn the_resource_of_a_login_is_verified() {
    let signer = Signer::new("RS256", "k");
    let mut harness = tenant(&signer).await;
    let role = json!({ "bound_subscription_ids": SUBSCRIPTION, "bound_resource_groups": "shop,other", "bound_locations": "westeurope" });
    harness.call(Update, "role/app", role).await.unwrap();
    let at = |more: Value| {
        let mut place = json!({ "subscription_id": SUBSCRIPTION, "resource_group_name": "Shop" });
        place.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        place
    };
    let token = signer.sign(&claims(&harness, &json!({})));
    let grant = log_in(&mut harness, &token, at(json!({ "vm_name": "web" }))).await.unwrap();
    assert_eq!((grant.metadata["vm_name"].as_str(), grant.metadata["resource_group_name"].as_str()), ("web", "Shop"));
    let shared = json!({ "xms_mirid": id("Microsoft.ManagedIdentity/userAssignedIdentities/Shared"),
        "xms_az_rid": id("Microsoft.Compute/virtualMachines/pool_1f") });
    let of_set = signer.sign(&claims(&harness, &shared));
    let site = id("Microsoft.Web/sites/fun");
    log_in(&mut harness, &of_set, at(json!({ "resource_id": site }))).await.unwrap();
    let elsewhere = "99999999-2222-3333-4444-555555555555";
    for (token, place, expected) in [
        (&token, json!({}), "subscription_id and resource_group_name are required"),
        (&token, at(json!({})), "one of vm_name, vmss_name or resource_id is required"),
        (&token, at(json!({ "subscription_id": "x" })), "invalid subscription id \"x\""),
        (&token, at(json!({ "vm_name": "../x" })), "invalid vm_name"),
        (&token, at(json!({ "vm_name": "web", "subscription_id": elsewhere })), "subscription not authorized"),
        (&token, at(json!({ "vm_name": "web", "resource_group_name": "third" })), "resource group not authorized"),
        // The login names another resource group than the token.
        (&token, at(json!({ "vm_name": "web", "resource_group_name": "other" })), "the resource does not have this identity"),
        (&token, at(json!({ "vm_name": "db" })), "the resource does not have this identity"),
        (&token, at(json!({ "vmss_name": "pool" })), "the resource does not have this identity"),
        (&token, at(json!({ "resource_id": id("Microsoft.Compute/virtualMachines/db") })), "the resource does not have this identity"),
        (&token, at(json!({ "resource_id": id("Microsoft.Web/sites/none") })), "the resource does not have this identity"),
        (&token, at(json!({ "resource_id": site.replace(SUBSCRIPTION, elsewhere) })), "invalid resource_id"),
        (&of_set, at(json!({ "vmss_name": "pool" })), "location not authorized"),
    ] {
        let response = log_in(&mut harness, token, place.clone()).await.unwrap_err();
        assert!(response.starts_with(expected), "{place}: {response}");
    }
    let other = signer.sign(&claims(&harness, &json!({ "oid": "o2" })));
    let response = log_in(&mut harness, &other, at(json!({ "vm_name": "web" }))).await.unwrap_err();
    assert!(response.starts_with("the resource does not have this identity"), "{response}");
    harness.call(Update, "role/app", json!({ "bound_locations": "", "bound_scale_sets": "Pool" })).await.unwrap();
    assert_eq!(log_in(&mut harness, &of_set, at(json!({ "vmss_name": "pool" }))).await.unwrap().metadata["vmss_name"], "pool");
    assert_eq!(log_in(&mut harness, &token, at(json!({ "vm_name": "web" }))).await.unwrap_err(), "scale set not authorized");
}

#[tokio::test]
async fn a_slow_azure_fails_only_logins_that_call_it() {
    let signer = Signer::new("RS256", "k");
    let mut harness = tenant(&signer).await;
    harness.call(Update, "role/app", json!({ "bound_subscription_ids": SUBSCRIPTION })).await.unwrap();
    let token = signer.sign(&claims(&harness, &json!({})));
    harness.connector.listen("management.example", 443, |stream| async move {
        tokio::time::sleep(std::time::Duration::from_secs(3600)).await;
        drop(stream);
    });
    let before = std::time::Instant::now();
    let place = json!({ "subscription_id": SUBSCRIPTION, "resource_group_name": "shop", "vm_name": "web" });
    let response = log_in(&mut harness, &token, place).await.unwrap_err();
    assert!(response.contains("Azure cannot be reached") && !response.contains("management.example"), "{response}");
    assert!(before.elapsed().as_secs() < 60);
}

#[tokio::test]
async fn invalid_input_is_refused_with_the_reason() {
    let mut harness = Harness::new(&KIND, &[]);
    let config = |more: Value| {
        let mut config =
            json!({ "tenant_id": "t", "resource": "r", "login_url": "https://login.example", "management_url": "https://m.example" });
        config.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        config
    };
    for (path, body, part) in [
        ("config", json!({}), "tenant_id is required"),
        ("config", json!({ "tenant_id": "t" }), "resource is required"),
        ("config", config(json!({ "tenant_id": "t/../x" })), "invalid tenant_id"),
        ("config", config(json!({ "environment": "AzureGermanCloud" })), "no cloud configuration matching the name \"AzureGermanCloud\""),
        ("config", config(json!({ "client_secret": "a" })), "client_id is required"),
        ("config", config(json!({ "login_url": "login.example" })), "login_url must begin with"),
        ("role/a", json!({}), "must have at least one bound constraint"),
        ("role/a", json!({ "bound_group_ids": "g", "token_period": "9000h" }), "greater than the backend's maximum"),
        ("login", json!({ "role": "a" }), "missing jwt"),
        ("login", json!({ "jwt": "x" }), "missing role"),
        ("login", json!({ "role": "a", "jwt": "x" }), "invalid role name \"a\""),
    ] {
        let error = harness.call(Update, path, body).await.unwrap_err().to_string();
        assert!(error.contains(part), "{path}: {error}");
    }
    assert_eq!(harness.rows(), 0);
    harness.call(Update, "role/a", json!({ "bound_group_ids": "g", "policies": "p" })).await.unwrap();
    assert_eq!(harness.data(List, "role", Value::Null).await, json!({ "keys": ["a"] }));
    let output = harness.data(Read, "role/A", Value::Null).await;
    assert_eq!((&output["bound_group_ids"], &output["policies"], &output["bound_locations"]), (&json!(["g"]), &json!(["p"]), &json!([])));
    let error = harness.call(Update, "login", json!({ "role": "a", "jwt": "x" })).await.unwrap_err().to_string();
    assert_eq!(error, "could not load backend configuration");
    harness.call(Update, "config", config(json!({ "client_id": "a", "client_secret": "s" }))).await.unwrap();
    let output = harness.data(Read, "config", Value::Null).await;
    assert_eq!((&output["client_id"], output.get("client_secret")), (&json!("a"), None));
    harness.call(Delete, "config", Value::Null).await.unwrap();
    let missing = Map::new();
    assert!(matches!(harness.call(Read, "config", Value::Object(missing)).await.unwrap().body, Body::Missing(_)));
}
