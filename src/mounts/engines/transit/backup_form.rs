//! The backup format of Vault and OpenBao, so that keys can move between servers.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::big_number::{BigNumber, quote, unquote};
use super::key_type::KeyType;
use super::material::{self, Material, Pair};
use super::transit_key::{Kdf, TransitKey, VERSIONS_MAX, Version};
use super::{ecdsa, ed25519, rsa};
use coffer_crypto::Entropy;
use coffer_crypto::entropy::random_secret;
use coffer_sdk::toolkit::der;
use coffer_sdk::{EngineError, base64};
use coffer_types::{Secret, Timestamp};

/// Durations in backups are in nanoseconds.
const SECOND: u64 = 1_000_000_000;
/// Vault's number for HMAC keys, which OpenBao uses for XChaCha20 keys. Only HMAC keys have a size.
const HMAC_OF_VAULT: u64 = 11;

#[derive(Serialize, Deserialize)]
struct Backup {
    policy: Policy,
    #[serde(default)]
    archived_keys: Option<Archive>,
}

/// All versions, from `archive_min_version` on.
#[derive(Default, Serialize, Deserialize)]
struct Archive {
    keys: Option<Vec<Entry>>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Policy {
    name: String,
    #[serde(skip_serializing_if = "is_zero")]
    key_size: usize,
    /// Versions that may decrypt.
    keys: BTreeMap<u32, Entry>,
    derived: bool,
    kdf: u8,
    convergent_encryption: bool,
    exportable: bool,
    min_decryption_version: u32,
    min_encryption_version: u32,
    latest_version: u32,
    archive_version: u32,
    archive_min_version: u32,
    min_available_version: u32,
    deletion_allowed: bool,
    convergent_version: i64,
    #[serde(rename = "type")]
    key_type: u64,
    allow_plaintext_backup: bool,
    auto_rotate_period: u64,
    #[serde(rename = "Imported")]
    imported: bool,
    #[serde(rename = "AllowImportedKeyRotation")]
    allow_rotation: bool,
}

fn is_zero(size: &usize) -> bool {
    *size == 0
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
struct Entry {
    key: Option<String>,
    hmac_key: Option<String>,
    time: String,
    ec_x: Option<BigNumber>,
    ec_y: Option<BigNumber>,
    ec_d: Option<BigNumber>,
    rsa_key: Option<RsaEntry>,
    rsa_public_key: Option<RsaPublicEntry>,
    public_key: String,
    convergent_version: i64,
    creation_time: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    certificate_chain: Option<Vec<String>>,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct RsaEntry {
    n: BigNumber,
    e: BigNumber,
    d: BigNumber,
    primes: Vec<BigNumber>,
    precomputed: Precomputed,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Precomputed {
    dp: BigNumber,
    dq: BigNumber,
    qinv: BigNumber,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct RsaPublicEntry {
    n: BigNumber,
    e: BigNumber,
}

/// Encodes a key with its versions, from the first one on.
pub(super) fn write(name: &str, ring: &TransitKey, versions: &[Version]) -> Result<String, EngineError> {
    let entries: Vec<Entry> = versions.iter().map(|version| entry(ring, version)).collect::<Result<_, _>>()?;
    let first = ring.first();
    let usable = (first..).zip(&entries).filter(|(number, _)| *number >= ring.min_decryption);
    let policy = Policy {
        name: name.to_owned(),
        key_size: ring.key_size,
        keys: usable.map(|(number, entry)| (number, entry.clone())).collect(),
        derived: ring.derived,
        kdf: u8::from(ring.derived && ring.kdf == Kdf::Hkdf),
        convergent_encryption: ring.convergent,
        exportable: ring.exportable,
        min_decryption_version: ring.min_decryption,
        min_encryption_version: ring.min_encryption,
        latest_version: ring.latest,
        archive_version: ring.latest,
        archive_min_version: ring.min_available,
        min_available_version: ring.min_available,
        deletion_allowed: ring.deletion_allowed,
        convergent_version: if ring.convergent { -1 } else { 0 },
        key_type: ring.key_type.number(),
        allow_plaintext_backup: ring.allow_plaintext_backup,
        auto_rotate_period: ring.auto_rotate_period.saturating_mul(SECOND),
        imported: ring.imported,
        allow_rotation: ring.allow_rotation,
    };
    // Until a key is trimmed, the list has an empty entry for version 0.
    let none = (ring.min_available == 0).then(|| Entry { time: "0001-01-01T00:00:00Z".to_owned(), ..Entry::default() });
    let archive = Archive { keys: Some(none.into_iter().chain(entries).collect()) };
    let backup = Backup { policy, archived_keys: Some(archive) };
    let json = Secret::new(serde_json::to_string(&backup).map_err(|error| EngineError::Internal(format!("write a backup: {error}")))?);
    Ok(base64::encode(Secret::new(unquote(json.expose())).expose().as_bytes()))
}

fn entry(ring: &TransitKey, version: &Version) -> Result<Entry, EngineError> {
    let Material { private, public, hmac_key, .. } = &version.material;
    let broken = || EngineError::Internal("a key cannot be backed up".to_owned());
    let created = Timestamp(version.created);
    let mut entry = Entry {
        hmac_key: Some(base64::encode(hmac_key.expose())),
        time: created.rfc3339(),
        convergent_version: match (ring.convergent, version.has_context_nonces) {
            (false, _) => 0,
            (true, true) => 2,
            (true, false) => 3,
        },
        creation_time: created.secs(),
        certificate_chain: Some(version.certificate_chain.clone()).filter(|chain| !chain.is_empty()),
        ..Entry::default()
    };
    let has_private = version.material.has_private();
    let number = |secret: &Secret<Vec<u8>>| BigNumber(secret.clone());
    match ring.key_type {
        key_type @ (KeyType::P256 | KeyType::P384 | KeyType::P521) => {
            let (x, y) = ecdsa::public_numbers(key_type, public).ok_or_else(broken)?;
            entry.public_key = der::pem("PUBLIC KEY", public);
            entry.ec_x = Some(x.as_slice().into());
            entry.ec_y = Some(y.as_slice().into());
            if has_private {
                entry.ec_d = Some(BigNumber(ecdsa::private_number(key_type, private.expose()).ok_or_else(broken)?));
            }
        }
        key_type if key_type.is_rsa() && has_private => {
            let [n, e, d, p, q, dp, dq, qinv] = &rsa::numbers(private.expose()).ok_or_else(broken)?;
            let precomputed = Precomputed { dp: number(dp), dq: number(dq), qinv: number(qinv) };
            entry.rsa_key = Some(RsaEntry { n: number(n), e: number(e), d: number(d), primes: vec![number(p), number(q)], precomputed });
        }
        key_type if key_type.is_rsa() => {
            let (n, e) = der::rsa_public(public).ok_or_else(broken)?;
            entry.rsa_public_key = Some(RsaPublicEntry { n: n.as_slice().into(), e: e.as_slice().into() });
        }
        key_type => {
            entry.key = has_private.then(|| base64::encode(private.expose()));
            if key_type == KeyType::Ed25519 {
                entry.public_key = base64::encode(public);
            }
        }
    }
    Ok(entry)
}

/// Parses a backup. Returns the name of the key, its settings, and its versions from the first one on.
pub(super) fn read(backup: &str, entropy: &dyn Entropy) -> Result<(String, TransitKey, Vec<Version>), EngineError> {
    let refused = |why: String| EngineError::invalid_as_failure(format!("the backup is invalid: {why}"));
    let bytes = base64::decode(backup).map(Secret::new).map_err(|error| EngineError::invalid_as_failure(error.to_string()))?;
    let text = std::str::from_utf8(bytes.expose()).map_err(|error| refused(error.to_string()))?;
    // Errors have a position only: the text has keys.
    let place = |error: serde_json::Error| refused(format!("line {} column {}", error.line(), error.column()));
    let Backup { policy, archived_keys } = serde_json::from_str(Secret::new(quote(text)).expose()).map_err(place)?;
    let key_type =
        if policy.key_type == HMAC_OF_VAULT && policy.key_size > 0 { Some(KeyType::Hmac) } else { KeyType::of_number(policy.key_type) };
    let ring = TransitKey {
        derived: policy.derived,
        kdf: if policy.kdf == 0 { Kdf::HmacCounter } else { Kdf::Hkdf },
        convergent: policy.convergent_encryption,
        exportable: policy.exportable,
        allow_plaintext_backup: policy.allow_plaintext_backup,
        deletion_allowed: policy.deletion_allowed,
        imported: policy.imported,
        allow_rotation: policy.allow_rotation,
        key_size: policy.key_size,
        auto_rotate_period: policy.auto_rotate_period / SECOND,
        latest: policy.latest_version,
        min_decryption: policy.min_decryption_version.max(1),
        min_encryption: policy.min_encryption_version,
        min_available: policy.min_available_version,
        ..TransitKey::new(key_type.ok_or_else(|| refused(format!("keys of type {} are not known", policy.key_type)))?)
    };
    ring.check()?;
    super::managed::refuse(ring.key_type, "backups")?;
    if ring.key_type == KeyType::Hmac && !material::HMAC_KEY_SIZES.contains(&ring.key_size) {
        return Err(refused("the size of an HMAC key is from 32 to 512 bytes".to_owned()));
    }
    if !ring.fits() {
        return Err(refused(format!("it must have from 1 to {VERSIONS_MAX} versions")));
    }
    let archived = archived_keys.and_then(|archive| archive.keys).unwrap_or_default();
    let versions = (ring.first()..=ring.latest).map(|number| {
        let at = number.checked_sub(policy.archive_min_version).and_then(|at| usize::try_from(at).ok());
        let entry = policy.keys.get(&number).or_else(|| archived.get(at?));
        let entry = entry.ok_or_else(|| refused(format!("version {number} is missing")))?;
        // Versions of the oldest keys have no number of their own.
        let convergent = if entry.convergent_version == 0 { policy.convergent_version } else { entry.convergent_version };
        if ring.convergent && ![-1, 2, 3].contains(&convergent) {
            return Err(refused("convergent encryption is only supported in its versions 2 and 3".to_owned()));
        }
        let invalid = || refused(format!("version {number} is not a valid key of type {}", ring.key_type.name()));
        Ok(Version { has_context_nonces: ring.convergent && convergent == 2, ..version(&ring, entry, entropy).ok_or_else(invalid)? })
    });
    let versions: Vec<Version> = versions.collect::<Result<_, _>>()?;
    let rotated = versions.last().map_or(0, |version| Timestamp(version.created).secs());
    Ok((policy.name, TransitKey { rotated, ..ring }, versions))
}

fn version(ring: &TransitKey, entry: &Entry, entropy: &dyn Entropy) -> Option<Version> {
    let bytes = |text: &Option<String>| text.as_deref().map_or(Some(Secret::default()), |text| base64::decode(text).ok().map(Secret::new));
    let number = |number: &Option<BigNumber>| number.clone().unwrap_or_default().0;
    let (private, public): Pair = match ring.key_type {
        key_type @ (KeyType::P256 | KeyType::P384 | KeyType::P521) => {
            ecdsa::of_numbers(key_type, number(&entry.ec_d).expose(), number(&entry.ec_x).expose(), number(&entry.ec_y).expose())?
        }
        key_type if key_type.is_rsa() => match (&entry.rsa_key, &entry.rsa_public_key) {
            (Some(key), _) => {
                let [p, q] = key.primes.as_slice() else { return None };
                let Precomputed { dp, dq, qinv } = &key.precomputed;
                let numbers = [&key.n, &key.e, &key.d, p, q, dp, dq, qinv].map(|number| number.0.clone());
                rsa::of_numbers(key_type, &numbers).ok()?
            }
            (None, Some(key)) => (Secret::default(), rsa::of_public_numbers(key_type, key.n.0.expose(), key.e.0.expose()).ok()?),
            (None, None) => return None,
        },
        KeyType::Ed25519 => match bytes(&entry.key)? {
            seed if seed.expose().is_empty() => (seed, base64::decode(&entry.public_key).ok().filter(|key| key.len() == 32)?),
            seed => ed25519::of_seed(seed.expose()).ok()?,
        },
        key_type => {
            let key = bytes(&entry.key)?;
            let is_fine = key.expose().len() == key_type.key_bytes(ring.key_size);
            (is_fine.then_some(key)?, Vec::new())
        }
    };
    let hmac_key = Some(bytes(&entry.hmac_key)?).filter(|key| !key.expose().is_empty());
    let hmac_key = hmac_key.unwrap_or_else(|| random_secret(entropy, 32));
    let created = Timestamp::parse_rfc3339(&entry.time).unwrap_or_else(|| Timestamp::from_secs(entry.creation_time));
    let certificate_chain = entry.certificate_chain.clone().unwrap_or_default();
    Some(Version { certificate_chain, ..Version::new(created.0, Material { private, public, hmac_key, managed: None }) })
}
