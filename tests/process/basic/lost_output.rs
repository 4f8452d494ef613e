//! Commands whose standard output can't be written.

use std::fs::File;
use std::process::Stdio;

use serde_json::{Value, json};

use crate::support::scripted_server::{ScriptedServer, json_response};
use coffer_testkit::cluster::{Cluster, Node};

const WRITE_ERROR: &str = "Error writing to standard output";

fn full_disk() -> Stdio {
    File::options().write(true).open("/dev/full").unwrap().into()
}

fn closed_pipe() -> Stdio {
    std::io::pipe().unwrap().1.into()
}

/// Returns the exit code, standard output and standard error.
fn run(node: &Node, token: &str, line: &str, stdout: Stdio) -> (i32, String, String) {
    let output = node.command(&Vec::from_iter(line.split(' '))).env("VAULT_TOKEN", token).stdout(stdout).output().unwrap();
    (output.status.code().unwrap(), String::from_utf8(output.stdout).unwrap(), String::from_utf8(output.stderr).unwrap())
}

#[track_caller]
fn must(node: &Node, token: &str, line: &str) -> String {
    let (code, out, err) = run(node, token, line, Stdio::piped());
    assert_eq!(code, 0, "{line}: {err}");
    out
}

/// Returns standard error.
#[track_caller]
fn check_fails(node: &Node, token: &str, line: &str, stdout: Stdio) -> String {
    let (code, _, err) = run(node, token, line, stdout);
    assert!(code == 1 && err.contains(WRITE_ERROR), "{line}: {code} {err}");
    err
}

/// Begins a rekey, and provides the first of two keys. Returns the command line that provides the last.
fn begin_rekey(cluster: &Cluster, token: &str, flags: &str) -> String {
    must(cluster.active(), token, &format!("operator rekey -init -n=3 -t=2 {flags}"));
    must(cluster.active(), token, &format!("operator rekey {}", cluster.keys[0]));
    format!("operator rekey {}", cluster.keys[1])
}

fn keys_in(text: &str) -> Vec<String> {
    text.lines().filter_map(|line| Some(line.strip_prefix("Key ")?.split_once(": ")?.1.to_owned())).collect()
}

fn check_unseals(cluster: &mut Cluster, keys: Vec<String>) {
    cluster.nodes[0].kill();
    cluster.restart(0, &keys);
    cluster.keys = keys;
}

#[test]
fn a_full_disk_fails_any_command_and_a_closed_pipe_those_with_a_one_time_secret() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "output", 1);
    let (node, root) = (cluster.active(), &cluster.root);
    for line in ["secrets enable -version=2 kv", "auth enable approle", "write -f auth/approle/role/r", "kv put kv/a v=1"] {
        must(node, root, line);
    }
    let login = format!("login {root}");
    for line in ["kv get -field=v kv/a", "kv get kv/a", "kv put kv/a v=2", "write -f auth/approle/role/r", "status", "-version", &login] {
        check_fails(node, root, line, full_disk());
        let (code, _, err) = run(node, root, line, closed_pipe());
        assert_eq!(code, 0, "{line}: {err}");
    }
    for stdout in [full_disk, closed_pipe] {
        let unwrap = format!("unwrap {}", must(node, root, "token create -wrap-ttl=1m -field=wrapping_token"));
        for line in ["write -f auth/approle/role/r/secret-id", "token create -field=token", "kv get -wrap-ttl=1m kv/a", &unwrap] {
            check_fails(node, root, line, stdout());
        }
        check_fails(node, root, "operator generate-root -init", stdout());
        assert_eq!(run(node, root, &format!("operator generate-root {}", cluster.keys[0]), closed_pipe()).0, 0);
        check_fails(node, root, &format!("operator generate-root {}", cluster.keys[1]), stdout());
    }
}

#[test]
fn init_fails_if_its_keys_are_lost() {
    for stdout in [full_disk, closed_pipe] {
        let folder = tempfile::tempdir().unwrap();
        let mut cluster = Cluster::configure(folder.path(), "init", 1);
        cluster.start_nodes();
        assert!(check_fails(&cluster.nodes[0], "", "operator init", stdout()).contains("its keys are lost"));
    }
}

#[test]
fn new_keys_replace_the_current_ones_only_after_they_were_written() {
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(folder.path(), "rekey", 1);
    let root = cluster.root.clone();
    for (flags, stdout) in [("-format=json", full_disk()), ("-format=json", closed_pipe()), ("-verify", full_disk())] {
        let last = begin_rekey(&cluster, &root, flags);
        let err = check_fails(cluster.active(), &root, &format!("{last} -format=json"), stdout);
        assert!(err.contains("The rekey is canceled") && !err.contains("keys_base64"), "{err}");
    }
    let keys = cluster.keys.clone();
    check_unseals(&mut cluster, keys);

    let last = begin_rekey(&cluster, &root, "-format=json");
    let printed: Value = serde_json::from_str(&must(cluster.active(), &root, &format!("{last} -format=json"))).unwrap();
    let names = Vec::from_iter(printed.as_object().unwrap().keys());
    assert_eq!(names, ["nonce", "complete", "keys", "keys_base64", "pgp_fingerprints", "backup", "verification_required"]);
    assert_eq!(printed["verification_required"], false);
    check_unseals(&mut cluster, serde_json::from_value(printed["keys_base64"].clone()).unwrap());

    let last = begin_rekey(&cluster, &root, "-verify=false");
    let printed = must(cluster.active(), &root, &last);
    assert!(
        printed.ends_with("\n\nVault unseal keys rekeyed to 3 key shares and a key threshold of 2. The old shares no longer unseal.\n")
    );
    check_unseals(&mut cluster, keys_in(&printed));
}

#[test]
fn a_token_that_cannot_verify_still_rekeys_and_loses_no_keys() {
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(folder.path(), "rekey", 1);
    let policy = ["init", "update"].map(|path| format!(r#"path "sys/rekey/{path}" {{ capabilities = ["read", "update"] }}"#)).join("\n");
    cluster.active().put_ok("sys/policies/acl/rekey", &cluster.root, &json!({ "policy": policy }));
    let token = must(cluster.active(), &cluster.root, "token create -policy=rekey -field=token");
    let last = begin_rekey(&cluster, &token, "-verify=false");
    let keys = keys_in(&must(cluster.active(), &token, &last));
    check_unseals(&mut cluster, keys);
    let last = begin_rekey(&cluster, &token, "-verify=false");
    let keys = keys_in(&check_fails(cluster.active(), &token, &last, full_disk()));
    check_unseals(&mut cluster, keys);
}

#[test]
fn keys_of_a_server_that_ignores_the_verification_are_not_lost() {
    let server = ScriptedServer::start(|request| match request.split(' ').nth(1).unwrap() {
        "/v1/sys/rekey/init" => json_response(200, &json!({ "nonce": "n", "started": true, "t": 1, "verification_required": false })),
        "/v1/sys/rekey/update" => json_response(200, &json!({ "nonce": "n", "complete": true, "keys_base64": ["bmV3"] })),
        _ => json_response(400, &json!({ "errors": ["'key' must be specified"] })),
    });
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::configure(folder.path(), "unused", 1);
    let line = format!("operator rekey -address={} b2xk", server.url);
    assert!(must(&cluster.nodes[0], "token", &line).contains("The old shares no longer unseal"));
    assert_eq!(keys_in(&check_fails(&cluster.nodes[0], "token", &line, full_disk())), ["bmV3"]);
}
