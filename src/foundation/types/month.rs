//! Calendar months in UTC.

use std::fmt;

use jiff::civil::Date;
use jiff::tz::TimeZone;
use jiff::{Span, Timestamp as Instant};

use super::Timestamp;

/// A calendar month in UTC. The text form is `2026-02`, and sorts by time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Month(Date);

impl Month {
    /// Returns the month of `time`.
    pub fn of(time: Timestamp) -> Self {
        let secs = i64::try_from(time.secs()).unwrap_or(i64::MAX);
        let time = Instant::from_second(secs).unwrap_or(Instant::MAX);
        Self(TimeZone::UTC.to_datetime(time).date().first_of_month())
    }
    /// Parses the text form.
    pub fn parse(text: &str) -> Option<Self> {
        format!("{text}-01").parse().ok().map(Self)
    }
    /// Returns the month that many months earlier.
    #[must_use]
    pub fn minus(self, months: u32) -> Self {
        Self(self.0.saturating_sub(Span::new().try_months(months).unwrap_or_default()).first_of_month())
    }
    /// Returns the following month.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0.last_of_month().saturating_add(Span::new().days(1)).first_of_month())
    }
    /// Returns the first second, in RFC 3339.
    pub fn first_second(self) -> String {
        format!("{}T00:00:00Z", self.0)
    }
    /// Returns the last second, in RFC 3339.
    pub fn last_second(self) -> String {
        format!("{}T23:59:59Z", self.0.last_of_month())
    }
}

impl fmt::Display for Month {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:04}-{:02}", self.0.year(), self.0.month())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn months_follow_the_calendar() {
        let at = |text: &str| Month::of(Timestamp::parse_rfc3339(text).unwrap());
        let february = at("2028-02-29T23:59:59.999Z");
        assert_eq!(february.to_string(), "2028-02");
        assert_eq!(february, at("2028-02-01T00:00:00Z"));
        assert_eq!((february.first_second().as_str(), february.last_second().as_str()), ("2028-02-01T00:00:00Z", "2028-02-29T23:59:59Z"));
        assert_eq!((february.next().to_string(), february.minus(2).to_string()), ("2028-03".to_owned(), "2027-12".to_owned()));
        assert_eq!(Month::parse("2027-12").map(Month::next), Month::parse("2028-01"));
        assert_eq!(Month::parse("2027-13"), None);
    }
}
