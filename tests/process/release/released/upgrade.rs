//! Rolling upgrade from a released build: old and new nodes form a cluster, and old and new clusters replicate.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::support::TIMEOUT;
use crate::support::follow::{by_role, follow};
use crate::support::load::{Load, check_all};
use crate::support::pair::{Pair, start_pair_with};
use crate::support::upgrade::released;
use coffer_testkit::cluster::performance::{status, wait_for_role, wait_for_streaming, wait_until_equal};
use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::wait_until;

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

/// Until the upgrade is finished.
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
