//! Certificates: creates and parses them.

use std::time::Duration;

use x509_cert::certificate::{Certificate, TbsCertificate, Version};
use x509_cert::der::asn1::{AnyRef, GeneralizedTime, UtcTime};
use x509_cert::der::{self, Decode, Encode, Reader, SliceReader};
use x509_cert::ext::Extension;
use x509_cert::ext::pkix::{AuthorityKeyIdentifier, BasicConstraints, KeyUsage, SubjectKeyIdentifier};
use x509_cert::name::Name;
use x509_cert::serial_number::SerialNumber;
use x509_cert::spki::SubjectPublicKeyInfoOwned;
use x509_cert::time::{Time, Validity};

use super::algorithm::{Algorithm, is_signed_by};
use super::{extensions, serial};

/// Encodes seconds since 1970 for certificates: with two digits for the year until 2049 (RFC 5280, 4.1.2.5).
///
/// # Errors
/// After the year 9999.
pub fn time(secs: u64) -> der::Result<Time> {
    let since = Duration::from_secs(secs);
    UtcTime::from_unix_duration(since).map(Time::UtcTime).or_else(|_| GeneralizedTime::from_unix_duration(since).map(Time::GeneralTime))
}

/// Returns the signed bytes of a signed structure: its first element.
pub fn signed_part(der: &[u8]) -> der::Result<&[u8]> {
    SliceReader::new(AnyRef::from_der(der)?.value())?.tlv_bytes()
}

/// An unsigned certificate.
#[derive(Clone, Debug)]
pub struct Template {
    pub serial: SerialNumber,
    pub subject: Name,
    pub key: SubjectPublicKeyInfoOwned,
    /// In seconds since 1970.
    pub not_before: u64,
    pub not_after: u64,
    pub extensions: Vec<Extension>,
}

impl Template {
    /// Returns the part of the certificate that `issuer` signs, in DER.
    ///
    /// # Errors
    /// If a value has no encoding.
    pub fn into_tbs(self, issuer: Name, algorithm: Algorithm) -> der::Result<Vec<u8>> {
        let tbs_certificate = TbsCertificate {
            version: Version::V3,
            serial_number: self.serial,
            signature: algorithm.identifier()?,
            issuer,
            validity: Validity { not_before: time(self.not_before)?, not_after: time(self.not_after)? },
            subject: self.subject,
            subject_public_key_info: self.key,
            issuer_unique_id: None,
            subject_unique_id: None,
            extensions: Some(self.extensions),
        };
        tbs_certificate.to_der()
    }
}

/// A parsed certificate.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ParsedCertificate {
    pub der: Vec<u8>,
    certificate: Certificate,
}

impl ParsedCertificate {
    /// Parses DER.
    ///
    /// # Errors
    /// If it is not a certificate.
    pub fn new(der: Vec<u8>) -> der::Result<Self> {
        Ok(Self { certificate: Certificate::from_der(&der)?, der })
    }

    pub fn subject(&self) -> &Name {
        &self.certificate.tbs_certificate.subject
    }
    pub fn issuer(&self) -> &Name {
        &self.certificate.tbs_certificate.issuer
    }
    pub fn key(&self) -> &SubjectPublicKeyInfoOwned {
        &self.certificate.tbs_certificate.subject_public_key_info
    }
    pub fn extensions(&self) -> &[Extension] {
        self.certificate.tbs_certificate.extensions.as_deref().unwrap_or_default()
    }
    /// Returns the serial number in the format of the API.
    pub fn serial(&self) -> String {
        serial::text(&self.certificate.tbs_certificate.serial_number)
    }
    /// In seconds since 1970.
    pub fn not_after(&self) -> u64 {
        self.certificate.tbs_certificate.validity.not_after.to_unix_duration().as_secs()
    }
    /// In seconds since 1970.
    pub fn not_before(&self) -> u64 {
        self.certificate.tbs_certificate.validity.not_before.to_unix_duration().as_secs()
    }
    /// Reports whether the certificate is that of an authority.
    pub fn is_ca(&self) -> bool {
        extensions::find::<BasicConstraints>(self.extensions()).is_some_and(|constraints| constraints.ca)
    }
    /// Reports whether the key may sign revocation lists. Without a key usage extension, it may.
    pub fn may_sign_lists(&self) -> bool {
        extensions::find::<KeyUsage>(self.extensions()).is_none_or(|usage| usage.crl_sign())
    }
    /// Reports whether the key may sign certificates. Without a key usage extension, it may.
    pub fn may_sign_certificates(&self) -> bool {
        extensions::find::<KeyUsage>(self.extensions()).is_none_or(|usage| usage.key_cert_sign())
    }
    /// Returns the subject key identifier, which certificates of this authority contain.
    pub fn key_identifier(&self) -> Vec<u8> {
        let message = extensions::find::<SubjectKeyIdentifier>(self.extensions());
        message.map_or_else(|| extensions::key_identifier(self.key()), |message| message.0.as_bytes().to_vec())
    }
    /// Returns the key identifier of the issuer in the format of the API. Without the extension: the own one if self-issued.
    pub fn authority_key_id(&self) -> Option<String> {
        let named = extensions::find::<AuthorityKeyIdentifier>(self.extensions()).and_then(|extension| extension.key_identifier);
        let bytes = named.map(|id| id.as_bytes().to_vec()).or_else(|| self.is_self_issued().then(|| self.key_identifier()))?;
        Some(bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().join(":"))
    }
    /// Reports whether subject and issuer are the same.
    pub fn is_self_issued(&self) -> bool {
        self.subject() == self.issuer()
    }
    /// Verifies that `authority` signed the certificate.
    pub fn is_issued_by(&self, authority: &Self) -> bool {
        let Certificate { signature_algorithm, signature, .. } = &self.certificate;
        let is_signed = |signed: &[u8]| is_signed_by(authority.key(), signature_algorithm, signed, signature.raw_bytes());
        self.issuer() == authority.subject() && signed_part(&self.der).and_then(is_signed).unwrap_or(false)
    }
}
