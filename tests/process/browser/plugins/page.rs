//! Plugins in the web interface.

use crate::support::browser::Browser;
use crate::support::page::picture;
use crate::support::plugins::{SHA256, active, prepare};
use coffer_testkit::cluster::Cluster;

#[test]
fn a_plugin_is_registered_and_mounted_in_the_browser() {
    let browser = Browser::start();
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start_with(folder.path(), "c", 1, prepare);
    let page = format!("http://127.0.0.1:{}/ui/plugins", cluster.nodes[0].port);
    browser.open(&page);
    browser.fill("Token", &cluster.root);
    browser.press("Sign in");
    browser.press("Register a plugin");
    for (label, text) in [("Name", "example"), ("File", "example"), ("SHA-256", SHA256.as_str()), ("Version", "v1.0.0")] {
        browser.fill(label, text);
    }
    browser.press("Register");
    browser.sees("The plugin example is registered.");
    for (button, result) in [("Pin", "pinned"), ("Unpin", "no longer pinned"), ("Enable", "is enabled"), ("Reload", "is reloaded")] {
        browser.open(&page);
        browser.press(button);
        browser.press(button);
        browser.sees(result);
    }
    assert_eq!(active(&cluster).status("example/probe/process"), 200);
    browser.open(&page);
    browser.sees("running");
    browser.is_accessible();
    picture(&browser, "plugins");
}
