//! `health`: all nodes of all sites, and the findings about them. Not in Vault's client.

use std::collections::BTreeMap;

use coffer_health::{Finding, Kind, Node, NodeState, Report, Severity, Site, SiteState};
use serde_json::json;

use super::operator::inspect::byte_size;
use super::operator::{DR_TOKEN, client_with_dr_token};
use crate::client::Client;
use crate::command::{Command, OutputKind};
use crate::config::Connection;
use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::Invocation;
use crate::output::{table, value::go_text};
use crate::set_folder::{ListedNode, SetFolder};
use crate::survey::{NodeClient, at_each, node_of, probe_all, read_report, set_of};

pub const COMMANDS: &[Command] = &[Command {
    name: "health",
    summary: "Show all sites and nodes, and what needs attention. Exits with 3 for a warning, and 4 for a critical finding",
    arguments: "",
    examples: &["health", "health -format=json"],
    flags: &[DR_TOKEN],
    prints: OutputKind::Format,
    run: health,
}];

const DAY_MS: u64 = 86_400_000;

fn health(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    let client = client_with_dr_token(run)?;
    let listed = SetFolder::locate().map_or(Ok(Vec::new()), |folder| folder.nodes())?;
    let report = match read_report(&client) {
        Ok(report) => add_api_probes(add_unreported_nodes(report, &client, &listed), &client, &listed)?,
        Err(error) if error.is_rejection() || client.explains() || listed.is_empty() => {
            return Err(error.during("Error reading the health report"));
        }
        Err(error) => {
            let report = probe_listed(&client, &listed)?;
            // Probes don't show enough to call a set healthy.
            if report.severity < Severity::Critical {
                return Err(error.during("Error reading the health report"));
            }
            run.warn("No site returns a report, so this is only what the listed nodes show without a token.");
            report
        }
    };
    if run.is_structured() {
        run.print_structured(&json!(report));
    } else {
        run.print(&render(&report));
    }
    Ok(Ending::Verdict(match report.severity {
        Severity::Ok | Severity::Notice => 0,
        Severity::Warning => 3,
        Severity::Critical => 4,
    }))
}

fn probe_listed(client: &Client, listed: &[ListedNode]) -> Result<Report, Failure> {
    let nodes = listed.iter().map(|node| NodeClient::new(client, &node.url)).collect::<Result<Vec<_>, _>>()?;
    let site_of =
        |url: &str| listed.iter().find(|node| node.url == url && !node.site.is_empty()).map_or("a site", |node| &node.site).to_owned();
    let mut report = add_api_probes(Report::of(set_of(&nodes, &probe_all(&nodes), site_of)), client, listed)?;
    report.findings.retain(|finding| finding.name != Kind::Checklist.name());
    Ok(report)
}

/// Probes the listed nodes that no site describes: those of a site without an active node, and those that have not joined.
fn add_unreported_nodes(report: Report, client: &Client, listed: &[ListedNode]) -> Report {
    let mut set = report.set.clone();
    for site in &mut set.sites {
        let is_silent = site.state == SiteState::Unreachable;
        let is_unreported = |url: &&str| is_silent || !site.nodes.is_empty() && site.nodes.iter().all(|node| node.api_address != *url);
        let listed_urls = listed.iter().filter(|node| node.site == site.id).map(|node| node.url.as_str());
        let mut urls: Vec<&str> = listed_urls.filter(is_unreported).collect();
        if is_silent && urls.is_empty() {
            urls.push(&site.api_address);
        }
        let nodes: Vec<NodeClient> = urls.into_iter().filter_map(|url| NodeClient::new(client, url).ok()).collect();
        let probed = nodes.iter().zip(probe_all(&nodes)).map(|(node, status)| node_of(node, status.as_ref()));
        if is_silent {
            site.nodes = probed.collect();
            let active = nodes.iter().zip(&site.nodes).find(|(_, node)| node.state == NodeState::Active);
            if let Some(generation) = active.filter(|_| site.copy_of.is_none()).and_then(|(node, _)| node.generation_as_primary()) {
                (site.is_probed_primary, site.generation) = (true, generation);
            }
        } else {
            // An unsealed node is a member that the list names by another address.
            let outsiders = probed.filter(|node| matches!(node.state, NodeState::Sealed | NodeState::Unreachable));
            site.nodes.extend(outsiders.map(|node| Node { is_only_listed: true, is_voter: false, ..node }));
            let of_site = Vec::from_iter(listed.iter().filter(|node| node.site == site.id).map(|node| &node.url));
            if !of_site.is_empty() && of_site.iter().all(|url| site.nodes.iter().any(|node| node.api_address == **url)) {
                site.nodes.iter_mut().for_each(|node| node.is_unlisted = !of_site.contains(&&node.api_address));
            }
        }
    }
    if set == report.set { report } else { Report::of(set) }
}

/// Calls the API of each listed node. Servers check each other only through the cluster port.
fn add_api_probes(report: Report, client: &Client, listed: &[ListedNode]) -> Result<Report, Failure> {
    let urls = listed.iter().map(|node| &node.url).filter(|url| report.set.nodes().any(|(_, node)| node.api_address == **url));
    let urls = Vec::from_iter(urls);
    if urls.is_empty() {
        return Ok(report);
    }
    // The command's address may be that of a load balancer, with another authority and name.
    let connection = match SetFolder::locate()?.ca_cert().map(|file| file.display().to_string()) {
        Some(file) => Connection { ca_cert: Some(file), ca_cert_text: None, server_name: None, ..client.connection().clone() },
        None => client.connection().clone(),
    };
    let client = Client::at(connection)?;
    let nodes = urls.iter().map(|url| NodeClient::new(&client, url)).collect::<Result<Vec<_>, _>>()?;
    let mut probes = BTreeMap::from_iter(urls.into_iter().zip(at_each(&nodes, NodeClient::probe_api)));
    let mut set = report.set;
    set.sites.iter_mut().flat_map(|site| &mut site.nodes).for_each(|node| node.api_probe = probes.remove(&node.api_address));
    Ok(Report::of(set))
}

fn render(report: &Report) -> String {
    let sites = &report.set.sites;
    let headline = report.problems().next().map_or("Healthy.", |finding| &finding.message);
    let site_rows = sites.iter().map(|site| site_row(site, report)).collect();
    let node_rows = report.set.nodes().map(|(site, node)| node_row(site, node)).collect();
    let mut blocks = vec![
        format!("{headline}\n{}", report.survives),
        table::with_heading(&["Site", "State", "Lag", "Round Trip", "Spare Nodes", "Verified Backup"], site_rows),
        table::with_heading(&["Site", "Node", "State", "Release", "Disk Free", "Clock", "Certificate"], node_rows),
    ];
    blocks.extend(report.findings.iter().map(describe));
    blocks.join("\n\n")
}

pub(super) fn describe(finding: &Finding) -> String {
    let Finding { severity, name, message, advice, runbook, .. } = finding;
    let text = format!("{severity} ({name}): {message}\n  {advice}");
    if *severity >= Severity::Warning { format!("{text}\n  {runbook}") } else { text }
}

fn site_row(site: &Site, report: &Report) -> Vec<String> {
    let state = go_text(&json!(site.state));
    let verified = site.backups.iter().filter_map(|backup| backup.verified_ms).max();
    let age = |at: u64| format!("{} ago", coffer_types::Ttl(report.set.now_ms.saturating_sub(at) / 1000).go_string());
    vec![
        site.id.clone(),
        if site.copy_of.is_some() { format!("{state} (DR)") } else { state },
        site.lag_ms.map(|lag| format!("{lag} ms")).unwrap_or_default(),
        site.round_trip_ms.map(|time| format!("{time} ms")).unwrap_or_default(),
        site.failure_tolerance().to_string(),
        verified.map(age).unwrap_or_default(),
    ]
}

fn node_row(site: &Site, node: &Node) -> Vec<String> {
    let state = go_text(&json!(node.state));
    let mut row = vec![site.id.clone(), node.name.clone(), if node.is_voter { state } else { format!("{state} (non-voter)") }];
    let Some(process) = &node.process else { return [row, vec![String::new(); 4]].concat() };
    // A node renews its cluster certificate itself, and that one expires sooner.
    let of_api = process.machine.certificates.iter().filter(|certificate| certificate.name != "cluster");
    let expires = of_api.map(|certificate| certificate.expires_ms).min();
    let skew = site.clock_skew_ms.unwrap_or(0).saturating_add(node.clock_skew_ms.unwrap_or(0));
    row.extend([
        process.release.clone(),
        process.machine.disk_free_bytes.map(byte_size).unwrap_or_default(),
        format!("{skew:+} ms"),
        expires.map(|at| format!("{} days", at.saturating_sub(process.now_ms) / DAY_MS)).unwrap_or_default(),
    ]);
    row
}
