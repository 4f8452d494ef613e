//! An undo in a browser takes back the changes that its preview has named, and no others.

use serde_json::{Value, json};

use crate::support::browser::Browser;
use crate::support::page::{first_run, picture};
use coffer_testkit::cluster::Node;
use coffer_testkit::free_ports;

/// The caller `ann` has deleted two secrets. Then `carl` has edited a third one, and created a fourth.
struct Accident {
    browser: Browser,
    node: Node,
    root: String,
    carl: String,
    _folder: tempfile::TempDir,
}

impl Accident {
    /// Opens the history after the accident. `names` are those of the two callers' tokens.
    fn open(names: [&str; 2]) -> Self {
        let browser = Browser::start();
        let folder = tempfile::tempdir().unwrap();
        let mut node = Node::new(folder.path(), "undo", "undo-0", free_ports(), &[]);
        node.start();
        let (root, _) = first_run(&browser, &node);
        node.put_ok("sys/mounts/kv", &root, &json!({"type": "kv"}));
        for name in ["first", "second", "edited"] {
            node.put_ok(&format!("kv/{name}"), &root, &json!({"v": "old"}));
        }
        let [ann, carl] = names.map(|name| {
            node.put_ok("auth/token/create", &root, &json!({"display_name": name}))["auth"]["client_token"].as_str().unwrap().to_owned()
        });
        node.put_ok("sys/config/history", &root, &json!({"retention": "1h"}));
        for path in ["kv/first", "kv/second"] {
            node.must("DELETE", path, &ann, &json!({})).unwrap();
        }
        for path in ["kv/edited", "kv/created"] {
            node.put_ok(path, &carl, &json!({"v": "carl"}));
        }
        browser.press("History");
        browser.sees("kv/created");
        Self { browser, node, root, carl, _folder: folder }
    }

    fn values(&self) -> Value {
        let value = |name| self.node.get(&format!("kv/{name}"), &self.root).unwrap().1["data"]["v"].clone();
        json!(["first", "second", "edited", "created"].map(value))
    }

    /// Clicks the time of the first deletion, and previews.
    fn preview_from_first_deletion(&self) {
        self.browser.click("//tr[contains(., 'kv/first')]//a");
        self.preview();
    }

    /// Selects all callers from the first deletion until `to`, and previews.
    fn preview_all_callers(&self, to: &str) {
        let history = self.node.get("sys/history?path=kv/first", &self.root).unwrap().1;
        self.browser.fill("From", history["data"]["changes"][0]["time"].as_str().unwrap());
        self.browser.fill("To", to);
        self.browser.press("Show the timeline");
        self.preview();
    }

    fn preview(&self) {
        self.browser.press("Preview an undo");
        self.browser.sees("Nothing is changed yet.");
    }

    fn confirm(&self) {
        self.browser.press("Undo these changes");
        self.browser.sees("Result of the undo");
    }
}

#[test]
fn a_click_on_a_change_undoes_only_the_work_of_its_caller() {
    let accident = Accident::open(["ann", "carl"]);
    let browser = &accident.browser;
    picture(browser, "undo-timeline");
    accident.preview_from_first_deletion();
    let (preview, green) = (browser.text(), browser.script("return document.querySelectorAll('main .good').length"));
    browser.is_accessible();
    picture(browser, "undo-preview");
    accident.confirm();
    assert_eq!(accident.values(), json!(["old", "old", "carl", "carl"]));
    assert!(preview.contains("This undo will take back changes by token-ann to 2 objects."), "{preview}");
    assert!(["restored", "deleted", "carl"].iter().all(|word| !preview.contains(word)) && green == 0, "{preview}");
    browser.sees("The undo has taken back changes by token-ann to 2 objects.");
    picture(browser, "undo-result");
}

#[test]
fn the_changes_of_several_callers_need_a_choice() {
    let accident = Accident::open(["ann", "carl"]);
    let browser = &accident.browser;
    accident.preview_all_callers("");
    browser.sees("This undo will take back changes by token-ann and token-carl to 4 objects.");
    browser.is_accessible();
    picture(browser, "undo-several");
    browser.resize(390, 1400);
    browser.is_accessible();
    picture(browser, "undo-several-phone");
    browser.resize(1200, 900);

    // The server demands the choice too.
    browser.script("document.querySelector('main [type=checkbox]').required = false");
    browser.press("Undo these changes");
    browser.sees("Nothing was undone. Choose one caller, or tick the box for all.");
    assert_eq!(accident.values(), json!([null, null, "carl", "carl"]));

    browser.tick("Take back the changes of all these callers");
    accident.confirm();
    assert_eq!(accident.values(), json!(["old", "old", "old", null]));
}

#[test]
fn callers_with_one_name_are_told_apart() {
    let accident = Accident::open(["deploy", "deploy"]);
    let carl = accident.node.get("auth/token/lookup-self", &accident.carl).unwrap().1;
    let label = format!("token-deploy ({})", &carl["data"]["accessor"].as_str().unwrap()[..8]);
    accident.preview_all_callers("");
    accident.browser.press(&format!("Preview only {label}"));
    accident.browser.sees("changes by token-deploy to 2 objects.");
    accident.confirm();
    assert_eq!(accident.values(), json!([null, null, "old", null]));
}

#[test]
fn a_plan_that_has_changed_since_its_preview_is_shown_again() {
    let accident = Accident::open(["ann", "carl"]);
    let browser = &accident.browser;
    accident.preview_from_first_deletion();
    accident.node.put_ok("kv/second", &accident.carl, &json!({"v": "carl"}));
    browser.press("Undo these changes");
    browser.sees("Nothing was undone. The plan has changed since your preview.");
    browser.sees("changes by token-ann to 1 object.");
    browser.sees("token-carl changed it at");
    picture(browser, "undo-changed");
    assert_eq!(accident.values(), json!([null, "carl", "carl", "carl"]));
    accident.confirm();
    assert_eq!(accident.values(), json!(["old", "carl", "carl", "carl"]));
}

#[test]
fn a_period_that_ends_in_the_future_ends_at_the_preview() {
    let accident = Accident::open(["ann", "carl"]);
    accident.preview_all_callers("2100-01-01T00:00:00Z");
    accident.node.put_ok("kv/later", &accident.carl, &json!({"v": "carl"}));
    accident.browser.script("document.querySelector('main [type=checkbox]')?.click()");
    accident.confirm();
    assert_eq!(accident.node.get("kv/later", &accident.root).unwrap().1["data"]["v"], "carl");
    assert_eq!(accident.values(), json!(["old", "old", "old", null]));
}

#[test]
fn the_preview_names_the_caller_of_a_disabled_mount() {
    let accident = Accident::open(["ann", "carl"]);
    accident.node.must("DELETE", "sys/mounts/kv", &accident.carl, &json!({})).unwrap();
    accident.browser.press("Show the timeline");
    accident.browser.click("//tr[contains(., 'sys/mounts/kv')]//a");
    accident.preview();
    accident.browser.sees("This undo will take back changes by token-carl to 1 object.");
    accident.confirm();
    assert_eq!(accident.values(), json!([null, null, "carl", "carl"]));
}
