//! The API server of Kubernetes with its etcd, without nodes and controllers. Both listen on loopback only.

use std::fs;
use std::net::TcpStream;
use std::ops::Deref;
use std::path::Path;

use super::{Running, command, folder, free_ports, require_programs};

/// Token with all rights.
pub const ADMINISTRATOR: &str = "administrator-token";

/// An API server with RBAC. It accepts connections before `/readyz` succeeds.
pub struct Kubernetes {
    /// Self-signed certificate for `localhost`, in DER.
    pub certificate: Vec<u8>,
    // Dropped in this order.
    server: Running,
    _etcd: Running,
}

fn is_listening(running: &Running) -> bool {
    TcpStream::connect(("127.0.0.1", running.port)).is_ok()
}

impl Kubernetes {
    /// Starts a server.
    pub fn start() -> Self {
        let [program, etcd] = require_programs("kubernetes", ["kube-apiserver", "etcd"]);
        let start = move |folder: &Path, port: u16| {
            let (clients, peers) = (format!("http://127.0.0.1:{port}"), format!("http://127.0.0.1:{}", free_ports()));
            let mut server = command(&etcd, folder);
            server.args(["--data-dir=data", "--listen-client-urls", &clients, "--advertise-client-urls", &clients]);
            server.args(["--listen-peer-urls", &peers, "--initial-advertise-peer-urls", &peers]);
            server.arg(format!("--initial-cluster=default={peers}"));
            server
        };
        let etcd = Running::serve(folder(), start, is_listening);

        let (files, identity) = (folder(), rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap());
        fs::write(files.path().join("cert.pem"), identity.cert.pem()).unwrap();
        fs::write(files.path().join("key.pem"), identity.signing_key.serialize_pem()).unwrap();
        fs::write(files.path().join("tokens.csv"), format!("{ADMINISTRATOR},admin,admin,system:masters\n")).unwrap();
        let etcd_port = etcd.port;
        let start = move |folder: &Path, port: u16| {
            let mut server = command(&program, folder);
            server.args([format!("--secure-port={port}"), format!("--etcd-servers=http://127.0.0.1:{etcd_port}")]);
            server.args(["--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none"]);
            server.args(["--tls-cert-file=cert.pem", "--tls-private-key-file=key.pem", "--token-auth-file=tokens.csv"]);
            server.args(["--service-account-key-file=cert.pem", "--service-account-signing-key-file=key.pem"]);
            server.args(["--service-account-issuer=https://localhost", "--service-cluster-ip-range=10.0.0.0/24"]);
            server.arg("--authorization-mode=RBAC");
            server
        };
        Self { certificate: identity.cert.der().to_vec(), server: Running::serve(files, start, is_listening), _etcd: etcd }
    }
}

impl Deref for Kubernetes {
    type Target = Running;
    fn deref(&self) -> &Running {
        &self.server
    }
}
