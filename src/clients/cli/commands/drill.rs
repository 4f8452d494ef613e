//! `site drill`: makes a site silent for a time, writes at another one, and reports what an application would have seen.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::thread::sleep;
use std::time::{Duration, Instant};

use coffer_health::{Kind, Report, SiteState};
use coffer_types::Ttl;
use coffer_types::drill::{MOUNT, MOUNT_DESCRIPTION};
use serde_json::json;

use super::health::describe;
use super::site::LiveSites;
use crate::args::Flag;
use crate::call::ApiCall;
use crate::client::Client;
use crate::command::{Command, OutputKind};
use crate::config::Connection;
use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::{Invocation, keys_of};
use crate::progress::with_line;
use crate::survey::read_report;

pub const COMMANDS: &[Command] = &[Command {
    name: "site drill",
    summary: "Rehearse the loss of a site: it is silent for a time, and then returns by itself",
    arguments: "SITE",
    examples: &["site drill -dry-run eu", "site drill -for=1m eu"],
    flags: &[
        Flag::time("for", "Duration of the silence, at most 15m. Default: 1m."),
        Flag::switch("dry-run", "Check that the set would survive without a loss, and change nothing."),
    ],
    prints: OutputKind::Format,
    run: drill,
}];

/// The server's delay before the silence, and a second for the clocks of its nodes.
const START_DELAY: Duration = Duration::from_secs(4);
const WRITE_INTERVAL: Duration = Duration::from_millis(100);
const WRITE_TIMEOUT: Duration = Duration::from_secs(2);
const RETURN_TIMEOUT: Duration = Duration::from_secs(180);
/// Findings that end some seconds after the site has returned. Their advice would be wrong.
const CAUSED_BY_DRILL: [Kind; 2] = [Kind::FailoverNotReady, Kind::UnfencedPrimary];

/// The results of the test writes.
#[derive(Default)]
struct Writes {
    acknowledged: BTreeSet<String>,
    failed: usize,
    longest_pause: Duration,
    /// Whether the last write during the silence has succeeded.
    have_resumed: bool,
}

fn drill(run: &mut Invocation) -> Outcome {
    run.expect_one_arg()?;
    let site = run.arg(0).to_owned();
    let duration = run.parsed.time("for").unwrap_or(Ttl(60));
    let all_sites = run.client()?.without_retries();
    let client = all_sites.at_preferred_site();
    let start = |client: &Client, is_dry_run: bool| {
        let call = ApiCall::put("sys/replication/drill", json!({ "site": site, "duration": duration.0, "dry_run": is_dry_run }));
        client.send(&call.unwrapped()).map_err(|error| error.during("Error starting the drill"))
    };
    start(&client, true)?;
    let (observer, before) = find_observer(&all_sites, &client, &site)?;
    if run.is("dry-run") {
        if run.is_structured() {
            run.print_structured(&json!({ "site": site, "dry_run": true }));
        } else {
            run.print(&format!("The set would survive the loss of {site}, and lose no acknowledged write."));
        }
        return Ok(Ending::Complete);
    }
    create_mount(&observer)?;
    if let Err(failure) = start(&observer, false) {
        remove_mount(&observer)?;
        return Err(failure);
    }
    run.warn(&format!("{site} is silent for {}. The drill ends by itself, also without this command.", duration.go_string()));
    let total = START_DELAY + duration.duration();
    let writer =
        Client::new(Connection { timeout: WRITE_TIMEOUT, ..observer.connection().clone() }, observer.token().cloned(), None, &run.program);
    let left = |elapsed| format!("writing at {}, {} s left", before.set.observer, total.saturating_sub(elapsed).as_secs());
    let writes = with_line(left, || write_for(&writer, total));
    let after = with_line(|_| format!("waiting until {site} has returned"), || wait_for_return(&observer, &site, &before))?;
    let stored = observer.find(&ApiCall::list(MOUNT).unwrapped()).map_err(|error| error.during("Error reading the test writes"))?;
    let stored = BTreeSet::from_iter(stored.as_ref().and_then(keys_of).unwrap_or_default());
    let lost = writes.acknowledged.difference(&stored).count();
    remove_mount(&observer)?;
    show(run, &site, [&before, &after], &writes, lost)
}

/// Returns a client of another site than `silent`, and the report of that site.
fn find_observer(all_sites: &Client, client: &Client, silent: &str) -> Result<(Client, Report), Failure> {
    let report = report_of(client)?;
    if report.set.observer != silent {
        return Ok((client.clone(), report));
    }
    let others = report.set.sites.iter().filter(|site| site.id != silent && site.copy_of.is_none() && !site.is_filtered);
    let mut live = LiveSites::find(all_sites)?;
    let mut clients = others.filter_map(|site| Some(live.0.remove(&site.id)?.client));
    let observer = clients.find_map(|client| Some((report_of(&client).ok()?, client))).filter(|(report, _)| report.set.observer != silent);
    let advice = format!("No other site accepts this token. Log in at a site besides {silent}, and run the command with its address.");
    observer.map(|(report, client)| (client, report)).ok_or_else(|| Failure::remote(advice))
}

fn report_of(client: &Client) -> Result<Report, Failure> {
    read_report(client).map_err(|error| error.during("Error reading the health report"))
}

/// Replaces the mount that an interrupted drill has left.
fn create_mount(client: &Client) -> Result<(), Failure> {
    let path = format!("sys/mounts/{MOUNT}");
    let existing = client.find(&ApiCall::get(&path).unwrapped()).ok().flatten();
    if existing.is_some_and(|mount| mount.get("data").is_some_and(|data| data["description"] == MOUNT_DESCRIPTION)) {
        remove_mount(client)?;
    }
    let call = ApiCall::put(path, json!({ "type": "kv", "description": MOUNT_DESCRIPTION }));
    client.send(&call.unwrapped()).map(drop).map_err(|error| error.during("Error creating the mount for test writes"))
}

fn remove_mount(client: &Client) -> Result<(), Failure> {
    let call = ApiCall::delete(format!("sys/mounts/{MOUNT}"));
    // The retention of test writes is not worth a notice.
    let client = client.clone().with_notices(Arc::default());
    client.send(&call.unwrapped()).map(drop).map_err(|error| error.during(&format!("Error removing the mount {MOUNT}/")))
}

fn write_for(client: &Client, duration: Duration) -> Writes {
    let started = Instant::now();
    let mut last_success = started;
    let mut writes = Writes::default();
    // The last two seconds may be after the silence, and prove nothing.
    let silence_end = duration.saturating_sub(Duration::from_secs(2));
    for number in (0_u32..).take_while(|_| started.elapsed() < duration) {
        let name = number.to_string();
        let is_acknowledged = client.send(&ApiCall::put(format!("{MOUNT}/{name}"), json!({ "number": number })).unwrapped()).is_ok();
        writes.longest_pause = writes.longest_pause.max(last_success.elapsed());
        if is_acknowledged {
            last_success = Instant::now();
            writes.acknowledged.insert(name);
        } else {
            writes.failed += 1;
        }
        if started.elapsed() < silence_end {
            writes.have_resumed = is_acknowledged;
        }
        sleep(WRITE_INTERVAL);
    }
    writes
}

/// Returns the first report in which `site` has its role again and the set could spare it, or the last one.
fn wait_for_return(client: &Client, site: &str, before: &Report) -> Result<Report, Failure> {
    let has_finding = |report: &Report, kind: Kind| report.problems().any(|finding| finding.name == kind.name());
    let has_settled = |report: &Report| CAUSED_BY_DRILL.into_iter().all(|kind| !has_finding(report, kind) || has_finding(before, kind));
    let has_recovered = |report: &Report| has_returned(report, site) && report.set.may_lose(site).is_ok() && has_settled(report);
    let deadline = Instant::now() + RETURN_TIMEOUT;
    loop {
        let report = report_of(client);
        if Instant::now() >= deadline || report.as_ref().is_ok_and(has_recovered) {
            return report;
        }
        sleep(Duration::from_millis(500));
    }
}

fn has_returned(report: &Report, site: &str) -> bool {
    report
        .set
        .site(site)
        .is_some_and(|site| matches!(site.state, SiteState::Primary | SiteState::Streaming) && site.drill_until_ms.is_none())
}

fn show(run: &Invocation, site: &str, [before, after]: [&Report; 2], writes: &Writes, lost: usize) -> Outcome {
    let [former, primary] = [before, after].map(|report| report.set.primary().map_or("no site", |primary| &primary.id));
    let has_returned = has_returned(after, site);
    let (acknowledged, failed) = (writes.acknowledged.len(), writes.failed);
    if run.is_structured() {
        run.print_structured(&json!({
            "site": site,
            "former_primary": former,
            "primary": primary,
            "pause_ms": writes.longest_pause.as_millis(),
            "writes": { "acknowledged": acknowledged, "lost": lost, "failed": failed, "resumed": writes.have_resumed },
            "returned": has_returned,
            "findings": Vec::from_iter(after.problems()),
        }));
    } else {
        run.print(&format!("Longest pause of writes at {}: {:.1} s", before.set.observer, writes.longest_pause.as_secs_f64()));
        run.print(&format!("Test writes: {acknowledged} acknowledged, {lost} of them lost; {failed} failed or timed out"));
        if primary == former {
            run.print(&format!("Primary: still {primary}"));
        } else {
            run.print(&format!("Primary: {primary} took over. To switch back: {} replication switchover -to={former}", run.program));
        }
        after.problems().for_each(|finding| run.print(&describe(finding)));
    }
    let failure = |reason: &str| Err(Failure::remote(format!("The drill has failed: {reason}.")));
    if lost > 0 {
        return failure("acknowledged writes were lost");
    }
    if !writes.have_resumed {
        return failure("writes had not resumed when the silence ended. Choose a duration well above failover_timeout");
    }
    if has_returned { Ok(Ending::Complete) } else { failure(&format!("{site} has not returned")) }
}
