//! Gets the pages of an undo from its job. Sends them itself if the server refuses the job, as for a token with limited uses.

use std::time::Duration;

use parking_lot::Mutex;
use serde_json::{Map, Value};

use crate::call::ApiCall;
use crate::call_error::CallError;
use crate::client::Client;
use crate::commands::jobs::{bar, is_active};
use crate::failure::Failure;
use crate::fields::text;
use crate::progress::with_line;
use coffer_types::Backoff;
use coffer_types::undo::{LOCAL_PATH, SHARED_PATH, UNCHANGED, UndoPager};

const POLL_BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(500));

/// The end of a job that was not interrupted.
pub(super) enum JobEnd {
    Complete {
        is_dry_run: bool,
    },
    /// Its plan has failed.
    ChangedNothing(Failure),
}

/// Calls `visit` for each page of the result.
pub(super) fn undo(client: &Client, fields: Map<String, Value>, is_local: bool, visit: &mut dyn FnMut(&Value)) -> Result<(), Failure> {
    let mut body = fields.clone();
    body.insert("job".to_owned(), true.into());
    match client.data(ApiCall::put(if is_local { LOCAL_PATH } else { SHARED_PATH }, body.into())) {
        Ok(started) => match follow_job(client, text(&started, "job_id"), visit) {
            Ok(JobEnd::Complete { .. }) => Ok(()),
            Ok(JobEnd::ChangedNothing(failure)) => Err(failure),
            Err(failure) => Err(failure.during(&describe_interruption(text(&started, "from"), text(&started, "to")))),
        },
        // If the cause is not the job, the first page has the same error.
        Err(CallError::Refused { .. }) => send_pages(client, UndoPager::new(fields, is_local), visit),
        Err(error) => Err(error.during("Error undoing")),
    }
}

/// Waits for the job `id`, and calls `visit` for each page of its result.
pub(super) fn follow_job(client: &Client, id: &str, visit: &mut dyn FnMut(&Value)) -> Result<JobEnd, Failure> {
    let mut is_dry_run = false;
    let mut number = 0_u64;
    loop {
        let job = wait_for_page(client, id, number)?;
        if job["page"].is_null() {
            return match (text(&job, "state"), text(&job, "error")) {
                ("succeeded", _) => Ok(JobEnd::Complete { is_dry_run }),
                (_, error) if job["changed_nothing"] == true => Ok(JobEnd::ChangedNothing(Failure::remote(error))),
                ("cancelled", "") => Err(Failure::remote(format!("job {id} was cancelled"))),
                ("cancelled", error) => Err(Failure::remote(format!("job {id} was cancelled: {error}"))),
                (_, error) => Err(Failure::remote(format!("job {id} has failed: {error}"))),
            };
        }
        is_dry_run = job["page"]["dry_run"] == true;
        visit(&job["page"]);
        number += 1;
    }
}

/// Returns the job once it has that page, or has stopped.
fn wait_for_page(client: &Client, id: &str, number: u64) -> Result<Value, CallError> {
    let read = || client.data(ApiCall::get(format!("{SHARED_PATH}/{id}")).with("page", &number.to_string()));
    let line = Mutex::new(String::new());
    let poll = || {
        let mut backoff = POLL_BACKOFF;
        loop {
            let job = read()?;
            if !job["page"].is_null() || !is_active(&job) {
                return Ok(job);
            }
            *line.lock() = format!("job {id} {}", bar(&job));
            std::thread::sleep(backoff.next_delay());
        }
    };
    with_line(|_| line.lock().clone(), poll)
}

fn send_pages(client: &Client, mut pager: UndoPager, visit: &mut dyn FnMut(&Value)) -> Result<(), Failure> {
    while let Some((path, fields)) = pager.next_request() {
        let page = match client.data(ApiCall::put(path, fields.into())) {
            Ok(page) => page,
            Err(error) if pager.is_planning() => return Err(error.during("Error undoing")),
            Err(error) => return Err(error.during(&describe_interruption(text(pager.fields(), "from"), text(pager.fields(), "to")))),
        };
        if pager.record(&page).map_err(|unmatched| Failure::remote(format!("{UNCHANGED}{unmatched}")))? {
            visit(&page);
        }
    }
    Ok(())
}

fn describe_interruption(from: &str, to: &str) -> String {
    format!("The undo was interrupted. Repeat it with -from={from} -to={to} to continue, or add -dry-run to list what is left. The cause")
}
