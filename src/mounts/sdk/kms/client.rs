//! Client of one managed key: limits concurrent calls, and checks that the device has the pinned key.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex, Semaphore};
use tokio::time::timeout;

use super::public_key::{encrypt_oaep, verify};
use super::{Device, DeviceContext, KeyEntry, KeyError, KeySpec, KeyType, Mechanism, SignInput};
use crate::managed_key::{KeyOperation, ManagedKey, fingerprint};
use coffer_crypto::hash::Hash;
use coffer_types::Secret;

/// Includes the time in the queue.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
const CALLS_MAX: usize = 256;
/// Also the number of concurrent calls to a cloud.
pub(super) const PARALLEL_MAX: usize = 64;
const CHECK_TEXT: &[u8] = b"coffer managed key check v1";

/// Client for one version of an entry.
pub struct KeyClient {
    /// The entry.
    pub entry: KeyEntry,
    device: Arc<dyn Device>,
    /// Calls that wait or run.
    calls: Semaphore,
    sessions: Arc<Semaphore>,
    generation: Arc<Mutex<()>>,
}

impl KeyClient {
    /// Opens no connection.
    ///
    /// # Errors
    /// If the entry is invalid, or needs something that `context` lacks.
    pub fn new(entry: KeyEntry, context: &DeviceContext) -> Result<Self, String> {
        let device = (KeyType::named(&entry.kind).map_err(|error| error.to_string())?.open)(&entry, context)?;
        let parallel = entry.settings.get("max_parallel").map_or(Some(PARALLEL_MAX), |value| usize::try_from(value.as_u64()?).ok());
        let parallel =
            parallel.filter(|count| *count <= PARALLEL_MAX).ok_or_else(|| format!("max_parallel must be from 1 to {PARALLEL_MAX}"))?;
        Ok(Self {
            entry,
            device,
            calls: Semaphore::new(CALLS_MAX),
            sessions: Arc::new(Semaphore::new(parallel)),
            generation: Arc::default(),
        })
    }

    /// Allows one more login with a rejected PIN.
    pub fn allow_login(&self) {
        self.device.allow_login();
    }

    /// Returns the number of calls that wait or run.
    pub fn queue_length(&self) -> usize {
        CALLS_MAX - self.calls.available_permits()
    }

    /// A call of a module can't be cancelled, so it keeps its session after the timeout.
    async fn bounded<T: Send + 'static>(&self, call: impl Future<Output = Result<T, KeyError>> + Send + 'static) -> Result<T, KeyError> {
        let _call = self.calls.try_acquire().map_err(|_| format!("{CALLS_MAX} calls wait for the device, try again later"))?;
        let run = async {
            let session = self.sessions.clone().acquire_owned().await;
            let task = tokio::spawn(async move {
                let _session = session;
                call.await
            });
            task.await.map_err(|error| error.to_string())?
        };
        timeout(CALL_TIMEOUT, run).await.map_err(|_| format!("the device has not responded within {} seconds", CALL_TIMEOUT.as_secs()))?
    }

    /// Finds the key, and pins it.
    ///
    /// # Errors
    /// If the device fails, or has no key that fits the mechanism.
    pub async fn bind(&self, may_generate: bool) -> Result<ManagedKey, KeyError> {
        let (device, generation) = (self.device.clone(), self.generation.clone());
        let pinned = self.bounded(async move {
            let _generation = generation.lock().await;
            let public_key = match device.public_key().await {
                Err(KeyError::Missing(_)) if may_generate => {
                    device.generate().await?;
                    device.public_key().await?
                }
                public_key => public_key?,
            };
            let version = device.newest_version().await?;
            let pinned = match version.as_ref().and_then(|version| device.at_version(version)) {
                Some(device) => pin(device.as_ref(), device.public_key().await?).await?,
                None => pin(device.as_ref(), public_key).await?,
            };
            Ok((pinned, version))
        });
        let ((mechanism, pinned), version) = pinned.await?;
        Ok(ManagedKey { id: self.entry.id.clone(), name: self.entry.name.clone(), mechanism, pinned, version })
    }

    /// Runs an operation with the pinned `key`.
    ///
    /// # Errors
    /// If the key doesn't support the operation, or the device fails.
    pub async fn run(&self, key: &ManagedKey, operation: KeyOperation) -> Result<Secret<Vec<u8>>, KeyError> {
        let device = key.version.as_ref().and_then(|version| self.device.at_version(version)).unwrap_or_else(|| self.device.clone());
        let key = key.clone();
        match self.bounded(async move { run(device.as_ref(), &key, operation).await }).await {
            // The device had the key.
            Err(KeyError::Missing(text)) => Err(KeyError::Unavailable(text)),
            outcome => outcome,
        }
    }

    /// Signs `input`, or encrypts and decrypts its digest.
    ///
    /// # Errors
    /// As [`Self::run`].
    pub async fn test(&self, key: &ManagedKey, input: SignInput) -> Result<(), KeyError> {
        if key.mechanism.signs() {
            let use_pss = input.use_pss || key.mechanism == Mechanism::RsaPss;
            return self.run(key, KeyOperation::Sign(SignInput { use_pss, ..input })).await.map(drop);
        }
        let ciphertext = self.run(key, KeyOperation::Encrypt { plaintext: Secret::new(input.digest), associated: Vec::new() }).await?;
        self.run(key, KeyOperation::Decrypt { ciphertext: ciphertext.expose().clone(), associated: Vec::new() }).await.map(drop)
    }
}

fn invalid<T>(text: &str) -> Result<T, KeyError> {
    Err(KeyError::Invalid(text.to_owned()))
}

async fn pin(device: &dyn Device, public_key: Vec<u8>) -> Result<(Mechanism, Vec<u8>), KeyError> {
    match (device.mechanism(), KeySpec::of(&public_key)) {
        (Mechanism::AesGcm, _) => Ok((Mechanism::AesGcm, device.encrypt(Secret::new(CHECK_TEXT.to_vec()), Vec::new()).await?)),
        (Mechanism::RsaOaep, Some(KeySpec::Rsa(_))) => {
            let probe =
                |mechanism| device.decrypt(mechanism, encrypt_oaep(&public_key, mechanism, CHECK_TEXT).unwrap_or_default(), Vec::new());
            let mechanism = match probe(Mechanism::RsaOaep).await {
                Err(KeyError::Invalid(_)) => probe(Mechanism::RsaOaepSha1).await.map(|_| Mechanism::RsaOaepSha1)?,
                decrypted => decrypted.map(|_| Mechanism::RsaOaep)?,
            };
            Ok((mechanism, public_key))
        }
        (mechanism, Some(spec)) if matches!(spec, KeySpec::Ec(_)) == (mechanism == Mechanism::Ecdsa) => Ok((mechanism, public_key)),
        _ => invalid("the device's key doesn't fit the entry, or is not RSA with 2048, 3072 or 4096 bits, or ECDSA with a NIST curve"),
    }
}

async fn run(device: &dyn Device, key: &ManagedKey, operation: KeyOperation) -> Result<Secret<Vec<u8>>, KeyError> {
    match operation {
        KeyOperation::Sign(input) => sign(device, key, input).await.map(Secret::new),
        _ if key.mechanism.signs() => invalid("the key signs, and cannot encrypt or decrypt"),
        KeyOperation::Encrypt { associated, .. } | KeyOperation::Decrypt { associated, .. }
            if !associated.is_empty() && key.mechanism != Mechanism::AesGcm =>
        {
            invalid("associated data needs an AES key")
        }
        KeyOperation::Encrypt { plaintext, associated } if key.mechanism == Mechanism::AesGcm => {
            check_pinned(device, key).await?;
            device.encrypt(plaintext, associated).await.map(Secret::new)
        }
        KeyOperation::Encrypt { plaintext, .. } => encrypt_oaep(&key.pinned, key.mechanism, plaintext.expose())
            .map_or_else(|| invalid("the plaintext is too long for the key"), |bytes| Ok(Secret::new(bytes))),
        KeyOperation::Decrypt { ciphertext, associated } => match device.decrypt(key.mechanism, ciphertext, associated).await {
            Err(error @ KeyError::Invalid(_)) => check_pinned(device, key).await.and(Err(error)),
            decrypted => decrypted,
        },
    }
}

async fn sign(device: &dyn Device, key: &ManagedKey, input: SignInput) -> Result<Vec<u8>, KeyError> {
    let Some(spec) = KeySpec::of(key.public_key()).filter(|_| key.mechanism.signs()) else {
        return invalid("the key encrypts, and cannot sign");
    };
    match (key.mechanism, input.use_pss) {
        (Mechanism::RsaPkcs1, true) => return invalid("the key's mechanism is PKCS #1 v1.5, so it cannot sign with PSS"),
        (Mechanism::RsaPss, false) => return invalid("the key's mechanism is PSS, so it cannot sign with PKCS #1 v1.5"),
        _ if ![Hash::Sha2_256, Hash::Sha2_384, Hash::Sha2_512].contains(&input.hash) => {
            return invalid("the hash must be sha2-256, sha2-384 or sha2-512");
        }
        _ if input.digest.len() != input.hash.output_len() => {
            return invalid("the prehashed input does not have the length of the hash algorithm");
        }
        _ => {}
    }
    let input = spec.fit(input);
    let signature = device.sign(&input).await?;
    if verify(&key.pinned, spec, &input, &signature) {
        Ok(signature)
    } else {
        check_pinned(device, key).await.and(Err(KeyError::malformed("signature")))
    }
}

async fn check_pinned(device: &dyn Device, key: &ManagedKey) -> Result<(), KeyError> {
    if key.mechanism == Mechanism::AesGcm {
        return match device.decrypt(key.mechanism, key.pinned.clone(), Vec::new()).await {
            Err(KeyError::Invalid(_)) => Err("the device has another AES key than at the first use".to_owned().into()),
            decrypted => decrypted.map(drop),
        };
    }
    let (actual, expected) = (fingerprint(&device.public_key().await?), fingerprint(&key.pinned));
    if actual == expected {
        Ok(())
    } else {
        Err(format!("the device has the key with fingerprint {actual}, but {expected} is in use").into())
    }
}
