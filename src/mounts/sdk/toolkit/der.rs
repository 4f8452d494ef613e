//! Encodings of keys: PEM (RFC 7468), and parts of DER structures (RFC 5208, RFC 8017).

use x509_parser::asn1_rs::{FromDer, Integer, OctetString, Sequence};
use x509_parser::prelude::SubjectPublicKeyInfo;
use x509_parser::public_key::PublicKey;

use crate::base64;
use coffer_types::Secret;

/// Encodes `der` as PEM with the label `label`.
pub fn pem(label: &str, der: &[u8]) -> String {
    let text = base64::encode(der);
    let mut out = format!("-----BEGIN {label}-----\n");
    for line in text.as_bytes().chunks(64) {
        out.push_str(std::str::from_utf8(line).expect("base64 is ASCII"));
        out.push('\n');
    }
    out.push_str(&format!("-----END {label}-----\n"));
    out
}

/// Returns the key inside a PKCS#8 `PrivateKeyInfo`: an `RSAPrivateKey` for RSA, an `ECPrivateKey` for elliptic curves.
pub fn inner_key(pkcs8: &[u8]) -> Option<Secret<Vec<u8>>> {
    let (_, info) = Sequence::from_der(pkcs8).ok()?;
    let (rest, _version) = Integer::from_der(info.as_ref()).ok()?;
    let (rest, _algorithm) = Sequence::from_der(rest).ok()?;
    let (_, key) = OctetString::from_der(rest).ok()?;
    Some(Secret::new(key.as_ref().to_vec()))
}

/// Parses a sequence of integers. Returns them without leading zeros, and the bytes after the sequence.
pub fn numbers(der: &[u8]) -> Option<(Vec<Secret<Vec<u8>>>, &[u8])> {
    let (after, sequence) = Sequence::from_der(der).ok()?;
    let (mut rest, mut numbers) = (sequence.as_ref(), Vec::new());
    while !rest.is_empty() {
        let (more, number) = Integer::from_der(rest).ok()?;
        numbers.push(Secret::new(trimmed(number.as_ref()).to_vec()));
        rest = more;
    }
    Some((numbers, after))
}

/// Returns modulus and exponent of an RSA key's `SubjectPublicKeyInfo`.
pub fn rsa_public(spki: &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
    let (_, info) = SubjectPublicKeyInfo::from_der(spki).ok()?;
    match info.parsed().ok()? {
        PublicKey::RSA(key) => Some((trimmed(key.modulus).to_vec(), trimmed(key.exponent).to_vec())),
        _ => None,
    }
}

/// Returns the key inside a `SubjectPublicKeyInfo`: the point for elliptic curves.
pub fn public_bits(spki: &[u8]) -> Option<Vec<u8>> {
    let (_, info) = SubjectPublicKeyInfo::from_der(spki).ok()?;
    Some(info.subject_public_key.data.to_vec())
}

fn trimmed(number: &[u8]) -> &[u8] {
    let zeros = number.iter().take_while(|byte| **byte == 0).count();
    &number[zeros..]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pem_has_lines_of_64_characters() {
        let text = pem("PUBLIC KEY", &[0; 49]);
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!((lines[0], lines[1].len(), lines[2].len(), lines[3]), ("-----BEGIN PUBLIC KEY-----", 64, 4, "-----END PUBLIC KEY-----"));
        assert!(text.ends_with("-----\n"));
    }

    #[test]
    fn integers_are_parsed_with_the_bytes_after_them() {
        let (numbers, after) = super::numbers(&[0x30, 7, 2, 2, 0, 0x81, 2, 1, 5, 9]).unwrap();
        assert_eq!(numbers.iter().map(|number| number.expose().clone()).collect::<Vec<_>>(), [vec![0x81], vec![5]]);
        assert_eq!(after, [9]);
        assert!(super::numbers(&[0x30, 7, 2]).is_none());
    }
}
