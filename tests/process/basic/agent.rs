//! `coffer agent` next to an application without a client: files, environment variables and a local address, with a real server that
//! restarts.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use crate::support::agent::Agent;
use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::{free_ports, wait_until};

const TIMEOUT: Duration = Duration::from_secs(60);

/// Starts a server with a secret, and a role that may read it. Tokens of the role expire after six seconds.
fn prepare(folder: &Path, name: &str) -> Cluster {
    let cluster = Cluster::start(folder, name, 1);
    let (node, root) = (cluster.active(), &cluster.root);
    node.put_ok("sys/mounts/secret", root, &json!({"type": "kv", "options": {"version": "2"}}));
    node.put_ok("sys/auth/approle", root, &json!({"type": "approle"}));
    node.put_ok("sys/policies/acl/app", root, &json!({"policy": "path \"secret/data/app\" { capabilities = [\"read\"] }"}));
    node.put_ok("auth/approle/role/app", root, &json!({"role_id": "app", "token_policies": "app", "token_ttl": "6s"}));
    put(node, root, "one");
    write_credentials(node, root, folder);
    cluster
}

fn put(node: &Node, root: &str, password: &str) {
    node.put_ok("secret/data/app", root, &json!({"data": {"user": "bob", "password": password}}));
}

/// Writes the role id and a new secret id, as a provisioning tool does.
fn write_credentials(node: &Node, root: &str, folder: &Path) {
    let response = node.put_ok("auth/approle/role/app/secret-id", root, &json!({}));
    fs::write(folder.join("role-id"), "app\n").unwrap();
    fs::write(folder.join("secret-id"), response["data"]["secret_id"].as_str().unwrap()).unwrap();
}

fn login(port: u16) -> String {
    format!(
        "vault {{\n  address = \"http://127.0.0.1:{port}\"\n  retry {{ num_retries = -1 }}\n}}\n\
         auto_auth {{\n  method \"approle\" {{\n    max_backoff = \"1s\"\n    config = {{\n      role_id_file_path = \"role-id\"\n      \
         secret_id_file_path = \"secret-id\"\n    }}\n  }}\n  sink \"file\" {{ config = {{ path = \"token\" mode = 0600 }} }}\n}}\n\
         template_config {{ static_secret_render_interval = \"1s\" }}\n"
    )
}

/// Calls the agent. Returns status and body.
fn call(port: u16, method: &str, path: &str, headers: &[(&str, &str)]) -> (u16, Value) {
    let agent: ureq::Agent = ureq::Agent::config_builder().http_status_as_error(false).build().into();
    let mut request = ureq::http::Request::builder().method(method).uri(format!("http://127.0.0.1:{port}/{path}"));
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let mut response = agent.run(request.body(String::new()).unwrap()).unwrap();
    (response.status().as_u16(), serde_json::from_str(&response.body_mut().read_to_string().unwrap()).unwrap_or_default())
}

#[test]
fn rendered_secrets_survive_restarts_of_the_server() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let mut cluster = prepare(folder, "agent");
    let root = cluster.root.clone();
    let port = free_ports();
    let config = format!(
        "{}pid_file = \"pid\"\ncache {{ }}\napi_proxy {{ use_auto_auth_token = true }}\n\
         listener \"tcp\" {{\n  address = \"127.0.0.1:{port}\"\n  tls_disable = true\n  require_request_header = true\n}}\n\
         template {{\n  contents = \"{{{{ with secret \\\"secret/app\\\" }}}}{{{{ .Data.data.user }}}}:{{{{ .Data.data.password }}}}{{{{ end }}}}\"\n  \
         destination = \"etc/app.conf\"\n  perms = \"0600\"\n  exec {{ command = [\"sh\", \"-c\", \"cat etc/app.conf >> told; echo >> told\"] }}\n}}\n",
        login(cluster.active().port)
    );
    let mut agent = Agent::start(folder, &config);
    let text = |name: &str| fs::read_to_string(folder.join(name)).unwrap_or_default();
    let wait_for_text = |name: &str, expected: &str| wait_until(&format!("{name} has {expected:?}"), TIMEOUT, || text(name) == expected);

    // Login, first rendering, and the command after it.
    wait_for_text("etc/app.conf", "bob:one");
    wait_for_text("told", "bob:one\n");
    wait_until("the token file exists", TIMEOUT, || !text("token").is_empty());
    for name in ["etc/app.conf", "token"] {
        assert_eq!(folder.join(name).metadata().unwrap().permissions().mode() & 0o777, 0o600, "{name}");
    }
    assert!(!folder.join("secret-id").exists(), "the agent removes the secret id after reading it");
    assert_eq!(text("pid").trim(), agent.child.id().to_string());

    // The agent renders a new secret, and runs the command once.
    put(cluster.active(), &root, "two");
    wait_for_text("etc/app.conf", "bob:two");
    wait_for_text("told", "bob:one\nbob:two\n");

    // The agent renews the token beyond its six seconds.
    let token = text("token");
    std::thread::sleep(Duration::from_secs(9));
    assert_eq!(text("token"), token);
    assert_eq!(cluster.active().get("auth/token/lookup-self", &token).unwrap().0, 200);

    // The agent adds its token to requests without one.
    let marked = [("X-Vault-Request", "true")];
    assert_eq!(call(port, "GET", "v1/secret/data/app", &marked).1["data"]["data"]["password"], "two");
    assert_eq!(call(port, "GET", "v1/secret/data/other", &marked).0, 403);
    assert_eq!(call(port, "GET", "v1/secret/data/app", &[]).0, 412);
    assert_eq!(call(port, "GET", "agent/v1/metrics", &marked).0, 200);
    assert_eq!(call(port, "POST", "agent/v1/quit", &marked).0, 404, "quitting is disabled");

    // Rendered files remain while the server is down. The agent's token has expired when the server is back.
    cluster.nodes[0].kill();
    assert_eq!(call(port, "GET", "v1/secret/data/app", &marked).0, 502);
    std::thread::sleep(Duration::from_secs(7));
    assert_eq!(text("etc/app.conf"), "bob:two");
    let keys = cluster.keys.clone();
    cluster.restart(0, &keys);
    put(cluster.active(), &root, "three");
    wait_for_text("etc/app.conf", "bob:three");
    wait_until("the agent has a new token", TIMEOUT, || text("token") != token);

    // SIGHUP reloads a changed template.
    fs::write(folder.join("agent.hcl"), config.replace(".Data.data.user", "\\\"eve\\\"")).unwrap();
    agent.signal(Signal::SIGHUP);
    wait_for_text("etc/app.conf", "eve:three");

    agent.signal(Signal::SIGTERM);
    assert_eq!(agent.code(), Some(0));
    assert!(!folder.join("pid").exists());
    let log = text("agent.log");
    assert!(!log.contains(&token) && !log.contains("three"), "no secret is in the log");
}

#[test]
fn the_agent_exits_after_rendering_or_with_its_process() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let cluster = prepare(folder, "once");
    let (node, root) = (cluster.active(), cluster.root.clone());
    let template = "template {\n  contents = \"{{ with secret \\\"secret/data/app\\\" }}{{ .Data.data.password }}{{ end }}\"\n  destination = \"password\"\n}\n";
    let mut agent = Agent::start(folder, &format!("{}exit_after_auth = true\n{template}", login(node.port)));
    assert_eq!(agent.code(), Some(0));
    assert_eq!(fs::read_to_string(folder.join("password")).unwrap(), "one");
    assert!(!fs::read_to_string(folder.join("token")).unwrap().is_empty());

    // A process with a secret in its environment is restarted with a new value.
    write_credentials(node, &root, folder);
    let supervised = "env_template \"PASSWORD\" {\n  contents = \"{{ with secret \\\"secret/data/app\\\" }}{{ .Data.data.password }}{{ end }}\"\n}\n\
                      exec {\n  command = [\"sh\", \"-c\", \"echo $PASSWORD >> seen; [ $PASSWORD = two ] && exit 7; exec sleep 60\"]\n}\n";
    let mut agent = Agent::start(folder, &format!("{}{supervised}", login(node.port)));
    let written = || fs::read_to_string(folder.join("seen")).unwrap_or_default();
    wait_until("the process has started", TIMEOUT, || written() == "one\n");
    put(node, &root, "two");
    assert_eq!(agent.code(), Some(7));
    assert_eq!(written(), "one\ntwo\n");

    // Errors in the configuration are reported immediately.
    let mut agent =
        Agent::start(folder, &format!("{}template {{\n  contents = \"a\\n{{{{ nope }}}}\"\n  destination = \"x\"\n}}\n", login(node.port)));
    assert_eq!(agent.code(), Some(1));
    let log = fs::read_to_string(folder.join("agent.log")).unwrap();
    assert!(log.contains("agent.hcl:16, contents:2:4: function \"nope\" not defined"), "{log}");
}

#[test]
fn a_generated_configuration_passes_all_secrets_of_a_folder_to_a_process() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let cluster = prepare(folder, "generated");
    let (node, root) = (cluster.active(), &cluster.root);
    node.put_ok("secret/data/team/db", root, &json!({"data": {"pass-word": "p\"1", "user": "u1"}}));
    node.put_ok("secret/data/team/db/old", root, &json!({"data": {"user": "u2"}}));
    node.put_ok("secret/data/team/gone", root, &json!({"data": {"user": "u3"}}));
    node.put_ok("secret/delete/team/gone", root, &json!({"versions": [1]}));
    fs::write(folder.join(".vault-token"), root).unwrap();
    let generate = |arguments: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_coffer"));
        let address = format!("http://127.0.0.1:{}", node.port);
        command.env_clear().env("HOME", folder).env("VAULT_ADDR", address).current_dir(folder);
        let output = command.args(["agent", "generate-config"]).args(arguments).output().unwrap();
        (output.status.code(), String::from_utf8(output.stderr).unwrap())
    };
    assert_eq!(generate(&["-path=secret/app"]).0, Some(1));
    for path in ["secret/nothing", "secret/nothing/*"] {
        let (code, output) = generate(&["-type=env-template", &format!("-path={path}")]);
        assert!(code == Some(2) && output.contains("nothing"), "{output}");
    }
    assert!(!folder.join("agent.hcl").exists());

    assert_eq!(generate(&["-type=env-template", "-path=secret/data/app", "-path=secret/team/*"]).0, Some(0));
    let config = fs::read_to_string(folder.join("agent.hcl")).unwrap();
    assert_eq!(Agent::start(folder, &config).code(), Some(0), "the agent exits when env exits");
    let log = fs::read_to_string(folder.join("agent.log")).unwrap();
    let mut variables: Vec<&str> =
        log.lines().filter(|line| ["APP_", "DB_", "OLD_", "GONE_"].iter().any(|name| line.starts_with(name))).collect();
    variables.sort_unstable();
    assert_eq!(variables, ["APP_PASSWORD=one", "APP_USER=bob", "DB_PASS_WORD=p\"1", "DB_USER=u1", "OLD_USER=u2"], "{log}");
}

const MAY_READ: &str = r#"path "secret/*" { capabilities = ["read", "list"] }
    path "old/*" { capabilities = ["read"] }"#;
const MAY_SUBSCRIBE: &str = r#"path "sys/events/subscribe/kv*" { capabilities = ["read"] }
    path "secret/*" { capabilities = ["read", "list", "subscribe"] subscribe_event_types = ["kv*"] }
    path "old/*" { capabilities = ["read", "subscribe"] subscribe_event_types = ["kv*"] }"#;

/// Starts an agent whose token has `policy` for an hour, with one file for each template.
fn watch(folder: &Path, cluster: &Cluster, policy: &str, interval: &str, templates: &[(&str, &str)]) -> Agent {
    let (node, root) = (cluster.active(), &cluster.root);
    node.put_ok("sys/policies/acl/app", root, &json!({ "policy": policy }));
    node.put_ok("auth/approle/role/app", root, &json!({ "token_ttl": "1h" }));
    let template = |(file, contents): &(&str, &str)| format!("template {{\n  destination = {file:?}\n  contents = {contents:?}\n}}\n");
    let config = login(node.port).replace("interval = \"1s\"", &format!("interval = {interval:?}"));
    Agent::start(folder, &(config + &templates.iter().map(template).collect::<String>()))
}

#[test]
fn changed_secrets_are_rendered_without_polling() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let mut cluster = prepare(folder, "agent-events");
    let (root, keys) = (cluster.root.clone(), cluster.keys.clone());
    cluster.active().put_ok("sys/mounts/old", &root, &json!({"type": "kv"}));
    cluster.active().put_ok("old/app", &root, &json!({"password": "one"}));
    let templates = [
        ("v2", r#"{{ with secret "secret/app" }}{{ .Data.data.password }}{{ end }}"#),
        ("v1", r#"{{ with secret "old/app" }}{{ .Data.password }}{{ end }}"#),
        ("names", r#"{{ range secrets "secret/" }}{{ . }};{{ end }}"#),
    ];
    let mut agent = watch(folder, &cluster, MAY_SUBSCRIBE, "1h", &templates);
    let text = |name: &str| fs::read_to_string(folder.join(name)).unwrap_or_default();
    let wait_for_text = |name: &str, expected: &str| wait_until(&format!("{name} has {expected:?}"), TIMEOUT, || text(name) == expected);
    wait_until("the agent has subscribed", TIMEOUT, || text("agent.log").contains("subscribed to changes"));

    // The read that follows the subscription can find only one of these changes.
    for password in ["two", "three"] {
        put(cluster.active(), &root, password);
        wait_for_text("v2", password);
    }
    cluster.active().put_ok("old/app", &root, &json!({"password": "two"}));
    wait_for_text("v1", "two");
    cluster.active().put_ok("secret/data/new", &root, &json!({"data": {}}));
    wait_for_text("names", "app;new;");

    // A change while the agent is disconnected has no event.
    agent.signal(Signal::SIGSTOP);
    cluster.nodes[0].kill();
    cluster.restart(0, &keys);
    put(cluster.active(), &root, "four");
    agent.signal(Signal::SIGCONT);
    wait_for_text("v2", "four");
    put(cluster.active(), &root, "five");
    wait_for_text("v2", "five");

    agent.signal(Signal::SIGTERM);
    assert_eq!(agent.code(), Some(0));
}

#[test]
fn a_token_that_may_not_subscribe_polls() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let cluster = prepare(folder, "agent-polling");
    let _agent = watch(folder, &cluster, MAY_READ, "1s", &[("v2", r#"{{ with secret "secret/app" }}{{ .Data.data.password }}{{ end }}"#)]);
    let text = |name: &str| fs::read_to_string(folder.join(name)).unwrap_or_default();
    wait_until("the server refuses the subscription", TIMEOUT, || text("agent.log").contains("polling only"));
    let token = text("token");
    put(cluster.active(), &cluster.root, "two");
    wait_until("the agent has read the secret again", TIMEOUT, || text("v2") == "two");
    assert!(token.is_empty() || text("token") == token, "a refusal causes no new login");
}

#[test]
fn the_agent_logs_in_at_one_namespace_and_reads_from_another() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let cluster = Cluster::start(folder, "tenants", 1);
    let (node, root) = (cluster.active(), &cluster.root);
    for (path, body) in [
        ("sys/namespaces/org", json!({})),
        ("org/sys/namespaces/app", json!({})),
        ("org/sys/auth/approle", json!({"type": "approle"})),
        ("org/sys/policies/acl/app", json!({"policy": "path \"app/kv/*\" { capabilities = [\"read\"] }"})),
        ("org/auth/approle/role/app", json!({"role_id": "app", "token_policies": "app"})),
        ("org/app/sys/mounts/kv", json!({"type": "kv"})),
        ("org/app/kv/db", json!({"password": "one"})),
    ] {
        node.put_ok(path, root, &body);
    }
    let secret_id = node.put_ok("org/auth/approle/role/app/secret-id", root, &json!({}));
    fs::write(folder.join("role-id"), "app").unwrap();
    fs::write(folder.join("secret-id"), secret_id["data"]["secret_id"].as_str().unwrap()).unwrap();
    let port = free_ports();
    let login =
        login(node.port).replace("vault {", "vault {\nnamespace = \"org/app\"").replace("max_backoff", "namespace = \"org\"\nmax_backoff");
    let rest = r#"
        template { contents = "{{ with secret \"kv/db\" }}{{ .Data.password }}{{ end }}" destination = "password" }
        api_proxy { use_auto_auth_token = true prepend_configured_namespace = true }
        listener "tcp" { address = "127.0.0.1:PORT" tls_disable = true max_request_size = 8 }"#;
    let _agent = Agent::start(folder, &format!("{login}{}", rest.replace("PORT", &port.to_string())));
    wait_until("the template is rendered", TIMEOUT, || fs::read_to_string(folder.join("password")).is_ok_and(|text| text == "one"));
    assert_eq!(call(port, "GET", "v1/kv/db", &[("x-vault-namespace", "app")]).1["data"]["password"], "one");
    assert_eq!(call(port, "GET", "v1/app/kv/db", &[]).1["data"]["password"], "one");
    let too_large = ureq::put(format!("http://127.0.0.1:{port}/v1/app/kv/db")).send(r#"{"password": "two"}"#);
    assert!(matches!(too_large, Err(ureq::Error::StatusCode(413))), "{too_large:?}");
}
