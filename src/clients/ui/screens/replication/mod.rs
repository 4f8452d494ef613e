//! Replication screen: sites, replication lag, and changes of this site's role. Needs no token, like the API's status: during the
//! first synchronization of a secondary, users cannot sign in.

mod alerts;
mod chart;
mod disaster;
mod figures;
pub mod filter;
mod history;
mod map;
pub mod sites;
mod status;

use maud::{Html, html};

pub use history::History;
pub use status::ReplicationStatus;

use super::health;
use crate::browser::{Request, url};
use crate::call::ApiCall;
use crate::page_context::{NavSection, PageContext, PathCapabilities, Screen, ScreenError, ScreenOutcome};
use crate::parts::{self, StatusStyle};

const STATUS: &str = "sys/replication/performance/status";
/// Address below `/ui/` where nodes get the replication history. Needs no token, like the replication status.
pub const REMEMBERED: &str = "replication/remembered";

/// Prefix of the forms for DR replication.
pub const DR: &str = "dr-";

/// Reports whether a form for DR replication takes a DR operation token instead of a session. `id` is without its prefix.
pub fn takes_dr_token(id: &str) -> bool {
    ["promote", "update-primary", "disable-secondary"].contains(&id)
}

/// Returns the name of a kind of replication in labels.
pub fn kind_name(is_dr: bool) -> &'static str {
    if is_dr { "DR" } else { "performance" }
}

/// Actions that change the role, with the API path and the label of each.
const ACTIONS: &[(&str, &str, &str, StatusStyle)] = &[
    ("enable-primary", "sys/replication/performance/primary/enable", "Make this site a {kind} primary", StatusStyle::Good),
    ("activate-secondary", "sys/replication/performance/secondary/enable", "Become a {kind} secondary", StatusStyle::Plain),
    ("add-secondary", "sys/replication/performance/primary/secondary-token", "Add a {kind} secondary", StatusStyle::Good),
    ("switchover", "sys/replication/performance/switchover", "Switch over", StatusStyle::Plain),
    ("demote", "sys/replication/performance/primary/demote", "Demote this {kind} primary", StatusStyle::Bad),
    ("disable-primary", "sys/replication/performance/primary/disable", "Disable {kind} replication", StatusStyle::Bad),
    ("promote", "sys/replication/performance/secondary/promote", "Promote this {kind} secondary", StatusStyle::Bad),
    ("update-primary", "sys/replication/performance/secondary/update-primary", "Follow another {kind} primary", StatusStyle::Plain),
    ("disable-secondary", "sys/replication/performance/secondary/disable", "Disable {kind} replication", StatusStyle::Bad),
    ("recover", "sys/replication/recover", "Reconnect the links", StatusStyle::Plain),
    ("paths-filter", "sys/replication/performance/primary/paths-filter/id", "Paths filter", StatusStyle::Plain),
    ("revoke-secondary", "sys/replication/performance/primary/revoke-secondary", "Revoke", StatusStyle::Bad),
];

fn action(id: &str) -> Option<&'static (&'static str, &'static str, &'static str, StatusStyle)> {
    ACTIONS.iter().find(|action| action.0 == id)
}

/// Returns the API path of an action for DR replication.
fn dr_path(path: &str) -> String {
    path.replacen("performance", "dr", 1)
}

/// Reports whether the user may run an action. The prefix `dr-` selects DR replication. A DR secondary has no users: its calls need a DR
/// operation token, which the form requests.
fn may(rights: &PathCapabilities, id: &str) -> bool {
    match id.strip_prefix(DR) {
        Some(id) => action(id).is_some_and(|action| takes_dr_token(id) || rights.may_write(&dr_path(action.1))),
        None => action(id).is_some_and(|action| rights.may_write(action.1)),
    }
}

async fn rights(ctx: &PageContext<'_>) -> PathCapabilities {
    let dr: Vec<String> = ACTIONS.iter().map(|action| dr_path(action.1)).collect();
    ctx.rights(&ACTIONS.iter().map(|action| action.1).chain(dr.iter().map(String::as_str)).chain([health::REPORT]).collect::<Vec<_>>())
        .await
}

fn buttons(rights: &PathCapabilities, ids: &[&str]) -> Html {
    html! {
        @for (id, (_, _, text, tone)) in ids.iter().filter(|id| may(rights, id)).filter_map(|id| Some((id, action(id.strip_prefix(DR).unwrap_or(id))?))) {
            @let to = format!("/ui/do/{id}");
            @let is_dr = id.starts_with(DR);
            @let text = text.replace("{kind}", kind_name(is_dr));
            // Main buttons are those of performance replication, which the top of the screen shows.
            @match tone { StatusStyle::Good if !is_dr => (parts::main_button(&to, &text)), StatusStyle::Bad => (parts::danger_button(&to, &text)), _ => (parts::button(&to, &text)) }
        }
    }
}

/// Shows the replication status.
///
/// # Errors
/// Never; unavailable data is omitted.
pub async fn show(ctx: &PageContext<'_>) -> Result<ScreenOutcome, ScreenError> {
    let (replication, rights) = (ReplicationStatus::read(ctx).await, rights(ctx).await);
    if !ctx.is_refresh() {
        let history_request = Request { method: "GET".to_owned(), uri: format!("/ui/{REMEMBERED}"), ..Request::default() };
        if let Some(response) = ctx.node.ask_active(history_request).await {
            ctx.ui.history.take(&response.body);
        }
    }
    let dr = ReplicationStatus::of_type(ctx, true).await;
    let (first, rest): (&[&str], &[&str]) = match replication.mode() {
        // Without secondaries, the empty list already has the button that adds the first.
        "primary" if replication.known_secondaries().is_empty() => (&[], &["demote", "disable-primary"]),
        "primary" => (&["add-secondary"], &["switchover", "demote", "disable-primary", "recover"]),
        "disabled" => (&["enable-primary", "activate-secondary"], &[]),
        _ => (&[], &["switchover", "promote", "update-primary", "disable-secondary", "recover"]),
    };
    let can_change = rest.iter().any(|id| may(&rights, id));
    let body = html! {
        @if replication.is_alone() && !dr.is_secondary() { (invitation(&rights)) }
        (alerts::draw(&replication, &dr))
        @if !replication.is_alone() { (links(ctx, &replication, &rights)) }
        (disaster::draw(&dr, ctx.node.now()))
        @if can_change {
            (parts::card("Performance replication role", html! {
                p { "A switchover moves the primary to another site while clients keep writing. Each action shows a preview first." }
                div.actions { (buttons(&rights, rest)) }
            }))
        }
        (disaster::actions(&dr, |ids| buttons(&rights, ids)))
    };
    let actions = html! {
        @if (!replication.is_alone() || dr.is_primary()) && rights.may("read", health::REPORT) { (parts::button(sites::ADDRESS, "All sites")) }
        @if !replication.is_alone() { (buttons(&rights, first)) }
    };
    let title = match (replication.is_primary() || replication.is_secondary(), dr.is_primary()) {
        _ if dr.is_secondary() => dr.dr_name(),
        (true, _) => replication.name(),
        (false, true) => dr.dr_name(),
        (false, false) => "Replication",
    };
    let status = if dr.is_secondary() { dr_path(STATUS) } else { STATUS.to_owned() };
    Ok(Screen::new(NavSection::Sites, title, parts::live("/ui/replication", 2, body)).actions(actions).call(ApiCall::read(status)).into())
}

/// Shows the other screens of this section.
///
/// # Errors
/// If the page does not exist.
pub async fn below(ctx: &PageContext<'_>, rest: &str) -> Result<ScreenOutcome, ScreenError> {
    match (rest, ctx.query.text("type")) {
        ("sites", _) => sites::show(ctx).await,
        ("switch", "dr") => Ok(super::go("/ui/do/dr-switchover")),
        ("switch", _) => Ok(super::go("/ui/do/switchover")),
        _ => Err(ScreenError::NotFound),
    }
}

fn invitation(rights: &PathCapabilities) -> Html {
    html! {
        div.columns {
            (parts::card("Performance primary", html! {
                p { "Replicate secrets, users and policies to other sites. They serve requests themselves, also while this site is unreachable." }
                div.actions { (buttons(rights, &["enable-primary"])) }
            }))
            (parts::card("Performance secondary", html! {
                p { "Replicate a primary. The primary's data replaces all data of this site." }
                div.actions { (buttons(rights, &["activate-secondary"])) }
            }))
        }
        @if !may(rights, "enable-primary") && !may(rights, "activate-secondary") { p.faint { "You don't have permission to set up replication." } }
    }
}

/// Renders the state of the links of performance replication.
fn links(ctx: &PageContext<'_>, replication: &ReplicationStatus, rights: &PathCapabilities) -> Html {
    let now = ctx.node.now();
    let (samples, events) = ctx.ui.history.all();
    html! {
        @if replication.0.get("refuses_requests").is_some_and(|refuses| refuses == true) { (parts::notice(StatusStyle::Bad, html! { "All audit devices have failed, so this site refuses requests." })) }
        (figures::draw(replication, now))
        (fill(ctx, replication))
        @if replication.is_primary() { (secondaries(replication, rights)) }
        @if samples.iter().any(|sample| !sample.lags.is_empty()) { (parts::card("Lag", chart::draw(&samples, &events, now))) }
        details.card.more { summary { "Details" } (parts::facts(&details(replication))) }
    }
}

/// Renders the progress of a synchronization or repair.
fn fill(ctx: &PageContext<'_>, replication: &ReplicationStatus) -> Html {
    let (done, total) = (replication.number("sync_progress"), replication.number("sync_total_keys"));
    let left = ctx.ui.history.time_left(total.saturating_sub(done));
    let steps = [
        ("connecting", "Connecting to the primary"),
        ("merkle-diff", "Comparing data"),
        ("merkle-sync", "Fetching missing data"),
        ("stream-wals", "Streaming"),
    ];
    let state = if replication.text("connection_state") == "connecting" { "connecting" } else { replication.state() };
    let at = steps.iter().position(|(name, _)| *name == state);
    html! {
        @if replication.is_filling() || state == "merkle-sync" {
            section.card {
                h2 { @if replication.is_filling() { "This site is receiving its initial copy" } @else { "Syncing in progress" } }
                @if replication.is_filling() { p { "The site serves no requests until all data is replicated. You can close this page." } }
                ol.phases { @for (n, (_, text)) in steps.iter().enumerate() { li.done[at.is_some_and(|at| n < at)] aria-current=[(at == Some(n)).then_some("step")] { (text) } } }
                @if total > 0 {
                    p.progress { progress max=(total) value=(done) aria-label="Parts fetched" {} " " (done) " of " (total) " parts" @if let Some(left) = left { ", about " (parts::span(left.as_secs())) " left" } }
                }
            }
        }
    }
}

fn secondaries(replication: &ReplicationStatus, rights: &PathCapabilities) -> Html {
    let links = replication.secondaries();
    let rows: Vec<Vec<Html>> = replication
        .known_secondaries()
        .iter()
        .map(|id| {
            let link = links.iter().find(|link| link.id == *id).cloned().unwrap_or_default();
            let is_known = !link.id.is_empty();
            vec![
                html! { (id) },
                replication.link_badge(id),
                html! { @if is_known { (status::lag_text(link.lag, link.records)) } },
                html! { @if is_known { (parts::moment(&link.heartbeat)) } },
                html! { @if is_known { (link.skew) " ms" } },
                html! { (filter::summary(replication.filter_of(id))) },
                html! { span.row-actions {
                    @if may(rights, "paths-filter") { a href=(url(filter::ADDRESS, &[("id", id)])) aria-label=(format!("Paths filter of {id}")) { "Paths filter" } }
                    @if may(rights, "revoke-secondary") { a.danger href=(format!("/ui/do/revoke-secondary?id={}", crate::browser::in_query(id))) aria-label=(format!("Revoke {id}")) { "Revoke" } }
                } },
            ]
        })
        .collect();
    html! {
        @if rows.is_empty() { (parts::empty("No secondaries yet", "A secondary is another site that replicates this site's shared data.", may(rights, "add-secondary").then(|| parts::main_button("/ui/do/add-secondary", "Add a performance secondary")))) }
        @else { (parts::table("Known secondaries", &["Secondary", "State", "Lag", "Last heartbeat", "Clocks apart", "Data", "Actions"], &rows)) }
    }
}

fn details(replication: &ReplicationStatus) -> Vec<(&'static str, Html)> {
    let text = |name: &str| html! { span.text { (replication.text(name)) } };
    let number = |name: &str| html! { (replication.number(name)) };
    let mut rows = vec![("Mode", text("mode")), ("State in the API", text("state"))];
    if let Some(primary) = replication.primary() {
        rows.extend([
            ("Primary", html! { (primary.api_addr) }),
            ("Connection", text("connection_state")),
            ("Lag in records", html! { @if primary.is_connected || primary.records > 0 { (primary.records) } @else { "unknown" } }),
            ("Last remote WAL", number("last_remote_wal")),
            ("Primary cluster address", text("primary_cluster_addr")),
        ]);
    } else {
        rows.push(("Last performance WAL", number("last_performance_wal")));
    }
    rows.extend([("Generation", number("generation")), ("Replication set", text("cluster_id")), ("Merkle root", text("merkle_root"))]);
    if let Some(filter) = replication.0.get("paths_filter") {
        rows.push(("Paths filter", parts::value("paths_filter", filter)));
    }
    if !replication.text("last_error").is_empty() {
        rows.push(("Last error", text("last_error")));
    }
    rows
}
