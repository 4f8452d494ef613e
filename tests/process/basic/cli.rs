//! The command line with a dev server.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde_json::{Value, json};

use coffer_testkit::WithoutCloud;
use coffer_testkit::cluster::Server;

struct Shell<'s> {
    server: &'s Server,
    folder: &'s Path,
}

#[derive(Debug)]
struct CommandOutput {
    code: Option<i32>,
    out: String,
    err: String,
}

impl Shell<'_> {
    fn run_with(&self, env: &[(&str, &str)], args: &[&str], input: &[u8]) -> CommandOutput {
        let mut command = Command::new(env!("CARGO_BIN_EXE_coffer"));
        command.args(args).env_clear().without_cloud().env("HOME", self.folder).env("VAULT_TOKEN", "root").current_dir(self.folder);
        command.env("VAULT_ADDR", format!("http://{}", self.server.address)).envs(env.iter().copied());
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        // Some commands exit without reading their input.
        let _ = child.stdin.take().unwrap().write_all(input);
        let output = child.wait_with_output().unwrap();
        let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
        CommandOutput { code: output.status.code(), out: text(output.stdout), err: text(output.stderr) }
    }

    fn run(&self, args: &[&str]) -> CommandOutput {
        self.run_with(&[], args, b"")
    }

    #[track_caller]
    fn check(&self, args: &[&str], out: &str) {
        let output = self.run(args);
        assert_eq!((output.code, output.out.trim_end()), (Some(0), out), "{args:?}: {output:?}");
    }

    /// Runs a line that must succeed, and returns its output.
    #[track_caller]
    fn must(&self, line: &str) -> String {
        let output = self.run(&line.split(' ').collect::<Vec<_>>());
        assert_eq!(output.code, Some(0), "{line}: {output:?}");
        output.out
    }

    /// Checks that the command fails with this error.
    #[track_caller]
    fn check_failure(&self, env: &[(&str, &str)], args: &[&str], part: &str) {
        let output = self.run_with(env, args, b"");
        assert!(output.code == Some(1) && output.err.contains(part), "{args:?}: {output:?}");
    }
}

fn in_utf16(text: &str) -> Vec<u8> {
    format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect()
}

#[test]
fn commands_return_the_expected_output() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::dev(folder.path());
    let shell = Shell { server: &server, folder: folder.path() };

    flags_may_follow_arguments(&shell);
    blanks_are_part_of_a_path(&shell);
    tokens_and_data_have_several_formats(&shell);
    policy_files_may_have_byte_order_marks_and_other_encodings(&shell);
    errors_name_the_setting(&shell);
    printed_calls_are_valid(&shell);
    commands_match_vault(&shell);
    mounts_are_tuned_and_moved(&shell);
    a_capped_renewal_can_fail_the_command(&shell);
    issuers_are_compared(&shell);
    authorities_are_issued_and_reissued(&shell);
    the_state_of_a_server_is_archived(&shell);
    the_log_can_be_followed(&shell);
    events_are_printed(&shell);
    assert!(server.end());
}

fn flags_may_follow_arguments(shell: &Shell<'_>) {
    for args in [["read", "sys/leader", "-format=json"], ["-format=json", "read", "sys/leader"], ["read", "--format=json", "sys/leader"]] {
        let output = shell.run(&args);
        let read: Value = serde_json::from_str(&output.out).unwrap_or_default();
        assert!(read["ha_enabled"] == true || read["data"]["ha_enabled"] == true, "{args:?}: {output:?}");
        assert_eq!(output.err, "", "{args:?}");
    }
    shell.check_failure(&[], &["kv", "put", "secret/a", "b=c", "-csa=0"], "flag provided but not defined: -csa");
    assert_eq!(shell.run(&["kv", "put", "secret/a", "--", "-b=c"]).code, Some(0));
    shell.check(&["kv", "get", "secret/a", "-field", "-b"], "c");
}

fn blanks_are_part_of_a_path(shell: &Shell<'_>) {
    for path in ["secret/x", "secret/x ", "secret/1 /a"] {
        assert_eq!(shell.run(&["kv", "put", path, &format!("path={path}")]).code, Some(0), "{path:?}");
    }
    for (args, path) in [(&["secret/x "][..], "secret/x "), (&["-mount=secret", "x "], "secret/x "), (&["secret/x"], "secret/x")] {
        assert_eq!(shell.run(&[&["kv", "get", "-field=path"], args].concat()).out, path, "{args:?}");
    }
    shell.check(&["kv", "list", "secret/1 /"], "Keys\n----\na");
}

fn tokens_and_data_have_several_formats(shell: &Shell<'_>) {
    std::fs::write(shell.folder.join("token"), in_utf16("root\r\n")).unwrap();
    std::fs::write(shell.folder.join("data.json"), in_utf16("{\r\n\"a\": \"ü\"\r\n}")).unwrap();
    for args in [&["login", "token=-"][..], &["login", "-"], &["login", "-method=token", "token=@token"], &["login", "@token"]] {
        let output = shell.run_with(&[("VAULT_TOKEN", "")], &[args, &["-no-store", "-field=token"]].concat(), b"\xef\xbb\xbfroot\r\n");
        assert_eq!((output.code, output.out.as_str()), (Some(0), "root"), "{args:?}: {output:?}");
    }
    std::fs::copy(shell.folder.join("token"), shell.folder.join(".vault-token")).unwrap();
    assert_eq!(shell.run_with(&[("VAULT_TOKEN", "")], &["token", "lookup", "-field=id"], b"").out, "root");
    assert_eq!(shell.run(&["kv", "put", "secret/y", "@data.json", "@key=value"]).code, Some(0));
    let read: Value = serde_json::from_str(&shell.run(&["kv", "get", "-format=json", "secret/y"]).out).unwrap();
    assert_eq!(read["data"]["data"], json!({ "@key": "value", "a": "ü" }));
    assert_eq!(shell.run(&["kv", "put", "secret/y", "\u{feff}k=\u{feff}v"]).code, Some(0));
    shell.check(&["kv", "get", "-field=\u{feff}k", "secret/y"], "\u{feff}v");
    shell.check(&["login", "-no-store", "-field=token", "token=\u{feff}root"], "root");
    shell.check(&["token", "lookup", "-field=id", "\u{feff}root"], "root");
    shell.check_failure(&[], &["token", "capabilities", "a,b"], "No capabilities found");
}

fn policy_files_may_have_byte_order_marks_and_other_encodings(shell: &Shell<'_>) {
    let clean = "# Müller\npath \"secret/*\" {\n  capabilities = [\"read\"]\n}";
    let with_mark = format!("\u{feff}{clean}");
    for saved in [with_mark.as_bytes(), clean.replace('\n', "\r\n").as_bytes(), clean.replace('\n', "\r").as_bytes(), &in_utf16(clean)] {
        std::fs::write(shell.folder.join("p.hcl"), saved).unwrap();
        let output = shell.run(&["policy", "write", "p", "p.hcl"]);
        assert!(output.code == Some(0) && output.err.is_empty(), "{output:?}");
        shell.check(&["policy", "read", "p"], clean);
        assert_eq!(shell.run_with(&[], &["policy", "write", "piped", "-"], saved).code, Some(0));
        shell.check(&["policy", "read", "piped"], clean);
    }
    for (saved, code, part) in [
        (&b"# M\xfcller"[..], 1, "line 1 is not UTF-8"),
        (b"```hcl\npath \"a\" {}\n```", 2, "this is Markdown"),
        (b"\r\n", 1, "standard input is empty"),
        (b"# path \"a\" {}", 0, "this policy has no rules"),
    ] {
        let output = shell.run_with(&[], &["policy", "write", "other", "-"], saved);
        assert!(output.code == Some(code) && output.err.contains(part), "{output:?}");
    }
}

fn errors_name_the_setting(shell: &Shell<'_>) {
    let address = format!("http://{}", shell.server.address);
    for name in ["VAULT_CLIENT_TIMEOUT", "VAULT_SKIP_VERIFY"] {
        assert_eq!(shell.run_with(&[(name, "0")], &["token", "lookup", "-field=id"], b"").out, "root", "{name}");
    }
    shell.check_failure(&[("VAULT_SKIP_VERIFY", "yes")], &["status"], "VAULT_SKIP_VERIFY must be true or false");
    shell.check_failure(
        &[("VAULT_ADDR", &format!("{address}/v1"))],
        &["status"],
        &format!("VAULT_ADDR must be a URL such as https://127.0.0.1:8200, but is \"{address}/v1\": use {address}"),
    );
    shell.check_failure(&[], &["server", "-dev", "-dev-listen-address=8200"], "-dev-listen-address \"8200\" must be a host and a port");
}

fn printed_calls_are_valid(shell: &Shell<'_>) {
    let output = shell.run(&["read", "-output-curl-string", "secret/a;id"]);
    assert!(output.out.ends_with("/v1/secret/a;id\"\n"), "{output:?}");
    let output = shell.run(&["delete", "-output-policy", "sys/auth/up"]);
    assert!(output.out.contains("[\"delete\", \"sudo\"]"), "{output:?}");
}

/// Simulates `coffer server … | head -1`.
#[test]
fn a_server_continues_after_its_standard_output_is_closed() {
    let home = tempfile::tempdir().unwrap();
    let mut server = Server::dev(home.path());
    server.close_stdout();
    server.signal(nix::sys::signal::Signal::SIGHUP);
    assert_eq!(server.json("GET", "/v1/auth/token/lookup-self", "root", &Value::Null).status, 200);
    assert!(server.end(), "the server shuts down cleanly");
}

/// Differences that `tests/clients/cli.py` has found.
fn commands_match_vault(shell: &Shell<'_>) {
    for (line, code, error) in [
        ("kv patch -method=nope secret/a b=c", 2, "Unsupported method provided to -method flag: nope"),
        ("lease lookup", 1, "Missing ID!"),
        ("lease renew", 1, "Missing ID!"),
        // The present token isn't sent with a login.
        ("login -method=userpass -path=nowhere username=a password=b", 2, "Code: 403."),
        ("operator raft snapshot save", 1, "Incorrect arguments (expected 1, got 0)"),
        ("operator rekey -backup-retrieve", 2, "Error retrieving rekey stored keys: Error making API request."),
        ("plugin info", 1, "Not enough arguments (expected 1 or 2, got 0)"),
        ("pki health-check nowhere", 1, "non-PKI mount: path cert/ca did not exist: route entry not found"),
        ("plugin deregister -version=latest secret nope", 2, "Error deregistering plugin named nope: Error making API request."),
        ("plugin reload -mounts=nope", 2, "Error reloading plugin/mounts: Error making API request."),
    ] {
        let output = shell.run(&line.split(' ').collect::<Vec<_>>());
        assert!(output.code == Some(code) && output.err.contains(error), "{line}: {output:?}");
    }
    shell.check(&["operator", "raft", "autopilot", "set-config", "-max-trailing-logs=500"], "");
    assert!(shell.must("plugin reload -type=secret -plugin=kv").starts_with("Success!"));
    shell.check(&["plugin", "runtime", "list", "-format=json"], "[]");
    shell.check(&["plugin", "info", "-field=args", "secret", "kv"], "[]");
    let state: Value = serde_json::from_str(&shell.run(&["operator", "raft", "autopilot", "state", "-format=json"]).out).unwrap();
    assert!(state["FailureTolerance"] == 0 && state["Servers"]["dev"]["ID"] == "dev", "{state}");
    let output = shell.run(&["token", "create", "-policy=unknown", "-field=token_duration"]);
    assert!(
        output.out == "2764800" && output.err.contains("Policy \"unknown\" does not exist"),
        "warnings are printed with -field: {output:?}"
    );
}

fn mounts_are_tuned_and_moved(shell: &Shell<'_>) {
    shell
        .must("auth enable -default-lease-ttl=system -max-lease-ttl=1h -trim-request-trailing-slashes=false -identity-token-key= userpass");
    shell.check(&["read", "-field=max_lease_ttl", "sys/auth/userpass/tune"], "3600");
    shell.must("auth tune -max-lease-ttl=system -user-lockout-counter-reset-duration=7m userpass");
    shell.check(&["read", "-field=max_lease_ttl", "sys/auth/userpass/tune"], "2764800");
    shell.check(&["read", "-field=user_lockout_counter_reset_duration", "sys/auth/userpass/tune"], "420");
    shell.must("namespace create team");
    shell.must("auth move auth/userpass team/auth/userpass");
    assert!(shell.must("auth list -namespace=team").contains("userpass/") && !shell.must("auth list").contains("userpass/"));
}

fn a_capped_renewal_can_fail_the_command(shell: &Shell<'_>) {
    let token = shell.must("token create -policy=default -ttl=10m -explicit-max-ttl=1h -field=token");
    shell.must(&format!("token renew -increment=2h {token}"));
    shell.must(&format!("token renew -increment=20m -fail-if-not-fulfilled {token}"));
    shell.check_failure(&[], &["token", "renew", "-increment=2h", "-fail-if-not-fulfilled", &token], "less than the requested 7200s");
}

fn issuers_are_compared(shell: &Shell<'_>) {
    let must = |line: &str| shell.must(line);
    for mount in ["root", "int", "other"] {
        must(&format!("secrets enable -path={mount} pki"));
    }
    for mount in ["root", "other"] {
        must(&format!("write {mount}/root/generate/internal common_name={mount} issuer_name=top key_type=ec"));
    }
    let csr = format!("csr={}", must("write -field=csr int/intermediate/generate/internal common_name=int key_type=ec"));
    let cert = shell.run(&["write", "-field=certificate", "root/root/sign-intermediate", "common_name=int", &csr]).out;
    assert_eq!(shell.run(&["write", "int/intermediate/set-signed", &format!("certificate={cert}")]).code, Some(0));
    let verify = |parent: &str| {
        serde_json::from_str::<Value>(&must(&format!("pki verify-sign -format=json {parent}/issuer/top int/issuer/default")))
    };
    let all = |is: bool| json!({"subject_match": is, "path_match": false, "trust_match": is, "key_id_match": is, "signature_match": is});
    assert_eq!((verify("root").unwrap(), verify("other").unwrap()), (all(true), all(false)));
    let listed: Value = serde_json::from_str(&must("pki list-intermediates -use_names -format=json root/issuer/top root other")).unwrap();
    assert_eq!(listed, json!({"other/issuer/top": false, "root/issuer/top": true}));
}

fn authorities_are_issued_and_reissued(shell: &Shell<'_>) {
    for path in ["issue-root", "issue-child"] {
        shell.check(
            &["secrets", "enable", &format!("-path={path}"), "pki"],
            &format!("Success! Enabled the pki secrets engine at: {path}/"),
        );
    }
    assert_eq!(shell.run(&["write", "issue-root/root/generate/internal", "common_name=Root", "ttl=700h"]).code, Some(0));
    let (parent, options) = ("issue-root/issuer/default", ["common_name=Web CA", "key_type=ec", "ttl=600h"]);
    let create = [&["pki", "issue", "-issuer_name=web", "-field=issuer_name", parent, "issue-child"], options.as_slice()].concat();
    shell.check(&create, "web");
    shell.check(&["pki", "reissue", "-issuer_name=next", "-field=issuer_name", parent, "issue-child/issuer/web", "issue-child"], "next");
    let related = shell.run(&["pki", "verify-sign", "-format=json", parent, "issue-child/issuer/next"]);
    let related: Value = serde_json::from_str(&related.out).unwrap();
    assert!(related["signature_match"] == true && related["trust_match"] == true, "{related}");
    let copied = shell.run(&["read", "-field=certificate", "issue-child/issuer/next"]);
    let der = coffer::types::pem::first_block(copied.out.as_bytes()).unwrap().der;
    assert!(der.windows(6).any(|part| part == b"Web CA"), "{copied:?}");
    shell.check_failure(&[], &["pki", "issue", parent, "issue-child"], "Not enough arguments");
}

fn the_state_of_a_server_is_archived(shell: &Shell<'_>) {
    let output = shell.run(&["debug", "-duration=1s", "-metrics-interval=1s", "-output=state.tar.gz"]);
    assert!(output.code == Some(0) && output.out.contains("Success! Bundle written to: state.tar.gz"), "{output:?}");
    let archive = std::fs::File::open(shell.folder.join("state.tar.gz")).unwrap();
    let mut archive = coffer::snapshot::TarReader::new(coffer::snapshot::Gunzip::open(archive).unwrap().unwrap());
    let mut files = BTreeMap::new();
    while let Some(name) = archive.next_file().unwrap() {
        files.insert(name, std::io::read_to_string(&mut archive).unwrap());
    }
    let names = ["config", "host_info", "index", "metrics", "replication_status", "server_status"].map(|name| format!("state/{name}.json"));
    assert!(names.iter().all(|name| files.contains_key(name)) && files.contains_key("state/vault.log"), "{:?}", files.keys());
    let index: Value = serde_json::from_str(&files["state/index.json"]).unwrap();
    let metrics: Value = serde_json::from_str(&files["state/metrics.json"]).unwrap();
    assert!(index["errors"] == json!([]) && metrics.as_array().unwrap().len() == 2, "{index}");
    assert!(!shell.folder.join("state").exists());
    shell.check_failure(&[], &["debug", "-duration=1s", "-output=state"], "state.tar.gz already exists");
    shell.check_failure(&[], &["debug", "-target=secrets"], "invalid targets: secrets");
}

/// Returns the first line that `follow` prints while `cause` is repeated: only a connected client receives it.
fn first_line(shell: &Shell<'_>, follow: &[&str], cause: &[&str]) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_coffer"));
    command.args(follow).env_clear().env("VAULT_TOKEN", "root").env("HOME", shell.folder);
    let mut child = command.env("VAULT_ADDR", format!("http://{}", shell.server.address)).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let is_stopped = AtomicBool::new(false);
    let line = std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_stopped.load(Ordering::Relaxed) {
                shell.run(cause);
                std::thread::sleep(Duration::from_millis(200));
            }
        });
        let line = lines.next();
        is_stopped.store(true, Ordering::Relaxed);
        line
    });
    child.kill().unwrap();
    child.wait().unwrap();
    line.expect("the command prints a line").unwrap()
}

fn the_log_can_be_followed(shell: &Shell<'_>) {
    let line = first_line(shell, &["monitor", "-log-format=json"], &["write", "-f", "sys/step-down"]);
    let line: Value = serde_json::from_str(&line).unwrap();
    assert!(line["level"].is_string() && line["fields"]["message"].is_string(), "{line}");
    let refused = shell.run(&["monitor", "-log-level=loud"]);
    assert!(refused.code == Some(2) && refused.err.contains("unknown log level"), "{refused:?}");
}

fn events_are_printed(shell: &Shell<'_>) {
    let line = first_line(shell, &["events", "subscribe", "kv-v2/data-*"], &["kv", "put", "secret/events/a", "b=c"]);
    let event: Value = serde_json::from_str(&line).unwrap();
    let (data, metadata) = (&event["data"], &event["data"]["event"]["metadata"]);
    assert_eq!((&data["event_type"], &metadata["data_path"]), (&json!("kv-v2/data-write"), &json!("secret/data/events/a")), "{event}");
    assert!(metadata["current_version"].is_string() && !line.contains("\"c\""), "{event}");
    shell.must("namespace create tenant");
    shell.must("secrets enable -namespace=tenant -version=2 kv");
    let subscribe = ["events", "subscribe", "-namespaces=/tenant/", "-filter=data_path == \"kv/data/a\"", "kv*"];
    let event: Value = serde_json::from_str(&first_line(shell, &subscribe, &["kv", "put", "-namespace=tenant", "kv/a", "b=c"])).unwrap();
    assert_eq!(event["data"]["namespace"], "tenant/", "{event}");
    let refused = shell.run(&["events", "subscribe", "-filter=x", "kv*"]);
    assert!(refused.code == Some(2) && refused.err.contains("invalid filter"), "{refused:?}");
}
