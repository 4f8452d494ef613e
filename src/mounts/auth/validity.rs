//! Validates the registered claims of a token: issuer, audience and times (RFC 7519, 4.1). Pure.
//!
//! [`Leeways`] allow for differing clocks, and for tokens without a beginning or an end.
//!
//! Not here: signatures (`coffer_crypto::jws`), claims that a role binds (`jwt::claims`).

use serde::{Deserialize, Serialize};
use serde_json::Value;

use coffer_crypto::jws::{Claims, JwtError};
use coffer_types::Timestamp;

/// Tolerances in seconds. 0 means the default, a negative value none.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Leeways {
    /// How long a token without `exp` is valid.
    pub(super) expiration: i64,
    /// How long before `exp` a token without `nbf` and `iat` is valid.
    pub(super) not_before: i64,
    /// Accepted difference between clocks.
    pub(super) clock_skew: i64,
}

const EXPIRATION: i64 = 150;
const NOT_BEFORE: i64 = 150;
const CLOCK_SKEW: i64 = 60;

fn leeway(set: i64, default: i64) -> i64 {
    if set == 0 { default } else { set.max(0) }
}

/// Returns a time claim in whole seconds.
fn time(claims: &Claims, name: &str) -> Result<Option<i64>, JwtError> {
    #[expect(clippy::cast_possible_truncation, reason = "a float that is too large is cut to the end of time")]
    match claims.get(name) {
        None | Some(Value::Null) => Ok(None),
        Some(Value::Number(number)) => Ok(number.as_f64().map(|seconds| seconds as i64).filter(|seconds| *seconds != 0)),
        Some(_) => Err(JwtError(format!("{name} is not a time"))),
    }
}

/// Checks that a token is valid now.
///
/// # Errors
/// If the token has expired, is not valid yet, or has none of the time claims.
pub(super) fn check_times(claims: &Claims, leeways: Leeways, now: Timestamp) -> Result<(), JwtError> {
    let (issued, begins, ends) = (time(claims, "iat")?, time(claims, "nbf")?, time(claims, "exp")?);
    let latest = issued.max(begins);
    let ends = match (ends, latest) {
        (Some(ends), _) => ends,
        (None, Some(latest)) => latest.saturating_add(leeway(leeways.expiration, EXPIRATION)),
        (None, None) => return Err(JwtError::new("it has none of iat, nbf and exp")),
    };
    let begins = begins.or(issued).unwrap_or_else(|| ends.saturating_sub(leeway(leeways.not_before, NOT_BEFORE)));
    let now = seconds(now);
    let skew = leeway(leeways.clock_skew, CLOCK_SKEW);
    if now.saturating_sub(skew) > ends {
        return Err(JwtError(format!("it has expired {} seconds ago", now.saturating_sub(ends))));
    }
    if now.saturating_add(skew) < begins {
        return Err(JwtError(format!("it is not valid for another {} seconds", begins.saturating_sub(now))));
    }
    if issued.is_some_and(|issued| now.saturating_add(skew) < issued) {
        return Err(JwtError::new("it was issued in the future"));
    }
    Ok(())
}

/// Checks that a token expires within `most` seconds.
///
/// # Errors
/// If the token expires later, or has no `exp`.
pub(super) fn ends_within(claims: &Claims, most: u64, now: Timestamp) -> Result<(), JwtError> {
    let ends = time(claims, "exp")?.ok_or_else(|| JwtError::new("exp is missing"))?;
    let latest = i64::try_from(most).unwrap_or(i64::MAX).saturating_add(CLOCK_SKEW);
    match ends.saturating_sub(seconds(now)) <= latest {
        true => Ok(()),
        false => Err(JwtError(format!("it expires in more than {most} seconds"))),
    }
}

/// Checks that the time in `claim` is at most `age` seconds ago.
///
/// # Errors
/// If the time is older, or the claim is missing.
pub(super) fn check_age(claims: &Claims, claim: &str, age: u64, leeways: Leeways, now: Timestamp) -> Result<(), JwtError> {
    let at = time(claims, claim)?.ok_or_else(|| JwtError(format!("{claim} is missing")))?;
    let longest = i64::try_from(age).unwrap_or(i64::MAX).saturating_add(leeway(leeways.clock_skew, CLOCK_SKEW));
    match seconds(now).saturating_sub(at) <= longest {
        true => Ok(()),
        false => Err(JwtError(format!("{claim} is more than {age} seconds ago"))),
    }
}

fn seconds(now: Timestamp) -> i64 {
    i64::try_from(now.0 / 1000).unwrap_or(i64::MAX)
}

fn display(claim: Option<&Value>) -> String {
    claim.map_or_else(|| "missing".to_owned(), |value| value.to_string().chars().take(256).collect())
}

/// Checks the value of a claim.
///
/// # Errors
/// If the claim has another value, or is missing.
pub(super) fn check_is(claims: &Claims, claim: &str, expected: &str) -> Result<(), JwtError> {
    match claims.get(claim) {
        Some(Value::String(text)) if text == expected => Ok(()),
        other => Err(JwtError(format!("{claim} is {}, not {expected:?}", display(other)))),
    }
}

/// Returns the audiences of a token.
pub(super) fn audiences(claims: &Claims) -> Vec<&str> {
    match claims.get("aud") {
        Some(Value::String(one)) => vec![one],
        Some(Value::Array(several)) => several.iter().filter_map(Value::as_str).collect(),
        _ => Vec::new(),
    }
}

/// Checks that a token has one of the audiences.
///
/// # Errors
/// If the token has none of them.
pub(super) fn check_audience(claims: &Claims, expected: &[String]) -> Result<(), JwtError> {
    match audiences(claims).iter().any(|audience| expected.iter().any(|expected| expected == audience)) {
        true => Ok(()),
        false => Err(JwtError(format!("aud is {}, which is not bound to the role", display(claims.get("aud"))))),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const NOW: i64 = 1_000_000;

    #[track_caller]
    fn check(leeways: (i64, i64, i64), claims: Value, expected: &str) {
        let Value::Object(claims) = claims else { panic!("tests pass objects") };
        let leeways = Leeways { expiration: leeways.0, not_before: leeways.1, clock_skew: leeways.2 };
        let result = check_times(&claims, leeways, Timestamp(1000 * 1_000_000)).err().map(|error| error.0).unwrap_or_default();
        assert!(result.contains(expected) && result.is_empty() == expected.is_empty(), "{claims:?}: {result}");
    }

    #[test]
    fn times_are_checked_with_leeways() {
        let usual = (0, 0, 0);
        check(usual, json!({ "exp": NOW - 60 }), "");
        check(usual, json!({ "exp": NOW - 61 }), "expired 61 seconds ago");
        check((0, 0, -1), json!({ "exp": NOW }), "");
        check((0, 0, -1), json!({ "exp": NOW - 1 }), "expired");
        check((0, 0, 600), json!({ "exp": NOW - 600 }), "");
        check(usual, json!({ "exp": NOW + 9, "nbf": NOW + 60 }), "");
        check(usual, json!({ "exp": NOW + 99, "nbf": NOW + 61 }), "not valid for another 61 seconds");
        check(usual, json!({ "exp": NOW + 99, "nbf": NOW, "iat": NOW + 61 }), "issued in the future");
        check(usual, json!({ "exp": NOW as f64 + 0.5 }), "");
    }

    #[test]
    fn missing_times_are_derived_from_others() {
        check((0, 0, 0), json!({ "iat": NOW - 210 }), "");
        check((0, 0, 0), json!({ "iat": NOW - 211 }), "expired");
        check((-1, 0, 0), json!({ "iat": NOW - 61 }), "expired");
        check((1000, 0, 0), json!({ "nbf": NOW - 1060 }), "");
        check((0, 0, 0), json!({ "exp": NOW + 210 }), "");
        check((0, 0, 0), json!({ "exp": NOW + 211 }), "not valid for another 61 seconds");
        check((0, 3600, 0), json!({ "exp": NOW + 3660 }), "");
        check((0, 0, 0), json!({}), "none of iat, nbf and exp");
        check((0, 0, 0), json!({ "exp": 0, "iat": null }), "none of");
        check((0, 0, 0), json!({ "exp": "tomorrow" }), "exp is not a time");
        check((0, 0, 0), json!({ "exp": 1e300 }), "not valid for another");
    }

    #[test]
    fn the_time_until_expiration_is_limited() {
        let ends = |claims: Value| ends_within(claims.as_object().unwrap(), 100, Timestamp(1000 * 1_000_000)).is_ok();
        assert!(ends(json!({ "exp": NOW + 160 })) && !ends(json!({ "exp": NOW + 161 })) && !ends(json!({ "iat": NOW })));
    }

    #[test]
    fn an_old_authentication_is_refused() {
        let is_fresh = |claims: Value| {
            check_age(claims.as_object().unwrap(), "auth_time", 100, Leeways::default(), Timestamp(1000 * 1_000_000)).is_ok()
        };
        assert!(is_fresh(json!({ "auth_time": NOW - 160 })) && !is_fresh(json!({ "auth_time": NOW - 161 })) && !is_fresh(json!({})));
    }

    #[test]
    fn one_matching_audience_is_sufficient() {
        let is_for = |aud: Value| check_audience(json!({ "aud": aud }).as_object().unwrap(), &["a".to_owned(), "b".to_owned()]).is_ok();
        assert!(is_for(json!("b")) && is_for(json!(["x", "a"])));
        assert!(!is_for(json!("x")) && !is_for(json!([])) && !is_for(Value::Null) && !is_for(json!({ "a": "a" })));
    }
}
