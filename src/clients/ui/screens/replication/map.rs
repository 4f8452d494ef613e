//! The picture of a set: a tree of its sites, each with its nodes, below the site from which it replicates. Pure.

use std::ptr;

use coffer_health::{Set, Site, SiteState};
use maud::{Html, html};

use crate::parts::{self, StatusStyle};
use crate::screens::health::node_state;

/// Renders all sites. `actions` renders the buttons of a site.
pub fn draw(set: &Set, actions: &dyn Fn(&Site) -> Html) -> Html {
    html! { div.map tabindex="0" role="region" aria-label="Sites and nodes" { (branches(set, None, actions)) } }
}

/// Returns the site from which `site` replicates. Only the primary and sites that copy no other are sources, so there is no cycle.
fn source<'s>(set: &'s Set, site: &Site) -> Option<&'s Site> {
    if set.primary().is_some_and(|primary| ptr::eq(primary, site)) {
        return None;
    }
    let is_original = |other: &&Site| other.copy_of.is_none() && site.copy_of.as_ref() == Some(&other.id);
    set.sites.iter().find(is_original).or(set.primary())
}

fn branches(set: &Set, parent: Option<&Site>, actions: &dyn Fn(&Site) -> Html) -> Html {
    // Ids are not unique: each site names its own DR secondaries.
    let sites: Vec<&Site> = set.sites.iter().filter(|site| source(set, site).map(ptr::from_ref) == parent.map(ptr::from_ref)).collect();
    html! {
        @if !sites.is_empty() {
            ul.branches { @for site in sites { li {
                @if parent.is_some() { (link(site)) }
                (card(set, site, parent.is_some(), actions(site)))
                (branches(set, Some(site), actions))
            } } }
        }
    }
}

/// Returns the style and the name of a site's state.
fn state(site: &Site) -> (StatusStyle, &'static str) {
    match site.state {
        SiteState::Standalone | SiteState::Primary => (StatusStyle::Good, "accepts writes"),
        SiteState::Streaming => (StatusStyle::Good, "streaming"),
        SiteState::Demoting => (StatusStyle::Busy, "switching over"),
        SiteState::Syncing => (StatusStyle::Busy, "syncing"),
        SiteState::Fenced => (StatusStyle::Bad, "replaced"),
        SiteState::Disconnected => (StatusStyle::Bad, "disconnected"),
        SiteState::Unreachable => (StatusStyle::Bad, "no response"),
        SiteState::Unknown => (StatusStyle::Plain, "unknown"),
    }
}

fn role(set: &Set, site: &Site) -> &'static str {
    let takeover = set.primary().and_then(|primary| primary.takeover.as_ref());
    match site.state {
        SiteState::Primary | SiteState::Demoting => "Primary",
        _ if site.copy_of.is_some() => "DR secondary",
        SiteState::Fenced => "Former primary",
        SiteState::Unreachable if takeover.is_some_and(|takeover| takeover.from.as_ref() == Some(&site.id)) => "Former primary",
        SiteState::Standalone | SiteState::Unreachable | SiteState::Unknown => "Site",
        SiteState::Streaming | SiteState::Syncing | SiteState::Disconnected => "Secondary",
    }
}

fn lag(site: &Site) -> Option<String> {
    site.lag_ms.map(|ms| match ms {
        0..50 => "no lag".to_owned(),
        50..2000 => format!("{ms} ms behind"),
        _ => format!("{} behind", parts::span(ms / 1000)),
    })
}

fn link(site: &Site) -> Html {
    let (style, text) = match site.state {
        SiteState::Streaming | SiteState::Syncing => (state(site).0, lag(site).unwrap_or_else(|| "lag unknown".to_owned())),
        SiteState::Unknown => (StatusStyle::Plain, "unknown".to_owned()),
        _ => (StatusStyle::Bad, "no link".to_owned()),
    };
    html! { div.link.(style.class()) { span { (text) } } }
}

fn card(set: &Set, site: &Site, has_link: bool, actions: Html) -> Html {
    let is_observer = site.id == set.observer;
    let (style, state) = state(site);
    let has_lag_on_link = has_link && matches!(site.state, SiteState::Streaming | SiteState::Syncing);
    let facts = [
        is_observer.then(|| "this site".to_owned()),
        site.round_trip_ms.filter(|_| !is_observer).map(|ms| format!("{} ms round trip from {}", ms.max(1), set.observer)),
        lag(site).filter(|_| !has_lag_on_link),
        set.primary().is_some_and(|primary| primary.in_sync.contains(&site.id)).then(|| "in sync".to_owned()),
        site.is_filtered.then(|| "filtered".to_owned()),
    ];
    let facts = facts.into_iter().flatten().collect::<Vec<_>>().join(" · ");
    let can_open = !is_observer && site.state != SiteState::Unreachable && site.api_address.starts_with("http");
    html! {
        section.site.(style.class()).here[is_observer] {
            div.heading {
                h2 {
                    @if can_open { a href=(format!("{}/ui/", site.api_address.trim_end_matches('/'))) { (site.id) } } @else { (site.id) }
                    " " span.faint { (role(set, site)) }
                }
                (parts::badge(style, state))
            }
            @if !facts.is_empty() { p.help { (facts) } }
            @if site.nodes.is_empty() { p.help { "Its nodes are unknown." } } @else {
                ul.nodes aria-label=(format!("Nodes of {}", site.id)) { @for node in &site.nodes {
                    @let (style, state) = node_state(node);
                    li { span.light.(style.class()) {} span { (node.name) } " " span.faint { (state) } }
                } }
            }
            div.actions { (actions) }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn site(id: &str, state: SiteState, copy_of: Option<&str>) -> Site {
        Site { id: id.to_owned(), state, copy_of: copy_of.map(str::to_owned), ..Site::default() }
    }

    /// Returns the numbers of sites and of links in the picture.
    fn count(sites: Vec<Site>) -> (usize, usize) {
        let page = draw(&Set { sites, ..Set::default() }, &|_| html! {}).into_string();
        (page.matches("<section").count(), page.matches("class=\"link ").count())
    }

    #[test]
    fn each_site_appears_once_and_is_linked_only_to_a_source() {
        use SiteState::{Disconnected, Primary, Streaming, Unreachable};
        assert_eq!(count(vec![site("eu", Primary, None), site("us", Streaming, None), site("copy", Streaming, Some("us"))]), (3, 2));
        assert_eq!(count(vec![site("eu", Primary, None), site("eu", Streaming, Some("eu"))]), (2, 1));
        assert_eq!(count(vec![site("eu", Unreachable, None), site("us", Disconnected, None)]), (2, 0));
        assert_eq!(count(vec![site("eu", Unreachable, None), site("copy", Primary, Some("eu"))]), (2, 1));
        assert_eq!(count(vec![site("a", Streaming, Some("b")), site("b", Streaming, Some("a")), site("c", Streaming, Some("x"))]), (3, 0));
    }
}
