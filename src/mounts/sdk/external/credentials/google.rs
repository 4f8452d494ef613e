//! Access tokens for Google Cloud: for the key of a service account, or for the account of this pod or machine.

use std::sync::Arc;

use async_trait::async_trait;

use super::{CredentialSource, local};
use crate::external::oauth::{GOOGLE_SCOPE, ServiceAccount};
use crate::external::{Connector, ExternalError};
use coffer_types::{Secret, Timestamp};

/// Source of access tokens for Google Cloud.
#[derive(Debug)]
pub enum GoogleSource {
    /// The key file of a service account.
    KeyFile(ServiceAccount),
    /// The metadata server of an instance, or of GKE's workload identity.
    MetadataServer {
        /// URL of the server, without a path.
        origin: String,
    },
}

#[async_trait]
impl CredentialSource for GoogleSource {
    type Credentials = Secret<String>;

    fn describe(&self) -> String {
        match self {
            Self::KeyFile(account) => format!("the key file of {}", account.client_email),
            Self::MetadataServer { .. } => "the metadata server (no key file is configured)".to_owned(),
        }
    }

    async fn fetch(&self, connector: &Arc<dyn Connector>, now: Timestamp) -> Result<(Secret<String>, Timestamp), ExternalError> {
        match self {
            Self::KeyFile(account) => {
                let token = account.scoped_token(connector.as_ref(), now, GOOGLE_SCOPE).await?;
                Ok((token.token, now.plus(token.ttl)))
            }
            Self::MetadataServer { origin } => {
                let url = format!("{origin}/computeMetadata/v1/instance/service-accounts/default/token");
                local::access_token(&local::get_json(connector, url, Some(local::header("metadata-flavor", "Google"))).await?, now)
            }
        }
    }
}
