//! A primary's disk is rolled back, and more happens before a DR or filtered secondary reconnects.

use std::fs;
use std::path::Path;
use std::time::Duration;

use serde_json::json;

use crate::support::data_folder::copy_folder;
use crate::support::divergence::{DIVERGENCE, diverged};
use crate::support::roles::{TIMEOUT, put, read};
use crate::support::sync_replication::put_eventually;
use coffer_testkit::cluster::dr::DR;
use coffer_testkit::cluster::performance::{API, activate, start_primary, status};
use coffer_testkit::cluster::{Cluster, Node, dr};
use coffer_testkit::wait_until;

/// Runs `writes`, then stops the secondary and restarts the primary from its state before them.
fn lose(folder: &Path, primary: &mut Cluster, secondary: &mut Cluster, writes: impl FnOnce(&Node, &Node)) {
    let (data, backup, keys) = (folder.join("first-0"), folder.join("backup"), primary.keys.clone());
    primary.nodes[0].kill();
    copy_folder(&data, &backup);
    primary.restart(0, &keys);
    put_eventually(&primary.nodes[0], &primary.root, "shared/lost", &json!({"v": "lost"}));
    writes(&primary.nodes[0], &secondary.nodes[0]);
    primary.nodes[0].kill();
    secondary.nodes[0].kill();
    fs::remove_dir_all(&data).unwrap();
    fs::rename(&backup, &data).unwrap();
    primary.restart(0, &keys);
    // The secondary is no longer ahead afterwards.
    for _ in 0..20 {
        put_eventually(&primary.nodes[0], &primary.root, "shared/old", &json!({"v": "after"}));
    }
}

fn check_dr_secondary(meanwhile: impl FnOnce(&Node, &str)) {
    let folder = tempfile::tempdir().unwrap();
    let (mut main, mut copy) = (start_primary(folder.path()), Cluster::start(folder.path(), "copy", 1));
    let (root, keys) = (main.root.clone(), main.keys.clone());
    let created = main.nodes[0].put_ok("auth/token/create", &root, &json!({"policies": ["default"]}));
    let token = created["auth"]["client_token"].as_str().unwrap();
    dr::add_dr_secondary(&main.nodes[0], &root, &copy, "copy");
    lose(folder.path(), &mut main, &mut copy, |a, b| {
        put(a, &root, "old", "before");
        a.put_ok("auth/token/revoke", &root, &json!({ "token": token }));
        dr::wait_until_equal(a, b);
    });
    let a = &main.nodes[0];
    let state = || (read(a, &root, "lost"), read(a, &root, "old").unwrap(), a.get("auth/token/lookup-self", token).unwrap().0);
    assert_eq!(state(), (None, "after".to_owned(), 200));
    meanwhile(a, &root);
    copy.restart(0, &keys);
    let b = &copy.nodes[0];
    dr::wait_until_equal(a, b);
    assert!(dr::status(b)["diverged_writes"].as_u64() >= Some(3), "{}", dr::status(b));
    let hand_over = || b.put(&format!("{DR}/secondary/divergence/hand-over"), &root, &json!({"all": true, "dr_operation_token": root}));
    let mut result = String::new();
    wait_until("only the path that both have changed is left", TIMEOUT, || {
        result = format!("{:?}", hand_over());
        result.contains("shared/old: it was changed on the primary")
    });
    assert_eq!(state(), (Some("lost".to_owned()), "after".to_owned(), 403), "{result}");
}

#[test]
fn a_dr_secondary_hands_over_lost_writes_and_revocations() {
    check_dr_secondary(|_, _| {});
}

#[test]
fn a_dr_secondary_finds_writes_that_were_lost_before_a_promotion() {
    check_dr_secondary(|primary, root| {
        put_eventually(primary, root, &format!("{DR}/primary/demote"), &json!({}));
        put_eventually(primary, root, &format!("{DR}/secondary/promote"), &json!({ "dr_operation_token": root }));
    });
}

fn deny(primary: &Node, root: &str, path: &str) {
    put_eventually(primary, root, &format!("{API}/primary/paths-filter/second"), &json!({"mode": "deny", "paths": [path]}));
}

/// Returns the number of paths that a filtered secondary lists, and whether it has saved a snapshot.
fn filtered_report(is_filter_change_lost: bool, meanwhile: impl FnOnce(&Node, &str)) -> (usize, bool) {
    let folder = tempfile::tempdir().unwrap();
    let (mut first, mut second) = (start_primary(folder.path()), Cluster::start(folder.path(), "second", 1));
    let (root, keys) = (first.root.clone(), first.keys.clone());
    first.nodes[0].put_ok("sys/mounts/team", &root, &json!({"type": "kv"}));
    deny(&first.nodes[0], &root, "private/");
    let tester = activate(&first.nodes[0], &root, &second, "second");
    lose(folder.path(), &mut first, &mut second, |a, b| {
        wait_until("the write arrives", TIMEOUT, || read(b, &tester, "lost").is_some());
        if is_filter_change_lost {
            deny(a, &root, "team/");
            let is_removed = || b.get("sys/mounts", &tester).is_some_and(|(code, mounts)| code == 200 && mounts["team/"].is_null());
            wait_until("the filter applies", TIMEOUT, || is_removed() && status(b)["state"] == "stream-wals");
        }
    });
    meanwhile(&first.nodes[0], &root);
    second.restart(0, &keys);
    let b = &second.nodes[0];
    wait_until("the secondary follows", TIMEOUT, || read(b, &tester, "old").as_deref() == Some("after"));
    let has_snapshot = b.get(DIVERGENCE, &tester).unwrap().1["data"]["histories"][0]["snapshot"].is_string();
    (diverged(b, &tester).iter().filter(|path| *path == "shared/lost").count(), has_snapshot)
}

#[test]
fn a_filtered_secondary_finds_writes_that_were_lost_before_its_filter_changed() {
    assert_eq!(filtered_report(false, |primary, root| deny(primary, root, "team/")), (1, false));
}

#[test]
fn a_filtered_secondary_finds_writes_that_were_lost_before_a_promotion() {
    let promote = |primary: &Node, root: &str| {
        put_eventually(primary, root, &format!("{API}/primary/demote"), &json!({}));
        put_eventually(primary, root, &format!("{API}/secondary/promote"), &json!({}));
    };
    assert_eq!(filtered_report(false, promote), (1, false));
}

#[test]
fn a_filtered_secondary_saves_lost_writes_from_before_its_journal_in_a_snapshot() {
    assert_eq!(filtered_report(true, |_, _| {}), (0, true));
}

#[test]
fn secondaries_find_lost_writes_after_the_primarys_records_have_expired() {
    let folder = tempfile::tempdir().unwrap();
    let mut first = start_primary(folder.path());
    let [mut second, mut copy] = ["second", "copy"].map(|name| Cluster::start(folder.path(), name, 1));
    let (root, keys) = (first.root.clone(), first.keys.clone());
    let tester = activate(&first.nodes[0], &root, &second, "second");
    dr::add_dr_secondary(&first.nodes[0], &root, &copy, "copy");
    first.nodes[0].configure("storage \"raft\"", "replication {\n  keep = \"2s\"\n  outage_wait = \"1s\"\n}\nstorage \"raft\"");
    lose(folder.path(), &mut first, &mut second, |a, b| {
        wait_until("both secondaries stream", TIMEOUT, || read(b, &tester, "lost").is_some());
        dr::wait_until_equal(a, &copy.nodes[0]);
        put(a, &root, "streamed", "lost");
        wait_until("the write arrives", TIMEOUT, || read(b, &tester, "streamed").is_some());
        dr::wait_until_equal(a, &copy.nodes[0]);
        copy.nodes[0].kill();
    });
    let a = &first.nodes[0];
    std::thread::sleep(Duration::from_millis(2500));
    put(a, &root, "newest", "after");
    let has_expired = || a.metric("vault_logshipper_buffer_length").is_some_and(|records| records < 10.0);
    wait_until("most records since the rollback have expired", TIMEOUT, has_expired);

    second.restart(0, &keys);
    copy.restart(0, &keys);
    wait_until("the secondary follows", TIMEOUT, || read(&second.nodes[0], &tester, "newest").is_some());
    assert!(diverged(&second.nodes[0], &tester).contains(&"shared/streamed".to_owned()));
    dr::wait_until_equal(a, &copy.nodes[0]);
    assert!(dr::status(&copy.nodes[0])["diverged_writes"].as_u64() >= Some(2), "{}", dr::status(&copy.nodes[0]));
}
