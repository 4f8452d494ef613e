//! The request and the prompt of `operator finish-upgrade`.

use std::io::Write;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use crate::support::scripted_server::{ScriptedServer, json_response};
use coffer_testkit::cluster::program;

/// Runs the command in a script, or on a terminal on which `typed` is entered.
fn finish(server: &ScriptedServer, typed: Option<&str>) -> (i32, String) {
    let line = format!("'{}' operator finish-upgrade -namespace=team", program().display());
    let shell: &[&str] = if typed.is_some() { &["script", "-qec", &line, "/dev/null"] } else { &["sh", "-c", &line] };
    let mut command = Command::new(shell[0]);
    command.args(&shell[1..]).env_clear().env("VAULT_ADDR", &server.url).env("VAULT_TOKEN", "token");
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut stdin = child.stdin.take().unwrap();
    stdin.write_all(typed.unwrap_or_default().as_bytes()).unwrap();
    let output = child.wait_with_output().unwrap();
    (output.status.code().unwrap(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

#[test]
fn a_script_finishes_at_once_and_a_terminal_after_yes() {
    let server = ScriptedServer::start(|_| json_response(204, &Value::Null));
    assert_eq!(finish(&server, None), (0, "Success! The upgrade is finished.\n".to_owned()));
    let request = server.take_requests().concat();
    assert!(request.starts_with("POST /v1/sys/upgrade/finish ") && !request.contains("team"), "{request}");

    for (input, code, requests) in [("no\n", 1, 0), ("yes\n", 0, 1)] {
        let (actual, output) = finish(&server, Some(input));
        assert!(actual == code && output.contains("Type yes"), "{output}");
        assert_eq!(server.take_requests().len(), requests);
    }
}

#[test]
fn a_refusal_names_the_node() {
    let server = ScriptedServer::start(|_| json_response(503, &json!({ "errors": ["us-2 does not respond"] })));
    let (code, output) = finish(&server, None);
    assert!(code == 2 && output.contains("us-2 does not respond"), "{output}");
}
