//! Certificate revocation lists (RFC 5280, 5): complete lists and delta lists.

use x509_cert::Version;
use x509_cert::crl::{RevokedCert, TbsCertList};
use x509_cert::der::asn1::Uint;
use x509_cert::der::{self, Encode};
use x509_cert::ext::Extension;
use x509_cert::ext::pkix::{BaseCrlNumber, CrlNumber};
use x509_cert::name::Name;

use super::algorithm::Algorithm;
use super::certificate::time;
use super::extensions::{authority_key, extension};

/// An unsigned revocation list.
#[derive(Clone, Debug)]
pub struct RevocationList {
    pub issuer: Name,
    pub key_identifier: Vec<u8>,
    /// The CRL number, which grows from list to list.
    pub number: u64,
    /// The number of the complete list that a delta list adds to; `None` for a complete list.
    pub base: Option<u64>,
    /// Time of creation, in seconds since 1970.
    pub created: u64,
    pub next: u64,
    pub revoked: Vec<RevokedCert>,
    /// Extensions besides the authority key identifier and the numbers.
    pub extensions: Vec<Extension>,
}

impl RevocationList {
    /// Returns the signed part of the list, in DER.
    ///
    /// # Errors
    /// If a value has no encoding.
    pub fn into_tbs(self, algorithm: Algorithm) -> der::Result<Vec<u8>> {
        let number = |number: u64| Uint::new(&number.to_be_bytes());
        let mut extensions = vec![authority_key(&self.key_identifier)?, extension(false, &CrlNumber(number(self.number)?))?];
        if let Some(base) = self.base {
            extensions.push(extension(true, &BaseCrlNumber(number(base)?))?);
        }
        extensions.extend(self.extensions);
        let tbs_cert_list = TbsCertList {
            version: Version::V2,
            signature: algorithm.identifier()?,
            issuer: self.issuer,
            this_update: time(self.created)?,
            next_update: Some(time(self.next)?),
            revoked_certificates: (!self.revoked.is_empty()).then_some(self.revoked),
            crl_extensions: Some(extensions),
        };
        tbs_cert_list.to_der()
    }
}
