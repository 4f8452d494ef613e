//! The loss of the primary at `durability=sync-strict`.

use serde_json::json;

use crate::support::load::{Load, check_all};
use crate::support::roles::read;
use crate::support::switchover::{switch_over, topology, wait_until_healthy};
use crate::support::sync_replication::{check, put_eventually, set_durability};
use coffer_testkit::cluster::Set;
use coffer_testkit::cluster::performance::{API, wait_for_role};

#[test]
fn a_strict_set_loses_no_write_with_its_primary() {
    let folder = tempfile::tempdir().unwrap();
    let [mut first, second, mut third] = Set::new(folder.path()).secondary("second").secondary("third").start();
    let (a, b, root) = (&first.nodes[0], &second.nodes[0], first.root.clone());
    let (at_b, at_c) = (second.token.clone(), third.token.clone());
    let first_id = wait_until_healthy(a, &root, "performance", 3);
    set_durability(b, &at_b, "sync-strict");
    assert_eq!(topology(b, &at_b, "performance")["durability"], "sync-strict");
    let load = Load::start("c", &third, &at_c);
    for to in ["second", &first_id] {
        load.wait_for_writes();
        switch_over(a, &root, &[&format!("-to={to}")]);
        assert_eq!(wait_until_healthy(a, &root, "performance", 3), to);
    }

    // Only the third site confirms the last writes.
    b.put_ok(&format!("{API}/secondary/update-primary"), &at_b, &json!({"token": ""}));
    load.wait_for_writes();
    first.nodes[0].kill();
    third.nodes[0].kill();
    let (written, promote) = (load.stop().written, format!("{API}/secondary/promote"));
    assert_eq!(read(b, &at_b, written.last().unwrap()), None);
    check(b.put(&promote, &at_b, &json!({})), 503, &format!("third: it does not respond (127.0.0.1:{}: ", third.nodes[0].port + 1));

    third.restart(0, &first.keys);
    put_eventually(b, &at_b, &promote, &json!({}));
    wait_for_role(b, "primary");
    check_all(b, &at_b, &written);
    put_eventually(&third.nodes[0], &at_c, "shared/after", &json!({"v": "the promotion"}));
}
