//! The key of an authority: in the mount's storage, or a managed key.

use std::sync::Arc;

use x509_cert::der::Decode;
use x509_cert::spki::SubjectPublicKeyInfoOwned;

use super::x509::algorithm::Algorithm;
use super::x509::key_pair::KeyPair;
use super::x509::key_type::KeyType;
use coffer_sdk::EngineError;
use coffer_sdk::kms::{Mechanism, SignInput};
use coffer_sdk::managed_key::{ManagedKey, ManagedKeys};
use coffer_sdk::toolkit::run_cpu_bound;

pub(super) enum Signer {
    Stored(Arc<KeyPair>),
    Managed(ManagedKey, ManagedKeys),
}

impl Signer {
    pub(super) fn public(&self) -> Result<SubjectPublicKeyInfoOwned, EngineError> {
        match self {
            Self::Stored(key) => key.public(),
            Self::Managed(key, _) => Ok(SubjectPublicKeyInfoOwned::from_der(key.public_key())?),
        }
    }

    /// A managed key may support PSS only.
    pub(super) fn algorithm(&self, key_type: KeyType, signature_bits: i64, use_pss: bool) -> Algorithm {
        Algorithm::of(key_type, signature_bits, use_pss || matches!(self, Self::Managed(key, _) if key.mechanism == Mechanism::RsaPss))
    }

    pub(super) async fn signature(&self, algorithm: Algorithm, message: &[u8]) -> Result<Vec<u8>, EngineError> {
        let signature = match self {
            Self::Managed(key, keys) => {
                return Box::pin(keys.sign(key, SignInput::of_message(algorithm.hash(), algorithm.is_pss(), message))).await;
            }
            Self::Stored(key) if matches!(**key, KeyPair::Rsa(_)) => {
                let (key, message) = (key.clone(), message.to_vec());
                run_cpu_bound(true, move || key.sign(algorithm, &message)).await?
            }
            Self::Stored(key) => key.sign(algorithm, message),
        };
        signature.ok_or_else(|| EngineError::Internal("the key does not support the signature algorithm".to_owned()))
    }

    /// Completes a certificate, signing request or revocation list, whose signed part is `tbs`.
    pub(super) async fn sign(&self, algorithm: Algorithm, tbs: &[u8]) -> Result<Vec<u8>, EngineError> {
        Ok(algorithm.append_signature(tbs, &self.signature(algorithm, tbs).await?)?)
    }
}
