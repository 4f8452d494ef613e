//! Secrets sync in the web interface.

use crate::support::browser::Browser;
use crate::support::move_out::Api;
use crate::support::secrets_sync::{accept, enable_kv, put, value_at};
use coffer_testkit::cluster::Cluster;

#[test]
fn a_folder_is_copied_and_removed_in_the_browser() {
    let (browser, folder) = (Browser::start(), tempfile::tempdir().unwrap());
    let [hq, shop] = ["hq", "shop"].map(|name| Cluster::start(folder.path(), name, 1));
    let (hq, shop) = (Api::of(&hq), Api::of(&shop));
    [hq, shop].into_iter().for_each(enable_kv);
    put(hq, "tills/1", "first");
    let fields = accept(shop, folder.path(), "");
    browser.open(&format!("http://127.0.0.1:{}/ui/sync", hq.port));
    browser.fill("Token", hq.token);
    browser.press("Sign in");
    browser.press("Add a cluster");
    browser.fill("Name", "shop");
    browser.fill("Addresses", fields["addresses"][0].as_str().unwrap());
    for (label, field) in [("Mount", "mount"), ("Auth mount", "auth_mount"), ("Role ID", "role_id"), ("Secret ID", "secret_id")] {
        browser.fill(label, fields[field].as_str().unwrap());
    }
    browser.is_accessible();
    browser.press("Add");
    browser.sees("The destination shop is added.");
    browser.is_accessible();

    browser.press("shop");
    browser.press("Add a secret");
    browser.fill("Mount", "secret");
    browser.fill("Secret or folder", "tills/");
    browser.press("Add");
    browser.sees("secret/tills/");
    browser.sees("up to date");
    browser.is_accessible();
    assert_eq!(value_at(shop, "tills/1").as_deref(), Some("first"));
    browser.press("Check");
    browser.press("Check");
    browser.sees("The check has started.");

    browser.press("Delete");
    browser.fill("Type shop to confirm", "shop");
    browser.press("Delete");
    browser.sees("No destination");
    assert_eq!(value_at(shop, "tills/1"), None);
}
