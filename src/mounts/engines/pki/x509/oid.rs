//! Object identifiers from requests.
//!
//! `const-oid` 0.9 encodes some arcs wrongly, such as 128 and 16384, overflows on long ones, and neither decodes nor prints all identifiers
//! that it encodes. So `asn1-rs` converts between text and DER.

use x509_cert::der::asn1::ObjectIdentifier;
use x509_parser::asn1_rs::Oid;

/// Parses dotted text. `None` unless it has three or more arcs of up to 32 bits, of which the second is below 40.
pub fn parse(text: &str) -> Option<ObjectIdentifier> {
    let arcs: Vec<u64> = text.split('.').map(|arc| arc.parse::<u32>().ok().map(u64::from)).collect::<Option<_>>()?;
    let encoded = Oid::from(&arcs).ok()?;
    let oid = ObjectIdentifier::from_bytes(encoded.as_bytes()).or_else(|_| ObjectIdentifier::new(text)).ok()?;
    (oid.as_bytes() == encoded.as_bytes()).then_some(oid)
}

/// Decodes the value of an identifier in DER.
pub fn decode(bytes: &[u8]) -> Option<ObjectIdentifier> {
    if !(2..=ObjectIdentifier::MAX_SIZE).contains(&bytes.len()) {
        return None;
    }
    parse(&Oid::new(bytes.into()).to_id_string()).filter(|oid| oid.as_bytes() == bytes)
}

/// Returns the dotted text.
pub fn text(oid: &ObjectIdentifier) -> String {
    Oid::new(oid.as_bytes().into()).to_id_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identifiers_have_the_encoding_of_x_690() {
        for (dotted, der) in [
            ("1.2.3", "2a03"),
            ("2.5.29.32.0", "551d2000"),
            ("1.2.128", "2a8100"),
            ("1.3.6.1.4.1.16384.1", "2b0601040181800001"),
            ("1.2.4294967295", "2a8fffffff7f"),
        ] {
            let oid = parse(dotted).expect(dotted);
            assert_eq!((hex::encode(oid.as_bytes()).as_str(), text(&oid).as_str()), (der, dotted));
            assert_eq!(decode(oid.as_bytes()), Some(oid));
        }
        for invalid in
            ["", "0", "1.2", "3.1.1", "1.40.1", "1.2.", "1.2.x", "1.2.4294967296", "2.25.329800735698586629295641978511506172918"]
        {
            assert_eq!(parse(invalid), None, "{invalid}");
        }
        for invalid in [&[][..], &[0x2a], &[0x2a, 0x81], &[0x2a, 0x80, 0x01], &[0xff; 39], &[0x2a; 40]] {
            assert_eq!(decode(invalid), None, "{invalid:?}");
        }
    }
}
