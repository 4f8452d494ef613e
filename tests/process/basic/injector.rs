//! `coffer agent` with configurations as the injector of HashiCorp's Helm chart writes them: an init container, then a sidecar.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};

use crate::support::agent::Agent;
use coffer_testkit::cluster::Cluster;
use coffer_testkit::wait_until;

const TIMEOUT: Duration = Duration::from_secs(60);

/// A pod whose login and leases are in the namespace `team`.
struct Pod<'f> {
    cluster: Cluster,
    folder: &'f Path,
}

impl<'f> Pod<'f> {
    fn new(folder: &'f Path, name: &str, lease_ttl: &str) -> Self {
        let cluster = Cluster::start(folder, name, 1);
        let put = |path: &str, body: Value| cluster.active().put_ok(path, &cluster.root, &body);
        put("sys/namespaces/team", json!({}));
        put("team/sys/mounts/ssh", json!({"type": "ssh", "config": {"default_lease_ttl": lease_ttl}}));
        put("team/ssh/roles/otp", json!({"key_type": "otp", "default_user": "ann", "cidr_list": "192.0.2.0/24"}));
        put("team/sys/policies/acl/app", json!({"policy": "path \"ssh/creds/otp\" { capabilities = [\"update\"] }"}));
        put("team/sys/auth/approle", json!({"type": "approle"}));
        let role = json!({"role_id": "app", "token_policies": "app", "bind_secret_id": false, "token_bound_cidrs": "127.0.0.1"});
        put("team/auth/approle/role/app", role);
        fs::write(folder.join("role-id"), "app").unwrap();
        fs::write(folder.join("service-account"), "token of the service account").unwrap();
        Self { cluster, folder }
    }

    /// Starts an agent that writes its token to `NAME.token`, and the id of its lease to `NAME.lease`.
    fn start(&self, name: &str, is_init: bool) -> Agent {
        let method =
            json!({"type": "approle", "mount_path": "auth/approle", "namespace": "team", "config": {"role_id_file_path": "role-id"}});
        let contents = r#"{{ with secret "ssh/creds/otp" "ip=192.0.2.1" }}{{ .LeaseID }}{{ end }}"#;
        let config = json!({
            "auto_auth": {"method": method, "sink": [{"type": "file", "config": {"path": format!("{name}.token")}}]},
            "exit_after_auth": is_init,
            "vault": {"address": format!("http://127.0.0.1:{}", self.cluster.active().port)},
            "template": [{"destination": format!("{name}.lease"), "contents": contents}],
            "cache": {"persist": {"type": "kubernetes", "path": ".", "service_account_token_file": "service-account"}},
            "template_config": {"exit_on_retry_failure": true},
            "disable_idle_connections": ["auto-auth"],
            "disable_keep_alives": ["caching", "templating"],
        });
        Agent::start(self.folder, &config.to_string())
    }

    /// Waits for the token and the lease of an agent.
    fn credentials(&self, name: &str) -> [String; 2] {
        let paths = ["token", "lease"].map(|kind| self.folder.join(format!("{name}.{kind}")));
        wait_until("the agent has written its files", TIMEOUT, || paths.iter().all(|path| path.exists()));
        paths.map(|path| fs::read_to_string(path).unwrap())
    }

    fn run_init_container(&self) -> [String; 2] {
        let _init = self.start("init", true);
        let credentials = self.credentials("init");
        wait_until("the cache is saved", TIMEOUT, || self.folder.join("coffer-agent-cache").exists());
        credentials
    }
}

#[test]
fn the_sidecar_continues_with_the_token_and_the_leases_of_the_init_container() {
    let folder = tempfile::tempdir().unwrap();
    let pod = Pod::new(folder.path(), "injected", "1h");
    let first = pod.run_init_container();
    let _sidecar = pod.start("sidecar", false);
    assert_eq!(pod.credentials("sidecar"), first);
    let log = fs::read_to_string(folder.path().join("agent.log")).unwrap();
    assert!(!log.contains("WARN"), "{log}");
}

#[test]
fn the_sidecar_replaces_a_lease_of_the_init_container_that_ends() {
    let folder = tempfile::tempdir().unwrap();
    let pod = Pod::new(folder.path(), "expiring", "3s");
    let [token, lease] = pod.run_init_container();
    let _sidecar = pod.start("sidecar", false);
    wait_until("the sidecar has another lease", TIMEOUT, || pod.credentials("sidecar")[1] != lease);
    assert_eq!(pod.credentials("sidecar")[0], token);
}

#[test]
fn the_sidecar_logs_in_again_if_the_saved_token_is_revoked() {
    let folder = tempfile::tempdir().unwrap();
    let pod = Pod::new(folder.path(), "revoked", "1h");
    let [token, lease] = pod.run_init_container();
    // The injector's hook names no namespace.
    pod.cluster.active().put_ok("auth/token/revoke-self", &token, &json!({}));
    let _sidecar = pod.start("sidecar", false);
    let [new_token, new_lease] = pod.credentials("sidecar");
    assert!(new_token != token && new_lease != lease);
}

#[test]
fn without_keep_alives_the_agent_closes_each_connection() {
    let (folder, server) = (tempfile::tempdir().unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
    fs::write(folder.path().join("token"), "hvs.token").unwrap();
    let method = json!({"type": "token_file", "config": {"token_file_path": "token"}});
    let config = json!({
        "auto_auth": {"method": method, "sink": [{"type": "file", "config": {"path": "sink"}}]},
        "vault": {"address": format!("http://{}", server.local_addr().unwrap())},
        "disable_keep_alives": ["auto-auth"],
    });
    let _agent = Agent::start(folder.path(), &config.to_string());
    server.set_nonblocking(true).unwrap();
    let mut accepted = None;
    wait_until("the agent connects", TIMEOUT, || {
        accepted = server.accept().ok();
        accepted.is_some()
    });
    let (stream, _) = accepted.unwrap();
    stream.set_nonblocking(false).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let mut lines = BufReader::new(&stream).lines().map(Result::unwrap);
    lines.find(String::is_empty).unwrap();
    (&stream).write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}").unwrap();
    assert_eq!(lines.next(), None);
}
