//! Logins with the identity of the pod or instance. Each login selects and fetches its credentials again, so rotated ones take effect.
//!
//! Not here: the selection by environment variables, and the addresses of metadata services (`server::config`).

mod aws;
mod azure;
mod gcp;

use std::sync::Arc;

use serde_json::Value;
use url::form_urlencoded;

use crate::config::{CloudMethod, IdentityProof};
use coffer_crypto::entropy::{OsEntropy, random_uuid};
use coffer_sdk::external::credentials::metadata::InstanceIdentity;
use coffer_sdk::external::credentials::{CredentialSource, fetch_from};
use coffer_sdk::external::{Connector, ExternalError};
use coffer_types::{Clock, Secret, SystemClock};

/// Access to the cloud in which the agent runs.
pub struct CloudAccess {
    /// Selects credentials and metadata services.
    pub identity: Arc<dyn InstanceIdentity>,
    /// Opens the connections.
    pub connector: Arc<dyn Connector>,
}

impl CloudAccess {
    async fn credentials<S: CredentialSource>(&self, source: S) -> Result<S::Credentials, String> {
        fetch_from(&source, &self.connector, SystemClock.now()).await.map(|(credentials, _)| credentials).map_err(|error| error.0)
    }
}

/// Creates the bodies of logins.
pub struct CloudLogin {
    access: CloudAccess,
    /// The server requires the nonce of an EC2 instance's first login in all later ones.
    default_nonce: Secret<String>,
}

impl CloudLogin {
    /// Opens no connection.
    pub fn new(access: CloudAccess) -> Self {
        Self { access, default_nonce: Secret::new(random_uuid(&OsEntropy)) }
    }

    /// Returns the body of a login at the server with `address`.
    ///
    /// # Errors
    /// If the environment is invalid, or the cloud issues no credentials.
    pub async fn body(&self, method: &CloudMethod, address: &str) -> Result<Value, String> {
        let (access, role) = (&self.access, method.role.as_str());
        let mut body = match &method.proof {
            IdentityProof::AwsIam { key, region, server_id } => {
                aws::iam(access, key.as_ref(), region.as_deref(), server_id.as_deref()).await?
            }
            IdentityProof::AwsEc2 { nonce } => aws::ec2(access, nonce.as_ref().map_or(&self.default_nonce, |nonce| &nonce.0)).await?,
            IdentityProof::GcpIam { key_file, service_account, ttl } => {
                gcp::iam(access, key_file.as_ref(), service_account.as_deref(), role, *ttl).await?
            }
            IdentityProof::GcpGce { service_account } => gcp::gce(access, service_account.as_deref(), role, address).await?,
            IdentityProof::AzureInstance { resource, selector } => azure::instance(access, resource, selector.as_ref()).await?,
            IdentityProof::AzureEnvironment { resource, client_id } => azure::environment(access, resource, client_id.as_deref()).await?,
        };
        body["role"] = role.into();
        Ok(body)
    }
}

fn query<'p>(pairs: impl IntoIterator<Item = (&'p str, &'p str)>) -> String {
    form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish()
}

fn cannot_read(document: &str) -> impl Fn(ExternalError) -> String {
    move |error| format!("cannot read {document}: {error}")
}
