//! Shamir's secret sharing over GF(256), in constant time (Shamir 1979; the field arithmetic is `vsss-rs`'s, without tables).
//!
//! A share is `y₁ … yₙ ‖ x`, as in Vault. If there is one share, it is the secret.

use vsss_rs::Gf256;

use super::Entropy;
use super::entropy::EntropyRng;
use coffer_types::Secret;

/// Splitting or combining failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ShamirError {
    /// Not `1 ≤ threshold ≤ shares ≤ 255`, or a threshold of one for several shares.
    #[error("invalid number of shares or threshold")]
    Parameters,
    /// Too few shares, of unequal length, or two with one x.
    #[error("too few or invalid shares")]
    Shares,
}

/// Splits `secret` into `shares` shares, of which `threshold` restore it. Fewer reveal nothing.
///
/// # Errors
/// [`ShamirError::Parameters`].
pub fn split(entropy: &dyn Entropy, secret: &[u8], shares: u8, threshold: u8) -> Result<Vec<Secret<Vec<u8>>>, ShamirError> {
    match (shares, threshold) {
        (1, 1) => return Ok(vec![Secret::new(secret.to_vec())]),
        (_, 0 | 1) | (0, _) => return Err(ShamirError::Parameters),
        _ if threshold > shares => return Err(ShamirError::Parameters),
        _ => {}
    }
    let split = Gf256::split_bytes(threshold.into(), shares.into(), secret, EntropyRng(entropy)).map_err(|_| ShamirError::Parameters)?;
    Ok(split
        .into_iter()
        .map(|mut share| {
            share.rotate_left(1);
            Secret::new(share)
        })
        .collect())
}

/// Combines shares of [`split`]. Wrong shares result in wrong bytes, not in an error, so the caller verifies the result.
///
/// # Errors
/// [`ShamirError::Shares`].
pub fn combine(shares: &[Secret<Vec<u8>>]) -> Result<Secret<Vec<u8>>, ShamirError> {
    if let [only] = shares {
        return Ok(only.clone());
    }
    let mut turned: Vec<Vec<u8>> = Vec::with_capacity(shares.len());
    for share in shares {
        let mut share = share.expose().clone();
        if share.len() < 2 || share.last() == Some(&0) || turned.iter().any(|other| other.first() == share.last()) {
            return Err(ShamirError::Shares);
        }
        share.rotate_right(1);
        turned.push(share);
    }
    let combined = Gf256::combine_bytes(&turned).map(Secret::new).map_err(|_| ShamirError::Shares);
    turned.iter_mut().for_each(zeroize::Zeroize::zeroize);
    combined
}

#[cfg(test)]
mod tests {
    use super::super::entropy::SeededEntropy;
    use super::*;

    #[test]
    fn any_threshold_of_shares_recovers_the_secret() {
        let entropy = SeededEntropy::new(3);
        let secret = [42; 32];
        let shares = split(&entropy, &secret, 5, 3).unwrap();
        assert!(shares.iter().all(|share| share.expose().len() == 33));
        for skip in 0..5 {
            let three: Vec<_> = (0..3).map(|n| shares[(skip + n) % 5].clone()).collect();
            assert_eq!(combine(&three).unwrap().expose(), &secret);
        }
        assert_ne!(combine(&shares[..2]).unwrap().expose(), &secret);
    }

    #[test]
    fn one_share_is_the_secret() {
        let shares = split(&SeededEntropy::new(3), &[1, 2, 3], 1, 1).unwrap();
        assert_eq!(combine(&shares).unwrap().expose(), &[1, 2, 3]);
    }

    #[test]
    fn inconsistent_shares_are_rejected() {
        let entropy = SeededEntropy::new(3);
        let shares = split(&entropy, &[42; 32], 3, 2).unwrap();
        assert_eq!(combine(&[shares[0].clone(), shares[0].clone()]).unwrap_err(), ShamirError::Shares);
        let mut zero = shares[1].expose().clone();
        *zero.last_mut().unwrap() = 0;
        assert_eq!(combine(&[shares[0].clone(), zero.into()]).unwrap_err(), ShamirError::Shares);
        assert_eq!(combine(&[shares[0].clone(), vec![1, 2].into()]).unwrap_err(), ShamirError::Shares);
        assert_eq!(combine(&[]).unwrap_err(), ShamirError::Shares);
        assert_eq!(split(&entropy, &[1], 3, 1).unwrap_err(), ShamirError::Parameters);
        assert_eq!(split(&entropy, &[1], 2, 3).unwrap_err(), ShamirError::Parameters);
    }
}
