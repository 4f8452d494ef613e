//! Schedule of a rotation: a period, or a cron expression. Time zones are bundled, so that all nodes have the same ones.

use croner::Cron;
use croner::parser::{CronParser, Seconds, Year};
use jiff::Timestamp;
use jiff::tz::TimeZone;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::{EngineError, FieldData};

/// Shortest time between two rotations, in seconds: the interval of the periodic function.
const PERIOD_MIN: u64 = 5;
/// Shortest window of a static role, in seconds.
const WINDOW_MIN: u64 = 3600;
/// Shortest window of a root credential, in seconds.
const ROOT_WINDOW_MIN: u64 = 2 * PERIOD_MIN;

/// Times of rotations. The default has none.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Schedule {
    /// In seconds. Zero with a cron expression.
    pub rotation_period: u64,
    /// Minute, hour, day, month and day of the week. Empty with a period.
    #[serde(skip_serializing_if = "String::is_empty")]
    rotation_schedule: String,
    /// How late a rotation may start, in seconds. Zero: no limit. Only with a schedule.
    #[serde(skip_serializing_if = "is_zero")]
    rotation_window: u64,
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// Parses an expression, which is in UTC unless it begins with `CRON_TZ=` or `TZ=`.
fn cron(text: &str) -> Result<(Cron, TimeZone), EngineError> {
    let help = "it has minute, hour, day, month and day of the week, such as 0 3 * * SAT or CRON_TZ=Europe/Berlin 0 3 * * *";
    let invalid = |error: &dyn std::fmt::Display| EngineError::invalid(format!("could not parse rotation_schedule: {error}; {help}"));
    let with_zone = text.strip_prefix("CRON_TZ=").or(text.strip_prefix("TZ=")).and_then(|rest| rest.split_once(' '));
    let (zone, fields) = match with_zone {
        Some((name, fields)) => (TimeZone::get(name).map_err(|error| invalid(&error))?, fields),
        None => (TimeZone::UTC, text),
    };
    let parser = CronParser::builder().seconds(Seconds::Disallowed).year(Year::Disallowed).sloppy_ranges(true).build();
    Ok((parser.parse(fields).map_err(|error| invalid(&error))?, zone))
}

/// Returns the first time of a schedule after `time`, in seconds since the epoch.
fn next((cron, zone): &(Cron, TimeZone), time: u64) -> Option<u64> {
    let time = Timestamp::from_second(i64::try_from(time).ok()?).ok()?;
    let next = cron.find_next_occurrence(&time.to_zoned_datetime(zone.clone()), false).ok()?;
    u64::try_from(next.timestamp().as_second()).ok()
}

impl Schedule {
    /// Reads the schedule of a root credential. Omitted fields keep their values, and zero values clear them.
    pub(crate) fn read_optional(&mut self, data: &FieldData, now: u64) -> Result<(), EngineError> {
        let (period, schedule) = (data.ttl("rotation_period")?.map(|period| period.0), data.text("rotation_schedule")?);
        if period.is_some_and(|period| period > 0) || schedule.as_ref().is_some_and(|schedule| !schedule.is_empty()) {
            self.read_times(data, now)?;
        } else if period.is_some() && self.rotation_period > 0 || schedule.is_some() && self.rotation_period == 0 {
            *self = Self::default();
        }
        match data.ttl("rotation_window")? {
            Some(window) if self.rotation_schedule.is_empty() && window.0 > 0 => {
                Err(EngineError::invalid("rotation_window does not apply to period: it needs a rotation_schedule"))
            }
            _ if self.rotation_schedule.is_empty() => Ok(()),
            _ => self.read_window(data, ROOT_WINDOW_MIN),
        }
    }

    /// Reads the schedule of a static role. Omitted fields keep their values.
    ///
    /// # Errors
    /// If the schedule is invalid or missing.
    pub fn read(&mut self, data: &FieldData, now: u64) -> Result<(), EngineError> {
        self.read_times(data, now)?;
        self.read_window(data, WINDOW_MIN)
    }

    fn read_times(&mut self, data: &FieldData, now: u64) -> Result<(), EngineError> {
        let period = data.ttl("rotation_period")?;
        let schedule = data.text("rotation_schedule")?.filter(|schedule| !schedule.is_empty());
        match (period.filter(|period| period.0 > 0 || schedule.is_none()), schedule) {
            (Some(_), Some(_)) => {
                let text = "mutually exclusive fields rotation_period and rotation_schedule were both specified";
                return Err(EngineError::invalid(format!("{text}; only one of them can be provided")));
            }
            (Some(period), None) if period.0 < PERIOD_MIN => {
                return Err(EngineError::invalid(format!("rotation_period must be {PERIOD_MIN} seconds or more")));
            }
            (Some(period), None) => *self = Self { rotation_period: period.0, ..Self::default() },
            (None, Some(schedule)) => {
                if next(&cron(&schedule)?, now).is_none() {
                    return Err(EngineError::invalid(format!("rotation_schedule {schedule:?} has no date in the future")));
                }
                (self.rotation_period, self.rotation_schedule) = (0, schedule);
            }
            (None, None) if *self == Self::default() => {
                return Err(EngineError::invalid("rotation_period is required to create static accounts, or a rotation_schedule"));
            }
            (None, None) => {}
        }
        Ok(())
    }

    fn read_window(&mut self, data: &FieldData, window_min: u64) -> Result<(), EngineError> {
        match data.ttl("rotation_window")?.map(|window| window.0) {
            None => {}
            Some(_) if self.rotation_schedule.is_empty() => {
                return Err(EngineError::invalid("rotation_window is invalid with use of rotation_period"));
            }
            Some(window) if (1..window_min).contains(&window) => {
                return Err(EngineError::invalid(format!("rotation_window must be {window_min} seconds or more")));
            }
            Some(window) => self.rotation_window = window,
        }
        Ok(())
    }

    /// Returns the time of the next rotation after one at `rotated`, in seconds since the epoch.
    pub fn due(&self, rotated: u64, now: u64) -> u64 {
        let by_cron = cron(&self.rotation_schedule).ok().and_then(|cron| next(&cron, now));
        by_cron.unwrap_or_else(|| rotated.saturating_add(self.rotation_period.max(PERIOD_MIN)))
    }

    /// Returns the latest start of the rotation that is scheduled at `due`.
    pub fn end_of_window(&self, due: u64) -> Option<u64> {
        (self.rotation_window > 0).then(|| due.saturating_add(self.rotation_window))
    }

    /// Returns the fields for a response.
    pub fn to_response_data(&self) -> Map<String, Value> {
        let fields = match (self.rotation_schedule.as_str(), self.rotation_window) {
            ("", _) => json!({ "rotation_period": self.rotation_period }),
            (schedule, 0) => json!({ "rotation_schedule": schedule }),
            (schedule, window) => json!({ "rotation_schedule": schedule, "rotation_window": window }),
        };
        fields.as_object().cloned().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Thursday, the first of January 2026.
    const NOW: u64 = 1_767_225_600;

    fn read(sent: Value) -> Result<Schedule, String> {
        let mut schedule = Schedule::default();
        let data = FieldData(sent.as_object().cloned().unwrap());
        schedule.read(&data, NOW).map(|()| schedule).map_err(|error| error.to_string())
    }

    #[test]
    fn schedules_are_those_of_cron() {
        let hours = |schedule: &str| (read(json!({ "rotation_schedule": schedule })).unwrap().due(0, NOW) - NOW) as f64 / 3600.0;
        for (schedule, expected) in
            [("0 3 * * SAT", 51.0), ("30 * * * *", 0.5), ("0 0 * * *", 24.0), ("0 0 1 2 *", 744.0), ("@daily", 24.0)]
        {
            assert_eq!(hours(schedule), expected, "{schedule}");
        }
        assert_eq!(read(json!({ "rotation_period": 60 })).unwrap().due(NOW - 10, NOW), NOW + 50);
    }

    #[test]
    fn invalid_schedules_are_rejected() {
        for (sent, part) in [
            (json!({}), "rotation_period is required to create static accounts"),
            (json!({"rotation_period": 4}), "must be 5 seconds or more"),
            (json!({"rotation_period": 60, "rotation_schedule": "0 0 * * *"}), "mutually exclusive"),
            (json!({"rotation_period": 60, "rotation_window": 3600}), "rotation_window is invalid"),
            (json!({"rotation_schedule": "0 0 * * *", "rotation_window": 3599}), "must be 3600 seconds or more"),
            (json!({"rotation_schedule": "foo"}), "could not parse rotation_schedule"),
            (json!({"rotation_schedule": "0 0 0 * * *"}), "could not parse rotation_schedule"),
            (json!({"rotation_schedule": "0 0 30 2 *"}), "no date in the future"),
        ] {
            let error = read(sent).err().unwrap();
            assert!(error.contains(part), "{error}");
        }
    }

    #[test]
    fn a_period_and_a_schedule_replace_each_other() {
        let mut schedule = read(json!({"rotation_schedule": "0 0 * * *", "rotation_window": "2h"})).unwrap();
        assert_eq!(schedule.end_of_window(NOW), Some(NOW + 7200));
        schedule.read(&FieldData(json!({"rotation_period": 60}).as_object().cloned().unwrap()), NOW).unwrap();
        assert_eq!(
            (schedule.end_of_window(NOW), schedule.to_response_data()),
            (None, json!({"rotation_period": 60}).as_object().cloned().unwrap())
        );
    }

    #[test]
    fn steps_and_time_zones_are_those_of_vault() {
        let seconds = |time: &str| u64::try_from(time.parse::<Timestamp>().unwrap().as_second()).unwrap();
        for (expression, expected) in [
            ("0 0/6 * * *", "2026-07-02T06:00:00Z"),
            ("30 2/12 * * *", "2026-07-02T14:30:00Z"),
            ("0 3 1/7 * *", "2026-07-08T03:00:00Z"),
            ("CRON_TZ=Europe/Berlin 0 3 * * *", "2026-07-03T01:00:00Z"),
            ("TZ=UTC 0 3 * * *", "2026-07-03T03:00:00Z"),
        ] {
            assert_eq!(next(&cron(expression).unwrap(), seconds("2026-07-02T04:00:00Z")), Some(seconds(expected)), "{expression}");
        }
        assert!(cron("TZ=Nowhere 0 3 * * *").is_err());
    }
}
