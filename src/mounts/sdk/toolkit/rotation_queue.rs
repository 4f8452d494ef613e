//! Queue of scheduled rotations: a row `due/TIME/NAME` for each, so that finding the next one reads no others.

use crate::{BarrierError, Page, PeriodicContext, Storage};
use coffer_types::Timestamp;

const PREFIX: &str = "due/";

fn row(at: u64, name: &str) -> String {
    format!("{PREFIX}{at:012}/{name}")
}

/// Schedules `name` at `at`, in seconds since the epoch, instead of `before`.
pub(super) fn schedule(storage: &mut Storage<'_>, name: &str, before: Option<u64>, at: u64) {
    if let Some(before) = before.filter(|before| *before != at) {
        cancel(storage, name, before);
    }
    storage.put_json(&row(at, name), &true);
}

/// Removes `name`, which is scheduled at `at`.
pub(super) fn cancel(storage: &mut Storage<'_>, name: &str, at: u64) {
    storage.delete(&row(at, name));
}

/// Removes the name that is overdue the longest from the queue and returns it. On a secondary, shared mounts leave this to the primary.
pub(super) fn take_next_due(due: &PeriodicContext<'_>, storage: &mut Storage<'_>) -> Result<Option<String>, BarrierError> {
    let first = Page { after: None, limit: 1 };
    let Some(time) = storage.list(PREFIX, &first)?.pop() else { return Ok(None) };
    if due.is_copy || time.trim_end_matches('/').parse::<u64>().is_ok_and(|time| !due.clock.has_reached(Timestamp::from_secs(time))) {
        return Ok(None);
    }
    // Names may contain slashes.
    let mut name = String::new();
    while name.is_empty() || name.ends_with('/') {
        let Some(part) = storage.list(&[PREFIX, &time, &name].concat(), &first)?.pop() else { return Ok(None) };
        name.push_str(&part);
    }
    storage.delete(&[PREFIX, &time, &name].concat());
    Ok(Some(name))
}
