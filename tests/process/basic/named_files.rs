//! Arguments that name a file take pipes and links, and a forced restore demands a choice.

use std::io::Write;
use std::process::{Command, Stdio};

use nix::sys::signal::Signal;
use nix::sys::stat::Mode;
use serde_json::json;

use coffer_testkit::cluster::{Cluster, Node, Server};

/// Runs `shell` in the folder of `node`, with `coffer` in the path. Returns the success and the complete output.
fn run(node: &Node, token: &str, shell: &[&str], input: &str) -> (bool, String) {
    let coffer = node.command(&[]);
    let programs = std::path::Path::new(coffer.get_program()).parent().unwrap();
    let folder = node.config().parent().unwrap();
    let mut command = Command::new(shell[0]);
    command.args(&shell[1..]).env_clear().envs(coffer.get_envs().filter_map(|(name, value)| Some((name, value?))));
    command.env("PATH", format!("{}:{}", programs.display(), std::env::var("PATH").unwrap())).env("VAULT_TOKEN", token);
    command.env("TMPDIR", folder).current_dir(folder);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut stdin = child.stdin.take().unwrap();
    stdin.write_all(input.as_bytes()).unwrap();
    let output = child.wait_with_output().unwrap();
    (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

#[track_caller]
fn check(cluster: &Cluster, script: &str, expected: &str) {
    let (is_success, output) = run(cluster.active(), &cluster.root, &["bash", "-eo", "pipefail", "-c", script], "");
    assert!(is_success && output.contains(expected), "{script}\n{output}");
}

#[test]
fn commands_read_and_write_pipes() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "pipes", 1);
    let snapshot = "coffer operator raft snapshot";
    check(&cluster, &format!("ln -s /dev/fd/1 out; {snapshot} save out | cat > a.snap; test -L out"), "");
    check(&cluster, &format!("diff <({snapshot} inspect a.snap) <({snapshot} inspect <(cat a.snap))"), "");
    check(&cluster, &format!("{snapshot} verify <(cat a.snap)"), "Success!");
    check(&cluster, &format!("echo {} | {snapshot} verify -offline <(cat a.snap)", cluster.keys.join("$'\\n'")), "Success!");
    check(&cluster, &format!("{snapshot} load <(cat a.snap)"), "snapshot_id");
    check(&cluster, "coffer policy fmt <(echo 'path \"a\" { capabilities = [\"read\"] }')", "capabilities");
    check(&cluster, "coffer debug -duration=1s -target=config -output=out | tar tz", "index.json");
    check(&cluster, "coffer write cubbyhole/a b=1; mkfifo pipe; cat a.snap > pipe & coffer operator raft snapshot restore pipe", "");
    check(&cluster, "! coffer read cubbyhole/a", "No value found");

    let backup = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/migrate/vault-2.0.1");
    let keys: serde_json::Value = serde_json::from_slice(&std::fs::read(format!("{backup}.keys.json")).unwrap()).unwrap();
    let keys = Vec::from_iter(keys["shares_hex"].as_array().unwrap().iter().filter_map(|key| key.as_str())).join(" ");
    let migrate = format!("coffer operator migrate -accept=all -keys-file=<(printf '%s\\n' {keys}) -output=out <(cat {backup}.snap)");
    check(&cluster, &format!("{migrate} | cat > b.snap; {snapshot} inspect b.snap"), "Total");
}

#[test]
fn a_reload_does_not_wait_for_a_configuration_from_a_pipe() {
    let folder = tempfile::tempdir().unwrap();
    let (pipe, log) = (folder.path().join("pipe"), folder.path().join("log"));
    nix::unistd::mkfifo(&pipe, Mode::S_IRWXU).unwrap();
    let (flag, text) = (format!("-config={}", pipe.display()), format!("log_file = {log:?}"));
    std::thread::spawn(move || std::fs::write(pipe, text).unwrap());
    let server = Server::start(&["-dev", "-dev-listen-address=127.0.0.1:0", &flag], folder.path());
    server.signal(Signal::SIGHUP);
    let is_skipped = || std::fs::read_to_string(&log).unwrap().contains("the configuration is not reloaded");
    coffer_testkit::wait_until("the reload is skipped", std::time::Duration::from_secs(20), is_skipped);
    assert!(server.end());
}

#[test]
fn a_forced_restore_of_the_own_snapshot_holds_only_on_request() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "choice", 1);
    let restore = "coffer operator raft snapshot restore -force a.snap";
    let hold = || cluster.active().get("sys/hold", &cluster.root).unwrap().1["data"].clone();
    check(&cluster, "coffer operator raft snapshot save a.snap", "");
    let unheld = hold();

    check(&cluster, restore, "The replaced state was saved");
    assert_eq!(hold(), unheld);
    check(&cluster, &format!("{restore} -hold"), "this cluster is held");
    assert_ne!(hold(), unheld);
}

#[test]
fn a_copy_asks_before_it_leaves_credentials_in_the_target() {
    let folder = tempfile::tempdir().unwrap();
    let [source, target] = ["source", "target"].map(|name| Cluster::start(folder.path(), name, 1));
    let created = target.active().put_ok("auth/token/create", &target.root, &json!({"policies": ["default"]}));
    let is_valid = || target.active().get("auth/token/lookup-self", created["auth"]["client_token"].as_str().unwrap()).unwrap().0 == 200;
    let copy =
        format!("VAULT_TARGET_TOKEN={} coffer operator copy -accept=all -target=http://127.0.0.1:{}", target.root, target.active().port);
    check(&source, &format!("{copy} || [ $? = 2 ]"), "Nothing was changed: pass -revoke or -revoke=false");
    for (response, expected) in [("no\n", true), ("yes\n", false)] {
        let (is_success, output) = run(source.active(), &source.root, &["script", "-qec", &copy, "typescript"], response);
        assert!(is_success && output.contains("Use -revoke?") && is_valid() == expected, "{output}");
    }
}

#[test]
fn a_dr_token_leaves_the_maximum_ttl_of_tokens_as_it_was() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "token", 1);
    for (limit, seconds) in [("system", 0), ("1000h", 3_600_000)] {
        check(
            &cluster,
            &format!("coffer auth tune -max-lease-ttl={limit} token/; coffer replication dr-token -field=token_duration"),
            "31536000",
        );
        assert_eq!(cluster.active().get("sys/auth/token", &cluster.root).unwrap().1["data"]["config"]["max_lease_ttl"], seconds);
    }
}
