//! The destination `aws-sm`: AWS Secrets Manager.
//!
//! The IAM policy in Vault's manual allows no reads, so each transfer sends its secret. Writes have no condition: only the repetition
//! replaces the value of a late call.

use std::sync::Arc;

use async_trait::async_trait;
use serde_json::{Value, json};

use super::{AwsSettings, Content, Edit, Store};
use crate::base::NodeContext;
use crate::sync::error::{Failure, TransferError};
use crate::sync::marker::Hop;
use crate::sync::transfer::Cause;
use coffer_crypto::entropy::random_uuid;
use coffer_sdk::Host;
use coffer_sdk::external::aws::{AwsService, JsonApi};
use coffer_sdk::external::credentials::{AwsCredentials, AwsRole, AwsSource, CredentialCache};
use coffer_sdk::external::rest::RestError;
use coffer_sdk::external::{Connector, TlsTrust, call_once};
use coffer_types::Namespace;

/// Policies select copies by this tag.
const TAG: &str = "hashicorp:vault";
const VALUE_BYTES_MAX: usize = 65_536;
const PROBED_NAME: &str = "vault/coffer-sync";

const NOT_FOUND: &str = "ResourceNotFoundException";
const EXISTS: &str = "ResourceExistsException";
const INVALID_CREDENTIALS: [&str; 6] = [
    "ExpiredToken",
    "IncompleteSignature",
    "InvalidClientTokenId",
    "InvalidSignatureException",
    "SignatureDoesNotMatch",
    "UnrecognizedClientException",
];
/// Errors with the status 400 that pass: a deletion takes a moment, and old versions are removed over time.
const TRANSIENT: [&str; 4] = ["ThrottlingException", "InternalServiceError", "InvalidRequestException", "LimitExceededException"];

pub struct AwsStore {
    ctx: Arc<NodeContext>,
    settings: AwsSettings,
    /// The error is for the operator.
    login: Result<(AwsService, CredentialCache<AwsSource>), String>,
    /// For credentials, which may come from a metadata service.
    login_connector: Arc<dyn Connector>,
    connector: Arc<dyn Connector>,
}

fn credentials_of(ctx: &NodeContext, namespace: &Namespace, settings: &AwsSettings) -> Result<AwsSource, String> {
    let AwsSettings { access_key_id, secret_access_key, region, role_arn, external_id, .. } = settings;
    let caller = match access_key_id.as_str() {
        "" => ctx.host_access.identity_for(namespace)?.aws(region)?,
        id => AwsSource::AccessKey(AwsCredentials::of_user(id, secret_access_key)),
    };
    if role_arn.is_empty() {
        return Ok(caller);
    }
    let sts = AwsService::sts(region, &Host::aws_endpoint("STS"));
    let role = AwsRole { arn: role_arn.clone(), session_name: "vault-secrets-sync".to_owned(), sts };
    Ok(AwsSource::AssumedRole { role, external_id: external_id.clone(), caller: Box::new(caller) })
}

impl AwsStore {
    pub fn new(ctx: &Arc<NodeContext>, namespace: &Namespace, settings: AwsSettings) -> Self {
        let credentials = credentials_of(ctx, namespace, &settings).map(CredentialCache::new);
        Self {
            ctx: ctx.clone(),
            login: settings.service().and_then(|service| Ok((service, credentials?))),
            login_connector: ctx.connector_for(namespace),
            connector: ctx.connector_within(namespace, settings.networks()),
            settings,
        }
    }

    /// Returns `false` if the response is the error `expected`.
    async fn call(&self, action: &str, body: &Value, expected: &str) -> Result<bool, TransferError> {
        let ((service, cache), now) = (self.login.as_ref().map_err(Failure::denied)?, self.ctx.now());
        let credentials = cache.get(&self.login_connector, now).await.map_err(|error| Failure::external(error.0))?;
        let api = JsonApi { service: "secretsmanager", endpoint: &service.url, region: &service.region };
        let request =
            api.request(&credentials, now, &format!("secretsmanager.{action}"), body).map_err(|error| Failure::denied(error.0))?;
        let response =
            call_once(self.connector.as_ref(), request, &TlsTrust::default()).await.map_err(|error| Failure::external(error.0))?;
        // Any web server may return 200. Only the response to `TagResource` is empty.
        let names_secret = || serde_json::from_slice::<Value>(&response.body).is_ok_and(|json| json["ARN"].is_string());
        if response.status == 200 && (action == "TagResource" || names_secret()) {
            return Ok(true);
        }
        let RestError { text, retry_after, .. } = RestError::of(action, &response);
        let has_code = |codes: &[&str]| codes.iter().any(|code| text.contains(code));
        match response.status {
            400 | 404 if has_code(&[expected]) => Ok(false),
            400 | 403 if has_code(&INVALID_CREDENTIALS) => {
                cache.invalidate();
                Err(Failure::denied(text).into())
            }
            400 | 403 if has_code(&["AccessDenied"]) => Err(TransferError::Forbidden(text)),
            400 if !has_code(&TRANSIENT) => Err(TransferError::Refused(text)),
            _ => Err(Failure { retry_after, ..Failure::external(text) }.into()),
        }
    }

    fn tags(&self) -> Value {
        let custom = self.settings.custom_tags.iter().map(|(key, value)| (key.as_str(), value.as_str())).filter(|(key, _)| *key != TAG);
        custom.chain([(TAG, "")]).map(|(key, value)| json!({ "Key": key, "Value": value })).collect()
    }
}

#[async_trait]
impl Store for AwsStore {
    /// A denied read proves valid credentials too.
    async fn probe(&self) -> Result<(), TransferError> {
        match self.call("DescribeSecret", &json!({ "SecretId": PROBED_NAME }), NOT_FOUND).await {
            Ok(_) | Err(TransferError::Forbidden(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    async fn read(&self, _: &str) -> Result<Option<Value>, TransferError> {
        Ok(None)
    }

    fn plan(
        &self,
        name: &str,
        _: Option<Value>,
        content: Option<Content<'_>>,
        _: &Hop<'_>,
        _: Cause,
    ) -> Result<Option<Edit>, TransferError> {
        let Some(Content { text, .. }) = content else {
            return Ok(Some(Edit::Delete(json!({ "SecretId": name, "ForceDeleteWithoutRecovery": true }))));
        };
        if !(1..=VALUE_BYTES_MAX).contains(&text.len()) {
            return Err(TransferError::Refused(format!("a value in AWS must have 1 to {VALUE_BYTES_MAX} bytes")));
        }
        let mut value =
            json!({ "SecretString": String::from_utf8_lossy(text), "ClientRequestToken": random_uuid(self.ctx.entropy.as_ref()) });
        if !self.settings.kms_key_id.is_empty() {
            value["KmsKeyId"] = self.settings.kms_key_id.as_str().into();
        }
        Ok(Some(Edit::Put(value)))
    }

    async fn apply(&self, name: &str, edit: Edit) -> Result<(), TransferError> {
        let mut update = match edit {
            Edit::Delete(request) => return self.call("DeleteSecret", &request, NOT_FOUND).await.map(drop),
            Edit::Put(value) => value,
        };
        let mut create = update.clone();
        (create["Name"], create["Tags"], update["SecretId"]) = (name.into(), self.tags(), name.into());
        let is_written = self.call("CreateSecret", &create, EXISTS).await?
            || self.call("UpdateSecret", &update, NOT_FOUND).await?
                && self.call("TagResource", &json!({ "SecretId": name, "Tags": self.tags() }), NOT_FOUND).await?;
        if is_written { Ok(()) } else { Err(TransferError::Mismatch) }
    }
}
