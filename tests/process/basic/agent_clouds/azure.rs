//! Method `azure`, with stand-ins for the metadata service, Microsoft Entra and Azure Resource Manager.

use serde_json::{Value, json};

use crate::support::agent_clouds::{Fixture, Issuer, form, path_and_query, with};
use coffer_sdk::external::web;

const ISSUER: &str = "https://sts.windows.net/tenant/";
const RESOURCE: &str = "https://coffer.example";
const SUBSCRIPTION: &str = "11111111-2222-3333-4444-555555555555";

/// Returns a response with an access token. `app_id` appears in the metadata of the server's token.
fn access_token(issuer: &Issuer, resource: &str, app_id: &str) -> (u16, Value) {
    let machine = format!("/subscriptions/{SUBSCRIPTION}/resourcegroups/shop/providers/Microsoft.Compute/virtualMachines/web_1");
    let claims = json!({ "iss": ISSUER, "aud": resource, "oid": "principal", "appid": app_id, "xms_mirid": machine });
    (200, json!({ "access_token": issuer.sign(claims), "expires_in": 600 }))
}

fn serve_apis(fixture: &Fixture, issuer: Issuer) {
    web::serve(&fixture.apis, "login.microsoftonline.com", 443, move |request| match (request.path.as_str(), form(&request.body)) {
        ("/tenant/.well-known/openid-configuration", _) => {
            (200, json!({ "issuer": ISSUER, "jwks_uri": "https://login.microsoftonline.com/keys" }))
        }
        ("/keys", _) => (200, issuer.key_set()),
        ("/tenant/oauth2/v2.0/token", form) if form.get("client_assertion").or(form.get("client_secret")).unwrap() == "hunter2" => {
            access_token(&issuer, form["scope"].strip_suffix("/.default").unwrap(), &form["client_id"])
        }
        _ => (401, json!({ "error": "invalid_client" })),
    });
    let machine = json!({ "location": "westeurope", "identity": { "principalId": "principal" } });
    web::serve(&fixture.apis, "management.azure.com", 443, move |_| (200, machine.clone()));
}

fn serve_metadata(fixture: &Fixture, issuer: Issuer, scale_set: &str) -> String {
    let compute = json!({ "name": "web_1", "resourceGroupName": "shop", "subscriptionId": SUBSCRIPTION, "vmScaleSetName": scale_set });
    fixture.serve_metadata(move |request| match path_and_query(request) {
        (_, query) if request.headers["metadata"] != "true" || !query.contains_key("api-version") => (400, Value::Null),
        ("/metadata/instance", _) => (200, json!({ "compute": compute })),
        ("/metadata/identity/oauth2/token", query) => {
            let selector = query.iter().find(|(name, _)| name.ends_with("_id")).map(|(name, id)| format!("{name}={id}"));
            access_token(&issuer, &query["resource"], selector.as_deref().unwrap_or("system"))
        }
        _ => (404, Value::Null),
    })
}

#[test]
fn virtual_machines_and_pods_log_in() {
    let (fixture, issuer) = (Fixture::start("azure"), Issuer::new());
    serve_apis(&fixture, issuer.clone());
    let urls = ["", "web"].map(|scale_set| serve_metadata(&fixture, issuer.clone(), scale_set));
    let [machine, scale_set] = urls.each_ref().map(|url| [("AZURE_POD_IDENTITY_AUTHORITY_HOST", url.as_str())]);
    fixture.write("config", json!({ "tenant_id": "tenant", "resource": RESOURCE, "client_id": "coffer", "client_secret": "hunter2" }));
    fixture.write("role/servers", json!({ "bound_resource_groups": "shop" }));
    fixture.write("role/app", json!({ "bound_service_principal_ids": "principal" }));

    let config = json!({ "role": "servers", "resource": RESOURCE });
    assert_eq!(fixture.log_in(&config, &machine)["vm_name"], "web_1");
    assert_eq!(fixture.log_in(&config, &scale_set)["vmss_name"], "web");
    for (changes, expected) in [
        (json!({ "object_id": "a" }), "object_id=a"),
        (json!({ "client_id": "b" }), "client_id=b"),
        (json!({ "client_id": "c", "authenticate_from_environment": true }), "client_id=c"),
    ] {
        assert_eq!(fixture.log_in(&with(&config, changes), &machine)["app_id"], expected);
    }
    fixture.check_failure(&config, &[], "cannot read the token of the managed identity: 127.0.0.1:0");

    let token_file = fixture.file("pod.jwt", "hunter2");
    let pod = [
        ("AZURE_AUTHORITY_HOST", "https://login.microsoftonline.com/"),
        ("AZURE_TENANT_ID", "tenant"),
        ("AZURE_CLIENT_ID", "pod"),
        ("AZURE_FEDERATED_TOKEN_FILE", &token_file),
    ];
    let pod_on_machine = [pod.as_slice(), &machine].concat();
    assert_eq!(fixture.log_in(&config, &pod_on_machine)["app_id"], "system");
    let config = with(&config, json!({ "role": "app", "authenticate_from_environment": true }));
    assert_eq!(fixture.log_in(&config, &pod)["app_id"], "pod");
    fixture.log_in(&with(&config, json!({ "resource": "other", "scope": format!("{RESOURCE}/.default") })), &pod);
    // A pod does not fall back to the identity of its node.
    fixture.file("pod.jwt", "expired");
    fixture.check_failure(&config, &pod_on_machine, "invalid_client");
}
