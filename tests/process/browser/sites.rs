//! A set of sites in a browser: its settings, its switchover, and the loss of its primary.

use serde_json::json;

use crate::support::browser::Browser;
use crate::support::page::{approle_logins, light, log_in, picture, sign_in};
use crate::support::pair::start_pair;
use crate::support::roles::TIMEOUT;
use crate::support::switchover::wait_until_healthy;
use crate::support::sync_replication::{CONFIG, put_eventually};
use coffer_testkit::cluster::performance::{activate, enable_primary};
use coffer_testkit::cluster::{Cluster, Node, Set};
use coffer_testkit::wait_until;

pub(super) fn open(browser: &Browser, node: &Node, path: &str) {
    browser.open(&format!("http://127.0.0.1:{}/ui/{path}", node.port));
}

/// Returns the first sentence below the heading.
fn headline(browser: &Browser) -> String {
    browser.script("return document.querySelector('main .notice').innerText").as_str().unwrap().to_owned()
}

#[test]
fn a_secondary_switches_over_to_itself() {
    let browser = Browser::start();
    let pair = start_pair(1);
    let node = pair.secondary.active();
    sign_in(&browser, node, "tester");
    browser.sees("Secrets engines");
    open(&browser, node, "do/promote");
    browser.sees("is healthy. This promotion stops it");

    open(&browser, node, "replication/switch");
    browser.is_accessible();
    browser.press("Preview changes");
    browser.sees("Switch over from primary to s1?");
    browser.press("Switch over");
    browser.sees("s1 is the performance primary now.");
    browser.press("Manage this site");
    browser.sees("Performance Primary");
    browser.sees("Last heartbeat");
    browser.is_accessible();
    picture(&browser, "primary");
}

#[test]
fn the_page_of_all_sites_switches_over_and_changes_the_settings() {
    let browser = Browser::start();
    let folder = tempfile::tempdir().unwrap();
    let primary = Cluster::start(folder.path(), "eu", 3);
    enable_primary(&primary, &json!({}));
    let (node, root) = (primary.active(), &primary.root);
    let mut secondaries = ["us", "ap"].map(|id| {
        let site = Cluster::start(folder.path(), id, 3);
        activate(node, root, &site, id);
        site
    });
    wait_until_healthy(node, root, "performance", 3);
    sign_in(&browser, node, "tester");
    browser.press("Sites");
    browser.sees("Automatic failover is off");
    browser.press("Switch over to us");
    browser.press("Preview changes");
    browser.sees("Switch over from eu to us?");
    picture(&browser, "switchover");
    browser.press("Switch over");
    browser.sees("us is the performance primary now.");
    browser.sees("Switch over to eu");
    browser.sees("Switch over to ap");

    browser.press("Change the settings");
    browser.choose("Durability", "sync-strict");
    browser.choose("Automatic failover", "yes");
    browser.choose("Portable tokens", "yes");
    browser.is_accessible();
    browser.press("Preview changes");
    browser.sees("Durability: async → sync-strict");
    picture(&browser, "settings");
    assert_eq!(node.get(CONFIG, root).unwrap().1["data"]["durability"], "async", "a preview changes nothing");
    browser.press("Save for all sites");
    browser.sees("The settings of the set are saved.");
    browser.sees("Automatic failover is on");
    browser.sees("Portable tokens are on");

    browser.press("Schedule snapshots");
    browser.fill("Name", "hourly");
    browser.fill("Folder or prefix", folder.path().join("snapshots").to_str().unwrap());
    browser.fill("Space in the folder", "1 GB");
    browser.press("Save");
    browser.press("Sites");
    browser.sees("hourly: every 1 h at us");

    browser.press("Sites");
    browser.sees("All nodes work. The set survives the loss of one node at each site, and of any one site.");
    browser.sees("ms round trip from eu");
    wait_until("the light and all nodes are green", TIMEOUT, || {
        let nodes = browser.script("return document.querySelectorAll('.map .nodes .light.good').length");
        light(&browser) == "good" && nodes == 9 && !browser.text().contains("cluster")
    });
    browser.is_accessible();
    picture(&browser, "sites");

    // The light follows without a reload.
    let standby = (secondaries[1].active_index() + 1) % 3;
    secondaries[1].nodes[standby].kill();
    browser.sees("at ap does not respond.");
    wait_until("the light is yellow", TIMEOUT, || light(&browser) == "busy");
    browser.press("All findings");
    browser.sees("Free on disk");
    browser.is_accessible();
    picture(&browser, "status");
}

#[test]
fn the_successor_of_a_killed_primary_says_what_has_happened() {
    let browser = Browser::start();
    let folder = tempfile::tempdir().unwrap();
    let mut sites: [Cluster; 3] = Set::new(folder.path()).secondary("second").secondary("third").start();
    let root = sites[0].root.clone();
    wait_until_healthy(sites[0].active(), &root, "performance", 3);
    let settings = json!({"auto_failover": true, "durability": "sync-strict", "portable": true, "failover_priority": "second"});
    put_eventually(sites[0].active(), &root, CONFIG, &settings);
    sign_in(&browser, sites[1].active(), "tester");
    browser.press("Sites");
    browser.sees("The set survives the loss of any one site.");

    sites[0].nodes[0].kill();
    browser.sees("took over from first at 20");
    let successor = if browser.text().contains("second took over") { sites[1].active() } else { sites[2].active() };
    sign_in(&browser, successor, "tester");
    browser.sees("Secrets engines");
    open(&browser, successor, "replication/sites");
    browser.sees("Former primary");
    let text = headline(&browser);
    let expected = ["took over from first at", "No acknowledged write was lost.", "coffer site create -lost=first first"];
    assert!(expected.iter().all(|part| text.contains(part)), "{text}");
    assert!(!browser.text().contains("os error"), "{}", browser.text());
    browser.is_accessible();
    picture(&browser, "failover");
    browser.resize(390, 1400);
    browser.is_accessible();
    picture(&browser, "failover-phone");
    browser.resize(1200, 900);

    for path in ["secrets/", "replication"] {
        open(&browser, successor, path);
        assert_eq!(light(&browser), "bad");
        assert!(headline(&browser).contains("took over from first"), "{}", browser.text());
    }
    browser.sees("disconnected");
    assert!(!browser.text().contains("not connected yet"), "{}", browser.text());
    picture(&browser, "failover-site");
}

#[test]
fn without_a_primary_the_page_names_the_best_candidate() {
    let browser = Browser::start();
    let folder = tempfile::tempdir().unwrap();
    let mut sites: [Cluster; 3] = Set::new(folder.path()).secondary("second").filtered("third", "hidden/").start();
    wait_until_healthy(sites[1].active(), &sites[1].token, "performance", 3);
    sign_in(&browser, sites[1].active(), "tester");
    browser.sees("Secrets engines");
    sites[0].nodes[0].kill();
    wait_until("any page begins with the problem", TIMEOUT, || {
        open(&browser, sites[1].active(), "secrets/");
        browser.text().contains("No site that responds accepts writes.")
    });
    assert_eq!(light(&browser), "bad");
    browser.press("Sites");
    browser.sees("best candidate for a promotion");
    assert!(!browser.text().contains("Switch over"), "{}", browser.text());
    picture(&browser, "no-primary");
}

#[test]
fn a_dr_secondary_is_in_the_picture_and_has_a_switchover() {
    let browser = Browser::start();
    let folder = tempfile::tempdir().unwrap();
    let sites: [Cluster; 3] = Set::new(folder.path()).secondary("second").dr_secondary("copy").start();
    sign_in(&browser, sites[0].active(), "tester");
    browser.press("Sites");
    browser.sees("copy DR secondary");
    picture(&browser, "dr");
    browser.press("Switch over to copy");
    browser.press("Preview changes");
    browser.sees("Switch over from first to copy?");
    browser.press("Switch over");
    browser.sees("copy is the DR primary now.");
    picture(&browser, "dr-switched");
}

#[test]
fn a_user_without_the_report_sees_no_green_light() {
    let browser = Browser::start();
    let pair = start_pair(1);
    let (node, root) = (pair.primary.active(), &pair.primary.root);
    node.put_ok("auth/userpass/users/ann", root, &json!({"password": "changeme"}));
    sign_in(&browser, node, "ann");
    browser.sees("Secrets engines");
    wait_until("the link is up", TIMEOUT, || {
        open(&browser, node, "replication/sites");
        assert_ne!(light(&browser), "good");
        light(&browser) == "plain"
    });
    browser.sees("The health of the sites is unknown. You don't have permission for this request to sys/health/report.");
}

#[test]
fn the_history_names_the_role_of_a_write_at_a_secondary() {
    let browser = Browser::start();
    let pair = start_pair(1);
    let (primary, root, secondary) = (pair.primary.active(), &pair.primary.root, pair.secondary.active());
    primary.put_ok("sys/config/history", root, &json!({"retention": "1h"}));
    primary.put_ok("sys/mounts/bills", root, &json!({"type": "kv"}));
    let [login] = approle_logins(primary, root, ["billing"]);
    put_eventually(secondary, &log_in(secondary, &login), "bills/first", &json!({"v": "1"}));
    sign_in(&browser, primary, "tester");
    browser.press("History");
    browser.sees("approle-billing");
}
