//! `replication switchover` and `replication topology`, with writers at all sites.

use nix::sys::signal::Signal;
use serde_json::json;

use crate::support::load::{Load, check_all};
use crate::support::roles::{TIMEOUT, put, read};
use crate::support::switchover::{replication, switch_over, topology, wait_until_healthy};
use crate::support::sync_replication::{put_eventually, set_durability};
use coffer_testkit::cluster::performance::{status, wait_until_equal};
use coffer_testkit::cluster::{Cluster, Node, Set, dr};
use coffer_testkit::wait_until;

#[track_caller]
fn check_refusal(node: &Node, token: &str, to: &str, reason: &str) {
    let (code, output) = replication(node, token, &["switchover", &format!("-to={to}")]);
    assert!(code == 2 && output.contains(reason) && output.contains("is still the primary"), "{code}: {output}");
}

#[test]
fn a_switchover_to_a_site_that_is_away_changes_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let [first, mut second] = Set::new(folder.path()).secondary("second").start();
    let (a, root) = (&first.nodes[0], &first.root);
    wait_until_healthy(a, root, "performance", 2);

    second.nodes[0].signal(Signal::SIGSTOP);
    check_refusal(a, root, "second", "it does not respond");
    second.nodes[0].kill();
    check_refusal(a, root, "second", &format!("it does not respond (127.0.0.1:{}: ", second.nodes[0].port + 1));
    put(a, root, "after", "the refusals");
    let (_, table) = replication(a, root, &["topology"]);
    assert!(table.contains("No status of second") && table.contains("Best candidate for a promotion: none"), "{table}");
}

#[test]
fn a_dr_switchover_waits_until_a_slow_performance_secondary_confirms_the_last_write() {
    let folder = tempfile::tempdir().unwrap();
    let [main, edge, _copy] = Set::new(folder.path()).secondary("edge").dr_secondary("copy").start();
    let (primary, root) = (&main.nodes[0], &main.root);
    wait_until_healthy(primary, root, "performance", 2);
    wait_until_healthy(primary, root, "dr", 2);
    set_durability(primary, root, "sync-strict");
    let last_wal = || status(primary)["last_performance_wal"].as_u64();
    let before = last_wal();

    edge.nodes[0].signal(Signal::SIGSTOP);
    std::thread::scope(|scope| {
        scope.spawn(|| primary.put_ok("shared/last", root, &json!({"v": "last"})));
        wait_until("the write is committed", TIMEOUT, || last_wal() > before);
        scope.spawn(|| primary.put_ok("sys/replication/dr/switchover", root, &json!({"to": "copy"})));
        // Longer than the interval at which the primary checks the admission of its secondaries.
        std::thread::sleep(std::time::Duration::from_millis(1500));
        edge.nodes[0].signal(Signal::SIGCONT);
    });
}

#[test]
fn a_dr_switchover_keeps_tokens_and_performance_secondaries() {
    let folder = tempfile::tempdir().unwrap();
    let [main, edge, copy] = Set::new(folder.path()).secondary("edge").dr_secondary("copy").start();
    let (a, b, c, root) = (&main.nodes[0], &copy.nodes[0], &edge.nodes[0], &main.root);
    let at_c = edge.token.clone();
    let main_id = wait_until_healthy(b, root, "dr", 2);
    assert_eq!(b.put(&format!("{}/switchover", dr::DR), "hvs.invalid", &json!({"to": "copy"})).unwrap().0, 403);
    let copy_addr = format!(":{}", b.port + 1);
    wait_until("the edge has the copy's address", TIMEOUT, || status(c)["known_primary_cluster_addrs"].to_string().contains(&copy_addr));

    let load = Load::start("edge", &edge, &at_c);
    for (caller, to, primary) in [(a, "copy", b), (a, main_id.as_str(), a)] {
        load.wait_for_writes();
        assert!(switch_over(caller, "", &[&format!("-to={to}"), &format!("-dr-token={root}")]).contains("serves no clients"));
        assert_eq!(wait_until_healthy(primary, root, "dr", 2), to);
        put(primary, root, to, "with the same token");
    }
    load.wait_for_writes();
    let outcome = load.stop();
    assert_eq!(outcome.errors, [""; 0]);
    check_all(a, root, &outcome.written);
    assert_eq!(read(a, root, "copy").as_deref(), Some("with the same token"));
    dr::wait_until_equal(a, b);
    assert_eq!((b.health(), dr::status(b).get("diverged_writes")), (472, None));
}

#[test]
fn a_target_that_its_dr_secondary_may_have_replaced_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let [first, second] = Set::new(folder.path()).secondary("second").start();
    let mut copy = Cluster::start(folder.path(), "copy", 1);
    coffer_testkit::cluster::dr::add_dr_secondary(&second.nodes[0], &second.token, &copy, "copy");
    let primary = &first.nodes[0];
    wait_until_healthy(primary, &first.root, "performance", 2);

    copy.nodes[0].kill();
    wait_until("the refusal names the DR secondary", TIMEOUT, || {
        let (code, output) = replication(primary, &first.root, &["switchover", "-to=second"]);
        assert!(code == 2 && output.contains("is still the primary"), "{code}: {output}");
        output.contains("its DR secondary \"copy\" does not respond")
    });
    copy.nodes[0].start();
    copy.nodes[0].unseal(&first.keys);
    switch_over(primary, &first.root, &["-to=second"]);
    assert_eq!(wait_until_healthy(primary, &first.root, "performance", 2), "second");
}

#[test]
fn a_dr_switchover_keeps_the_position_at_which_the_generation_began() {
    let folder = tempfile::tempdir().unwrap();
    let [first, second] = Set::new(folder.path()).secondary("second").start();
    let copy = Cluster::start(folder.path(), "copy", 1);
    put_eventually(first.active(), &first.token, "sys/replication/performance/switchover", &json!({"to": "second"}));
    put_eventually(second.active(), &second.token, "shared/later", &json!({"v": "1"}));
    dr::add_dr_secondary(second.active(), &second.token, &copy, "copy");
    put_eventually(second.active(), &second.token, "sys/replication/config", &json!({"durability": "sync-strict"}));
    let promotion = status(second.active())["promotion"].take();
    assert_eq!(promotion["generation"], 2);

    put_eventually(second.active(), &second.token, "sys/replication/dr/switchover", &json!({"to": "copy"}));
    put_eventually(copy.active(), &second.token, "shared/later", &json!({"v": "2"}));
    assert_eq!(status(copy.active())["promotion"], promotion);
}

mod heavy {
    use super::*;

    #[test]
    fn clients_of_all_sites_get_no_error_and_lose_no_write() {
        let folder = tempfile::tempdir().unwrap();
        let [first, second, edge] = Set::new(folder.path()).secondary("second").filtered("edge", "payroll/").start();
        let [a, b, c] = [&first, &second, &edge].map(|site| &site.nodes[0]);
        let [at_a, at_b, at_c] = [&first, &second, &edge].map(|site| site.token.clone());
        a.put_ok("payroll/x", &at_a, &json!({"v": "x"}));
        let first_id = wait_until_healthy(c, &at_c, "performance", 3);
        assert_eq!(topology(c, &at_c, "performance")["best_candidate"], "second");

        check_refusal(c, &at_c, "edge", "it has a paths filter");
        check_refusal(a, &at_a, "thrid", "The members are: edge, second");
        assert!(switch_over(b, &at_b, &["-to=second", "-dry-run"]).contains("would begin generation 2"));
        assert_eq!((&status(a)["mode"], &status(a)["generation"]), (&json!("primary"), &json!(1)));

        let loads =
            [("a", &first, &at_a), ("b", &second, &at_b), ("c", &edge, &at_c)].map(|(name, site, token)| Load::start(name, site, token));
        // The caller is a third site, the primary, and the target.
        for (node, token, to) in [(c, &at_c, "second"), (b, &at_b, &first_id), (b, &at_b, "second")] {
            loads.iter().for_each(Load::wait_for_writes);
            assert!(switch_over(node, token, &[&format!("-to={to}")]).contains("Success!"));
            assert_eq!(wait_until_healthy(c, &at_c, "performance", 3), to);
        }
        loads.iter().for_each(Load::wait_for_writes);
        for outcome in loads.map(Load::stop) {
            assert_eq!(outcome.errors, [""; 0]);
            check_all(b, &at_b, &outcome.written);
        }
        wait_until_equal(b, a);
        assert_eq!([a, c].map(|node| status(node).get("diverged_writes").cloned()), [None, None]);
        assert_eq!((b.get("payroll/x", &at_b).unwrap().0, c.get("payroll/x", &at_c).unwrap().0), (200, 404));
        assert!(switch_over(a, &at_a, &["-to=second"]).contains("is the primary of generation 4. Nothing was changed"));
    }
}
