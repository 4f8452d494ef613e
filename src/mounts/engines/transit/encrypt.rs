//! Encryption, decryption, `rewrap` (both in one), and data keys.

use std::sync::Arc;

use serde_json::{Map, Value, json};

use super::batch::{Batch, Item, PartialFailureMode, no_fields, result_of};
use super::cipher::{self, AeadInputs};
use super::key_type::KeyType;
use super::open_keys::{OpenKey, OpenVersion, VersionCipher};
use super::payload_format::{self, PayloadKind};
use super::rsa::PaddingScheme;
use super::transit_key::TransitKey;
use super::{Transit, key_name, manage, managed, settings};
use coffer_crypto::Entropy;
use coffer_crypto::entropy::{DerivedEntropy, random_secret};
use coffer_sdk::managed_key::{KeyOperation, ManagedKeys};
use coffer_sdk::toolkit::run_cpu_bound;
use coffer_sdk::{Call, EngineError, Operation, Reply, Storage, base64};
use coffer_types::Secret;

const NO_KEY: &str = "encryption key not found";
const NO_CONTEXT: &str = "missing 'context' for key derivation; the key was created using a derived key, which means additional, \
                          per-request information must be included in order to perform operations with the key";

/// Context, associated data and padding of an item.
struct EncryptionContext {
    context: Secret<Vec<u8>>,
    associated: Secret<Vec<u8>>,
    padding: PaddingScheme,
}

impl EncryptionContext {
    /// `rewrap_field`: the name of `padding_scheme` in `rewrap`.
    fn of(item: Item<'_>, ring: &TransitKey, at: usize, rewrap_field: &str) -> Result<Self, EngineError> {
        if item.has("associated_data") && !ring.key_type.is_aead() && ring.key_type != KeyType::Managed {
            let name = ring.key_type.name();
            return Err(EngineError::invalid(format!("'[{at}].associated_data' provided for non-AEAD cipher suite {name}")));
        }
        let padding = match item.text("padding_scheme")?.or(item.text(rewrap_field)?).as_deref() {
            None | Some("" | "oaep") => PaddingScheme::Oaep,
            Some("pkcs1v15") if ring.key_type.is_rsa() => PaddingScheme::Pkcs1,
            Some(other) => {
                let name = ring.key_type.name();
                return Err(EngineError::invalid(format!("'[{at}].padding_scheme' invalid: {name} has no padding scheme {other:?}")));
            }
        };
        let context = context_of(item, ring)?;
        Ok(Self { padding, context, associated: item.bytes("associated_data")?.unwrap_or_default() })
    }

    fn with(&self) -> AeadInputs<'_> {
        AeadInputs { context: self.context.expose(), associated: self.associated.expose() }
    }
}

/// Returns the context of an item, which is required for derived keys.
pub(super) fn context_of(item: Item<'_>, ring: &TransitKey) -> Result<Secret<Vec<u8>>, EngineError> {
    let context = item.bytes("context")?.unwrap_or_default();
    if ring.derived && context.expose().is_empty() {
        return Err(EngineError::invalid(NO_CONTEXT));
    }
    Ok(context)
}

/// An item to encrypt.
struct ToEncrypt {
    key: Arc<OpenKey>,
    version: (u32, Arc<OpenVersion>),
    text: Secret<Vec<u8>>,
    extra: EncryptionContext,
    entropy: Arc<dyn Entropy>,
}

impl ToEncrypt {
    fn run(self) -> Result<Map<String, Value>, EngineError> {
        let (number, version) = &self.version;
        let created = match &version.key {
            VersionCipher::Cipher(cipher) => {
                let (key, with) = ((cipher, &version.material.private), self.extra.with());
                cipher::encrypt(&self.key.ring, key, version.has_context_nonces, with, self.text.expose(), self.entropy.as_ref())?
            }
            VersionCipher::Rsa(key) => key.encrypt(self.extra.padding, self.text.expose())?,
            _ => return Err(unfit("encryption", &self.key.ring)),
        };
        Ok(ciphertext_fields(*number, &created))
    }

    async fn run_managed(self, keys: &ManagedKeys) -> Result<Map<String, Value>, EngineError> {
        let operation = KeyOperation::Encrypt { plaintext: self.text, associated: self.extra.associated.expose().clone() };
        Ok(ciphertext_fields(self.version.0, keys.get()?.run(managed::key_of(&self.version.1)?, operation).await?.expose()))
    }
}

fn ciphertext_fields(version: u32, ciphertext: &[u8]) -> Map<String, Value> {
    result_of([("ciphertext", payload_format::write(version, ciphertext).into()), ("key_version", version.into())])
}

fn plaintext_fields(plaintext: Secret<Vec<u8>>) -> Map<String, Value> {
    result_of([("plaintext", base64::encode(plaintext.expose()).into())])
}

/// An item to decrypt.
struct ToDecrypt {
    key: Arc<OpenKey>,
    version: Arc<OpenVersion>,
    ciphertext: Vec<u8>,
    extra: EncryptionContext,
}

impl ToDecrypt {
    fn run(self) -> Result<Map<String, Value>, EngineError> {
        self.open().map(plaintext_fields)
    }

    async fn open_managed(self, keys: &ManagedKeys) -> Result<Secret<Vec<u8>>, EngineError> {
        let operation = KeyOperation::Decrypt { ciphertext: self.ciphertext, associated: self.extra.associated.expose().clone() };
        keys.get()?.run(managed::key_of(&self.version)?, operation).await
    }

    fn open(&self) -> Result<Secret<Vec<u8>>, EngineError> {
        let with_sibling = || self.version.siblings.iter().find_map(|sibling| self.open_with(sibling).ok());
        self.open_with(&self.version).or_else(|error| with_sibling().ok_or(error))
    }

    fn open_with(&self, version: &OpenVersion) -> Result<Secret<Vec<u8>>, EngineError> {
        match &version.key {
            VersionCipher::Cipher(cipher) => {
                let key = (cipher, &version.material.private);
                cipher::decrypt(&self.key.ring, key, self.extra.with(), &self.ciphertext)
            }
            VersionCipher::Rsa(key) => key.decrypt(self.extra.padding, &self.ciphertext).unwrap_or_else(|| {
                Err(EngineError::invalid_as_failure("cannot decrypt ciphertext, key version does not have a private counterpart"))
            }),
            _ => Err(unfit("decryption", &self.key.ring)),
        }
    }
}

/// Decrypts an item, then encrypts the plaintext.
fn run_both((old, new): (ToDecrypt, ToEncrypt)) -> Result<Map<String, Value>, EngineError> {
    ToEncrypt { text: old.open()?, ..new }.run()
}

async fn run_both_managed((old, new): (ToDecrypt, ToEncrypt), keys: &ManagedKeys) -> Result<Map<String, Value>, EngineError> {
    ToEncrypt { text: old.open_managed(keys).await?, ..new }.run_managed(keys).await
}

fn unfit(what: &str, ring: &TransitKey) -> EngineError {
    EngineError::invalid(format!("message {what} not supported for key type {}", ring.key_type.name()))
}

/// Returns the version that encrypts: the newest, or `key_version` if it may encrypt.
fn version_to_encrypt(ring: &TransitKey, requested: i64) -> Result<u32, EngineError> {
    ring.version_to_use(requested).map_err(|why| EngineError::invalid(format!("requested version for encryption is {why}")))
}

fn to_encrypt(
    key: &Arc<OpenKey>,
    (item, at): (Item<'_>, usize),
    text: Secret<Vec<u8>>,
    entropy: &Arc<dyn Entropy>,
    storage: &mut Storage<'_>,
) -> Result<ToEncrypt, EngineError> {
    if !key.ring.key_type.encrypts() {
        return Err(unfit("encryption", &key.ring));
    }
    let number = version_to_encrypt(&key.ring, item.key_version()?)?;
    if item.text("nonce")?.is_some_and(|nonce| !nonce.is_empty()) {
        return Err(EngineError::invalid("provided nonce not allowed for this key"));
    }
    let extra = EncryptionContext::of(item, &key.ring, at, "encrypt_padding_scheme")?;
    Ok(ToEncrypt { key: key.clone(), version: (number, key.version(storage, number)?), text, extra, entropy: entropy.clone() })
}

fn to_decrypt(key: &Arc<OpenKey>, (item, at): (Item<'_>, usize), storage: &mut Storage<'_>) -> Result<ToDecrypt, EngineError> {
    if !key.ring.key_type.encrypts() {
        return Err(unfit("decryption", &key.ring));
    }
    let text = item.text("ciphertext")?.unwrap_or_default();
    if text.is_empty() {
        return Err(EngineError::invalid("missing ciphertext to decrypt"));
    }
    let (number, created) = payload_format::read(PayloadKind::Ciphertext, &text, &key.ring)?;
    let ciphertext = base64::decode(created).map_err(|_| EngineError::invalid("invalid ciphertext: could not decode base64"))?;
    Ok(ToDecrypt {
        key: key.clone(),
        version: key.version(storage, number)?,
        ciphertext,
        extra: EncryptionContext::of(item, &key.ring, at, "decrypt_padding_scheme")?,
    })
}

/// Returns the source of nonces. A batch calls the system once, because that call costs more than an encryption.
fn nonces_for(batch: &Batch<'_>, call: &Call<'_>) -> Arc<dyn Entropy> {
    if batch.is_single {
        return call.mount.entropy.clone();
    }
    Arc::new(DerivedEntropy::new(&random_secret(call.mount.entropy.as_ref(), 32), "transit nonces"))
}

/// Returns the items of a request. Padding schemes apply to single items, as in Vault.
fn batch_of<'c>(call: &'c Call<'_>) -> Result<Batch<'c>, EngineError> {
    let is_pkcs1 = |(name, value): (&String, &Value)| name.ends_with("padding_scheme") && value == "pkcs1v15";
    if call.data().get("batch_input").is_some() && call.data().0.iter().any(is_pkcs1) {
        return Err(EngineError::invalid("with batch_input, set padding_scheme in each item"));
    }
    Batch::of(call.data())
}

/// `POST encrypt/:name`. Creates the key if there is none and the caller may create it.
pub(super) async fn encrypt(engine: &Transit, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let name = key_name(call)?;
    let batch = batch_of(call)?;
    let with_context = batch.items.iter().filter(|item| item.has("context")).count();
    if ![0, batch.items.len()].contains(&with_context) {
        return Err(EngineError::invalid("context should be set either in all the request blocks or in none"));
    }
    let key = match engine.keys.open(storage, name)? {
        Some(key) => key,
        None if call.operation == Operation::Create && settings::makes_keys(storage)? => {
            let is_derived =
                batch.items.iter().any(|item| matches!(item.bytes("context"), Ok(Some(context)) if !context.expose().is_empty()));
            manage::make(call, storage, manage::for_encryption(call.data(), is_derived)?).await?;
            engine.keys.open(storage, name)?.ok_or_else(|| EngineError::invalid(NO_KEY))?
        }
        None => return Err(EngineError::invalid(NO_KEY)),
    };
    let (mut jobs, entropy) = (Vec::with_capacity(batch.items.len()), &nonces_for(&batch, call));
    for (at, item) in batch.items.iter().enumerate() {
        let text = item.bytes("plaintext").and_then(|text| text.ok_or_else(|| EngineError::invalid("missing plaintext to encrypt")));
        jobs.push(text.and_then(|text| to_encrypt(&key, (*item, at), text, entropy, storage)));
    }
    let done = match key.ring.key_type {
        KeyType::Managed => managed::run(jobs, |job| job.run_managed(&call.mount.managed_keys)).await?,
        key_type => batch.run(key_type.is_slow(), jobs, ToEncrypt::run).await?,
    };
    batch.reply(done, &no_fields(), PartialFailureMode::Tell)
}

/// `POST decrypt/:name`.
pub(super) async fn decrypt(engine: &Transit, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let batch = batch_of(call)?;
    let key = engine.keys.open(storage, key_name(call)?)?.ok_or_else(|| EngineError::invalid(NO_KEY))?;
    let jobs = batch.items.iter().enumerate().map(|(at, item)| to_decrypt(&key, (*item, at), storage)).collect();
    let done = match key.ring.key_type {
        KeyType::Managed => {
            managed::run(jobs, |job: ToDecrypt| async { job.open_managed(&call.mount.managed_keys).await.map(plaintext_fields) }).await?
        }
        key_type => batch.run(key_type.is_slow(), jobs, ToDecrypt::run).await?,
    };
    batch.reply(done, &json!({ "plaintext": "" }), PartialFailureMode::Tell)
}

/// `POST rewrap/:name`: encrypts a ciphertext again with a newer version, without returning the plaintext.
pub(super) async fn rewrap(engine: &Transit, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let batch = batch_of(call)?;
    let key = engine.keys.open(storage, key_name(call)?)?.ok_or_else(|| EngineError::invalid(NO_KEY))?;
    let (mut jobs, entropy) = (Vec::with_capacity(batch.items.len()), &nonces_for(&batch, call));
    for (at, item) in batch.items.iter().enumerate() {
        jobs.push(to_decrypt(&key, (*item, at), storage).and_then(|old| {
            let new = to_encrypt(&key, (*item, at), Secret::default(), entropy, storage)?;
            Ok((old, new))
        }));
    }
    let done = match key.ring.key_type {
        KeyType::Managed => managed::run(jobs, |jobs| run_both_managed(jobs, &call.mount.managed_keys)).await?,
        key_type => batch.run(key_type.is_slow(), jobs, run_both).await?,
    };
    batch.reply(done, &no_fields(), PartialFailureMode::Keep)
}

/// `POST datakey/:plaintext/:name`: generates a data key, and returns it encrypted, and in plaintext if the path has `plaintext`.
pub(super) async fn data_key(engine: &Transit, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let shows = match call.captures.get("plaintext") {
        "plaintext" => true,
        "wrapped" => false,
        _ => return Err(EngineError::invalid("Invalid path, must be 'plaintext' or 'wrapped'")),
    };
    let bytes = match call.data().integer("bits")?.unwrap_or(256) {
        bits @ (128 | 256 | 512) => usize::try_from(bits / 8).unwrap_or(0),
        _ => return Err(EngineError::invalid("invalid bit length")),
    };
    let key = engine.keys.open(storage, key_name(call)?)?.ok_or_else(|| EngineError::invalid(NO_KEY))?;
    let created = random_secret(call.mount.entropy.as_ref(), bytes);
    let item = Item::all(call.data());
    item.bytes("context").map_err(|_| EngineError::invalid("failed to base64-decode context"))?;
    let job = to_encrypt(&key, (item, 0), created.clone(), &call.mount.entropy, storage)?;
    let mut data = match key.ring.key_type {
        KeyType::Managed => job.run_managed(&call.mount.managed_keys).await?,
        key_type => run_cpu_bound(key_type.is_slow(), move || job.run()).await??,
    };
    if shows {
        data.insert("plaintext".to_owned(), base64::encode(created.expose()).into());
    }
    Ok(Reply::data(data))
}
