//! Key cache: loaded keys of a mount.
//!
//! Entries cannot be stale: a key is used only if its row has the revision that it was loaded from.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::RwLock;
use quick_cache::sync::Cache;

use super::cipher::Cipher;
use super::ecdsa::EcdsaKey;
use super::ed25519::Ed25519Key;
use super::key_type::KeyType;
use super::material::Material;
use super::rsa::RsaKey;
use super::settings;
use super::transit_key::{self, TransitKey};
use coffer_sdk::{EngineError, Storage};
use coffer_types::Revision;

/// Maximum number of cached keys per mount. `cache-config` can lower it.
pub(super) const KEYS_MAX: usize = 4096;
/// Maximum number of cached versions per key.
const VERSIONS_MAX: usize = 64;

/// The cached keys of one mount.
pub(super) struct OpenKeys {
    kept: Cache<Box<str>, Arc<OpenKey>>,
    /// The current maximum number of keys.
    size: AtomicUsize,
}

/// A cached key, with the versions that were used.
pub(super) struct OpenKey {
    name: Box<str>,
    /// Revision of the row; `None` if the current transaction has written it.
    revision: Option<Revision>,
    pub(super) ring: TransitKey,
    versions: RwLock<BTreeMap<u32, Arc<OpenVersion>>>,
}

/// A loaded version of a key.
pub(super) struct OpenVersion {
    pub(super) material: Material,
    pub(super) key: VersionCipher,
    /// Other keys of the same version, for decryption only.
    pub(super) siblings: Vec<Self>,
    /// See [`transit_key::Version::has_context_nonces`].
    pub(super) has_context_nonces: bool,
}

/// The loaded key of a version, for operations other than HMACs.
pub(super) enum VersionCipher {
    Cipher(Cipher),
    Rsa(Box<RsaKey>),
    Ecdsa(Box<EcdsaKey>),
    Ed25519(Ed25519Key),
    Nothing,
}

impl OpenKeys {
    pub(super) fn new() -> Self {
        Self { kept: Cache::new(KEYS_MAX), size: AtomicUsize::new(KEYS_MAX) }
    }

    /// Returns the key `name`; `None` if there is none.
    pub(super) fn open(&self, storage: &mut Storage<'_>, name: &str) -> Result<Option<Arc<OpenKey>>, EngineError> {
        let revision = storage.revision(&transit_key::row(name))?;
        if let Some(kept) = self.kept.get(name).filter(|kept| kept.revision == revision && revision.is_some()) {
            return Ok(Some(kept));
        }
        let Some(ring) = transit_key::load(storage, name)? else { return Ok(None) };
        let opened = Arc::new(OpenKey { name: name.into(), revision, ring, versions: RwLock::default() });
        if revision.is_some() {
            let size = settings::keys_kept(storage)?;
            if self.size.swap(size, Ordering::Relaxed) != size {
                self.kept.set_capacity(size as u64);
            }
            self.kept.insert(name.into(), opened.clone());
        }
        Ok(Some(opened))
    }

    /// Invalidates a cached key.
    pub(super) fn forget(&self, name: &str) {
        self.kept.remove(name);
    }
}

impl OpenKey {
    /// Loads an existing version.
    pub(super) fn version(&self, storage: &mut Storage<'_>, number: u32) -> Result<Arc<OpenVersion>, EngineError> {
        let kept = self.versions.read().get(&number).cloned();
        if let Some(kept) = kept {
            return Ok(kept);
        }
        let stored = transit_key::version(storage, &self.name, number)?;
        let has_context_nonces = stored.has_context_nonces;
        let open = |material, siblings| {
            VersionCipher::open(self.ring.key_type, &material).map(|key| OpenVersion { material, key, siblings, has_context_nonces })
        };
        let siblings = stored.siblings.into_iter().map(|material| open(material, Vec::new())).collect::<Result<_, _>>()?;
        let opened = Arc::new(open(stored.material, siblings)?);
        let mut versions = self.versions.write();
        if versions.len() >= VERSIONS_MAX {
            versions.clear();
        }
        versions.insert(number, opened.clone());
        Ok(opened)
    }
}

impl VersionCipher {
    pub(super) fn open(key_type: KeyType, material: &Material) -> Result<Self, EngineError> {
        let Material { private, public, .. } = material;
        Ok(match key_type {
            KeyType::Hmac => Self::Nothing,
            KeyType::Managed => super::managed::public_type(public).map_or(Ok(Self::Nothing), |key_type| Self::open(key_type, material))?,
            KeyType::Ed25519 => Self::Ed25519(Ed25519Key::open(private, public)?),
            KeyType::P256 | KeyType::P384 | KeyType::P521 => Self::Ecdsa(Box::new(EcdsaKey::open(key_type, private, public)?)),
            KeyType::Rsa2048 | KeyType::Rsa3072 | KeyType::Rsa4096 => Self::Rsa(Box::new(RsaKey::open(private, public)?)),
            KeyType::Aes128 | KeyType::Aes256 | KeyType::ChaCha20 | KeyType::XChaCha20 => {
                Self::Cipher(Cipher::new(key_type, private.expose())?)
            }
        })
    }
}
