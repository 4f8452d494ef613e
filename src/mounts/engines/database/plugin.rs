//! Interface to a database product. A new product needs a folder and an entry in [`ALL`].

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::connection::ConnectionConfig;
use super::{cassandra, elasticsearch, mongodb, mssql, mysql, postgres, redis};
use coffer_sdk::database_plugin::UserRequest;
use coffer_sdk::external::{Connector, RetryAfter};
use coffer_sdk::{EngineError, FieldData, FieldError, Host};
use coffer_types::{Secret, Timestamp};

/// Time limit of one operation, including the wait for a free connection.
const OPERATION_TIMEOUT: Duration = Duration::from_secs(15);
const TLS_REQUIRED: &str = " (Coffer requires TLS 1.3, or TLS 1.2 with ECDHE and AES-GCM or ChaCha20-Poly1305)";

/// A database product.
pub(super) struct Product {
    /// Value of `plugin_name`.
    pub(super) name: &'static str,
    /// Default of `username_template`.
    pub(super) username_template: &'static str,
    /// Longest name of a user, in characters.
    pub(super) username_max: usize,
    /// Default of `creation_statements`. `None`: a role must have them.
    pub(super) usual_creation: Option<&'static str>,
    /// Reads the settings of a connection, without connecting.
    pub(super) open: fn(&ConnectionConfig, Arc<dyn Connector>, Host) -> Result<Arc<dyn Plugin>, DatabaseError>,
}

static ALL: &[&[Product]] = &[
    &postgres::PRODUCTS,
    &mysql::PRODUCTS,
    &redis::PRODUCTS,
    &mongodb::PRODUCTS,
    &mssql::PRODUCTS,
    &cassandra::PRODUCTS,
    &elasticsearch::PRODUCTS,
];

/// Names of all products.
pub(super) fn names() -> Vec<&'static str> {
    ALL.iter().copied().flatten().map(|product| product.name).collect()
}

/// Finds a product by `plugin_name`.
pub(super) fn find(name: &str) -> Result<&'static Product, DatabaseError> {
    let result = ALL.iter().copied().flatten().find(|product| product.name == name);
    result.ok_or_else(|| {
        DatabaseError::Settings(format!(
            "there is no plugin {name:?}; plugin_name must be a registered plugin, or one of: {}",
            names().join(", ")
        ))
    })
}

/// A user to create. It has all settings, so later changes of the role don't matter.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct NewUser {
    pub(super) username: String,
    pub(super) password: String,
    /// Expiration in milliseconds since the epoch.
    pub(super) until_ms: u64,
    pub(super) creation: Vec<String>,
    pub(super) rollback: Vec<String>,
    /// Whether the role has no `revocation_statements`, so that the plugin must be able to remove the user.
    #[serde(default)]
    pub(super) needs_default_revocation: bool,
}

/// A configured database. All operations are idempotent and have a time limit.
#[async_trait]
pub(super) trait Plugin: Send + Sync + 'static {
    /// Checks that Coffer can log in.
    async fn verify(&self) -> Result<(), DatabaseError>;
    /// Returns whether a user exists.
    async fn has_user(&self, username: &str) -> Result<bool, DatabaseError>;
    /// Creates a user with all rights. A failure leaves no user behind.
    async fn create_user(&self, user: &NewUser) -> Result<(), DatabaseError>;
    /// Changes the password of a user.
    async fn set_password(&self, username: &str, password: &str, statements: &[String]) -> Result<(), DatabaseError>;
    /// Changes the expiration of a user.
    async fn set_expiration(&self, username: &str, until: Timestamp, statements: &[String]) -> Result<(), DatabaseError>;
    /// Removes a user. A missing user is no error.
    async fn delete_user(&self, username: &str, statements: &[String]) -> Result<(), DatabaseError>;

    /// Creates a user whose name an external plugin chooses, and returns the name. Not idempotent.
    async fn create_unnamed_user(&self, _user: &UserRequest) -> Result<String, DatabaseError> {
        Err(DatabaseError::changed_plugin())
    }

    /// Returns the database of the user that these statements create, if the product needs it to remove the user.
    fn user_database(&self, _creation: &[String]) -> Result<Option<String>, DatabaseError> {
        Ok(None)
    }

    /// Removes the user of a lease. `database` is the result of [`Plugin::user_database`], if the lease stores it.
    async fn revoke(&self, username: &str, _database: Option<&str>, statements: &[String]) -> Result<(), DatabaseError> {
        match self.delete_user(username, statements).await {
            // Revocation may run again, and an operator's statements may fail if the user is already gone.
            Err(DatabaseError::Refused(_)) if self.has_user(username).await == Ok(false) => Ok(()),
            deleted => deleted,
        }
    }
}

/// Error of a database operation. No text contains a password.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum DatabaseError {
    /// The settings of the connection or role are invalid.
    #[error("{0}")]
    Settings(String),
    /// The database cannot be reached.
    #[error("{0}{advice}", advice = tls_advice(.0))]
    Unreachable(String),
    /// The database returned an error.
    #[error("{0}")]
    Refused(String),
    /// The external plugin is not running.
    #[error("{0}")]
    PluginDown(String),
}

impl RetryAfter for DatabaseError {}

/// Names the required cipher suites after an alert that servers send if they have none of them.
fn tls_advice(text: &str) -> &'static str {
    let is_alert = ["HandshakeFailure", "InsufficientSecurity", "ProtocolVersion"].iter().any(|alert| text.contains(alert));
    if is_alert && !text.contains(TLS_REQUIRED) { TLS_REQUIRED } else { "" }
}

impl From<FieldError> for DatabaseError {
    fn from(error: FieldError) -> Self {
        Self::Settings(error.to_string())
    }
}

/// Creates the error of a connection that has failed.
pub(super) fn broken(error: impl Display) -> DatabaseError {
    DatabaseError::Unreachable(error.to_string())
}

/// Reads a client certificate and its key: one PEM text with both, or two.
pub(super) fn client_certificate(details: &FieldData) -> Result<Option<(String, Secret<String>)>, DatabaseError> {
    let text = |field: &str| details.text(field).map(Option::unwrap_or_default);
    let (certificate, key) = match text("tls_certificate_key")? {
        both if both.is_empty() => (text("tls_certificate")?, text("private_key")?),
        both => (both.clone(), both),
    };
    if certificate.is_empty() != key.is_empty() {
        let text = "tls_certificate and private_key belong together: set both or none";
        return Err(DatabaseError::Settings(text.to_owned()));
    }
    Ok((!key.is_empty()).then(|| (certificate, Secret::new(key))))
}

/// Cancels an operation at [`OPERATION_TIMEOUT`].
pub(super) async fn with_timeout<T>(work: impl Future<Output = Result<T, DatabaseError>>) -> Result<T, DatabaseError> {
    let late = || DatabaseError::Unreachable(format!("no response within {} seconds", OPERATION_TIMEOUT.as_secs()));
    timeout(OPERATION_TIMEOUT, work).await.unwrap_or_else(|_| Err(late()))
}

impl DatabaseError {
    pub(super) fn changed_plugin() -> Self {
        Self::Settings("plugin_name has changed during the request, try again".to_owned())
    }

    /// Removes a secret value from the text: servers may quote statements.
    pub(super) fn redact(self, secret: &str) -> Self {
        match self {
            Self::Refused(text) if !secret.is_empty() => Self::Refused(text.replace(secret, "***")),
            other => other,
        }
    }

    /// Converts to the error of a request that uses the connection `name`.
    pub(super) fn of(self, name: &str) -> EngineError {
        match self {
            Self::Settings(text) => EngineError::Invalid(format!("database {name:?}: {text}")),
            Self::Unreachable(_) => EngineError::Unavailable(format!("database {name:?} cannot be reached: {self}")),
            Self::PluginDown(text) => EngineError::PluginDown(format!("database {name:?}: {text}")),
            Self::Refused(text) => EngineError::AsFailure(format!("database {name:?} refused: {text}")),
        }
    }
}
