//! Keys of type `managed_key`: each version refers to a key on a device. Verification needs only the stored public key.

use super::key_type::KeyType;
use super::material::Material;
use super::open_keys::OpenVersion;
use super::transit_key;
use coffer_sdk::kms::KeySpec;
use coffer_sdk::managed_key::{KeySelector, ManagedKey};
use coffer_sdk::{Call, EngineError, Storage};
use coffer_types::Secret;

/// Prefix of an index of the keys of this type.
pub(super) const INDEX: &str = "managed/";

/// Returns the material of a new version, if `key_type` is `managed_key`.
pub(super) async fn bind(call: &Call<'_>, key_type: KeyType) -> Result<Option<Material>, EngineError> {
    let Some(selector) = KeySelector::for_type(call.data(), key_type == KeyType::Managed, KeyType::Managed.name())? else {
        return Ok(None);
    };
    let key = call.mount.managed_keys.get()?.bind(&selector).await?;
    Ok(Some(Material { private: Secret::default(), public: key.public_key().to_vec(), hmac_key: Secret::default(), managed: Some(key) }))
}

/// Returns the type of stored keys that have such a public key.
pub(super) fn public_type(public: &[u8]) -> Option<KeyType> {
    KeyType::parse(&match KeySpec::of(public)? {
        KeySpec::Rsa(bits) => format!("rsa-{bits}"),
        KeySpec::Ec(bits) => format!("ecdsa-p{bits}"),
    })
}

pub(super) fn key_of(version: &OpenVersion) -> Result<&ManagedKey, EngineError> {
    version.material.managed.as_ref().ok_or_else(|| EngineError::Internal("a version of a transit key lacks its managed key".to_owned()))
}

pub(super) fn refuse(key_type: KeyType, operation: &str) -> Result<(), EngineError> {
    if key_type == KeyType::Managed { Err(EngineError::Invalid(format!("managed keys do not support {operation}"))) } else { Ok(()) }
}

/// Runs the jobs of a batch in order, so that it takes one place in the key's queue. An unavailable device fails the batch.
pub(super) async fn run<J, D, F: Future<Output = Result<D, EngineError>>>(
    jobs: Vec<Result<J, EngineError>>,
    work: impl Fn(J) -> F,
) -> Result<Vec<Result<D, EngineError>>, EngineError> {
    let mut results = Vec::with_capacity(jobs.len());
    for job in jobs {
        results.push(match job {
            Ok(job) => match Box::pin(work(job)).await {
                Err(error @ EngineError::Unavailable(_)) => return Err(error),
                result => result,
            },
            Err(error) => Err(error),
        });
    }
    Ok(results)
}

pub(super) fn all(storage: &mut Storage<'_>) -> Result<Vec<ManagedKey>, EngineError> {
    let mut keys = Vec::new();
    for name in storage.list_all(INDEX)? {
        let Some(ring) = transit_key::load(storage, &name)? else { continue };
        for number in ring.first()..=ring.latest {
            keys.extend(transit_key::version(storage, &name, number)?.material.managed);
        }
    }
    Ok(keys)
}
