//! Stored keys: one row with the settings of a key, and one for each version.
//!
//! Every write of a version also writes the row of its key, so the revision of that row covers the versions. Rows whose names begin with a
//! time schedule automatic rotations without a scan of all keys.

use serde::{Deserialize, Serialize};

use super::key_type::KeyType;
use super::managed;
use super::material::Material;
use coffer_sdk::toolkit::der;
use coffer_sdk::{BarrierError, EngineError, Storage, base64};
use coffer_types::Timestamp;

/// Minimum interval of automatic rotation, in seconds.
const PERIOD_MIN: u64 = 3600;
/// Maximum version number, for backups with invalid values.
const LATEST_MAX: u32 = 1_000_000_000;
/// Maximum number of versions that one request writes, deletes or returns: a request is one entry of the log.
pub(super) const VERSIONS_MAX: u32 = 4000;

/// A key derivation function.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Kdf {
    /// HKDF with SHA-256 (RFC 5869).
    Hkdf,
    /// HMAC with SHA-256 in counter mode (NIST SP 800-108), which only stored, restored and moved keys have.
    HmacCounter,
}

/// The settings of a key, for all its versions.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct TransitKey {
    pub(super) key_type: KeyType,
    /// Whether a separate key is derived for each context.
    pub(super) derived: bool,
    pub(super) kdf: Kdf,
    /// Whether the same plaintext and context result in the same ciphertext.
    pub(super) convergent: bool,
    pub(super) exportable: bool,
    pub(super) allow_plaintext_backup: bool,
    pub(super) deletion_allowed: bool,
    /// Whether the key was imported.
    pub(super) imported: bool,
    /// Whether new versions of an imported key may be generated.
    pub(super) allow_rotation: bool,
    /// Length of HMAC keys, in bytes.
    pub(super) key_size: usize,
    /// Interval of automatic rotation, in seconds; zero for none.
    pub(super) auto_rotate_period: u64,
    pub(super) latest: u32,
    pub(super) min_decryption: u32,
    /// Oldest version that may encrypt; zero for any.
    pub(super) min_encryption: u32,
    /// Oldest version that was not deleted; zero if the key was never trimmed.
    pub(super) min_available: u32,
    /// Creation time of the newest version, in seconds since 1970.
    pub(super) rotated: u64,
    pub(super) restored: Option<Restored>,
}

/// The backup that a key was restored from.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Restored {
    /// In milliseconds since 1970.
    pub(super) at: u64,
    pub(super) version: u32,
}

/// One version of a key.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Version {
    /// In milliseconds since 1970.
    pub(super) created: u64,
    pub(super) material: Material,
    /// The certificate of the key and those of the authorities above it: DER in base64. Empty if there is none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) certificate_chain: Vec<String>,
    /// Material that other primaries have created for the same version: see `merge`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) siblings: Vec<Material>,
    /// Whether the context is the key that generates nonces, as in Vault's second version of convergent encryption.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) has_context_nonces: bool,
}

impl Version {
    pub(super) fn new(created: u64, material: Material) -> Self {
        Self { created, material, certificate_chain: Vec::new(), siblings: Vec::new(), has_context_nonces: false }
    }

    /// Returns the certificate chain in PEM; empty if there is none.
    pub(super) fn chain_pem(&self) -> String {
        let ders = self.certificate_chain.iter().filter_map(|text| base64::decode(text).ok());
        ders.map(|der| der::pem("CERTIFICATE", &der)).collect::<String>().trim_end().to_owned()
    }
}

impl TransitKey {
    /// Returns a key without versions.
    pub(super) fn new(key_type: KeyType) -> Self {
        Self {
            key_type,
            derived: false,
            kdf: Kdf::Hkdf,
            convergent: false,
            exportable: false,
            allow_plaintext_backup: false,
            deletion_allowed: false,
            imported: false,
            allow_rotation: false,
            key_size: 0,
            auto_rotate_period: 0,
            latest: 0,
            min_decryption: 1,
            min_encryption: 0,
            min_available: 0,
            rotated: 0,
            restored: None,
        }
    }

    /// Validates the settings.
    ///
    /// # Errors
    /// If settings contradict each other. The texts are those of Vault.
    pub(super) fn check(&self) -> Result<(), EngineError> {
        if self.derived || self.exportable || self.allow_plaintext_backup || self.auto_rotate_period > 0 {
            managed::refuse(self.key_type, "derived, exportable, allow_plaintext_backup or auto_rotate_period")?;
        }
        let of_type =
            |what: &str| Err(EngineError::invalid_as_failure(format!("{what} not supported for keys of type {}", self.key_type.name())));
        match (self.derived, self.convergent) {
            (false, true) => return Err(EngineError::invalid("convergent encryption requires derivation to be enabled")),
            (true, _) if !self.key_type.derives() => return of_type("key derivation and convergent encryption"),
            (true, true) if !self.key_type.is_aead() => return of_type("convergent encryption"),
            _ => {}
        }
        if (1..PERIOD_MIN).contains(&self.auto_rotate_period) {
            return Err(EngineError::invalid("auto rotate period must be 0 to disable or at least an hour"));
        }
        if self.auto_rotate_period > 0 && self.imported && !self.allow_rotation {
            return Err(EngineError::invalid_as_failure("allow_rotation must be set to true if auto-rotation is enabled"));
        }
        Ok(())
    }

    /// Reports whether all versions fit into one request.
    pub(super) fn fits(&self) -> bool {
        (self.first()..=LATEST_MAX).contains(&self.latest) && self.latest - self.first() < VERSIONS_MAX
    }

    /// Returns the oldest version that was not deleted.
    pub(super) fn first(&self) -> u32 {
        self.min_available.max(1)
    }

    /// Returns the oldest version that decrypts and verifies.
    pub(super) fn first_usable(&self) -> u32 {
        self.min_decryption.max(self.first())
    }

    /// Returns the version that encrypts or signs: the newest, or `requested`. The error is the reason why that version may not be used.
    pub(super) fn version_to_use(&self, requested: i64) -> Result<u32, &'static str> {
        match u32::try_from(requested) {
            Ok(0) => Ok(self.latest),
            Ok(requested) if requested > self.latest => Err("higher than the latest key version"),
            Ok(requested) if requested < self.min_encryption.max(self.first()) => Err("less than the minimum encryption key version"),
            Ok(requested) if requested < self.min_decryption => Err("less than the minimum decryption key version"),
            Ok(requested) => Ok(requested),
            Err(_) if requested < 0 => Err("negative"),
            Err(_) => Err("higher than the latest key version"),
        }
    }

    /// Returns the row that schedules the next automatic rotation.
    pub(super) fn due_row(&self, name: &str) -> Option<String> {
        (self.auto_rotate_period > 0).then(|| format!("{DUE}{:012}/{name}", self.rotated.saturating_add(self.auto_rotate_period)))
    }
}

/// Prefix of the rows of keys.
pub(super) const KEYS: &str = "key/";
/// Prefix of the rows that schedule rotations.
pub(super) const DUE: &str = "due/";

pub(super) fn row(name: &str) -> String {
    [KEYS, name].concat()
}

pub(super) fn version_row(name: &str, version: u32) -> String {
    format!("version/{name}/{version}")
}

/// Returns the API path of a row.
pub(super) fn api_path(row: &str) -> String {
    let name = match row.split_once('/') {
        Some(("key" | "managed", name)) => Some(name),
        Some(("version", rest)) => rest.split('/').next(),
        Some(("due", rest)) => rest.split('/').nth(1),
        _ => None,
    };
    match (name, row) {
        (Some(name), _) => format!("keys/{name}"),
        (None, "wrapping-key") => "wrapping_key".to_owned(),
        (None, "config/cache") => "cache-config".to_owned(),
        (None, row) => row.to_owned(),
    }
}

pub(super) fn load(storage: &mut Storage<'_>, name: &str) -> Result<Option<TransitKey>, BarrierError> {
    storage.get_json(&row(name))
}

/// Stores the settings of a key. `before`: the previous settings.
pub(super) fn save(storage: &mut Storage<'_>, name: &str, before: Option<&TransitKey>, ring: &TransitKey) {
    let (was_due, is_due) = (before.and_then(|before| before.due_row(name)), ring.due_row(name));
    if let Some(row) = was_due.filter(|row| Some(row) != is_due.as_ref()) {
        storage.delete(&row);
    }
    if let Some(row) = is_due {
        storage.put_json(&row, &());
    }
    if ring.key_type == KeyType::Managed {
        storage.put_json(&[managed::INDEX, name].concat(), &());
    }
    storage.put_json(&row(name), ring);
}

/// Deletes a key with all its versions.
pub(super) fn remove(storage: &mut Storage<'_>, name: &str, ring: &TransitKey) -> Result<(), EngineError> {
    remove_versions(storage, name, ring.first(), ring.latest + 1)?;
    if let Some(row) = ring.due_row(name) {
        storage.delete(&row);
    }
    if ring.key_type == KeyType::Managed {
        storage.delete(&[managed::INDEX, name].concat());
    }
    storage.delete(&row(name));
    Ok(())
}

/// Deletes versions of a key, up to but not including `end`.
pub(super) fn remove_versions(storage: &mut Storage<'_>, name: &str, first: u32, end: u32) -> Result<(), EngineError> {
    if end.saturating_sub(first) > VERSIONS_MAX {
        return Err(EngineError::invalid(format!("at most {VERSIONS_MAX} versions can be removed at one time: trim the key in steps")));
    }
    (first..end).for_each(|version| storage.delete(&version_row(name, version)));
    Ok(())
}

/// Loads an existing version.
pub(super) fn version(storage: &mut Storage<'_>, name: &str, version: u32) -> Result<Version, EngineError> {
    let stored = storage.get_json(&version_row(name, version))?;
    stored.ok_or_else(|| EngineError::Internal(format!("version {version} of a transit key is not stored")))
}

/// Stores a version.
pub(super) fn put_version(storage: &mut Storage<'_>, name: &str, number: u32, version: &Version) {
    storage.put_json(&version_row(name, number), version);
    storage.mark_critical();
}

/// Adds `material` as the newest version.
pub(super) fn add_version(storage: &mut Storage<'_>, name: &str, ring: &mut TransitKey, material: Material, now: Timestamp) {
    ring.latest += 1;
    ring.rotated = now.secs();
    put_version(storage, name, ring.latest, &Version::new(now.0, material));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_have_the_api_path_of_their_key() {
        for (row, expected) in [
            ("key/a", "keys/a"),
            ("version/a/12", "keys/a"),
            ("due/000001797822100/a", "keys/a"),
            ("config/keys", "config/keys"),
            ("config/cache", "cache-config"),
            ("wrapping-key", "wrapping_key"),
        ] {
            assert_eq!(api_path(row), expected);
        }
    }

    #[test]
    fn an_older_key_version_is_used_on_request_if_allowed() {
        let ring = TransitKey { latest: 4, min_encryption: 2, ..TransitKey::new(KeyType::Aes256) };
        for (requested, expected) in [
            (0, Ok(4)),
            (2, Ok(2)),
            (1, Err("less than the minimum encryption key version")),
            (5, Err("higher than the latest key version")),
            (i64::MAX, Err("higher than the latest key version")),
            (-1, Err("negative")),
        ] {
            assert_eq!(ring.version_to_use(requested), expected, "{requested}");
        }
    }

    #[test]
    fn rows_of_scheduled_rotations_sort_by_time() {
        let at = |rotated| TransitKey { rotated, auto_rotate_period: 3600, ..TransitKey::new(KeyType::Aes256) }.due_row("a").unwrap();
        assert!(at(999_999_000) < at(1_000_000_000));
        assert_eq!(TransitKey::new(KeyType::Aes256).due_row("a"), None);
    }
}
