//! Runs all `sh` blocks of a page of the manual, in order, in one shell with a root token.
//!
//! A command must succeed. One that ends in `# → TEXT` must print the text instead, ignoring the width of blanks.

use std::net::TcpListener;

use crate::support::manual::{page_blocks, run_commands};
use crate::support::switchover::wait_until_healthy;
use coffer_testkit::cluster::Cluster;

/// Runs `setup` and the page's commands on a new cluster.
fn run_page(name: &str, setup: &str) {
    let blocks = page_blocks(name, &[]).concat();
    let folder = tempfile::tempdir().unwrap();
    run_commands(folder.path(), &Cluster::start(folder.path(), "first", 1), &format!("{setup}\n{blocks}"));
}

#[test]
fn policies() {
    run_page("tasks/policies", "");
}

#[test]
fn tokens_and_leases() {
    run_page("tasks/tokens", "");
}

#[test]
fn jobs() {
    run_page("tasks/jobs", "");
}

#[test]
fn history() {
    run_page("tasks/history", "");
}

#[test]
fn limits() {
    run_page("reference/limits", "");
}

#[test]
fn consistency() {
    run_page("concepts/consistency", "");
}

#[test]
fn namespaces() {
    run_page("tasks/namespaces", "");
}

#[test]
fn quotas() {
    run_page("tasks/quotas", "");
}

#[test]
fn production_checklist() {
    run_page("tasks/production", "coffer write sys/quotas/rate-limit/all rate=500");
}

#[test]
fn monitoring() {
    run_page("tasks/monitoring", "");
}

#[test]
fn audit_devices() {
    let (folder, collector) = (tempfile::tempdir().unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
    let address = collector.local_addr().unwrap().to_string();
    // The machine's own syslog is not the test's.
    let values = [("/var/log/coffer", "$HOME"), ("logs.example.com:9090", &address), ("coffer audit enable syslog", "#")];
    run_commands(folder.path(), &Cluster::start(folder.path(), "first", 1), &page_blocks("tasks/audit", &values).concat());
}

#[test]
fn replication_and_durability() {
    let folder = tempfile::tempdir().unwrap();
    let [first, second] = ["first", "second"].map(|name| Cluster::start(folder.path(), name, 1));
    let values = [("\nprimary$ ", "\n"), ("id=eu-west\n", "id=eu-west >token\n"), ("token=TOKEN", "token=@token"), ("coffer login", "#")];
    let blocks = ["tasks/replication", "tasks/paths-filters"].map(|page| page_blocks(page, &values)).concat();
    let with = |text: &str| String::from_iter(blocks.iter().filter(|block| block.contains(text)).cloned());
    run_commands(folder.path(), &first, &[with("primary/enable"), with("paths-filter")].concat());
    run_commands(folder.path(), &second, &with("secondary/enable"));
    wait_until_healthy(first.active(), &first.root, "performance", 2);
    let setup =
        "coffer namespace create team\ncoffer secrets enable -namespace=team kv\ncoffer secrets enable kv\ncoffer secrets enable pki";
    run_commands(folder.path(), &first, &format!("{setup}\n{}", page_blocks("concepts/durability", &[("curl ", "curl --fail ")]).concat()));
}
