//! State and metrics of nodes: membership, health and counters.

use std::collections::BTreeSet;
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use coffer_testkit::cluster::performance::{activation_token, add_tester, replication_put, wait_for_login, wait_for_role};
use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::wait_until;

const TIMEOUT: Duration = Duration::from_secs(60);

fn read(node: &Node, token: &str, path: &str) -> Value {
    let (code, response) = node.get(path, token).expect("a response");
    assert_eq!(code, 200, "{path}: {response}");
    response["data"].clone()
}

fn command(node: &Node, token: &str, args: &[&str]) -> String {
    let address = format!("http://127.0.0.1:{}", node.port);
    let mut coffer = Command::new(env!("CARGO_BIN_EXE_coffer"));
    let output = coffer.args(args).env("VAULT_ADDR", address).env("VAULT_TOKEN", token).output().unwrap();
    assert!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// A killed node is reported as unhealthy, and as healthy after its restart.
#[test]
fn a_node_without_contact_is_unhealthy() {
    const STATE: &str = "sys/storage/raft/autopilot/state";
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(folder.path(), "watched", 3);
    let root = cluster.root.clone();
    let leader = cluster.active_index();
    let (victim, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let of = |state: &Value, n: usize| state["servers"][format!("watched-{n}")].clone();
    let state = |cluster: &Cluster| read(&cluster.nodes[leader], &root, STATE);
    wait_until("all nodes are healthy", TIMEOUT, || state(&cluster)["healthy"] == true);
    let current = state(&cluster);
    assert_eq!((&current["failure_tolerance"], &of(&current, leader)["status"]), (&json!(1), &json!("leader")), "{current}");
    for n in 0..3 {
        let server = of(&current, n);
        assert!(server["last_contact"].is_string() && server["last_index"].as_u64() > Some(0), "{server}");
        assert!(server["last_term"].as_u64() > Some(0) && server["stable_since"].as_str().unwrap().starts_with("20"), "{server}");
    }
    // A standby reports its last contact to the active node, and the active node the last contact of each standby.
    let health = cluster.nodes[other].get("sys/health", "").unwrap().1;
    assert!(health["last_request_forwarding_heartbeat_ms"].as_u64().is_some(), "{health}");
    let members = read(&cluster.nodes[other], &root, "sys/ha-status");
    for node in members["nodes"].as_array().unwrap() {
        assert_eq!(node["last_echo"].is_string(), node["active_node"] == false, "{node}");
        assert!(node["upgrade_version"].as_str().unwrap().starts_with(env!("CARGO_PKG_VERSION")), "{node}");
    }
    let printed = command(&cluster.nodes[leader], &root, &["operator", "members"]);
    let heartbeat_lines = printed.lines().filter(|line| line.contains("watched-") && line.trim_end().ends_with('Z')).count();
    assert_eq!(heartbeat_lines, 2, "{printed}");

    let settings = json!({"last_contact_threshold": "1s", "max_trailing_logs": 500});
    cluster.nodes[leader].put_ok("sys/storage/raft/autopilot/configuration", &root, &settings);
    cluster.nodes[victim].kill();
    // On a busy machine, the other node may respond late.
    let is_reported = |current: &Value| of(current, victim)["healthy"] == false && of(current, other)["healthy"] == true;
    let mut current = state(&cluster);
    wait_until("only the killed node is unhealthy", TIMEOUT, || {
        current = state(&cluster);
        is_reported(&current)
    });
    assert_eq!(of(&current, victim)["node_status"], json!("failed"), "{current}");
    assert_eq!((&current["healthy"], &current["failure_tolerance"]), (&json!(false), &json!(0)), "{current}");
    let printed = command(&cluster.nodes[leader], &root, &["operator", "raft", "autopilot", "state"]);
    assert!(printed.contains("Node Status:       failed") && printed.contains("Last Contact:      0s"), "{printed}");
    // Read the metrics of the active node, which may have changed on a busy machine.
    let gauge = |cluster: &Cluster, name: &str| cluster.nodes[cluster.active_index()].metric(name);
    let are_counted =
        || gauge(&cluster, "vault_autopilot_healthy") == Some(0.0) && gauge(&cluster, "vault_autopilot_node_healthy") == Some(2.0);
    wait_until("the metrics report the unhealthy node", TIMEOUT, are_counted);
    // The restarted node is sealed: it replicates, but cannot become active.
    cluster.nodes[victim].start();
    let mut current = state(&cluster);
    wait_until("the node is reported as sealed", TIMEOUT, || {
        current = state(&cluster);
        of(&current, victim)["sealed"] == true && of(&current, victim)["node_status"] == "alive"
    });
    assert_eq!((&current["healthy"], &current["failure_tolerance"]), (&json!(false), &json!(0)), "{current}");
    cluster.nodes[victim].unseal(&cluster.keys);
    wait_until("all nodes are healthy again", TIMEOUT, || state(&cluster)["healthy"] == true);
    wait_until("the metrics report healthy nodes again", TIMEOUT, || gauge(&cluster, "vault_autopilot_healthy") == Some(1.0));
}

fn text(node: &Node) -> String {
    let address = format!("http://127.0.0.1:{}/v1/sys/metrics?format=prometheus", node.port);
    ureq::get(&address).call().unwrap().body_mut().read_to_string().unwrap()
}

/// Returns the names of all metrics in the text, without labels and suffixes of summaries.
fn names(text: &str) -> BTreeSet<String> {
    let kinds: Vec<(&str, &str)> = text.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' ')).collect();
    kinds.into_iter().map(|(name, _)| name.to_owned()).collect()
}

/// Checks that documented metrics exist on each kind of node, and that `docs/reference/metrics.md` lists all existing metrics.
#[test]
fn metrics_match_the_documentation() {
    const ANY: &str = "vault_core_active vault_core_unsealed vault_core_handle_request vault_audit_log_request vault_audit_log_response \
        vault_core_in_flight_requests vault_core_response_status_code vault_route_read_sys_ vault_token_count_by_policy \
        vault_identity_entity_count vault_token_count vault_expire_num_leases vault_expire_num_irrevocable_leases vault_raft_apply vault_raft_commitTime vault_raft_peers \
        vault_raft_leader_lastContact vault_raft_state_leader vault_raft_log_syncs vault_raft_fsm_applyBatch vault_raft_storage_entry_size \
        vault_raft_storage_stats_applied_index vault_raft_storage_stats_commit_index vault_raft_storage_stats_fsm_pending \
        vault_autopilot_healthy vault_autopilot_failure_tolerance vault_autopilot_node_healthy vault_replication_wal_last_wal \
        vault_replication_wal_last_performance_wal vault_replication_wal_last_dr_wal vault_replication_wal_gc vault_wal_gc_total \
        vault_replication_merkle_commit_index vault_core_replication_performance_primary vault_core_replication_performance_secondary \
        vault_core_replication_dr_primary vault_logshipper_buffer_length vault_logshipper_buffer_size vault_logshipper_buffer_max_size \
        process_resident_memory_bytes process_cpu_seconds_total process_open_fds process_threads process_start_time_seconds \
        coffer_runtime_tasks coffer_http_request_seconds coffer_certificate_seconds_left coffer_disk_free_bytes";
    const PRIMARY: &str = "vault_logshipper_streamWALs_guard_found vault_logshipper_streamWALs_missing_guard vault_replication_merkleDiff \
        coffer_replication_comparison_rounds_total vault_replication_rpc_server_echo vault_replication_rpc_server_forwarding_request \
        vault_replication_lag_seconds vault_replication_lag_records vault_raft_replication_appendEntries_rpc \
        vault_raft_replication_appendEntries_log vault_raft_replication_heartbeat vault_raft_storage_follower_applied_index_delta vault_raft_storage_follower_last_heartbeat_ms \
        coffer_replication_connected_secondaries";
    const STANDBY: &str = "vault_raft_rpc_appendEntries vault_raft_rpc_processHeartbeat vault_ha_rpc_client_forward vault_core_active \
        coffer_certificate_seconds_left coffer_disk_free_bytes";
    const SECONDARY: &str = "vault_replication_fsm_last_remote_wal vault_replication_rpc_client_forward vault_replication_state \
        vault_replication_lag_seconds vault_replication_lag_records";
    let folder = tempfile::tempdir().unwrap();
    let (first, second) = (Cluster::start(folder.path(), "first", 2), Cluster::start(folder.path(), "second", 1));
    let (a, b, root) = (first.active(), second.active(), first.root.as_str());
    let standby = first.standby();
    for (node, root) in [(a, root), (b, second.root.as_str())] {
        let audit = folder.path().join(format!("{}.audit", node.name));
        node.put_ok("sys/audit/file", root, &json!({"type": "file", "local": true, "options": {"file_path": audit}}));
    }
    add_tester(a, root);
    standby.put_ok("sys/mounts/shared", root, &json!({"type": "kv"}));
    a.put_ok("sys/replication/performance/primary/enable", root, &json!({}));
    wait_for_role(a, "primary");
    replication_put(b, &second.root, "secondary/enable", &json!({ "token": activation_token(a, root, "second") }));
    let tester = wait_for_login(b);
    let audit = folder.path().join("again.audit");
    b.put_ok("sys/audit/again", &tester, &json!({"type": "file", "local": true, "options": {"file_path": audit}}));
    for n in 0..5 {
        b.put_ok(&format!("shared/{n}"), &tester, &json!({"v": n}));
    }
    // Restart the stream, so that one stream also begins with records.
    b.put_ok("sys/replication/recover", &tester, &json!({}));

    for (node, expected) in [(a, [ANY, PRIMARY]), (b, [ANY, SECONDARY]), (standby, [STANDBY, ""])] {
        let missing = || -> Vec<&str> {
            let exported_names = names(&text(node));
            expected.iter().flat_map(|names| names.split_whitespace()).filter(|name| !exported_names.contains(*name)).collect()
        };
        let begun = Instant::now();
        while !missing().is_empty() && begun.elapsed() < TIMEOUT {
            std::thread::sleep(Duration::from_millis(100));
        }
        assert!(missing().is_empty(), "{} lacks {:?}", node.name, missing());
        let exported = text(node);
        let listed: BTreeSet<String> = coffer::telemetry::all_metrics().map(|metric| metric.exported_name()).collect();
        let unlisted: Vec<String> = names(&exported)
            .into_iter()
            // Listed as `vault.route.OPERATION.MOUNT`.
            .filter(|name| !listed.contains(name) && !name.starts_with("vault_route_"))
            .collect();
        assert!(unlisted.is_empty(), "telemetry::catalogue does not list {unlisted:?}");
        assert!(exported.contains("# HELP vault_core_active Whether this node is the active one."));
    }
    let value = |node: &Node, name: &str| node.metric(name).unwrap_or(f64::NAN);
    assert_eq!((value(a, "vault_core_active"), value(standby, "vault_core_active")), (1.0, 0.0));
    assert_eq!(
        (value(a, "vault_core_replication_performance_primary"), value(b, "vault_core_replication_performance_secondary")),
        (1.0, 1.0)
    );
    assert!(value(a, "process_resident_memory_bytes") > 1e6 && value(a, "vault_token_count") >= 1.0);
    wait_until("the secondary is linked", TIMEOUT, || value(a, "coffer_replication_connected_secondaries") == 1.0);
    let days_left = value(standby, "coffer_certificate_seconds_left") / 86_400.0;
    assert!((29.0..=30.0).contains(&days_left) && value(a, "coffer_disk_free_bytes") > 1e6, "{days_left}");
    // The same metrics in JSON, with dots in the names.
    let mut response = ureq::get(format!("http://127.0.0.1:{}/v1/sys/metrics", a.port)).call().unwrap();
    let response: Value = serde_json::from_str(&response.body_mut().read_to_string().unwrap()).unwrap();
    let of = |kind: &str, name: &str| {
        response[kind].as_array().unwrap().iter().find(|metric| metric["Name"] == name).cloned().unwrap_or_default()
    };
    assert_eq!(of("Gauges", "vault.core.active")["Value"], 1.0);
    assert!(of("Counters", "vault.raft.apply")["Count"].as_f64() > Some(5.0));
    let commits = of("Samples", "vault.raft.commitTime");
    assert!(commits["Count"].as_f64() > Some(5.0) && commits["Mean"].as_f64() > Some(0.0) && commits["Max"].is_number(), "{commits}");
}

#[test]
fn log_levels_change_on_a_running_server() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "loggers", 1);
    let (node, root) = (cluster.active(), cluster.root.as_str());
    // Removing a mount logs its path at the level `info`, at the latest before the next response. Its rows are deleted later, with another
    // message.
    let remove_mount = |path: &str| {
        node.put_ok(&format!("sys/mounts/{path}"), root, &json!({"type": "kv"}));
        assert_eq!(node.call("DELETE", &format!("sys/mounts/{path}"), root, None).unwrap().0, 204);
        read(node, root, "sys/mounts");
    };
    let has_logged = |path: &str| {
        let log = std::fs::read_to_string(node.log_path()).unwrap();
        log.lines().any(|line| line.contains("mount was removed") && line.contains(path))
    };
    node.put_ok("sys/loggers", root, &json!({"level": "error"}));
    remove_mount("quiet");
    assert!(read(node, root, "sys/loggers").as_object().unwrap().values().all(|level| level == "error"));
    assert_eq!(node.call("DELETE", "sys/loggers", root, None).unwrap().0, 204);
    remove_mount("loud");
    wait_until("the log has the second mount", TIMEOUT, || has_logged("loud/"));
    assert!(!has_logged("quiet/"));
}
