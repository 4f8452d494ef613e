//! First steps in the web interface, and its pictures for the manual.

use std::path::PathBuf;

use serde_json::{Value, json};

use super::browser::Browser;
use super::sync_replication::put_eventually;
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

/// Creates AppRoles that may write everywhere, and returns the bodies of their logins.
pub fn approle_logins<const N: usize>(node: &Node, root: &str, roles: [&str; N]) -> [Value; N] {
    node.put_ok("sys/auth/approle", root, &json!({"type": "approle"}));
    node.put_ok("sys/policies/acl/writer", root, &json!({"policy": r#"path "*" { capabilities = ["create", "update", "delete"] }"#}));
    roles.map(|role| {
        node.put_ok(&format!("auth/approle/role/{role}"), root, &json!({"role_id": role, "token_policies": "writer"}));
        let secret = node.put_ok(&format!("auth/approle/role/{role}/secret-id"), root, &json!({}));
        json!({"role_id": role, "secret_id": secret["data"]["secret_id"]})
    })
}

/// Logs in with an AppRole, and returns the token.
pub fn log_in(node: &Node, login: &Value) -> String {
    put_eventually(node, "", "auth/approle/login", login)["auth"]["client_token"].as_str().unwrap().to_owned()
}

/// Returns the style of the status light.
pub fn light(browser: &Browser) -> String {
    browser.script("return document.querySelector('.status .light').classList[1]").as_str().unwrap().to_owned()
}
