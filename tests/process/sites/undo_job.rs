//! An undo as a job: approved once, at a secondary, while the active node and the primary change.

use serde_json::json;

use crate::support::control_groups::{control, log_in, set_up};
use crate::support::manual::run_commands;
use crate::support::move_out::Api;
use crate::support::roles::TIMEOUT;
use crate::support::sync_replication::put_eventually;
use crate::support::undo::{CONFIG, mark};
use coffer_testkit::cluster::Cluster;
use coffer_testkit::cluster::performance::{activate, replication_put, start_primary, status, wait_until_equal};
use coffer_testkit::wait_until;

const SECRETS: usize = 600;

#[test]
fn one_approval_covers_all_pages_in_a_namespace_of_a_secondary() {
    let folder = tempfile::tempdir().unwrap();
    let primary = start_primary(folder.path());
    let (node, root) = (primary.active(), &primary.root);
    node.put_ok(CONFIG, root, &json!({"retention": "72h"}));
    node.put_ok("sys/namespaces/team", root, &json!({}));
    set_up(Api::of(&primary), "team/");
    control(Api::of(&primary), "team/", "sys/history/*", 1);
    let plain = r#"path "sys/control-group/authorize" { capabilities = ["update"] }
                   path "kv/*" { capabilities = ["create", "read", "update", "delete"] }"#;
    node.put_ok("team/sys/policies/acl/plain", root, &json!({ "policy": plain }));
    let write_all =
        |value: &str| (0..SECRETS).for_each(|n| drop(node.put_ok(&format!("team/kv/data/{n}"), root, &json!({"data": { "v": value }}))));
    write_all("good");
    let from = mark();
    write_all("damaged");
    let mut secondary = Cluster::start(folder.path(), "second", 2);
    secondary.root = activate(node, root, &secondary, "second");
    wait_until_equal(node, secondary.active());

    let [requester, approver, ..] = log_in(Api::of(&secondary), "team/", "client_token");
    let commands = format!(
        r#"export VAULT_ADDR=http://127.0.0.1:{standby} VAULT_NAMESPACE=team VAULT_TOKEN={requester}
           coffer undo -from={from} -path=kv -format=json >deferred || true
           field() {{ sed -n "s/.*\"$1\": \"\(.*\)\".*/\1/p" deferred; }}
           VAULT_TOKEN={approver} coffer write sys/control-group/authorize accessor="$(field accessor)"
           JOB=$(coffer unwrap -field=job_id "$(field token)")
           VAULT_TOKEN={approver} coffer undo -job=$JOB    # → has no undo
           coffer undo -job=$JOB -force                    # → cannot be combined
           coffer undo -job=$JOB                           # → Done: {SECRETS} restored.
           coffer kv get -field=v kv/599                   # → good"#,
        standby = secondary.standby().port
    );
    run_commands(folder.path(), &secondary, &commands);
}

#[test]
fn a_replaced_primary_undoes_only_its_local_changes() {
    let folder = tempfile::tempdir().unwrap();
    let mut first = start_primary(folder.path());
    first.active().put_ok(CONFIG, &first.root, &json!({"retention": "72h"}));
    let second = Cluster::start(folder.path(), "second", 1);
    let token = activate(first.active(), &first.root, &second, "second");
    let from = mark();
    first.nodes[0].kill();
    replication_put(second.active(), &token, "secondary/promote", &json!({"force": true}));
    put_eventually(second.active(), &token, "shared/old", &json!({"v": "damaged"}));
    let keys = first.keys.clone();
    first.restart(0, &keys);
    wait_until("the former primary is fenced", TIMEOUT, || !status(&first.nodes[0])["fenced_by_generation"].is_null());
    let undo = |scope: &str| first.nodes[0].coffer(&["undo", &format!("-from={from}"), scope], &[("VAULT_TOKEN", &first.root)]);
    let (code, output) = undo("-local=false");
    assert!(code == 2 && output.contains("Nothing was changed: sys/history/undo: another cluster has replaced this primary"), "{output}");
    let (code, output) = undo("-local");
    assert_eq!(code, 0, "{output}");
}

#[test]
fn a_job_continues_after_a_step_down_and_a_switchover() {
    let folder = tempfile::tempdir().unwrap();
    let primary = start_primary(folder.path());
    let (node, root) = (primary.active(), &primary.root);
    let mut secondary = Cluster::start(folder.path(), "second", 2);
    secondary.root = activate(node, root, &secondary, "second");
    put_eventually(node, root, CONFIG, &json!({"retention": "72h"}));
    // Large values make many pages.
    let good = "good".repeat(4000);
    let write_all = |value: &str| (0..SECRETS).for_each(|n| drop(node.put_ok(&format!("shared/{n}"), root, &json!({ "v": value }))));
    write_all(&good);
    let from = mark();
    write_all("damaged");
    wait_until_equal(node, secondary.active());

    let commands = format!(
        r#"JOB=$(coffer write -field=job_id sys/history/undo from={from} path=shared job=true)
           until [[ $(coffer read -field=done sys/jobs/$JOB) != 0 ]]; do :; done
           coffer operator step-down
           for _ in $(seq 100); do VAULT_ADDR=http://127.0.0.1:{port} VAULT_TOKEN={root} coffer replication switchover -to=second && break; sleep 0.1; done
           coffer read -field=mode sys/replication/performance/status  # → primary
           coffer undo -job=$JOB                           # → Done:
           coffer jobs                                     # → undo shared succeeded
           coffer undo -from={from} -path=shared -dry-run  # → all selected objects have their former state"#,
        port = node.port
    );
    run_commands(folder.path(), &secondary, &commands);
    let (_, last) = secondary.active().get("shared/599", &secondary.root).unwrap();
    assert_eq!(last["data"]["v"], good);
}
