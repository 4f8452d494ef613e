//! Decodes Kerberos' messages from DER. Pure.
//!
//! The decoder of `picky` adds up the lengths in a message before it checks them, which can overflow. So the structure is checked first.

use serde::de::DeserializeOwned;
use x509_parser::asn1_rs::{Any, Class, FromDer};

/// Maximum nesting of elements. Messages have about ten levels.
const DEPTH_MAX: usize = 24;
/// Highest tag that is encoded in one byte. Kerberos uses no others.
const TAG_MAX: u32 = 30;

/// Decodes one message.
pub fn decode<T: DeserializeOwned>(der: &[u8]) -> Option<T> {
    is_well_formed(der, DEPTH_MAX).then(|| picky_asn1_der::from_bytes(der).ok()).flatten()
}

/// Reports whether each element fits into its parent, and all tags of the protocol are explicit.
fn is_well_formed(mut elements: &[u8], depth: usize) -> bool {
    while !elements.is_empty() {
        let Ok((rest, element)) = Any::from_der(elements) else { return false };
        let is_valid = match element.header.is_constructed() {
            true => depth > 0 && is_well_formed(element.data, depth - 1),
            false => element.class() == Class::Universal,
        };
        if !is_valid || element.tag().0 > TAG_MAX {
            return false;
        }
        elements = rest;
    }
    true
}

#[cfg(test)]
mod tests {
    use picky_krb::messages::ApReq;

    use super::*;

    #[test]
    fn a_length_beyond_the_message_is_refused() {
        for tag in [0x6e, 0x4e] {
            assert!(decode::<ApReq>(&[[tag, 0x88].as_slice(), &[0xff; 8], &[0x30, 0]].concat()).is_none());
        }
    }
}
