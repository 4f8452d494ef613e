//! Certificate signing requests (PKCS#10, RFC 2986): creates them, and parses those of clients.

use x509_cert::attr::{Attribute, Attributes};
use x509_cert::der::asn1::{Any, OctetString};
use x509_cert::der::oid::AssociatedOid;
use x509_cert::der::oid::db::rfc5912::ID_EXTENSION_REQ;
use x509_cert::der::{self, Decode, Encode, ErrorKind, Tag, TagNumber, Tagged as _};
use x509_cert::ext::Extension;
use x509_cert::ext::pkix::SubjectAltName;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::name::Name;
use x509_cert::request::{CertReq, CertReqInfo, ExtensionReq, Version};
use x509_cert::spki::SubjectPublicKeyInfoOwned;

use super::algorithm::proves_possession;
use super::certificate::signed_part;
use super::{alt_names, pem};

/// A certificate signing request. Its signature proves that the client has the private key.
#[derive(Clone, Debug)]
pub struct SigningRequest {
    pub subject: Name,
    pub key: SubjectPublicKeyInfoOwned,
    pub extensions: Vec<Extension>,
}

impl SigningRequest {
    /// Parses PEM.
    ///
    /// # Errors
    /// With a text for the client.
    pub fn of_pem(text: &str) -> Result<Self, String> {
        let blocks = pem::blocks(text).unwrap_or_default();
        let der = blocks.into_iter().next().map(|(_, der)| der).ok_or("csr contains no data")?;
        Self::of_der(&der)
    }

    /// Parses DER and verifies the signature.
    ///
    /// # Errors
    /// With a text for the client.
    pub fn of_der(der: &[u8]) -> Result<Self, String> {
        let invalid = |error: der::Error| format!("certificate request could not be parsed: {error}");
        let CertReq { info, algorithm, signature } = CertReq::from_der(der).map_err(invalid)?;
        let is_proved = signed_part(der).and_then(|signed| proves_possession(&info.public_key, &algorithm, signed, signature.raw_bytes()));
        if !is_proved.map_err(invalid)? {
            return Err("the signature of the certificate request is invalid, or its algorithm is not supported".to_owned());
        }
        let requested = info.attributes.iter().find(|attribute| attribute.oid == ID_EXTENSION_REQ);
        let requested = requested.and_then(|attribute| attribute.values.iter().next());
        let extensions = requested.map(|value| value.decode_as::<Vec<Extension>>()).transpose().map_err(invalid)?;
        let mut extensions = extensions.unwrap_or_default();
        extensions
            .iter_mut()
            .filter(|extension| extension.extn_id == SubjectAltName::OID)
            .try_for_each(drop_registered_ids)
            .map_err(invalid)?;
        check_alt_names(&extensions)?;
        Ok(Self { subject: info.subject, key: info.public_key, extensions })
    }
}

/// Removes the names of type `registeredID` that the parser rejects for their short OID. No role allows that type.
fn drop_registered_ids(alt_names: &mut Extension) -> der::Result<()> {
    const REGISTERED_ID: Tag = Tag::ContextSpecific { constructed: false, number: TagNumber::N8 };
    let mut names = Vec::<Any>::from_der(alt_names.extn_value.as_bytes())?;
    names.retain(|name| name.tag() != REGISTERED_ID || name.to_der().is_ok_and(|der| GeneralName::from_der(&der).is_ok()));
    alt_names.extn_value = OctetString::new(names.to_der()?)?;
    Ok(())
}

/// Rejects names that certificates must not contain: they would be left out, or copied into a certificate that many clients cannot read.
fn check_alt_names(extensions: &[Extension]) -> Result<(), String> {
    let names = alt_names::find(extensions).map_err(|error| match error.kind() {
        ErrorKind::Value { tag: Tag::ObjectIdentifier } => "the OID of an otherName in the certificate request is invalid or not supported",
        _ => "the subject alternative names of the certificate request could not be parsed: hosts must be ASCII, as xn--bcher-kva.example.com",
    })?;
    let is_mapped = |name: &GeneralName| matches!(name, GeneralName::IpAddress(ip) if ip.as_bytes().starts_with(&IPV4_MAPPED));
    if names.0.iter().any(is_mapped) {
        return Err("the certificate request has an IPv4 address in the form of IPv6: write 10.0.0.1, not ::ffff:10.0.0.1".to_owned());
    }
    Ok(())
}

/// Prefix of IPv6 addresses that contain one of IPv4 (RFC 4291, 2.5.5.2).
const IPV4_MAPPED: [u8; 12] = [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff];

/// Returns the signed part of a request, in DER.
///
/// # Errors
/// If a value has no encoding.
pub fn tbs(subject: Name, public_key: SubjectPublicKeyInfoOwned, extensions: Vec<Extension>) -> der::Result<Vec<u8>> {
    let mut attributes = Attributes::new();
    if !extensions.is_empty() {
        attributes.insert(Attribute::try_from(ExtensionReq(extensions))?)?;
    }
    CertReqInfo { version: Version::V1, subject, public_key, attributes }.to_der()
}
