//! An open page follows its server: whatever has the focus, and also when the server is gone.

use std::time::Duration;

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use super::sites::open;
use crate::support::browser::Browser;
use crate::support::page::{first_run, light, picture, sign_in};
use crate::support::pair::{Pair, start_pair};
use crate::support::roles::TIMEOUT;
use coffer_testkit::cluster::Node;
use coffer_testkit::{free_ports, wait_until};

/// Less than the 30 seconds after which a site renews its cached report.
const SOON: Duration = Duration::from_secs(20);

/// Signs in at the secondary, and opens a page once its light is not red.
fn open_at_secondary(path: &str) -> (Browser, Pair) {
    let (browser, pair) = (Browser::start(), start_pair(1));
    sign_in(&browser, pair.secondary.active(), "tester");
    browser.sees("Secrets engines");
    wait_until("the link is up", TIMEOUT, || {
        open(&browser, pair.secondary.active(), path);
        ["good", "busy"].contains(&light(&browser).as_str())
    });
    (browser, pair)
}

/// Starts one node, and signs in. Returns the node with its root token and its key shares.
fn start_node(browser: &Browser, folder: &tempfile::TempDir) -> (Node, String, [String; 2]) {
    let mut node = Node::new(folder.path(), "live", "live-0", free_ports(), &[]);
    node.start();
    let (root, shares) = first_run(browser, &node);
    (node, root, shares)
}

/// Returns the elements that are drawn in the colour of a healthy state.
fn green_elements(browser: &Browser) -> Value {
    browser.script(
        r#"
        const probe = document.documentElement.appendChild(document.createElement("i"));
        probe.style.color = "var(--good)";
        probe.style.backgroundColor = "var(--good-soft)";
        const colours = (element) => ["color", "backgroundColor"].map((name) => getComputedStyle(element)[name]);
        const greens = colours(probe);
        probe.remove();
        return [...document.body.querySelectorAll("*")].filter((element) => colours(element).some((colour) => greens.includes(colour))).map((element) => element.className);
        "#,
    )
}

#[test]
fn the_picture_follows_after_a_click_on_it() {
    let (browser, mut pair) = open_at_secondary("replication/sites");
    browser.sees("accepts writes");
    browser.click("//*[@aria-label='Sites and nodes']");
    browser.script("window.clicked = document.activeElement");
    pair.primary.nodes[0].kill();
    wait_until("the light is red", SOON, || light(&browser) == "bad");
    browser.sees("No site that responds accepts writes.");
    assert!(!browser.text().contains("All nodes work"), "{}", browser.text());
    assert_eq!(browser.script("return [clicked.className, document.activeElement === clicked]"), json!(["map", true]));
    picture(&browser, "live-picture");
}

#[test]
fn the_light_the_title_and_the_buttons_of_a_site_follow() {
    let (browser, mut pair) = open_at_secondary("replication");
    browser.sees("Promote this performance secondary");
    browser.press("Details");
    browser.script("window.clicked = document.activeElement");
    pair.primary.nodes[0].kill();
    wait_until("the light is red", SOON, || light(&browser) == "bad");
    browser.sees("No site that responds accepts writes.");
    picture(&browser, "live-site-lost");

    pair.secondary.active().put_ok("sys/replication/performance/secondary/promote", &pair.tester, &json!({}));
    browser.sees("Demote this performance primary");
    assert!(!browser.text().contains("Promote this performance secondary"), "{}", browser.text());
    let titles = browser.script("return [document.querySelector('h1').textContent, document.title.split(' · ')[0]]");
    assert_eq!(titles, json!(["Performance Primary", "Performance Primary"]));
    let details = browser.script("return [document.activeElement === clicked, clicked.parentElement.open]");
    assert_eq!(details, json!([true, true]), "the details keep the focus, and stay open");
    browser.is_accessible();
    picture(&browser, "live-site-promoted");
}

#[test]
fn the_light_of_any_page_follows_while_the_user_types() {
    let (browser, mut pair) = open_at_secondary("secrets/secret/?new");
    browser.fill("Value 1", "half of a val");
    pair.primary.nodes[0].kill();
    wait_until("the light is red", SOON, || light(&browser) == "bad");
    browser.sees("No site that responds accepts writes.");
    assert_eq!(browser.script("return document.activeElement.value"), "half of a val");
    picture(&browser, "live-form");
}

#[test]
fn the_page_of_a_dead_server_says_so_and_has_nothing_green() {
    let (browser, folder) = (Browser::start(), tempfile::tempdir().unwrap());
    let (mut node, root, shares) = start_node(&browser, &folder);
    open(&browser, &node, "replication/sites");
    assert_ne!(green_elements(&browser), json!([]));
    node.kill();
    browser.sees("The connection to the server is lost. This page was last updated");
    assert_eq!((light(&browser).as_str(), green_elements(&browser)), ("bad", json!([])));
    browser.is_accessible();
    picture(&browser, "live-dead");

    // The page of a restarted server asks for the keys.
    node.start();
    browser.sees("Unseal key portion");
    node.unseal(&shares);
    browser.sees("Secrets engines");

    // A form keeps its input instead.
    node.put_ok("sys/mounts/kv", &root, &json!({"type": "kv"}));
    open(&browser, &node, "secrets/kv/?new");
    browser.fill("Value 1", "unsaved");
    node.kill();
    browser.sees("The connection to the server is lost.");
    node.start();
    browser.sees("The server is sealed. The status was last updated");
    picture(&browser, "live-sealed");
    node.unseal(&shares);
    wait_until("the notice is gone", SOON, || !browser.text().contains("last updated") && light(&browser) != "bad");
    assert_eq!(browser.script("return document.activeElement.value"), "unsaved");
}

#[test]
fn the_page_of_a_silent_server_shows_its_age() {
    let (browser, folder) = (Browser::start(), tempfile::tempdir().unwrap());
    let (node, ..) = start_node(&browser, &folder);
    open(&browser, &node, "status");
    let before = light(&browser);
    node.signal(Signal::SIGSTOP);
    wait_until("the page shows its age", SOON, || browser.text().contains("Waiting for the server. This page was last updated 1"));
    assert_eq!((light(&browser).as_str(), green_elements(&browser)), ("plain", json!([])));
    picture(&browser, "live-silent");
    node.signal(Signal::SIGCONT);
    wait_until("the page is current again", SOON, || !browser.text().contains("last updated") && light(&browser) == before);
}

#[test]
fn a_page_with_the_script_of_another_build_is_loaded_again() {
    let (browser, folder) = (Browser::start(), tempfile::tempdir().unwrap());
    let (node, ..) = start_node(&browser, &folder);
    open(&browser, &node, "status");
    browser.script("window.isSamePage = true; document.querySelector('main [data-live]').dataset.live = '/ui/status?part=other'");
    wait_until("the page is loaded again", SOON, || browser.script("return window.isSamePage").is_null());
    assert_eq!(browser.path(), "/ui/status");
}
