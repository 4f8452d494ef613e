//! Lookups in one account with the APIs of EC2 and IAM: with Coffer's credentials, or with the IAM role in `config/sts`.
//!
//! IAM finds resources by name in the account of the credentials. So each result is checked to belong to the requested account: a role of the
//! same name elsewhere must not stand in.

use tokio::time::timeout;

use super::Aws;
use super::accounts::AccountAccess;
use super::arn::Arn;
use super::config::Config;
use super::instance::{Instance, InstanceId};
use crate::CLOUD_PATIENCE;
use coffer_sdk::external::aws::{AwsClient, AwsError, AwsRequest, AwsResponse, AwsService};
use coffer_sdk::external::credentials::AwsCredentials;
use coffer_sdk::root_rotation::aws::signing_key;
use coffer_sdk::toolkit::StoredObject;
use coffer_sdk::{BarrierError, EngineError, Storage};
use coffer_types::Timestamp;

/// Error of a lookup.
#[derive(Debug, thiserror::Error)]
pub(super) enum LookupError {
    #[error("Coffer has no credentials for AWS: write access_key and secret_key to config/client")]
    NoCredentials,
    /// The resource is missing, or does not meet a condition. The text is for the client.
    #[error("{0}")]
    Mismatch(String),
    /// The text may name Coffer's own IAM user, so it is for operators.
    #[error(transparent)]
    Aws(#[from] AwsError),
}

/// Returns the error for the client of a login or renewal, and logs a failure of AWS.
pub(super) fn login_error(error: LookupError, mount_path: &str, role: &str) -> EngineError {
    match error {
        LookupError::NoCredentials => EngineError::Invalid(error.to_string()),
        LookupError::Mismatch(text) => EngineError::Forbidden(text),
        LookupError::Aws(error) => {
            tracing::warn!(mount = mount_path, role, %error, "failed to query AWS");
            EngineError::Unavailable("the lookup in AWS failed; see the server's log".to_owned())
        }
    }
}

/// IAM user or role.
pub(super) struct IamEntity {
    /// ARN with the path.
    pub(super) arn: String,
    pub(super) unique_id: String,
}

/// Client for one account.
pub(super) struct AwsApi<'a> {
    aws: &'a Aws,
    config: Config,
    pub(super) account: &'a str,
    access: Option<AccountAccess>,
    now: Timestamp,
}

impl<'a> AwsApi<'a> {
    /// Loads the configuration for `account`. Does not connect.
    pub(super) fn load(aws: &'a Aws, storage: &mut Storage<'_>, account: &'a str, now: Timestamp) -> Result<Self, BarrierError> {
        Ok(Self { aws, config: Config::load(storage)?, account, access: AccountAccess::load(storage, account)?, now })
    }

    /// Returns a running instance of the account.
    pub(super) async fn instance(&self, InstanceId { id, region }: InstanceId<'_>) -> Result<Instance, LookupError> {
        let missing = || LookupError::Mismatch(format!("failed to verify instance ID: {id} is not a running instance {}", self.place()));
        let request = AwsRequest::new("DescribeInstances").with("InstanceId.1", id);
        let response = self.find(&AwsService::ec2(region, &self.config.ec2_endpoint), region, request).await?.ok_or_else(missing)?;
        let text = |path: &[&str]| response.all_at(&[&["reservationSet", "item"], path].concat()).into_iter().next().unwrap_or_default();
        // Network interfaces have elements of the same names.
        let of_instance = |path: &[&str]| text(&[&["instancesSet", "item"], path].concat());
        if text(&["ownerId"]) != self.account || of_instance(&["instanceId"]) != id || of_instance(&["instanceState", "name"]) != "running"
        {
            return Err(missing());
        }
        Ok(Instance {
            image: of_instance(&["imageId"]),
            subnet: of_instance(&["subnetId"]),
            vpc: of_instance(&["vpcId"]),
            profile_arn: of_instance(&["iamInstanceProfile", "arn"]),
            description: response,
        })
    }

    /// Returns the ARN of the IAM role in an instance profile, or an empty text if there is none.
    pub(super) async fn role_of_profile(&self, profile_arn: &str) -> Result<String, LookupError> {
        let Some(arn) = Arn::parse(profile_arn) else { return Ok(String::new()) };
        let response = self.iam(arn, AwsRequest::new("GetInstanceProfile").with("InstanceProfileName", arn.name())).await?;
        let response = response.filter(|response| response.all_at(&["InstanceProfile", "Arn"]) == [profile_arn]);
        Ok(response.and_then(|response| response.all_at(&["Roles", "member", "Arn"]).into_iter().next()).unwrap_or_default())
    }

    /// Returns the IAM user or role that `text` names, with or without its path.
    pub(super) async fn entity(&self, text: &str) -> Result<IamEntity, LookupError> {
        let missing = || LookupError::Mismatch(format!("{text} is not an IAM user or role {}", self.place()));
        let arn = Arn::parse(text).ok_or_else(missing)?;
        let (request, element, id) = match arn.resource.split_once('/') {
            // Without a name, IAM would return the user of the credentials.
            _ if arn.name().is_empty() => return Err(missing()),
            Some(("role", _)) => (AwsRequest::new("GetRole").with("RoleName", arn.name()), "Role", "RoleId"),
            Some(("user", _)) => (AwsRequest::new("GetUser").with("UserName", arn.name()), "User", "UserId"),
            _ => return Err(missing()),
        };
        let response = self.iam(arn, request).await?.ok_or_else(missing)?;
        let of_entity = |name| response.all_at(&[element, name]).into_iter().next().ok_or_else(missing);
        let entity = IamEntity { arn: of_entity("Arn")?, unique_id: of_entity(id)? };
        let is_in_account = Arn::parse(&entity.arn).is_some_and(|found| (found.partition, found.account) == (arn.partition, arn.account));
        if is_in_account && (!arn.has_path() || entity.arn.eq_ignore_ascii_case(text)) { Ok(entity) } else { Err(missing()) }
    }

    /// Names the account in errors, with a hint if Coffer may have searched another one.
    fn place(&self) -> String {
        let hint = if self.access.is_none() { "; other accounts than that of Coffer's credentials need config/sts" } else { "" };
        format!("of account {}{hint}", self.account)
    }

    async fn iam(&self, arn: Arn<'_>, request: AwsRequest) -> Result<Option<AwsResponse>, LookupError> {
        self.find(&AwsService::iam(arn.region(), &self.config.iam_endpoint), arn.region(), request).await
    }

    /// Sends a request for one resource. Returns `None` if the resource is missing. The timeout includes retries.
    async fn find(&self, service: &AwsService, region: &str, request: AwsRequest) -> Result<Option<AwsResponse>, LookupError> {
        let credentials = self.credentials(region).await?;
        let late = |_| AwsError::Away(format!("no response from AWS within {} seconds", CLOUD_PATIENCE.as_secs()));
        match timeout(CLOUD_PATIENCE, self.send(&credentials, service, region, request)).await.map_err(late)? {
            Err(AwsError::Refused { code, .. }) if code == "NoSuchEntity" || code.starts_with("InvalidInstanceID.") => Ok(None),
            response => Ok(Some(response?)),
        }
    }

    fn sts(&self, region: &str) -> AwsService {
        let Config { sts_endpoint, sts_region, .. } = &self.config;
        AwsService::sts(if sts_region.is_empty() { region } else { sts_region }, sts_endpoint)
    }

    async fn credentials(&self, region: &str) -> Result<AwsCredentials, LookupError> {
        let Config { access_key, secret_key, federation, .. } = &self.config;
        if self.config.has_key() {
            return Ok(signing_key(access_key, secret_key, self.config.retired.as_ref(), self.now));
        }
        let error = match timeout(CLOUD_PATIENCE, self.aws.login.aws(federation, self.sts(region), self.now)).await {
            Ok(Ok(credentials)) => return Ok(credentials),
            Ok(Err(error)) => error.0,
            Err(_) => format!("no credentials within {} seconds", CLOUD_PATIENCE.as_secs()),
        };
        if federation.is_enabled() {
            return Err(AwsError::Away(error).into());
        }
        tracing::warn!(mount = self.aws.mount_path, error, "failed to use the server's identity in AWS");
        Err(LookupError::NoCredentials)
    }

    async fn send(
        &self,
        credentials: &AwsCredentials,
        service: &AwsService,
        region: &str,
        request: AwsRequest,
    ) -> Result<AwsResponse, AwsError> {
        let own = credentials.client(self.aws.connector.as_ref(), self.config.max_retries(), self.now);
        let Some(access) = &self.access else { return own.send(service, request).await };
        let assume = AwsRequest::new("AssumeRole")
            .with("RoleArn", &access.sts_role)
            .with("RoleSessionName", "coffer-login")
            .with("DurationSeconds", "900")
            .with("ExternalId", &access.external_id);
        let session = own.send(&self.sts(region), assume).await?;
        let (access_key, secret_key, token) =
            (&session.one("AccessKeyId")?, &session.one("SecretAccessKey")?, session.one("SessionToken")?);
        AwsClient { access_key, secret_key, session_token: Some(&token), ..own }.send(service, request).await
    }
}
