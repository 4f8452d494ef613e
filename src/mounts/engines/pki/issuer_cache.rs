//! Issuer cache: issuers with their keys and chains, ready to sign.
//!
//! Entries cannot be stale: an issuer is used only if its row has the revision that it was loaded from.

use std::sync::Arc;

use quick_cache::sync::Cache;

use super::issuers::{self, Issuer, Usage};
use super::name_constraints::ChainConstraints;
use super::references::ISSUERS;
use super::signer::Signer;
use super::x509::algorithm::Algorithm;
use super::x509::certificate::{ParsedCertificate, Template};
use super::x509::key_type::KeyType;
use super::x509::pem;
use super::{chain, keys};
use coffer_sdk::managed_key::ManagedKeys;
use coffer_sdk::{EngineError, Storage};
use coffer_types::Revision;

/// Maximum number of cached issuers per mount.
const ISSUERS_MAX: usize = 256;

/// The cached issuers of one mount.
pub(super) struct IssuerCache {
    issuers: Cache<Box<str>, Arc<LoadedIssuer>>,
    managed_keys: ManagedKeys,
}

/// A loaded issuer.
pub(super) struct LoadedIssuer {
    /// Revision of the row; `None` if the current transaction has written it.
    revision: Option<Revision>,
    pub(super) issuer: Issuer,
    pub(super) certificate: ParsedCertificate,
    pub(super) key_identifier: Vec<u8>,
    key_type: Option<KeyType>,
    key: Option<Signer>,
    /// The issuer's certificate and those above it, in DER.
    pub(super) chain: Vec<Vec<u8>>,
    /// Whether each certificate of the chain is a root.
    pub(super) is_root: Vec<bool>,
    constraints: ChainConstraints,
}

impl IssuerCache {
    pub(super) fn new(managed_keys: ManagedKeys) -> Self {
        Self { issuers: Cache::new(ISSUERS_MAX), managed_keys }
    }

    /// Returns the issuer that `reference` means.
    ///
    /// # Errors
    /// If there is none.
    pub(super) fn open(&self, storage: &mut Storage<'_>, reference: &str) -> Result<Arc<LoadedIssuer>, EngineError> {
        let id = ISSUERS.resolve(storage, reference)?;
        let revision = storage.revision(&[ISSUERS.rows, &id].concat())?;
        if let Some(cached) = self.issuers.get(id.as_str()).filter(|cached| cached.revision == revision && revision.is_some()) {
            return Ok(cached);
        }
        let issuer = issuers::find(storage, &id)?;
        let opened = Arc::new(LoadedIssuer::open(storage, issuer, revision, &self.managed_keys)?);
        if revision.is_some() {
            self.issuers.insert(id.into(), opened.clone());
        }
        Ok(opened)
    }

    /// Invalidates a cached issuer.
    pub(super) fn forget(&self, id: &str) {
        self.issuers.remove(id);
    }
}

impl LoadedIssuer {
    fn open(
        storage: &mut Storage<'_>,
        mut issuer: Issuer,
        revision: Option<Revision>,
        managed_keys: &ManagedKeys,
    ) -> Result<Self, EngineError> {
        let certificate = issuer.parsed()?;
        issuer.usage = issuer.effective_usage(&certificate);
        let key = if issuer.key_id.is_empty() { None } else { Some(keys::open(storage, &issuer.key_id, managed_keys)?) };
        let chain = issuers::certificates(storage, issuer.chain())?;
        let chain: Vec<Vec<u8>> = chain.iter().filter_map(|text| pem::find(pem::CERTIFICATE, text)).collect();
        let parsed = chain.iter().cloned().map(ParsedCertificate::new).collect::<Result<Vec<_>, _>>()?;
        Ok(Self {
            revision,
            key_identifier: certificate.key_identifier(),
            key_type: KeyType::of(certificate.key()),
            key,
            is_root: parsed.iter().map(|certificate| chain::is_root(&parsed, certificate)).collect(),
            constraints: ChainConstraints::new(&parsed),
            chain,
            certificate,
            issuer,
        })
    }

    /// Returns the private key.
    ///
    /// # Errors
    /// If the key is not in this mount, or may not be used for that.
    pub(super) fn key(&self, usage: Usage) -> Result<(&Signer, KeyType), EngineError> {
        self.issuer.allow(usage)?;
        let elsewhere = || {
            let id = &self.issuer.issuer_id;
            EngineError::invalid(format!("unable to fetch corresponding key for issuer {id}; unable to use this issuer for signing"))
        };
        self.key.as_ref().zip(self.key_type).ok_or_else(elsewhere)
    }

    /// Reports whether the issuer can sign revocation lists.
    pub(super) fn signs_lists(&self) -> bool {
        self.key(Usage::CrlSigning).is_ok()
    }

    /// Returns the key and the algorithm that sign revocation lists or OCSP responses.
    pub(super) fn revocation_signer(&self, usage: Usage) -> Result<(&Signer, Algorithm), EngineError> {
        let (key, key_type) = self.key(usage)?;
        let requested = Algorithm::parse(&self.issuer.revocation_signature_algorithm).filter(|algorithm| algorithm.is_of(key_type));
        let algorithm = requested.unwrap_or_else(|| key.algorithm(key_type, 0, false));
        // OCSP clients that are written in Go cannot verify PSS.
        let avoids_pss = usage == Usage::OcspSigning && algorithm.is_pss();
        Ok((key, if avoids_pss { key.algorithm(key_type, algorithm.hash_bits(), false) } else { algorithm }))
    }

    /// Signs a certificate. `signature_bits` and `use_pss` are for RSA keys.
    ///
    /// # Errors
    /// If the issuer may not issue this certificate, or has no private key.
    pub(super) async fn sign(&self, template: Template, signature_bits: i64, use_pss: bool) -> Result<Vec<u8>, EngineError> {
        let (key, key_type) = self.key(Usage::IssuingCertificates)?;
        if !self.certificate.may_sign_certificates() {
            return Err(EngineError::invalid("the key usage of the issuer lacks keyCertSign, so clients would reject the certificate"));
        }
        self.constraints.check(&template.extensions)?;
        let algorithm = key.algorithm(key_type, signature_bits, use_pss);
        key.sign(algorithm, &template.into_tbs(self.certificate.subject().clone(), algorithm)?).await
    }
}
