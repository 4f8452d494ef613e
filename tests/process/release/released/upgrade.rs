//! Rolling upgrade from a released build: old and new nodes form a cluster, and old and new clusters replicate.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::support::TIMEOUT;
use crate::support::follow::{by_role, follow};
use crate::support::load::{Load, check_all};
use crate::support::move_out::Api;
use crate::support::pair::{Pair, start_pair_with};
use crate::support::sync_replication::{CONFIG, put_eventually};
use crate::support::upgrade::released;
use coffer_testkit::cluster::performance::{
    activation_token, enable_primary, enable_secondary, status, wait_for_role, wait_for_streaming, wait_until_equal,
};
use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::wait_until;
use nix::sys::signal::Signal;

/// Objects of a client, created at one time: token, lease, secrets, keys.
struct ClientObjects {
    name: String,
    /// Token of a login, with a lease.
    token: String,
    /// Token with a limited number of uses.
    limited: String,
    wrapped: String,
}

impl ClientObjects {
    fn create(node: &Node, operator: &str, name: &str) -> Self {
        let policy = format!("path \"{name}/*\" {{ capabilities = [\"read\"] }}");
        node.put_ok(&format!("sys/policies/acl/{name}"), operator, &json!({ "policy": policy }));
        node.put_ok(&format!("sys/mounts/{name}"), operator, &json!({"type": "kv", "options": {"version": "2"}}));
        for n in 1..4 {
            node.put_ok(&format!("{name}/data/app"), operator, &json!({"data": {"n": n, "text": "zürich ✓"}}));
        }
        node.put_ok(&format!("{name}/delete/app"), operator, &json!({"versions": [2]}));
        node.put_ok(&format!("auth/userpass/users/{name}"), operator, &json!({"password": name, "token_policies": name}));
        let token = |response: &Value| response["auth"]["client_token"].as_str().expect("a token").to_owned();
        let login = token(&node.put_ok(&format!("auth/userpass/login/{name}"), "", &json!({ "password": name })));
        node.put_ok("cubbyhole/own", &login, &json!({ "of": name }));
        let limited = json!({"policies": [name], "num_uses": 1000, "period": "24h"});
        let limited = token(&node.put_ok("auth/token/create", operator, &limited));
        let headers = [("X-Vault-Token", operator), ("X-Vault-Wrap-TTL", "1h")];
        let (code, response) = node.call_with("POST", "sys/wrapping/wrap", &headers, Some(&json!({ "of": name }))).expect("a response");
        let wrapped = response["wrap_info"]["token"].as_str().unwrap_or_else(|| panic!("{code} {response}")).to_owned();
        Self { name: name.to_owned(), token: login, limited, wrapped }
    }

    /// Checks the shared objects in another cluster.
    #[track_caller]
    fn check_shared(&self, node: &Node) {
        let name = &self.name;
        let login = node.put_ok(&format!("auth/userpass/login/{name}"), "", &json!({ "password": name }));
        let token = login["auth"]["client_token"].as_str().expect("a token");
        let secret = self.read(node, token, &format!("{name}/data/app"));
        assert_eq!((&secret["data"], &secret["metadata"]["version"]), (&json!({"n": 3, "text": "zürich ✓"}), &json!(3)));
        assert_eq!(node.get(&format!("{name}/data/app?version=2"), token).unwrap().0, 404, "version 2 of {name} is deleted");
    }

    /// Checks all objects.
    #[track_caller]
    fn check(&self, node: &Node, operator: &str) {
        self.check_shared(node);
        let name = &self.name;
        assert_eq!(self.read(node, &self.token, "cubbyhole/own")["of"], json!(name));
        assert_eq!(self.read(node, &self.limited, &format!("{name}/data/app"))["data"]["n"], 3);
        node.put_ok("auth/token/renew-self", &self.token, &json!({}));
        let (code, leases) = node.call("LIST", &format!("sys/leases/lookup/auth/userpass/login/{name}"), operator, None).unwrap();
        assert!(code == 200 && !leases["data"]["keys"].as_array().unwrap().is_empty(), "leases of {name}: {code} {leases}");
    }

    #[track_caller]
    fn read(&self, node: &Node, token: &str, path: &str) -> Value {
        let (code, response) = node.get(path, token).expect("a response");
        assert_eq!(code, 200, "{path} of {} at {}: {response}", self.name, node.name);
        response["data"].clone()
    }

    fn unwrap(&self, node: &Node) {
        let response = node.put_ok("sys/wrapping/unwrap", &self.wrapped, &json!({}));
        assert_eq!(response["data"]["of"], json!(self.name), "{response}");
    }
}

/// Steps down until the node with the index `target` is active. A node stays active if all others stepped down in the last ten seconds.
fn make_active(cluster: &Cluster, target: usize, operator: &str) {
    wait_until("the other node leads", TIMEOUT, || {
        let active = cluster.active_index();
        if active != target {
            cluster.nodes[active].put("sys/step-down", operator, &json!({}));
            let deadline = Instant::now() + Duration::from_secs(11);
            wait_until("the step-down is over", TIMEOUT, || cluster.active_index() != active || Instant::now() > deadline);
        }
        active == target
    });
}

/// Makes each node active once. Each creates objects, which all nodes must have.
fn make_each_node_active(cluster: &Cluster, operator: &str, stage: &str) -> Vec<ClientObjects> {
    let first = cluster.active_index();
    let objects = (1..=cluster.nodes.len())
        .map(|n| {
            let next = (first + n) % cluster.nodes.len();
            make_active(cluster, next, operator);
            let objects = ClientObjects::create(&cluster.nodes[next], operator, &format!("{stage}-{next}"));
            for node in &cluster.nodes {
                objects.check(node, operator);
            }
            objects
        })
        .collect();
    assert_eq!(cluster.active_index(), first);
    objects
}

/// An earlier version would grant the access without approval.
#[test]
fn new_features_are_refused_until_the_secondary_is_upgraded() {
    let released = released();
    let mut pair = start_pair_with(1, |node| node.program.clone_from(&released));
    let (keys, root, port) = (pair.primary.keys.clone(), pair.primary.root.clone(), pair.primary.nodes[0].port);
    let factor = r#"factor "f" { identity { group_names = ["g"] approvals = 1 } }"#;
    let policy = json!({ "policy": format!(r#"path "a" {{ capabilities = ["read"] control_group = {{ {factor} }} }}"#) }).to_string();
    for (cluster, expected) in [(&mut pair.primary, "upgrade it first"), (&mut pair.secondary, "warnings")] {
        cluster.nodes[0].terminate();
        cluster.nodes[0].program = env!("CARGO_BIN_EXE_coffer").into();
        cluster.restart(0, &keys);
        let primary = Api { port, token: &root };
        wait_until("the secondary is connected", TIMEOUT, || {
            primary.text("GET", "sys/replication/performance/status", "").unwrap().1.contains("\"connected\"")
        });
        wait_until(expected, TIMEOUT, || primary.text("PUT", "sys/policies/acl/controlled", &policy).unwrap().1.contains(expected));
        let is_refused = |path, body| primary.text("PUT", path, body).unwrap().1.contains("upgrade it first");
        primary.text("PUT", "sys/mounts/directory", r#"{"type":"ldap"}"#).unwrap();
        assert_eq!(is_refused("sys/mounts/directory/tune", r#"{"deletion_protection":true}"#), expected != "warnings");
        assert_eq!(is_refused("directory/config", r#"{"rotation_schedule":"CRON_TZ=Europe/Berlin 0 3 * * *"}"#), expected != "warnings");
        assert!(!is_refused("directory/config", r#"{"rotation_schedule":"0 3 * * *"}"#));
        let expected = if expected == "warnings" { "round trip" } else { "Upgrade, start or revoke it" };
        wait_until(expected, TIMEOUT, || {
            primary.text("PUT", "sys/replication/config", r#"{"portable":true}"#).unwrap().1.contains(expected)
        });
        let expected = if expected == "round trip" { "now remains" } else { expected };
        wait_until(expected, TIMEOUT, || primary.text("PUT", "sys/config/history", r#"{"retention":"1h"}"#).unwrap().1.contains(expected));
    }
}

#[test]
fn a_restarted_primary_has_the_features_of_a_stopped_secondary() {
    let mut pair = start_pair_with(1, |_| {});
    let keys = pair.primary.keys.clone();
    pair.primary.active().put_ok("sys/mounts/shared", &pair.primary.root, &json!({"type": "kv"}));
    let is_refused = |primary: &Cluster| {
        let (code, response) =
            primary.active().put("sys/mounts/shared/tune", &primary.root, &json!({"deletion_protection": true})).unwrap();
        assert!(code < 300 || response.to_string().contains("upgrade it first"), "{code}: {response}");
        code >= 300
    };
    pair.secondary.nodes[0].terminate();
    for (program, is_earlier) in [(released(), true), (env!("CARGO_BIN_EXE_coffer").into(), false)] {
        pair.secondary.nodes[0].program = program;
        pair.secondary.restart(0, &keys);
        wait_until("the secondary has reported its features", TIMEOUT, || is_refused(&pair.primary) == is_earlier);

        pair.secondary.nodes[0].terminate();
        pair.primary.nodes[0].terminate();
        pair.primary.restart(0, &keys);
        wait_for_role(pair.primary.active(), "primary");
        assert_eq!(is_refused(&pair.primary), is_earlier);
    }
}

#[test]
fn a_new_feature_is_refused_while_a_standby_of_a_secondary_lacks_it() {
    let mut pair = start_pair_with(3, |_| {});
    let keys = pair.primary.keys.clone();
    let standby = (pair.secondary.find_active().unwrap() + 1) % 3;
    pair.secondary.nodes[standby].terminate();
    pair.secondary.nodes[standby].program = released();
    pair.secondary.restart(standby, &keys);

    let protect =
        || pair.primary.active().put("sys/mounts/secret/tune", &pair.primary.root, &json!({"deletion_protection": true})).unwrap();
    let refusal = format!("at the secondary \"s1\", node {:?} runs an earlier version", pair.secondary.nodes[standby].name);
    wait_until("the standby is named", TIMEOUT, || protect().1["errors"][0].as_str().is_some_and(|error| error.contains(&refusal)));

    let active = pair.secondary.find_active().unwrap();
    let third = &pair.secondary.nodes[(0..3).find(|node| ![active, standby].contains(node)).unwrap()];
    third.signal(Signal::SIGSTOP);
    assert_eq!(protect().0, 503, "a silent node hides no other");
    third.signal(Signal::SIGCONT);

    // A node that is down must not block the set.
    pair.secondary.nodes[standby].kill();
    assert_eq!(protect().0, 204);
}

#[test]
fn a_set_with_a_history_rejects_a_secondary_of_an_earlier_release() {
    let released = released();
    let mut pair = start_pair_with(1, |_| {});
    let (primary, root) = (&pair.primary.nodes[0], &pair.primary.root);
    put_eventually(primary, root, "sys/config/history", &json!({"retention": "1h"}));
    let guard = downgrade_guard(&pair.secondary.nodes[0]);
    wait_until("the secondary has its guard", TIMEOUT, || guard.exists());
    pair.secondary.nodes[0].terminate();
    std::fs::remove_file(guard).unwrap();
    pair.secondary.nodes[0].program = released;
    pair.secondary.restart(0, &pair.primary.keys);
    wait_until("the secondary is rejected", TIMEOUT, || {
        std::fs::read_to_string(primary.log_path()).unwrap().contains("this set uses history")
    });

    primary.put_ok("sys/config/history", root, &json!({"retention": 0}));
    wait_until_equal(primary, pair.secondary.active());
}

#[test]
fn a_cluster_of_an_earlier_release_keeps_its_data_when_a_set_with_a_history_rejects_it() {
    check_activation_is_refused("history", "sys/config/history", &json!({"retention": "1h"}));
}

#[test]
fn a_set_with_deletion_protection_refuses_a_new_secondary_of_an_earlier_release() {
    check_activation_is_refused("deletion protection", "sys/mounts/shared", &json!({"type": "kv", "deletion_protection": true}));
}

fn check_activation_is_refused(feature: &str, path: &str, body: &Value) {
    let released = released();
    let folder = tempfile::tempdir().unwrap();
    let primary = Cluster::start_with(folder.path(), "primary", 1, |_| {});
    let mut old = Cluster::start_with(folder.path(), "old", 1, |node| node.program.clone_from(&released));
    enable_primary(&primary, &json!({}));
    put_eventually(primary.active(), &primary.root, path, body);
    old.active().put_ok("cubbyhole/note", &old.root, &json!({"v": "kept"}));

    let token = activation_token(primary.active(), &primary.root, "old");
    let (code, response) = old.active().put("sys/replication/performance/secondary/enable", &old.root, &json!({ "token": token })).unwrap();
    assert_eq!(code, 400, "{response}");
    assert!(response.to_string().contains(&format!("this set uses {feature}")), "{response}");
    assert_eq!(old.active().must("GET", "cubbyhole/note", &old.root, &Value::Null).unwrap()["data"]["v"], "kept");

    old.nodes[0].terminate();
    old.nodes[0].program.clone_from(&primary.nodes[0].program);
    let keys = old.keys.clone();
    old.restart(0, &keys);
    enable_secondary(&old, &token);
}

/// The documentation advises against this order, but it works as long as the roles don't change.
#[test]
fn a_primary_may_be_newer_than_its_secondary() {
    let released = released();
    let pair = start_pair_with(1, |node| node.program.clone_from(&released));
    let Pair { primary, secondary, tester, .. } = pair;
    let (keys, operators) = (primary.keys.clone(), [primary.root.clone(), tester]);
    let mut clusters = [primary, secondary];
    let mut objects = Vec::new();
    for at in [0, 1] {
        let node = &mut clusters[at].nodes[0];
        node.terminate();
        node.program = env!("CARGO_BIN_EXE_coffer").into();
        node.start();
        node.unseal(&keys);
        wait_for_role(node, ["primary", "secondary"][at]);
        wait_for_streaming(&clusters[1].nodes[0]);
        for creator in [0, 1] {
            let node = &clusters[creator].nodes[0];
            objects.push((creator, ClientObjects::create(node, &operators[creator], &format!("stage{at}{creator}"))));
        }
        wait_until_equal(&clusters[0].nodes[0], &clusters[1].nodes[0]);
        for (creator, objects) in &objects {
            objects.check(&clusters[*creator].nodes[0], &operators[*creator]);
            objects.check_shared(&clusters[1 - creator].nodes[0]);
        }
    }
    assert_eq!(status(&clusters[1].nodes[0])["mount_clashes"], Value::Null);
}

/// As long as no data exists that the old program doesn't support.
#[test]
fn a_node_can_return_to_the_old_program() {
    let released = released();
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start_with(folder.path(), "back", 1, |node| node.program.clone_from(&released));
    let (keys, root) = (cluster.keys.clone(), cluster.root.clone());
    cluster.active().put_ok("sys/auth/userpass", &root, &json!({"type": "userpass"}));
    let mut objects = vec![ClientObjects::create(cluster.active(), &root, "first")];
    for program in [env!("CARGO_BIN_EXE_coffer").into(), released] {
        cluster.nodes[0].terminate();
        cluster.nodes[0].program = program;
        cluster.restart(0, &keys);
        objects.iter().for_each(|objects| objects.check(cluster.active(), &root));
        objects.push(ClientObjects::create(cluster.active(), &root, &format!("life{}", objects.len())));
    }
    objects.iter().for_each(|objects| objects.unwrap(cluster.active()));
}

fn downgrade_guard(node: &Node) -> PathBuf {
    node.folder().join("raft/log/0000000000000000.log")
}

#[test]
fn a_node_cannot_return_to_the_old_program_while_a_new_feature_is_in_use() {
    let released = released();
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(folder.path(), "guard", 3);
    let (keys, root) = (cluster.keys.clone(), cluster.root.clone());
    enable_primary(&cluster, &json!({}));
    put_eventually(cluster.active(), &root, "sys/mounts/shared", &json!({"type": "kv"}));
    put_eventually(cluster.active(), &root, "shared/a", &json!({"v": "kept"}));
    let standby = (cluster.active_index() + 1) % 3;
    for (path, field, on, off) in [
        ("sys/config/history", "retention", "1h", "0"),
        ("sys/mounts/shared/tune", "deletion_protection", "true", "false"),
        (CONFIG, "portable", "true", "false"),
    ] {
        put_eventually(cluster.active(), &root, path, &json!({ field: on }));
        wait_until("all nodes have a guard", TIMEOUT, || cluster.nodes.iter().all(|node| downgrade_guard(node).exists()));
        let node = &mut cluster.nodes[standby];
        node.terminate();
        let current = std::mem::replace(&mut node.program, released.clone());
        node.spawn();
        assert!(node.wait_for_failure().contains("another version of Coffer wrote this data folder"), "{field}");

        node.program = current;
        cluster.restart(standby, &keys);
        put_eventually(cluster.active(), &root, path, &json!({ field: off }));
        wait_until("no node has a guard", TIMEOUT, || !cluster.nodes.iter().any(|node| downgrade_guard(node).exists()));
    }
    cluster.nodes[standby].terminate();
    cluster.nodes[standby].program = released;
    cluster.restart(standby, &keys);
    wait_until("the old program serves the secret", TIMEOUT, || {
        cluster.nodes[standby].get("shared/a", &root).is_some_and(|(_, response)| response["data"]["v"] == "kept")
    });
}

mod heavy {
    use super::*;

    #[test]
    fn clusters_of_a_release_are_upgraded_node_by_node_under_load() {
        let released = released();
        let pair = start_pair_with(3, |node| node.program.clone_from(&released));
        let Pair { primary, secondary, tester, .. } = pair;
        let (keys, operators) = (primary.keys.clone(), [primary.root.clone(), tester]);
        let mut clusters = vec![primary, secondary];
        clusters[0].active().put_ok("sys/mounts/shared", &operators[0], &json!({"type": "kv"}));
        wait_until_equal(clusters[0].active(), clusters[1].active());
        let mut objects: Vec<Vec<ClientObjects>> = ["first", "second"]
            .iter()
            .enumerate()
            .map(|(at, name)| vec![ClientObjects::create(clusters[at].active(), &operators[at], name)])
            .collect();
        let loads = [0, 1].map(|at| Load::start(["here", "there"][at], &clusters[at], &operators[at]));

        // Upgrade the secondary first, as documented.
        for at in [1, 0] {
            let (targets, mut is_mixed) = (by_role(&clusters, at, &operators[at]), true);
            follow("Upgrade a cluster", &mut clusters, &keys, &targets, |clusters, command| {
                if command.starts_with("coffer operator raft autopilot") {
                    // At this point, one node is new and two are old.
                    if std::mem::take(&mut is_mixed) {
                        objects[at].extend(make_each_node_active(&clusters[at], &operators[at], &format!("mixed{at}")));
                    }
                    loads.iter().for_each(Load::wait_for_writes);
                }
            });
            wait_for_streaming(clusters[1].active());
        }
        let written = loads.map(|load| load.stop().written).concat();

        wait_until_equal(clusters[0].active(), clusters[1].active());
        for (at, cluster) in clusters.iter().enumerate() {
            check_all(cluster.active(), &operators[at], &written);
            for node in &cluster.nodes {
                objects[at].iter().for_each(|objects| objects.check(node, &operators[at]));
                objects[1 - at].iter().for_each(|objects| objects.check_shared(node));
            }
            objects[at].iter().for_each(|objects| objects.unwrap(cluster.active()));
        }
    }
}
