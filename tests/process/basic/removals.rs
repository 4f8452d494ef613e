//! A removal is in force at every site, except at those that its response names.

use nix::sys::signal::Signal;
use serde_json::json;

use crate::support::command::run;
use crate::support::portable::{lookup, promote, text, token_in, wait_until_invalid};
use crate::support::roles::TIMEOUT;
use crate::support::sync_replication::check;
use coffer_testkit::cluster::performance::{wait_for_login, wait_until_equal};
use coffer_testkit::cluster::{Cluster, Set};
use coffer_testkit::wait_until;

fn start(folder: &std::path::Path) -> [Cluster; 3] {
    Set::new(folder).secondary("second").secondary("third").start()
}

/// Returns a local token of `ann`, and its accessor.
fn log_in(site: &Cluster) -> (String, String) {
    let response = site.active().put_ok("auth/userpass/login/ann", "", &json!({"password": "p"}));
    (token_in(&response), text(&response["auth"]["accessor"]))
}

fn add_user(sites: &[Cluster; 3]) {
    run(&sites[0], "write -all-sites auth/userpass/users/ann password=p", 0);
}

#[test]
fn a_local_token_is_revoked_at_any_site() {
    let folder = tempfile::tempdir().unwrap();
    let sites = start(folder.path());
    add_user(&sites);
    for (home, other) in [(0, 1), (1, 0), (1, 2)].map(|(home, other)| (&sites[home], &sites[other])) {
        let [(by_id, _), (by_accessor, accessor), (by_lease, _), (untouched, _)] = [(); 4].map(|()| log_in(home));
        run(other, &format!("token revoke -all-sites {by_id}"), 0);
        assert!(run(other, &format!("token revoke -all-sites -accessor {accessor}"), 0).contains("Each other site revokes it"));
        assert_eq!([&by_id, &by_accessor, &untouched].map(|token| lookup(home.active(), token).0), [403, 403, 200]);

        let (_, listed) = home.active().get("sys/leases/search?list=true&prefix=auth/userpass/login/ann", &home.token).unwrap();
        let own_accessor = lookup(home.active(), &by_lease).1["data"]["accessor"].clone();
        let (lease_id, _) =
            listed["data"]["key_info"].as_object().unwrap().iter().find(|(_, lease)| lease["accessor"] == own_accessor).unwrap();
        run(other, &format!("lease revoke -all-sites {lease_id}"), 0);
        assert_eq!([&by_lease, &untouched].map(|token| lookup(home.active(), token).0), [403, 200]);
    }

    let chosen = token_in(&sites[0].active().put_ok("auth/token/create", &sites[0].root, &json!({"id": "chosen"})));
    assert!(run(&sites[1], "token revoke -all-sites chosen", 0).contains("at its own site"));
    assert_eq!(lookup(sites[0].active(), &chosen).0, 200);
}

#[test]
fn a_prefix_reaches_the_local_tokens_of_other_sites_only_on_request() {
    let folder = tempfile::tempdir().unwrap();
    let sites = start(folder.path());
    add_user(&sites);
    let tokens = sites.each_ref().map(|site| log_in(site).0);
    let statuses = || [0, 1, 2].map(|site| lookup(sites[site].active(), &tokens[site]).0);
    assert!(run(&sites[1], "lease revoke -prefix auth/userpass/login/ann", 0).contains("Other sites keep their local"));
    assert_eq!(statuses(), [200, 403, 200]);
    run(&sites[1], "lease revoke -prefix -all-sites auth/userpass/login/ann", 0);
    assert_eq!(statuses(), [403; 3]);

    // Each site applies the row again while it exists.
    let later = log_in(&sites[2]).0;
    std::thread::sleep(std::time::Duration::from_secs(3));
    assert_eq!(lookup(sites[2].active(), &later).0, 200);
}

#[test]
fn a_site_that_stalls_is_named_and_applies_the_revocation_after_a_failover() {
    let folder = tempfile::tempdir().unwrap();
    let mut sites = start(folder.path());
    add_user(&sites);
    let [first, second, third] = &mut sites;
    let (token, _) = log_in(third);
    third.nodes[0].signal(Signal::SIGSTOP);
    for site in [&*first, &*second] {
        let output = run(site, &format!("token revoke {token}"), 0);
        assert!(output.contains("Not yet confirmed by:") && output.contains("third"), "{output}");
    }
    let policy = || second.active().call("DELETE", "sys/policies/acl/none", &second.token, None);
    wait_until("the site is late", TIMEOUT, || policy().is_some_and(|(code, _)| code == 200));
    for (site, path) in [(&*first, "auth/userpass/users/ann"), (&*second, "identity/entity/name/none"), (&*second, "sys/auth/none")] {
        check(site.active().call("DELETE", path, &site.token, None), 200, "until they catch up: third.");
    }

    wait_until_equal(first.active(), second.active());
    first.nodes[0].kill();
    promote(second);
    third.nodes[0].signal(Signal::SIGCONT);
    wait_until_invalid(&third.nodes[0], &token);
}

#[test]
fn a_site_without_a_primary_reports_no_revocation_of_an_unknown_token() {
    let folder = tempfile::tempdir().unwrap();
    let [mut first, second] = Set::new(folder.path()).secondary("second").start();
    let (of_first, own) = (wait_for_login(first.active()), wait_for_login(second.active()));
    first.nodes[0].kill();
    run(&second, &format!("token revoke {of_first}"), 2);
    assert_eq!(run(&second, &format!("token revoke {own}"), 0).trim(), "Success! Revoked token (if it existed)");
}

#[test]
fn the_wait_for_all_sites_needs_a_valid_header() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "first", 1);
    let delete = |value| {
        cluster.active().call_with("DELETE", "sys/policy/a", &[("X-Vault-Token", &cluster.root), ("X-Coffer-All-Sites", value)], None)
    };
    check(delete("yes"), 400, "its only value is true");
    assert_eq!(delete("true").unwrap().0, 204);
}
