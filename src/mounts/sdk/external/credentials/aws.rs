//! Credentials for AWS: an access key, or the temporary credentials of a role.

use std::path::PathBuf;
use std::sync::Arc;

use async_trait::async_trait;
use http::Method;
use http::header::AUTHORIZATION;
use serde_json::Value;

use super::{CredentialSource, local, metadata};
use crate::external::aws::{AwsClient, AwsError, AwsRequest, AwsResponse, AwsService};
use crate::external::json_api::secret_header;
use crate::external::{Connector, ExternalError};
use coffer_types::{Secret, Timestamp, Ttl};

/// Key that signs requests.
#[derive(Clone, Debug)]
pub struct AwsCredentials {
    /// Id of the access key.
    pub access_key: String,
    /// Secret of the access key.
    pub secret_key: Secret<String>,
    /// Token of temporary credentials.
    pub session_token: Option<Secret<String>>,
}

impl AwsCredentials {
    /// Returns the long-lived key of an IAM user.
    pub fn of_user(access_key: &str, secret_key: &str) -> Self {
        Self { access_key: access_key.to_owned(), secret_key: Secret::new(secret_key.to_owned()), session_token: None }
    }

    /// Returns a client that signs with this key.
    pub fn client<'c>(&'c self, connector: &'c dyn Connector, max_retries: i64, now: Timestamp) -> AwsClient<'c> {
        let session_token = self.session_token.as_ref().map(|token| token.expose().as_str());
        AwsClient { connector, access_key: &self.access_key, secret_key: self.secret_key.expose(), session_token, max_retries, now }
    }
}

/// Role to assume.
#[derive(Debug)]
pub struct AwsRole {
    /// ARN of the role.
    pub arn: String,
    /// Name of the session in AWS's audit log.
    pub session_name: String,
    /// Security Token Service, which issues the credentials.
    pub sts: AwsService,
}

/// Token for the agent that issues a container's credentials.
#[derive(Debug)]
pub enum ContainerToken {
    /// A constant token.
    Value(Secret<String>),
    /// A file with the current token.
    File(PathBuf),
}

/// Source of credentials for AWS.
#[derive(Debug)]
pub enum AwsSource {
    /// A configured key.
    AccessKey(AwsCredentials),
    /// A role that trusts an OIDC token, such as that of a Kubernetes service account.
    WebIdentity {
        /// Role to assume.
        role: AwsRole,
        /// File with the token.
        token_file: PathBuf,
    },
    /// The agent of EKS Pod Identity or ECS.
    Container {
        /// URL of the credentials.
        url: String,
        /// Value of the header `Authorization`.
        token: Option<ContainerToken>,
    },
    /// The role of an EC2 instance, from version 2 of the instance metadata service (`IMDSv2`).
    Instance {
        /// URL of the service, without a path.
        origin: String,
    },
    /// A role that trusts the credentials of another source.
    AssumedRole {
        /// Role to assume.
        role: AwsRole,
        /// Condition of the role's trust policy; may be empty.
        external_id: String,
        /// Source of the credentials that sign the request.
        caller: Box<AwsSource>,
    },
}

#[async_trait]
impl CredentialSource for AwsSource {
    type Credentials = AwsCredentials;

    fn describe(&self) -> String {
        match self {
            Self::AccessKey(_) => "the access key".to_owned(),
            Self::WebIdentity { role, .. } => format!("the web identity for {}", role.arn),
            Self::Container { .. } => "the container's agent".to_owned(),
            Self::Instance { .. } => "the instance role (no access key, web identity or container credentials are configured)".to_owned(),
            Self::AssumedRole { role, caller, .. } => format!("the role {}, assumed with {}", role.arn, caller.describe()),
        }
    }

    async fn fetch(&self, connector: &Arc<dyn Connector>, now: Timestamp) -> Result<(AwsCredentials, Timestamp), ExternalError> {
        match self {
            Self::AccessKey(credentials) => Ok((credentials.clone(), now.plus(Ttl::MAX))),
            Self::WebIdentity { role, token_file } => {
                role.assume_with_token(connector.as_ref(), &local::read_token(token_file).await?, now).await
            }
            Self::Container { url, token } => {
                let token = match token {
                    Some(ContainerToken::File(path)) => Some(local::read_token(path).await?),
                    Some(ContainerToken::Value(token)) => Some(token.clone()),
                    None => None,
                };
                let header = token.map(|token| secret_header(AUTHORIZATION, "the container's token", token.expose())).transpose()?;
                of_metadata(&local::get_json(connector, url.clone(), header).await?, now)
            }
            Self::Instance { origin } => of_metadata(&instance_role(connector, origin).await?, now),
            Self::AssumedRole { role, external_id, caller } => {
                let (caller, _) = caller.fetch(connector, now).await?;
                caller
                    .client(connector.as_ref(), 0, now)
                    .send(&role.sts, role.request("AssumeRole").with("ExternalId", external_id))
                    .await
                    .and_then(|response| of_sts(&response, now))
                    .map_err(ExternalError::new)
            }
        }
    }
}

impl AwsRole {
    pub(crate) async fn assume_with_token(
        &self,
        connector: &dyn Connector,
        token: &Secret<String>,
        now: Timestamp,
    ) -> Result<(AwsCredentials, Timestamp), ExternalError> {
        let request = self.request("AssumeRoleWithWebIdentity").with("WebIdentityToken", token.expose());
        request.send_unsigned(connector, &self.sts).await.and_then(|response| of_sts(&response, now)).map_err(ExternalError::new)
    }

    fn request(&self, action: &'static str) -> AwsRequest {
        AwsRequest::new(action).with("RoleArn", &self.arn).with("RoleSessionName", &self.session_name)
    }
}

/// Opens a session of the metadata service, and reads the name of the role, then its credentials.
async fn instance_role(connector: &Arc<dyn Connector>, origin: &str) -> Result<Value, ExternalError> {
    let session = metadata::aws_session(connector, origin).await?;
    let url = format!("{origin}/latest/meta-data/iam/security-credentials/");
    let roles = local::request(connector, Method::GET, url.clone(), Some(session.clone())).await;
    let roles = roles.map_err(|error| ExternalError(format!("cannot read the name of the role: {error}")))?;
    let role = roles.expose().lines().next().ok_or_else(|| ExternalError::new("the instance has no role"))?;
    local::get_json(connector, format!("{url}{role}"), Some(session)).await
}

fn of_metadata(response: &Value, now: Timestamp) -> Result<(AwsCredentials, Timestamp), ExternalError> {
    // The instance metadata service reports a role that it cannot assume with status 200.
    if let Some(code) = response["Code"].as_str().filter(|code| *code != "Success") {
        return Err(ExternalError(format!("the metadata service returned the code {code:.100}")));
    }
    let credentials = AwsCredentials {
        access_key: local::field(response, "AccessKeyId")?.expose().clone(),
        secret_key: local::field(response, "SecretAccessKey")?,
        session_token: local::field(response, "Token").ok(),
    };
    Ok((credentials, response["Expiration"].as_str().and_then(Timestamp::parse_rfc3339).unwrap_or(now)))
}

fn of_sts(response: &AwsResponse, now: Timestamp) -> Result<(AwsCredentials, Timestamp), AwsError> {
    let credentials = AwsCredentials {
        access_key: response.one("AccessKeyId")?,
        secret_key: Secret::new(response.one("SecretAccessKey")?),
        session_token: Some(Secret::new(response.one("SessionToken")?)),
    };
    Ok((credentials, Timestamp::parse_rfc3339(&response.one("Expiration")?).unwrap_or(now)))
}
