//! Listeners on Unix sockets, listeners for metrics, and custom headers.

use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::process::Stdio;
use std::time::Duration;

use serde_json::json;

use coffer_testkit::cluster::{Node, Server};
use coffer_testkit::{free_ports, wait_until};

#[test]
fn each_listener_serves_what_it_is_configured_for() {
    let folder = tempfile::tempdir().unwrap();
    let (socket, config) = (folder.path().join("api.sock"), folder.path().join("c.hcl"));
    // Never started: a client of the listener for metrics.
    let metrics = Node::new(folder.path(), "metrics", "metrics", free_ports(), &[]);
    let text = format!(
        r#"storage "inmem" {{}}
        log_file = "{}/"
        listener "unix" {{ address = {socket:?} socket_mode = "660" }}
        listener "tcp" {{
          address = "127.0.0.1:{}"
          tls_disable = true
          telemetry {{ metrics_only = true unauthenticated_metrics_access = true metrics_path = "/v1/scrape" }}
        }}
        listener "tcp" {{
          address = "127.0.0.1:0"
          tls_disable = true
          telemetry {{ disallow_metrics = true }}
          custom_response_headers {{ "default" = {{ "Pragma" = ["no-cache"] }} "4xx" = {{ "Pragma" = ["a", "b"] }} }}
        }}"#,
        folder.path().display(),
        metrics.port,
    );
    std::fs::write(&config, text).unwrap();
    let server = Server::start(&[&format!("-config={}", config.display())], folder.path());
    let init = server.json("PUT", "/v1/sys/init", "", &json!({"secret_shares": 1, "secret_threshold": 1}));
    assert_eq!(init.header("pragma"), Some("no-cache"));
    let (key, root) = (init.json["keys"][0].as_str().unwrap(), init.json["root_token"].as_str().unwrap());

    let address = format!("unix://{}", socket.display());
    let env = [("VAULT_ADDR", address.as_str()), ("VAULT_TOKEN", root), ("HTTP_PROXY", "not a proxy")];
    let over_socket = |line: &str| {
        let (code, output) = metrics.coffer(&Vec::from_iter(line.split(' ')), &env);
        assert_eq!(code, 0, "{line}: {output}");
        output
    };
    over_socket(&format!("operator unseal {key}"));
    over_socket("secrets enable kv");
    over_socket("kv put kv/a b=c");
    assert_eq!(over_socket("kv get -field=b kv/a"), "c");
    assert!(over_socket("read -output-curl-string kv/a").contains(&format!("http://localhost/v1/kv/a --unix-socket {socket:?}")));
    assert_eq!(socket.metadata().unwrap().permissions().mode() & 0o777, 0o660);

    let mut subscriber = metrics.command(&["events", "subscribe", "*"]).envs(env).stdout(Stdio::piped()).spawn().unwrap();
    let mut events = BufReader::new(subscriber.stdout.take().unwrap()).lines();
    let event = std::thread::spawn(move || events.next());
    wait_until("an event arrives", Duration::from_secs(30), || !over_socket("kv put kv/a b=c").is_empty() && event.is_finished());
    subscriber.kill().and_then(|()| subscriber.wait()).unwrap();
    assert!(event.join().unwrap().unwrap().unwrap().contains("kv/a"));

    let bound = server.json("POST", "/v1/auth/token/roles/bound", root, &json!({"token_bound_cidrs": "0.0.0.0/0"}));
    assert_eq!(bound.status, 204);
    let token = over_socket("token create -role=bound -policy=default -field=token");
    assert!(metrics.coffer(&["token", "lookup"], &[env[0], ("VAULT_TOKEN", &token)]).1.contains("Code: 403"));

    let status = |path| metrics.get(path, root).unwrap().0;
    assert_eq!(["sys/metrics", "scrape", "kv/a", "sys/health"].map(status), [200, 200, 404, 404]);
    let denied = server.call("GET", "/v1/sys/metrics", &[("x-vault-token", root)], b"");
    assert_eq!((denied.status, denied.header("pragma")), (403, Some("a; b")));

    assert!(server.end() && !socket.exists());
    assert!(metrics.coffer(&["status"], &env).1.contains(&format!("dial unix {}", socket.display())));
    assert!(std::fs::read_to_string(folder.path().join("vault.log")).unwrap().contains("node stopped"));
}
