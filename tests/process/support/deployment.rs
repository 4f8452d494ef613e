//! Three sites with automatic failover, behind the proxy or HAProxy.

use std::fs;
use std::path::Path;

use nix::sys::signal::Signal;
use serde_json::json;

use super::auto_failover::wait_until_ready;
use super::portable::{add_app_role, enable, start_database};
use super::roles::TIMEOUT;
use super::sync_replication::{CONFIG, put_eventually};
use coffer_testkit::cluster::performance::{activate, enable_primary, status};
use coffer_testkit::cluster::{Cluster, Node, Process};
use coffer_testkit::{Postgres, checkout, free_ports, require_programs, wait_until};

/// Three sites with automatic failover, each with a second listener for TLS.
pub struct Deployment {
    pub sites: [Cluster; 3],
    pub tls_ports: [u16; 3],
    /// Path of the certificate of all listeners.
    pub certificate: String,
    pub database: Postgres,
}

impl Deployment {
    pub fn start(folder: &Path) -> Self {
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
    pub fn fail(&mut self, at: usize, signal: Signal, during: impl FnOnce()) {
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
    pub fn start_proxy(&self, folder: &Path) -> Node {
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
    pub fn start_haproxy(&self, folder: &Path) -> (Process, String) {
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
