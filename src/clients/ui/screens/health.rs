//! The health report of the set: its first sentence, its findings, and the screen *Status*.

use coffer_health::{Finding, Node, NodeState, Report, Set, Severity, Site};
use coffer_types::Timestamp;
use maud::{Html, html};

use super::replication::sites;
use crate::call::{ApiCall, ApiError};
use crate::page_context::{NavSection, PageContext, Screen, ScreenError, ScreenOutcome};
use crate::parts::{self, StatusStyle};

pub const ADDRESS: &str = "/ui/status";
pub const REPORT: &str = "sys/health/report";

/// A site refreshes its cached report every 30 seconds, so an older one no longer describes the set.
const CACHED_AGE_MAX_MS: u64 = 120_000;
/// No user waits for a refresh, so it queries the nodes sooner.
const REFRESHED_AGE_MAX_MS: u64 = 5000;

/// Queries all nodes, which takes seconds while one is silent. The status light of the page shows the same result.
///
/// # Errors
/// If the API returns an error, or no report.
pub async fn collect(ctx: &PageContext<'_>) -> Result<Report, ApiError> {
    let result = read(ctx, ApiCall::read(REPORT)).await;
    ctx.health.get_or_init(|| result.as_ref().ok().cloned());
    result
}

/// Returns the report for the status light; `None` if there is no current one. `has_failed_link` refers to the links of this site.
pub async fn current(ctx: &PageContext<'_>, has_failed_link: bool) -> Option<Report> {
    let age_ms = |report: &Report| ctx.node.now().0.saturating_sub(report.set.now_ms);
    let report = if let Some(collected) = ctx.health.get() {
        collected.clone()?
    } else {
        let cached = read(ctx, ApiCall::read(REPORT).with("cached", "true")).await.ok()?;
        let lacks_cause = has_failed_link && cached.severity < Severity::Warning;
        if lacks_cause || ctx.is_refresh() && age_ms(&cached) > REFRESHED_AGE_MAX_MS { collect(ctx).await.ok()? } else { cached }
    };
    (age_ms(&report) <= CACHED_AGE_MAX_MS).then_some(report)
}

async fn read(ctx: &PageContext<'_>, call: ApiCall) -> Result<Report, ApiError> {
    let data = ctx.call_api(&call).await?["data"].take();
    serde_json::from_value(data).map_err(|_| ApiError::because("the health report has an unknown format"))
}

/// Returns the style of the status light. Notices leave it green.
pub fn style_of(severity: Severity) -> StatusStyle {
    match severity {
        Severity::Ok | Severity::Notice => StatusStyle::Good,
        Severity::Warning => StatusStyle::Busy,
        Severity::Critical => StatusStyle::Bad,
    }
}

/// Returns the status light in words.
pub fn word_of(severity: Severity) -> &'static str {
    match severity {
        Severity::Ok | Severity::Notice => "all is well",
        Severity::Warning => "warning",
        Severity::Critical => "needs attention",
    }
}

/// Renders a text whose commands are in backticks.
fn with_commands(text: &str) -> Html {
    html! { @for (at, part) in text.split('`').enumerate() { @if at % 2 == 1 { code { (part) } } @else { (part) } } }
}

/// Renders what has happened, and what to do.
pub fn explain(finding: &Finding) -> Html {
    html! { p { strong { (finding.message) } } p { (with_commands(&finding.advice)) } }
}

/// Renders the finding that explains most, or else what the set survives.
pub fn headline(report: &Report) -> Html {
    let content = match report.problems().next() {
        Some(finding) => html! { (explain(finding)) p { (report.survives) } },
        None => html! { p { strong { "All nodes work." } " " (report.survives) } },
    };
    parts::notice(style_of(report.severity), content)
}

/// Renders the replacement of [`headline`] for a report that can't be read.
///
/// # Errors
/// If the session has expired.
pub async fn unknown(ctx: &PageContext<'_>, error: ApiError) -> Result<Html, ScreenError> {
    if error.status == 403 && ctx.is_over().await {
        return Err(error.into());
    }
    let content = html! {
        p { strong { "The health of the sites is unknown." } " " (error.text_with_path()) }
        p { a href="/ui/replication" { "The state of this site" } " needs no permission." }
    };
    Ok(parts::notice(StatusStyle::Plain, content))
}

/// Renders findings with their advice; nothing if there are none.
pub fn findings<'r>(title: &str, findings: impl Iterator<Item = &'r Finding>) -> Html {
    let mut findings = findings.peekable();
    if findings.peek().is_none() {
        return html! {};
    }
    let item = |finding: &Finding| {
        let style = if finding.severity > Severity::Notice { style_of(finding.severity) } else { StatusStyle::Plain };
        html! { li {
            div { (parts::badge(style, &finding.severity.to_string())) }
            div { p { (finding.message) } p.faint title=(format!("Runbook: {}", finding.runbook)) { (with_commands(&finding.advice)) } }
        } }
    };
    parts::card(title, html! { ul.findings { @for finding in findings { (item(finding)) } } })
}

/// Returns the style and the name of a node's state.
pub fn node_state(node: &Node) -> (StatusStyle, &'static str) {
    match node.state {
        NodeState::Active => (StatusStyle::Good, "active"),
        NodeState::Standby if node.is_caught_up => (StatusStyle::Good, "standby"),
        NodeState::Standby => (StatusStyle::Busy, "behind"),
        NodeState::Sealed => (StatusStyle::Bad, "sealed"),
        NodeState::Unreachable => (StatusStyle::Bad, "no response"),
    }
}

/// Shows all findings and all nodes.
///
/// # Errors
/// If the session has expired.
pub async fn show(ctx: &PageContext<'_>) -> Result<ScreenOutcome, ScreenError> {
    let live = match collect(ctx).await {
        Ok(report) => html! {
            (headline(&report))
            (findings("Other problems", report.problems().skip(1)))
            (nodes(&report.set))
            (findings("Notices", report.findings.iter().filter(|finding| finding.severity < Severity::Warning)))
            p.help { "As " (report.set.observer) " saw it at " (parts::moment(&Timestamp(report.set.now_ms).rfc3339())) "." }
        },
        Err(error) => unknown(ctx, error).await?,
    };
    let screen =
        Screen::new(NavSection::Status, "Status", parts::live(ADDRESS, 5, live)).actions(parts::button(sites::ADDRESS, "All sites"));
    Ok(screen.call(ApiCall::read(REPORT)).into())
}

fn nodes(set: &Set) -> Html {
    let rows: Vec<_> = set.nodes().map(|(site, node)| node_row(site, node)).collect();
    parts::table("Nodes", &["Node", "Site", "State", "Release", "Free on disk", "A certificate expires"], &rows)
}

fn node_row(site: &Site, node: &Node) -> Vec<Html> {
    let (style, state) = node_state(node);
    let facts = node.process.as_ref().map_or_else(Default::default, |process| {
        let expiry = process.machine.certificates.iter().map(|certificate| certificate.expires_ms).min();
        let left = |at: u64| at.checked_sub(process.now_ms).map_or("has expired".to_owned(), |ms| format!("in {}", parts::span(ms / 1000)));
        [
            Some(process.release.clone()),
            process.machine.disk_free_bytes.map(|bytes| format!("{:.1} GB", bytes as f64 / 1e9)),
            expiry.map(left),
        ]
    });
    let names = [html! { strong { (node.name) } }, html! { (site.id) }, parts::badge(style, state)];
    names.into_iter().chain(facts.map(|fact| html! { (fact.as_deref().unwrap_or("–")) })).collect()
}
