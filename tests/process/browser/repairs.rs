//! Repairs and removals that begin and end in the browser.

use serde_json::json;

use super::sites::open;
use crate::support::browser::Browser;
use crate::support::page::{picture, sign_in};
use crate::support::roles::TIMEOUT;
use crate::support::switchover::wait_until_healthy;
use coffer_testkit::cluster::performance::{replication_put, wait_for_role};
use coffer_testkit::cluster::{Cluster, Set};
use coffer_testkit::wait_until;

fn signed_in(cluster: &Cluster) -> Browser {
    let browser = Browser::start();
    open(&browser, cluster.active(), "sign-in");
    browser.choose("Method", "Token");
    browser.fill("Token", &cluster.token);
    browser.press("Sign in");
    browser.sees("Secrets engines");
    browser
}

#[test]
fn a_folder_is_deleted_as_previewed_and_returns() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "eu", 1);
    let (node, browser) = (cluster.active(), signed_in(&cluster));
    let put = |path: &str, data| drop(node.put_ok(path, &cluster.root, &data));
    put("sys/mounts/apps", json!({ "type": "kv-v2" }));
    for name in ["team/db", "team/web/tls", "other"] {
        put(&format!("apps/data/{name}"), json!({ "data": { "v": name } }));
    }
    open(&browser, node, "do/disable-mounts?path=apps");
    browser.sees("Deletes 6 stored entries.");
    browser.sees("The history is off");
    picture(&browser, "disable-preview");

    put("sys/config/history", json!({ "retention": "72h" }));
    open(&browser, node, "secrets/apps/team/db");
    browser.press("Who can read this?");
    browser.sees("apps/data/team/db");
    open(&browser, node, "secrets/apps/team/");
    browser.press("Delete the folder");
    browser.sees("Deletes 2 secrets, with all versions");
    browser.sees("For 72h, an undo in the history can bring the data back");
    browser.is_accessible();
    picture(&browser, "delete-folder");
    put("apps/data/team/new", json!({ "data": { "v": "new" } }));
    let confirm = || {
        browser.fill("Type “team” to confirm", "team");
        browser.press("Delete");
    };
    confirm();
    browser.sees("Nothing was deleted: somebody has changed the folder");
    confirm();
    browser.sees("team/ is deleted, with 3 secrets.");
    let statuses = || ["team/db", "team/web/tls", "other"].map(|name| node.get(&format!("apps/data/{name}"), &cluster.root).unwrap().0);
    assert_eq!(statuses(), [404, 404, 200]);

    browser.click("//main//a[normalize-space(.)='History']");
    browser.click("(//tr[contains(., 'delete')]//a)[last()]");
    browser.press("Preview an undo");
    browser.press("Undo these changes");
    wait_until("the folder is back", TIMEOUT, || statuses() == [200; 3]);
}

#[test]
fn a_schedule_is_created_changed_and_deleted() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "eu", 1);
    let (node, browser) = (cluster.active(), signed_in(&cluster));
    let stored = || node.get("sys/storage/raft/snapshot-auto/set-config/hourly", &cluster.root).unwrap();
    open(&browser, node, "cluster");
    browser.press("Automated snapshots");
    browser.press("Schedule snapshots");
    let path = folder.path().join("backups");
    for (label, text) in
        [("Name", "hourly"), ("Interval", "1s"), ("Folder or prefix", path.to_str().unwrap()), ("Space in the folder", "2 GiB")]
    {
        browser.fill(label, text);
    }
    browser.press("Save");
    browser.sees("The schedule hourly is saved.");
    browser.sees(".snap");
    browser.is_accessible();
    picture(&browser, "schedules");

    browser.press("Change hourly");
    browser.fill("Interval", "2h");
    browser.press("Save");
    browser.sees("2h");
    assert_eq!((&stored().1["data"]["interval"], &stored().1["data"]["local_max_space"]), (&json!(7200), &json!(2_u64 << 30)));
    browser.press("Delete hourly");
    browser.fill("Type", "hourly");
    browser.press("Delete");
    browser.sees("No schedules yet");
    assert_eq!(stored().0, 404);
}

#[test]
fn the_best_candidate_is_promoted_with_force_and_lost_nodes_stay_listed() {
    let folder = tempfile::tempdir().unwrap();
    let mut sites: [Cluster; 3] = Set::new(folder.path()).secondary("second").secondary("third").start();
    wait_until_healthy(sites[1].active(), &sites[1].token, "performance", 3);
    let browser = signed_in(&sites[1]);
    open(&browser, sites[1].active(), "status");
    browser.sees("first-0");
    sites[0].nodes[0].kill();
    sites[2].nodes[0].kill();
    browser.sees("No site that responds accepts writes.");
    browser.sees("first-0");
    open(&browser, sites[1].active(), "cluster/restore");
    browser.sees("Restore the snapshot at its primary");

    browser.press("Sites");
    browser.press("Promote second");
    browser.sees("set “Force” to yes");
    picture(&browser, "promote-force");
    browser.choose("Force", "yes");
    browser.press("Preview changes");
    browser.sees("Preview of the changes");
    browser.press("Promote");
    wait_for_role(sites[1].active(), "primary");
}

#[test]
fn filters_revocations_and_copies_explain_themselves() {
    let folder = tempfile::tempdir().unwrap();
    let mut sites: [Cluster; 3] = Set::new(folder.path()).secondary("second").dr_secondary("copy").start();
    let (primary, browser) = (sites[0].active(), signed_in(&sites[0]));
    open(&browser, primary, "do/add-secondary");
    browser.fill("Secondary ID", "first");
    browser.press("Create the activation token");
    browser.sees("This is the name of the primary itself.");

    open(&browser, primary, "replication/filter?id=second");
    browser.choose("The secondary gets", "Only these");
    browser.press("More options");
    browser.fill("Other paths", "payrol/");
    browser.press("Preview changes");
    browser.sees("there is no mount or namespace at \"payrol/\" yet");
    browser.choose("These paths will be created later", "yes");
    browser.press("Preview changes");
    browser.sees("nobody can log in there");
    picture(&browser, "filter-preview");
    assert_ne!(primary.get("sys/replication/performance/primary/paths-filter/second", &sites[0].root).unwrap().0, 200);

    open(&browser, &sites[2].nodes[0], "sign-in");
    browser.sees("Promote this DR secondary");

    sign_in(&browser, sites[1].active(), "tester");
    browser.sees("Secrets engines");
    open(&browser, sites[1].active(), "do/update-primary");
    browser.fill("Activation token", "rubbish");
    browser.press("Preview changes");
    browser.sees("The request failed");
    replication_put(primary, &sites[0].root, "primary/revoke-secondary", &json!({ "id": "second" }));
    open(&browser, sites[1].active(), "replication/sites");
    browser.sees("This site was revoked");
    assert!(!browser.text().contains("best candidate"), "{}", browser.text());
    picture(&browser, "revoked");

    sites[1].nodes[0].kill();
    sites[1].nodes[0].start();
    open(&browser, &sites[1].nodes[0], "unseal");
    browser.sees("it needs the key shares of its primary");
}

#[test]
fn users_get_the_buttons_and_warnings_that_they_need() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "eu", 1);
    let (node, browser) = (cluster.active(), signed_in(&cluster));
    let put = |path: &str, data| node.put_ok(path, &cluster.root, &data);
    put("sys/mounts/apps", json!({ "type": "kv" }));
    put("sys/auth/userpass", json!({ "type": "userpass" }));
    put("sys/policies/acl/team", json!({ "policy": r#"path "apps/team/app-*" { capabilities = ["create"] }"# }));
    put("auth/userpass/users/dora", json!({ "password": "secret", "token_policies": "team" }));
    let dora = put("auth/userpass/login/dora", json!({ "password": "secret" }))["auth"].take();
    let group = put("identity/group", json!({ "name": "ops" }))["data"]["id"].take();
    open(&browser, node, &format!("groups/{}", group.as_str().unwrap()));
    browser.fill("Name", "dora");
    browser.press("Add");
    let members = || node.get("identity/group/name/ops", &cluster.root).unwrap().1["data"]["member_entity_ids"].take();
    wait_until("dora is a member", TIMEOUT, || members() == json!([dora["entity_id"]]));

    open(&browser, node, "do/create-entity");
    browser.fill("Name", "eve");
    browser.fill("Policies", "taem");
    browser.press("Create");
    browser.sees("The policy taem doesn't exist");

    let sign_in_with = |token: &serde_json::Value, namespace: &str| {
        open(&browser, node, &format!("sign-in?with=token&namespace={namespace}"));
        browser.fill("Token", token.as_str().unwrap());
        browser.press("Sign in");
        browser.sees("Secrets engines");
    };
    sign_in_with(&dora["client_token"], "");
    open(&browser, node, "secrets/apps/team/");
    browser.sees("Create a secret");

    ["blue", "red"].iter().for_each(|name| drop(put(&format!("sys/namespaces/{name}"), json!({}))));
    sign_in_with(&put("blue/auth/token/create", json!({ "policies": "default" }))["auth"]["client_token"], "blue");
    for name in ["red", "green"] {
        open(&browser, node, &format!("secrets/?namespace={name}"));
        browser.sees("You don't have permission");
    }
}
