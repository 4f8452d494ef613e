//! First steps in the web interface, and its pictures for the manual.

use std::path::PathBuf;

use super::browser::Browser;
use coffer_testkit::cluster::Node;

/// Saves a screenshot, if the user has set a folder for them.
pub fn picture(browser: &Browser, name: &str) {
    if let Some(folder) = std::env::var_os("COFFER_TEST_PICTURES") {
        browser.picture(&PathBuf::from(folder).join(format!("{name}.png")));
    }
}

/// Creates a cluster of one node and signs in as root. Returns the root token, and enough shares to unseal.
pub fn first_run(browser: &Browser, node: &Node) -> (String, [String; 2]) {
    let home = format!("http://127.0.0.1:{}/", node.port);
    browser.open(&home);
    browser.sees("Create a new cluster");
    browser.is_accessible();
    browser.fill("Key shares", "3");
    browser.fill("Key threshold", "2");
    browser.press("Dark");
    assert!(browser.asks_before_leaving(), "the form is half filled");
    browser.press("Initialize");
    browser.sees("Keep these keys");
    let shares = [1, 2].map(|n| browser.hidden(&format!("Key share {n}")));
    let root = browser.hidden("Root token");
    // The keys are shown only once: nothing takes them away before they are stored.
    browser.press("Light");
    assert_eq!(browser.hidden("Root token"), root);
    assert!(browser.asks_before_leaving(), "the keys are not stored yet");
    browser.tick("I have stored them");
    assert!(!browser.asks_before_leaving());
    browser.press("Continue to unseal");
    for share in &shares {
        browser.fill("Unseal key portion", share);
        browser.press("Unseal");
    }
    browser.sees("Sign in to");
    browser.is_accessible();
    browser.fill("Token", &root);
    browser.press("Sign in");
    browser.sees("Secrets engines");
    (root, shares)
}

pub fn sign_in(browser: &Browser, node: &Node, name: &str) {
    browser.open(&format!("http://127.0.0.1:{}/ui/sign-in", node.port));
    browser.choose("Method", "Username");
    browser.fill("Username", name);
    browser.fill("Password", "changeme");
    browser.press("Sign in");
}
