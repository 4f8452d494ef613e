//! Replication topology: clusters with their nodes, and the links between them. Pure.

use maud::{Markup, html};
use serde_json::Value;

use super::status::{RemoteCluster, ReplicationStatus, lag_text};
use crate::parts::{StatusStyle, badge};

/// Node of a cluster.
struct MapNode {
    name: String,
    is_active: bool,
}

/// Cluster in the topology.
struct MapCluster<'s> {
    role: &'static str,
    name: &'s str,
    /// Address of the cluster's web interface, if it is another cluster.
    page: Option<&'s str>,
    nodes: Vec<MapNode>,
    at: Option<u64>,
}

fn site(site: &MapCluster<'_>) -> Markup {
    html! {
        div.site.here[site.page.is_none()] {
            p.role { (site.role) }
            h2 { (site.name) @if site.page.is_none() { " " span.faint { "(this cluster)" } } }
            @if !site.nodes.is_empty() {
                ul.nodes aria-label="Nodes" { @for node in &site.nodes { li.active[node.is_active] { (node.name) @if node.is_active { " " span.faint { "active" } } } } }
            }
            @if let Some(at) = site.at { p.help { "At record " (at) } }
            @if let Some(page) = site.page.filter(|page| page.starts_with("http")) { p { a href=(format!("{}/ui/", page.trim_end_matches('/'))) { "Open this cluster" } } }
        }
    }
}

fn link(other: &RemoteCluster) -> Markup {
    let tone = other.tone();
    html! {
        div.link.(tone.class()) {
            span.flow aria-hidden="true" {}
            @if other.is_connected { strong { (lag_text(other.lag, other.records)) } @if !other.round_trip.is_empty() { span.faint { (other.round_trip) " ms round trip" } } }
            @else { strong { "No link" } @if let Some(lag) = other.lag { span.faint { (format!("for {lag:.0} s")) } } }
        }
    }
}

/// Renders the topology. `nodes` are those of this cluster in `sys/ha-status`; empty if the user may not read them.
pub fn draw(replication: &ReplicationStatus, cluster: &str, nodes: &[Value]) -> Markup {
    let own_nodes = nodes
        .iter()
        .map(|node| MapNode { name: node["hostname"].as_str().unwrap_or_default().to_owned(), is_active: node["active_node"] == true });
    let own = |role| MapCluster {
        role,
        name: cluster,
        page: None,
        nodes: own_nodes.collect(),
        at: Some(replication.number("last_performance_wal")),
    };
    if let Some(primary) = replication.primary() {
        let active = replication.text("primary_cluster_addr");
        let addrs = replication.0.get("known_primary_cluster_addrs").and_then(Value::as_array).cloned().unwrap_or_default();
        let mut addrs: Vec<&str> = addrs.iter().filter_map(Value::as_str).collect();
        addrs.sort_unstable();
        let dots = addrs.iter().map(|addr| MapNode { name: addr.trim_start_matches("https://").to_owned(), is_active: *addr == active });
        let theirs = MapCluster {
            role: "Primary",
            name: if primary.api_addr.is_empty() { active } else { &primary.api_addr },
            page: Some(&primary.api_addr),
            nodes: dots.collect(),
            at: None,
        };
        return html! { div.map { (site(&theirs)) div.links { div.pair { (link(&primary)) (site(&own("Secondary"))) } } } };
    }
    let links = replication.secondaries();
    let silent: Vec<String> = replication.known_secondaries().into_iter().filter(|id| !links.iter().any(|link| link.id == *id)).collect();
    html! {
        div.map {
            (site(&own(if replication.is_primary() { "Primary" } else { "Cluster" })))
            div.links {
                @for other in &links {
                    div.pair { (link(other)) (site(&MapCluster { role: "Secondary", name: &other.id, page: Some(&other.api_addr), nodes: Vec::new(), at: None })) }
                }
                @for id in &silent {
                    div.pair { div.link.plain { span.flow aria-hidden="true" {} strong { "Not connected yet" } } (site(&MapCluster { role: "Secondary", name: id, page: Some(""), nodes: Vec::new(), at: None })) }
                }
                @if links.is_empty() && silent.is_empty() { p.faint { (badge(StatusStyle::Plain, "no other site")) } }
            }
        }
    }
}

/// Renders a set of `sys/replication/topology`, which every site sees completely.
pub fn draw_set(set: &Value) -> Markup {
    let member_site = |role, member: &Value| {
        let page = (member["id"] != set["self"]).then(|| member["api_address"].as_str().unwrap_or_default());
        site(&MapCluster { role, name: member["id"].as_str().unwrap_or_default(), page, nodes: Vec::new(), at: None })
    };
    let members = set["members"].as_array().into_iter().flatten();
    let (primaries, others): (Vec<_>, Vec<_>) = members.partition(|member| member["id"] == set["primary"]);
    let Some(primary) = primaries.first() else { return html! {} };
    html! {
        div.map {
            (member_site("Primary", primary))
            div.links { @for member in others {
                @let role = match member["role"].as_str() { Some("secondary") => "Secondary", Some("primary") => "Former primary", _ => "No response" };
                div.pair { (link(&RemoteCluster::of_member(member))) (member_site(role, member)) }
            } }
        }
    }
}
