//! Queue of removals. An external task that replaces an account or a key cannot return another task, so it stores one here.

use super::GcpTask;
use coffer_sdk::{EngineError, ExternalTask, Page, PeriodicContext, Storage};
use coffer_types::{Timestamp, fields_of};

/// Prefix of the rows, which are sorted by time.
pub(super) const QUEUE: &str = "cleanup/";

fn time_in_row(at: Timestamp) -> String {
    format!("{:012}", at.secs())
}

fn time_of_row(name: &str) -> Option<Timestamp> {
    name.split_once('-')?.0.parse().ok().map(Timestamp::from_secs)
}

/// Schedules a task. `id` tells it from others of the same second.
pub(super) fn schedule(storage: &mut Storage<'_>, at: Timestamp, id: &str, task: &GcpTask) {
    storage.put_json(&format!("{QUEUE}{}-{id}", time_in_row(at)), &ExternalTask(fields_of(task)));
}

/// Removes the task that is overdue the longest from the queue and returns it. A secondary leaves this to the primary.
pub(super) fn take_next_due(due: &PeriodicContext<'_>, storage: &mut Storage<'_>) -> Result<Option<ExternalTask>, EngineError> {
    let first = storage.list(QUEUE, &Page { after: None, limit: 1 })?.pop();
    let is_due = |name: &String| time_of_row(name).is_some_and(|time| due.clock.has_reached(time));
    let Some(row) = first.filter(|name| !due.is_copy && is_due(name)).map(|name| [QUEUE, &name].concat()) else { return Ok(None) };
    let task = storage.get_json(&row)?;
    storage.delete(&row);
    Ok(task)
}
