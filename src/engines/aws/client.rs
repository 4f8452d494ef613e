//! Calls of IAM and the Security Token Service (STS) as the configured user.

pub(super) use coffer_sdk::external::aws::{AwsError, AwsRequest, AwsResponse};

use super::config::Root;
use coffer_sdk::EngineError;
use coffer_sdk::external::Connector;
use coffer_sdk::external::aws::AwsClient;
use coffer_types::Timestamp;

/// Client that signs requests as the configured user.
pub(super) struct Client<'c> {
    pub(super) connector: &'c dyn Connector,
    pub(super) root: &'c Root,
    pub(super) now: Timestamp,
}

impl Client<'_> {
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
        let Root { access_key, secret_key, max_retries, .. } = self.root;
        AwsClient { connector: self.connector, access_key, secret_key, session_token: None, max_retries: *max_retries, now: self.now }
    }
}
