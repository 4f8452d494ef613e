//! Documents of an instance's metadata service, with which a client proves its identity to an auth method.

use std::sync::Arc;

use http::{HeaderName, HeaderValue, Method};
use serde_json::Value;

use super::{ServerIdentity, local};
use crate::external::json_api::secret_header;
use crate::external::{Connector, ExternalError};
use coffer_types::Secret;

/// Provider of an instance.
#[derive(Clone, Copy, Debug)]
pub enum Cloud {
    /// Amazon Web Services.
    Aws,
    /// Microsoft Azure.
    Azure,
    /// Google Cloud.
    Google,
}

/// Identity of a pod or machine that also has access to the metadata service.
pub trait InstanceIdentity: ServerIdentity {
    /// Returns the metadata service, even if the environment selects other credentials. Opens no connection.
    ///
    /// # Errors
    /// Names an environment variable that is invalid, or disables the service.
    fn metadata_service(&self, cloud: Cloud) -> Result<MetadataService, String>;
}

/// Client of a metadata service. Uses no proxy.
#[derive(Debug)]
pub struct MetadataService {
    /// Selects the header that requests need.
    pub cloud: Cloud,
    /// URL of the service, without a path.
    pub origin: String,
}

impl MetadataService {
    /// Reads the document at `path`, which starts with a slash and may have a query.
    ///
    /// # Errors
    /// If the service is unreachable, or has no such document.
    pub async fn text(&self, connector: &Arc<dyn Connector>, path: &str) -> Result<Secret<String>, ExternalError> {
        local::request(connector, Method::GET, format!("{}{path}", self.origin), Some(self.header(connector).await?)).await
    }

    /// Reads a JSON document.
    ///
    /// # Errors
    /// As [`Self::text`], and if the document is not JSON.
    pub async fn json(&self, connector: &Arc<dyn Connector>, path: &str) -> Result<Value, ExternalError> {
        local::get_json(connector, format!("{}{path}", self.origin), Some(self.header(connector).await?)).await
    }

    async fn header(&self, connector: &Arc<dyn Connector>) -> Result<(HeaderName, HeaderValue), ExternalError> {
        match self.cloud {
            Cloud::Aws => aws_session(connector, &self.origin).await,
            Cloud::Azure => Ok(local::header("metadata", "true")),
            Cloud::Google => Ok(local::header("metadata-flavor", "Google")),
        }
    }
}

/// Opens a session of `IMDSv2`, and returns the header with its token.
pub(super) async fn aws_session(connector: &Arc<dyn Connector>, origin: &str) -> Result<(HeaderName, HeaderValue), ExternalError> {
    let lifetime = local::header("x-aws-ec2-metadata-token-ttl-seconds", "60");
    let session = local::request(connector, Method::PUT, format!("{origin}/latest/api/token"), Some(lifetime)).await?;
    secret_header(HeaderName::from_static("x-aws-ec2-metadata-token"), "the metadata service's token", session.expose())
}
