//! Sites that reach each other only through one outer address each.

use std::path::Path;

use serde_json::json;

use crate::support::auto_failover::wait_until_ready;
use crate::support::failing_primary::{enable_auto_failover, is_primary};
use crate::support::relay::Relay;
use crate::support::roles::TIMEOUT;
use crate::support::scripted_server::ScriptedServer;
use crate::support::sync_replication::{CONFIG, check, put_eventually};
use coffer_testkit::cluster::performance::{activate, activation_token, enable_primary, enable_secondary, start_primary, status};
use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::{free_ports, wait_until};

const ENABLE: &str = "sys/replication/performance/secondary/enable";

fn set_site_addr(node: &mut Node, port: u16) {
    node.env = vec![("COFFER_SITE_ADDR", format!("127.0.0.1:{port}"))];
}

/// Starts a site whose node has an address that leads nowhere for other sites.
fn start_behind_relay(folder: &Path, name: &str) -> (Cluster, Relay) {
    let mut relay = None;
    let site = Cluster::start_with(folder, name, 1, |node| {
        let outer = relay.insert(Relay::to(node.port + 1));
        node.configure(&format!("https://127.0.0.1:{}", node.port + 1), &format!("https://127.0.0.1:{}", free_ports()));
        node.configure("storage ", &format!("site_addr = \"127.0.0.1:{}\"\nstorage ", outer.port));
    });
    (site, relay.unwrap())
}

#[test]
fn all_settings_a_switchover_and_a_failover_need_only_the_outer_addresses() {
    let folder = tempfile::tempdir().unwrap();
    let [(first, _a), (second, _b), (third, _c)] = ["first", "second", "third"].map(|name| start_behind_relay(folder.path(), name));
    let mut sites = [first, second, third];
    let root = sites[0].root.clone();
    sites[0].active().put_ok("sys/mounts/shared", &root, &json!({"type": "kv"}));
    enable_primary(&sites[0], &json!({}));
    for (at, id) in [(1, "second"), (2, "third")] {
        sites[at].token = activate(sites[0].active(), &root, &sites[at], id);
    }
    enable_auto_failover(&sites);
    put_eventually(sites[0].active(), &root, CONFIG, &json!({"portable": true}));

    put_eventually(sites[0].active(), &root, "sys/replication/performance/switchover", &json!({"to": "second"}));
    wait_until("the second site is the primary", TIMEOUT, || is_primary(&sites[1]));
    put_eventually(sites[2].active(), &sites[2].token, "shared/app", &json!({"v": "acknowledged"}));
    wait_until_ready(sites[2].active(), status);

    sites[1].nodes[0].kill();
    put_eventually(sites[2].active(), &sites[2].token, "shared/later", &json!({"v": "later"}));
    check(sites[0].active().get("shared/app", &root), 200, "acknowledged");
}

#[test]
fn an_activation_refuses_an_outer_address_that_leads_nowhere_or_to_another_site() {
    let folder = tempfile::tempdir().unwrap();
    let first = start_primary(folder.path());
    let second = Cluster::start(folder.path(), "second", 1);
    activate(first.active(), &first.root, &second, "second");
    let mut third = Cluster::start(folder.path(), "third", 1);
    let token = activation_token(first.active(), &first.root, "third");
    let restart_with = |site: &mut Cluster, port| {
        site.nodes[0].kill();
        set_site_addr(&mut site.nodes[0], port);
        site.restart(0, &site.keys.clone());
    };

    let nowhere = free_ports();
    restart_with(&mut third, nowhere);
    let refusal = format!(r#"does not reach \"third\" (https://127.0.0.1:{nowhere}: "#);
    check(third.active().put(ENABLE, &third.root, &json!({ "token": token })), 400, &refusal);

    restart_with(&mut third, second.nodes[0].port + 1);
    check(third.active().put(ENABLE, &third.root, &json!({ "token": token })), 400, r#"leads to \"second\""#);

    let own = third.nodes[0].port + 1;
    restart_with(&mut third, own);
    enable_secondary(&third, &token);
}

#[test]
fn a_standby_forwards_a_snapshot_if_all_nodes_have_one_address() {
    let folder = tempfile::tempdir().unwrap();
    let balancer = format!("http://127.0.0.1:{}", free_ports());
    let cluster = Cluster::start_with(folder.path(), "first", 3, |node| node.env.push(("COFFER_API_ADDR", balancer.clone())));
    let file = folder.path().join("saved.snap").display().to_string();
    let coffer = |args: &[&str]| cluster.standby().coffer(args, &[("VAULT_TOKEN", &cluster.root)]);
    cluster.active().put_ok("sys/mounts/shared", &cluster.root, &json!({"type": "kv"}));
    cluster.active().put_ok("shared/large", &cluster.root, &json!({ "v": "x".repeat(900_000) }));
    assert_eq!(coffer(&["backup", "save", &file]).0, 0);
    cluster.active().put_ok("shared/later", &cluster.root, &json!({"v": 1}));
    assert!(coffer(&["backup", "verify", &file]).1.contains("Success! Verified"));

    // A redirect that is not followed has done nothing.
    let standby =
        ScriptedServer::start(|_| "HTTP/1.1 307 Temporary Redirect\r\nlocation: /v1/other\r\ncontent-length: 0\r\n\r\n".to_owned());
    let address = format!("-address={}", standby.url);
    for args in [["backup", "restore", &address, &file], ["write", "-f", &address, "sys/rotate"]] {
        let (code, output) = coffer(&args);
        assert!(code == 2 && output.contains("Code: 307"), "{output}");
    }
    let (code, output) = coffer(&["backup", "restore", &file]);
    assert_eq!(code, 0, "{output}");
    wait_until("the later secret is gone", TIMEOUT, || {
        cluster.standby().get("shared/later", &cluster.root).is_some_and(|(code, _)| code == 404)
    });
}
