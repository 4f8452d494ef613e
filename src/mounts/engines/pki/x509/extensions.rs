//! Extensions of certificates and revocation lists (RFC 5280, 4.2 and 5.2).

use x509_cert::der::asn1::{Ia5String, ObjectIdentifier, OctetString};
use x509_cert::der::oid::AssociatedOid;
use x509_cert::der::oid::db::rfc5280;
use x509_cert::der::{self, Decode, Encode};
use x509_cert::ext::Extension;
use x509_cert::ext::pkix::crl::dp::DistributionPoint;
use x509_cert::ext::pkix::name::{DistributionPointName, GeneralName};
use x509_cert::ext::pkix::{
    AccessDescription, AuthorityInfoAccessSyntax, AuthorityKeyIdentifier, CrlDistributionPoints, FreshestCrl, SubjectKeyIdentifier,
};
use x509_cert::spki::SubjectPublicKeyInfoOwned;

use coffer_crypto::hash::Hash;

/// Encodes `value` as an extension.
///
/// # Errors
/// If the value has no encoding.
pub fn extension<T: AssociatedOid + Encode>(is_critical: bool, value: &T) -> der::Result<Extension> {
    Ok(Extension { extn_id: T::OID, critical: is_critical, extn_value: OctetString::new(value.to_der()?)? })
}

/// Finds and parses the extension of type `T`.
pub fn find<'e, T: AssociatedOid + Decode<'e>>(extensions: &'e [Extension]) -> Option<T> {
    let result = extensions.iter().find(|extension| extension.extn_id == T::OID)?;
    T::from_der(result.extn_value.as_bytes()).ok()
}

/// Returns the key identifier: the SHA-1 of the public key (RFC 5280, 4.2.1.2).
pub fn key_identifier(key: &SubjectPublicKeyInfoOwned) -> Vec<u8> {
    Hash::Sha1.digest(key.subject_public_key.raw_bytes())
}

/// Returns the subject key identifier extension.
pub fn subject_key(identifier: &[u8]) -> der::Result<Extension> {
    extension(false, &SubjectKeyIdentifier(OctetString::new(identifier)?))
}

/// Returns the authority key identifier extension.
pub fn authority_key(identifier: &[u8]) -> der::Result<Extension> {
    let key_identifier = Some(OctetString::new(identifier)?);
    extension(false, &AuthorityKeyIdentifier { key_identifier, ..AuthorityKeyIdentifier::default() })
}

fn uri(url: &String) -> der::Result<GeneralName> {
    Ia5String::new(url).map(GeneralName::UniformResourceIdentifier)
}

/// Returns the authority information access extension; `None` without URLs.
pub fn authority_information(ocsp_servers: &[String], issuing_certificates: &[String]) -> der::Result<Option<Extension>> {
    let all = |method: ObjectIdentifier, urls: &[String]| {
        let described = |url| Ok(AccessDescription { access_method: method, access_location: uri(url)? });
        urls.iter().map(described).collect::<der::Result<Vec<_>>>()
    };
    let all = [all(rfc5280::ID_AD_OCSP, ocsp_servers)?, all(rfc5280::ID_AD_CA_ISSUERS, issuing_certificates)?].concat();
    (!all.is_empty()).then(|| extension(false, &AuthorityInfoAccessSyntax(all))).transpose()
}

fn points(urls: &[String]) -> der::Result<Vec<DistributionPoint>> {
    let point = |url| {
        let distribution_point = Some(DistributionPointName::FullName(vec![uri(url)?]));
        Ok(DistributionPoint { distribution_point, reasons: None, crl_issuer: None })
    };
    urls.iter().map(point).collect()
}

/// Returns the CRL distribution points extension; `None` without URLs.
pub fn revocation_lists(urls: &[String]) -> der::Result<Option<Extension>> {
    (!urls.is_empty()).then(|| extension(false, &CrlDistributionPoints(points(urls)?))).transpose()
}

/// Returns the freshest CRL extension, with the URLs of delta lists; `None` without URLs.
pub fn delta_lists(urls: &[String]) -> der::Result<Option<Extension>> {
    (!urls.is_empty()).then(|| extension(false, &FreshestCrl(points(urls)?))).transpose()
}
