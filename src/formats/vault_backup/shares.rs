//! Key shares: 32 bytes of values, then the x coordinate. With a threshold of one, the share is the key.

use super::BackupError;
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use coffer_crypto::shamir;
use coffer_types::Secret;

/// Length of a key.
pub const KEY_BYTES: usize = 32;
/// Length of a share of a key.
const SHARE_BYTES: usize = KEY_BYTES + 1;
/// Most combinations of shares that are tried to find a wrong one.
const COMBINATIONS_MAX: usize = 5_000;

/// Parses a key share or a key in hexadecimal or base64.
///
/// # Errors
/// If the text has another form or length.
pub fn parse_key(text: &str) -> Result<Secret<Vec<u8>>, BackupError> {
    let text = text.trim();
    let decoded = hex::decode(text).ok().or_else(|| STANDARD.decode(text).ok()).or_else(|| STANDARD_NO_PAD.decode(text).ok());
    match decoded.map(Secret::new) {
        Some(key) if matches!(key.expose().len(), KEY_BYTES | SHARE_BYTES) => Ok(key),
        Some(other) => Err(BackupError::Keys(format!(
            "an unseal key has {} bytes: expected {SHARE_BYTES}, or {KEY_BYTES} if there is only one key",
            other.expose().len()
        ))),
        None => Err(BackupError::Keys("an unseal key is neither hexadecimal nor base64".to_owned())),
    }
}

/// Combines `shares` to the key that `is_key` accepts.
///
/// # Errors
/// If there are too few shares, or none of their combinations is the key. Reports shares that are wrong if the others suffice.
pub fn combine(
    shares: &[Secret<Vec<u8>>],
    threshold: usize,
    is_key: impl Fn(&Secret<Vec<u8>>) -> bool,
) -> Result<Secret<Vec<u8>>, BackupError> {
    if shares.len() < threshold {
        return Err(BackupError::Keys(format!("{threshold} different unseal keys are required, got {}", shares.len())));
    }
    let combined = |selected: &[Secret<Vec<u8>>]| shamir::combine(selected).ok().filter(&is_key);
    if let Some(key) = combined(shares) {
        return Ok(key);
    }
    let mut selected: Vec<usize> = (0..threshold).collect();
    for _ in 0..COMBINATIONS_MAX {
        let some: Vec<_> = selected.iter().map(|at| shares[*at].clone()).collect();
        if combined(&some).is_some() {
            // Any valid share can replace one of the selected shares.
            let is_wrong = |at: &usize| {
                let replaced: Vec<_> = selected[1..].iter().chain([at]).map(|at| shares[*at].clone()).collect();
                !selected.contains(at) && combined(&replaced).is_none()
            };
            let wrong: Vec<String> = (0..shares.len()).filter(is_wrong).map(|at| (at + 1).to_string()).collect();
            return Err(BackupError::Keys(format!("unseal key {} is wrong: leave it out", wrong.join(" and "))));
        }
        if !advance(&mut selected, shares.len()) {
            break;
        }
    }
    Err(BackupError::Keys("the unseal keys do not decrypt this backup: they belong to another cluster, or were changed later".to_owned()))
}

/// Advances to the next combination of positions below `count`, in ascending order.
fn advance(selected: &mut [usize], count: usize) -> bool {
    let size = selected.len();
    let Some(at) = (0..size).rev().find(|at| selected[*at] < count - size + at) else { return false };
    selected[at] += 1;
    for next in at + 1..size {
        selected[next] = selected[next - 1] + 1;
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_crypto::entropy::SeededEntropy;

    #[test]
    fn a_wrong_share_is_named() {
        let mut shares = shamir::split(&SeededEntropy::new(1), &[7; 32], 5, 3).unwrap();
        let is_key = |key: &Secret<Vec<u8>>| key.expose() == &[7; 32];
        assert!(combine(&shares, 3, is_key).is_ok() && combine(&shares[1..4], 3, is_key).is_ok());
        let mut other = shares[1].expose().clone();
        other[3] ^= 1;
        shares[1] = Secret::new(other);
        let error = |shares: &[Secret<Vec<u8>>]| combine(shares, 3, is_key).unwrap_err().to_string();
        assert_eq!(error(&shares), "unseal key 2 is wrong: leave it out");
        assert!(error(&shares[..3]).contains("another cluster"));
        assert_eq!(error(&shares[..2]), "3 different unseal keys are required, got 2");
    }

    #[test]
    fn keys_are_parsed_in_both_forms() {
        let key = [0xF7; 33];
        for text in [hex::encode(key), STANDARD.encode(key), format!(" {}\n", hex::encode(key))] {
            assert_eq!(parse_key(&text).unwrap().expose(), &key);
        }
        assert!(parse_key("abcd").unwrap_err().to_string().contains("expected 33, or 32"));
        assert!(parse_key("s.ABC!").is_err());
    }
}
