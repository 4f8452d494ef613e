//! Page layout: navigation bar, `Status` menu, heading and footer around a screen.

use coffer_health::{Report, Severity};
use maud::{DOCTYPE, Html, html};
use percent_encoding::percent_decode_str;

use super::{MESSAGE_COOKIE, THEME, namespace_menu};
use crate::assets;
use crate::call::ApiCall;
use crate::page_context::{NavSection, PageContext, PathCapabilities, Screen, ScreenOutcome};
use crate::parts::{self, Icon, StatusStyle, icon};
use crate::screens::replication::{ReplicationStatus, sites};
use crate::screens::{health, history, sync};

/// Address below `/ui/` from which pages without a live part refresh their status.
pub const LIGHT: &str = "light";

/// API path whose capabilities decide whether the navigation shows the policies.
const POLICIES: &str = "sys/policies/acl/";
const AUTH: &str = "sys/auth";
const AUDIT: &str = "sys/audit";
const PLUGINS: &str = "sys/plugins/status";
const NODES: &str = "sys/storage/raft/configuration";
const ENABLE: &str = "sys/replication/performance/primary/enable";

/// Data for the page layout, apart from the screen.
#[derive(Default)]
pub struct FrameData {
    /// Capabilities for the paths in the navigation.
    pub rights: PathCapabilities,
    /// Replication status for the `Status` menu.
    pub replication: ReplicationStatus,
    /// Status of DR replication for the `Status` menu.
    pub dr: ReplicationStatus,
    /// Health of the set; `None` if it is unknown.
    pub health: Option<Report>,
    /// Names of the namespaces below the one of the page that the user may use.
    pub namespaces: Vec<String>,
}

impl FrameData {
    /// Reports whether the worst link of this site, in one type of replication, has this style. That needs no permission.
    fn has_link(&self, style: StatusStyle) -> bool {
        [&self.replication, &self.dr].iter().any(|status| !status.0.is_empty() && status.tone() == style)
    }
}

/// Loads the data from the API. Returns the default if there is no screen.
pub async fn load_frame_data(ctx: &PageContext<'_>, outcome: &ScreenOutcome) -> FrameData {
    // The cluster is unavailable: more requests would only delay the page.
    if ctx.seal["sealed"] != false || !matches!(outcome, ScreenOutcome::Screen(screen) if screen.status < 500) {
        return FrameData::default();
    }
    load(ctx).await
}

async fn load(ctx: &PageContext<'_>) -> FrameData {
    let paths = [POLICIES, AUTH, AUDIT, PLUGINS, NODES, ENABLE, health::REPORT, history::HISTORY, sync::DESTINATIONS];
    let (rights, replication, dr, namespaces) =
        futures::join!(ctx.rights(&paths), ReplicationStatus::read(ctx), ReplicationStatus::of_type(ctx, true), namespaces(ctx));
    let mut data = FrameData { rights, replication, dr, health: None, namespaces };
    if data.rights.may("read", health::REPORT) {
        data.health = health::current(ctx, data.has_link(StatusStyle::Bad)).await;
    }
    data
}

async fn namespaces(ctx: &PageContext<'_>) -> Vec<String> {
    if ctx.session.is_none() || ctx.is_refresh() {
        return Vec::new();
    }
    ctx.names(&ApiCall::read("sys/internal/ui/namespaces")).await.unwrap_or_default()
}

/// Notice on all pages after a move from another server.
const HELD: &str =
    "This site is held after a move or a restore: it revokes no leases and rotates no credentials. coffer status shows how to end that.";

/// Renders the complete page.
pub fn render_page(ctx: &PageContext<'_>, screen: Screen, around: &FrameData) -> Html {
    let theme = ctx.request.cookie(THEME).filter(|theme| ["light", "dark"].contains(theme));
    let message = ctx.request.cookie(MESSAGE_COOKIE).map(|message| percent_decode_str(message).decode_utf8_lossy().into_owned());
    let cluster = ctx.cluster();
    let calls = screen.calls.iter().map(|call| ApiCall { namespace: Some(ctx.namespace_of(&call.path).to_owned()), ..call.clone() });
    let calls: Vec<ApiCall> = calls.collect();
    html! {
        (DOCTYPE)
        html lang="en" data-theme=[theme] {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta name="robots" content="noindex";
                title { (screen.title) @if !cluster.is_empty() { " · " (cluster) } " · Coffer" }
                link rel="icon" href=(assets::at("mark.svg"));
                link rel="stylesheet" href=(assets::at("style.css"));
                // This script shows and hides buttons. Before the first paint, that moves nothing.
                script type="module" blocking="render" src=(assets::at("page.js")) {}
                script type="module" src=(assets::at("forms.js")) {}
            }
            body {
                a.skip href="#main" { "Skip to content" }
                (bar(ctx, &screen, around))
                main #main tabindex="-1" {
                    @if !screen.way.is_empty() {
                        nav.way aria-label="You are here" { ol { @for (text, to) in &screen.way { li { a href=(to) { (text) } } } } }
                    }
                    div.heading data-region="heading" { h1 { (screen.title) } div.actions { (screen.actions) } }
                    div #said aria-live="polite" { @for (at, line) in message.iter().flat_map(|message| message.lines()).enumerate() {
                        (parts::notice(if at > 0 || line == super::EXPIRED { StatusStyle::Busy } else { StatusStyle::Good }, html! { (line) }))
                    } }
                    @if ctx.session.is_some() && ctx.seal["held"] == true { (parts::notice(StatusStyle::Busy, html! { (HELD) })) }
                    (alarm(ctx, around))
                    (screen.body)
                    (parts::commands(&calls))
                }
                footer {
                    @let site = around.replication.site_name(cluster);
                    @if !site.is_empty() { span { "Site " strong { (site) } } }
                    @if ctx.seal["version"].as_str().is_some_and(|version| !version.is_empty()) {
                        span { "Coffer " (coffer_types::release()) }
                    }
                    (themes(ctx, theme))
                }
            }
        }
    }
}

/// Renders the regions that all pages refresh.
pub async fn render_status(ctx: &PageContext<'_>) -> Html {
    let around = load(ctx).await;
    html! { (status_menu(ctx, &around)) (alarm(ctx, &around)) }
}

/// Renders the first critical finding, except on the screens that begin with it anyway.
fn alarm(ctx: &PageContext<'_>, around: &FrameData) -> Html {
    let has_headline = [health::ADDRESS, sites::ADDRESS].iter().any(|address| address.strip_prefix("/ui/") == Some(&ctx.path));
    let finding = around.health.iter().flat_map(Report::problems).find(|finding| finding.severity == Severity::Critical);
    html! {
        div data-region="alarm" {
            @if let Some(finding) = finding.filter(|_| !has_headline) {
                (parts::notice(StatusStyle::Bad, html! { (health::explain(finding)) p { a href=(health::ADDRESS) { "All findings" } } }))
            }
        }
    }
}

/// Returns the style of the status light, and its meaning. Only a current report can make the light green.
fn light(around: &FrameData) -> (StatusStyle, &'static str) {
    let severity = match around.health.as_ref().map(|report| report.severity) {
        Some(severity) if severity >= Severity::Warning => severity,
        _ if around.has_link(StatusStyle::Bad) => Severity::Critical,
        _ if around.has_link(StatusStyle::Busy) => Severity::Warning,
        Some(severity) => severity,
        None => return (StatusStyle::Plain, "unknown"),
    };
    (health::style_of(severity), health::word_of(severity))
}

fn bar(ctx: &PageContext<'_>, screen: &Screen, around: &FrameData) -> Html {
    let rights = &around.rights;
    let is_replicated = !around.replication.is_alone() || around.dr.is_primary();
    let has_sites = is_replicated && rights.may("read", health::REPORT);
    let sites_address = if has_sites { sites::ADDRESS } else { "/ui/replication" };
    let areas = [
        (NavSection::Secrets, "Secrets", "/ui/secrets/", true),
        (NavSection::Access, "Access", "/ui/access/", true),
        (NavSection::Policies, "Policies", "/ui/policies/", rights.may("list", POLICIES)),
        (NavSection::History, "History", history::ADDRESS, rights.may("read", history::HISTORY)),
        (NavSection::Tools, "Tools", "/ui/tools/", true),
        (NavSection::Sites, "Sites", sites_address, has_sites || rights.may_write(ENABLE)),
    ];
    html! {
        header.bar {
            a.logo href="/ui/" { img src=(assets::at("mark.svg")) alt="" width="26" height="26"; span { "Coffer" } }
            @if let Some(session) = &ctx.session {
                @let here = areas.iter().find(|(area, ..)| *area == screen.area).map_or("/ui/secrets/", |(_, _, to, _)| to);
                (namespace_menu::draw(ctx, &around.namespaces, here))
                nav.areas aria-label="Main" {
                    @for (area, text, to, is_shown) in areas {
                        @if is_shown { a href=(to) aria-current=[(area == screen.area).then_some("page")] { (text) } }
                    }
                }
                form.search method="get" action="/ui/search" role="search" aria-label="All secrets" {
                    label.unseen for="search" { "Search secrets" }
                    input type="search" id="search" name="q" value=[(ctx.path == "search").then(|| ctx.query.text("q"))] placeholder="Search secrets" autocomplete="off" spellcheck="false" aria-keyshortcuts="/ Control+K";
                }
                (status_menu(ctx, around))
                details.menu.person {
                    summary { (icon(Icon::Person)) span.name { (session.name) } }
                    div.panel {
                        a href="/ui/you" { "Your token" }
                        form method="post" action="/ui/sign-out" data-leaves { button type="submit" { "Sign out" } }
                    }
                }
            } @else if ctx.seal["sealed"] == false {
                (status_menu(ctx, around))
                @if !ctx.path.starts_with("sign-in") { a.button href="/ui/sign-in" { "Sign in" } }
            }
        }
    }
}

/// Renders the `Status` menu, whose items the guide refers to.
fn status_menu(ctx: &PageContext<'_>, around: &FrameData) -> Html {
    let (replication, rights) = (&around.replication, &around.rights);
    let (style, word) = light(around);
    html! {
        details.menu.status data-region="status" data-live=(parts::refresh_address(&format!("/ui/{LIGHT}"))) data-every="5" {
            summary { span.light.(style.class()) {} "Status" span.unseen { " (" (word) ")" } }
            div.panel {
                @if rights.may("read", health::REPORT) {
                    @let summary = around.health.as_ref().map(|report| report.problems().next().map_or(&report.survives, |finding| &finding.message));
                    a href=(health::ADDRESS) { strong { "Health" } span { (summary.map_or("unknown", String::as_str)) } }
                }
                h2 { "Replication" }
                a href="/ui/replication" { strong { (replication.name()) } span { (replication.summary()) } }
                @if replication.is_alone() && rights.may_write(ENABLE) { a href="/ui/do/enable-primary" { strong { "Enable" } span { "Make this site a performance primary" } } }
                a href="/ui/replication" { strong { (around.dr.dr_name()) } span { (around.dr.summary()) } }
                @if rights.may("list", sync::DESTINATIONS) { a href=(sync::ADDRESS) { strong { "Secrets sync" } span { "Copies in other systems" } } }
                h2 { "Server" }
                a href="/ui/cluster" { strong { "Unsealed" } span { "Seal and key shares of " (replication.site_name(ctx.cluster())) } }
                @if rights.may("read", NODES) { a href="/ui/cluster" { strong { "Raft storage" } span { "Nodes and snapshots" } } }
                @if rights.may("read", AUDIT) { a href="/ui/audit" { strong { "Audit devices" } span { "Who did what" } } }
                @if rights.may("read", PLUGINS) { a href="/ui/plugins" { strong { "Plugins" } span { "External engines and their state" } } }
            }
        }
    }
}

/// Renders the theme switch. Without scripts it loads the page again, which would lose the response to a form.
fn themes(ctx: &PageContext<'_>, current: Option<&str>) -> Html {
    let needs_script = ctx.is_sent();
    html! {
        form.themes method="post" action="/ui/theme" {
            input type="hidden" name="to" value=(ctx.request.uri);
            fieldset {
                legend.unseen { "Theme" }
                @for (value, text) in [("system", "System"), ("light", "Light"), ("dark", "Dark")] {
                    button type="submit" name="theme" value=(value) disabled[needs_script] data-with-script[needs_script] aria-pressed=(if current.unwrap_or("system") == value { "true" } else { "false" }) { (text) }
                }
            }
        }
    }
}
