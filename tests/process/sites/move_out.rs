//! `operator copy` between two clusters of Coffer.

mod undelete;

use serde_json::json;

use crate::support::move_out::{Api, copy, run, start, subjects};
use crate::support::roles::TIMEOUT;
use coffer_testkit::cluster::Set;

#[test]
fn namespaces_are_copied_to_a_server_that_has_them() {
    let folder = tempfile::tempdir().unwrap();
    let (from, to) = (start(folder.path(), "from"), start(folder.path(), "to"));
    let (node, target) = (&from.nodes[0], Api::of(&to));
    Api::of(&from).fill(
        r#"sys/namespaces/a {"custom_metadata":{"team":"a"}}
        a/sys/namespaces/b
        a/b/sys/mounts/kv {"type":"kv-v2"}
        a/b/kv/data/app {"data":{"password":"s3cr3t"}}
        a/sys/policies/acl/p {"policy":"path \"x\" { capabilities = [\"read\"] }"}"#,
    );
    let source = Api::of(&from);
    let entity = source.put("a/identity/entity", json!({ "name": "ann" }))["data"]["id"].take();
    source.put("a/identity/group", json!({ "name": "team", "member_entity_ids": [entity] }));
    let undecided = copy(node, &from.root, target, &["-dry-run"], 2)["undecided"].take();
    assert_eq!(undecided, 4, "the signing keys of both namespaces, and the ids of entities and groups");
    assert_eq!(target.status("sys/namespaces/a"), 404);
    copy(node, &from.root, target, &["-accept=a/"], 0);
    assert_eq!(target.get("a/b/kv/data/app")["data"]["password"], "s3cr3t");
    assert_eq!(target.get("a/identity/group/name/team")["member_entity_ids"], json!([target.get("a/identity/entity/name/ann")["id"]]));
    assert_eq!(target.get("sys/namespaces/a")["custom_metadata"]["team"], "a");
    assert_eq!((target.status("a/sys/policies/acl/p"), target.status("sys/policies/acl/p")), (200, 404));
    copy(node, &from.root, target, &["-verify"], 0);
}

#[test]
fn a_replaced_primary_revokes_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let [first, second] = Set::new(folder.path()).secondary("second").start();
    let to = start(folder.path(), "to");
    second.active().put_ok("sys/replication/performance/secondary/promote", &second.token, &json!({"force": true}));
    coffer_testkit::wait_until("the former primary is fenced", TIMEOUT, || {
        let status = first.nodes[0].must("GET", "sys/replication/performance/status", &first.root, &json!({}));
        status.is_ok_and(|status| status["data"]["fenced_by_generation"].is_number())
    });
    let (code, output) = run(&first.nodes[0], &first.root, Api::of(&to), &["-revoke", "-accept=all"]);
    assert!(code == 1 && output.contains("that this replaced primary lacks"), "{output}");
}

#[test]
fn a_site_without_the_moved_tokens_revokes_nothing_unasked() {
    let folder = tempfile::tempdir().unwrap();
    let [first, edge] = Set::new(folder.path()).filtered("edge", "payroll/").start();
    let to = start(folder.path(), "to");
    let target = Api::of(&to);
    let token = target.put("auth/token/create", json!({}))["auth"]["client_token"].take();

    let (code, output) = run(edge.active(), &edge.token, target, &["-revoke", "-accept=all"]);
    assert!(code == 1 && output.contains("that this secondary lacks"), "{output}");
    let report = copy(first.active(), &first.root, target, &["-revoke", "-accept=auth/"], 2);
    assert!(subjects(&report, "credentials").contains(&"sys/replication/"), "{report:#}");
    assert_eq!(target.with(&token).status("auth/token/lookup-self"), 200);

    copy(first.active(), &first.root, target, &["-revoke", "-accept=all"], 0);
    assert_eq!(target.with(&token).status("auth/token/lookup-self"), 403);
}

#[test]
fn nothing_is_written_after_a_denied_read_or_to_the_cluster_itself() {
    let folder = tempfile::tempdir().unwrap();
    let (from, to) = (start(folder.path(), "from"), start(folder.path(), "to"));
    let (node, source, target) = (&from.nodes[0], Api::of(&from), Api::of(&to));
    let (code, output) = run(node, &from.root, source, &[]);
    assert!(code == 1 && output.contains("the target is the cluster itself"), "{output}");
    let (code, output) = node.coffer(&["operator", "copy", "-target=http://user:s3cr3t@127.0.0.1:0"], &[]);
    assert!(code == 1 && output.contains("must not contain credentials") && !output.contains("s3cr3t"), "{output}");

    source.fill("sys/mounts/kv {\"type\":\"kv\"}\n kv/open {\"a\":\"b\"}\n kv/closed {\"a\":\"b\"}");
    let policy = "path \"*\" { capabilities = [\"read\", \"list\", \"sudo\"] }\npath \"kv/closed\" { capabilities = [\"deny\"] }";
    source.put("sys/policies/acl/reader", json!({ "policy": policy }));
    let reader =
        source.put("auth/token/create", json!({ "policies": ["reader"], "no_default_policy": true }))["auth"]["client_token"].take();
    let report = copy(node, reader.as_str().unwrap(), target, &["-accept=all"], 1);
    assert_eq!((subjects(&report, "errors"), target.status("kv/open")), (vec!["kv/closed"], 404));
    copy(node, reader.as_str().unwrap(), target, &["-accept=all", "-skip=kv/closed"], 0);
    assert_eq!((target.status("kv/open"), target.status("kv/closed")), (200, 404));
}
