//! The series that public Grafana dashboards for Vault and OpenBao query: their names, labels and values.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::wait_until;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Lines of the active node after the workload. `*` stands for any value above zero.
const EXPECTED: &str = r#"
vault_core_active{cluster="shown"} 1
vault_core_unsealed{cluster="shown"} 1
vault_core_in_flight_requests{cluster="shown"} *
vault_core_replication_dr_primary{cluster="shown"} 0
vault_core_replication_performance_secondary{cluster="shown"} 0
vault_core_leadership_lost_count 0
vault_core_step_down_count 0
vault_core_handle_request_count *
vault_core_handle_login_request_count 1
vault_core_mount_table_num_entries{cluster="shown",local="false",type="auth"} 2
vault_core_mount_table_size{cluster="shown",local="false",type="auth"} *
vault_core_mount_table_size{cluster="shown",local="true",type="logical"} *
vault_raft_storage_stats_applied_index{cluster="shown",peer_id="NODE"} *
vault_audit_log_request_failure 0
vault_audit_log_response_failure 0
vault_route_create_kv__count 2
vault_secret_kv_count{cluster="shown",namespace="root",mount_point="kv/"} 2
vault_secret_kv_count{cluster="shown",namespace="team",mount_point="kv/"} 1
vault_identity_num_entities 1
vault_identity_entity_count{cluster="shown",namespace="root"} 0
vault_identity_entity_count{cluster="shown",namespace="team"} 1
vault_identity_entity_alias_count{cluster="shown",namespace="team",auth_method="userpass",mount_point="auth/people/"} 1
vault_token_count{cluster="shown",namespace="root"} 1
vault_token_count{cluster="shown",namespace="team"} 1
vault_token_count_by_policy{cluster="shown",namespace="team",policy="app"} 1
vault_token_count_by_auth{cluster="shown",namespace="team",auth_method="userpass"} 1
vault_token_count_by_ttl{cluster="shown",namespace="team",creation_ttl="1h"} 1
vault_token_creation{cluster="shown",namespace="team",auth_method="userpass",mount_point="auth/people/",creation_ttl="1h",token_type="service"} 1
vault_token_create_count *
vault_token_store_count *
vault_token_lookup_count *
vault_policy_set_policy_count 1
vault_policy_get_policy_count *
vault_expire_num_leases 1
vault_expire_revoke_count *
vault_runtime_num_goroutines *
vault_runtime_alloc_bytes *
vault_runtime_sys_bytes *
process_max_fds *
"#;

fn scrape(node: &Node) -> String {
    node.text("sys/metrics?format=prometheus", &[])
}

/// Returns the expected lines that `node` doesn't export.
fn missing(node: &Node) -> Vec<String> {
    let text = scrape(node);
    let is_exported = |line: &String| match line.strip_suffix('*') {
        Some(series) => text.lines().any(|line| line.strip_prefix(series).and_then(|value| value.parse().ok()) > Some(0.0)),
        None => text.lines().any(|exported| exported == line),
    };
    EXPECTED.trim().lines().map(|line| line.replace("NODE", &node.name)).filter(|line| !is_exported(line)).collect()
}

fn start(folder: &std::path::Path, size: usize) -> Cluster {
    Cluster::start_with(folder, "shown", size, |node| node.configure("log_level", "telemetry { usage_gauge_period = \"1s\" }\nlog_level"))
}

#[test]
fn series_have_the_names_and_labels_of_vault() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = start(folder.path(), 1);
    let node = cluster.active();
    let put = |path: &str, body: Value| node.put_ok(path, &cluster.root, &body);
    put("sys/namespaces/team", json!({}));
    put("sys/mounts/kv", json!({"type": "kv"}));
    put("team/sys/mounts/kv", json!({"type": "kv", "local": true}));
    for path in ["kv/a", "kv/b", "team/kv/a"] {
        put(path, json!({"a": "b"}));
    }
    put("team/sys/policies/acl/app", json!({"policy": "path \"kv/*\" { capabilities = [\"read\"] }"}));
    put("team/sys/auth/people", json!({"type": "userpass"}));
    put("team/auth/people/users/ann", json!({"password": "changeme", "token_policies": "app", "token_ttl": "1h"}));
    let login = node.put_ok("team/auth/people/login/ann", "", &json!({"password": "changeme"}));
    assert_eq!(node.get("team/kv/a", login["auth"]["client_token"].as_str().unwrap()).unwrap().0, 200);
    let revoked = put("auth/token/create", json!({}));
    put("auth/token/revoke", json!({"token": revoked["auth"]["client_token"]}));

    let began = Instant::now();
    while !missing(node).is_empty() && began.elapsed() < TIMEOUT {
        std::thread::sleep(Duration::from_millis(200));
    }
    assert_eq!(missing(node), [""; 0]);
}

/// Panels show the `avg` of all nodes, which one stale or NaN series would spoil.
#[test]
fn a_former_active_node_exports_no_counts() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = start(folder.path(), 3);
    let former = cluster.active();
    wait_until("the active node has counted", TIMEOUT, || former.metric("vault_token_count") == Some(1.0));
    former.put_ok("sys/step-down", &cluster.root, &json!({}));
    let counts = ["vault_token_count", "vault_expire_num_leases", "vault_autopilot_healthy"];
    wait_until("the counts are gone", TIMEOUT, || counts.iter().all(|name| former.metric(name).is_none()));
    assert!(!scrape(former).contains("NaN"));
    assert!(cluster.nodes.iter().filter_map(|node| node.metric("vault_core_step_down_count")).sum::<f64>() >= 1.0);
}
