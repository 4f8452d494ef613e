//! Calls to Google Cloud with the configured service account: reads service accounts, instances and projects.

use bytes::Bytes;
use http::{HeaderValue, Method, header};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::LoadedConfig;
use super::identity::{Account, Instance};
use super::role::Role;
use crate::provider::discovery;
use crate::verification_error::VerificationError;
use coffer_crypto::jws::JwtError;
use coffer_sdk::external::oauth::{AccessToken, GOOGLE_SCOPE};
use coffer_sdk::external::{self, Connector, ExternalError, ExternalRequest, TlsTrust};
use coffer_sdk::mount_identity::CloudLogin;
use coffer_types::Timestamp;

/// Maximum number of instance groups to read for one login.
const GROUPS_MAX: usize = 20;

/// Client of Google Cloud for one login.
pub(super) struct Api<'a> {
    pub(super) opened: &'a LoadedConfig,
    pub(super) login: &'a CloudLogin,
    pub(super) connector: &'a dyn Connector,
    pub(super) now: Timestamp,
}

fn encoded(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

impl Api<'_> {
    async fn token(&self) -> Result<AccessToken, ExternalError> {
        match &self.opened.config.credentials {
            Some(key) => key.scoped_token(self.connector, self.now, GOOGLE_SCOPE).await,
            None => self.login.google(&self.opened.config.federation, self.now).await,
        }
    }

    /// Calls a service. Returns `None` if the resource does not exist.
    async fn ask<T: DeserializeOwned>(&self, method: Method, service: &str, path: &str) -> Result<Option<T>, ExternalError> {
        let authorization = self.opened.token.authorization(&[], self.now, Box::pin(self.token())).await?;
        let url = format!("{}{path}", self.opened.config.endpoint(service));
        let json = HeaderValue::from_static("application/json");
        let body = if method == Method::POST { Bytes::from_static(b"{}") } else { Bytes::new() };
        let headers = vec![authorization, (header::CONTENT_TYPE, json)];
        let call = ExternalRequest { method, url: url.clone(), headers, body, ..ExternalRequest::default() };
        let response = external::call(self.connector, call, &TlsTrust::default()).await?;
        if response.status == 404 { Ok(None) } else { discovery::json(response).map(Some) }
    }

    /// Reads a service account by email address or unique id.
    ///
    /// # Errors
    /// If the account does not exist or is disabled.
    pub(super) async fn account(&self, name: &str) -> Result<Account, VerificationError> {
        let result: Option<Account> = self.ask(Method::GET, "iam", &format!("/v1/projects/-/serviceAccounts/{}", encoded(name))).await?;
        match result.filter(|account| !account.disabled && account.is(name)) {
            Some(account) => Ok(account),
            None => Err(JwtError::new("the service account does not exist or is disabled").into()),
        }
    }

    /// Checks labels and instance groups of an instance.
    ///
    /// # Errors
    /// If a label is missing, or the instance is in none of the groups.
    pub(super) async fn check_instance(&self, role: &Role, instance: &Instance) -> Result<(), VerificationError> {
        let project = format!("/compute/v1/projects/{}", encoded(&instance.project_id));
        let own = format!("zones/{}/instances/{}", encoded(&instance.zone), encoded(&instance.instance_name));
        let result: Option<Value> = self.ask(Method::GET, "compute", &format!("{project}/{own}")).await?;
        // A recreated instance can have the same name.
        let result = result.filter(|result| result["id"] == instance.instance_id.as_str());
        let result = result.ok_or_else(|| JwtError::new("the instance does not exist"))?;
        if let Some((name, value)) = role.labels.iter().find(|(name, value)| result["labels"][name.as_str()] != value.as_str()) {
            return Err(JwtError(format!("the instance is missing the bound label \"{name}:{value}\"")).into());
        }
        if role.instance_groups.is_empty() {
            return Ok(());
        }
        let zone = format!("zones/{}", encoded(&instance.zone));
        // If the role has zones, regional groups are ignored.
        let regions = if role.zones.is_empty() { Some(format!("regions/{}", encoded(instance.region()))) } else { None };
        let places: Vec<String> = [zone].into_iter().chain(regions).collect();
        let link = result["selfLink"].as_str().unwrap_or_default();
        let filter = encoded(&format!("instance eq {link}"));
        for group in role.instance_groups.iter().take(GROUPS_MAX) {
            for place in &places {
                let path = format!("{project}/{place}/instanceGroups/{}/listInstances?filter={filter}", encoded(group));
                let listed: Option<Value> = self.ask(Method::POST, "compute", &path).await?;
                let items = listed.as_ref().and_then(|listed| listed["items"].as_array()).into_iter().flatten();
                if !link.is_empty() && items.into_iter().any(|item| item["instance"] == link) {
                    return Ok(());
                }
            }
        }
        Err(JwtError::new("the instance is in none of the bound groups").into())
    }

    /// Returns the project and its parents as names of groups.
    ///
    /// # Errors
    /// If the project cannot be read.
    pub(super) async fn groups(&self, project: &str) -> Result<Vec<String>, ExternalError> {
        let ancestry: Option<Value> = self.ask(Method::POST, "crm", &format!("/v1/projects/{}:getAncestry", encoded(project))).await?;
        let ancestry = ancestry.ok_or_else(|| ExternalError(format!("project {project:?} does not exist")))?;
        let name = |one: &Value| Some(format!("{}-{}", one["resourceId"]["type"].as_str()?, one["resourceId"]["id"].as_str()?));
        Ok(ancestry["ancestor"].as_array().into_iter().flatten().filter_map(name).collect())
    }
}
