//! Jobs in the web interface.

use crate::support::browser::Browser;
use crate::support::jobs::{Database, issue, status};
use crate::support::page::{light, picture};
use coffer_testkit::cluster::Cluster;

#[test]
fn a_failed_job_is_cancelled_and_retried_in_a_browser() {
    let browser = Browser::start();
    let database = Database::start();
    database.set_gate("fail");
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "browser", 1);
    let (node, root) = (cluster.active(), &cluster.root);
    browser.open(&format!("http://127.0.0.1:{}/ui/sign-in", node.port));
    browser.fill("Token", root);
    browser.press("Sign in");
    browser.press("Access");
    browser.press("Jobs");
    browser.sees("No jobs");
    database.mount(&cluster, "", "db");
    issue(node, root, "db/creds/gated", 2);
    assert!(status(node, root, "DELETE sys/mounts/db") >= 400);
    browser.sees("the gate is closed");
    browser.sees("by root");
    browser.sees(" UTC");
    browser.is_accessible();
    picture(&browser, "jobs");
    browser.press("Status");
    browser.press("Health");
    browser.sees("Jobs fail at");
    assert_eq!(light(&browser), "busy");
    browser.press("Access");
    browser.press("Jobs");
    browser.press("Cancel");
    browser.sees("The job is cancelled.");
    database.set_gate("open");
    browser.press("Retry");
    browser.sees("2 of 2");
}
