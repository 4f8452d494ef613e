//! Calls of IAM and the Security Token Service (STS).

pub(super) use coffer_sdk::external::aws::{AwsError, AwsRequest, AwsResponse};

use super::Aws;
use super::config::Root;
use coffer_sdk::EngineError;
use coffer_sdk::external::Connector;
use coffer_sdk::external::aws::AwsClient;
use coffer_sdk::external::credentials::AwsCredentials;
use coffer_sdk::root_rotation::aws::signing_key;
use coffer_types::Timestamp;

/// Client that signs requests with the stored key, or with the identity of the mount.
pub(super) struct Client<'c> {
    connector: &'c dyn Connector,
    root: &'c Root,
    pub(super) credentials: AwsCredentials,
    pub(super) now: Timestamp,
}

impl<'c> Client<'c> {
    pub(super) async fn new(engine: &'c Aws, root: &'c Root, now: Timestamp) -> Result<Self, EngineError> {
        let credentials = if root.has_key() {
            signing_key(&root.access_key, &root.secret_key, root.retired.as_ref(), now)
        } else {
            let mut result = engine.login.aws(&root.federation, root.sts(), now).await;
            for fallback in root.sts_fallbacks() {
                if result.is_err() {
                    result = engine.login.aws(&root.federation, fallback, now).await;
                }
            }
            result?
        };
        Ok(Self { connector: engine.connector.as_ref(), root, credentials, now })
    }

    /// Calls IAM.
    pub(super) async fn iam(&self, request: AwsRequest) -> Result<AwsResponse, AwsError> {
        self.signing().send(&self.root.iam(), request).await
    }

    /// Calls the Security Token Service, and its fallbacks while it is unreachable.
    pub(super) async fn sts(&self, request: impl Fn() -> Result<AwsRequest, EngineError>) -> Result<AwsResponse, EngineError> {
        let mut result = self.signing().send(&self.root.sts(), request()?).await;
        for fallback in self.root.sts_fallbacks() {
            if result.as_ref().is_err_and(AwsError::is_transient) {
                result = self.signing().send(&fallback, request()?).await;
            }
        }
        Ok(result?)
    }

    fn signing(&self) -> AwsClient<'_> {
        self.credentials.client(self.connector, self.root.max_retries, self.now)
    }
}
