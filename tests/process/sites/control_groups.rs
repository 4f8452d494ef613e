//! Control groups with several nodes and sites.

use serde_json::json;

use crate::support::TIMEOUT;
use crate::support::control_groups::{approve, control, defer, log_in, set_up};
use crate::support::dr::promote;
use crate::support::move_out::Api;
use crate::support::pair::start_pair_with;
use crate::support::plugins::check_error;
use crate::support::sync_replication::put_eventually;
use coffer_testkit::cluster::{Cluster, dr};
use coffer_testkit::wait_until;

const UNWRAP: &str = "PUT sys/wrapping/unwrap";
const AUTHORIZE: &str = "PUT sys/control-group/authorize";

#[test]
fn a_request_runs_only_while_its_approvals_are_valid() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "approvals", 1);
    let (root, log) = (Api::of(&cluster), folder.path().join("audit.log"));
    root.put("sys/audit/file", json!({ "type": "file", "options": { "file_path": log } }));
    let (ids, tokens) = (set_up(root, ""), log_in(root, "", "client_token"));
    let [a, b, c, d] = tokens.each_ref().map(|token| root.with(token));
    let (accessor, token) = defer(a, "PUT", "kv/data/x");
    check_error(a, UNWRAP, token.clone(), 400, "needs further authorization");
    check_error(root, "PUT sys/wrapping/rewrap", token.clone(), 400, "cannot be rewrapped");
    for (api, status, text) in [(a, 403, "token owner"), (d, 403, "not an approver"), (root, 400, "no entity")] {
        check_error(api, AUTHORIZE, accessor.clone(), status, text);
    }
    assert_eq!(
        [a, b, d].map(|api| api.put("sys/control-group/request", accessor.clone()).to_string().contains("s3cr3t")),
        [true, true, false]
    );
    assert_eq!([a, b, d].map(|api| api.status("sys/control-group/requests?list=true")), [200, 200, 404]);
    assert!(approve(b, &accessor) && approve(b, &accessor));
    control(root, "", "kv/data/*", 2);
    check_error(a, UNWRAP, token.clone(), 400, "needs further authorization");
    approve(c, &accessor);
    root.put("identity/group/name/g", json!({ "member_entity_ids": ids[..1] }));
    check_error(a, UNWRAP, token.clone(), 400, "needs further authorization");
    root.put("identity/group/name/g", json!({ "member_entity_ids": ids[..2] }));
    assert_eq!(root.get("kv/data/x")["data"]["v"], "first");
    assert_eq!(a.put("sys/wrapping/unwrap", token.clone())["data"]["version"], 2);
    check_error(a, UNWRAP, token, 400, "not valid");
    let records = std::fs::read_to_string(log).unwrap();
    assert!(records.matches("unwrapped_by").count() == 2 && !records.contains("s3cr3t"));

    control(root, "", "kv/data/*", 1);
    let approved = |method, path| {
        let (accessor, token) = defer(a, method, path);
        assert!(approve(b, &accessor));
        (accessor, token)
    };
    let (_, token) = approved("PUT", "kv/data/new");
    root.put("kv/data/new", json!({ "data": {} }));
    check_error(a, UNWRAP, token, 400, "approved as create");
    let (accessor, token) = approved("GET", "kv/data/x");
    c.put("sys/control-group/deny", json!({ "accessor": accessor["accessor"], "reason": "no ticket" }));
    check_error(a, UNWRAP, token, 400, "no ticket");
    assert_eq!(root.with(&approved("GET", "kv/data/x").1["token"]).status("cubbyhole/response"), 404);
    let (_, token) = approved("GET", "kv/data/x");
    root.put("identity/entity/merge", json!({ "from_entity_ids": [ids[1]], "to_entity_id": ids[0], "conflicting_alias_ids_to_keep": [root.get(&format!("identity/entity/id/{}", ids[0].as_str().unwrap()))["aliases"][0]["id"]] }));
    check_error(a, UNWRAP, token.clone(), 400, "needs further authorization");
    a.put("auth/token/revoke-self", json!({}));
    check_error(root, UNWRAP, token, 403, "");

    root.put("sys/config/control-group", json!({ "max_ttl": 1 }));
    let (accessor, _) = defer(c, "GET", "kv/data/x");
    wait_until("the request expires", TIMEOUT, || c.text("PUT", "sys/control-group/request", &accessor.to_string()).unwrap().0 == 400);
    root.call("DELETE", "sys/config/control-group", "");
    assert_eq!((0..101).map(|_| d.status("kv/data/x")).collect::<Vec<_>>()[99..], [200, 429]);
    control(root, "", "sys/mounts/*", 1);
    let (code, output) = cluster.nodes[0].coffer(&["secrets", "enable", "-header=X-Vault-Reason=7", "pki"], &[("VAULT_TOKEN", c.token)]);
    assert!(code == 2 && output.contains("wrapping_accessor") && !output.contains("Success"), "{output}");
}

#[test]
fn concurrent_unwraps_during_a_failover_write_once() {
    let folder = tempfile::tempdir().unwrap();
    let mut cluster =
        Cluster::start_with(folder.path(), "unwraps", 3, |node| node.configure("metrics_access = true", "metrics_access = false"));
    let (root_token, active) = (cluster.root.clone(), cluster.active_index());
    let root = Api { port: cluster.standby().port, token: &root_token };
    set_up(root, "");
    let tokens = log_in(root, "", "client_token");
    let [a, b, ..] = tokens.each_ref().map(|token| root.with(token));
    // A standby serves these itself if the active node responds with 200.
    control(root, "", "sys/*", 1);
    assert_eq!(["sys/storage/raft/snapshot", "sys/metrics", "sys/monitor"].map(|path| a.status(path)), [403; 3]);
    control(root, "", "kv/data/*", 1);
    defer(a, "GET", "kv/data/x");
    let (accessor, token) = defer(a, "PUT", "kv/data/x");
    approve(b, &accessor);
    let unwrap = || a.text("PUT", "sys/wrapping/unwrap", &token.to_string()).unwrap_or_default().0;
    std::thread::scope(|scope| {
        let unwraps: Vec<_> = (0..20).map(|_| scope.spawn(unwrap)).collect();
        cluster.nodes[active].kill();
        assert!(unwraps.into_iter().map(|thread| thread.join().unwrap()).filter(|status| *status == 200).count() <= 1);
    });
    wait_until("the token is spent", TIMEOUT, || unwrap() == 400);
    assert_eq!(root.get("kv/metadata/x")["current_version"], 2);
}

#[test]
fn a_secondary_collects_approvals_in_the_namespace_of_the_policy() {
    let mut pair = start_pair_with(1, |_| {});
    let (root, keys) = (pair.primary.root.clone(), pair.primary.keys.clone());
    let (primary, secondary) =
        (Api { port: pair.primary.nodes[0].port, token: &root }, Api { port: pair.secondary.nodes[0].port, token: &pair.tester });
    primary.fill("sys/namespaces/team");
    let ids = set_up(primary, "team/");
    primary.fill("team/sys/namespaces/child");
    primary.put("team/child/identity/group/name/g", json!({ "member_entity_ids": [ids[3]] }));
    wait_until("the groups are replicated", TIMEOUT, || secondary.status("team/child/identity/group/name/g") == 200);
    let tokens = log_in(secondary, "team/", "client_token");
    let [a, b, _, d] = tokens.each_ref().map(|token| secondary.with(token));
    let (accessor, token) = defer(a, "PUT", "team/kv/data/x");
    check_error(d, AUTHORIZE, accessor.clone(), 403, "not an approver");
    assert!(approve(b, &accessor));
    pair.primary.nodes[0].kill();
    check_error(a, UNWRAP, token.clone(), 503, "keeps its approvals");
    pair.primary.restart(0, &keys);
    put_eventually(&pair.secondary.nodes[0], &pair.tester, "secret/data/sync", &json!({"data": {}}));
    a.put("sys/wrapping/unwrap", token.clone());
    check_error(a, UNWRAP, token, 400, "not valid");
    assert_eq!(primary.get("team/kv/metadata/x")["current_version"], 2);
}

#[test]
fn a_promoted_dr_secondary_has_the_approvals_and_the_unwraps() {
    let folder = tempfile::tempdir().unwrap();
    let [mut first, second] = ["first", "second"].map(|name| Cluster::start(folder.path(), name, 1));
    let (root, node) = (Api::of(&first), &second.nodes[0]);
    dr::add_dr_secondary(first.active(), root.token, &second, "copy");
    set_up(root, "");
    let tokens = log_in(root, "", "client_token");
    let [a, b, ..] = tokens.each_ref().map(|token| root.with(token));
    let [spent, approved, pending] = [(); 3].map(|()| defer(a, "PUT", "kv/data/x"));
    assert!(approve(b, &spent.0) && approve(b, &approved.0));
    a.put("sys/wrapping/unwrap", spent.1.clone());
    dr::wait_until_equal(first.active(), node);
    first.nodes[0].kill();
    promote(node, &first.keys);
    let a = Api { port: node.port, ..a };
    check_error(a, UNWRAP, spent.1, 400, "not valid");
    check_error(a, UNWRAP, pending.1, 400, "further");
    assert_eq!(a.put("sys/wrapping/unwrap", approved.1)["data"]["version"], 3);
}
