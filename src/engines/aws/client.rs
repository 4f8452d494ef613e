//! Calls of IAM and the Security Token Service (STS) as the configured user.

pub(super) use coffer_sdk::external::aws::{AwsError, AwsRequest, AwsResponse};

use super::config::Root;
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

    /// Calls the Security Token Service.
    pub(super) async fn sts(&self, request: AwsRequest) -> Result<AwsResponse, AwsError> {
        self.signing().send(&self.root.sts(), request).await
    }

    fn signing(&self) -> AwsClient<'_> {
        let Root { access_key, secret_key, max_retries, .. } = self.root;
        AwsClient { connector: self.connector, access_key, secret_key, session_token: None, max_retries: *max_retries, now: self.now }
    }
}
