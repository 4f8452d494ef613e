//! Unsealers: operators with key shares, or an external system that decrypts a key for each node.
//!
//! The external system never receives the root key. It encrypts the cluster's *auto-unseal key*, which decrypts the root key like the unseal
//! key does. Not here: the stored rows (`auto`), the configuration (`server`).

mod aws_kms;
mod azure_key_vault;
mod gcp_ckms;
mod group;
mod oci_kms;
mod static_key;
mod transit;

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};

pub use aws_kms::AwsKms;
pub use azure_key_vault::AzureKeyVault;
use coffer_types::{Secret, Timestamp};
pub use gcp_ckms::GcpCkms;
pub use group::{GroupMember, SealGroup};
pub use oci_kms::OciKms;
pub use static_key::{NamedKey, StaticKey};
pub use transit::Transit;

/// Key that an [`Unsealer`] has encrypted. Not secret.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct WrappedKey {
    /// Id of the unsealer's key.
    pub key_id: String,
    /// Ciphertext in the unsealer's format.
    pub ciphertext: String,
}

/// Encrypts and decrypts the auto-unseal key.
#[async_trait]
pub trait Unsealer: Send + Sync + 'static {
    /// Returns the type, as in `seal "transit"`.
    fn kind(&self) -> &'static str;

    /// Returns a name that distinguishes unsealers of one type, in the log and in stored rows. Not secret.
    fn name(&self) -> String;

    /// Reports whether nodes unseal themselves.
    fn is_auto(&self) -> bool {
        true
    }

    /// Reports whether this unsealer decrypts the keys of a cluster that stored this type and name. The name only matters if two have the
    /// same type, because an address may change.
    fn opens(&self, kind: &str, _name: &str) -> bool {
        kind == self.kind()
    }

    /// Encrypts the auto-unseal key for its row. `None` if the unsealer uses shares.
    ///
    /// # Errors
    /// With a text for the operator.
    async fn encrypt(&self, key: &Secret<Vec<u8>>) -> Result<Option<WrappedKey>, String>;

    /// Decrypts the result of [`Self::encrypt`]. `None` if the unsealer uses shares.
    ///
    /// # Errors
    /// With a text for the operator.
    async fn decrypt(&self, wrapped: &WrappedKey) -> Result<Option<Secret<Vec<u8>>>, String>;

    /// Decrypts with the configured key only, while [`Self::decrypt`] uses the key that `wrapped` names. For uploaded files: their author
    /// must not choose a key of another account.
    ///
    /// # Errors
    /// As [`Self::decrypt`].
    async fn decrypt_upload(&self, wrapped: &WrappedKey) -> Result<Option<Secret<Vec<u8>>>, String> {
        self.decrypt(wrapped).await
    }

    /// Decrypts with all seals of a group, while [`Self::decrypt`] stops after the first success.
    ///
    /// # Errors
    /// If one of them fails.
    async fn check(&self, wrapped: &WrappedKey) -> Result<Option<Secret<Vec<u8>>>, String> {
        self.decrypt(wrapped).await
    }

    /// Returns the name of each configured seal, and since when its calls fail.
    fn health(&self) -> Vec<(String, Option<Timestamp>)> {
        vec![(self.name(), None)]
    }
}

/// Shamir's secret sharing: operators provide key shares.
#[derive(Clone, Copy, Debug)]
pub struct Shamir;

/// Type of the seal with key shares.
pub(super) const SHAMIR: &str = "shamir";

#[async_trait]
impl Unsealer for Shamir {
    fn kind(&self) -> &'static str {
        SHAMIR
    }
    fn name(&self) -> String {
        SHAMIR.to_owned()
    }
    fn is_auto(&self) -> bool {
        false
    }
    async fn encrypt(&self, _: &Secret<Vec<u8>>) -> Result<Option<WrappedKey>, String> {
        Ok(None)
    }
    async fn decrypt(&self, _: &WrappedKey) -> Result<Option<Secret<Vec<u8>>>, String> {
        Ok(None)
    }
}

/// The configured unsealers.
#[derive(Clone)]
pub struct UnsealerSet {
    /// The unsealer that the cluster should have.
    pub current: Arc<dyn Unsealer>,
    /// Unsealer with `disabled = "true"`, from which the cluster migrates.
    pub former: Option<Arc<dyn Unsealer>>,
}

impl Default for UnsealerSet {
    fn default() -> Self {
        Self { current: Arc::new(Shamir), former: None }
    }
}

impl fmt::Debug for UnsealerSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Seals({}, before {:?})", self.current.name(), self.former.as_ref().map(|former| former.name()))
    }
}

impl UnsealerSet {
    /// Returns the unsealer for a cluster that stored this type and name.
    pub(super) fn keeper(&self, kind: &str, name: &str) -> Option<&Arc<dyn Unsealer>> {
        let of_kind =
            || [Some(&self.current), self.former.as_ref()].into_iter().flatten().filter(move |unsealer| unsealer.opens(kind, name));
        of_kind().find(|unsealer| unsealer.name() == name).or_else(|| of_kind().next())
    }

    /// Reports whether this type and name are those of the current unsealer.
    pub(super) fn is_current(&self, kind: &str, name: &str) -> bool {
        self.keeper(kind, name).is_some_and(|keeper| Arc::ptr_eq(keeper, &self.current))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct NamedUnsealer(&'static str, &'static str);

    #[async_trait]
    impl Unsealer for NamedUnsealer {
        fn kind(&self) -> &'static str {
            self.0
        }
        fn name(&self) -> String {
            self.1.to_owned()
        }
        async fn encrypt(&self, _: &Secret<Vec<u8>>) -> Result<Option<WrappedKey>, String> {
            Err("never asked".to_owned())
        }
        async fn decrypt(&self, _: &WrappedKey) -> Result<Option<Secret<Vec<u8>>>, String> {
            Err("never asked".to_owned())
        }
    }

    #[test]
    fn the_stored_seal_is_found_among_the_configured_ones() {
        let shamir = || Arc::new(Shamir) as Arc<dyn Unsealer>;
        let named = |kind, name| Arc::new(NamedUnsealer(kind, name)) as Arc<dyn Unsealer>;
        // Current, former; stored; who unseals, and whether that is the current one.
        for (current, former, (kind, name), found, is_current) in [
            (shamir(), None, (SHAMIR, SHAMIR), Some(SHAMIR), true),
            (named("transit", "a"), None, ("transit", "a"), Some("a"), true),
            (named("transit", "a"), None, ("transit", "moved"), Some("a"), true),
            (named("transit", "a"), None, (SHAMIR, SHAMIR), None, false),
            (shamir(), None, ("transit", "a"), None, false),
            (shamir(), Some(named("transit", "a")), ("transit", "a"), Some("a"), false),
            (named("static", "s"), Some(named("transit", "a")), ("transit", "moved"), Some("a"), false),
            (named("transit", "b"), Some(named("transit", "a")), ("transit", "a"), Some("a"), false),
            (named("transit", "b"), Some(named("transit", "a")), ("transit", "b"), Some("b"), true),
        ] {
            let seals = UnsealerSet { current, former };
            let keeper = seals.keeper(kind, name).map(|keeper| keeper.name());
            assert_eq!((keeper.as_deref(), seals.is_current(kind, name)), (found, is_current), "{seals:?}, stored {kind} {name}");
        }
    }
}
