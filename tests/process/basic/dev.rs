//! Dev server, from startup to shutdown.

use serde_json::{Value, json};

use coffer_testkit::cluster::Server;

#[test]
fn a_dev_server_serves() {
    let home = tempfile::tempdir().unwrap();
    let server = Server::dev(home.path());
    assert_eq!(server.printed("Root Token: "), "root");
    assert!(!server.printed("Unseal Key: ").is_empty());
    assert_eq!(std::fs::read_to_string(home.path().join(".vault-token")).unwrap(), "root");

    reads_what_was_written(&server);
    error_texts_match_vault(&server);
    rejects_invalid_and_large_bodies(&server);
    accepts_forms(&server);
    unwraps_with_the_wrapping_token_only(&server);
    seals_and_unseals(&server);

    assert!(server.end(), "a dev server shuts down cleanly");
    let files: Vec<_> = std::fs::read_dir(home.path()).unwrap().flatten().map(|entry| entry.file_name()).collect();
    assert_eq!(files, [".vault-token"], "the data is removed with the server");
}

#[test]
fn a_dev_server_is_unsealed_at_its_first_response() {
    let home = tempfile::tempdir().unwrap();
    let args = ["-dev", "-dev-root-token-id=root", "-dev-listen-address=127.0.0.1:0", "-log-level=warn"];
    // The server accepts connections before it has initialized itself.
    let server = Server::start_until("==> Vault server started!", &args, home.path(), |_| {});
    let health = server.call("GET", "/v1/sys/health", &[], b"");
    assert_eq!((health.status, &health.json["sealed"]), (200, &json!(false)), "{}", health.text);
}

#[test]
fn a_dev_server_with_tls_prints_its_certificate_authority() {
    let home = tempfile::tempdir().unwrap();
    let args = ["-dev", "-dev-tls", "-dev-kv-v1", "-dev-root-token-id=root", "-dev-listen-address=127.0.0.1:0", "-log-level=warn"];
    let server = Server::start(&args, home.path());
    let authority = server.printed("$ export VAULT_CACERT=").trim_matches('\'').to_owned();
    let address = server.printed("$ export VAULT_ADDR=").trim_matches('\'').to_owned();
    let coffer = |args: &[&str], authority: &str| {
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_coffer"));
        command.args(args).env_clear().envs([("VAULT_ADDR", address.as_str()), ("VAULT_CACERT", authority), ("VAULT_TOKEN", "root")]);
        let output = command.output().unwrap();
        (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned(), String::from_utf8_lossy(&output.stderr).into_owned())
    };
    let wrote = coffer(&["write", "secret/a", "b=1"], &authority);
    assert_eq!(wrote.0, Some(0), "{wrote:?}");
    assert_eq!(coffer(&["read", "-field=b", "secret/a"], &authority).1, "1", "version 1 has no data/ in its paths");
    let gauges: Value = serde_json::from_str(&coffer(&["read", "-format=json", "sys/metrics"], &authority).1).unwrap();
    let gauges = gauges["data"]["Gauges"].as_array().or_else(|| gauges["Gauges"].as_array()).expect("gauges").clone();
    let is_listener_metric =
        |gauge: &&Value| gauge["Name"] == "coffer_certificate_seconds_left" && gauge["Labels"]["certificate"] == "listener";
    let seconds_left = gauges.iter().find(is_listener_metric).expect("the listener's certificate has an expiration")["Value"].as_f64();
    assert!(seconds_left > Some(0.0), "{seconds_left:?}");
    let without_authority = coffer(&["status"], "");
    assert!(without_authority.0 == Some(1) && without_authority.2.contains("failed to verify certificate"), "{without_authority:?}");
    assert!(server.end());
    assert!(!std::path::Path::new(&authority).exists());
}

fn reads_what_was_written(server: &Server) {
    let wrote = server.json("POST", "/v1/secret/data/a", "root", &json!({"data": {"k": "v"}}));
    assert_eq!((wrote.status, &wrote.json["data"]["version"]), (200, &json!(1)), "{}", wrote.text);
    let read = server.json("GET", "/v1/secret/data/a", "root", &Value::Null);
    assert_eq!((read.status, &read.json["data"]["data"]["k"]), (200, &json!("v")), "{}", read.text);
    assert_eq!(read.header("content-type"), Some("application/json"));
    assert_eq!(read.header("cache-control"), Some("no-store"));
    for method in ["LIST", "GET"] {
        let path = if method == "GET" { "/v1/secret/metadata?list=true" } else { "/v1/secret/metadata" };
        let listed = server.json(method, path, "root", &Value::Null);
        assert_eq!((listed.status, &listed.json["data"]["keys"]), (200, &json!(["a"])), "{}", listed.text);
    }
    let me = server.json("GET", "/v1/auth/token/lookup-self", "root", &Value::Null);
    assert_eq!((me.status, &me.json["data"]["policies"]), (200, &json!(["root"])), "{}", me.text);
    let health = server.call("GET", "/v1/sys/health", &[], b"");
    assert_eq!((health.status, &health.json["standby"]), (200, &json!(false)), "{}", health.text);
    let head = server.call("HEAD", "/v1/sys/health?activecode=299", &[], b"");
    assert_eq!((head.status, head.text.as_str()), (299, ""));
}

fn error_texts_match_vault(server: &Server) {
    let check = |method: &str, path: &str, token: &str, status: u16, text: &str| {
        let response = server.json(method, path, token, &Value::Null);
        assert_eq!(response.status, status, "{method} {path}: {}", response.text);
        assert!(response.text.contains(text), "{method} {path}: {}", response.text);
    };
    check("GET", "/v1/secret/data/none", "root", 404, r#"{"errors":[]}"#);
    check("GET", "/v1/none/a", "root", 404, "no handler for route");
    check("GET", "/v1/secret/data/a", "wrong", 403, "permission denied");
    check("GET", "/v1/secret/data/a", "", 403, "permission denied");
    check("GET", "/v1/secret/../sys/mounts", "root", 400, "parent references");
    check("GET", "/elsewhere", "root", 404, r#"{"errors":[]}"#);
    check("TRACE", "/v1/secret/data/a", "root", 405, r#"{"errors":[]}"#);
}

fn rejects_invalid_and_large_bodies(server: &Server) {
    let post = |body: &[u8]| server.call("POST", "/v1/secret/data/b", &[("x-vault-token", "root")], body);
    let deep = format!("{{\"data\":{}1{}}}", "[".repeat(5000), "]".repeat(5000));
    let response = post(deep.as_bytes());
    assert_eq!(response.status, 400, "{}", response.text);
    let response = post(b"{\"data\": hunter2}");
    assert!(response.status == 400 && !response.text.contains("hunter2"), "{}", response.text);
    assert_eq!(post(b"[1]").status, 400);
    let response = post(&vec![b'x'; 32 * 1024 * 1024 + 1]);
    assert_eq!(response.status, 413, "{}", response.text);
    assert_eq!(server.json("GET", "/v1/secret/data/b", "root", &Value::Null).status, 404, "nothing was written");
}

/// The format of `curl -d policies=default -d ttl=1h`.
fn accepts_forms(server: &Server) {
    let headers = [("authorization", "Bearer root"), ("x-vault-token", ""), ("content-type", "application/x-www-form-urlencoded")];
    let created = server.call("POST", "/v1/auth/token/create", &headers, b"policies=default&ttl=1h");
    assert_eq!((created.status, &created.json["auth"]["lease_duration"]), (200, &json!(3600)), "{}", created.text);
}

fn unwraps_with_the_wrapping_token_only(server: &Server) {
    let nowhere = tempfile::tempdir().unwrap();
    for own in ["", "root", "the same"] {
        let headers = [("x-vault-token", "root"), ("x-vault-wrap-ttl", "60")];
        let wrapped = server.call("POST", "/v1/sys/wrapping/wrap", &headers, br#"{"k":"v"}"#);
        let token = wrapped.json["wrap_info"]["token"].as_str().unwrap();
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_coffer"));
        command.args(["unwrap", "-field=k", token]).env_clear().env("HOME", nowhere.path());
        command.env("VAULT_ADDR", format!("http://{}", server.address));
        command.env("VAULT_TOKEN", if own == "the same" { token } else { own });
        let output = command.output().unwrap();
        assert_eq!(String::from_utf8_lossy(&output.stdout), "v", "{own:?}: {output:?}");
    }
}

fn seals_and_unseals(server: &Server) {
    assert_eq!(server.json("PUT", "/v1/sys/seal", "root", &Value::Null).status, 204);
    let response = server.json("GET", "/v1/secret/data/a", "root", &Value::Null);
    assert_eq!((response.status, &response.json["errors"][0]), (503, &json!("Vault is sealed")), "{}", response.text);
    assert_eq!(server.call("GET", "/v1/sys/health", &[], b"").status, 503);
    let status = server.call("GET", "/v1/sys/seal-status", &[], b"");
    assert_eq!((status.status, &status.json["sealed"]), (200, &json!(true)), "{}", status.text);
    let unsealed = server.json("PUT", "/v1/sys/unseal", "", &json!({"key": server.printed("Unseal Key: ")}));
    assert_eq!((unsealed.status, &unsealed.json["sealed"]), (200, &json!(false)), "{}", unsealed.text);
    let deadline = std::time::Instant::now() + std::time::Duration::from_secs(20);
    loop {
        let read = server.json("GET", "/v1/secret/data/a", "root", &Value::Null);
        if read.status == 200 {
            assert_eq!(read.json["data"]["data"]["k"], json!("v"));
            break;
        }
        assert!(std::time::Instant::now() < deadline, "{} {}", read.status, read.text);
        std::thread::sleep(std::time::Duration::from_millis(20));
    }
}
