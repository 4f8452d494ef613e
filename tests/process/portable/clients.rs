//! Applications behind the proxy and behind HAProxy, while each site in turn fails.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use super::leases::start_database;
use super::{add_app_role, enable, log_in, new_secret_id, token_in};
use crate::auto_failover::wait_until_ready;
use crate::roles::TIMEOUT;
use crate::sync_replication::{CONFIG, put_eventually};
use coffer_testkit::cluster::database::new_user;
use coffer_testkit::cluster::performance::{activate, enable_primary, status};
use coffer_testkit::cluster::{Client, Cluster, Node, Process};
use coffer_testkit::{Postgres, WithoutCloud, checkout, free_ports, require_programs, wait_until};

/// Three sites with automatic failover, each with a second listener for TLS.
struct Deployment {
    sites: [Cluster; 3],
    tls_ports: [u16; 3],
    /// Path of the certificate of all listeners.
    certificate: String,
    database: Postgres,
}

impl Deployment {
    fn start(folder: &Path) -> Self {
        let identity = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        let certificate = folder.join("tls.pem").display().to_string();
        fs::write(&certificate, identity.cert.pem()).unwrap();
        fs::write(format!("{certificate}.key"), identity.signing_key.serialize_pem()).unwrap();
        let tls_ports = [(); 3].map(|()| free_ports());
        let names = ["first", "second", "third"];
        let mut sites = [0, 1, 2].map(|at| {
            Cluster::start_with(folder, names[at], 1, |node| {
                let files = format!("tls_cert_file = {certificate:?}\ntls_key_file = \"{certificate}.key\"");
                node.configure(
                    "storage ",
                    &format!("listener \"tcp\" {{\naddress = \"127.0.0.1:{}\"\n{files}\n}}\nstorage ", tls_ports[at]),
                );
                // Secondaries unwrap their activation tokens at the first site, without a certificate authority.
                if at > 0 {
                    node.configure(&format!("http://{}", node.address), &format!("https://localhost:{}", tls_ports[at]));
                }
            })
        });
        let root = sites[0].root.clone();
        sites[0].active().put_ok("sys/mounts/shared", &root, &json!({"type": "kv"}));
        sites[0].active().put_ok("shared/app", &root, &json!({"v": "secret"}));
        add_app_role(&sites[0]);
        let database = start_database(&sites[0]);
        enable_primary(&sites[0], &json!({}));
        for at in [1, 2] {
            sites[at].token = activate(sites[0].active(), &root, &sites[at], names[at]);
        }
        enable(&sites);
        put_eventually(
            sites[0].active(),
            &root,
            CONFIG,
            &json!({"auto_failover": true, "durability": "sync-strict", "failover_cooldown": 0}),
        );
        let deployment = Self { sites, tls_ports, certificate, database };
        deployment.wait_until_ready();
        deployment
    }

    fn wait_until_ready(&self) {
        self.sites.iter().for_each(|site| wait_until_ready(&site.nodes[0], status));
    }

    /// Runs `during` while a site is killed or frozen.
    fn fail(&mut self, at: usize, signal: Signal, during: impl FnOnce()) {
        self.sites[at].nodes[0].signal(signal);
        during();
        if signal == Signal::SIGKILL {
            let keys = self.sites[0].keys.clone();
            self.sites[at].nodes[0].kill();
            self.sites[at].restart(0, &keys);
        } else {
            self.sites[at].nodes[0].signal(Signal::SIGCONT);
        }
        self.wait_until_ready();
    }

    /// Starts a proxy that has the address of the first site only.
    fn start_proxy(&self, folder: &Path) -> Node {
        let mut proxy = Node::new(folder, "proxy", "proxy", free_ports(), &[]);
        let vault = format!("vault {{\naddress = \"https://localhost:{}\"\nca_cert = {:?}\n}}", self.tls_ports[0], self.certificate);
        fs::write(
            proxy.config(),
            format!("{vault}\napi_proxy {{}}\nlistener \"tcp\" {{\naddress = {:?}\ntls_disable = true\n}}\n", proxy.address),
        )
        .unwrap();
        proxy.spawn_as("proxy");
        wait_until("the proxy has learned the other sites", TIMEOUT, || proxy.process.log_tail().contains("move to another site"));
        proxy
    }

    /// Starts HAProxy with the shipped configuration, and returns its URL.
    fn start_haproxy(&self, folder: &Path) -> (Process, String) {
        let [haproxy] = require_programs("haproxy", ["haproxy"]);
        let port = free_ports();
        let mut config =
            fs::read_to_string(checkout().join("deploy/haproxy.cfg")).unwrap().replace("bind :8200", &format!("bind 127.0.0.1:{port}"));
        for (name, tls_port) in ["first", "second", "third"].iter().zip(self.tls_ports) {
            config = config.replace(&format!("{name}.example.com:8200"), &format!("127.0.0.1:{tls_port}"));
            config = config.replace(&format!("{name}.example.com"), "localhost");
        }
        for file in ["/etc/haproxy/coffer.pem", "/etc/haproxy/coffer-ca.pem"] {
            config = config.replace(file, &self.certificate);
        }
        fs::write(folder.join("haproxy.cfg"), config).unwrap();
        let mut process = Process::new(folder.join("haproxy.log"));
        let mut command = process.command(&haproxy);
        process.start(command.args(["-db", "-n", "100", "-f"]).arg(folder.join("haproxy.cfg")));
        wait_until("HAProxy listens", TIMEOUT, || std::net::TcpStream::connect(("127.0.0.1", port)).is_ok());
        (process, format!("https://localhost:{port}"))
    }
}

/// Stops the application, also if the test fails.
struct StopGuard<'a>(&'a AtomicBool);

impl Drop for StopGuard<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::SeqCst);
    }
}

/// Sends `calls` in rounds until it `is_stopped`. Returns the errors.
fn run_application(
    client: &Client,
    token: &str,
    calls: &[(&str, &str, Value)],
    rounds: &AtomicUsize,
    is_stopped: &AtomicBool,
) -> Vec<String> {
    let mut errors = Vec::new();
    let mut longest = Duration::ZERO;
    while !is_stopped.load(Ordering::SeqCst) {
        for (method, path, body) in calls {
            let began = Instant::now();
            errors.extend(client.must(method, path, token, body).err().map(|error| format!("{error:#}")));
            longest = longest.max(began.elapsed());
        }
        rounds.fetch_add(1, Ordering::SeqCst);
        thread::sleep(Duration::from_millis(50));
    }
    println!("{rounds:?} rounds, longest request: {longest:?}");
    errors
}

#[test]
fn an_application_behind_the_proxy_gets_no_error_while_each_site_fails() {
    let folder = tempfile::tempdir().unwrap();
    let mut deployment = Deployment::start(folder.path());
    let proxy = deployment.start_proxy(folder.path());
    let token = token_in(&proxy.put_ok("auth/approle/login", "", &new_secret_id(&deployment.sites[0])));
    let [lease_id, user, password] = new_user(&proxy, &token);
    let calls = [
        ("GET", "shared/app", json!({})),
        ("PUT", "sys/leases/renew", json!({ "lease_id": lease_id })),
        ("PUT", "auth/token/renew-self", json!({})),
    ];
    let (rounds, is_stopped) = (AtomicUsize::new(0), AtomicBool::new(false));
    let errors = thread::scope(|scope| {
        let stop_guard = StopGuard(&is_stopped);
        let application = scope.spawn(|| run_application(&proxy, &token, &calls, &rounds, &is_stopped));
        for (at, signal) in [(0, Signal::SIGKILL), (1, Signal::SIGKILL), (2, Signal::SIGSTOP), (0, Signal::SIGSTOP)] {
            let login = new_secret_id(&deployment.sites[at]);
            deployment.fail(at, signal, || {
                proxy.put_ok("auth/approle/login", "", &login);
                let target = rounds.load(Ordering::SeqCst) + 3;
                wait_until("the application continues", TIMEOUT, || rounds.load(Ordering::SeqCst) >= target);
            });
        }
        drop(stop_guard);
        application.join().unwrap()
    });
    assert_eq!(errors, [""; 0]);
    deployment.database.sql_as(&user, &password, "SELECT 1").unwrap();
    wait_until("the proxy has returned", TIMEOUT, || proxy.get("sys/health", "").unwrap().1["cluster_name"] == "first");
}

#[test]
fn vaults_command_line_behind_haproxy_and_ours_with_a_list_survive_the_loss_of_the_primary() {
    let [vault] = require_programs("vault", ["vault"]);
    let folder = tempfile::tempdir().unwrap();
    let mut deployment = Deployment::start(folder.path());
    let (_haproxy, url) = deployment.start_haproxy(folder.path());
    let list = deployment.tls_ports.map(|port| format!("https://localhost:{port}")).join(",");
    let token = log_in(deployment.sites[0].active());
    let [lease_id, ..] = new_user(deployment.sites[0].active(), &token);
    let run = |program: &Path, address: &str, token: &str, args: &[&str]| {
        let env = [("VAULT_ADDR", address), ("VAULT_TOKEN", token), ("VAULT_CACERT", &deployment.certificate)];
        let output = Command::new(program).without_cloud().env("HOME", folder.path()).envs(env).args(args).output().unwrap();
        assert!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
    };
    run(&vault, &url, &token, &["kv", "get", "shared/app"]);
    let local_token = &deployment.sites[2].token;
    run(&coffer_testkit::cluster::program(), &list, local_token, &["kv", "get", "shared/app"]);
    deployment.sites[0].nodes[0].kill();
    for args in [&["kv", "get", "shared/app"][..], &["lease", "renew", &lease_id], &["token", "renew"]] {
        run(&vault, &url, &token, args);
        run(&coffer_testkit::cluster::program(), &list, &token, args);
    }
    run(&vault, &url, &token, &["lease", "revoke", "-sync", &lease_id]);
    assert_eq!(deployment.database.user_count(), 0);
}

/// A promotion restarts the services of the active node, and so interrupts the requests that have waited for it.
#[test]
fn requests_that_wait_for_a_failover_succeed_without_a_retry_of_the_client() {
    let folder = tempfile::tempdir().unwrap();
    let mut deployment = Deployment::start(folder.path());
    let primary = deployment.sites[0].active();
    let mut requests = Vec::new();
    for site in [1, 2, 1, 2] {
        let token = log_in(primary);
        let [renewed, ..] = new_user(primary, &token);
        let [revoked, ..] = new_user(primary, &token);
        requests.extend([
            (site, "sys/leases/renew", token.clone(), json!({ "lease_id": renewed })),
            (site, "sys/leases/revoke", token.clone(), json!({ "lease_id": revoked, "sync": true })),
            (site, "auth/token/renew-self", token, json!({})),
            (site, "auth/approle/login", String::new(), new_secret_id(&deployment.sites[0])),
        ]);
    }
    deployment.sites[0].nodes[0].kill();
    for site in &deployment.sites[1..] {
        wait_until("the link has closed", TIMEOUT, || site.nodes[0].process.log_tail().contains("lost the link to the primary"));
    }
    thread::scope(|scope| {
        for (site, path, token, body) in &requests {
            let client: &Client = &deployment.sites[*site].nodes[0];
            scope.spawn(move || {
                let response = client.must("PUT", path, token, body).unwrap();
                assert_ne!(response["auth"]["entity_id"], "", "{path}: {}", response["warnings"]);
            });
        }
    });
    assert_eq!(deployment.database.user_count(), 4);
}
