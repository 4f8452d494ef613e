//! Audit devices shared by several clusters: a device that a site cannot write is rejected, and a later failure is reported and repairable.

use std::fs;
use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::time::Duration;

use serde_json::{Value, json};

use crate::support::pair::start_pair;
use coffer_testkit::cluster::performance::status;
use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::wait_until;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the options of a device in a folder that exists only on some nodes.
fn device(folder: &str) -> Value {
    json!({"type": "file", "options": {"file_path": format!("{folder}/audit.log")}})
}

fn create_folder(node: &Node, folder: &str) {
    fs::create_dir(node.folder().join(folder)).unwrap();
}

fn records(node: &Node, file: &str) -> Vec<Value> {
    let text = fs::read_to_string(node.folder().join(file)).unwrap_or_default();
    text.lines().map(|line| serde_json::from_str(line).expect("each line is a complete record")).collect()
}

/// Checks that the request failed with an error that contains all `words`.
#[track_caller]
fn check_error(response: Option<(u16, Value)>, words: &[&str]) {
    let (status, response) = response.expect("a response");
    assert!(status == 400 && words.iter().all(|word| response.to_string().contains(word)), "{status} {response}");
}

#[test]
fn a_device_is_enabled_only_if_all_nodes_and_secondaries_can_write_it() {
    let pair = start_pair(2);
    let (primary, root) = (pair.primary.active(), pair.primary.root.as_str());
    let secondary = pair.secondary.active();
    let other = |cluster: &Cluster| 1 - cluster.active_index();
    let enable = |node: &Node, token: &str, path: &str, body: Value| node.put(&format!("sys/audit/{path}"), token, &body);
    create_folder(primary, "shared");
    check_error(enable(primary, root, "file", device("shared")), &["node primary-", "secondary s1", "No such file", "local=true"]);
    create_folder(&pair.primary.nodes[other(&pair.primary)], "shared");
    check_error(enable(primary, root, "file", device("shared")), &["secondary s1 (open audit file: No such file"]);
    create_folder(secondary, "shared");
    check_error(enable(primary, root, "file", device("shared")), &["secondary s1 (node secondary-"]);
    assert!(primary.get("sys/audit", root).unwrap().1["data"].as_object().unwrap().is_empty());
    // The rejected device has not affected other requests.
    assert_eq!(secondary.get("secret/data/old1", &pair.tester).unwrap().0, 200);
    create_folder(&pair.secondary.nodes[other(&pair.secondary)], "shared");
    assert_eq!(enable(primary, root, "file", device("shared")).unwrap().0, 204);
    wait_until("the secondary writes to the device", TIMEOUT, || {
        secondary.get("secret/data/old1", &pair.tester).unwrap().0 == 200
            && records(secondary, "shared/audit.log").iter().any(|line| line["request"]["path"] == "secret/data/old1")
    });

    // A local device must work in its own cluster only.
    pair.primary.nodes.iter().for_each(|node| create_folder(node, "mine"));
    let local = |folder: &str| {
        let mut body = device(folder);
        body["local"] = json!(true);
        body
    };
    assert_eq!(enable(primary, root, "mine", local("mine")).unwrap().0, 204);
    // A secondary returns the primary's findings.
    pair.secondary.nodes.iter().for_each(|node| create_folder(node, "theirs"));
    check_error(enable(secondary, &pair.tester, "theirs", device("theirs")), &["No such file"]);
    assert_eq!(enable(secondary, &pair.tester, "theirs", local("theirs")).unwrap().0, 204);
}

#[test]
fn a_warning_names_secondaries_that_are_not_connected() {
    let mut pair = start_pair(1);
    pair.secondary.nodes[0].kill();
    let (node, root) = (&pair.primary.nodes[0], pair.primary.root.as_str());
    wait_until("the secondary is disconnected", TIMEOUT, || status(node)["secondaries"][0]["connection_status"] == "disconnected");
    create_folder(node, "shared");
    let response = node.put_ok("sys/audit/file", root, &device("shared"));
    assert!(response["warnings"][0].as_str().is_some_and(|warning| warning.contains("secondary s1 (not connected")), "{response}");
}

/// The disk of a site is missing when its nodes restart, and later its primary is down too.
#[test]
fn a_site_without_working_audit_devices_reports_that_and_accepts_operator_requests() {
    let mut pair = start_pair(2);
    let (root, tester) = (pair.primary.root.clone(), pair.tester.clone());
    pair.primary.nodes.iter().chain(&pair.secondary.nodes).for_each(|node| create_folder(node, "shared"));
    assert_eq!(pair.primary.active().put("sys/audit/file", &root, &device("shared")).unwrap().0, 204);
    wait_until("the device is replicated", TIMEOUT, || !records(pair.secondary.active(), "shared/audit.log").is_empty());
    for node in &mut pair.secondary.nodes {
        node.kill();
        fs::remove_dir_all(node.folder().join("shared")).unwrap();
    }
    for node in &mut pair.secondary.nodes {
        node.start();
        wait_until("the node is unsealed", TIMEOUT, || {
            for key in &pair.primary.keys {
                node.put("sys/unseal", "", &json!({ "key": key }));
            }
            node.get("sys/seal-status", "").is_some_and(|(_, response)| response["sealed"] == false)
        });
    }
    let get = |node: &Node, path: &str, token: &str| node.get(path, token).unwrap_or_default();
    for node in &pair.secondary.nodes {
        // A standby without a known active node isn't ready either, for another reason.
        wait_until("all nodes report the failure", TIMEOUT, || {
            let (status, response) = get(node, "sys/ready", "");
            let has_reason = response["reason"].as_str().is_some_and(|reason| reason.starts_with("all audit devices fail"));
            status == 503 && has_reason && get(node, "sys/health", "").0 == 474
        });
        assert_eq!(get(node, "sys/health?standbyok=true&haunhealthycode=299", "").0, 299);
    }
    let is_active = |node: &Node| get(node, "sys/health", "").1["standby"] == false;
    let active = pair.secondary.nodes.iter().position(is_active).expect("a node is active");
    let b = &pair.secondary.nodes[active];
    assert_eq!(get(b, "sys/health", "").1["failing_audit_devices"], json!(["file/"]));
    assert_eq!(get(b, "secret/data/old1", &tester).0, 500);
    assert_eq!(b.put("auth/userpass/login/tester", "", &json!({"password": "changeme"})).unwrap().0, 500);
    assert_eq!(b.metric("coffer_audit_device_failing"), Some(1.0));
    let log = fs::read_to_string(b.log_path()).unwrap();
    let errors: Vec<&str> = log.lines().filter(|line| line.contains(" ERROR ") && line.contains("audit")).collect();
    assert!(errors.len() == 1 && errors[0].contains("device=\"file/\"") && errors[0].contains("No such file"), "{errors:#?}");

    // The primary receives the failure from the secondary.
    let primary = pair.primary.active();
    let peer = || status(primary)["secondaries"][0].clone();
    wait_until("the primary reports the failure", TIMEOUT, || peer()["refuses_requests"] == true);
    assert!(peer()["failing_audit_devices"]["file/"].as_str().is_some_and(|reason| reason.contains("No such file")), "{}", peer());
    wait_until("the metric contains the failure", TIMEOUT, || primary.metric("coffer_replication_audit_devices_failing") == Some(1.0));

    // Without the primary, operators can still repair the site, and every step is audited.
    pair.primary.nodes.iter_mut().for_each(Node::kill);
    assert_eq!(status(b)["refuses_requests"], true);
    assert_eq!(get(b, "sys/metrics", &tester).0, 200);
    let (code, devices) = get(b, "sys/audit", &tester);
    assert!(code == 200 && devices["data"]["file/"]["error"].is_string(), "{code} {devices}");
    let mut local = device("own");
    local["local"] = json!(true);
    pair.secondary.nodes.iter().for_each(|node| create_folder(node, "own"));
    assert_eq!(b.put("sys/audit/own", &tester, &local).unwrap().0, 204);
    assert_eq!(get(b, "secret/data/old1", &tester).0, 200);
    for node in &pair.secondary.nodes {
        wait_until("the node serves again", TIMEOUT, || {
            matches!(get(node, "sys/health", "").0, 200 | 429) && get(node, "sys/ready", "").0 == 200
        });
    }
    assert_eq!(b.call("DELETE", "sys/audit/own", &tester, None).unwrap().0, 204);
    assert_eq!(get(b, "secret/data/old1", &tester).0, 500);
    b.put_ok("sys/replication/performance/secondary/promote", &tester, &json!({}));
    wait_until("the cluster is the primary", TIMEOUT, || status(b)["mode"] == "primary");
    let written = records(b, "audit-last-resort.log");
    let count = |path: &str, kind: &str| written.iter().filter(|line| line["request"]["path"] == path && line["type"] == kind).count();
    for path in ["sys/audit", "sys/audit/own", "sys/replication/performance/secondary/promote"] {
        assert!(count(path, "request") >= 1, "{path}: {written:#?}");
    }
    assert_eq!((count("sys/audit", "request"), count("sys/audit", "response")), (1, 1));
    assert_eq!(count("secret/data/old1", "request"), 0, "rejected requests are not audited");
    assert!(!fs::read_to_string(b.folder().join("audit-last-resort.log")).unwrap().contains(&tester));

    // The nodes detect the repaired folder without a request.
    pair.secondary.nodes.iter().for_each(|node| create_folder(node, "shared"));
    wait_until("the node serves again", TIMEOUT, || get(b, "sys/health", "").0 == 200);
    assert_eq!(records(b, "shared/audit.log")[0]["request"]["path"], "sys/audit/test");
    assert_eq!(get(b, "secret/data/old1", &tester).0, 200);
}

/// The only device is a socket.
#[test]
fn a_socket_device_receives_each_record_and_its_failure_rejects_requests() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "alone", 1);
    let (node, root) = (cluster.active(), cluster.root.as_str());
    node.put_ok("sys/mounts/kv", root, &json!({"type": "kv"}));
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let socket = json!({"type": "socket", "options": {"address": address.to_string()}});
    assert_eq!(node.put("sys/audit/collector", root, &socket).unwrap().0, 204);
    assert_eq!(node.put("kv/a", root, &json!({"x": "canary"})).unwrap().0, 204);
    // The first connection was a test when the device was enabled.
    let [_, stream] = [(); 2].map(|()| listener.accept().unwrap().0);
    let mut records = BufReader::new(&stream).lines().map(|line| serde_json::from_str::<Value>(&line.unwrap()).unwrap());
    let line = records.find(|line| line["request"]["path"] == "kv/a").expect("the collector has the record");
    assert!(line["type"] == "request" && !line.to_string().contains("canary"), "{line}");

    drop((stream, listener));
    assert_eq!(node.get("kv/a", root).unwrap().0, 500);
    let _listener = TcpListener::bind(address).unwrap();
    wait_until("the node serves again", TIMEOUT, || node.get("kv/a", root).is_some_and(|(code, _)| code == 200));
}
