//! HashiCorp's own proxy and agent.

use std::fs;
use std::path::Path;

use serde_json::json;

use crate::support::roles::TIMEOUT;
use coffer_testkit::cluster::{Client, Node, Process, Set};
use coffer_testkit::{WithoutCloud, free_ports, require_programs, wait_until};

const POLICY: &str = r#"path "sys/events/*" { capabilities = ["read"] }
    path "kv/*" { capabilities = ["read", "list", "subscribe"] subscribe_event_types = ["*"] }"#;

/// Starts `vault agent` or `vault proxy` for a node, with a token of the user `app`.
fn start(subcommand: &str, folder: &Path, node: &Node, config: &str) -> Process {
    let [vault] = require_programs("vault", ["vault"]);
    let [token_file, config_file, log] = ["token", "hcl", "log"].map(|end| folder.join(format!("{subcommand}-{}.{end}", node.name)));
    let login = node.put_ok("auth/userpass/login/app", "", &json!({"password": "changeme"}));
    fs::write(&token_file, login["auth"]["client_token"].as_str().unwrap()).unwrap();
    let auto_auth = format!("auto_auth {{\nmethod \"token_file\" {{\nconfig = {{ token_file_path = {token_file:?} }}\n}}\n}}");
    fs::write(&config_file, format!("vault {{ address = \"http://{}\" }}\n{auto_auth}\n{config}", node.address)).unwrap();
    let mut process = Process::new(log);
    let mut command = process.command(&vault);
    process.start(command.env_clear().without_cloud().env("HOME", folder).args([subcommand, "-config"]).arg(config_file));
    process
}

fn is_cached(proxy: &Client, path: &str) -> bool {
    let response = ureq::get(format!("http://{}/v1/{path}", proxy.address)).call();
    response.is_ok_and(|response| response.headers().get("x-cache").is_some_and(|result| result == "HIT"))
}

#[test]
fn the_proxy_serves_no_deleted_version_and_the_agent_renders_a_secret() {
    let folder = tempfile::tempdir().unwrap();
    let [first, second] = Set::new(folder.path()).secondary("second").start();
    let write = |path: &str, body| second.active().put_ok(path, &second.token, &body);
    write("sys/mounts/kv", json!({"type": "kv-v2"}));
    write("sys/policies/acl/app", json!({ "policy": POLICY }));
    write("auth/userpass/users/app", json!({"password": "changeme", "policies": "app"}));
    for node in [first.active(), second.active()] {
        let proxy = Client::new(&format!("127.0.0.1:{}", free_ports()));
        let listener = format!("listener \"tcp\" {{\naddress = {:?}\ntls_disable = true\n}}", proxy.address);
        let config = format!("{listener}\napi_proxy {{ use_auto_auth_token = true }}\ncache {{ cache_static_secrets = true }}");
        let _proxy = start("proxy", folder.path(), node, &config);
        // The proxy has subscribed once it has updated a cached secret.
        write("kv/data/probe", json!({"data": {"v": "secret"}}));
        wait_until("the proxy caches", TIMEOUT, || is_cached(&proxy, "kv/data/probe"));
        let version = || proxy.get("kv/data/probe", "").unwrap().1["data"]["metadata"]["version"].take();
        let cached = version();
        wait_until("the proxy has subscribed", TIMEOUT, || {
            write("kv/data/probe", json!({"data": {"v": "secret"}}));
            version() != cached
        });
        for (method, endpoint) in [("PUT", "destroy"), ("PUT", "delete"), ("DELETE", "data"), ("DELETE", "metadata")] {
            let name = format!("{}-{endpoint}", node.name);
            let paths = [format!("kv/data/{name}"), format!("kv/data/{name}?version=1")];
            write(&paths[0], json!({"data": {"v": "secret"}}));
            paths.iter().for_each(|path| wait_until(&format!("{path} is cached"), TIMEOUT, || is_cached(&proxy, path)));
            first.active().must(method, &format!("kv/{endpoint}/{name}"), &first.root, &json!({"versions": [1]})).unwrap();
            paths.iter().for_each(|path| wait_until(&format!("{path} is gone"), TIMEOUT, || proxy.get(path, "").unwrap().0 == 404));
        }
    }

    let (file, template) = (folder.path().join("rendered"), r#"{{ with secret "kv/probe" }}{{ .Data.data.v }}{{ end }}"#);
    let _agent =
        start("agent", folder.path(), second.active(), &format!("template {{\ncontents = {template:?}\ndestination = {file:?}\n}}"));
    wait_until("the agent has rendered", TIMEOUT, || fs::read_to_string(&file).is_ok_and(|text| text == "secret"));
}
