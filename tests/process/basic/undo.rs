//! An accident and its undo, on several sites.

use std::io::{BufRead, BufReader};

use serde_json::{Value, json};

use crate::support::manual::run_commands;
use crate::support::roles::TIMEOUT;
use crate::support::sync_replication::check;
use crate::support::undo::{CONFIG, mark, policy, read_at};
use coffer_testkit::cluster::Cluster;
use coffer_testkit::cluster::performance::{API, activate, start_primary};
use coffer_testkit::wait_until;

#[test]
fn history_follows_a_paths_filter() {
    let folder = tempfile::tempdir().unwrap();
    let primary = start_primary(folder.path());
    let (node, root) = (primary.active(), &primary.root);
    node.put_ok(CONFIG, root, &json!({"retention": "72h"}));
    for mount in ["open", "hidden"] {
        node.put_ok(&format!("sys/mounts/{mount}"), root, &json!({"type": "kv"}));
        node.put_ok(&format!("{mount}/name-in-{mount}"), root, &json!({"v": "former"}));
    }
    node.put_ok(&format!("{API}/primary/paths-filter/edge"), root, &json!({"mode": "deny", "paths": "hidden/,moved/"}));
    let edge = Cluster::start(folder.path(), "edge", 1);
    let token = activate(node, root, &edge, "edge");
    let from = mark();
    for path in ["hidden/name-in-hidden", "sys/mounts/hidden", "open/name-in-open"] {
        node.must("DELETE", path, root, &json!({})).unwrap();
    }
    let status = |path| edge.active().get(path, &token).map(|(status, _)| status);
    wait_until("the deletions are replicated", TIMEOUT, || status("open/name-in-open") == Some(404));
    check(read_at(edge.active(), &token, &from, "open/name-in-open"), 200, "former");
    let is_on_disk = |name| std::process::Command::new("grep").args(["-rq", name]).arg(edge.nodes[0].folder()).status().unwrap().success();
    assert!(is_on_disk("name-in-open") && !is_on_disk("name-in-hidden"));
    check(edge.active().put("sys/history/undo", &token, &json!({ "from": from })), 400, "paths filter");

    check(edge.active().put("sys/policies/who-can", &token, &json!({ "path": "open/a" })), 200, "the paths filter of this site");

    let commands = format!(
        "coffer undo -from={from} -mount-paths=hiden=visible     # → -mount-paths names hiden
         coffer undo -from={from} -include-credentials=open/typo # → -include-credentials names open/typo
         coffer undo -from={from} -mount-paths=hidden=visible    # → add that path to the filter first
         coffer undo -from={from} -output-curl-string            # → curl -X PUT
         coffer history purge -output-policy open                # → sys/history/purge
         coffer read open/name-in-open                           # → No value found
         coffer undo -from={from} -mount-paths=hidden/=moved -include-credentials=open/name-in-open
         coffer undo -from={from} -mount-paths=hidden/=moved
         coffer read moved/name-in-hidden                        # → former"
    );
    run_commands(folder.path(), &primary, &commands);
    wait_until("the undo is replicated", TIMEOUT, || status("open/name-in-open") == Some(200));
    assert_eq!(status("moved/name-in-hidden"), Some(404));
}

#[test]
fn a_restore_begins_a_new_history_and_a_loaded_snapshot_serves_policies() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "first", 3);
    cluster.active().put_ok(CONFIG, &cluster.root, &json!({"retention": "72h"}));
    cluster.active().put_ok("sys/policies/acl/ci", &cluster.root, &policy("former"));
    let time = mark();
    let commands = r#"
        coffer operator raft snapshot save backup.snap
        coffer policy delete ci
        ID=$(coffer operator raft snapshot load -field=snapshot_id backup.snap)
        coffer recover -dry-run -snapshot-id="$ID" sys/policies/acl/ci  # → Would be recovered
        coffer policy read ci                                           # → No policy
        coffer recover -snapshot-id="$ID" sys/policies/acl/ci
        coffer policy read ci                                           # → former
        coffer policy delete ci"#;
    run_commands(folder.path(), &cluster, commands);
    check(read_at(cluster.standby(), &cluster.root, &time, "sys/policies/acl/ci"), 200, "former");
    run_commands(folder.path(), &cluster, "coffer operator raft snapshot restore backup.snap");
    let history = || cluster.active().get("sys/history", &cluster.root).filter(|(status, _)| *status == 200);
    wait_until("a new history has begun", TIMEOUT, || history().is_some_and(|(_, body)| body["data"]["changes"] == json!([])));
    check(read_at(cluster.active(), &cluster.root, &time, "sys/policies/acl/ci"), 400, "outside the history");
}

#[test]
fn a_deletion_names_the_end_of_its_retention() {
    let folder = tempfile::tempdir().unwrap();
    let primary = start_primary(folder.path());
    primary.active().put_ok(CONFIG, &primary.root, &json!({"retention": "72h"}));
    let mut secondary = Cluster::start(folder.path(), "second", 1);
    secondary.root = activate(primary.active(), &primary.root, &secondary, "second");
    let commands = "
        coffer namespace create team
        coffer secrets enable -namespace=team kv-v2
        coffer kv put -namespace=team kv-v2/a v=1
        coffer kv metadata delete -namespace=team kv-v2/a  # → remains in the history until 2
        coffer secrets disable -namespace=team kv-v2       # → remains in the history until 2
        coffer namespace delete team                       # → remains in the history until 2";
    run_commands(folder.path(), &secondary, commands);
}

#[test]
fn an_undo_names_what_is_left_and_its_writes_are_readable_in_the_audit_log() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "first", 1);
    cluster.active().put_ok(CONFIG, &cluster.root, &json!({"retention": "72h"}));
    cluster.active().put_ok("sys/policies/acl/ci", &cluster.root, &policy("former"));
    let from = mark();
    let commands = format!(
        r#"coffer policy delete ci
           coffer audit enable file file_path="$PWD/audit.log"
           coffer undo -from={from} -dry-run                            # → for the reasons above: sys/audit/file.
           (coffer undo -from={from} || echo "exit code $?")            # → exit code 2
           cat audit.log                                                # → "path":"sys/policies/acl/ci"
           coffer policy delete ci
           VAULT_TOKEN=$(coffer token create -use-limit=9 -field=token) coffer undo -from={from} -path=sys/policies
           coffer policy read ci                                        # → former"#
    );
    run_commands(folder.path(), &cluster, &commands);
}

/// A caching proxy would otherwise keep serving the damaged value.
#[test]
fn an_undo_sends_the_events_of_its_secrets() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "first", 1);
    let (node, root) = (cluster.active(), &cluster.root);
    node.put_ok(CONFIG, root, &json!({"retention": "72h"}));
    node.put_ok("sys/mounts/kv", root, &json!({"type": "kv-v2"}));
    node.put_ok("kv/data/old", root, &json!({"data": {"v": "good"}}));
    let from = mark();
    for path in ["kv/data/old", "kv/data/new"] {
        node.put_ok(path, root, &json!({"data": {"v": "damaged"}}));
    }
    let request = ureq::get(format!("http://127.0.0.1:{}/v1/sys/events/subscribe/kv*", node.port)).header("X-Vault-Token", root);
    let response = request.config().timeout_global(Some(TIMEOUT)).build().call().unwrap();
    let mut lines = BufReader::new(response.into_body().into_reader()).lines();
    run_commands(folder.path(), &cluster, &format!("coffer undo -from={from} -path=kv/new -dry-run\ncoffer undo -from={from}"));
    for expected in [["kv-v2/data-write", "kv/data/old"], ["kv-v2/data-delete", "kv/data/new"]] {
        let event: Value = serde_json::from_str(&lines.next().unwrap().unwrap()).unwrap();
        assert_eq!([&event["data"]["event_type"], &event["data"]["event"]["metadata"]["data_path"]], expected);
    }
}

#[test]
fn the_commands_name_a_missing_mount_and_a_missing_approval() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "first", 1);
    let (node, root) = (cluster.active(), &cluster.root);
    node.put_ok(CONFIG, root, &json!({"retention": "72h"}));
    let rules = r#"path "sys/history/*" {
        capabilities = ["update"]
        control_group = { factor "f" { identity { group_names = ["g"] approvals = 1 } } }
    }"#;
    node.put_ok("sys/policies/acl/controlled", root, &json!({ "policy": rules }));
    let from = mark();
    let commands = format!(
        "coffer kv get -at={from} gone/a                        # → disabled or moved
         coffer auth enable userpass
         coffer write auth/userpass/users/u password=p policies=controlled
         TOKEN=$(coffer write -field=token auth/userpass/login/u password=p)
         VAULT_TOKEN=$TOKEN coffer undo -from={from}            # → the request has not run"
    );
    run_commands(folder.path(), &cluster, &commands);
}
