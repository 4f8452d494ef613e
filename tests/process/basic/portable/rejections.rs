//! Rejections and revocations of portable tokens at sites that are cut off, filtered, or outside of the set.

use std::fs;
use std::path::Path;
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};

use crate::support::portable::{enable, log_in, lookup, start_pair, text, token_in, wait_until_invalid};
use crate::support::relay::Relay;
use crate::support::roles::TIMEOUT;
use crate::support::sync_replication::check;
use coffer_testkit::cluster::performance::{activate, enable_primary, replication_put, wait_until_equal};
use coffer_testkit::cluster::{Cluster, Node, Set};
use coffer_testkit::{free_ports, wait_until};

fn addresses(nodes: [&Node; 2]) -> String {
    nodes.map(|node| format!("http://{}", node.address)).join(",")
}

fn start_proxy(folder: &Path, addresses: &str) -> Node {
    let mut proxy = Node::new(folder, "proxy", "proxy", free_ports(), &[]);
    let listener = format!("listener \"tcp\" {{\naddress = {:?}\ntls_disable = true\n}}", proxy.address);
    fs::write(proxy.config(), format!("vault {{ address = {addresses:?} }}\napi_proxy {{}}\n{listener}\n")).unwrap();
    proxy.spawn_as("proxy");
    wait_until("the proxy serves", TIMEOUT, || proxy.health() == 200);
    proxy
}

/// Starts a pair whose secondary reaches the primary through a relay.
fn start_relayed_pair(folder: &Path) -> ([Cluster; 2], Relay) {
    let mut relay = None;
    let first = Cluster::start_with(folder, "first", 1, |node| relay = Some(Relay::to_cluster_port(node)));
    first.active().put_ok("sys/mounts/shared", &first.root, &json!({"type": "kv"}));
    first.active().put_ok("shared/app", &first.root, &json!({"v": "confidential"}));
    enable_primary(&first, &json!({}));
    let mut second = Cluster::start(folder, "second", 1);
    second.token = activate(first.active(), &first.root, &second, "second");
    let sites = [first, second];
    enable(&sites);
    (sites, relay.unwrap())
}

#[test]
fn a_site_that_is_cut_off_gets_no_token_that_the_primary_has_rejected() {
    let folder = tempfile::tempdir().unwrap();
    let (sites, relay) = start_relayed_pair(folder.path());
    let root = &sites[0].root;
    let (primary, cut_off) = (sites[0].active(), sites[1].active());
    let addresses = addresses([primary, cut_off]);
    let proxy = start_proxy(folder.path(), &addresses);
    let token = log_in(primary);
    wait_until_equal(primary, cut_off);

    relay.hold();
    primary.put_ok("auth/token/revoke", root, &json!({ "token": token }));
    check(cut_off.get("shared/app", &token), 200, "confidential");

    check(proxy.get("shared/app", &token), 403, "invalid token");
    check(proxy.get("sys/internal/ui/mounts/shared/app", &token), 403, "permission denied");
    let (code, output) = primary.coffer(&["read", "shared/app"], &[("VAULT_ADDR", &addresses), ("VAULT_TOKEN", &token)]);
    assert!(code == 2 && output.contains("invalid token"), "{output}");
    // A local token is valid at one site only.
    check(proxy.get("shared/app", &sites[1].token), 200, "confidential");
}

/// Delays the link, runs `change` at the primary, and sends `request` to the secondary, which lacks that change until it has begun.
fn send_while_behind<T: Send>(sites: &[Cluster; 2], relay: &Relay, change: impl FnOnce(), request: impl FnOnce() -> T + Send) -> T {
    wait_until_equal(sites[0].active(), sites[1].active());
    relay.hold();
    change();
    thread::scope(|scope| {
        let response = scope.spawn(request);
        thread::sleep(Duration::from_millis(500));
        relay.pass(usize::MAX);
        response.join().unwrap()
    })
}

#[test]
fn the_primary_commits_no_write_of_a_token_that_it_has_revoked() {
    let folder = tempfile::tempdir().unwrap();
    let (sites, relay) = start_relayed_pair(folder.path());
    let (primary, behind, root) = (sites[0].active(), sites[1].active(), &sites[0].root);
    primary.put_ok("auth/token/roles/ci", root, &json!({"allowed_entity_aliases": "build"}));
    let revoke = |token: &str| drop(primary.put_ok("auth/token/revoke", root, &json!({ "token": token })));
    let mut accepted = Vec::new();
    let mut expect_rejection = |case, change: &dyn Fn(), token: &str, path, body: Value| {
        let (status, _) = send_while_behind(&sites, &relay, change, || behind.put(path, token, &body)).unwrap();
        accepted.extend((status != 403).then_some((case, status)));
    };

    let token = log_in(primary);
    expect_rejection("its own", &|| revoke(&token), &token, "shared/app", json!({"v": "own"}));
    for (case, options) in [("child", json!({})), ("batch", json!({"type": "batch"})), ("last use", json!({"num_uses": 1}))] {
        let parent = log_in(primary);
        let child = token_in(&primary.put_ok("auth/token/create", &parent, &options));
        expect_rejection(case, &|| revoke(&parent), &child, "shared/app", json!({ "v": case }));
    }
    let token = log_in(primary);
    expect_rejection("new entity", &|| revoke(&token), &token, "auth/token/create/ci", json!({"entity_alias": "build"}));
    primary.put_ok("auth/userpass/users/ann", root, &json!({"password": "p", "policies": "superuser", "token_scope": "local"}));
    wait_until_equal(primary, behind);
    let login = behind.put_ok("auth/userpass/login/ann", "", &json!({"password": "p"}));
    let revoke_entity =
        || drop(primary.put_ok(&format!("sys/leases/revoke-entity/{}", text(&login["auth"]["entity_id"])), root, &json!({})));
    expect_rejection("local", &revoke_entity, &token_in(&login), "shared/app", json!({"v": "local"}));

    let entities = primary.call("LIST", "identity/entity-alias/id", root, None).unwrap().1.to_string();
    assert_eq!((accepted, entities.contains("build")), (Vec::new(), false));
    check(primary.get("shared/app", root), 200, "confidential");
}

#[test]
fn the_primary_commits_the_writes_of_a_renewed_token_an_orphan_and_a_last_use() {
    let folder = tempfile::tempdir().unwrap();
    let (sites, relay) = start_relayed_pair(folder.path());
    let (primary, behind) = (sites[0].active(), sites[1].active());
    let parent = log_in(primary);
    let [child, limited] = [0, 1].map(|uses| token_in(&primary.put_ok("auth/token/create", &parent, &json!({ "num_uses": uses }))));
    for (change, token) in [("renew", &parent), ("renew", &limited), ("revoke-orphan", &child)] {
        let change = || drop(primary.put_ok(&format!("auth/token/{change}"), &sites[0].root, &json!({ "token": parent })));
        send_while_behind(&sites, &relay, change, || behind.put_ok("shared/app", token, &json!({"v": "new"})));
    }
    assert_eq!(lookup(primary, &limited).0, 403);
}

#[test]
fn the_rejection_by_a_filtered_site_is_final_only_for_tokens_that_it_receives() {
    let folder = tempfile::tempdir().unwrap();
    let sites: [Cluster; 2] = Set::new(folder.path()).filtered("second", "hidden/").start();
    let (primary, filtered, root) = (sites[0].active(), sites[1].active(), &sites[0].root);
    primary.put_ok("sys/auth/staff", root, &json!({"type": "userpass"}));
    primary.put_ok("auth/staff/users/ann", root, &json!({"password": "p"}));
    for namespace in ["eu", "all"] {
        primary.put_ok(&format!("sys/namespaces/{namespace}"), root, &json!({}));
    }
    replication_put(primary, root, "primary/paths-filter/second", &json!({"mode": "deny", "paths": "hidden/,auth/staff/,eu/"}));
    enable(&sites);
    let orphan_in =
        |namespace| token_in(&primary.put_ok(&format!("{namespace}/auth/token/create-orphan"), root, &json!({"policies": "default"})));

    let addresses = addresses([filtered, primary]);
    for hidden in [token_in(&primary.put_ok("auth/staff/login/ann", "", &json!({"password": "p"}))), orphan_in("eu")] {
        let (code, output) = primary.coffer(&["token", "lookup"], &[("VAULT_ADDR", &addresses), ("VAULT_TOKEN", &hidden)]);
        assert_eq!(code, 0, "{output}");
    }
    for revoked in [log_in(primary), orphan_in("all")] {
        primary.put_ok("auth/token/revoke-self", &revoked, &json!({}));
        wait_until_invalid(filtered, &revoked);
        let request = ureq::get(format!("http://{}/v1/auth/token/lookup-self", filtered.address)).header("X-Vault-Token", &revoked);
        let response = request.config().http_status_as_error(false).proxy(None).build().call().unwrap();
        assert!(response.status() == 403 && response.headers().contains_key("X-Coffer-Final"), "{response:?}");
    }
}

#[test]
fn a_filtered_site_refuses_to_revoke_what_it_does_not_receive() {
    let folder = tempfile::tempdir().unwrap();
    let sites: [Cluster; 2] = Set::new(folder.path()).filtered("second", "hidden/").start();
    let (primary, filtered, root) = (sites[0].active(), sites[1].active(), &sites[0].root);
    primary.put_ok("sys/auth/staff", root, &json!({"type": "userpass"}));
    primary.put_ok("auth/staff/users/ann", root, &json!({"password": "p"}));
    replication_put(primary, root, "primary/paths-filter/second", &json!({"mode": "deny", "paths": "hidden/,auth/staff/"}));
    enable(&sites);
    let login = primary.put_ok("auth/staff/login/ann", "", &json!({"password": "p"}));
    let leases = primary.call("LIST", "sys/leases/lookup/auth/staff/login/ann", root, None).unwrap().1;
    let lease_id = format!("auth/staff/login/ann/{}", text(&leases["data"]["keys"][0]));

    for (path, body) in [
        ("auth/token/revoke", json!({"token": token_in(&login)})),
        ("auth/token/revoke-orphan", json!({"token": token_in(&login)})),
        ("auth/token/revoke-accessor", json!({"accessor": login["auth"]["accessor"]})),
        ("sys/leases/revoke", json!({"lease_id": lease_id})),
        (&format!("sys/leases/revoke/{lease_id}"), json!({})),
        ("sys/leases/revoke-prefix/auth/staff", json!({})),
        ("sys/leases/revoke-force/hidden/creds", json!({})),
    ] {
        check(filtered.put(path, &sites[1].token, &body), 400, "send the request to the primary");
    }
    check(filtered.put("sys/leases/revoke-prefix/auth", &sites[1].token, &json!({})), 200, "only the leases of the mounts that it has");
    assert_eq!(lookup(primary, &token_in(&login)).0, 200);
}

#[test]
fn a_cluster_outside_of_the_set_gets_no_request() {
    let folder = tempfile::tempdir().unwrap();
    let [first, _second] = start_pair(folder.path());
    let replacement = Cluster::start(folder.path(), "replacement", 1);
    let set = text(&first.active().get("sys/ready", "").unwrap().1["replication_set"]);
    let probe = format!("sys/ready?replication_set={set}");
    check(first.active().get(&probe, ""), 200, &set);
    check(replacement.active().get(&probe, ""), 503, "not a member");

    let proxy = start_proxy(folder.path(), &addresses([replacement.active(), first.active()]));
    check(proxy.put("auth/userpass/login/tester", "", &json!({"password": "changeme"})), 200, "client_token");
}
