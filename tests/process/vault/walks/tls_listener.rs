//! A second listener of a server, for requests with a client certificate.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

use coffer_testkit::cluster::{ApiResponse, Node};
use coffer_testkit::free_ports;

#[derive(Clone)]
pub struct TlsListener {
    port: u16,
    certificate: PathBuf,
}

impl TlsListener {
    pub fn new(folder: &Path) -> Self {
        let port = free_ports();
        let certificate = folder.join(format!("listener-{port}.pem"));
        let identity = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        fs::write(&certificate, identity.cert.pem()).unwrap();
        fs::write(certificate.with_extension("key"), identity.signing_key.serialize_pem()).unwrap();
        Self { port, certificate }
    }

    pub fn config(&self) -> String {
        let Self { port, certificate } = self;
        let key = certificate.with_extension("key");
        format!("listener \"tcp\" {{\n address = \"127.0.0.1:{port}\"\n tls_cert_file = {certificate:?}\n tls_key_file = {key:?}\n}}\n")
    }

    pub fn add_to(&self, node: &Node) {
        node.configure("storage \"raft\"", &format!("{}storage \"raft\"", self.config()));
    }

    /// `identity` has a private key and its certificates, in PEM.
    pub fn post(&self, identity: &str, path: &str, token: &str, body: &Value) -> Option<ApiResponse> {
        let file = self.certificate.with_extension("client");
        fs::write(&file, identity).unwrap();
        let mut curl = Command::new("curl");
        curl.args(["-q", "-s", "--noproxy", "*", "--max-time", "40", "-w", "\n%{http_code}"]);
        curl.arg("--cacert").arg(&self.certificate).arg("--cert").arg(file);
        curl.args(["-H", &format!("X-Vault-Token: {token}"), "-H", "Content-Type: application/json", "--data-raw", &body.to_string()]);
        let output = curl.arg(format!("https://127.0.0.1:{}/v1/{path}", self.port)).output().unwrap();
        let (body, status) = str::from_utf8(&output.stdout).ok()?.rsplit_once('\n')?;
        output.status.success().then(|| (status.parse().unwrap(), serde_json::from_str(body).unwrap_or_default()))
    }
}
