//! Calls to Azure Resource Manager: reads location and identities of a resource.

use serde::Deserialize;
use serde_json::{Map, Value};

use super::LoadedConfig;
use super::identity::ManagedIdentity;
use super::resource::Resource;
use crate::provider::discovery;
use crate::verification_error::VerificationError;
use coffer_crypto::jws::JwtError;
use coffer_sdk::external::rest::RestError;
use coffer_sdk::external::{self, Connector, ExternalError, ExternalRequest, ExternalResponse, TlsTrust};
use coffer_sdk::mount_identity::CloudLogin;
use coffer_types::Timestamp;

/// API versions of common resource types. For others, Azure is queried.
const KNOWN: [(&str, &str, &str); 3] = [
    ("microsoft.compute", "virtualmachines", "2023-03-01"),
    ("microsoft.compute", "virtualmachinescalesets", "2023-03-01"),
    ("microsoft.managedidentity", "userassignedidentities", "2023-01-31"),
];
/// API version of the query for API versions.
const PROVIDERS: &str = "2021-04-01";

/// Client of Azure Resource Manager for one login.
pub(super) struct Api<'a> {
    pub(super) opened: &'a LoadedConfig,
    pub(super) login: &'a CloudLogin,
    pub(super) connector: &'a dyn Connector,
    pub(super) now: Timestamp,
}

/// Resource, as far as it is used.
#[derive(Deserialize)]
pub(super) struct ResourceInfo {
    #[serde(default)]
    pub(super) location: String,
    identity: Option<Identities>,
    /// Only for resources that are identities themselves.
    properties: Option<Properties>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Identities {
    principal_id: Option<String>,
    /// Identities by resource id.
    user_assigned_identities: Option<Map<String, Value>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Properties {
    principal_id: Option<String>,
}

impl ResourceInfo {
    /// Reports whether the resource has this identity, or is the identity.
    pub(super) fn has(&self, identity: &ManagedIdentity) -> bool {
        let is_it = |id: Option<&str>| id.is_some_and(|id| id.eq_ignore_ascii_case(&identity.object_id));
        // Scale sets don't always return the principal id, but the token contains the identity's resource id.
        let is_own = |id: &str| identity.own.is_some() && Resource::parse(id) == identity.own;
        let assigned = self.identity.iter().filter_map(|has| has.user_assigned_identities.as_ref()).flatten();
        is_it(self.identity.as_ref().and_then(|has| has.principal_id.as_deref()))
            || is_it(self.properties.as_ref().and_then(|own| own.principal_id.as_deref()))
            || assigned.into_iter().any(|(id, one)| is_it(one.get("principalId").and_then(Value::as_str)) || is_own(id))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Provider {
    resource_types: Vec<Kind>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Kind {
    resource_type: String,
    api_versions: Vec<String>,
}

impl Api<'_> {
    async fn get(&self, path: &str, version: &str) -> Result<ExternalResponse, ExternalError> {
        let config = &self.opened.config;
        let fetch = self.login.azure(&config.federation, config.login(), config.management_resource(), self.now);
        let authorization = self.opened.token.authorization(&[], self.now, Box::pin(fetch)).await?;
        let url = format!("{}{path}?api-version={version}", self.opened.config.management_url());
        let call = ExternalRequest { url, headers: vec![authorization], ..ExternalRequest::default() };
        let attempt = || async {
            let response = external::call_once(self.connector, call.clone(), &TlsTrust::default()).await?;
            if response.status == 429 || response.status >= 500 { Err(RestError::of(&response.url, &response)) } else { Ok(response) }
        };
        let response = self.opened.config.retry_policy().retry(RestError::is_busy, attempt).await;
        response.map_err(|error| ExternalError(error.text))
    }

    /// Returns an API version that supports the resource's type.
    async fn version(&self, resource: &Resource) -> Result<String, ExternalError> {
        let (namespace, kind) = (resource.namespace.as_str(), resource.kind());
        if let Some((_, _, version)) = KNOWN.iter().find(|(of, known, _)| *of == namespace && *known == kind) {
            return Ok((*version).to_owned());
        }
        let response = self.get(&format!("/subscriptions/{}/providers/{namespace}", resource.subscription), PROVIDERS).await?;
        let provider: Provider = discovery::json(response)?;
        let mut versions = provider.resource_types.into_iter().filter(|one| one.resource_type.eq_ignore_ascii_case(&kind));
        let is_word = |version: &String| version.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
        // Versions are sorted, newest first.
        let version =
            versions.next().and_then(|one| one.api_versions.into_iter().find(|version| is_word(version) && !version.ends_with("-preview")));
        version.ok_or_else(|| ExternalError(format!("Azure returned no API version for {namespace}/{kind}")))
    }

    /// Reads a resource.
    ///
    /// # Errors
    /// If the resource does not exist, or Azure cannot be reached.
    pub(super) async fn find(&self, resource: &Resource) -> Result<ResourceInfo, VerificationError> {
        let response = self.get(&resource.url_path(), &self.version(resource).await?).await?;
        match response.status {
            404 => Err(JwtError(format!("{} does not exist", response.url)).into()),
            _ => Ok(discovery::json(response)?),
        }
    }
}
