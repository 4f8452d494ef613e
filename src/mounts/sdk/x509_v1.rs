//! X.509 version 1 certificates for tests: `rcgen` cannot create them.

use rcgen::SigningKey;
use x509_cert::Certificate;
use x509_cert::certificate::Version;
use x509_cert::der::asn1::BitString;
use x509_cert::der::{Decode, Encode};

/// Converts `certificate` to version 1: removes the fields of later versions and signs it again with the issuer's key.
pub fn as_x509_v1(certificate: &[u8], signer: &impl SigningKey) -> Vec<u8> {
    let mut made = Certificate::from_der(certificate).unwrap();
    made.tbs_certificate.version = Version::V1;
    made.tbs_certificate.extensions = None;
    let signature = signer.sign(&made.tbs_certificate.to_der().unwrap()).unwrap();
    made.signature = BitString::from_bytes(&signature).unwrap();
    made.to_der().unwrap()
}
