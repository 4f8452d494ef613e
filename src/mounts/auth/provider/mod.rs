//! Verifies tokens with configured keys, JSON Web Key Sets, or the keys of an OpenID Connect provider.
//!
//! Not here: validation of claims (`validity`, and each auth method).

pub(super) mod discovery;
mod refresh_cache;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use futures::future::join_all;

use self::discovery::Document;
pub(super) use self::refresh_cache::RefreshCache;
use super::verification_error::VerificationError;
use coffer_crypto::jws::{Claims, JwtError, UnverifiedToken, VerificationKey};
use coffer_sdk::external::{Connector, ExternalError, TlsTrust};
use coffer_types::Timestamp;

/// Verifies signatures of tokens.
pub(super) struct TokenVerifier {
    pub(super) connector: Arc<dyn Connector>,
    source: Source,
}

enum Source {
    Own(Arc<Vec<VerificationKey>>),
    Sets(Vec<KeySet>),
    Published(Box<DiscoveredProvider>),
}

struct KeySet {
    url: String,
    trust: TlsTrust,
    keys: RefreshCache<Vec<VerificationKey>>,
}

/// Provider with OpenID Connect Discovery.
struct DiscoveredProvider {
    url: String,
    /// Whether the issuer must equal the URL, as OpenID Connect requires.
    is_its_name: bool,
    trust: TlsTrust,
    document: RefreshCache<Document>,
    keys: RefreshCache<Vec<VerificationKey>>,
}

fn trust(authorities: &str) -> TlsTrust {
    TlsTrust { authorities: authorities.to_owned(), ..TlsTrust::default() }
}

impl TokenVerifier {
    /// Creates a verifier with configured keys.
    pub(super) fn of_keys(keys: Vec<VerificationKey>, connector: Arc<dyn Connector>) -> Self {
        Self { connector, source: Source::Own(Arc::new(keys)) }
    }

    /// Creates a verifier with key sets: the URL of each, and PEM certificates of the server's authority.
    pub(super) fn of_sets<'s>(sets: impl IntoIterator<Item = (&'s str, &'s str)>, connector: Arc<dyn Connector>) -> Self {
        let set =
            |(url, authorities): (&str, &str)| KeySet { url: url.to_owned(), trust: trust(authorities), keys: RefreshCache::default() };
        Self { connector, source: Source::Sets(sets.into_iter().map(set).collect()) }
    }

    /// Creates a verifier for the provider whose issuer is `url`.
    pub(super) fn called(url: &str, authorities: &str, connector: Arc<dyn Connector>) -> Self {
        Self::published(url, authorities, true, connector)
    }

    /// Creates a verifier for a provider with metadata at `url` and another issuer.
    pub(super) fn at(url: &str, authorities: &str, connector: Arc<dyn Connector>) -> Self {
        Self::published(url, authorities, false, connector)
    }

    fn published(url: &str, authorities: &str, is_its_name: bool, connector: Arc<dyn Connector>) -> Self {
        let (document, keys) = (RefreshCache::default(), RefreshCache::default());
        let published = DiscoveredProvider { url: url.to_owned(), is_its_name, trust: trust(authorities), document, keys };
        Self { connector, source: Source::Published(Box::new(published)) }
    }

    /// Returns the trust settings for the provider's servers.
    pub(super) fn trust(&self) -> TlsTrust {
        match &self.source {
            Source::Published(published) => published.trust.clone(),
            _ => TlsTrust::default(),
        }
    }

    /// Returns the provider's metadata, or `None` without a provider.
    ///
    /// # Errors
    /// If the provider cannot be reached.
    pub(super) async fn document(&self, now: Timestamp) -> Result<Option<Arc<Document>>, ExternalError> {
        match &self.source {
            Source::Published(published) => published.document(self.connector.as_ref(), now).await.map(Some),
            _ => Ok(None),
        }
    }

    /// Checks that all keys can be read.
    ///
    /// # Errors
    /// Returns the first failure.
    pub(super) async fn check(&self, now: Timestamp) -> Result<(), ExternalError> {
        self.all_keys(now, false).await.into_iter().try_for_each(|keys| keys.map(drop))
    }

    /// Returns the keys of all sets, which are fetched concurrently.
    async fn all_keys(&self, now: Timestamp, wants_newer: bool) -> Vec<Result<Arc<Vec<VerificationKey>>, ExternalError>> {
        join_all((0..self.sets()).map(|at| self.keys(at, now, wants_newer))).await
    }

    fn sets(&self) -> usize {
        if let Source::Sets(sets) = &self.source { sets.len() } else { 1 }
    }

    /// Returns the keys of one set.
    async fn keys(&self, at: usize, now: Timestamp, wants_newer: bool) -> Result<Arc<Vec<VerificationKey>>, ExternalError> {
        let connector = self.connector.as_ref();
        match &self.source {
            Source::Own(keys) => Ok(keys.clone()),
            Source::Sets(sets) => match sets.get(at) {
                Some(set) => set.keys.get(now, wants_newer, || discovery::keys(connector, &set.url, &set.trust)).await,
                None => Ok(Arc::default()),
            },
            Source::Published(published) => {
                let document = published.document(connector, now).await?;
                published.keys.get(now, wants_newer, || discovery::keys(connector, &document.jwks_uri, &published.trust)).await
            }
        }
    }

    /// Returns the claims of a token that was signed by one of the keys with one of `algorithms`. If no cached key matches, fetches the keys again.
    ///
    /// # Errors
    /// If no key verifies the token, or a key set that might contain the key cannot be read.
    pub(super) async fn verify(&self, text: &str, algorithms: &[String], now: Timestamp) -> Result<Claims, VerificationError> {
        let mut token = UnverifiedToken::parse(text, algorithms)?;
        let mut refusal = VerificationError::Untrusted(JwtError::new("no key is configured"));
        let tries: &[bool] = if matches!(self.source, Source::Own(_)) { &[false] } else { &[false, true] };
        for wants_newer in tries.iter().copied() {
            for keys in self.all_keys(now, wants_newer).await {
                match keys {
                    Ok(keys) => match token.verified(&keys) {
                        Ok(claims) => return Ok(claims),
                        Err(back) => {
                            if !matches!(refusal, VerificationError::External(_)) {
                                refusal = back.no_matching_key(&keys).into();
                            }
                            token = *back;
                        }
                    },
                    Err(error) => refusal = error.into(),
                }
            }
        }
        Err(refusal)
    }
}

impl DiscoveredProvider {
    async fn document(&self, connector: &dyn Connector, now: Timestamp) -> Result<Arc<Document>, ExternalError> {
        let read = async || {
            let document = discovery::document(connector, &self.url, &self.trust).await?;
            if self.is_its_name {
                document.check_name(&self.url)?;
            }
            Ok(document)
        };
        self.document.get(now, false, read).await
    }
}
