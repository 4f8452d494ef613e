//! Validity periods of certificates: pure.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use x509_cert::der::DateTime;

use super::role::Role;
use coffer_sdk::{EngineError, FieldData, Mount};
use coffer_types::{Timestamp, Ttl};

/// Rule for certificates that would expire after their issuer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum LeafNotAfter {
    /// The request is rejected.
    #[default]
    Err,
    /// The certificate expires with its issuer.
    Truncate,
    Permit,
    /// As [`Self::Err`], also for intermediate authorities and ACME.
    #[serde(rename = "always_enforce_err")]
    AlwaysErr,
}

/// Limits for the validity of a certificate.
#[derive(Clone, Debug)]
pub(super) struct ValidityLimits {
    /// The validity if a request has none.
    ttl: Ttl,
    max_ttl: Ttl,
    /// A time of expiration that takes the place of `ttl` and limits `not_after`; may be empty.
    not_after: String,
    /// The limit for `not_after` in requests: `permit`, `forbid`, `ttl-limited`, or the latest time.
    not_after_bound: String,
    not_before: Ttl,
    /// Whether a request may replace `not_before`.
    may_backdate: bool,
}

/// A validity period, in seconds since 1970.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Validity {
    pub(super) not_before: u64,
    pub(super) not_after: u64,
}

impl ValidityLimits {
    /// Returns the limits for a new authority: those of the mount.
    pub(super) fn of_authority(mount: &Mount) -> Self {
        Self { may_backdate: true, ..Self::of_role(&Role::default(), mount) }
    }

    pub(super) fn of_role(role: &Role, mount: &Mount) -> Self {
        let or = |own: u64, mount: Ttl| if own == 0 { mount } else { Ttl(own) };
        Self {
            ttl: or(role.ttl, mount.default_ttl),
            max_ttl: or(role.max_ttl, mount.max_ttl),
            not_after: role.not_after.clone(),
            not_after_bound: role.not_after_bound.clone(),
            not_before: Ttl(role.not_before_duration),
            may_backdate: false,
        }
    }

    /// Returns the validity of a certificate that is issued `now` with the fields of `data`, and a warning for the client. `issuer`: when it
    /// expires, and what happens to certificates beyond that.
    ///
    /// # Errors
    /// If the validity is too long.
    pub(super) fn decide(
        &self,
        data: &FieldData,
        now: Timestamp,
        issuer: Option<(u64, LeafNotAfter)>,
    ) -> Result<(Validity, Option<String>), EngineError> {
        let requested = data.ttl("ttl")?.filter(|ttl| ttl.0 > 0);
        let time = data.text("not_after")?.filter(|text| !text.is_empty());
        if requested.is_some() && (time.is_some() || !self.not_after.is_empty()) {
            return Err(EngineError::invalid(
                "Either ttl or not_after should be provided. Both should not be provided in the same request.",
            ));
        }
        let longest = now.secs().saturating_add(self.max_ttl.0);
        let is_own = time.is_none();
        let time = time.or_else(|| (!self.not_after.is_empty()).then(|| self.not_after.clone()));
        let (mut not_after, mut warning) = match time {
            Some(text) => (self.time(&text, is_own, now, longest)?.min(parse_time(&self.not_after).unwrap_or(u64::MAX)), None),
            None => {
                let ttl = requested.unwrap_or(self.ttl);
                let text = || {
                    format!(
                        "TTL {:?} is longer than permitted maxTTL {:?}, so maxTTL is being used",
                        ttl.go_string(),
                        self.max_ttl.go_string()
                    )
                };
                (now.secs().saturating_add(ttl.0.min(self.max_ttl.0)), (ttl > self.max_ttl).then(text))
            }
        };
        match issuer {
            Some((end, LeafNotAfter::Truncate)) if end <= now.secs() => {
                return Err(EngineError::invalid(format!("the issuer has expired at {}", format_time(end))));
            }
            Some((end, LeafNotAfter::Err | LeafNotAfter::AlwaysErr)) if not_after > end => {
                return Err(EngineError::invalid(format!(
                    "cannot satisfy request, as TTL would result in notAfter of {} that is beyond the expiration of the CA certificate at {}",
                    format_time(not_after),
                    format_time(end)
                )));
            }
            Some((end, LeafNotAfter::Truncate)) if not_after > end => {
                not_after = end;
                warning = Some(format!("the certificate expires with its issuer, at {}", format_time(end)));
            }
            _ => {}
        }
        let backdated = data.ttl("not_before_duration")?.filter(|_| self.may_backdate).unwrap_or(self.not_before);
        Ok((Validity { not_before: now.secs().saturating_sub(backdated.0), not_after }, warning))
    }

    /// Parses `not_after`, and checks it unless it is the role's own.
    fn time(&self, text: &str, is_own: bool, now: Timestamp, longest: u64) -> Result<u64, EngineError> {
        let time = parse_time(text)
            .ok_or_else(|| EngineError::invalid(format!("not_after must be a time such as 2030-01-31T00:00:00Z, not {text:?}")))?;
        if time <= now.secs() {
            return Err(EngineError::invalid(format!("not_after is {text}, which has passed")));
        }
        let last = match self.not_after_bound.as_str() {
            _ if is_own => u64::MAX,
            "permit" => u64::MAX,
            "forbid" => return Err(EngineError::invalid("not_after is not allowed by this role")),
            "ttl-limited" => longest,
            bound => parse_time(bound).unwrap_or(0),
        };
        if time > last {
            return Err(EngineError::invalid(format!(
                "not_after of {text} is beyond {}, the last that this role allows",
                format_time(last)
            )));
        }
        Ok(time)
    }
}

/// Parses an RFC 3339 time into seconds since 1970. Certificates without a planned end have `9999-12-31T23:59:59Z` (RFC 5280, 4.1.2.5), which
/// is beyond the range of [`Timestamp::parse_rfc3339`].
pub(super) fn parse_time(text: &str) -> Option<u64> {
    let last_days = || text.parse::<DateTime>().ok().map(|time| time.unix_duration().as_secs());
    Timestamp::parse_rfc3339(text).map(Timestamp::secs).or_else(last_days)
}

/// Formats seconds since 1970 as RFC 3339, up to the last second of the year 9999.
pub(super) fn format_time(secs: u64) -> String {
    DateTime::from_unix_duration(Duration::from_secs(secs)).map_or_else(|_| secs.to_string(), |time| time.to_string())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    const NOW: Timestamp = Timestamp(1_800_000_000_000);
    const HOUR: u64 = 3600;

    /// Returns the validity in hours of a certificate with the fields of `requested`, and whether there is a warning.
    fn hours(role: Value, requested: Value, issuer: Option<(u64, LeafNotAfter)>) -> Result<(u64, bool), String> {
        let data = |value: Value| FieldData(value.as_object().unwrap().clone());
        let role = Role::default().changed(&data(role)).unwrap();
        let or = |own: u64, other: u64| Ttl(if own == 0 { other } else { own });
        let bounds = ValidityLimits {
            ttl: or(role.ttl, 2 * HOUR),
            max_ttl: or(role.max_ttl, 10 * HOUR),
            not_after: role.not_after,
            not_after_bound: role.not_after_bound,
            not_before: Ttl(role.not_before_duration),
            may_backdate: false,
        };
        let issuer = issuer.map(|(hours, then)| (NOW.secs() + hours * HOUR, then));
        let (validity, warning) = bounds.decide(&data(requested), NOW, issuer).map_err(|error| error.to_string())?;
        Ok(((validity.not_after - NOW.secs()) / HOUR, warning.is_some()))
    }

    #[test]
    fn certificates_have_the_requested_validity_up_to_the_limit() {
        let at = |hours: u64| format_time(NOW.secs() + hours * HOUR);
        for (role, requested, issuer, expected) in [
            (json!({}), json!({}), None, Ok((2, false))),
            (json!({ "ttl": "3h" }), json!({}), None, Ok((3, false))),
            (json!({ "ttl": "3h" }), json!({ "ttl": "4h" }), None, Ok((4, false))),
            (json!({}), json!({ "ttl": "40h" }), None, Ok((10, true))),
            (json!({ "max_ttl": "5h" }), json!({ "ttl": "6h" }), None, Ok((5, true))),
            (json!({}), json!({ "not_after": at(30) }), None, Ok((30, false))),
            (json!({ "not_after": at(30) }), json!({}), None, Ok((30, false))),
            (json!({ "not_after": at(3) }), json!({ "not_after": at(30) }), None, Ok((3, false))),
            (json!({ "not_after": at(30) }), json!({ "not_after": at(3) }), None, Ok((3, false))),
            (json!({ "not_after": at(30), "not_after_bound": "forbid" }), json!({}), None, Ok((30, false))),
            (json!({ "not_after_bound": "forbid" }), json!({ "not_after": at(1) }), None, Err("not allowed by this role")),
            (json!({ "not_after_bound": "ttl-limited" }), json!({ "not_after": at(10) }), None, Ok((10, false))),
            (json!({ "not_after_bound": "ttl-limited" }), json!({ "not_after": at(11) }), None, Err("the last that this role allows")),
            (json!({ "not_after_bound": at(20) }), json!({ "not_after": at(21) }), None, Err("the last that this role allows")),
            (json!({}), json!({ "not_after": "9999-12-31T23:59:59Z" }), None, Ok(((253_402_300_799 - NOW.secs()) / HOUR, false))),
            (json!({ "not_after": "9999-12-31T23:59:59Z" }), json!({}), None, Ok(((253_402_300_799 - NOW.secs()) / HOUR, false))),
            (json!({ "not_after_bound": "9999-12-31T23:59:59Z" }), json!({ "not_after": at(30) }), None, Ok((30, false))),
            (json!({}), json!({ "not_after": "10000-01-01T00:00:00Z" }), None, Err("must be a time")),
            (json!({}), json!({ "not_after": at(1), "ttl": 1 }), None, Err("Either ttl or not_after")),
            (json!({}), json!({ "not_after": "2020-01-01T00:00:00Z" }), None, Err("which has passed")),
            (json!({}), json!({ "not_after": "tomorrow" }), None, Err("must be a time")),
            (json!({}), json!({}), Some((1, LeafNotAfter::Err)), Err("beyond the expiration of the CA certificate")),
            (json!({}), json!({}), Some((1, LeafNotAfter::Truncate)), Ok((1, true))),
            (json!({}), json!({}), Some((1, LeafNotAfter::Permit)), Ok((2, false))),
            (json!({}), json!({}), Some((2, LeafNotAfter::Err)), Ok((2, false))),
        ] {
            let got = hours(role.clone(), requested.clone(), issuer);
            match expected {
                Ok(expected) => assert_eq!(got, Ok(expected), "{role} {requested}"),
                Err(text) => assert!(got.as_ref().is_err_and(|error| error.contains(text)), "{role} {requested} {got:?}"),
            }
        }
    }
}
