//! Points in time as people type them.

use jiff::civil::{DateTime, Time};
use jiff::tz::TimeZone;

use super::{Timestamp, Ttl};

/// Request header that selects the time of a read.
pub const AT_HEADER: &str = "x-coffer-at";
/// Begins the warning of a response that has used this header.
pub const AT_WARNING: &str = "This is the state at";
/// Response header of a deletion: until when the history keeps the data. A warning would turn status 204 into 200.
pub const RETAINED_UNTIL_HEADER: &str = "x-coffer-retained-until";

const TEXT_BYTES_MAX: usize = 64;

/// Error of [`parse`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TimeError {
    /// The text has none of the forms.
    #[error("expected a time such as 14:06, -1h, \"2026-12-30 14:06\" or 2026-12-30T14:06:00Z")]
    Invalid,
    /// Daylight saving time repeats or skips the time.
    #[error("the clocks changed then, so this time is ambiguous: add its offset, as in 2026-10-25T02:30:00+02:00")]
    Ambiguous,
}

/// Parses the forms that need no time zone: RFC 3339, and an age such as `-1h` or `90m`.
pub fn parse_exact(text: &str, now: Timestamp) -> Option<Timestamp> {
    if !text.ends_with(['s', 'm', 'h', 'd']) {
        return Timestamp::parse_rfc3339(text);
    }
    let age = Ttl::parse(text.strip_prefix('-').unwrap_or(text)).ok()?;
    Some(Timestamp(now.0.saturating_sub(age.0.saturating_mul(1000))))
}

/// Parses any form. Times without an offset are in `zone`, and those without a date are of today.
///
/// # Errors
/// See [`TimeError`].
pub fn parse(text: &str, now: Timestamp, zone: &TimeZone) -> Result<Timestamp, TimeError> {
    if text.len() > TEXT_BYTES_MAX {
        return Err(TimeError::Invalid);
    }
    if let Some(time) = parse_exact(text, now) {
        return Ok(time);
    }
    let civil = parse_civil(text, now, zone).ok_or(TimeError::Invalid)?;
    let time = zone.to_ambiguous_timestamp(civil).unambiguous().map_err(|_| TimeError::Ambiguous)?;
    u64::try_from(time.as_millisecond()).map(Timestamp).map_err(|_| TimeError::Invalid)
}

/// As [`parse`], in UTC.
///
/// # Errors
/// See [`TimeError`].
pub fn parse_utc(text: &str, now: Timestamp) -> Result<Timestamp, TimeError> {
    parse(text, now, &TimeZone::UTC)
}

/// Returns the end of a range whose `text` has named `time`: a time of day without seconds includes its minute.
pub fn end_of(text: &str, time: Timestamp) -> Timestamp {
    if text.matches(':').count() == 1 { Timestamp(time.0.saturating_add(59_999)) } else { time }
}

fn parse_civil(text: &str, now: Timestamp, zone: &TimeZone) -> Option<DateTime> {
    // The parsers of civil times would ignore an offset or a zone.
    if !text.contains(':') || text.contains(['+', '[']) {
        return None;
    }
    if text.contains('-') {
        return text.parse().ok();
    }
    let padding = if text.find(':') == Some(1) { "0" } else { "" };
    let time: Time = [padding, text].concat().parse().ok()?;
    let now = jiff::Timestamp::from_millisecond(now.0.try_into().ok()?).ok()?;
    Some(zone.to_datetime(now).date().to_datetime(time))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn in_berlin(text: &str) -> Result<String, TimeError> {
        let now = Timestamp::parse_rfc3339("2026-12-30T14:00:00Z").unwrap();
        parse(text, now, &TimeZone::get("Europe/Berlin").unwrap()).map(Timestamp::rfc3339)
    }

    #[test]
    fn all_forms_name_the_same_time() {
        for text in ["9:00", "09:00:00", "-6h", "360m", "2026-12-30 09:00", "2026-12-30T08:00:00Z", "2026-12-30 03:00-05:00"] {
            assert_eq!(in_berlin(text).as_deref(), Ok("2026-12-30T08:00:00.000Z"), "{text}");
        }
    }

    #[test]
    fn a_range_includes_the_minute_of_a_time_without_seconds() {
        let ends = ["14:09", "2026-12-30 14:09", "14:09:30", "-1h"].map(|text| end_of(text, Timestamp(0)).0);
        assert_eq!(ends, [59_999, 59_999, 0, 0]);
    }

    #[test]
    fn unclear_times_are_refused() {
        for text in ["", "14", "1406", "25:00", "14:06+01:00", "14:06-05:00", "14:06Z", "yesterday", "2026-12-30", "1960-01-01 00:00"] {
            assert_eq!(in_berlin(text), Err(TimeError::Invalid), "{text}");
        }
        for text in ["2026-10-25 02:30", "2026-03-29 02:30"] {
            assert_eq!(in_berlin(text), Err(TimeError::Ambiguous), "{text}");
        }
    }
}
