//! Public keys that verify instance identity documents: those of AWS in `certificates.pem`, and those of `config/certificate/NAME`.
//!
//! AWS signs with 1024-bit DSA and RSA keys, and with SHA-1. Certificates only carry keys here: their dates and issuers are not checked.

use std::sync::LazyLock;

use aws_lc_rs::digest;
use aws_lc_rs::signature::{
    RSA_PKCS1_1024_8192_SHA1_FOR_LEGACY_USE_ONLY, RSA_PKCS1_1024_8192_SHA256_FOR_LEGACY_USE_ONLY, UnparsedPublicKey,
};
use dsa::pkcs8::DecodePublicKey;
use dsa::signature::hazmat::PrehashVerifier;
use serde::{Deserialize, Serialize};
use x509_parser::prelude::{FromDer, X509Certificate};
use x509_parser::public_key::PublicKey;

use coffer_sdk::toolkit::{FromRequest, StoredObject};
use coffer_sdk::{BarrierError, Call, EngineError, Field, FieldType, Storage, base64};
use coffer_types::pem;

pub(super) const FIELDS: &[Field] = &[
    Field::new("aws_public_cert", FieldType::Text, "Certificate of AWS with a DSA or RSA key, in PEM or in the base64 of it. Required."),
    Field::new("type", FieldType::Text, "Login field that the certificate verifies: pkcs7, or identity with its signature.")
        .with_default("pkcs7"),
    Field::new("document_type", FieldType::Text, "Other name of type, which hvac sends."),
];

static AWS_KEYS: LazyLock<Vec<VerifyingKey>> = LazyLock::new(|| {
    let blocks = pem::blocks(include_bytes!("certificates.pem")).unwrap_or_default();
    blocks.iter().filter_map(|block| VerifyingKey::of_certificate(&block.der)).collect()
});

/// Hash function of a signature.
#[derive(Clone, Copy)]
pub(super) enum Digest {
    Sha1,
    Sha256,
}

impl Digest {
    pub(super) fn of(self, bytes: &[u8]) -> digest::Digest {
        match self {
            Self::Sha1 => digest::digest(&digest::SHA1_FOR_LEGACY_USE_ONLY, bytes),
            Self::Sha256 => digest::digest(&digest::SHA256, bytes),
        }
    }
}

/// Bytes with a signature that is not verified yet.
pub(super) struct SignedMessage {
    pub(super) bytes: Vec<u8>,
    pub(super) digest: Digest,
    pub(super) signature: Vec<u8>,
}

impl SignedMessage {
    /// Reports whether AWS, or the key of one of `certificates`, has signed the message. Takes milliseconds.
    pub(super) fn is_authentic(&self, certificates: &[Certificate]) -> bool {
        certificates.iter().filter_map(Certificate::key).any(|key| key.verifies(self)) || AWS_KEYS.iter().any(|key| key.verifies(self))
    }
}

enum VerifyingKey {
    Dsa(dsa::VerifyingKey),
    /// `RSAPublicKey` in DER.
    Rsa(Vec<u8>),
}

impl VerifyingKey {
    fn of_certificate(der: &[u8]) -> Option<Self> {
        let (_, certificate) = X509Certificate::from_der(der).ok()?;
        let info = certificate.public_key();
        match info.parsed() {
            Ok(PublicKey::RSA(_)) => Some(Self::Rsa(info.subject_public_key.data.to_vec())),
            _ => dsa::VerifyingKey::from_public_key_der(info.raw).ok().map(Self::Dsa),
        }
    }

    fn verifies(&self, SignedMessage { bytes, digest, signature }: &SignedMessage) -> bool {
        match self {
            Self::Dsa(key) => dsa::Signature::try_from(signature.as_slice())
                .is_ok_and(|parsed| key.verify_prehash(digest.of(bytes).as_ref(), &parsed).is_ok()),
            Self::Rsa(key) => {
                let algorithm = match digest {
                    Digest::Sha1 => &RSA_PKCS1_1024_8192_SHA1_FOR_LEGACY_USE_ONLY,
                    Digest::Sha256 => &RSA_PKCS1_1024_8192_SHA256_FOR_LEGACY_USE_ONLY,
                };
                UnparsedPublicKey::new(algorithm, key).verify(bytes, signature).is_ok()
            }
        }
    }
}

/// Form in which a login sends the document.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum DocumentForm {
    #[default]
    Pkcs7,
    Identity,
}

/// Stored certificate. The fields are those of the API.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Certificate {
    /// Certificate in PEM.
    aws_public_cert: String,
    #[serde(rename = "type")]
    form: DocumentForm,
}

impl Certificate {
    /// Loads the certificates for one form of documents.
    pub(super) fn load_all(storage: &mut Storage<'_>, form: DocumentForm) -> Result<Vec<Self>, BarrierError> {
        let mut certificates = Vec::new();
        for name in storage.list_all(Self::PREFIX)? {
            certificates.extend(Self::load(storage, &name)?.filter(|certificate| certificate.form == form));
        }
        Ok(certificates)
    }

    fn key(&self) -> Option<VerifyingKey> {
        VerifyingKey::of_certificate(&pem::first_block(self.aws_public_cert.as_bytes()).ok()?.der)
    }
}

impl StoredObject for Certificate {
    const PREFIX: &'static str = "config/certificate/";
}

impl FromRequest for Certificate {
    fn from_request(existing: Option<Self>, call: &Call<'_>, _: &mut Storage<'_>) -> Result<Self, EngineError> {
        let (mut certificate, data) = (existing.unwrap_or_default(), call.data());
        if let Some(text) = data.text("aws_public_cert")? {
            certificate.aws_public_cert = base64::decode(&text).ok().and_then(|bytes| String::from_utf8(bytes).ok()).unwrap_or(text);
        }
        certificate.form = match data.text("type")?.or(data.text("document_type")?).as_deref() {
            None | Some("") => certificate.form,
            Some("pkcs7") => DocumentForm::Pkcs7,
            Some("identity") => DocumentForm::Identity,
            Some(_) => return Err(EngineError::invalid("type must be pkcs7 or identity")),
        };
        match certificate.key() {
            Some(_) => Ok(certificate),
            None => Err(EngineError::invalid("aws_public_cert must be a certificate in PEM with a DSA or RSA key")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A certificate's own signature detects a wrong character, and is a real signature of AWS for each kind of key.
    #[test]
    fn each_key_of_aws_verifies_its_own_certificate() {
        let blocks = pem::blocks(include_bytes!("certificates.pem")).unwrap();
        assert_eq!((blocks.len(), AWS_KEYS.len()), (56, 56));
        for (block, key) in blocks.iter().zip(AWS_KEYS.iter()) {
            let (_, certificate) = X509Certificate::from_der(&block.der).unwrap();
            let verifies = |digest| {
                let (bytes, signature) = (certificate.tbs_certificate.as_ref().to_vec(), certificate.signature_value.data.to_vec());
                key.verifies(&SignedMessage { bytes, digest, signature })
            };
            assert!(verifies(Digest::Sha1) != verifies(Digest::Sha256), "{}", certificate.raw_serial_as_string());
        }
    }
}
