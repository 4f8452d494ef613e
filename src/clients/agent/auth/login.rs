//! One login: with a restored token, or with the credentials of the auth method.

use serde_json::Value;

use super::cloud::{CloudAccess, CloudLogin};
use super::credentials::{Credentials, LoginPayload};
use super::{Session, ask, ttl_of};
use crate::config::{Login, Method};
use crate::lifetime::Lifetime;
use crate::{blocking, describe};
use coffer_cli::{ApiCall, CallError, Client, Connection};
use coffer_types::Secret;

/// Fraction of the lifetime after which a token that cannot be renewed is replaced.
const THRESHOLD: f64 = 0.9;

/// Returns the connection for a login, with the certificate and wrapping of its stanza.
fn connection_of(login: &Login, mut connection: Connection) -> Connection {
    // The task has its own back-off.
    connection.retries = 0;
    connection.wrap_ttl = login.wrap_ttl.map(|ttl| format!("{}s", ttl.0));
    if let Method::Cert { ca_cert, client_cert, client_key, .. } = &login.method {
        if let Some(cert) = client_cert {
            connection.client_cert = Some((cert.clone(), client_key.clone().unwrap_or_else(|| cert.clone())));
        }
        connection.ca_cert = ca_cert.clone().or(connection.ca_cert);
    }
    connection
}

/// A token with its client.
pub struct AuthenticatedSession {
    pub session: Session,
    pub lifetime: Lifetime,
    pub client: Client,
    /// Whether the token is local, because the site could not store a portable one.
    pub is_fallback: bool,
}

/// Mount and connection of a login.
pub struct LoginTarget {
    credentials: Credentials,
    cloud: CloudLogin,
    login_path: String,
    connection: Connection,
    /// Token of the previous agent, until the server has accepted or refused it.
    restored: Option<Secret<String>>,
}

impl LoginTarget {
    pub fn new(login: &Login, connection: Connection, cloud: CloudAccess, restored: Option<Secret<String>>) -> Self {
        Self {
            credentials: Credentials::new(login.method.clone()),
            cloud: CloudLogin::new(cloud),
            login_path: match &login.method {
                Method::Ldap { username, .. } => format!("{}/login/{username}", login.mount_path),
                _ => format!("{}/login", login.mount_path),
            },
            connection: connection_of(login, connection),
            restored,
        }
    }

    pub async fn log_in(&mut self) -> Result<AuthenticatedSession, String> {
        // A new client each time: its certificate file may have changed.
        let connection = self.connection.clone();
        let client = blocking(move || Client::at(connection)).await.map_err(|failure| failure.text)?;
        if let Some(token) = self.restored.take() {
            match look_up(client.clone(), token.clone()).await {
                Err(error) if matches!(error.status(), Some(400..=404)) => tracing::info!("the restored token is no longer valid"),
                Err(error) => {
                    self.restored = Some(token);
                    return Err(describe(&error));
                }
                Ok(session) => return Ok(session),
            }
        }
        let body = match self.read_credentials(client.clone()).await? {
            LoginPayload::Body(body) => body,
            LoginPayload::Cloud(method) => self.cloud.body(&method, &self.connection.address).await?,
            LoginPayload::Token(token) => return look_up(client, token).await.map_err(|error| describe(&error)),
        };
        let call = ApiCall::put(&self.login_path, body);
        let response = ask(&client, call).await.map_err(|error| describe(&error))?.unwrap_or_default();
        if let Some(wrapped) = response.get("wrap_info").filter(|wrapped| wrapped.is_object()) {
            let token = text_of(wrapped, "token").ok_or("the response contains no wrapping token")?;
            let session = Session { token, wrapped: Some(wrapped.clone()) };
            return Ok(AuthenticatedSession { session, lifetime: Lifetime::new(0, false, THRESHOLD), client, is_fallback: false });
        }
        let auth = response.get("auth").filter(|auth| auth.is_object()).ok_or("the response contains no token")?;
        let token = text_of(auth, "client_token")
            .filter(|token| !token.expose().is_empty())
            .ok_or("the response contains no token: MFA may be required")?;
        let (secs, is_renewable) = ttl_of(Some(auth), "lease_duration");
        Ok(AuthenticatedSession {
            session: Session { token, wrapped: None },
            lifetime: Lifetime::new(secs, is_renewable, THRESHOLD),
            client,
            is_fallback: super::site_watch::is_fallback(response.get("warnings")),
        })
    }

    async fn read_credentials(&mut self, client: Client) -> Result<LoginPayload, String> {
        let mut credentials = self.credentials.clone();
        let (payload, credentials) = blocking(move || (credentials.show(&client), credentials)).await;
        self.credentials = credentials;
        payload
    }
}

/// Looks up an existing token.
async fn look_up(client: Client, token: Secret<String>) -> Result<AuthenticatedSession, CallError> {
    let lookup_client = client.clone().with_token(Some(token.clone()));
    let response = ask(&lookup_client, ApiCall::get("auth/token/lookup-self").unwrapped()).await?.unwrap_or_default();
    let (secs, is_renewable) = ttl_of(response.get("data"), "ttl");
    Ok(AuthenticatedSession {
        session: Session { token, wrapped: None },
        lifetime: Lifetime::new(secs, is_renewable, THRESHOLD),
        client,
        is_fallback: false,
    })
}

fn text_of(members: &Value, name: &str) -> Option<Secret<String>> {
    members.get(name)?.as_str().map(|text| Secret::new(text.to_owned()))
}
