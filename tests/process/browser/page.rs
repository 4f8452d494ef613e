//! Tests of the web page in a browser: the replication guide with two clusters, and administration of users, groups, second factors and
//! root tokens.

use std::time::Duration;

use serde_json::json;

use crate::support::browser::Browser;
use crate::support::page::{approle_logins, first_run, log_in, picture, sign_in};
use coffer_testkit::cluster::Node;
use coffer_testkit::{free_ports, wait_until};

/// Names and values with HTML that must be escaped.
const HOSTILE: &str = "<script>alert(1)</script>\"'&amp;";

#[test]
fn the_replication_guide_works_in_a_browser() {
    let browser = Browser::start();
    let folder = tempfile::tempdir().unwrap();
    let [mut primary, mut secondary] =
        ["primary", "secondary"].map(|name| Node::new(folder.path(), name, &format!("{name}-0"), free_ports(), &[]));
    primary.start();
    secondary.start();

    // On the primary: a policy, a user, a secret, and an activation token.
    let (root, _) = first_run(&browser, &primary);
    browser.press("Policies");
    browser.press("Create a policy");
    browser.fill("Name", "superuser");
    browser.fill("Rules", "path \"*\" { capabilities = [\"create\", \"read\", \"update\", \"delete\", \"list\", \"sudo\"] }");
    browser.press("Create");
    browser.sees("Saved.");
    browser.press("Access");
    browser.press("Enable an auth method");
    browser.press("Username and password");
    browser.press("Enable");
    browser.press("Create a user");
    browser.fill("Username", "tester");
    browser.fill("Password", "changeme");
    browser.fill("Policies", "superuser");
    browser.is_accessible();
    browser.press("Create");
    browser.press("tester");
    browser.sees("superuser");

    browser.press("Secrets");
    browser.press("Enable an engine");
    browser.press("KV version 2");
    browser.press("Enable");
    browser.press("Create the first one");
    browser.fill("Path of this secret", &format!("team/{HOSTILE}"));
    browser.fill("Name 1", HOSTILE);
    browser.fill("Value 1", HOSTILE);
    browser.press("Save");
    browser.sees("Saved as version 1.");
    assert_eq!(browser.hidden(&HOSTILE.replace('"', "\\\"")), HOSTILE);
    assert!(!browser.text().contains("Value 1"), "values are hidden at first");
    browser.is_accessible();
    browser.press("Versions");
    browser.sees("newest");

    browser.press("Status");
    browser.press("Performance");
    browser.press("Make this site a performance primary");
    browser.press("Enable");
    browser.sees("Performance Primary");
    browser.press("Add a performance secondary");
    browser.fill("Secondary ID", "eu-west");
    browser.press("Create the activation token");
    browser.sees("This is shown once");
    let token = browser.hidden("token");

    // On the secondary, which has data to lose.
    let (own, _) = first_run(&browser, &secondary);
    secondary.put_ok("sys/mounts/old", &own, &json!({ "type": "kv" }));
    browser.press("Status");
    browser.press("Performance");
    browser.press("Become a performance secondary");
    browser.fill("Activation token", &token);
    browser.press("Preview changes");
    browser.sees("The call itself wipes all that this cluster holds: its secrets engines (1)");
    browser.is_accessible();
    browser.press("Wipe this site and follow the primary");
    browser.sees("This site is a performance secondary now");
    coffer_testkit::cluster::performance::wait_for_streaming(&secondary);

    // Last step of the guide.
    sign_in(&browser, &secondary, "tester");
    browser.sees("Secrets engines");
    browser.press("Status");
    browser.press("Performance Secondary");
    browser.sees("streaming");
    browser.sees("Lag in seconds");
    browser.sees("eu-west");
    browser.is_accessible();
    picture(&browser, "secondary");
    browser.resize(390, 844);
    browser.is_accessible();
    picture(&browser, "secondary-phone");

    // A paths filter on the primary removes a mount from the secondary.
    browser.resize(1200, 900);
    browser.open(&format!("http://127.0.0.1:{}/ui/replication", primary.port));
    browser.press("Paths filter of eu-west");
    browser.choose("The secondary gets", "Everything except these");
    browser.press("Preview changes");
    browser.sees("Select at least one mount or namespace.");
    browser.tick("secret/");
    browser.is_accessible();
    browser.press("Preview changes");
    browser.sees("loses its copy of secret/");
    browser.press("Save");
    browser.sees("everything except some paths");
    let login = secondary.put_ok("auth/userpass/login/tester", "", &json!({ "password": "changeme" }));
    let tester = login["auth"]["client_token"].as_str().unwrap().to_owned();
    let mounts = || secondary.get("sys/mounts", &tester).unwrap().1["data"].clone();
    wait_until("the secondary has no such mount", Duration::from_secs(60), || mounts()["secret/"].is_null());
    picture(&browser, "filtered");

    // The session cookie is not accessible to scripts or other sites.
    let cookies = browser.script("return document.cookie");
    assert_eq!(cookies, "", "scripts cannot read the cookie");
    let (status, _) = primary.call_with("GET", "sys/mounts", &[("Cookie", &format!("coffer={root}"))], None).unwrap();
    assert_eq!(status, 403, "the API ignores cookies");
}

#[test]
fn a_certificate_from_nothing_takes_six_clicks() {
    let browser = Browser::start();
    let folder = tempfile::tempdir().unwrap();
    let mut node = Node::new(folder.path(), "pki", "pki-0", free_ports(), &[]);
    node.start();
    let (root, _) = first_run(&browser, &node);
    browser.press("Enable an engine");
    browser.press("PKI certificates");
    browser.press("Enable");
    browser.fill("Common name", "Example Root CA");
    browser.fill("Domains", "example.com");
    browser.press("Generate root CA");
    browser.press("Issue certificate");
    browser.fill("Common name", "www.example.com");
    browser.press("Issue");
    browser.sees("This is shown once");
    assert!(browser.hidden("private_key").contains("PRIVATE KEY"));
    browser.sees("CN=Example Root CA");
    picture(&browser, "issued");
    assert!(browser.asks_before_leaving(), "the private key is shown only once");
    browser.is_accessible();
    browser.press("Done");
    browser.press("Certificates");
    browser.sees("www.example.com");
    browser.is_accessible();
    picture(&browser, "certificates");

    // Untouched values of a secret keep their bytes, and an old version can be restored.
    node.put_ok("sys/mounts/kv", &root, &json!({ "type": "kv-v2" }));
    let data = json!({ "cert": "a\r\nb\r\n", "user": "ann" });
    node.put_ok("kv/data/app", &root, &json!({ "data": data }));
    browser.open(&format!("http://127.0.0.1:{}/ui/secrets/kv/app", node.port));
    browser.press("Edit");
    browser.fill("Value 2", "bob");
    browser.press("Save");
    browser.sees("Saved as version 2.");
    let read = || node.get("kv/data/app", &root).unwrap().1["data"]["data"].clone();
    assert_eq!(read(), json!({ "cert": "a\r\nb\r\n", "user": "bob" }));
    browser.press("Versions");
    browser.press("Version 1");
    browser.press("Restore this version");
    browser.sees("restored as version 3");
    assert_eq!(read(), data);
}

#[test]
fn tabs_and_tables_change_without_a_page_load() {
    let browser = Browser::start();
    let folder = tempfile::tempdir().unwrap();
    let mut node = Node::new(folder.path(), "views", "views-0", free_ports(), &[]);
    node.start();
    let (root, _) = first_run(&browser, &node);
    for _ in 0..60 {
        node.put_ok("auth/token/create", &root, &json!({}));
    }
    let state = || browser.script("return [window.isSamePage, scrollY, document.activeElement.firstChild?.textContent]");
    browser.open(&format!("http://127.0.0.1:{}/ui/tokens/", node.port));
    browser.script("window.isSamePage = true; scrollTo(0, 100)");
    browser.press("Expires");
    browser.sees("Expires ↑");
    assert_eq!(state(), json!([true, 100, "Expires"]));
    browser.press("Next");
    browser.sees("51–61 of 61");
    browser.script("history.back()");
    browser.sees("1–50 of 61");
    browser.fill("Filter", "no such token");
    browser.press("Filter");
    browser.sees("Nothing matches the filter.");
    assert_eq!(state()[0], true);

    // `Back` between two tabs asks before it drops input.
    node.put_ok("sys/mounts/kv", &root, &json!({ "type": "kv-v2" }));
    node.put_ok("kv/data/app", &root, &json!({ "data": { "user": "ann" } }));
    browser.open(&format!("http://127.0.0.1:{}/ui/secrets/kv/app", node.port));
    browser.press("Metadata");
    browser.sees("Save");
    browser.script(
        "document.querySelector('main textarea').value = 'owner=ann';
         window.confirm = () => { document.body.append('Declined'); return false; };
         history.back();",
    );
    browser.sees("Declined");
    assert_eq!(
        browser.script("return [location.search, document.querySelector('main textarea').value]"),
        json!(["?metadata", "owner=ann"])
    );
}

#[test]
fn entities_second_factors_and_deleted_secrets_are_managed_in_a_browser() {
    let browser = Browser::start();
    let folder = tempfile::tempdir().unwrap();
    let mut node = Node::new(folder.path(), "people", "people-0", free_ports(), &[]);
    node.start();
    let (root, shares) = first_run(&browser, &node);
    let all = "path \"*\" { capabilities = [\"create\", \"read\", \"update\", \"delete\", \"list\", \"sudo\"] }";
    node.put_ok("sys/policies/acl/superuser", &root, &json!({ "policy": all }));
    node.put_ok("sys/auth/userpass", &root, &json!({ "type": "userpass" }));
    node.put_ok("auth/userpass/users/ann", &root, &json!({ "password": "changeme", "policies": "superuser" }));
    for kind in ["kv-v2", "totp"] {
        node.put_ok(&format!("sys/mounts/{kind}"), &root, &json!({ "type": kind }));
    }
    let read = |path: &str| node.get(path, &root).unwrap().1["data"].clone();

    // Entity with an alias, and membership in a group.
    browser.press("Access");
    browser.press("Entities");
    browser.press("Create an entity");
    browser.fill("Name", "ann");
    browser.press("Create");
    browser.press("ann");
    browser.press("Add an alias");
    browser.fill("Name", "ann");
    browser.choose("Auth method", "userpass/");
    browser.press("Create");
    browser.sees("May log in");
    browser.press("Access");
    browser.press("Groups");
    browser.press("Create a group");
    browser.fill("Name", "payments");
    browser.press("Create");
    browser.press("payments");
    browser.fill("Name of the new member", "ann");
    browser.press("Add");
    browser.press("Remove");
    browser.sees("The group has no members.");
    browser.fill("Name of the new member", "ann");
    browser.press("Add");
    browser.sees("entity");
    let ann = read("identity/entity/name/ann");
    assert_eq!((&ann["aliases"][0]["name"], &ann["aliases"][0]["mount_path"]), (&json!("ann"), &json!("auth/userpass/")));
    wait_until("the entity is in the group", Duration::from_secs(30), || {
        read("identity/group/name/payments")["member_entity_ids"] == json!([ann["id"]])
    });

    // A second factor, and enforcement at login.
    browser.press("Access");
    browser.press("Second factors");
    browser.press("Add TOTP");
    browser.fill("Method name", "phone");
    browser.fill("Issuer", "Coffer");
    browser.press("Create");
    browser.sees("phone");
    sign_in(&browser, &node, "ann");
    browser.press("Access");
    browser.press("Second factors");
    browser.press("Set up an authenticator app");
    browser.press("Generate my key");
    browser.sees("Show as QR code");
    node.put_ok("totp/keys/ann", &root, &json!({ "url": browser.hidden("url") }));
    browser.press("Done");
    browser.press("Create a login enforcement");
    browser.fill("Name", "people");
    browser.fill("Auth method types", "userpass");
    browser.press("Create");
    browser.sees("people");
    let login = node.put("auth/userpass/login/ann", "", &json!({ "password": "changeme" })).unwrap().1;
    assert!(login["auth"]["client_token"] == "" && login["auth"]["mfa_requirement"].is_object(), "{login}");
    sign_in(&browser, &node, "ann");
    browser.fill("Passcode of phone", "000000");
    browser.press("Verify");
    browser.sees("Authentication failed");
    browser.fill("Passcode of phone", read("totp/code/ann")["code"].as_str().unwrap());
    browser.press("Verify");
    browser.sees("Secrets engines");

    // Restore a deleted secret.
    node.put_ok("kv-v2/data/app", &root, &json!({ "data": { "db": "one" } }));
    browser.press("kv-v2/");
    browser.press("app");
    browser.press("Delete");
    browser.sees("What do you want to delete?");
    browser.press("Delete");
    browser.sees("This version was deleted");
    assert_eq!(node.get("kv-v2/data/app", &root).unwrap().0, 404);
    browser.press("Undelete");
    browser.sees("Version 1 is restored.");
    assert_eq!(read("kv-v2/data/app")["data"], json!({ "db": "one" }));

    // Generate a root token with shares of two operators and a one-time password.
    browser.press("Status");
    browser.press("Unsealed");
    browser.press("New root token");
    browser.press("Start");
    browser.sees("This is shown once.");
    let password = browser.hidden("One-time password");
    browser.tick("I have stored them");
    browser.press("Continue to the shares");
    for (provided, share) in shares.iter().enumerate() {
        browser.sees(&format!("{provided}/{} keys provided", shares.len()));
        browser.fill("Key share", share);
        if provided + 1 == shares.len() {
            browser.delay_form_response_until_a_poll_is_redirected();
        }
        browser.press("Submit key share");
    }
    browser.fill("One-time password", &password);
    browser.press("Decode the token");
    browser.sees("It allows everything");
    let new_root = browser.hidden("Root token");
    assert!(new_root != root && node.get("auth/token/lookup-self", &new_root).unwrap().1["data"]["policies"] == json!(["root"]));

    // On a phone, no page is wider than the window.
    browser.resize(390, 844);
    assert_eq!(browser.script("return innerWidth"), 390);
    let (ann, group) = (ann["id"].as_str().unwrap(), read("identity/group/name/payments")["id"].as_str().unwrap().to_owned());
    let people = [
        format!("entities/{ann}"),
        format!("groups/{group}"),
        format!("do/change-entity?id={ann}"),
        format!("do/reset-factor?entity_id={ann}"),
    ];
    let others = "access/ namespaces/ do/create-namespace entities/ groups/ factors/ do/create-factor do/create-rule do/own-factor tokens/ leases/ policies/ \
                  policies/superuser tools/ do/wrap replication replication/sites status history/ do/set-settings do/schedule-snapshots cluster cluster/restore rekey generate-root audit \
                  do/enable-audit you secrets/ secrets/kv-v2/ secrets/kv-v2/app secrets/kv-v2/app?versions secrets/kv-v2/?new \
                  secrets/kv-v2/app?compare&from=1&to=1 secrets/totp/ nowhere sign-in?with=oidc sign-in?with=userpass";
    for path in people.iter().map(String::as_str).chain(others.split(' ')) {
        browser.open(&format!("http://127.0.0.1:{}/ui/{path}", node.port));
        browser.is_accessible();
        picture(&browser, &format!("phone-{}", path.replace(['/', '?', '&', '='], "-")));
    }
}

#[test]
fn an_accident_is_undone_in_a_browser() {
    let browser = Browser::start();
    let folder = tempfile::tempdir().unwrap();
    let mut node = Node::new(folder.path(), "undo", "undo-0", free_ports(), &[]);
    node.start();
    let (root, _) = first_run(&browser, &node);
    node.put_ok("sys/mounts/kv", &root, &json!({"type": "kv"}));
    node.put_ok("kv/db", &root, &json!({"v": "hunter2"}));
    for button in ["History", "Keep 72 hours"] {
        browser.press(button);
    }
    browser.sees("No changes");
    let script = node.put_ok("auth/token/create", &root, &json!({"display_name": "script"}))["auth"]["client_token"].take();
    node.must("DELETE", "kv/db", script.as_str().unwrap(), &json!({})).unwrap();
    node.put_ok("kv/other", &root, &json!({"v": "hunter2"}));

    browser.press("Show the timeline");
    browser.sees("kv/other");
    browser.is_accessible();
    browser.press("token-script");
    browser.press("Show the difference");
    browser.sees("removed");
    browser.press("Preview an undo");
    browser.sees("This undo will take back changes by token-script to 1 object.");
    browser.is_accessible();
    assert!(!browser.text().contains("hunter2"));
    assert_eq!(node.get("kv/db", &root).unwrap().0, 404);
    browser.press("Undo these changes");
    browser.sees("Result of the undo");
    for path in ["kv/db", "kv/other"] {
        assert_eq!(node.get(path, &root).unwrap().1["data"]["v"], "hunter2");
    }
}

#[test]
fn the_history_begins_with_the_newest_changes_and_names_each_role() {
    let browser = Browser::start();
    let folder = tempfile::tempdir().unwrap();
    let mut node = Node::new(folder.path(), "history", "history-0", free_ports(), &[]);
    node.start();
    let (root, _) = first_run(&browser, &node);
    node.put_ok("sys/mounts/kv", &root, &json!({"type": "kv"}));
    let [billing, cleanup] = approle_logins(&node, &root, ["billing", "cleanup"]).map(|login| log_in(&node, &login));
    node.put_ok("sys/config/history", &root, &json!({"retention": "1h"}));
    node.put_ok("kv/oldest", &root, &json!({"v": "1"}));
    // More changes than two responses of the API contain.
    std::thread::scope(|scope| {
        for writer in 0..8 {
            let (node, billing) = (&node, &billing);
            scope.spawn(move || (0..260).for_each(|n| drop(node.put_ok(&format!("kv/bills/{writer}-{n}"), billing, &json!({"v": "1"})))));
        }
    });
    node.must("DELETE", "kv/bills/0-0", &cleanup, &json!({})).unwrap();

    browser.press("History");
    browser.sees("approle-billing");
    let callers = browser.script("return [...document.querySelectorAll('.caller h2 a')].map((name) => name.textContent)");
    assert_eq!(callers, json!(["approle-cleanup", "approle-billing"]));
    browser.is_accessible();
    picture(&browser, "history");
    let mut rows = 0;
    loop {
        rows += browser.script("return document.querySelectorAll('.caller tbody tr').length").as_u64().unwrap();
        let earlier = browser.script("return [...document.links].find((link) => link.textContent === 'Earlier changes')?.href");
        let Some(address) = earlier.as_str() else { break };
        browser.open(address);
    }
    assert_eq!(rows, 1 + 8 * 260 + 1, "each change is on one page");

    browser.open(&format!("http://127.0.0.1:{}/ui/secrets/kv/oldest", node.port));
    browser.press("History of kv/oldest");
    browser.sees("1 change");
    assert!(!browser.text().contains("kv/bills"));
}

#[test]
fn deletion_protection_is_set_in_a_browser() {
    let browser = Browser::start();
    let folder = tempfile::tempdir().unwrap();
    let mut node = Node::new(folder.path(), "protect", "protect-0", free_ports(), &[]);
    node.start();
    let (root, _) = first_run(&browser, &node);
    node.put_ok("sys/mounts/kv", &root, &json!({"type": "kv"}));
    node.put_ok("sys/namespaces/team", &root, &json!({}));
    browser.open(&format!("http://127.0.0.1:{}/ui/do/tune-mounts?path=kv", node.port));
    browser.choose("Deletion protection", "yes");
    browser.press("Save");
    browser.sees("The settings of kv/ are saved.");
    for button in ["Access", "Namespaces", "Protect team", "Save"] {
        browser.press(button);
    }
    browser.sees("The deletion protection of team is saved.");
    for path in ["sys/mounts/kv", "sys/namespaces/team"] {
        let error = node.must("DELETE", path, &root, &json!({})).unwrap_err();
        assert!(error.to_string().contains("protection"), "{error}");
    }
}
