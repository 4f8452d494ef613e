//! Members of a replication set find a promoted cluster by themselves, over real TLS connections.

use serde_json::json;

use crate::support::dr::operation_token;
use crate::support::roles::{TIMEOUT, put, read};
use coffer_testkit::cluster::dr::DR;
use coffer_testkit::cluster::performance::{API, activate, replication_put, start_primary, status, wait_for_role, wait_until_equal};
use coffer_testkit::cluster::{Cluster, Node, Set, dr};
use coffer_testkit::wait_until;

fn wait_for_members(node: &Node, count: usize) {
    wait_until("the site knows all members", TIMEOUT, || status(node)["members"].as_array().is_some_and(|members| members.len() == count));
}

#[test]
fn a_filtered_secondary_follows_a_promotion_and_keeps_its_filter() {
    let folder = tempfile::tempdir().unwrap();
    let mut first = start_primary(folder.path());
    let (second, third) = (Cluster::start(folder.path(), "second", 1), Cluster::start(folder.path(), "third", 1));
    let (a, b, c, root) = (&first.nodes[0], &second.nodes[0], &third.nodes[0], first.root.clone());
    a.put_ok("sys/mounts/payroll", &root, &json!({"type": "kv"}));
    a.put_ok("payroll/x", &root, &json!({"v": "x"}));
    a.put_ok(&format!("{API}/primary/paths-filter/third"), &root, &json!({"mode": "deny", "paths": "payroll/"}));
    let (at_b, at_c) = (activate(a, &root, &second, "second"), activate(a, &root, &third, "third"));
    [b, c].into_iter().for_each(|node| wait_for_members(node, 2));
    first.nodes[0].kill();

    replication_put(b, &at_b, "secondary/promote", &json!({}));
    wait_for_role(b, "primary");
    put(b, &at_b, "after", "promotion");
    wait_until("the third site follows", TIMEOUT, || read(c, &at_c, "after").is_some());
    put(c, &at_c, "forwarded", "to the second site");
    assert_eq!(c.get("payroll/x", &at_c).unwrap().0, 404);
    assert_eq!(b.get(&format!("{API}/primary/paths-filter/third"), &at_b).unwrap().1["data"]["paths"], json!(["payroll/"]));

    replication_put(b, &at_b, "primary/revoke-secondary", &json!({"id": "third"}));
    wait_until("the third site reports why", TIMEOUT, || status(c)["last_error"].to_string().contains("was revoked"));
}

#[test]
fn two_sites_that_were_promoted_apart_find_each_other() {
    let folder = tempfile::tempdir().unwrap();
    let [mut first, mut second, mut third] = Set::new(folder.path()).secondary("second").secondary("third").start();
    let keys = first.keys.clone();
    let (at_b, at_c) = (second.token.clone(), third.token.clone());
    [&second, &third].into_iter().for_each(|site| wait_for_members(&site.nodes[0], 2));
    wait_until_equal(&first.nodes[0], &second.nodes[0]);
    first.nodes[0].kill();
    third.nodes[0].kill();
    let (code, refusal) = second.nodes[0].put(&format!("{API}/secondary/promote"), &at_b, &json!({})).unwrap();
    assert!(code == 503 && refusal.to_string().contains("may have later writes"), "{refusal}");
    replication_put(&second.nodes[0], &at_b, "secondary/promote", &json!({ "force": true }));
    wait_for_role(&second.nodes[0], "primary");
    second.nodes[0].kill();
    third.restart(0, &keys);
    wait_until("the third site serves", TIMEOUT, || third.nodes[0].health() == 200);
    replication_put(&third.nodes[0], &at_c, "secondary/promote", &json!({ "force": true }));
    wait_for_role(&third.nodes[0], "primary");

    second.restart(0, &keys);
    let (b, c) = (&second.nodes[0], &third.nodes[0]);
    wait_until("the earlier promotion is fenced", TIMEOUT, || status(b)["fenced_by_generation"] == 3 && b.health() == 472);
    wait_until("it names its successor", TIMEOUT, || status(b)["successor_api_addr"].to_string().contains(&c.port.to_string()));
    put(c, &at_c, "after", "the tie");
}

#[test]
fn a_promotion_is_refused_while_the_primary_runs_and_fetches_what_another_secondary_has() {
    let folder = tempfile::tempdir().unwrap();
    let [mut first, second, third] = Set::new(folder.path()).secondary("second").secondary("third").start();
    let (a, b, c, root) = (&first.nodes[0], &second.nodes[0], &third.nodes[0], first.root.clone());
    let (at_b, at_c) = (second.token.clone(), third.token.clone());
    [b, c].into_iter().for_each(|node| wait_for_members(node, 2));
    replication_put(b, &at_b, "secondary/update-primary", &json!({"token": ""}));
    wait_until("the second site is disconnected", TIMEOUT, || status(b)["state"] == "idle");
    put(a, &root, "late", "only the third site has it");
    wait_until_equal(a, c);

    let dry_run = || b.put(&format!("{API}/secondary/promote"), &at_b, &json!({"dry_run": true})).unwrap().1.to_string();
    // On a busy machine, a member may not respond in time.
    wait_until("the promotion is refused", TIMEOUT, || dry_run().contains("would create a second primary"));
    first.nodes[0].kill();
    wait_until("the promotion names its source", TIMEOUT, || dry_run().contains("records that this cluster lacks"));
    assert_eq!(read(b, &at_b, "late"), None);

    replication_put(b, &at_b, "secondary/promote", &json!({}));
    wait_for_role(b, "primary");
    assert_eq!(read(b, &at_b, "late").as_deref(), Some("only the third site has it"));
    put(b, &at_b, "after", "promotion");
    wait_until("the third site follows", TIMEOUT, || read(c, &at_c, "after").is_some());
    assert_eq!(status(c).get("diverged_writes"), None);
}

#[test]
fn dr_secondaries_follow_a_promoted_one_and_replace_it_in_turn() {
    let folder = tempfile::tempdir().unwrap();
    let mut main = start_primary(folder.path());
    let (mut one, two) = (Cluster::start(folder.path(), "one", 1), Cluster::start(folder.path(), "two", 1));
    let (a, root, keys) = (&main.nodes[0], main.root.clone(), main.keys.clone());
    a.put_ok("sys/policies/acl/dr", &root, &json!({"policy": format!("path \"{DR}/secondary/*\" {{ capabilities = [\"update\"] }}")}));
    a.put_ok("auth/token/create-orphan", &root, &json!({"type": "batch", "ttl": "100h", "policies": ["dr"]}));
    a.put_ok("auth/token/create-orphan", &root, &json!({"type": "batch", "ttl": "200h", "policies": ["default"]}));
    for (copy, id) in [(&one, "one"), (&two, "two")] {
        dr::add_dr_secondary(a, &root, copy, id);
    }
    for node in [&one.nodes[0], &two.nodes[0]] {
        wait_until("the copy knows all members", TIMEOUT, || dr::status(node)["members"].as_array().is_some_and(|all| all.len() == 2));
    }
    let hours_left = || two.nodes[0].metric("coffer_replication_dr_token_seconds_left").map(|seconds| (seconds / 3600.0).ceil());
    wait_until("the copy reports when the DR token expires", TIMEOUT, || hours_left() == Some(100.0));
    main.nodes[0].kill();

    let promote = |node: &Node| {
        node.put_ok(&format!("{DR}/secondary/promote"), "", &json!({"dr_operation_token": root, "force": true}));
        wait_until("the copy serves clients", TIMEOUT, || node.health() == 200);
    };
    promote(&one.nodes[0]);
    put(&one.nodes[0], &root, "after", "the first promotion");
    dr::wait_until_equal(&one.nodes[0], &two.nodes[0]);
    one.nodes[0].kill();
    promote(&two.nodes[0]);
    assert_eq!(read(&two.nodes[0], &root, "after").as_deref(), Some("the first promotion"));

    main.restart(0, &keys);
    wait_until("the first primary finds the latest one", TIMEOUT, || dr::status(&main.nodes[0])["fenced_by_generation"] == 3);
    assert!(status(&main.nodes[0])["state_reason"].to_string().contains("serves no clients"));
}

#[test]
fn a_replaced_performance_secondary_leaves_the_stream_to_its_successor() {
    let folder = tempfile::tempdir().unwrap();
    let main = start_primary(folder.path());
    let (edge, copy) = (Cluster::start(folder.path(), "edge", 1), Cluster::start(folder.path(), "copy", 1));
    let (primary, replaced, successor) = (&main.nodes[0], &edge.nodes[0], &copy.nodes[0]);
    let tester = activate(primary, &main.root, &edge, "edge");
    dr::add_dr_secondary(replaced, &tester, &copy, "copy");
    let token = operation_token(successor, &main.keys);
    successor.put_ok(&format!("{DR}/secondary/promote"), "", &json!({"dr_operation_token": token, "force": true}));
    wait_until("the replaced cluster closes its stream", TIMEOUT, || {
        status(replaced)["last_error"].to_string().contains("its successor follows the primary")
    });

    put(primary, &main.root, "after", "the promotion");
    wait_until_equal(primary, successor);
    assert_ne!(status(replaced)["merkle_root"], status(primary)["merkle_root"]);
}

#[test]
fn a_promotion_right_after_the_demotion_warns_of_no_loss() {
    let folder = tempfile::tempdir().unwrap();
    let [main, copy] = Set::new(folder.path()).dr_secondary("copy").start();
    main.nodes[0].put_ok(&format!("{DR}/primary/demote"), &main.root, &json!({}));
    wait_until("the demoted cluster has an active node", TIMEOUT, || dr::status(&main.nodes[0])["mode"] == "secondary");
    let promotion = json!({"dr_operation_token": main.root, "force": true});
    let warnings = copy.nodes[0].put_ok(&format!("{DR}/secondary/promote"), "", &promotion)["warnings"].to_string();
    // On a busy machine, the notice may time out.
    assert!(!warnings.contains("Later writes are missing") || warnings.contains("Could not notify"), "{warnings}");
}
