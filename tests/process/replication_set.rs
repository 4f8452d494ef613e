//! Members of a replication set find a promoted cluster by themselves, over real TLS connections.

use serde_json::json;

use super::cluster::Cluster;
use super::node::{Node, wait_until};
use super::roles::{API, TIMEOUT, activate, put, read, replication_put, start_primary, status, wait_for_role, wait_until_equal};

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
    let mut first = start_primary(folder.path());
    let (mut second, mut third) = (Cluster::start(folder.path(), "second", 1), Cluster::start(folder.path(), "third", 1));
    let (root, keys) = (first.root.clone(), first.keys.clone());
    let (at_b, at_c) = (activate(&first.nodes[0], &root, &second, "second"), activate(&first.nodes[0], &root, &third, "third"));
    [&second, &third].into_iter().for_each(|site| wait_for_members(&site.nodes[0], 2));
    wait_until_equal(&first.nodes[0], &second.nodes[0]);
    first.nodes[0].kill();
    third.nodes[0].kill();
    replication_put(&second.nodes[0], &at_b, "secondary/promote", &json!({}));
    wait_for_role(&second.nodes[0], "primary");
    second.nodes[0].kill();
    third.restart(0, &keys);
    wait_until("the third site serves", TIMEOUT, || third.nodes[0].health() == 200);
    replication_put(&third.nodes[0], &at_c, "secondary/promote", &json!({}));
    wait_for_role(&third.nodes[0], "primary");

    second.restart(0, &keys);
    let (b, c) = (&second.nodes[0], &third.nodes[0]);
    wait_until("the earlier promotion is fenced", TIMEOUT, || status(b)["fenced_by_generation"] == 3 && b.health() == 472);
    wait_until("it names its successor", TIMEOUT, || status(b)["successor_api_addr"].to_string().contains(&c.port.to_string()));
    put(c, &at_c, "after", "the tie");
}
