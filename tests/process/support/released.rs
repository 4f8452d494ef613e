//! Starts nodes on the archives in `tests/released`, and checks their data.

use std::fs::File;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};

use super::auto_failover::wait_until_ready;
use super::migrate::data;
use super::switchover::wait_until_healthy;
use super::sync_replication::put_eventually;
use coffer_testkit::cluster::performance::status;
use coffer_testkit::cluster::{Node, dr};
use coffer_testkit::{free_ports, wait_until};

/// Commits of the releases, the oldest first.
const RELEASES: [&str; 6] = ["c5bdec2", "21ca75b", "3a83311", "17148a5", "73e40c8", "1ca6827"];

/// Returns the release `first` and all later ones, whose archives have its folders too. Prints each one, for the output of a failed test.
pub fn releases_from(first: &str) -> impl Iterator<Item = &'static str> {
    let position = RELEASES.iter().position(|release| *release == first).expect("the commit is a release");
    RELEASES.into_iter().skip(position).inspect(|release| println!("release {release}"))
}

/// Unpacks the data of the release `commit`. Returns its keys and tokens.
pub fn unpack(commit: &str, into: &Path) -> Value {
    let archive = coffer_testkit::checkout().join(format!("tests/released/{commit}.tar.xz"));
    let done = Command::new("tar").arg("-xJf").arg(&archive).arg("-C").arg(into).status().expect("tar can be run");
    assert!(done.success(), "unpacking {} needs tar and xz (Debian: xz-utils)", archive.display());
    serde_json::from_str(&std::fs::read_to_string(into.join("facts.json")).unwrap()).unwrap()
}

pub fn keys(facts: &Value) -> Vec<String> {
    serde_json::from_value(facts["keys"].clone()).unwrap()
}

/// Starts a node with `data` and a new address.
pub fn start_node(folder: &Path, name: &str, data: &Path) -> Node {
    start_node_at(free_ports(), folder, name, data)
}

fn start_node_at(port: u16, folder: &Path, name: &str, data: &Path) -> Node {
    let mut node = Node::new(folder, name, name, port, &[]);
    node.configure(
        "disable_mlock = true",
        "disable_mlock = true\nmax_lease_ttl = \"876000h\"\nenable_unauthenticated_access = [\"generate-root\"]",
    );
    std::fs::remove_dir_all(node.folder()).unwrap();
    std::fs::rename(data, node.folder()).unwrap();
    node.start();
    node
}

/// Starts and unseals the three sites with automatic failover. Their voters need the stored addresses, which the returned lock reserves.
pub fn start_trio(folder: &Path, facts: &Value) -> (File, [Node; 3]) {
    std::fs::create_dir_all(coffer_testkit::cache()).unwrap();
    let ports = File::create(coffer_testkit::cache().join("released-ports.lock")).unwrap();
    ports.lock().unwrap();
    let start = |(site, port)| start_node_at(port, folder, &format!("{site}0"), &folder.join(format!("{site}/{site}0/data")));
    let nodes = [("one", 18600), ("two", 18610), ("three", 18620)].map(start);
    nodes.iter().for_each(|node| node.unseal(&keys(facts)));
    nodes.iter().for_each(|node| wait_until_ready(node, status));
    (ports, nodes)
}

/// Checks the data of `solo`, which most folders have.
pub fn check_solo(node: &Node, facts: &Value) {
    let root = facts["root"].as_str().unwrap();
    for n in 0..300 {
        let secret = &data(node, &format!("secret/data/app/{n}"), root)["data"];
        assert_eq!(*secret, json!({ "n": n, "text": "zürich ✓", "deep": { "a": [1, 2.5, null, true] } }));
    }
    let versions = data(node, "secret/metadata/app/versions", root);
    let version = |n: &str| &versions["versions"][n];
    assert_eq!((&versions["current_version"], versions["versions"].as_object().unwrap().len()), (&json!(5), 5));
    assert!(version("2")["deletion_time"] != "" && version("3")["destroyed"] == true && version("5")["destroyed"] == false, "{versions}");
    assert!(versions["custom_metadata"].is_object(), "{versions}");
    assert_eq!(node.get("secret/data/app/versions?version=2", root).unwrap().0, 404);
    for mount in ["old", "here"] {
        let mounted = data(node, &format!("sys/mounts/{mount}"), root);
        let list = if mounted["options"]["version"] == "2" { format!("{mount}/metadata") } else { mount.to_owned() };
        let (status, response) = node.call("LIST", &list, root, None).unwrap();
        assert!(status == 200 && !response["data"]["keys"].as_array().unwrap().is_empty(), "{mount}: {status} {response}");
    }
    let login = node.put_ok("auth/userpass/login/tester", "", &json!({ "password": "changeme" }));
    assert_eq!(login["auth"]["metadata"]["username"], "tester");
    for token in ["periodic", "limited"] {
        data(node, "auth/token/lookup-self", facts[token].as_str().unwrap());
    }
}

/// Checks that `pri` and `sec` continue replicating.
pub fn check_pair(release: &str) {
    let folder = tempfile::tempdir().unwrap();
    let facts = unpack(release, folder.path());
    let (shares, root) = (keys(&facts["pri"]), facts["pri"]["root"].as_str().unwrap());
    let primary = start_node(folder.path(), "pri0", &folder.path().join("pri/pri0/data"));
    let secondary = start_node(folder.path(), "sec0", &folder.path().join("sec/sec0/data"));
    primary.unseal(&shares);
    secondary.unseal(&shares);
    // Tokens are local, but the user is shared.
    let login = secondary.put_ok("auth/userpass/login/tester", "", &json!({ "password": "changeme" }));
    assert_eq!(login["auth"]["metadata"]["username"], "tester");
    data(&secondary, "auth/token/lookup-self", facts["sec"]["periodic"].as_str().unwrap());

    // Both clusters have new addresses.
    let addrs = json!([format!("127.0.0.1:{}", primary.port + 1)]);
    let operator = generate_root_token(&secondary, &shares);
    secondary.put_ok("sys/replication/performance/secondary/update-primary", &operator, &json!({ "update_primary_addrs": addrs }));
    let written = data(&primary, "secret/data/while-away", root);
    wait_until("the secondary has the writes from its downtime", Duration::from_secs(60), || {
        secondary.get("secret/data/while-away", &operator).is_some_and(|(status, response)| status == 200 && response["data"] == written)
    });
    primary.put_ok("secret/data/after", root, &json!({ "data": { "is": "there" } }));
    wait_until("the secondary has new writes", Duration::from_secs(60), || {
        secondary
            .get("secret/data/after", &operator)
            .is_some_and(|(status, response)| status == 200 && response["data"]["data"]["is"] == "there")
    });
}

/// Checks that `main`, `copy` and `edge` stream, and keep their filter through a switchover.
pub fn check_set(release: &str) {
    let folder = tempfile::tempdir().unwrap();
    let facts = unpack(release, folder.path());
    let (shares, root) = (keys(&facts["sites"]), facts["sites"]["root"].as_str().unwrap());
    let start = |site| start_node(folder.path(), &format!("{site}0"), &folder.path().join(format!("{site}/{site}0/data")));
    let [main, copy, edge] = ["main", "copy", "edge"].map(start);
    for node in [&main, &copy, &edge] {
        node.unseal(&shares);
    }
    let (addrs, at_edge) = (json!([format!("127.0.0.1:{}", main.port + 1)]), generate_root_token(&edge, &shares));
    put_eventually(&edge, &at_edge, "sys/replication/performance/secondary/update-primary", &json!({ "update_primary_addrs": addrs }));
    put_eventually(
        &copy,
        "",
        "sys/replication/dr/secondary/update-primary",
        &json!({ "update_primary_addrs": addrs, "dr_operation_token": root }),
    );
    wait_until_healthy(&main, root, "performance", 2);
    wait_until_healthy(&main, root, "dr", 2);

    put_eventually(&main, root, "sys/replication/dr/switchover", &json!({ "to": dr::status(&copy)["secondary_id"] }));
    put_eventually(&edge, &at_edge, "team/kv/after", &json!({ "is": "there" }));
    assert_eq!(data(&edge, "team/kv/while-away", &at_edge), data(&copy, "team/kv/while-away", root));
    assert!(data(&copy, "payroll/kv/x", root).is_object());
    assert_eq!(edge.get("payroll/kv/x", &at_edge).unwrap().0, 404);
}

/// Generates a root token with unseal keys.
pub fn generate_root_token(node: &Node, keys: &[String]) -> String {
    let (code, output) = node.coffer(&["operator", "generate-root", "-generate-otp"], &[]);
    assert_eq!(code, 0, "{output}");
    let otp = output.trim().to_owned();
    let begun = node.put_ok("sys/generate-root/attempt", "", &json!({ "otp": otp }));
    let mut last = Value::Null;
    for key in keys {
        last = node.put_ok("sys/generate-root/update", "", &json!({ "key": key, "nonce": begun["nonce"] }));
        if last["complete"] == true {
            break;
        }
    }
    let encoded = last["encoded_token"].as_str().expect("the keys are enough");
    let (code, token) = node.coffer(&["operator", "generate-root", &format!("-decode={encoded}"), &format!("-otp={otp}")], &[]);
    assert_eq!(code, 0, "{token}");
    token.trim().to_owned()
}
