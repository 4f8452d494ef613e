//! Wall time and durations, as the API formats them.

use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use jiff::fmt::rfc2822::{DateTimeParser, DateTimePrinter};

/// Wall time: milliseconds since 1970-01-01T00:00:00Z.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Timestamp(pub u64);

impl Timestamp {
    /// From whole seconds since the epoch.
    pub fn from_secs(secs: u64) -> Self {
        Self(secs.saturating_mul(1000))
    }
    /// Whole seconds since the epoch, rounded down.
    pub fn secs(self) -> u64 {
        self.0 / 1000
    }
    /// This time plus `ttl`, saturating.
    #[must_use]
    pub fn plus(self, ttl: Ttl) -> Self {
        Self(self.0.saturating_add(ttl.0.saturating_mul(1000)))
    }
    /// The time since `earlier`; zero if that is later.
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_millis(self.0.saturating_sub(earlier.0))
    }
    /// RFC 3339 in UTC with milliseconds, as in `2026-02-11T08:14:03.511Z`.
    pub fn rfc3339(self) -> String {
        let millis = i64::try_from(self.0).unwrap_or(i64::MAX);
        jiff::Timestamp::from_millisecond(millis).map_or_else(|_| "0001-01-01T00:00:00Z".to_owned(), |at| format!("{at:.3}"))
    }
    /// Parses RFC 3339; `None` if the text is invalid or before 1970.
    pub fn parse_rfc3339(text: &str) -> Option<Self> {
        let at: jiff::Timestamp = text.parse().ok()?;
        u64::try_from(at.as_millisecond()).ok().map(Self)
    }
    /// The form of HTTP headers, in whole seconds: `Wed, 11 Feb 2026 08:14:03 GMT`.
    pub fn http_date(self) -> String {
        let secs = i64::try_from(self.secs()).unwrap_or(i64::MAX);
        let at = jiff::Timestamp::from_second(secs).unwrap_or_default();
        DateTimePrinter::new().timestamp_to_rfc9110_string(&at).unwrap_or_default()
    }
    /// Parses such a date; `None` if it is invalid or before 1970.
    pub fn parse_http_date(text: &str) -> Option<Self> {
        let at = DateTimeParser::new().parse_timestamp(text).ok()?;
        u64::try_from(at.as_second()).ok().map(Self::from_secs)
    }
}

/// The wall clock. Timers use `tokio::time`; this is for times that are stored or displayed.
pub trait Clock: Send + Sync + 'static {
    /// The time now.
    fn now(&self) -> Timestamp;

    /// The time since this clock has jumped, unless it has jumped back. `None` for a clock that isn't watched.
    fn since_jump(&self) -> Option<Duration> {
        None
    }
}

/// The system's clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    fn now(&self) -> Timestamp {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let millis = u64::try_from(since.as_millis()).unwrap_or(u64::MAX);
        Timestamp(millis.saturating_add_signed(coffer_chaos::clock_offset_ms!()))
    }
}

/// A time to live, in whole seconds. Zero usually means "the default of the mount".
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, serde::Serialize, serde::Deserialize)]
pub struct Ttl(pub u64);

/// Text that isn't a duration.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[error("{0:?} is not a duration: use seconds (90) or units (1h30m, 45s, 7d)")]
pub struct TtlError(pub String);

impl Ttl {
    /// No duration, or "not specified".
    pub const ZERO: Self = Self(0);
    /// The longest duration: Go's durations can't hold more (292 years).
    pub const MAX: Self = Self(i64::MAX as u64 / 1_000_000_000);

    /// Parses durations as Vault's clients send them: whole seconds (`"90"`) or a Go duration (`1h30m`, `1.5h`, `1500ms`) plus `d` for
    /// days.
    ///
    /// Rounded down to whole seconds, but never to zero, which would mean "not specified": `500ms` is one second.
    ///
    /// # Errors
    /// If the text is invalid, negative, or too long a duration.
    pub fn parse(text: &str) -> Result<Self, TtlError> {
        let invalid = || TtlError(text.chars().take(64).collect());
        let trimmed = text.trim();
        if trimmed.is_empty() {
            return Ok(Self::ZERO);
        }
        if let Ok(secs) = trimmed.parse::<u64>() {
            return Self::of(secs).ok_or_else(invalid);
        }
        let (mut rest, mut nanos) = (trimmed, 0_u128);
        while !rest.is_empty() {
            let digits = rest.find(|c: char| !c.is_ascii_digit() && c != '.').ok_or_else(invalid)?;
            let (number, tail) = rest.split_at(digits);
            let unit_len = tail.find(|c: char| c.is_ascii_digit() || c == '.').unwrap_or(tail.len());
            let (unit, tail) = tail.split_at(unit_len);
            let more = unit_nanos(unit).and_then(|unit| times(number, unit));
            nanos = more.and_then(|more| nanos.checked_add(more)).ok_or_else(invalid)?;
            rest = tail;
        }
        let secs = if nanos == 0 { 0 } else { (nanos / 1_000_000_000).max(1) };
        u64::try_from(secs).ok().and_then(Self::of).ok_or_else(invalid)
    }

    /// A duration in seconds; `None` if it is longer than [`Self::MAX`]. That keeps sums of times far from overflow.
    pub fn of(secs: u64) -> Option<Self> {
        (secs <= Self::MAX.0).then_some(Self(secs))
    }

    /// As a standard duration.
    pub fn duration(self) -> Duration {
        Duration::from_secs(self.0)
    }

    /// The form of Go, as Vault displays durations: `768h0m0s`, `1m30s`, `0s`.
    pub fn go_string(self) -> String {
        let (hours, minutes, secs) = (self.0 / 3600, self.0 / 60 % 60, self.0 % 60);
        match (hours, minutes) {
            (0, 0) => format!("{secs}s"),
            (0, _) => format!("{minutes}m{secs}s"),
            _ => format!("{hours}h{minutes}m{secs}s"),
        }
    }
}

impl Ttl {
    /// Returns the duration without its parts that are zero: `720h`, `1h30m`.
    pub fn short_string(self) -> String {
        self.go_string().replace("m0s", "m").replace("h0m", "h")
    }
}

impl fmt::Display for Ttl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.go_string())
    }
}

fn unit_nanos(unit: &str) -> Option<u64> {
    Some(match unit {
        "ns" => 1,
        "us" | "µs" | "μs" => 1_000,
        "ms" => 1_000_000,
        "s" => 1_000_000_000,
        "m" => 60_000_000_000,
        "h" => 3_600_000_000_000,
        "d" => 86_400_000_000_000,
        _ => return None,
    })
}

/// A decimal number of units, exactly; `None` if it isn't a number or is far too large.
fn times(number: &str, unit: u64) -> Option<u128> {
    const DIGITS_MAX: usize = 19;
    let (whole, part) = number.split_once('.').unwrap_or((number, ""));
    if whole.len() + part.len() == 0 || part.contains('.') {
        return None;
    }
    // Digits further back are below a nanosecond.
    let part = &part[..part.len().min(DIGITS_MAX)];
    let digits = |text: &str| if text.is_empty() { Some(0) } else { text.parse::<u64>().ok().map(u128::from) };
    let below = digits(part)? * u128::from(unit) / 10_u128.pow(u32::try_from(part.len()).ok()?);
    Some(digits(whole)? * u128::from(unit) + below)
}

/// The form of Go, in milliseconds: `0s`, `87ms`, `1.2s`, `1m15.25s`.
pub fn go_duration(time: Duration) -> String {
    let millis = time.as_millis();
    if millis == 0 {
        return "0s".to_owned();
    }
    if millis < 1000 {
        return format!("{millis}ms");
    }
    let (hours, minutes, secs, rest) = (millis / 3_600_000, millis / 60_000 % 60, millis / 1000 % 60, millis % 1000);
    let fraction = if rest == 0 { String::new() } else { format!(".{rest:03}").trim_end_matches('0').to_owned() };
    match (hours, minutes) {
        (0, 0) => format!("{secs}{fraction}s"),
        (0, _) => format!("{minutes}m{secs}{fraction}s"),
        _ => format!("{hours}h{minutes}m{secs}{fraction}s"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(text: &str, expected: Option<u64>) {
        assert_eq!(Ttl::parse(text).ok().map(|ttl| ttl.0), expected, "{text:?}");
    }

    #[test]
    fn ttls_are_parsed_like_vault() {
        check("", Some(0));
        check("90", Some(90));
        check("1h30m", Some(5400));
        check("1.5h", Some(5400));
        check("7d", Some(604_800));
        check("1500ms", Some(1));
        check("2.3h", Some(8280));
        check(".5m", Some(30));
        check("1.h", Some(3600));
        check("0s", Some(0));
        check("0.0h", Some(0));
        check("-1s", None);
        check("1x", None);
        check("h", None);
        check(".h", None);
        check("1.2.3h", None);
        check("1e999h", None);
        check("9223372036", Some(9_223_372_036));
        check("9223372037", None);
        check("9000000h", None);
        check("99999999999999999999999h", None);
    }

    /// Zero means "not specified", "indefinitely" or "no limit", wherever a duration is expected.
    #[test]
    fn positive_durations_are_never_rounded_to_zero() {
        for text in ["500ms", "1ns", "0.1s", "999999us", "0h0m1ms", "0.0000000001d"] {
            check(text, Some(1));
        }
    }

    #[test]
    fn timestamps_are_formatted_as_rfc_3339() {
        let at = Timestamp::parse_rfc3339("2026-02-11T08:14:03.511Z").unwrap();
        assert_eq!(at.rfc3339(), "2026-02-11T08:14:03.511Z");
    }

    #[test]
    fn durations_are_formatted_like_go() {
        for (millis, expected) in
            [(0, "0s"), (87, "87ms"), (1200, "1.2s"), (10_000, "10s"), (75_250, "1m15.25s"), (3_600_007, "1h0m0.007s")]
        {
            assert_eq!(go_duration(Duration::from_millis(millis)), expected);
        }
    }
}
