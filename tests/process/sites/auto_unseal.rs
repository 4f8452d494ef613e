//! Two clusters with auto-unseal: one uses the transit engine of a third cluster, the other a key file. They need no operator after a
//! restart.

use std::time::Duration;

use serde_json::{Value, json};

use crate::support::pair::start_pair_with;
use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::wait_until;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Returns a token that may use only the key `unseal`.
fn token_for_key(transit_cluster: &Cluster) -> String {
    let (node, root) = (transit_cluster.active(), transit_cluster.root.as_str());
    node.put_ok("sys/mounts/transit", root, &json!({"type": "transit"}));
    node.put_ok("transit/keys/unseal", root, &json!({}));
    let policy =
        "path \"transit/encrypt/unseal\" { capabilities = [\"update\"] }\npath \"transit/decrypt/unseal\" { capabilities = [\"update\"] }";
    node.put_ok("sys/policies/acl/unseal", root, &json!({ "policy": policy }));
    let response = node.put_ok("auth/token/create-orphan", root, &json!({"policies": ["unseal"], "period": "24h"}));
    response["auth"]["client_token"].as_str().unwrap().to_owned()
}

fn transit_seal(transit_cluster: &Cluster, token: &str) -> String {
    format!(
        "seal \"transit\" {{\n  address = \"http://127.0.0.1:{}\"\n  token = \"{token}\"\n  key_name = \"unseal\"\n  mount_path = \"transit/\"\n}}",
        transit_cluster.nodes[0].port
    )
}

fn serves(node: &Node) -> bool {
    matches!(node.health(), 200 | 429)
}

#[test]
fn a_cluster_that_restarts_without_its_key_service_unseals_when_the_service_returns() {
    let folder = tempfile::tempdir().unwrap();
    let mut transit_cluster = Cluster::start(folder.path(), "keeper", 1);
    let seal = transit_seal(&transit_cluster, &token_for_key(&transit_cluster));
    let mut cluster = Cluster::start_with(folder.path(), "waiting", 3, |node| {
        node.configure("storage \"raft\" {", &format!("{seal}\nstorage \"raft\" {{"));
    });
    cluster.active().put_ok("sys/policies/acl/before", &cluster.root, &json!({"policy": "# Written before the outage."}));

    cluster.nodes.iter_mut().for_each(Node::kill);
    transit_cluster.nodes[0].kill();
    cluster.nodes.iter_mut().for_each(Node::start);
    for node in &cluster.nodes {
        let delays = || -> Vec<String> {
            let log = std::fs::read_to_string(node.log_path()).unwrap();
            log.split("again_in_seconds=").skip(1).map(|rest| rest.chars().take_while(char::is_ascii_digit).collect()).collect()
        };
        wait_until("the node retries with back-off", TIMEOUT, || delays().windows(3).any(|delays| delays == ["1", "2", "4"]));
        let warnings = node.get("sys/seal-status", "").unwrap().1["warnings"].to_string();
        assert!(
            warnings.contains("auto-unseal does not work") && warnings.contains(&transit_cluster.nodes[0].port.to_string()),
            "{warnings}"
        );
        assert_eq!((node.health(), node.metric("coffer_auto_unseal_failing")), (503, Some(1.0)));
    }

    let keys = transit_cluster.keys.clone();
    transit_cluster.restart(0, &keys);
    for node in &cluster.nodes {
        wait_until("the node unseals itself", 2 * TIMEOUT, || serves(node) && node.metric("coffer_auto_unseal_failing") == Some(0.0));
    }
    wait_until("the cluster has its data", TIMEOUT, || {
        cluster.active().get("sys/policies/acl/before", &cluster.root).is_some_and(|(status, _)| status == 200)
    });
}

/// The runbook "Change the unseal keys" with `-target=recovery`.
#[test]
fn recovery_keys_are_replaced_while_the_cluster_unseals_itself() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("unseal.key");
    std::fs::write(&file, [7; 32]).unwrap();
    let seal = format!("seal \"static\" {{\n  current_key_id = \"one\"\n  current_key = \"file://{}\"\n}}", file.display());
    let mut cluster = Cluster::start_with(folder.path(), "recovery", 3, |node| {
        node.configure("storage \"raft\" {", &format!("{seal}\nstorage \"raft\" {{"));
    });
    let (old, root) = (cluster.keys.clone(), cluster.root.clone());
    let rekey = |args: &[&str]| -> Value {
        let args = [&["operator", "rekey", "-target=recovery", "-format=json"], args].concat();
        let (code, output) = cluster.active().coffer(&args, &[("VAULT_TOKEN", &root)]);
        assert_eq!(code, 0, "{args:?}: {output}");
        serde_json::from_str(&output[output.find('{').expect("JSON")..]).unwrap()
    };
    rekey(&["-init", "-verify", "-key-shares=2", "-key-threshold=2"]);
    let done = old.iter().fold(Value::Null, |_, key| rekey(&[key]));
    let new: Vec<String> = done["keys_base64"].as_array().unwrap().iter().map(|key| key.as_str().unwrap().to_owned()).collect();
    assert_eq!((new.len(), &done["verification_required"]), (2, &json!(true)), "{done}");
    let verified = new.iter().fold(Value::Null, |_, key| rekey(&["-verify", key]));
    assert_eq!(verified["complete"], true, "{verified}");

    // A manually sealed node accepts only the new keys.
    let sealed = cluster.active_index();
    let node = &cluster.nodes[sealed];
    node.put_ok("sys/seal", &root, &json!({}));
    wait_until("the node is sealed", TIMEOUT, || node.health() == 503);
    let responses: Vec<_> = old.iter().map(|key| node.put("sys/unseal", "", &json!({ "key": key })).unwrap()).collect();
    assert!(responses.last().unwrap().0 == 400 && node.health() == 503, "{responses:?}");
    node.unseal(&new);
    // After a restart, it unseals itself.
    cluster.nodes[sealed].kill();
    cluster.restart(sealed, &[]);
}

mod heavy {
    use super::*;

    #[test]
    fn two_clusters_unseal_themselves_after_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let mut transit_cluster = Cluster::start(folder.path(), "keeper", 1);
        let token = token_for_key(&transit_cluster);
        let file = folder.path().join("unseal.key");
        std::fs::write(&file, [7; 32]).unwrap();
        let transit = transit_seal(&transit_cluster, &token);
        let key = format!("seal \"static\" {{\n  current_key_id = \"one\"\n  current_key = \"file://{}\"\n}}", file.display());
        let mut pair = start_pair_with(3, |node| {
            let seal = if node.name.starts_with("primary") { &transit } else { &key };
            node.configure("storage \"raft\" {", &format!("{seal}\nstorage \"raft\" {{"));
        });
        let root = pair.primary.root.clone();
        pair.primary.active().put_ok("secret/data/before", &root, &json!({"data": {"v": 1}}));

        // All six nodes restart at once.
        let mut nodes: Vec<&mut Node> = pair.primary.nodes.iter_mut().chain(&mut pair.secondary.nodes).collect();
        nodes.iter_mut().for_each(|node| node.kill());
        nodes.iter_mut().for_each(|node| node.start());
        wait_until("all six nodes serve", TIMEOUT, || nodes.iter().all(|node| serves(node)));
        let tester = pair.tester.clone();
        wait_until("the secondary has the last write", TIMEOUT, || {
            pair.secondary.active().get("secret/data/before", &tester).is_some_and(|(status, _)| status == 200)
        });
        let seal = pair.secondary.nodes[0].get("sys/seal-status", "").unwrap().1;
        assert_eq!((&seal["type"], &seal["recovery_seal"], &seal["migration"]), (&json!("static"), &json!(true), &json!(false)));

        // Without the transit cluster, unsealed nodes serve, and a sealed node reports the reason and retries.
        transit_cluster.nodes[0].kill();
        let standby = (pair.primary.active_index() + 1) % 3;
        pair.primary.nodes[standby].kill();
        pair.primary.nodes[standby].start();
        let sealed = &pair.primary.nodes[standby];
        wait_until("the node reports why it is sealed", TIMEOUT, || {
            let warnings = sealed.get("sys/seal-status", "").unwrap().1["warnings"].to_string();
            warnings.contains("auto-unseal does not work") && sealed.metric("coffer_auto_unseal_failing") == Some(1.0)
        });
        pair.primary.active().put_ok("secret/data/meanwhile", &root, &json!({"data": {"v": 2}}));
        let keys = transit_cluster.keys.clone();
        transit_cluster.restart(0, &keys);
        wait_until("the node unseals itself", TIMEOUT, || serves(&pair.primary.nodes[standby]));
        let log = std::fs::read_to_string(pair.primary.nodes[standby].log_path()).unwrap();
        assert!(log.contains("auto-unseal does not work") && !log.contains(&token));
    }
}
