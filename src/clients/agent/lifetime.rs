//! Renewal times of tokens, leases and certificates, and jitter for retries. Pure, except for randomness.

use std::time::Duration;

/// Fraction of a lifetime after which it is renewed.
const RENEWAL: f64 = 2.0 / 3.0;

/// Next step, and its delay after the grant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RenewalStep {
    /// Renew.
    Renew(Duration),
    /// Replace, because it cannot be renewed further.
    Replace(Duration),
    /// No expiration: keep.
    Keep,
}

/// Lifetime of a token, a lease or a certificate.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Lifetime {
    granted: Duration,
    is_renewable: bool,
    /// Fraction of the lifetime after which it is replaced if it cannot be renewed.
    threshold: f64,
}

impl Lifetime {
    /// Creates a lifetime as a server has granted it. Zero: no expiration.
    pub fn new(secs: u64, is_renewable: bool, threshold: f64) -> Self {
        Self { granted: Duration::from_secs(secs), is_renewable, threshold }
    }

    /// Returns the granted lifetime.
    pub fn granted(&self) -> Duration {
        self.granted
    }

    /// Returns the next step. `dice` is between 0 and 1, and spreads renewals of secrets that were granted at the same time.
    pub fn next(&self, dice: f64) -> RenewalStep {
        if self.granted.is_zero() {
            return RenewalStep::Keep;
        }
        let after = |part: f64| self.granted.mul_f64(part * (1.0 - dice.clamp(0.0, 1.0) / 20.0));
        if self.is_renewable { RenewalStep::Renew(after(RENEWAL)) } else { RenewalStep::Replace(after(self.threshold)) }
    }

    /// Returns the lifetime after a renewal. A much shorter grant means that the maximum TTL is near, so another renewal would not help.
    #[must_use]
    pub fn renewed(self, secs: u64, is_renewable: bool) -> Self {
        let granted = Duration::from_secs(secs);
        Self { granted, is_renewable: is_renewable && granted >= self.granted.mul_f64(0.9), ..self }
    }
}

/// Shortens the delay of a retry by up to a quarter, so that clients that failed together don't retry together.
pub fn with_jitter(delay: Duration) -> Duration {
    delay.mul_f64(1.0 - random_fraction() / 4.0)
}

/// Returns a random number between 0 and 1.
pub fn random_fraction() -> f64 {
    // Without randomness there is no jitter, which is no reason to fail.
    f64::from(getrandom::u32().unwrap_or(0)) / f64::from(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renewable_secrets_are_renewed_and_others_replaced() {
        let minutes = |minutes: u64| Duration::from_secs(minutes * 60);
        let hour = Lifetime::new(3600, true, 0.9);
        assert_eq!(hour.next(0.0), RenewalStep::Renew(minutes(40)));
        assert_eq!(hour.next(1.0), RenewalStep::Renew(minutes(38)));
        assert_eq!(hour.renewed(3600, true).next(0.0), RenewalStep::Renew(minutes(40)));
        assert_eq!(hour.renewed(600, true).next(0.0), RenewalStep::Replace(minutes(9)), "its longest time is near");
        assert_eq!(Lifetime::new(3600, false, 0.5).next(0.0), RenewalStep::Replace(minutes(30)));
        assert_eq!(Lifetime::new(0, true, 0.9).next(0.0), RenewalStep::Keep);
    }

    #[test]
    fn jitter_shortens_a_delay_by_up_to_a_quarter() {
        let millis: Vec<u128> = (0..100).map(|_| with_jitter(Duration::from_secs(1)).as_millis()).collect();
        assert!(millis.iter().all(|millis| (750..=1000).contains(millis)), "{millis:?}");
        assert!(millis.iter().any(|other| *other != millis[0]));
    }
}
