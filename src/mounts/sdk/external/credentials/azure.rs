//! Access tokens of Microsoft Entra ID: for an application, or for a managed identity.

use std::path::PathBuf;
use std::sync::Arc;

use async_trait::async_trait;
use http::HeaderName;
use url::form_urlencoded;

use super::{CredentialSource, local};
use crate::external::json_api::secret_header;
use crate::external::oauth::{self, ClientCredentials};
use crate::external::{Connector, ExternalError};
use coffer_types::{Secret, Timestamp};

/// Identity that requests tokens for one service.
#[derive(Debug)]
pub struct AzureIdentity {
    /// Source of the tokens.
    pub source: AzureSource,
    /// URL that identifies the service, such as `https://vault.azure.net`.
    pub resource: String,
}

/// Source of access tokens for Azure.
#[derive(Debug)]
pub enum AzureSource {
    /// An application with a secret.
    ClientSecret {
        /// URL of the tenant's token endpoint.
        token_url: String,
        /// Id of the application.
        client_id: String,
        /// Secret of the application.
        client_secret: Secret<String>,
    },
    /// An application that trusts the token of a Kubernetes service account (RFC 7523, section 2.2).
    WorkloadIdentity {
        /// URL of the tenant's token endpoint.
        token_url: String,
        /// Id of the application.
        client_id: String,
        /// File with the token.
        token_file: PathBuf,
    },
    /// A managed identity in App Service or Container Apps.
    AppService {
        /// URL of the local token endpoint.
        url: String,
        /// Value of the header `X-IDENTITY-HEADER`.
        header: Secret<String>,
        /// Id of a user-assigned identity.
        client_id: Option<String>,
    },
    /// A managed identity of a virtual machine, from the instance metadata service.
    Instance {
        /// URL of the service, without a path.
        origin: String,
        /// Id of a user-assigned identity.
        client_id: Option<String>,
    },
}

#[async_trait]
impl CredentialSource for AzureIdentity {
    type Credentials = Secret<String>;

    fn describe(&self) -> String {
        let text = match self.source {
            AzureSource::ClientSecret { .. } => "the client secret",
            AzureSource::WorkloadIdentity { .. } => "the workload identity",
            AzureSource::AppService { .. } => "the managed identity at IDENTITY_ENDPOINT",
            AzureSource::Instance { .. } => "the managed identity (no client secret or workload identity is configured)",
        };
        text.to_owned()
    }

    async fn fetch(&self, connector: &Arc<dyn Connector>, now: Timestamp) -> Result<(Secret<String>, Timestamp), ExternalError> {
        let scope = &format!("{}/.default", self.resource);
        let token = match &self.source {
            AzureSource::ClientSecret { token_url, client_id, client_secret } => {
                ClientCredentials { token_url, client_id, client_secret, scope }.access_token(connector.as_ref()).await?
            }
            AzureSource::WorkloadIdentity { token_url, client_id, token_file } => {
                oauth::token_for_assertion(connector.as_ref(), token_url, client_id, &local::read_token(token_file).await?, scope).await?
            }
            AzureSource::AppService { url, header, client_id } => {
                let header = secret_header(HeaderName::from_static("x-identity-header"), "IDENTITY_HEADER", header.expose())?;
                let url = format!("{url}?{}", self.query("2019-08-01", client_id.as_deref()));
                return local::access_token(&local::get_json(connector, url, Some(header)).await?, now);
            }
            AzureSource::Instance { origin, client_id } => {
                let url = format!("{origin}/metadata/identity/oauth2/token?{}", self.query("2018-02-01", client_id.as_deref()));
                return local::access_token(&local::get_json(connector, url, Some(local::header("metadata", "true"))).await?, now);
            }
        };
        Ok((token.token, now.plus(token.ttl)))
    }
}

impl AzureIdentity {
    /// Returns the query for the token of a managed identity.
    fn query(&self, api_version: &str, client_id: Option<&str>) -> String {
        let pairs = [("api-version", api_version), ("resource", &self.resource)].into_iter().chain(client_id.map(|id| ("client_id", id)));
        form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish()
    }
}
