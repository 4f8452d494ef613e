//! Managed keys as certificate authorities.

use std::cell::OnceCell;

use ssh_key::certificate::{Builder, Certificate};
use ssh_key::public::{EcdsaPublicKey, KeyData, RsaPublicKey};
use ssh_key::{Algorithm, HashAlg, Mpint, Signature};

use super::authority::sign_with;
use super::key::ecdsa_signature;
use coffer_crypto::hash::Hash;
use coffer_sdk::EngineError;
use coffer_sdk::kms::{KeySpec, Mechanism, SignInput, fixed_signature};
use coffer_sdk::managed_key::{ManagedKey, ManagedKeys};
use coffer_sdk::toolkit::der;

pub(super) fn public_key(key: &ManagedKey) -> Result<KeyData, EngineError> {
    let parse = || match key.mechanism {
        Mechanism::Ecdsa => EcdsaPublicKey::from_sec1_bytes(&der::public_bits(key.public_key())?).ok().map(KeyData::Ecdsa),
        Mechanism::Rsa | Mechanism::RsaPkcs1 => {
            let (modulus, exponent) = der::rsa_public(key.public_key())?;
            RsaPublicKey::new(Mpint::from_bytes(&exponent).ok()?, Mpint::from_bytes(&modulus).ok()?).ok().map(KeyData::Rsa)
        }
        _ => None,
    };
    parse().ok_or_else(|| EngineError::Invalid(format!("managed key {:?} must sign with ECDSA or RSA PKCS #1 v1.5", key.name)))
}

/// The library's signer can't wait, so the certificate is built twice: for the message, and with its signature.
pub(super) async fn sign(
    keys: &ManagedKeys,
    key: &ManagedKey,
    hash: Option<HashAlg>,
    [draft, certificate]: [Builder; 2],
) -> Result<Certificate, EngineError> {
    let (public, spec, message) = (public_key(key)?, KeySpec::of(key.public_key()), OnceCell::new());
    let unsigned = sign_with(draft, &public, |tbs| message.set(tbs.to_vec()).ok().and(None));
    let Some(message) = message.into_inner() else { return unsigned };
    let digest = match (spec, hash) {
        (Some(curve @ KeySpec::Ec(_)), _) => curve.hash(),
        (_, Some(HashAlg::Sha512)) => Hash::Sha2_512,
        (_, Some(_)) => Hash::Sha2_256,
        (_, None) => Hash::Sha1,
    };
    let signature = keys.sign(key, SignInput::of_message(digest, false, &message)).await?;
    sign_with(certificate, &public, |_| match (&public, spec) {
        (KeyData::Ecdsa(public), Some(KeySpec::Ec(bits))) => ecdsa_signature(public.curve(), &fixed_signature(&signature, bits)?),
        _ => Signature::new(Algorithm::Rsa { hash }, signature.clone()).ok(),
    })
}
