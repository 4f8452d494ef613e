//! Replication history: the last fifteen minutes of all links, in memory. The active node takes a sample every few seconds, and whenever
//! the status is read; an open page does that every two seconds. The chart, the list of events and the estimated time of the first
//! synchronization use these samples.
//!
//! Other nodes only have samples from their own pages, so they request the rest from the active node.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};

use super::status::ReplicationStatus;
use coffer_types::Timestamp;

/// Retention of samples and events.
pub const KEPT: Duration = Duration::from_secs(15 * 60);
/// Minimum time between samples.
const SAMPLE_INTERVAL_MIN: Duration = Duration::from_millis(900);
/// Maximum number of events.
const EVENTS_MAX: usize = 50;
/// Time range for measuring the speed of a synchronization.
const RECENT: Duration = Duration::from_secs(60);

/// History in the format for other nodes: samples and events, with times in milliseconds.
#[derive(Default, Serialize, Deserialize)]
struct HistoryMessage {
    samples: Vec<(u64, BTreeMap<String, Option<f64>>)>,
    events: Vec<(u64, String)>,
}

/// Replication lag of all links at one point in time, in seconds.
#[derive(Clone, Debug, PartialEq)]
pub struct Sample {
    /// Time of the sample.
    pub at: Timestamp,
    /// Lag by link name; `None` if it is unknown.
    pub lags: BTreeMap<String, Option<f64>>,
}

/// Change of a link or a role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// Time at which the change was detected.
    pub at: Timestamp,
    /// Description of the change.
    pub text: String,
}

#[derive(Debug, Default)]
struct Inner {
    samples: VecDeque<Sample>,
    events: VecDeque<Event>,
    /// Last state of each object, to detect changes.
    seen: BTreeMap<String, String>,
    /// Completed parts of a synchronization, with their times.
    done: VecDeque<(Timestamp, u64)>,
}

/// Replication history of one node.
#[derive(Debug, Default)]
pub struct History(Mutex<Inner>);

impl History {
    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0.lock()
    }

    /// Adds a sample and detects changes.
    pub fn note(&self, now: Timestamp, replication: &ReplicationStatus) {
        let mut inner = self.inner();
        if replication.0.is_empty() || inner.samples.back().is_some_and(|last| now.since(last.at) < SAMPLE_INTERVAL_MIN) {
            return;
        }
        let links = replication.secondaries().into_iter().chain(replication.primary());
        let mut lags = BTreeMap::new();
        let mut seen = BTreeMap::from([("role".to_owned(), replication.name().to_owned())]);
        for link in links {
            let name = if link.id.is_empty() { "primary".to_owned() } else { link.id.clone() };
            seen.insert(format!("state of {name}"), link.state_name().to_owned());
            if !link.api_addr.is_empty() {
                seen.insert(format!("active node of {name}"), link.api_addr.clone());
            }
            lags.insert(name, link.lag);
        }
        for (what, state) in &seen {
            if let Some(before) = inner.seen.get(what).filter(|before| *before != state) {
                let text = format!("{what}: {before} → {state}");
                inner.events.push_back(Event { at: now, text });
            }
        }
        inner.seen.extend(seen);
        inner.samples.push_back(Sample { at: now, lags });
        if replication.0.contains_key("sync_progress") {
            inner.done.push_back((now, replication.number("sync_progress")));
        } else {
            inner.done.clear();
        }
        while inner.samples.front().is_some_and(|first| now.since(first.at) > KEPT) {
            inner.samples.pop_front();
        }
        while inner.events.len() > EVENTS_MAX || inner.events.front().is_some_and(|first| now.since(first.at) > KEPT) {
            inner.events.pop_front();
        }
        while inner.done.front().is_some_and(|(first, _)| now.since(*first) > RECENT) {
            inner.done.pop_front();
        }
    }

    /// Returns all samples and events.
    pub fn all(&self) -> (Vec<Sample>, Vec<Event>) {
        let inner = self.inner();
        (inner.samples.iter().cloned().collect(), inner.events.iter().cloned().collect())
    }

    /// Encodes the history for another node.
    pub fn encode(&self) -> Vec<u8> {
        let (samples, events) = self.all();
        let message = HistoryMessage {
            samples: samples.into_iter().map(|sample| (sample.at.0, sample.lags)).collect(),
            events: events.into_iter().map(|event| (event.at.0, event.text)).collect(),
        };
        serde_json::to_vec(&message).unwrap_or_default()
    }

    /// Merges the active node's history, which replaces samples of the same time. Ignores invalid data.
    pub fn take(&self, message: &[u8]) {
        let Ok(message) = serde_json::from_slice::<HistoryMessage>(message) else { return };
        let Some(first) = message.samples.first().map(|(at, _)| Timestamp(*at)) else { return };
        let mut inner = self.inner();
        inner.samples.retain(|sample| sample.at < first);
        inner.events.retain(|event| event.at < first);
        inner.samples.extend(message.samples.into_iter().map(|(at, lags)| Sample { at: Timestamp(at), lags }));
        inner.events.extend(message.events.into_iter().map(|(at, text)| Event { at: Timestamp(at), text }));
    }

    /// Estimates the time until `left` more parts are synchronized, from the speed of the last minute. `None` without enough samples.
    pub fn time_left(&self, left: u64) -> Option<Duration> {
        let inner = self.inner();
        let ((first, from), (last, to)) = (*inner.done.front()?, *inner.done.back()?);
        let (took, done) = (last.since(first), to.checked_sub(from)?);
        let ms = u128::from(left) * took.as_millis() / u128::from((done > 0).then_some(done)?);
        Some(Duration::from_millis(u64::try_from(ms).unwrap_or(u64::MAX)))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::page_context::data_of;

    fn replication(status: Value) -> ReplicationStatus {
        ReplicationStatus(data_of(json!({ "data": status })))
    }

    #[test]
    fn state_changes_are_recorded_as_events() {
        let history = History::default();
        let with = |state: &str, lag: f64| {
            let link = json!([{ "node_id": "eu", "connection_status": "connected", "state": state, "lag_seconds": lag }]);
            replication(json!({ "mode": "primary", "state": "running", "secondaries": link }))
        };
        for (at, state, lag) in [(0, "stream-wals", 0.0), (100, "idle", 9.0), (1000, "stream-wals", 0.5), (2000, "merkle-diff", 2.0)] {
            history.note(Timestamp(at), &with(state, lag));
        }
        let (samples, events) = history.all();
        assert_eq!(samples.iter().map(|sample| sample.lags["eu"]).collect::<Vec<_>>(), [Some(0.0), Some(0.5), Some(2.0)], "one a second");
        assert_eq!(events, [Event { at: Timestamp(2000), text: "state of eu: streaming → syncing".to_owned() }]);
        history.note(Timestamp(2000 + 16 * 60_000), &with("merkle-diff", 0.0));
        let (samples, events) = history.all();
        assert_eq!((samples.len(), events.len()), (1, 0));
    }

    #[test]
    fn a_standby_copies_the_history_of_the_active_node() {
        let with = |lag: f64| {
            let link = json!([{ "node_id": "eu", "connection_status": "connected", "state": "stream-wals", "lag_seconds": lag }]);
            replication(json!({ "mode": "primary", "state": "running", "secondaries": link }))
        };
        let (active, other) = (History::default(), History::default());
        for at in [10_000, 20_000] {
            active.note(Timestamp(at), &with(1.0));
        }
        for at in [5_000, 15_000, 20_000] {
            other.note(Timestamp(at), &with(2.0));
        }
        other.take(b"<html>");
        assert_eq!(other.all().0.len(), 3, "invalid data is ignored");
        other.take(&active.encode());
        let lags: Vec<_> = other.all().0.iter().map(|sample| (sample.at.0, sample.lags["eu"])).collect();
        assert_eq!(lags, [(5_000, Some(2.0)), (10_000, Some(1.0)), (20_000, Some(1.0))]);
    }

    #[test]
    fn the_remaining_time_of_an_initial_copy_is_extrapolated() {
        let history = History::default();
        let with = |done: u64| replication(json!({ "mode": "bootstrapping", "state": "merkle-sync", "sync_progress": done }));
        history.note(Timestamp(0), &with(100));
        assert_eq!(history.time_left(50), None);
        history.note(Timestamp(2000), &with(120));
        assert_eq!(history.time_left(50), Some(Duration::from_secs(5)));
    }
}
