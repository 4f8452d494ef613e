//! Lifetimes of tokens and leases, at creation and at each renewal. Pure.
//!
//! All times are in milliseconds since the epoch. An exceeded maximum is an error: a TTL of zero, which elsewhere means "no expiration",
//! can never result from rounding down (the class of CVE-2021-32923).

use serde::{Deserialize, Serialize};

use coffer_sdk::{Grant, Mount};
use coffer_types::{Timestamp, Ttl};

/// TTL limits of a mount, resolved against the system's limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TtlLimits {
    /// TTL if the request has none.
    pub default: Ttl,
    /// Maximum TTL, counted from the issue time.
    pub max: Ttl,
}

impl From<&Mount> for TtlLimits {
    fn from(mount: &Mount) -> Self {
        Self { default: mount.default_ttl, max: mount.max_ttl }
    }
}

/// TTL settings of a role, user or creator for a token or lease. Zero: not set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TtlTerms {
    /// Default TTL instead of the mount's, in seconds.
    #[serde(default)]
    pub default_secs: u64,
    /// Maximum TTL lower than the mount's, counted from the issue time, in seconds.
    #[serde(default)]
    pub max_secs: u64,
    /// Final expiration, counted from the issue time, in seconds.
    #[serde(default)]
    pub explicit_max_secs: u64,
    /// Period of a periodic token, in seconds: each renewal extends it by this time, without a maximum.
    #[serde(default)]
    pub period_secs: u64,
}

impl TtlTerms {
    /// Fills unset values with those of a token role.
    pub(super) fn or(self, role: Self) -> Self {
        self.with(role, |own, role| if role > 0 { role } else { own })
    }

    /// Combines the settings with those of a token role: of two limits, the lower one applies.
    pub(crate) fn within(self, role: Self) -> Self {
        self.with(role, |own, role| if own > 0 && role > 0 { own.min(role) } else { own.max(role) })
    }

    /// A token role has two settings, period and explicit maximum: `choose` combines each with the token's own.
    fn with(self, role: Self, choose: impl Fn(u64, u64) -> u64) -> Self {
        Self {
            explicit_max_secs: choose(self.explicit_max_secs, role.explicit_max_secs),
            period_secs: choose(self.period_secs, role.period_secs),
            ..self
        }
    }
}

impl From<&Grant> for TtlTerms {
    fn from(grant: &Grant) -> Self {
        Self {
            default_secs: grant.ttl.0,
            max_secs: grant.max_ttl.0,
            explicit_max_secs: grant.explicit_max_ttl.0,
            period_secs: grant.period.0,
        }
    }
}

/// Resulting lifetime.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Renewal {
    /// TTL from now on; never zero.
    pub ttl: Ttl,
    /// Expiration time.
    pub expires: Timestamp,
    /// Warnings for the client.
    pub warnings: Vec<String>,
}

/// The maximum TTL is exceeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("past the max TTL, cannot renew")]
pub struct MaxTtlReached;

/// Computes the lifetime from `now` on of something that was issued at `issued`, for a requested TTL (zero: none requested).
///
/// # Errors
/// If less than a second of the maximum is left.
pub fn grant(limits: TtlLimits, terms: &TtlTerms, asked: Ttl, issued: Timestamp, now: Timestamp) -> Result<Renewal, MaxTtlReached> {
    let mut warnings = Vec::new();
    let mut ends: Vec<(Timestamp, u64)> = Vec::new();
    let max = if terms.max_secs > 0 { terms.max_secs.min(limits.max.0) } else { limits.max.0 };
    let wanted = if terms.period_secs > 0 {
        if terms.period_secs > max {
            warnings.push(format!(
                "period of {:?} exceeded the effective max_ttl of {:?}; period value is capped accordingly",
                short(Ttl(terms.period_secs)),
                short(Ttl(max))
            ));
        }
        terms.period_secs.min(max)
    } else {
        ends.push((issued.plus(Ttl(max)), max));
        [asked.0, terms.default_secs, limits.default.0].into_iter().find(|secs| *secs > 0).unwrap_or(limits.max.0)
    };
    if terms.explicit_max_secs > 0 {
        ends.push((issued.plus(Ttl(terms.explicit_max_secs)), terms.explicit_max_secs));
    }
    let mut expires = now.plus(Ttl(wanted));
    if let Some((end, max)) = ends.into_iter().min()
        && end < expires
    {
        expires = end;
        if asked.0 > 0 || terms.period_secs > 0 {
            warnings.push(format!(
                "TTL of {:?} exceeded the effective max_ttl of {:?}; TTL value is capped accordingly",
                short(Ttl(wanted)),
                short(Ttl(max))
            ));
        }
    }
    let ttl = Ttl(expires.0.saturating_sub(now.0) / 1000);
    if ttl.0 == 0 {
        return Err(MaxTtlReached);
    }
    Ok(Renewal { ttl, expires, warnings })
}

/// Formats `72h` instead of `72h0m0s`.
fn short(ttl: Ttl) -> String {
    let text = ttl.go_string();
    let text = text.strip_suffix("m0s").map_or_else(|| text.clone(), |cut| format!("{cut}m"));
    text.strip_suffix("h0m").map_or_else(|| text.clone(), |cut| format!("{cut}h"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3600;
    const LIMITS: TtlLimits = TtlLimits { default: Ttl(HOUR), max: Ttl(10 * HOUR) };
    const ISSUED: Timestamp = Timestamp(1_000_000_500);

    #[track_caller]
    fn check(terms: TtlTerms, asked: u64, age_ms: u64, expected: Option<(u64, usize)>) {
        let given = grant(LIMITS, &terms, Ttl(asked), ISSUED, Timestamp(ISSUED.0 + age_ms)).ok();
        assert_eq!(given.map(|given| (given.ttl.0, given.warnings.len())), expected, "{terms:?} {asked} {age_ms}");
    }

    #[test]
    fn a_ttl_is_capped_by_the_lowest_maximum() {
        let none = TtlTerms::default();
        check(none, 0, 0, Some((HOUR, 0)));
        check(none, 60, 0, Some((60, 0)));
        check(none, 10 * HOUR, 0, Some((10 * HOUR, 0)));
        check(none, 10 * HOUR + 1, 0, Some((10 * HOUR, 1)));
        check(TtlTerms { default_secs: 30, ..none }, 0, 0, Some((30, 0)));
        check(TtlTerms { max_secs: 50, ..none }, 0, 0, Some((50, 0)));
        check(TtlTerms { max_secs: 50, ..none }, 51, 0, Some((50, 1)));
        check(TtlTerms { max_secs: 100 * HOUR, ..none }, 100 * HOUR, 0, Some((10 * HOUR, 1)));
        check(TtlTerms { explicit_max_secs: 300, ..none }, 1800, 0, Some((300, 1)));
        check(none, u64::MAX, 0, Some((10 * HOUR, 1)));
    }

    #[test]
    fn renewing_counts_from_issue_and_never_gives_zero() {
        let none = TtlTerms::default();
        let max_ms = 10 * HOUR * 1000;
        check(none, 0, max_ms - 2000, Some((2, 0)));
        check(none, 60, max_ms - 1000, Some((1, 1)));
        check(none, 60, max_ms - 999, None);
        check(none, 60, max_ms - 1, None);
        check(none, 60, max_ms, None);
        check(none, 60, max_ms + 1000, None);
        check(TtlTerms { explicit_max_secs: 300, ..none }, 0, 299_000, Some((1, 0)));
        check(TtlTerms { explicit_max_secs: 300, ..none }, 0, 300_000, None);
    }

    #[test]
    fn a_period_has_no_end_but_the_explicit_one() {
        let period = TtlTerms { period_secs: 600, ..TtlTerms::default() };
        check(period, 0, 0, Some((600, 0)));
        check(period, 5, 0, Some((600, 0)));
        check(period, 0, 1000 * HOUR * 1000, Some((600, 0)));
        check(TtlTerms { period_secs: 20 * HOUR, ..period }, 0, 0, Some((10 * HOUR, 1)));
        check(TtlTerms { max_secs: 60, ..period }, 0, 1000 * HOUR * 1000, Some((60, 1)));
        check(TtlTerms { explicit_max_secs: 700, ..period }, 0, 0, Some((600, 0)));
        check(TtlTerms { explicit_max_secs: 700, ..period }, 0, 200_000, Some((500, 1)));
        check(TtlTerms { explicit_max_secs: 700, ..period }, 0, 700_000, None);
    }

    #[test]
    fn warnings_speak_of_short_durations() {
        let terms = TtlTerms { explicit_max_secs: 300, ..TtlTerms::default() };
        let given = grant(LIMITS, &terms, Ttl(1800), ISSUED, ISSUED).unwrap();
        assert_eq!(given.warnings, ["TTL of \"30m\" exceeded the effective max_ttl of \"5m\"; TTL value is capped accordingly"]);
        assert_eq!(short(Ttl(72 * HOUR)), "72h");
        assert_eq!(short(Ttl(20)), "20s");
        assert_eq!(short(Ttl(630)), "10m30s");
    }
}
