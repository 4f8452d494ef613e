//! The runbooks of `docs/runbooks/dr.md`, command by command, while clients write.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::json;

use crate::support::follow::{CommandTarget, follow};
use crate::support::load::{Load, check_all};
use crate::support::roles::{TIMEOUT, put, read};
use coffer_testkit::cluster::dr::{status, wait_until_equal};
use coffer_testkit::cluster::{Cluster, Node, performance};
use coffer_testkit::wait_until;

/// A cluster with a DR secondary, and the operator's access to both.
struct Sites {
    /// The cluster, its DR secondary, and others.
    clusters: Vec<Cluster>,
    keys: Vec<String>,
    root: String,
    targets: BTreeMap<&'static str, CommandTarget>,
    /// Token of a client.
    client: String,
}

/// Waits after a change of roles until the cluster has its new role.
fn settle(clusters: &[Cluster], command: &str) {
    let have_health = |cluster: usize, codes: &[u16]| clusters[cluster].nodes.iter().all(|node| codes.contains(&node.health()));
    let is_streaming = |cluster: usize| clusters[cluster].nodes.iter().all(|node| status(node)["state"] == "stream-wals");
    match command {
        _ if command.contains("dry_run") || command.contains("-dry-run") => {}
        _ if command.contains("secondary/enable") => {
            wait_until("the DR secondary is complete", TIMEOUT * 4, || have_health(1, &[472]) && is_streaming(1))
        }
        _ if command.contains("primary/demote") => wait_until("the cluster serves no clients", TIMEOUT, || {
            have_health(0, &[472]) && clusters[0].nodes.iter().all(|node| status(node)["mode"] == "secondary")
        }),
        _ if command.contains("secondary/promote") || command.contains("replication switchover") => {
            wait_until("the promoted cluster serves clients", TIMEOUT, || have_health(1, &[200, 429]))
        }
        _ if command.contains("update-primary") => {
            wait_until("the cluster is a DR secondary", TIMEOUT * 4, || have_health(0, &[472]) && is_streaming(0))
        }
        _ => {}
    }
}

impl Sites {
    /// Sets up a performance primary of `size` nodes, and a DR secondary as the page describes.
    fn start(folder: &Path, size: usize) -> Self {
        let main = Cluster::start(folder, "main", size);
        let (keys, root, node) = (main.keys.clone(), main.root.clone(), main.active());
        performance::add_tester(node, &root);
        node.put_ok("sys/mounts/shared", &root, &json!({"type": "kv"}));
        node.put_ok(&format!("{}/primary/enable", performance::API), &root, &json!({}));
        wait_until("the cluster is a primary", TIMEOUT, || {
            main.nodes.iter().any(|node| node.health() == 200 && performance::status(node)["mode"] == "primary")
        });
        let client = main.active().put_ok("auth/token/create", &root, &json!({"policies": "superuser", "ttl": "1h", "no_parent": true}));
        let client = client["auth"]["client_token"].as_str().unwrap().to_owned();

        let copy = Cluster::start(folder, "copy", size);
        let target = |cluster: usize, at: &Cluster| {
            let token = if cluster == 0 { root.clone() } else { at.root.clone() };
            CommandTarget { cluster, node: at.active_index(), token, ..CommandTarget::default() }
        };
        let mut targets = BTreeMap::from([("main", target(0, &main)), ("copy", target(1, &copy))]);
        let mut clusters = vec![main, copy];
        let dr_token = follow("Set up a DR secondary", &mut clusters, &keys, &targets, settle);
        let ttl = &clusters[0].active().get("auth/token/lookup-self", &dr_token).unwrap().1["data"]["creation_ttl"];
        assert_eq!(ttl, 8760 * 3600, "the DR token lasts as long as the page says");
        for target in targets.values_mut() {
            (target.token, target.dr_token) = (root.clone(), dr_token.clone());
        }
        Self { clusters, keys, root, targets, client }
    }

    fn follow(&mut self, heading: &str) {
        follow(heading, &mut self.clusters, &self.keys, &self.targets, settle);
    }

    /// Returns the active node of a cluster that serves clients.
    fn active(&self, cluster: usize) -> &Node {
        self.clusters[cluster].active()
    }
}

/// Waits until the cluster and its DR secondary have equal data.
#[track_caller]
fn wait_until_equal_sites(sites: &Sites) {
    for node in &sites.clusters[0].nodes {
        wait_until_equal(node, &sites.clusters[1].nodes[0]);
    }
}

#[test]
fn a_planned_switch_to_a_dr_secondary_and_back() {
    let folder = tempfile::tempdir().unwrap();
    let mut sites = Sites::start(folder.path(), 1);
    let load = Load::start("main", &sites.clusters[0], &sites.client);
    load.wait_for_writes();
    sites.follow("Switch to a DR secondary");
    check_all(sites.active(1), &sites.client, &load.stop().written);
    sites.active(1).put_ok("auth/token/renew-self", &sites.client, &json!({}));
    put(sites.active(1), &sites.client, "after", "after");
    wait_until_equal_sites(&sites);

    sites.clusters.swap(0, 1);
    sites.follow("Switch to a DR secondary with Vault's calls");
    assert_eq!(read(sites.active(1), &sites.client, "after").as_deref(), Some("after"));
    wait_until_equal_sites(&sites);
}

#[test]
fn a_dr_secondary_is_tested_without_affecting_its_primary() {
    let folder = tempfile::tempdir().unwrap();
    let mut sites = Sites::start(folder.path(), 1);
    put(sites.active(0), &sites.client, "old", "old");
    wait_until_equal_sites(&sites);
    let before = status(sites.active(0));
    let test = Cluster::configure(folder.path(), "test", 1);
    sites.clusters.push(test);
    sites.clusters[2].nodes[0].start();
    sites.targets.insert("test", CommandTarget { cluster: 2, token: sites.root.clone(), ..CommandTarget::default() });
    sites.follow("Test a DR secondary");
    assert_eq!(read(sites.active(2), &sites.client, "old").as_deref(), Some("old"));

    put(sites.active(0), &sites.client, "after", "after");
    wait_until_equal_sites(&sites);
    let after = status(sites.active(0));
    assert_eq!((&after["mode"], &after["generation"]), (&before["mode"], &before["generation"]));
    assert_eq!(read(sites.active(2), &sites.client, "after"), None);
}

mod heavy {
    use super::*;

    /// Clients write with tokens and leases, the site of the primary is lost, and its DR secondary takes over everything.
    #[test]
    fn a_site_with_a_performance_secondary_is_lost_and_returns() {
        let folder = tempfile::tempdir().unwrap();
        let mut sites = Sites::start(folder.path(), 3);
        let (root, client) = (sites.root.clone(), sites.client.clone());
        let third = Cluster::start(folder.path(), "third", 1);
        let tester = performance::activate(sites.active(0), &root, &third, "third");
        let short = sites.active(0).put_ok("auth/token/create", &root, &json!({"policies": "superuser", "ttl": "10s", "no_parent": true}));
        let short = short["auth"]["client_token"].as_str().unwrap().to_owned();
        let load = Load::start("main", &sites.clusters[0], &client);
        load.wait_for_writes();
        sites.clusters[0].nodes.iter_mut().for_each(Node::kill);
        let written = load.stop().written;

        sites.follow("A site with a DR secondary is lost");
        let copy = sites.active(1);
        // Replication is asynchronous: the last acknowledged writes may be missing here. They are reported below.
        let missing = written.iter().filter(|name| read(copy, &client, name).is_none()).count();
        copy.put_ok("auth/token/renew-self", &client, &json!({}));
        wait_until("the expired token is revoked", TIMEOUT, || copy.get("auth/token/lookup-self", &short).unwrap().0 == 403);
        let load = Load::start("copy", &sites.clusters[1], &client);
        load.wait_for_writes();
        put(copy, &client, "after", "after");
        wait_until("the performance secondary streams again", TIMEOUT, || {
            read(&third.nodes[0], &tester, "after").as_deref() == Some("after")
        });

        // No node serves before a majority is unsealed.
        sites.clusters[0].nodes.iter_mut().for_each(Node::start);
        for (node, key) in sites.clusters[0].nodes.iter().flat_map(|node| sites.keys.iter().map(move |key| (node, key))) {
            node.put_ok("sys/unseal", "", &json!({ "key": key }));
        }
        wait_until("the old site is fenced", TIMEOUT * 2, || {
            sites.clusters[0].nodes.iter().any(|node| status(node)["fenced_by_generation"] == 2)
        });
        let fenced = sites.clusters[0].nodes.iter().find(|node| node.get("sys/leader", "").unwrap().1["is_self"] == true).unwrap();
        wait_until("the old site rejects writes", TIMEOUT, || {
            let (code, response) = fenced.put("shared/late", &client, &json!({"v": "late"})).unwrap();
            assert_eq!(code, 503, "{response}");
            response.to_string().contains("took over")
        });
        // Any member can fence it, but only the successor's notice has the position to count from.
        wait_until("the missing writes are reported", TIMEOUT, || {
            status(fenced)["writes_only_here"].as_u64().unwrap_or_default() >= missing as u64
        });
        sites.follow("A replaced cluster returns");
        check_all(sites.active(1), &client, &written);
        check_all(sites.active(1), &client, &load.stop().written);
        wait_until_equal_sites(&sites);
    }
}
