//! Requests to Google Cloud as Coffer's service account, and keys of service accounts.

use http::{HeaderName, HeaderValue, Method};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Gcp;
use coffer_sdk::external::oauth::{AccessToken, GOOGLE_SCOPE, ServiceAccount};
use coffer_sdk::external::rest::{self, RestError, encode, required, retry};
use coffer_sdk::external::{Connector, ExternalError, TlsTrust};
use coffer_sdk::mount_identity::Federation;
use coffer_sdk::{EngineError, base64};
use coffer_types::{Timestamp, Ttl};

pub(super) const NO_KEY: &str = "there are no credentials: write them to config";
/// How long after its creation Google may still report a key as missing.
pub(super) const REPLICATION_DELAY: Ttl = Ttl(60);
/// Format of a key file in JSON.
pub(super) const JSON_KEY: &str = "TYPE_GOOGLE_CREDENTIALS_FILE";

/// Key of a service account that Coffer signs with.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct SigningKey {
    /// Resource name: `projects/PROJECT/serviceAccounts/EMAIL/keys/ID`.
    pub(super) name: String,
    pub(super) file: ServiceAccount,
    /// Zero if Coffer has not created the key.
    pub(super) created_ms: u64,
}

impl SigningKey {
    /// Parses a key file in base64, as Google returns it.
    pub(super) fn decode(name: &str, encoded: &str, created: Timestamp) -> Result<Self, &'static str> {
        let text = base64::decode(encoded).ok().and_then(|bytes| String::from_utf8(bytes).ok()).unwrap_or_default();
        Ok(Self { name: name.to_owned(), file: ServiceAccount::parse(&text)?, created_ms: created.0 })
    }

    /// Requests an access token. Retries while the key may be too new.
    pub(super) async fn token(&self, connector: &dyn Connector, now: Timestamp, scope: &str) -> Result<AccessToken, RestError> {
        let is_new = now < Timestamp(self.created_ms).plus(REPLICATION_DELAY);
        let request = || async { Ok(self.file.scoped_token(connector, now, scope).await?) };
        retry(|error| is_new && error.text.contains("invalid_grant"), request).await
    }
}

/// Returns the resource name of a service account. `project` may be `-` for any.
pub(super) fn account_name(project: &str, email: &str) -> String {
    format!("projects/{project}/serviceAccounts/{email}")
}

/// Encodes a resource name as the path of a URL.
pub(super) fn path_of(name: &str) -> String {
    name.split('/').map(encode).collect::<Vec<_>>().join("/")
}

/// Client for one request or task. Retries each call while Google is overloaded.
pub(super) struct Client<'c> {
    engine: &'c Gcp,
    pub(super) key: Option<SigningKey>,
    federation: Federation,
    pub(super) now: Timestamp,
}

impl<'c> Client<'c> {
    pub(super) fn new(engine: &'c Gcp, (key, federation): (Option<SigningKey>, Federation), now: Timestamp) -> Self {
        Self { engine, key, federation, now }
    }

    /// Calls `https://SERVICE.googleapis.com/PATH`, with a further header if there is one.
    pub(super) async fn call(
        &self,
        method: Method,
        (service, path): (&str, &str),
        header: Option<(HeaderName, HeaderValue)>,
        body: &Value,
    ) -> Result<Value, RestError> {
        let connector = self.engine.connector.as_ref();
        let (url, trust) = (format!("https://{service}.googleapis.com/{path}"), TlsTrust::default());
        let send = |authorization| {
            let headers = header.clone().into_iter().chain([authorization]).collect();
            rest::send(connector, (method.clone(), &url), headers, body, &trust)
        };
        Box::pin(self.engine.tokens.call(&[&self.cache_key()], self.now, self.fetch_token(), send)).await
    }

    fn cache_key(&self) -> String {
        json!([self.key, self.federation]).to_string()
    }

    async fn fetch_token(&self) -> Result<AccessToken, RestError> {
        match &self.key {
            Some(key) => key.token(self.engine.connector.as_ref(), self.now, GOOGLE_SCOPE).await,
            None => Ok(self.engine.login.google(&self.federation, self.now).await?),
        }
    }

    /// Logs in if the mount has no key: see [`Federation::login_error`].
    pub(super) async fn check_identity(&self) -> Result<(), EngineError> {
        if self.key.is_none() {
            let token = self.engine.tokens.authorization(&[&self.cache_key()], self.now, self.fetch_token()).await;
            token.map_err(|error| self.federation.login_error(NO_KEY, error))?;
        }
        Ok(())
    }

    /// Calls IAM for the resource `name`.
    pub(super) async fn iam(&self, method: Method, name: &str, body: &Value) -> Result<Value, RestError> {
        self.call(method, ("iam", &format!("v1/{}", path_of(name))), None, body).await
    }

    /// Reads a service account by email address or unique id, and returns its project and email address.
    pub(super) async fn find_account(&self, id: &str) -> Result<(String, String), RestError> {
        let account = self.call(Method::GET, ("iam", &format!("v1/{}", account_name("-", &encode(id)))), None, &Value::Null).await?;
        Ok((required(&account, "projectId")?.to_owned(), required(&account, "email")?.to_owned()))
    }

    /// Creates a key of the service account with the resource name `account`, which may be too new for the replica that is called.
    pub(super) async fn create_key(&self, account: &str, options: &Value) -> Result<Value, RestError> {
        let keys = format!("{account}/keys");
        retry(|error| error.is_conflict() || error.is(404), || self.iam(Method::POST, &keys, options)).await
    }

    pub(super) async fn create_signing_key(&self, account: &str) -> Result<SigningKey, RestError> {
        let created = self.create_key(account, &json!({ "privateKeyType": JSON_KEY })).await?;
        let key = SigningKey::decode(required(&created, "name")?, required(&created, "privateKeyData")?, self.now);
        key.map_err(|reason| ExternalError(format!("Google returned an invalid key: {reason}")).into())
    }

    /// Deletes a key or a service account, and reports whether it existed.
    pub(super) async fn delete(&self, name: &str) -> Result<bool, RestError> {
        Ok(rest::found(self.iam(Method::DELETE, name, &Value::Null).await)?.is_some())
    }
}
