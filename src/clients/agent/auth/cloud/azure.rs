//! Logins at the auth method `azure`: an access token, and the names of the virtual machine.

use serde_json::{Value, json};

use super::{CloudAccess, cannot_read, query};
use coffer_sdk::external::credentials::metadata::Cloud;
use coffer_sdk::external::credentials::{AzureIdentity, AzureSource};

const API_VERSION: (&str, &str) = ("api-version", "2018-02-01");
/// Default of `AZURE_AUTHORITY_HOST`.
const LOGIN_HOST: &str = "login.microsoftonline.com";
/// Fields of a login, with their names in the instance metadata.
const MACHINE_FIELDS: [(&str, &str); 4] = [
    ("subscription_id", "subscriptionId"),
    ("resource_group_name", "resourceGroupName"),
    ("vm_name", "name"),
    ("vmss_name", "vmScaleSetName"),
];

/// Requests a token for a managed identity of the virtual machine.
pub async fn instance(access: &CloudAccess, resource: &str, selector: Option<&(&'static str, String)>) -> Result<Value, String> {
    let query = query([API_VERSION, ("resource", resource)].into_iter().chain(selector.map(|(name, id)| (*name, id.as_str()))));
    let service = access.identity.metadata_service(Cloud::Azure)?;
    let response = service.json(&access.connector, &format!("/metadata/identity/oauth2/token?{query}")).await;
    let response = response.map_err(cannot_read("the token of the managed identity"))?;
    let mut body = machine(access).await?;
    body["jwt"] = response["access_token"].as_str().ok_or("the response of the metadata service has no access_token")?.into();
    Ok(body)
}

/// Requests a token for the identity that the environment selects.
pub async fn environment(access: &CloudAccess, resource: &str, client_id: Option<&str>) -> Result<Value, String> {
    let source = access.identity.azure(LOGIN_HOST, "", client_id.unwrap_or_default())?;
    let is_machine = matches!(source, AzureSource::Instance { .. });
    let token = access.credentials(AzureIdentity { source, resource: resource.to_owned() }).await?;
    let mut body = match machine(access).await {
        // Pods and apps may have no metadata service. Only roles that are bound to resources need the names.
        Err(reason) if !is_machine => {
            tracing::info!(reason, "logging in without the names of a virtual machine");
            json!({})
        }
        result => result?,
    };
    body["jwt"] = token.expose().as_str().into();
    Ok(body)
}

async fn machine(access: &CloudAccess) -> Result<Value, String> {
    let service = access.identity.metadata_service(Cloud::Azure)?;
    let metadata = service.json(&access.connector, &format!("/metadata/instance?{}", query([API_VERSION]))).await;
    let metadata = metadata.map_err(cannot_read("the instance metadata"))?;
    Ok(MACHINE_FIELDS.into_iter().map(|(field, name)| (field, metadata["compute"][name].as_str().unwrap_or_default())).collect())
}
