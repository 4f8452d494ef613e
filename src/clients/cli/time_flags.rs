//! Flags with a point in time. A time of day is in the zone of this machine.

use jiff::tz::TimeZone;

use crate::args::Flag;
use crate::failure::Failure;
use coffer_types::{Clock as _, SystemClock, Timestamp, point_in_time};

pub const AT: Flag = Flag::text("at", "Read the state at this time: 14:06, -1h, \"2026-12-30 14:06\" or RFC 3339. Requires history.");

/// A time for the server.
pub struct ResolvedTime {
    pub text: String,
    /// Names the zone, if one was assumed.
    pub notice: Option<String>,
}

/// Resolves the value of `flag`. An age is left to the server, whose clock has dated the changes.
pub fn resolve(flag: &str, text: &str) -> Result<ResolvedTime, Failure> {
    let now = SystemClock.now();
    if point_in_time::parse_exact(text, now).is_some() {
        return Ok(ResolvedTime { text: text.to_owned(), notice: None });
    }
    let time = point_in_time::parse(text, now, &TimeZone::system()).map_err(|error| Failure::local(format!("Invalid -{flag}: {error}")))?;
    let time = if flag == "to" { point_in_time::end_of(text, time) } else { time };
    Ok(ResolvedTime { text: time.rfc3339(), notice: Some(format!("-{flag} is {} in {}", local(time), zone_name())) })
}

pub fn zone_name() -> String {
    TimeZone::system().iana_name().unwrap_or("this machine's time zone").to_owned()
}

/// Formats a time in this machine's zone, as the flags accept it.
pub fn local(time: Timestamp) -> String {
    let exact = i64::try_from(time.0).ok().and_then(|millis| jiff::Timestamp::from_millisecond(millis).ok()).unwrap_or_default();
    format!("{:.3}", exact.display_with_offset(TimeZone::system().to_offset(exact)))
}
