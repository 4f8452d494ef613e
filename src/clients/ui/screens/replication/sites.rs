//! All sites of the set: what has happened, the picture, the switchover and the settings.

use coffer_health::{Report, Set, Settings, Site, SiteState};
use coffer_types::Timestamp;
use maud::{Html, html};

use super::map;
use crate::browser::url;
use crate::call::ApiCall;
use crate::page_context::{NavSection, PageContext, PathCapabilities, Screen, ScreenError, ScreenOutcome};
use crate::parts::{self, StatusStyle};
use crate::screens::health;
use crate::screens::schedules;

pub const ADDRESS: &str = "/ui/replication/sites";
pub const CONFIG: &str = "sys/replication/config";
pub const SCHEDULES: &str = "sys/storage/raft/snapshot-auto/set-config/";
const SWITCHOVER: &str = "sys/replication/performance/switchover";
const DR_SWITCHOVER: &str = "sys/replication/dr/switchover";
const TOPOLOGY: &str = "sys/replication/topology";

pub async fn show(ctx: &PageContext<'_>) -> Result<ScreenOutcome, ScreenError> {
    let live = match health::collect(ctx).await {
        Ok(report) => draw(ctx, &report).await,
        Err(error) => health::unknown(ctx, error).await?,
    };
    let body = parts::live(ADDRESS, 5, live);
    let actions = html! { (parts::button(health::ADDRESS, "All findings")) (parts::button("/ui/replication", "Manage this site")) };
    Ok(Screen::new(NavSection::Sites, "All sites", body).actions(actions).call(ApiCall::read(health::REPORT)).into())
}

async fn draw(ctx: &PageContext<'_>, report: &Report) -> Html {
    let set = &report.set;
    let new_schedule = format!("{SCHEDULES}new");
    let rights = ctx.rights(&[SWITCHOVER, DR_SWITCHOVER, CONFIG, TOPOLOGY, &new_schedule]).await;
    let candidate = if set.primary().is_none() && !set.is_observer_revoked() && rights.may("read", TOPOLOGY) {
        best_candidate(ctx).await
    } else {
        None
    };
    html! {
        (health::headline(report))
        (map::draw(set, &|site| html! {
            (switchover(set, site, &rights))
            @if candidate.as_ref() == Some(&site.id) { (promotion(set, site)) }
        }))
        (health::findings("Other problems", report.problems().skip(1)))
        div.columns {
            @if let Some(settings) = set.settings().filter(|_| set.sites.len() > 1) { (settings_card(settings, rights.may_write(CONFIG))) }
            (backups_card(set, rights.may_write(&new_schedule)))
        }
    }
}

async fn best_candidate(ctx: &PageContext<'_>) -> Option<String> {
    let sets = ctx.data(TOPOLOGY).await.ok()?;
    ["performance", "dr"].iter().find_map(|kind| sets.get(*kind)?["best_candidate"].as_str()).map(str::to_owned)
}

/// A site promotes itself, so the button leads to its own page.
fn promotion(set: &Set, site: &Site) -> Html {
    let origin = if site.id == set.observer { "" } else { site.api_address.trim_end_matches('/') };
    let form = if site.copy_of.is_some() { "dr-promote" } else { "promote" };
    html! {
        (parts::badge(StatusStyle::Busy, "best candidate for a promotion"))
        @if site.id == set.observer || origin.starts_with("http") {
            (parts::danger_button(&format!("{origin}/ui/do/{form}"), &format!("Promote {}", site.id)))
        }
    }
}

/// Renders the button that makes `site` the primary, if a switchover from here can do that.
fn switchover(set: &Set, site: &Site, rights: &PathCapabilities) -> Html {
    let (form, is_possible) = match &site.copy_of {
        None => ("/ui/do/switchover", rights.may_write(SWITCHOVER)),
        Some(original) => ("/ui/do/dr-switchover", *original == set.observer && rights.may_write(DR_SWITCHOVER)),
    };
    html! {
        @if is_possible && site.state == SiteState::Streaming && !site.is_filtered {
            (parts::button(&url(form, &[("to", &site.id)]), &format!("Switch over to {}", site.id)))
        }
    }
}

fn settings_card(settings: &Settings, may_change: bool) -> Html {
    let durability = match settings.durability.as_str() {
        "async" => "a failover can lose the last writes.",
        "sync" => "a write waits for a second site, if one is in sync.",
        "sync-strict" => "every acknowledged write is stored at two sites.",
        _ => "this node doesn't know that level.",
    };
    let (failover, portable) = (settings.auto_failover, settings.portable_tokens);
    let content = html! {
        p { strong { "Durability is " (settings.durability) ": " } (durability) }
        @if failover { p { strong { "Automatic failover is on: " } "the sites replace a lost primary." } }
        @else { p { strong { "Automatic failover is off: " } "if the primary is lost, an operator must promote a secondary." } }
        @if portable { p { strong { "Portable tokens are on: " } "tokens and leases outlive their site." } }
        @else { p { strong { "Portable tokens are off: " } "clients of a lost site must log in again." } }
        @if may_change { div.actions { (parts::button("/ui/do/set-settings", "Change the settings")) } }
    };
    parts::card("Settings of the set", content)
}

fn backups_card(set: &Set, may_schedule: bool) -> Html {
    let is_primary = |site: &Site| set.primary().is_some_and(|primary| primary.id == site.id);
    let backups = set.sites.iter().flat_map(|site| site.backups.iter().map(move |backup| (site, backup)));
    let running: Vec<_> = backups.filter(|(site, backup)| !backup.follows_primary || is_primary(site)).collect();
    let content = html! {
        @if running.is_empty() { p { "No site that responds saves automated snapshots." } }
        @for (site, backup) in running { p {
            strong { (backup.name) ": " } "every " (parts::duration(backup.interval_ms / 1000)) " at " (site.id)
            @if backup.follows_primary { ", while it is the primary" } ". "
            @match backup.verified_ms {
                Some(at) => { "Newest verified: " (parts::moment(&Timestamp(at).rfc3339())) "." }
                None => "That site has verified none yet.",
            }
        } }
        @if may_schedule { div.actions { (parts::button("/ui/do/schedule-snapshots", "Schedule snapshots")) (parts::button(schedules::ADDRESS, "All schedules")) } }
    };
    parts::card("Automated snapshots", content)
}
