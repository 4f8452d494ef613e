//! Missing inputs, failed requests and crashes.

use std::fs;
use std::net::TcpListener;
use std::time::Duration;

use super::{PASSWORD, TIMEOUT, check_waiting, login, single, three};
use coffer_testkit::cluster::Node;
use coffer_testkit::wait_until;

/// Starts a node that must exit with `expected`, and returns the log of this run.
#[track_caller]
fn check_failure(node: &mut Node, expected: &str) -> String {
    fs::write(node.log_path(), "").unwrap();
    node.spawn();
    let log = node.wait_for_failure();
    assert!(log.contains(expected) && !log.contains(PASSWORD), "{log}");
    log
}

#[test]
fn missing_requirements_initialize_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let path = r#"{ eval_source = "env" eval_type = "string" env_var = "LAST_PATH" require_present = true }"#;
    let mut node = single(folder.path(), &format!(r#"initialize "a" {{ request "b" {{ operation = "read" path = {path} }} }}"#));
    for (valid, invalid, expected) in [
        ("seal \"static\"", "entropy \"seal\"", "requires auto-unseal"),
        ("storage ", "audit \"file\" \"main\" {}\nstorage ", "sys/audit/main"),
        ("/password", "/missing", "cannot read"),
        ("\"env\"", "\"cel\"", "\"cel\" is not supported"),
        ("node_id", "retry_join { auto_join = \"provider=k8s\" } node_id", "cannot be used with auto_join"),
    ] {
        node.configure(valid, invalid);
        check_failure(&mut node, expected);
        node.configure(invalid, valid);
    }
    check_failure(&mut node, "LAST_PATH is not set");
    node.env.push(("LAST_PATH", "sys/mounts".to_owned()));
    node.start();
    login(&node);

    node.kill();
    node.env.clear();
    fs::remove_file(folder.path().join("password")).unwrap();
    node.start();
    login(&node);
}

#[test]
fn a_failed_request_stops_the_founder_until_it_is_corrected() {
    let folder = tempfile::tempdir().unwrap();
    let stanza =
        format!(r#"initialize "a" {{ request "b" {{ operation = "update" path = "sys/mounts/a" data = {{ type = "{PASSWORD}" }} }} }}"#);
    let mut nodes = three(folder.path(), &stanza);
    // Audit records contain errors as the API returns them.
    nodes[0].configure(r#"file_path = "stdout""#, r#"file_path = "discard""#);
    nodes[1..].iter_mut().for_each(Node::start);
    let reason = r#"incomplete: initialize "a", request "b": status 400"#;
    assert!(check_failure(&mut nodes[0], reason).contains("***"));
    nodes[0].configure(PASSWORD, "tranzit");
    assert!(check_failure(&mut nodes[0], reason).contains("tranzit"));
    check_waiting(&nodes[1], "must respond");

    nodes[0].configure("tranzit", "transit");
    nodes[0].spawn();
    nodes.iter().for_each(|node| drop(login(node)));
}

#[test]
fn a_killed_founder_has_served_no_client_and_starts_again() {
    let folder = tempfile::tempdir().unwrap();
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    silent.set_nonblocking(true).unwrap();
    let stanza = r#"initialize "jwt" {
      request "method" { operation = "update" path = "sys/auth/jwt" data = { type = "jwt" } }
      request "hangs" { operation = "update" path = "auth/jwt/config" data = { jwks_url = "http://ADDRESS/keys" } }
    }"#;
    let mut nodes = three(folder.path(), &stanza.replace("ADDRESS", &silent.local_addr().unwrap().to_string()));
    nodes.iter_mut().for_each(Node::spawn);
    let mut connection = None;
    wait_until("the last request runs", TIMEOUT, || {
        connection = silent.accept().ok();
        connection.is_some()
    });
    let url = format!("http://127.0.0.1:{}/v1/sys/health", nodes[0].port);
    let health = ureq::get(url).config().timeout_global(Some(Duration::from_secs(2))).build().call();
    assert!(matches!(health, Err(ureq::Error::Timeout(_))), "{health:?}");
    nodes[0].kill();

    // Even without its marker, the incomplete cluster can't be unsealed.
    let marker = nodes[0].folder().join("self-init-incomplete");
    fs::rename(&marker, folder.path().join("marker")).unwrap();
    nodes[0].start();
    nodes[1..].iter().for_each(|node| check_waiting(node, "has a cluster"));
    assert_eq!(nodes[0].health(), 503);
    nodes[0].kill();

    fs::rename(folder.path().join("marker"), &marker).unwrap();
    nodes[0].configure(r#"request "hangs" {"#, r#"request "hangs" { when = false"#);
    nodes[0].spawn();
    nodes.iter().for_each(|node| drop(login(node)));
}

#[test]
fn a_cluster_without_a_login_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let mut node = single(folder.path(), r#"initialize  "a" { request "b" { operation = "read" path = "sys/mounts" } }"#);
    let complete = fs::read_to_string(node.config()).unwrap();
    let of_chart = &complete[complete.find("initialize \"").unwrap()..complete.find("initialize  \"a").unwrap()];
    node.configure(of_chart, "");
    check_failure(&mut node, "no client could ever log in");
    fs::write(node.config(), complete).unwrap();
    node.start();
    login(&node);
}

#[test]
fn a_typing_error_that_leaves_the_administrator_without_a_policy_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let mut node = single(folder.path(), "");
    for (right, wrong) in [("token_policies", "tokn_policies"), (r#"["admin"]"#, r#"["admn"]"#)] {
        node.configure(right, wrong);
        check_failure(&mut node, "no client could ever get a permission");
        node.configure(wrong, right);
    }
    node.start();
    login(&node);
}

#[test]
fn the_rotation_of_a_root_credential_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let mut node = single(folder.path(), r#"initialize "a" { request "b" { operation = "update" path = "db/rotate-root/pg" } }"#);
    check_failure(&mut node, "rotate-root is refused");
}
