//! Drills of a primary and of a secondary.

use serde_json::{Value, json};

use crate::support::operations::{protect, start_sites, wait_for_findings};
use crate::support::sync_replication::check;

const DRILL: &str = "sys/replication/drill";

#[test]
fn a_drill_is_a_real_failover_and_is_refused_if_it_could_lose_writes() {
    let folder = tempfile::tempdir().unwrap();
    let sites = start_sites(folder.path(), [1, 1, 1], |_| {});
    let (node, token) = (sites[1].active(), &sites[1].token);
    check(node.put(DRILL, token, &json!({"site": "eu"})), 400, "automatic failover is off");
    check(node.put(DRILL, token, &json!({"site": "sa"})), 400, "has no site");
    check(node.put(DRILL, token, &json!({"site": "ap", "duration": "1h"})), 400, "between 1s and 15m");
    protect(&sites, "3s");
    wait_for_findings(node, token, &[]);

    let output = node.command(&["site", "drill", "-for=25s", "-format=json", "eu"]).env("VAULT_TOKEN", token).output().unwrap();
    assert!(output.status.success(), "{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    let result: Value = serde_json::from_slice(&output.stdout).unwrap();
    eprintln!("{result}");
    assert!(result["former_primary"] == "eu" && result["primary"] != "eu", "{result}");
    assert!(result["writes"]["lost"] == 0 && result["writes"]["acknowledged"].as_u64() > Some(0), "{result}");
    assert!(!result["findings"].to_string().contains("unfenced_primary"), "{result}");
    assert!(node.get("sys/mounts", token).unwrap().1["data"].get("coffer-drill/").is_none());
    let report = wait_for_findings(node, token, &[]);
    let message = report["findings"][0]["message"].as_str().unwrap();
    assert!(message.contains("took over from eu") && message.contains("No acknowledged write was lost"), "{message}");

    // Without the command, and at a secondary.
    node.put_ok(DRILL, token, &json!({"site": "eu", "duration": "12s"}));
    check(node.put(DRILL, token, &json!({"site": "ap"})), 400, "no drill of");
    let (code, _) = node.coffer(&["health"], &[("VAULT_TOKEN", token)]);
    assert!(matches!(code, 3 | 4), "{code}");
    wait_for_findings(node, token, &[]);
}
