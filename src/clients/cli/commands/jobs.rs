//! `jobs`: long work of the server, and the wait of commands that start it.

use std::collections::BTreeSet;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::{Map, Value, json};

use crate::args::Flag;
use crate::call::ApiCall;
use crate::call_error::CallError;
use crate::client::Client;
use crate::command::{Command, OutputKind};
use crate::config::{Connection, environment};
use crate::failure::{Ending, Failure, Outcome};
use crate::fields::text;
use crate::invocation::{Invocation, members_of};
use crate::output::table;
use crate::progress::with_line;
use crate::set_folder::SetFolder;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const BAR_WIDTH: u64 = 30;

pub const COMMANDS: &[Command] = &[Command {
    name: "jobs",
    summary: "Show, retry and cancel long work, such as the revocation of a mount's leases",
    arguments: "[ID]",
    examples: &["jobs", "jobs -wait 5c1d7f0a93be44e1a2c8", "jobs -retry -wait 5c1d7f0a93be44e1a2c8", "jobs -cancel 5c1d7f0a93be44e1a2c8"],
    flags: &[
        Flag::switch("retry", "Restart the job now."),
        Flag::switch("cancel", "Stop the job. Its remaining leases stay, and revoked ones stay revoked."),
        Flag::switch("wait", "Wait for the job. Exits with code 2 unless it succeeds."),
    ],
    prints: OutputKind::Format,
    run: jobs,
}];

pub(super) fn is_active(job: &Value) -> bool {
    matches!(text(job, "state"), "running" | "retrying")
}

fn read(client: &Client, id: &str) -> Result<Option<Value>, CallError> {
    Ok(client.find(&ApiCall::get(format!("sys/jobs/{id}")))?.map(|envelope| members_of(&envelope).into()))
}

fn read_all(client: &Client) -> Result<Vec<Value>, CallError> {
    let data = members_of(&client.find(&ApiCall::list("sys/jobs"))?.unwrap_or_default());
    Ok(data.get("key_info").and_then(Value::as_object).into_iter().flat_map(Map::values).cloned().collect())
}

fn jobs(run: &mut Invocation) -> Outcome {
    let has_action = ["retry", "cancel", "wait"].iter().any(|flag| run.is(flag));
    run.expect_args(usize::from(has_action), 1)?;
    if run.is("cancel") && (run.is("retry") || run.is("wait")) {
        return Err(Failure::local("-cancel cannot be combined with -retry or -wait"));
    }
    let client = run.client()?;
    if run.parsed.args.is_empty() {
        return list(run, &client);
    }
    let id = run.path(0);
    if let Some((action, result)) = [("retry", "Restarted"), ("cancel", "Cancelled")].into_iter().find(|(flag, _)| run.is(flag)) {
        run.run_action(&ApiCall::post(format!("sys/jobs/{id}/{action}"), json!({})), &format!("Error changing job {id}"))?;
        run.print_message(&format!("Success! {result} job: {id}"));
    } else {
        let job = read(&client, &id)?
            .ok_or_else(|| Failure::remote(format!("This cluster has no job {id}. Name the site of a job with -site.")))?;
        if !run.is("wait") {
            run.show_members(&coffer_types::object(job));
        }
    }
    if run.is("wait") {
        with_bar(&client, |job| job["id"] == id, || wait(&client, &id))?;
        run.print_message(&format!("Success! Finished job: {id}"));
    }
    Ok(Ending::Complete)
}

/// Returns the sites of the set, if the command names none of them and the list of nodes has several.
fn listed_sites(run: &Invocation, client: &Client) -> Result<BTreeSet<String>, Failure> {
    let has_target = ["site", "address", "agent-address"].iter().any(|flag| run.parsed.has(flag))
        || ["ADDR", "AGENT_ADDR"].iter().any(|name| environment(name).is_some());
    let nodes = if has_target || client.explains() { Vec::new() } else { SetFolder::locate().map_or(Ok(Vec::new()), |set| set.nodes())? };
    let sites = BTreeSet::from_iter(nodes.into_iter().map(|node| node.site));
    Ok(if sites.len() > 1 && !sites.contains("") { sites } else { BTreeSet::new() })
}

/// Returns the jobs of `sites`, each with its `site`. Removes those from `sites` that return none, with a warning.
fn read_sites(run: &Invocation, client: &Client, sites: &mut BTreeSet<String>) -> Result<Vec<Value>, Failure> {
    let (mut jobs, mut failures) = (Vec::new(), Vec::new());
    for site in sites.clone() {
        let at_site = Client::new(Connection::of_site(&run.parsed, Some(&site))?, client.token().cloned(), None, &run.program);
        match read_all(&at_site) {
            Ok(listed) => jobs.extend(listed.into_iter().filter(Value::is_object).map(|mut job| {
                job["site"] = site.as_str().into();
                job
            })),
            Err(error) => failures.push((sites.take(&site).unwrap_or_default(), error.during("Error listing jobs"))),
        }
    }
    for (site, failure) in failures {
        if sites.is_empty() {
            return Err(failure);
        }
        let reason = if failure.status == Some(403) { "your token is not valid there" } else { &failure.text };
        run.warn(&format!("WARNING! The jobs of {site:?} are not included: {reason}"));
    }
    Ok(jobs)
}

fn list(run: &Invocation, client: &Client) -> Outcome {
    let mut sites = listed_sites(run, client)?;
    let mut jobs = match sites.is_empty() {
        true => read_all(client).map_err(|error| error.during("Error listing jobs"))?,
        false => read_sites(run, client, &mut sites)?,
    };
    jobs.sort_by(|one, other| text(one, "start_time").cmp(text(other, "start_time")));
    let headings = ["Site", "ID", "Type", "Path", "State", "Progress", "Error"];
    let first_column = usize::from(sites.is_empty());
    let row = |job: &Value| {
        let progress = format!("{}/{}", job["done"], job["total"]);
        let cells =
            [text(job, "site"), text(job, "id"), text(job, "type"), text(job, "path"), text(job, "state"), &progress, text(job, "error")];
        cells.map(str::to_owned)[first_column..].to_vec()
    };
    if run.is_structured() {
        run.print_structured(&jobs.into());
    } else if !jobs.is_empty() {
        run.print_message(table::with_heading(&headings[first_column..], jobs.iter().map(row).collect()).trim_end());
    } else if sites.is_empty() {
        run.print_message("This cluster has no jobs.");
    } else {
        run.print_message(&format!("These sites have no jobs: {}.", Vec::from_iter(sites).join(", ")));
    }
    Ok(Ending::Complete)
}

/// Waits for a job that exists. A cleanup is no longer listed after its success.
fn wait(client: &Client, id: &str) -> Result<(), Failure> {
    while let Some(job) = read(client, id)?.filter(|job| job["state"] != "succeeded") {
        match text(&job, "state") {
            "failed" => return Err(Failure::remote(format!("Job {id} has failed: {}", text(&job, "error")))),
            "cancelled" => return Err(Failure::remote(format!("Job {id} was cancelled"))),
            _ => std::thread::sleep(POLL_INTERVAL),
        }
    }
    Ok(())
}

/// Sends a call that may start a job for `path`, and prints its warnings. If the call times out, waits for that job, and returns no
/// envelope.
///
/// # Errors
/// If the call or the job fails, with `operation` as a prefix.
pub fn call_with_job(run: &mut Invocation, call: &ApiCall, path: &str, operation: &str) -> Result<Option<Map<String, Value>>, Failure> {
    let client = &run.client()?;
    let send = || loop {
        let error = match client.envelope(call) {
            Ok(envelope) => return Ok(envelope),
            Err(error) => error,
        };
        let Some(id) = error.job_id() else { return Err(error.into()) };
        // The job may run on the primary, or the caller may not read it. Then the repeated call waits for it.
        if matches!(read(client, &id), Ok(Some(_))) {
            return wait(client, &id).map(|()| None);
        }
    };
    let is_own_job = |job: &Value| text(job, "path").trim_matches('/') == path.trim_matches('/');
    let envelope = with_bar(client, is_own_job, send).map_err(|failure| failure.during(operation))?;
    Ok(envelope.inspect(|envelope| run.print_warnings(envelope)))
}

/// Runs `work`, and shows the progress of the selected job on a terminal.
fn with_bar<T>(client: &Client, is_selected: impl Fn(&Value) -> bool + Sync, work: impl FnOnce() -> T) -> T {
    let state = Mutex::new((POLL_INTERVAL, String::new()));
    let line = |elapsed: Duration| {
        let (next_poll, line) = &mut *state.lock();
        if elapsed >= *next_poll {
            let jobs = read_all(client);
            let is_denied = jobs.as_ref().is_err_and(|error| error.status() == Some(403));
            *next_poll = if is_denied { Duration::MAX } else { elapsed + POLL_INTERVAL };
            *line = jobs.iter().flatten().find(|job| is_active(job) && is_selected(job)).map(bar).unwrap_or_default();
        }
        line.clone()
    };
    with_line(line, work)
}

pub(super) fn bar(job: &Value) -> String {
    let [done, total] = ["done", "total"].map(|field| job[field].as_u64().unwrap_or(0));
    let filled = done.saturating_mul(BAR_WIDTH) / total.max(1);
    let cells: String = (0..BAR_WIDTH).map(|cell| if cell < filled { '#' } else { '-' }).collect();
    format!("[{cells}] {done} of {total}{}", if job["state"] == "retrying" { ", retrying" } else { "" })
}
