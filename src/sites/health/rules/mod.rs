//! The rules that derive findings from facts.

mod backups;
mod checklist;
mod intent;
mod nodes;
mod secrets_sync;
mod sites;

use std::cmp::Reverse;

use crate::{Finding, Kind, Node, Set, Severity, Site};
use coffer_types::Timestamp;

const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;
const DAY_MS: u64 = 24 * HOUR_MS;
/// Above this difference of clocks, tokens and leases expire at noticeably different times.
const CLOCK_SKEW_MAX_MS: u64 = 10_000;

pub(crate) fn findings(set: &Set) -> Vec<Finding> {
    let mut findings = Findings::default();
    sites::check(set, &mut findings);
    nodes::check(set, &mut findings);
    intent::check(set, &mut findings);
    backups::check(set, &mut findings);
    secrets_sync::check(set, &mut findings);
    checklist::check(set, &mut findings);
    findings.0.sort_by_key(|(kind, finding)| (Reverse(finding.severity), *kind));
    findings.0.into_iter().map(|(_, finding)| finding).collect()
}

/// The affected part of a set.
#[derive(Clone, Copy)]
enum Subject<'a> {
    Set,
    Site(&'a Site),
    Node(&'a Site, &'a Node),
}

#[derive(Default)]
struct Findings(Vec<(Kind, Finding)>);

impl Findings {
    fn add(&mut self, kind: Kind, severity: Severity, subject: Subject<'_>, message: impl Into<String>, advice: impl Into<String>) {
        let (site, node) = match subject {
            Subject::Set => (None, None),
            Subject::Site(site) => (Some(site.id.clone()), None),
            Subject::Node(site, node) => (Some(site.id.clone()), Some(node.name.clone())),
        };
        let name = kind.name().to_owned();
        self.0
            .push((kind, Finding { name, severity, site, node, message: message.into(), advice: advice.into(), runbook: kind.runbook() }));
    }
}

/// Formats a command that acts on the cluster of `site`, whichever site the operator's client prefers.
fn command_at(site: &Site, command: &str, arguments: &str) -> String {
    let active = site.active_node().filter(|node| !node.api_address.is_empty());
    let address = active.map_or(&site.api_address, |node| &node.api_address);
    let flag = if address.is_empty() { String::new() } else { format!(" -address={address}") };
    format!("`{}`", format!("coffer {command}{flag} {arguments}").trim_end())
}

/// Formats a duration in its largest unit that gives at least two.
fn roughly(ms: u64) -> String {
    let units = [(DAY_MS, "days"), (HOUR_MS, "hours"), (MINUTE_MS, "minutes"), (1000, "seconds")];
    let (size, unit) = units.into_iter().find(|(size, _)| ms >= 2 * size).unwrap_or((1, "ms"));
    format!("{} {unit}", ms / size)
}

/// Formats a wall time to the second.
fn wall_time(ms: u64) -> String {
    let text = Timestamp(ms).rfc3339().replace('T', " ");
    format!("{} UTC", text.get(..19).unwrap_or(&text))
}

/// Describes an expiry that is less than `margin_ms` away.
fn expiry(expires_ms: u64, now_ms: u64, margin_ms: u64) -> Option<(Severity, String)> {
    match expires_ms.checked_sub(now_ms) {
        None => Some((Severity::Critical, format!("expired at {}", wall_time(expires_ms)))),
        Some(left) if left < margin_ms => Some((Severity::Warning, format!("expires in {}", roughly(left)))),
        Some(_) => None,
    }
}

/// Describes a difference of clocks that is too large.
fn clock_skew(skew_ms: Option<i64>) -> Option<String> {
    let skew_ms = skew_ms.filter(|skew| skew.unsigned_abs() > CLOCK_SKEW_MAX_MS)?;
    Some(format!("{} {}", roughly(skew_ms.unsigned_abs()), if skew_ms > 0 { "ahead of" } else { "behind" }))
}

const SYNCHRONIZE_CLOCKS: &str = "Synchronize the clocks with NTP: tokens and leases expire by them.";
