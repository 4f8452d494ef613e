//! Parses the PKCS#7 signatures of instance identity documents (RFC 2315, section 9). Pure.
//!
//! AWS encodes them in BER with indefinite lengths, which the parsers of CMS in DER reject. Certificates in a message are ignored.
//! Not here: the keys, and the verification of the signature (`keys`).

use x509_parser::asn1_rs::{Any, Class, FromBer, Tag};

use super::keys::{Digest, SignedMessage};

/// Object identifiers, as encoded.
const SIGNED_DATA: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x07\x02";
const MESSAGE_DIGEST: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x09\x04";
const SHA1: &[u8] = b"\x2b\x0e\x03\x02\x1a";
const SHA256: &[u8] = b"\x60\x86\x48\x01\x65\x03\x04\x02\x01";
/// First byte of an encoded `SET OF`.
const SET_OF: u8 = 0x31;

/// Element of ASN.1, with its complete encoding.
struct Element<'b> {
    value: Any<'b>,
    encoded: &'b [u8],
}

impl<'b> Element<'b> {
    fn children(&self) -> Option<Vec<Self>> {
        elements(self.value.data)
    }

    /// Returns exactly `N` children.
    fn parts<const N: usize>(&self) -> Option<[Self; N]> {
        self.children()?.try_into().ok()
    }

    fn is_oid(&self, oid: &[u8]) -> bool {
        self.value.tag() == Tag::Oid && self.value.data == oid
    }

    /// Returns the bytes of an `OCTET STRING`, which BER may split into segments.
    fn octets(&self) -> Option<Vec<u8>> {
        match self.value.header.is_constructed() {
            true => Some(self.children()?.iter().flat_map(|segment| segment.value.data).copied().collect()),
            false => Some(self.value.data.to_vec()),
        }
    }
}

fn elements(mut bytes: &[u8]) -> Option<Vec<Element<'_>>> {
    let mut elements = Vec::new();
    while !bytes.is_empty() {
        let (rest, value) = Any::from_ber(bytes).ok()?;
        elements.push(Element { value, encoded: bytes.get(..bytes.len() - rest.len())? });
        bytes = rest;
    }
    Some(elements)
}

/// Returns the content of a message with one signer, and the signed attributes, which contain the digest of this content.
pub(super) fn parse(ber: &[u8]) -> Option<(Vec<u8>, SignedMessage)> {
    let [message] = elements(ber)?.try_into().ok()?;
    let [kind, explicit] = message.parts()?;
    let [signed_data] = explicit.parts().filter(|_| kind.is_oid(SIGNED_DATA))?;
    let fields = signed_data.children()?;
    let [_version, _digests, content_info, .., signers] = &fields[..] else { return None };
    let [_content_type, explicit] = content_info.parts()?;
    let [content] = explicit.parts()?;
    let content = content.octets()?;

    let [signer] = signers.parts()?;
    let fields = signer.children()?;
    let [_version, _issuer, algorithm, attributes, _signature_algorithm, signature, ..] = &fields[..] else { return None };
    let digest = match algorithm.children()?.first()? {
        oid if oid.is_oid(SHA1) => Digest::Sha1,
        oid if oid.is_oid(SHA256) => Digest::Sha256,
        _ => return None,
    };
    let [_, values] = attributes.children()?.iter().filter_map(Element::parts).find(|[oid, _]| oid.is_oid(MESSAGE_DIGEST))?;
    let [content_digest] = values.parts()?;
    if attributes.value.class() != Class::ContextSpecific || content_digest.value.data != digest.of(&content).as_ref() {
        return None;
    }
    // The signature covers the attributes with the tag of a set, instead of the implicit tag.
    let bytes = [&[SET_OF], attributes.encoded.get(1..)?].concat();
    Some((content, SignedMessage { bytes, digest, signature: signature.octets()? }))
}
