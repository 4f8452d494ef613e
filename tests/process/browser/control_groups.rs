//! Control groups in the web interface.

use crate::support::browser::Browser;
use crate::support::control_groups::set_up;
use crate::support::move_out::Api;
use crate::support::page::sign_in;
use coffer_testkit::cluster::Cluster;

#[test]
fn a_secret_is_requested_approved_and_read_in_a_browser() {
    let (requester, approver) = (Browser::start(), Browser::start());
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "approval-page", 1);
    set_up(Api::of(&cluster), "");
    let url = |path: &str| format!("http://127.0.0.1:{}{path}", cluster.nodes[0].port);
    sign_in(&requester, &cluster.nodes[0], "a");
    sign_in(&approver, &cluster.nodes[0], "b");
    [&requester, &approver].into_iter().for_each(|browser| browser.sees("Secrets engines"));
    requester.open(&url("/ui/secrets/kv/x"));
    requester.fill("Reason for the approvers", "ticket 7 für Zoë");
    assert!(!requester.text().contains("but not to read it"), "{}", requester.text());
    requester.press("Request approval");
    requester.sees("waits for others");
    approver.open(&url("/ui/approvals/"));
    approver.sees("ticket 7 für Zoë");
    approver.sees("a (userpass)");
    approver.press("read kv/data/x");
    approver.press("Approve");
    approver.sees("Your approval is recorded");
    approver.is_accessible();
    requester.open(&url(&requester.path()));
    requester.press("Run the request");
    requester.sees("The request has run");
    assert_eq!(requester.hidden("v"), "first");
}
