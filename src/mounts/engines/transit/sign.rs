//! Signing and verification.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Map, Value, json};

use super::batch::{Batch, Item, PartialFailureMode};
use super::ecdsa::SignatureEncoding;
use super::ed25519::{self, Ed25519Key};
use super::encrypt::context_of;
use super::key_type::KeyType;
use super::open_keys::{OpenKey, OpenVersion, VersionCipher};
use super::payload_format::{self, PayloadKind};
use super::rsa::{MessageHash, Padding, Salt};
use super::transit_key::TransitKey;
use super::{Transit, cipher, key_name, managed};
use coffer_crypto::hash::Hash;
use coffer_sdk::kms::{KeySpec, Mechanism, SignInput, Usage, fixed_signature};
use coffer_sdk::managed_key::ManagedKeys;
use coffer_sdk::{Call, EngineError, FieldData, Reply, Storage, base64 as lenient};
use coffer_types::Secret;

/// The signature scheme of a request.
#[derive(Clone, Copy)]
struct Scheme {
    /// The hash algorithm; `None` signs the input itself, which only PKCS #1 v1.5 supports.
    hash: Option<Hash>,
    /// Whether the input is a hash already.
    is_hashed: bool,
    padding: Padding,
    has_default_padding: bool,
    form: SignatureEncoding,
}

/// Returns the hash algorithm of a request, in its path or in a field.
pub(super) fn named_hash(call: &Call<'_>) -> Result<String, EngineError> {
    let in_path = call.captures.get("urlalgorithm");
    if !in_path.is_empty() {
        return Ok(in_path.to_owned());
    }
    let named = |field| call.data().text(field).map(|name| name.filter(|name| !name.is_empty()));
    Ok(named("hash_algorithm")?.or(named("algorithm")?).unwrap_or_else(|| "sha2-256".to_owned()))
}

impl Scheme {
    fn of(call: &Call<'_>, ring: &TransitKey) -> Result<Self, EngineError> {
        let data = call.data();
        let name = named_hash(call)?;
        let hash = Hash::parse(&name);
        if hash.is_none() && name != "none" {
            return Err(EngineError::invalid(format!("invalid hash algorithm \"{name}\"")));
        }
        let form = match data.text("marshaling_algorithm")?.as_deref() {
            None | Some("" | "asn1") => SignatureEncoding::Asn1,
            Some("jws") => SignatureEncoding::Fixed,
            Some(other) => return Err(EngineError::invalid(format!("invalid marshaling type \"{other}\""))),
        };
        let padding = match data.text("signature_algorithm")?.as_deref() {
            None | Some("" | "pss") => Padding::Pss(salt(data)?),
            Some("pkcs1v15") => Padding::Pkcs1,
            Some(other) if ring.key_type.is_rsa() || ring.key_type == KeyType::Managed => {
                return Err(EngineError::invalid_as_failure(format!("unsupported rsa signature algorithm {other}")));
            }
            Some(_) => Padding::Pkcs1,
        };
        let is_hashed = data.flag("prehashed")?.unwrap_or(false);
        if is_hashed && ring.key_type == KeyType::Ed25519 {
            return Err(EngineError::invalid("only Pure Ed25519 signatures supported, prehashed must be false"));
        }
        // Ed25519 never uses a hash.
        let needs_hash = !(is_hashed && padding == Padding::Pkcs1) && ring.key_type != KeyType::Ed25519;
        if hash.is_none() && needs_hash {
            return Err(EngineError::invalid("hash_algorithm=none requires both prehashed=true and signature_algorithm=pkcs1v15"));
        }
        let has_default_padding = data.text("signature_algorithm")?.is_none_or(|name| name.is_empty());
        Ok(Self { hash, is_hashed, padding, has_default_padding, form })
    }

    /// The mechanism of a managed key selects the default padding.
    fn for_version(self, version: &OpenVersion) -> Self {
        let is_pkcs1 = version.material.managed.as_ref().is_some_and(|key| key.mechanism == Mechanism::RsaPkcs1);
        if is_pkcs1 && self.has_default_padding { Self { padding: Padding::Pkcs1, ..self } } else { self }
    }

    /// Returns the bytes to sign for `input`.
    fn hashed(self, input: Secret<Vec<u8>>) -> Secret<Vec<u8>> {
        match self.hash {
            Some(hash) if !self.is_hashed => Secret::new(hash.digest(input.expose())),
            _ => input,
        }
    }

    fn encode(self, signature: &[u8]) -> String {
        if self.form == SignatureEncoding::Fixed { URL_SAFE_NO_PAD.encode(signature) } else { lenient::encode(signature) }
    }

    fn decode(self, text: &str) -> Result<Vec<u8>, EngineError> {
        let decoded = if self.form == SignatureEncoding::Fixed { URL_SAFE_NO_PAD.decode(text).ok() } else { lenient::decode(text).ok() };
        decoded.ok_or_else(|| EngineError::invalid("invalid base64 signature value"))
    }
}

/// `salt_length`: `auto`, `hash`, or a number. -1 stands for `hash`, as in other servers.
fn salt(data: &FieldData) -> Result<Salt, EngineError> {
    Ok(match data.text("salt_length")?.as_deref() {
        None | Some("" | "auto" | "0") => Salt::Auto,
        Some("hash" | "-1") => Salt::AsHash,
        Some(text) => match text.parse::<i64>() {
            Ok(len) => Salt::Bytes(usize::try_from(len).map_err(|_| EngineError::invalid(format!("salt length is invalid: {len}")))?),
            Err(_) => return Err(EngineError::invalid(format!("salt length neither 'auto', 'hash', nor an int: {text}"))),
        },
    })
}

/// `input` of an item. Without a batch, it may be left out and is empty.
pub(super) fn input_of(item: Item<'_>, is_single: bool, missing: &str) -> Result<Secret<Vec<u8>>, EngineError> {
    let failure = |error: EngineError| EngineError::invalid(format!("unable to decode input as base64: {error}"));
    match item.bytes("input").map_err(failure)? {
        Some(input) => Ok(input),
        None if is_single => Ok(Secret::default()),
        None => Err(EngineError::invalid(missing)),
    }
}

/// An input with the version of a key that signs or verifies it.
struct Job {
    key: Arc<OpenKey>,
    version: (u32, Arc<OpenVersion>),
    context: Secret<Vec<u8>>,
    input: Secret<Vec<u8>>,
    scheme: Scheme,
    /// The signature to verify.
    signature: Vec<u8>,
    /// The response field for a derived public key, which has another name in batches.
    public_name: &'static str,
}

impl Job {
    /// Returns the key pair that is derived for the context.
    fn derived(&self) -> Result<Option<(Ed25519Key, Vec<u8>)>, EngineError> {
        let ring = &self.key.ring;
        if !ring.derived {
            return Ok(None);
        }
        let seed = cipher::derive(ring.kdf, &self.version.1.material.private, self.context.expose(), ed25519::SEED_BYTES)?;
        let (private, public) = ed25519::of_seed(seed.expose())?;
        Ok(Some((Ed25519Key::open(&private, &public)?, public)))
    }

    fn sign(self) -> Result<Map<String, Value>, EngineError> {
        let no_private = || EngineError::invalid_as_failure("requested version for signing does not contain a private part");
        let derived = self.derived()?;
        let (number, version) = &self.version;
        let signature = match (&version.key, &derived) {
            (VersionCipher::Ed25519(_), Some((key, _))) | (VersionCipher::Ed25519(key), None) => key.sign(self.input.expose()).map(Ok),
            (VersionCipher::Ecdsa(key), _) => key.sign(self.scheme.form, self.scheme.hashed(self.input).expose()),
            (VersionCipher::Rsa(key), _) => {
                let bytes = self.scheme.hashed(self.input);
                key.sign(self.scheme.padding, MessageHash { by: self.scheme.hash, bytes: bytes.expose() })
            }
            _ => return Err(unfit("signing", &self.key.ring)),
        };
        let signature = payload_format::write_encoded(*number, &self.scheme.encode(&signature.ok_or_else(no_private)??));
        let mut data = Map::from_iter([("signature".to_owned(), signature.into()), ("key_version".to_owned(), (*number).into())]);
        if let Some((_, public)) = derived {
            data.insert(self.public_name.to_owned(), lenient::encode(&public).into());
        }
        Ok(data)
    }

    async fn sign_managed(self, keys: &ManagedKeys) -> Result<Map<String, Value>, EngineError> {
        let (scheme, (number, version)) = (self.scheme, self.version);
        let hash = scheme.hash.ok_or_else(|| EngineError::invalid("managed keys do not support hash_algorithm=none"))?;
        if matches!(scheme.padding, Padding::Pss(Salt::Bytes(len)) if len != hash.output_len()) {
            return Err(EngineError::invalid("the salt of a managed key has the length of the hash"));
        }
        let (key, digest) = (managed::key_of(&version)?, scheme.hashed(self.input).expose().clone());
        let signature = keys.sign(key, SignInput { hash, use_pss: scheme.padding != Padding::Pkcs1, digest, message: None }).await?;
        let fixed = match KeySpec::of(key.public_key()) {
            Some(KeySpec::Ec(bits)) if scheme.form == SignatureEncoding::Fixed => fixed_signature(&signature, bits),
            _ => None,
        };
        let signature = payload_format::write_encoded(number, &scheme.encode(&fixed.unwrap_or(signature)));
        Ok(coffer_types::object(json!({ "signature": signature, "key_version": number })))
    }

    fn verify(self) -> Result<Map<String, Value>, EngineError> {
        let derived = self.derived()?;
        let is_valid = match (&self.version.1.key, &derived) {
            (VersionCipher::Ed25519(_), Some((key, _))) | (VersionCipher::Ed25519(key), None) => {
                key.verify(self.input.expose(), &self.signature)
            }
            (VersionCipher::Ecdsa(key), _) => key.verify(self.scheme.form, self.scheme.hashed(self.input).expose(), &self.signature)?,
            (VersionCipher::Rsa(key), _) => {
                let bytes = self.scheme.hashed(self.input);
                key.verify(self.scheme.padding, MessageHash { by: self.scheme.hash, bytes: bytes.expose() }, &self.signature)
            }
            _ => return Err(unfit("verification", &self.key.ring)),
        };
        Ok(Map::from_iter([("valid".to_owned(), is_valid.into())]))
    }
}

fn unfit(what: &str, ring: &TransitKey) -> EngineError {
    EngineError::invalid(format!("key type {} does not support {what}", ring.key_type.name()))
}

/// `POST sign/:name`.
pub(super) async fn sign(engine: &Transit, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let key = engine.keys.open(storage, key_name(call)?)?.ok_or_else(|| EngineError::invalid("signing key not found"))?;
    if !key.ring.key_type.signs() {
        return Err(unfit("signing", &key.ring));
    }
    let (scheme, batch) = (Scheme::of(call, &key.ring)?, Batch::of(call.data())?);
    let public_name = if batch.is_single { "public_key" } else { "publickey" };
    let job = |item: &Item<'_>| -> Result<Job, EngineError> {
        let input = input_of(*item, batch.is_single, "missing input")?;
        let failure = |why| EngineError::invalid_as_failure(format!("requested version for signing is {why}"));
        let number = key.ring.version_to_use(item.key_version_in(call.data())?).map_err(failure)?;
        let context = context_of(*item, &key.ring)?;
        let version = (number, key.version(storage, number)?);
        let scheme = scheme.for_version(&version.1);
        Ok(Job { key: key.clone(), version, context, input, scheme, signature: Vec::new(), public_name })
    };
    let jobs = batch.items.iter().map(job).collect();
    let done = match key.ring.key_type {
        KeyType::Managed => managed::run(jobs, |job: Job| job.sign_managed(&call.mount.managed_keys)).await?,
        key_type => batch.run(key_type.is_slow(), jobs, Job::sign).await?,
    };
    batch.reply(done, &json!({ "key_version": 0 }), PartialFailureMode::Keep)
}

/// Verifies signatures for `POST verify/:name`.
pub(super) async fn verify(engine: &Transit, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let key = engine.keys.open(storage, key_name(call)?)?;
    let key = key.ok_or_else(|| EngineError::invalid("signature verification key not found"))?;
    if !key.ring.key_type.signs() {
        return Err(unfit("verification", &key.ring));
    }
    let (scheme, batch) = (Scheme::of(call, &key.ring)?, Batch::of(call.data())?);
    let job = |item: &Item<'_>| -> Result<Job, EngineError> {
        let input = input_of(*item, batch.is_single, "missing input")?;
        let text = item.text("signature")?.unwrap_or_default();
        let (number, created) = payload_format::read(PayloadKind::Signature, &text, &key.ring)?;
        let (signature, context) = (scheme.decode(created)?, context_of(*item, &key.ring)?);
        let version = (number, key.version(storage, number)?);
        let scheme = scheme.for_version(&version.1);
        if let Some(managed) = &version.1.material.managed {
            call.mount.managed_keys.get()?.permit(managed, Usage::Verify)?;
        }
        Ok(Job { key: key.clone(), version, context, input, scheme, signature, public_name: "" })
    };
    let jobs = batch.items.iter().map(job).collect();
    let done = batch.run(key.ring.key_type.is_slow(), jobs, Job::verify).await?;
    batch.reply(done, &json!({ "valid": false }), PartialFailureMode::Keep)
}
