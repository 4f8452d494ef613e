//! Two users change the same object, and neither loses work.

use serde_json::{Value, json};

use crate::support::browser::Browser;
use crate::support::page::{first_run, picture};
use coffer_testkit::cluster::Node;
use coffer_testkit::free_ports;

struct Server {
    node: Node,
    root: String,
    _folder: tempfile::TempDir,
}

impl Server {
    fn start(browser: &Browser) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let mut node = Node::new(folder.path(), "eu", "eu-0", free_ports(), &[]);
        node.start();
        let (root, _) = first_run(browser, &node);
        Self { node, root, _folder: folder }
    }

    fn open(&self, browser: &Browser, page: &str) {
        browser.open(&format!("http://127.0.0.1:{}/ui/{page}", self.node.port));
    }

    fn put(&self, path: &str, data: Value) {
        self.node.put_ok(path, &self.root, &data);
    }

    fn read(&self, path: &str) -> Value {
        self.node.get(path, &self.root).unwrap().1["data"].clone()
    }
}

#[test]
fn the_second_save_is_refused_keeps_its_input_and_shows_the_first() {
    let (ann, bob) = (Browser::start(), Browser::start());
    let server = Server::start(&ann);
    server.open(&bob, "sign-in");
    bob.fill("Token", &server.root);
    bob.press("Sign in");
    bob.sees("Secrets engines");

    let rules = |path: &str| format!(r#"path "{path}" {{ capabilities = ["deny"] }}"#);
    server.put("sys/policies/acl/dev", json!({"policy": rules("first")}));
    for (browser, path) in [(&ann, "of-ann"), (&bob, "of-bob")] {
        server.open(browser, "policies/dev");
        browser.fill("Rules", &rules(path));
    }
    ann.press("Save");
    ann.sees("Saved.");
    bob.press("Save");
    bob.sees("Somebody has changed this");
    bob.sees("of-ann");
    bob.is_accessible();
    picture(&bob, "conflict");
    assert_eq!(server.read("sys/policies/acl/dev")["policy"], rules("of-ann"));
    bob.press("Save");
    bob.sees("Saved.");
    assert_eq!(server.read("sys/policies/acl/dev")["policy"], rules("of-bob"));

    server.put("sys/auth/userpass", json!({"type": "userpass"}));
    server.put("auth/userpass/users/dora", json!({"password": "p", "token_policies": ["first"]}));
    for (browser, policy) in [(&ann, "of-ann"), (&bob, "of-bob")] {
        server.open(browser, "access/userpass/?task=edit&name=dora");
        browser.fill("Policies", policy);
    }
    ann.press("Save");
    ann.sees("is saved");
    bob.press("Save");
    bob.sees("Policies is now: of-ann");
    bob.press("Save");
    bob.sees("is saved");
    assert_eq!(server.read("auth/userpass/users/dora")["token_policies"], json!(["of-bob"]));
}

#[test]
fn a_secret_that_was_changed_or_erased_is_not_overwritten() {
    let browser = Browser::start();
    let server = Server::start(&browser);
    server.put("sys/mounts/one", json!({"type": "kv"}));
    server.put("one/a", json!({"v": "first"}));
    server.open(&browser, "secrets/one/a?edit");
    browser.fill("Value 1", "mine");
    server.put("one/a", json!({"v": "first", "added": "theirs"}));
    browser.press("Save");
    browser.sees("added");
    assert_eq!(server.read("one/a")["added"], "theirs");

    server.put("sys/mounts/two", json!({"type": "kv-v2"}));
    server.put("two/data/a", json!({"data": {"v": "first"}}));
    server.open(&browser, "secrets/two/a?delete");
    browser.sees("The newest version, 1");
    server.put("two/data/a", json!({"data": {"v": "second"}}));
    browser.press("Delete");
    browser.sees("Nothing was deleted");

    server.open(&browser, "secrets/two/a?edit");
    browser.fill("Value 1", "mine");
    server.node.call("DELETE", "two/metadata/a", &server.root, None).unwrap();
    browser.press("Save");
    browser.sees("Somebody has deleted this");
    browser.press("Save");
    browser.sees("Saved as version 1");
    assert_eq!(server.read("two/data/a")["data"]["v"], "mine");
}

#[test]
fn create_replaces_nothing() {
    let browser = Browser::start();
    let server = Server::start(&browser);
    server.put("sys/auth/userpass", json!({"type": "userpass"}));
    server.put("auth/userpass/users/taken", json!({"password": "first"}));
    for path in ["identity/entity/name/taken", "identity/group/name/taken"] {
        server.put(path, json!({"policies": ["first"]}));
    }
    server.put("sys/policies/acl/taken", json!({"policy": "# first"}));
    for (page, label) in
        [("access/userpass/?task=create", "Username"), ("policies/?new", "Name"), ("do/create-entity", "Name"), ("do/create-group", "Name")]
    {
        server.open(&browser, page);
        browser.fill(label, "taken");
        if label == "Username" {
            browser.fill("Password", "second");
        }
        browser.press("Create");
        browser.sees("This name already exists");
        browser.fill(label, "free");
        browser.press("Create");
        coffer_testkit::wait_until("the form is left", std::time::Duration::from_secs(20), || !browser.text().contains("already exists"));
    }
    server.node.put_ok("auth/userpass/login/taken", "", &json!({"password": "first"}));
    assert_eq!(server.read("sys/policies/acl/taken")["policy"], "# first");
    assert_eq!(server.read("identity/group/name/free")["name"], "free");

    server.put("sys/mounts/pki", json!({"type": "pki"}));
    server.put("pki/roles/default", json!({"max_ttl": "24h"}));
    server.put("pki/config/urls", json!({"crl_distribution_points": ["http://crl.example.com"]}));
    server.open(&browser, "secrets/pki/?task=root");
    browser.fill("Common name", "Example CA");
    browser.fill("Domains", "example.com");
    browser.press("Generate root CA");
    browser.sees("pki/roles/default already exists, and is unchanged");
    assert_eq!(server.read("pki/roles/default")["max_ttl"], 86400);
    assert_eq!(server.read("pki/config/urls")["crl_distribution_points"], json!(["http://crl.example.com"]));
}
