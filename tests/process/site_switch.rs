//! Planned switch of two sites in a browser: the checklist of each cluster leads to the next step, until the switch is complete.

use super::browser::Browser;
use super::page::{picture, sign_in};
use super::replication::start_pair;
use coffer_testkit::cluster::Node;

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
