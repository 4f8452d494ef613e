//! Extensions that all certificates have.

use x509_cert::der::oid::AssociatedOid;
use x509_cert::ext::Extension;
use x509_cert::ext::pkix::{AuthorityKeyIdentifier, BasicConstraints, SubjectKeyIdentifier};

use super::issuer_cache::LoadedIssuer;
use super::names::CertificateNames;
use super::urls::{self, Urls};
use super::x509::extensions::{self, extension};
use coffer_sdk::{EngineError, Storage};

/// Extensions with the URLs of the issuer, its revocation lists and its OCSP server.
pub(super) fn places(urls: &Urls) -> Result<Vec<Extension>, EngineError> {
    let all = [
        extensions::authority_information(&urls.ocsp_servers, &urls.issuing_certificates)?,
        extensions::revocation_lists(&urls.crl_distribution_points)?,
        extensions::delta_lists(&urls.delta_crl_distribution_points)?,
    ];
    Ok(all.into_iter().flatten().collect())
}

/// Returns the subject alternative names; `None` if there are none.
pub(super) fn alt_names(names: &CertificateNames) -> Result<Option<Extension>, EngineError> {
    if names.alt_names.is_empty() {
        return Ok(None);
    }
    let encoded = names.alt_names.encoded();
    let encoded = encoded.map_err(|_| {
        EngineError::invalid("subject alternative names must be ASCII, except for the domains of hosts and e-mail addresses")
    })?;
    // Critical if the subject is empty (RFC 5280, 4.2.1.6).
    let is_critical = names.subject.name()?.is_empty();
    Ok(Some(extension(is_critical, &encoded)?))
}

/// Copies extensions of a certificate signing request, except for those that only the authority sets.
pub(super) fn add_others(extensions: &mut Vec<Extension>, requested: &[Extension]) {
    let ours = [BasicConstraints::OID, SubjectKeyIdentifier::OID, AuthorityKeyIdentifier::OID];
    for extension in requested {
        if !ours.contains(&extension.extn_id) && !extensions.iter().any(|known| known.extn_id == extension.extn_id) {
            extensions.push(extension.clone());
        }
    }
}

/// Returns the URLs for certificates of this issuer.
///
/// # Errors
/// If a template cannot be filled in.
pub(super) fn urls_of(storage: &mut Storage<'_>, signer: &LoadedIssuer) -> Result<Urls, EngineError> {
    let own = &signer.issuer.urls;
    let urls = if own.is_empty() { urls::load(storage)? } else { own.clone() };
    urls.filled(storage, &signer.issuer.issuer_id)
}
