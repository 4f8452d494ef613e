//! Features that meet replication and standbys: moves of mounts, and chrooted listeners.

use std::collections::HashMap;
use std::io::{BufRead, BufReader};

use serde_json::{Value, json};

use crate::support::roles::TIMEOUT;
use coffer_testkit::cluster::Cluster;
use coffer_testkit::cluster::performance::{activate, start_primary, wait_until_equal};
use coffer_testkit::free_ports;

#[test]
fn moving_an_auth_method_revokes_its_tokens_on_a_secondary() {
    let folder = tempfile::tempdir().unwrap();
    let (first, second) = (start_primary(folder.path()), Cluster::start(folder.path(), "second", 1));
    let (a, b, root) = (&first.nodes[0], &second.nodes[0], first.root.as_str());
    let password = json!({"password": "changeme"});
    a.put_ok("sys/auth/staff", root, &json!({"type": "userpass"}));
    a.put_ok("auth/staff/users/app", root, &password);
    let tester = activate(a, root, &second, "second");
    let login = b.put_ok("auth/staff/login/app", "", &password);
    let look_up = |token: &str| b.get("auth/token/lookup-self", token).unwrap().0;
    let token = login["auth"]["client_token"].as_str().unwrap();
    assert_eq!(look_up(token), 200);

    a.put_ok("sys/namespaces/team", root, &json!({}));
    a.put_ok("sys/remount", root, &json!({"from": "auth/staff", "to": "team/auth/staff"}));
    wait_until_equal(a, b);
    assert_eq!((look_up(token), look_up(&tester)), (403, 200));
    b.put_ok("team/auth/staff/login/app", "", &password);
}

#[test]
fn a_subscription_that_a_standby_redirects_stays_in_the_namespace_of_its_listener() {
    let (folder, mut chrooted) = (tempfile::tempdir().unwrap(), HashMap::new());
    let cluster = Cluster::start_with(folder.path(), "chroot", 2, |node| {
        let port = *chrooted.entry(node.port).or_insert_with(free_ports);
        let keys = format!("address = \"127.0.0.1:{port}\"\ntls_disable = true\nchroot_namespace = \"team\"");
        node.configure("storage \"raft\"", &format!("listener \"tcp\" {{\n{keys}\n}}\nstorage \"raft\""));
    });
    let (active, root) = (cluster.active(), cluster.root.as_str());
    active.put_ok("sys/namespaces/team", root, &json!({}));
    for path in ["sys/mounts/kv", "team/sys/mounts/kv"] {
        active.put_ok(path, root, &json!({"type": "kv"}));
    }
    let url = format!("http://127.0.0.1:{}/v1/sys/events/subscribe/kv*", chrooted[&cluster.standby().port]);
    let response = ureq::get(url).header("X-Vault-Token", root).config().timeout_global(Some(TIMEOUT)).build().call().unwrap();
    for path in ["kv/outside", "team/kv/inside"] {
        active.put_ok(path, root, &json!({"v": 1}));
    }
    let line = BufReader::new(response.into_body().into_reader()).lines().next().unwrap().unwrap();
    assert_eq!(serde_json::from_str::<Value>(&line).unwrap()["data"]["event"]["metadata"]["path"], "kv/inside");
}
