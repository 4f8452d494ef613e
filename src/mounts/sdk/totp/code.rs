//! Codes (RFC 4226, RFC 6238). Pure.

use subtle::ConstantTimeEq;

use coffer_crypto::hash::Hash;
use coffer_types::Secret;

/// Returns the code of `key` for the period with this number.
pub(super) fn code(hash: Hash, key: &Secret<Vec<u8>>, digits: u32, period: u64) -> String {
    let mac = hash.hmac(key, &period.to_be_bytes());
    // Dynamic truncation: the last four bits are the offset of the four bytes that the code is derived from.
    let at = usize::from(mac[mac.len() - 1] & 0xf);
    let number = u32::from_be_bytes([mac[at], mac[at + 1], mac[at + 2], mac[at + 3]]) & 0x7fff_ffff;
    format!("{:0width$}", number % 10_u32.pow(digits), width = digits as usize)
}

/// Returns the period whose code is `sent`: `now`, or one at most `skew` periods away.
pub(super) fn period_of(sent: &str, now: u64, skew: u64, code: impl Fn(u64) -> String) -> Option<u64> {
    let is_code_of = |period: &u64| bool::from(code(*period).as_bytes().ct_eq(sent.as_bytes()));
    (now.saturating_sub(skew)..=now + skew).find(is_code_of)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_match_the_test_vectors_of_rfc_6238() {
        // RFC 6238, appendix B.
        let key = |len| Secret::new(b"1234567890".iter().copied().cycle().take(len).collect::<Vec<u8>>());
        for (time, sha1, sha256, sha512) in [
            (59, "94287082", "46119246", "90693936"),
            (1_111_111_109, "07081804", "68084774", "25091201"),
            (20_000_000_000_u64, "65353130", "77737706", "47863826"),
        ] {
            assert_eq!(code(Hash::Sha1, &key(20), 8, time / 30), sha1);
            assert_eq!(code(Hash::Sha2_256, &key(32), 8, time / 30), sha256);
            assert_eq!(code(Hash::Sha2_512, &key(64), 8, time / 30), sha512);
        }
        assert_eq!(code(Hash::Sha1, &key(20), 6, 59 / 30), "287082");
    }

    #[test]
    fn a_code_is_valid_for_the_configured_number_of_periods() {
        let code = |period: u64| period.to_string();
        for (sent, skew, expected) in
            [("7", 0, Some(7)), ("8", 0, None), ("6", 1, Some(6)), ("8", 1, Some(8)), ("5", 1, None), ("9", 1, None)]
        {
            assert_eq!(period_of(sent, 7, skew, code), expected, "{sent} {skew}");
        }
        assert_eq!(period_of("0", 0, 1, code), Some(0));
    }
}
