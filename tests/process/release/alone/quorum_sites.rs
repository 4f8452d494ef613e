//! Sets with more unfiltered sites than the quorum has places.

use serde_json::json;

use crate::support::large_set::LargeSet;
use crate::support::roles::TIMEOUT;
use crate::support::switchover::{replication, switch_over, topology};
use crate::support::sync_replication::{CONFIG, check, put_eventually};
use coffer_testkit::cluster::performance::{API, activation_token, status};
use coffer_testkit::cluster::program;
use coffer_testkit::wait_until;
use coffer_types::limits::SECONDARIES_MAX;

#[test]
fn seven_sites_confirm_and_vote_and_the_operator_can_choose_them() {
    let folder = tempfile::tempdir().unwrap();
    let mut set = LargeSet::start(folder.path(), 8, &program());
    set.connect();
    set.protect();
    assert_eq!(set.wait_for_quorum(7), [0, 1, 2, 3, 4, 5, 6]);
    set.check_write(8, "outside");
    let (code, report) = set.node(8).coffer(&["health"], &[("VAULT_TOKEN", &set.token)]);
    assert!(report.contains("The set survives the loss of any one site"), "{code}: {report}");

    let promote = set.node(8).put(&format!("{API}/secondary/promote"), &set.token, &json!({}));
    check(promote, 400, "no quorum site. Promote one of these: site0, site1, site2, site3, site4, site5, site6.");
    let (code, output) = replication(set.node(0), &set.token, &["switchover", "-to=site8"]);
    assert!(code == 2 && output.contains("Name it first in failover_priority"), "{output}");
    put_eventually(set.node(0), &set.token, CONFIG, &json!({"failover_priority": "site8"}));
    switch_over(set.node(0), &set.token, &["-to=site8"]);
    assert_eq!(set.wait_for_quorum(7), [0, 1, 2, 3, 4, 5, 8]);
    wait_until("the former voter has no part in the group", TIMEOUT, || status(set.node(6))["auto_failover"].is_null());
    set.check_write(6, "before");

    set.sites[8].nodes[0].kill();
    let best = topology(set.node(7), &set.token, "performance")["best_candidate"].clone();
    assert!(best != "site6" && best != "site7", "{best}");
    let primary = set.wait_for_primary();
    assert!(primary <= 5, "site{primary} was elected");
    set.check_read("before");
    set.check_write(7, "after");

    put_eventually(
        set.node(primary),
        &set.token,
        &format!("{API}/primary/paths-filter/site7"),
        &json!({"mode": "deny", "paths": ["shared/"]}),
    );
    wait_until("the refusal of a filtered site names its filter", TIMEOUT, || {
        let promote = set.node(7).put(&format!("{API}/secondary/promote"), &set.token, &json!({}));
        promote.is_some_and(|(code, body)| {
            code == 400 && body.to_string().contains("lacks these mounts and namespaces of the primary: shared/")
        })
    });

    // The lost site retains its place until it is removed.
    put_eventually(set.node(primary), &set.token, &format!("{API}/primary/revoke-secondary"), &json!({"id": "site8", "force": true}));
    assert_eq!(set.wait_for_quorum(7), [0, 1, 2, 3, 4, 5, 6]);
}

#[test]
fn a_secondary_beyond_the_limit_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let set = LargeSet::start(folder.path(), 0, &program());
    (0..SECONDARIES_MAX).for_each(|n| drop(activation_token(set.node(0), &set.token, &n.to_string())));
    let further = set.node(0).put(&format!("{API}/primary/secondary-token"), &set.token, &json!({"id": "further"}));
    check(further, 400, "at most 128 secondaries");
}
