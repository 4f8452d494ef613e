//! Planned switch of two sites in a browser: the checklist of each cluster leads to the next step, until the switch is complete.

use serde_json::json;

use crate::support::browser::Browser;
use crate::support::page::{picture, sign_in};
use crate::support::pair::start_pair;
use crate::support::switchover::wait_until_healthy;
use crate::support::sync_replication::{CONFIG, put_eventually};
use coffer_testkit::cluster::{Cluster, Node, Set};

#[test]
fn the_checklists_lead_through_a_planned_switch() {
    let browser = Browser::start();
    let pair = start_pair(1);
    let (old, new) = (pair.primary.active(), pair.secondary.active());
    let open = |node: &Node, path: &str| browser.open(&format!("http://127.0.0.1:{}/ui/{path}", node.port));
    for node in [old, new] {
        sign_in(&browser, node, "tester");
        browser.sees("Secrets engines");
    }
    open(new, "do/promote");
    browser.sees("is healthy. This promotion stops it");

    open(old, "replication/switch");
    browser.is_accessible();
    browser.press("Demote");
    browser.sees("Preview of the changes");
    browser.press("Demote");
    browser.sees("In the secondary's web interface.");
    picture(&browser, "switch");
    browser.press("Open that page");
    browser.press("Promote");
    browser.sees("is demoted and waits for this promotion");
    browser.press("Promote");
    browser.sees("The old primary follows the new one");

    open(old, "replication/switch?side=old");
    browser.sees("The switch is complete. This cluster is the secondary now.");
    open(new, "replication/switch?side=new");
    browser.sees("The switch is complete. This cluster is the primary now.");
    browser.is_accessible();
    open(new, "replication");
    browser.sees("Last heartbeat");
    picture(&browser, "primary");
}

#[test]
fn the_page_of_all_sites_predicts_a_failover_and_switches_over() {
    let browser = Browser::start();
    let folder = tempfile::tempdir().unwrap();
    let sites: [Cluster; 3] = Set::new(folder.path()).secondary("second").secondary("third").start();
    let (first, root) = (sites[0].active(), &sites[0].root);
    wait_until_healthy(first, root, "performance", 3);
    sign_in(&browser, first, "tester");
    browser.press("Sites");
    browser.sees("If first is lost now, an operator must promote a secondary");
    browser.press("Switch over to second");
    browser.press("Preview changes");
    browser.press("Switch over");
    browser.sees("second is the performance primary now.");

    put_eventually(first, root, CONFIG, &json!({"auto_failover": true, "durability": "sync-strict", "portable": true}));
    browser.press("Sites");
    browser.sees("another site takes over with every acknowledged write");
    browser.is_accessible();
    picture(&browser, "sites");
}
