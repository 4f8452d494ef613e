//! Cloud credentials of a mount without a stored key: by workload identity federation if it is configured, or else the server's own.
//!
//! A failed federation never falls back to the server's identity.

mod federation;
pub mod testing;

use std::fmt;
use std::sync::Arc;

use quick_cache::sync::Cache;
use serde_json::json;

pub use federation::{AWS, AZURE, CloudFields, Federation, GOOGLE};

use crate::EngineError;
use crate::external::aws::AwsService;
use crate::external::credentials::{AwsCredentials, AwsRole, AzureIdentity, CredentialSlot, CredentialSource, ServerIdentity, fetch_from};
use crate::external::json_api::{bearer, post_json};
use crate::external::oauth::{self, AccessToken, ClientCredentials, GOOGLE_SCOPE};
use crate::external::rest::{encode, required};
use crate::external::{Connector, ExternalError, TlsTrust};
use coffer_types::{Secret, Timestamp, Ttl};

/// Maximum number of cached AWS sessions of a mount: one for each region.
const SESSIONS_MAX: usize = 32;

/// Identities that the core provides to one mount. Errors are for operators.
#[allow(clippy::missing_errors_doc, reason = "the same for all methods")]
pub trait IdentityProvider: Send + Sync {
    /// Returns the identity of this pod or machine, if the mount's namespace may use it.
    fn server_identity(&self) -> Result<Arc<dyn ServerIdentity>, String>;
    /// Signs an identity token of the mount.
    fn identity_token(&self, audience: &str, ttl: Ttl) -> Result<Secret<String>, String>;
}

/// Handle of a mount's identities. The default has none.
#[derive(Clone, Default)]
pub struct MountIdentity(pub Option<Arc<dyn IdentityProvider>>);

impl fmt::Debug for MountIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MountIdentity")
    }
}

/// Application of Microsoft Entra that a mount logs in as.
pub struct AzureLogin<'l> {
    /// URL of Microsoft Entra.
    pub login_url: &'l str,
    /// Host of Microsoft Entra in the configured cloud. The server's own secret is never sent to `login_url`.
    pub default_host: &'l str,
    /// Id of the tenant.
    pub tenant_id: &'l str,
    /// May be empty for the server's identity.
    pub client_id: &'l str,
    /// Empty without a stored secret.
    pub client_secret: &'l str,
}

/// Requests the cloud credentials of one mount.
pub struct CloudLogin {
    identity: MountIdentity,
    connector: Arc<dyn Connector>,
    accessor: String,
    aws_sessions: Cache<String, Arc<CredentialSlot<AwsCredentials>>>,
}

#[allow(clippy::missing_errors_doc, reason = "the same for all methods: the mount has no identity, or the cloud issues no credentials")]
impl CloudLogin {
    /// Opens no connection.
    pub fn new(mount: &crate::Mount) -> Self {
        let (identity, connector) = (mount.identity.clone(), mount.connector.clone());
        Self { identity, connector, accessor: mount.accessor.clone(), aws_sessions: Cache::new(SESSIONS_MAX) }
    }

    /// Checks that a mount without a key has an identity. `hint` tells how to store a key.
    pub fn check(&self, federation: &Federation, hint: &str) -> Result<(), EngineError> {
        match self.server() {
            Err(error) if !federation.is_enabled() => Err(federation.login_error(hint, error)),
            _ => Ok(()),
        }
    }

    fn provider(&self) -> Result<&dyn IdentityProvider, ExternalError> {
        self.identity.0.as_deref().ok_or_else(|| ExternalError::new("credentials are not configured"))
    }

    fn server(&self) -> Result<Arc<dyn ServerIdentity>, ExternalError> {
        self.provider()?.server_identity().map_err(ExternalError)
    }

    fn identity_token(&self, federation: &Federation) -> Result<Secret<String>, ExternalError> {
        self.provider()?.identity_token(&federation.audience, federation.ttl()).map_err(ExternalError)
    }

    async fn access_token(
        &self,
        source: impl CredentialSource<Credentials = Secret<String>>,
        now: Timestamp,
    ) -> Result<AccessToken, ExternalError> {
        let (token, expiration) = fetch_from(&source, &self.connector, now).await?;
        Ok(AccessToken { token, ttl: Ttl(expiration.secs().saturating_sub(now.secs())) })
    }

    /// Returns temporary credentials for AWS, which are cached until shortly before they expire.
    pub async fn aws(&self, federation: &Federation, sts: AwsService, now: Timestamp) -> Result<AwsCredentials, ExternalError> {
        let key = json!([federation, sts.url, sts.region]).to_string();
        let slot = self.aws_sessions.get_or_insert_with(&key, || Ok::<_, ExternalError>(Arc::default()))?;
        let fetch = async {
            if federation.is_enabled() {
                let role = AwsRole { arn: federation.principal.clone(), session_name: format!("vault-{}", self.accessor), sts };
                role.assume_with_token(self.connector.as_ref(), &self.identity_token(federation)?, now).await
            } else {
                fetch_from(&self.server()?.aws(&sts.region).map_err(ExternalError)?, &self.connector, now).await
            }
        };
        slot.get(now, Box::pin(fetch)).await
    }

    /// Requests an access token for the service of Azure with the URL `resource`.
    pub async fn azure(
        &self,
        federation: &Federation,
        login: AzureLogin<'_>,
        resource: &str,
        now: Timestamp,
    ) -> Result<AccessToken, ExternalError> {
        let AzureLogin { login_url, default_host, tenant_id, client_id, client_secret } = login;
        let (token_url, scope) = (&format!("{login_url}/{tenant_id}/oauth2/v2.0/token"), &format!("{resource}/.default"));
        if !client_secret.is_empty() {
            let client_secret = &Secret::new(client_secret.to_owned());
            return ClientCredentials { token_url, client_id, client_secret, scope }.access_token(self.connector.as_ref()).await;
        }
        if federation.is_enabled() {
            return oauth::token_for_assertion(self.connector.as_ref(), token_url, client_id, &self.identity_token(federation)?, scope)
                .await;
        }
        let source = self.server()?.azure(default_host, tenant_id, client_id).map_err(ExternalError)?;
        self.access_token(AzureIdentity { source, resource: resource.to_owned() }, now).await
    }

    /// Requests an access token for Google Cloud. A federation exchanges its token (RFC 8693), then impersonates the service account.
    pub async fn google(&self, federation: &Federation, now: Timestamp) -> Result<AccessToken, ExternalError> {
        if !federation.is_enabled() {
            return self.access_token(self.server()?.google().map_err(ExternalError)?, now).await;
        }
        let (connector, subject_token) = (self.connector.as_ref(), self.identity_token(federation)?);
        let form = [
            ("grant_type", "urn:ietf:params:oauth:grant-type:token-exchange"),
            ("audience", federation.audience.trim_start_matches("https:")),
            ("scope", GOOGLE_SCOPE),
            ("requested_token_type", "urn:ietf:params:oauth:token-type:access_token"),
            ("subject_token_type", "urn:ietf:params:oauth:token-type:jwt"),
            ("subject_token", subject_token.expose()),
        ];
        let federated = oauth::token(connector, "https://sts.googleapis.com/v1/token", &form).await?;
        let account = encode(&federation.principal);
        let url = format!("https://iamcredentials.googleapis.com/v1/projects/-/serviceAccounts/{account}:generateAccessToken");
        let response =
            post_json(connector, url, vec![bearer(&federated.token)?], &json!({ "scope": [GOOGLE_SCOPE] }), &TlsTrust::default()).await?;
        let token = Secret::new(required(&response, "accessToken").map_err(ExternalError::new)?.to_owned());
        let expiration = response["expireTime"].as_str().and_then(Timestamp::parse_rfc3339).unwrap_or(now);
        Ok(AccessToken { token, ttl: Ttl(expiration.secs().saturating_sub(now.secs())) })
    }
}
