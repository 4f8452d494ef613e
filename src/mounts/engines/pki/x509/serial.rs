//! Serial numbers of certificates: random, and in the format of the API, `3a:1f:…`.

use x509_cert::der;
use x509_cert::serial_number::SerialNumber;

use coffer_crypto::Entropy;
use coffer_crypto::entropy::random;

/// Generates a serial number of 20 bytes, the maximum of RFC 5280 (4.1.2.2). The first byte is neither zero nor negative.
///
/// # Errors
/// Never: the number is valid.
pub fn generate(entropy: &dyn Entropy) -> der::Result<SerialNumber> {
    let mut bytes: [u8; 20] = random(entropy);
    bytes[0] = bytes[0] & 0x7f | 0x40;
    SerialNumber::new(&bytes)
}

/// Formats a serial number for the API.
pub fn text(serial: &SerialNumber) -> String {
    let bytes = serial.as_bytes();
    let zeros = bytes.iter().take_while(|byte| **byte == 0).count();
    bytes[zeros..].iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().join(":")
}

/// Parses a serial number with colons or hyphens into the format of [`text`]; `None` if it is invalid.
pub fn parse(written: &str) -> Option<String> {
    let text = written.trim().replace('-', ":").to_ascii_lowercase();
    let is_byte = |part: &str| part.len() == 2 && part.bytes().all(|byte| byte.is_ascii_hexdigit());
    // The maximum length of a serial number, and a leading zero.
    (text.len() < 21 * 3 && text.split(':').all(is_byte)).then_some(text)
}

/// Parses the format of [`text`].
pub fn number(text: &str) -> Option<SerialNumber> {
    SerialNumber::new(&hex::decode(text.replace(':', "")).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_crypto::entropy::SeededEntropy;

    #[test]
    fn serial_numbers_have_a_fixed_length_and_a_text_format() {
        let entropy = SeededEntropy::new(1);
        for _ in 0..300 {
            let serial = generate(&entropy).unwrap();
            assert_eq!(text(&serial).len(), 59);
            assert_eq!(number(&text(&serial)), Some(serial));
        }
        assert_eq!(text(&SerialNumber::new(&[0, 0xab, 1]).unwrap()), "ab:01");
        for (written, expected) in [("AB-01", Some("ab:01")), ("ab:01", Some("ab:01")), ("ab:1", None), ("", None), ("xy", None)] {
            assert_eq!(parse(written).as_deref(), expected, "{written}");
        }
        assert_eq!(parse(&"ab:".repeat(40)), None);
    }
}
