//! Credentials for the APIs of clouds: configured ones, or the identity of this pod or machine.
//!
//! A source never falls back to another one: a pod whose own identity fails must not use that of its node.
//! Not here: which source is selected, and all default addresses (`server::config`).

mod aws;
mod azure;
mod google;
mod local;
pub mod metadata;
mod slot;
#[cfg(test)]
mod tests;

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;

pub use aws::{AwsCredentials, AwsRole, AwsSource, ContainerToken};
pub use azure::{AzureIdentity, AzureSource};
pub use google::GoogleSource;
pub(crate) use slot::CredentialSlot;

use super::{Connector, ExternalError};
use coffer_types::Timestamp;

/// Selects the identity of this pod or machine, as the clouds' SDKs do. Opens no connection. Errors name an invalid environment variable.
#[allow(clippy::missing_errors_doc, reason = "the same for all methods")]
pub trait ServerIdentity: fmt::Debug + Send + Sync {
    /// `region` is that of the Security Token Service.
    fn aws(&self, region: &str) -> Result<AwsSource, String>;
    /// The ids may be empty. `client_id` selects one of several identities.
    fn azure(&self, login_host: &str, tenant_id: &str, client_id: &str) -> Result<AzureSource, String>;
    /// A key file of the environment, or the metadata server.
    fn google(&self) -> Result<GoogleSource, String>;
}

/// Issues credentials.
#[async_trait]
pub trait CredentialSource: fmt::Debug + Send + Sync {
    /// An access key or an access token.
    type Credentials: Clone + Send + Sync;

    /// Describes the source for errors. A default source also names the sources that are not configured.
    fn describe(&self) -> String;

    /// Requests credentials, and returns them with their expiration.
    ///
    /// # Errors
    /// If the source is unreachable, or issues no credentials.
    async fn fetch(&self, connector: &Arc<dyn Connector>, now: Timestamp) -> Result<(Self::Credentials, Timestamp), ExternalError>;
}

/// Requests credentials without a cache.
///
/// # Errors
/// With a text for the operator that names the source.
pub async fn fetch_from<S: CredentialSource>(
    source: &S,
    connector: &Arc<dyn Connector>,
    now: Timestamp,
) -> Result<(S::Credentials, Timestamp), ExternalError> {
    source.fetch(connector, now).await.map_err(|error| ExternalError(format!("no credentials from {}: {error}", source.describe())))
}

/// Caches the credentials of a source until shortly before they expire.
pub struct CredentialCache<S: CredentialSource> {
    source: S,
    slot: CredentialSlot<S::Credentials>,
}

impl<S: CredentialSource> fmt::Debug for CredentialCache<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CredentialCache({})", self.source.describe())
    }
}

impl<S: CredentialSource> CredentialCache<S> {
    /// Creates an empty cache. Opens no connection.
    pub fn new(source: S) -> Self {
        Self { source, slot: CredentialSlot::default() }
    }

    /// Returns the source.
    pub fn source(&self) -> &S {
        &self.source
    }

    /// Returns cached or new credentials.
    ///
    /// # Errors
    /// With a text for the operator that names the source.
    pub async fn get(&self, connector: &Arc<dyn Connector>, now: Timestamp) -> Result<S::Credentials, ExternalError> {
        self.slot.get(now, fetch_from(&self.source, connector, now)).await
    }

    /// Clears the cache after the service has rejected the credentials: they may be revoked, or lack a permission that new ones have.
    pub fn invalidate(&self) {
        self.slot.clear();
    }
}
