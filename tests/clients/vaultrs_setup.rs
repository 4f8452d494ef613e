//! Starts the servers of a test on loopback: the one in `VAULT_BIN`, PostgreSQL, and the mocks in `mocks.mjs`.

use std::future::Future;
use std::io::{BufRead, BufReader};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::{MetadataExt, chown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use rcgen::{CertificateParams, Issuer, KeyPair};
use tempfile::TempDir;
use vaultrs::client::{VaultClient, VaultClientSettingsBuilder};

pub const KUB_ACCOUNT_NAME: &str = "vault-auth";
pub const KUB_NAMESPACE: &str = "default";
pub const POSTGRES_USER: &str = "postgres";
pub const POSTGRES_PASSWORD: &str = "postgres";
/// PostgreSQL refuses to run as root.
const NOBODY: u32 = 65_534;

#[derive(Clone, Copy, PartialEq)]
enum Mode {
    Dev,
    Tls,
    Production,
}

pub struct TestBuilder {
    mode: Mode,
    mocks: bool,
    postgres: bool,
}

impl TestBuilder {
    fn of(mode: Mode) -> Self {
        Self { mode, mocks: false, postgres: false }
    }

    pub fn new() -> Self {
        Self::of(Mode::Dev)
    }

    pub fn new_prod() -> Self {
        Self::of(Mode::Production)
    }

    pub fn new_tls() -> Self {
        Self::of(Mode::Tls)
    }

    pub fn with_postgres(self) -> Self {
        Self { postgres: true, ..self }
    }

    pub fn with_nginx(self) -> Self {
        Self { mocks: true, ..self }
    }

    pub fn with_oidc(self) -> Self {
        Self { mocks: true, ..self }
    }

    pub async fn check<F, Fut>(self, test_fn: F)
    where
        F: FnOnce(Test) -> Fut,
        Fut: Future<Output = ()>,
    {
        let mocks = self.mocks.then(start_mocks);
        let postgres = self.postgres.then(start_postgres);
        let folder = tempfile::tempdir().unwrap();
        let (server, client, ca_cert) = start_server(self.mode, folder.path());
        test_fn(Test { client, ca_cert, mocks, postgres, _server: server, _folder: folder }).await;
    }
}

pub struct Test {
    client: VaultClient,
    ca_cert: Option<PathBuf>,
    mocks: Option<(Running, String)>,
    postgres: Option<(Running, String, TempDir)>,
    _server: Running,
    _folder: TempDir,
}

impl Test {
    pub fn client(&self) -> &VaultClient {
        &self.client
    }

    pub fn client_mut(&mut self) -> &mut VaultClient {
        &mut self.client
    }

    /// `HOST:PORT`, without a scheme.
    pub fn postgres_url(&self) -> Option<&str> {
        self.postgres.as_ref().map(|(_, url, _)| url.as_str())
    }

    pub fn nginx_url(&self) -> Option<&str> {
        self.mocks.as_ref().map(|(_, url)| url.as_str())
    }

    pub fn oidc_url(&self) -> Option<&str> {
        self.nginx_url()
    }

    pub fn ca_cert(&self) -> Option<&Path> {
        self.ca_cert.as_deref()
    }
}

/// Kills the process on drop.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The next port is free too: servers use it as their cluster port.
fn free_port() -> u16 {
    loop {
        let first = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = first.local_addr().unwrap().port();
        if port < u16::MAX && TcpListener::bind(("127.0.0.1", port + 1)).is_ok() {
            return port;
        }
    }
}

fn wait_for(server: &mut Running, port: u16, log: &Path) {
    let start = Instant::now();
    while TcpStream::connect(SocketAddr::from(([127, 0, 0, 1], port))).is_err() {
        assert!(server.0.try_wait().unwrap().is_none(), "the server exited: {}", std::fs::read_to_string(log).unwrap_or_default());
        assert!(start.elapsed() < Duration::from_secs(60), "the server does not listen");
        std::thread::sleep(Duration::from_millis(50));
    }
}

fn start_server(mode: Mode, folder: &Path) -> (Running, VaultClient, Option<PathBuf>) {
    let port = free_port();
    let mut listener = serde_json::json!({ "address": format!("127.0.0.1:{port}") });
    let mut client = VaultClientSettingsBuilder::default();
    let mut ca_cert = None;
    if mode == Mode::Tls {
        let certs = generate_certs();
        let write = |name: &str, text: &str| {
            std::fs::write(folder.join(name), text).unwrap();
            folder.join(name)
        };
        let ca = write("ca_cert.crt", &certs.ca_cert);
        listener["tls_cert_file"] = write("vault_server.crt", &certs.vault_cert).to_str().into();
        listener["tls_key_file"] = write("vault_server.key", &certs.vault_key).to_str().into();
        listener["tls_client_ca_file"] = ca.to_str().into();
        listener["tls_min_version"] = "tls13".into();
        client.identity(Some(reqwest::Identity::from_pem(&certs.client_bundle).unwrap()));
        client.ca_certs(vec![ca.to_str().unwrap().to_owned()]);
        ca_cert = Some(ca);
    } else {
        listener["tls_disable"] = "true".into();
    }
    let config = serde_json::json!({
        "listener": [{ "tcp": listener }], "storage": [{ "inmem": {} }], "disable_mlock": true, "log_level": "trace",
    });
    let file = folder.join("local.json");
    std::fs::write(&file, config.to_string()).unwrap();

    let program = std::env::var_os("VAULT_BIN").expect("VAULT_BIN is the path of the server binary");
    let mut command = Command::new(program);
    command.arg("server").current_dir(folder).env("HOME", folder);
    // Like the container image: dev mode adds a listener to the configured one.
    let dev_port = if mode == Mode::Dev { port } else { free_port() };
    if mode != Mode::Dev {
        command.arg(format!("-config={}", file.display()));
    }
    if mode != Mode::Production {
        command.args(["-dev", "-dev-root-token-id=root", &format!("-dev-listen-address=127.0.0.1:{dev_port}")]);
        client.token("root");
    }
    let log = std::fs::File::create(folder.join("log")).unwrap();
    let mut server = Running(command.stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap());
    wait_for(&mut server, port, &folder.join("log"));
    client.address(if mode == Mode::Tls { format!("https://localhost:{port}") } else { format!("http://127.0.0.1:{port}") });
    (server, VaultClient::new(client.build().unwrap()).unwrap(), ca_cert)
}

fn start_mocks() -> (Running, String) {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/api_tests/common/mocks.mjs");
    let mut node = Running(Command::new("node").arg(script).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap());
    let mut port = String::new();
    BufReader::new(node.0.stdout.take().unwrap()).read_line(&mut port).unwrap();
    (node, format!("http://127.0.0.1:{}", port.trim()))
}

fn start_postgres() -> (Running, String, TempDir) {
    let folder = tempfile::tempdir().unwrap();
    let is_root = std::fs::metadata("/proc/self").unwrap().uid() == 0;
    if is_root {
        chown(folder.path(), Some(NOBODY), Some(NOBODY)).unwrap();
    }
    std::fs::write(folder.path().join("password"), POSTGRES_PASSWORD).unwrap();
    let versions = std::fs::read_dir("/usr/lib/postgresql").expect("apt-get install postgresql");
    let programs = versions.flatten().next().unwrap().path().join("bin");
    let command = |program: &str| {
        let mut command = Command::new(programs.join(program));
        if is_root {
            command.uid(NOBODY).gid(NOBODY);
        }
        command.current_dir(folder.path()).env("LC_ALL", "C").args(["-D", "data"]).stdin(Stdio::null());
        command
    };
    let output = command("initdb").args(["--no-sync", "--auth=scram-sha-256", "--pwfile=password", "-U", POSTGRES_USER]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let port = free_port();
    let log = std::fs::File::create(folder.path().join("log")).unwrap();
    let mut postgres = command("postgres");
    postgres.args(["-h", "127.0.0.1", "-k", "", "-F", "-p", &port.to_string()]).stdout(log.try_clone().unwrap()).stderr(log);
    let mut server = Running(postgres.spawn().unwrap());
    wait_for(&mut server, port, &folder.path().join("log"));
    // The user that tests of static roles manage.
    let create_role = || {
        let mut psql = Command::new("psql");
        psql.args(["-h", "127.0.0.1", "-p", &port.to_string(), "-U", POSTGRES_USER, "-c", "CREATE ROLE app LOGIN"]);
        psql.env("PGPASSWORD", POSTGRES_PASSWORD).output().is_ok_and(|output| output.status.success())
    };
    while !create_role() {
        std::thread::sleep(Duration::from_millis(50));
    }
    (server, format!("127.0.0.1:{port}"), folder)
}

struct Certs {
    ca_cert: String,
    vault_key: String,
    vault_cert: String,
    client_bundle: Vec<u8>,
}

fn generate_certs() -> Certs {
    let mut ca = CertificateParams::new([]).unwrap();
    ca.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let ca_key = KeyPair::generate().unwrap();
    let ca_cert = ca.self_signed(&ca_key).unwrap().pem();
    let issuer = Issuer::new(ca, ca_key);
    let signed = |names: Vec<String>| {
        let key = KeyPair::generate().unwrap();
        let cert = CertificateParams::new(names).unwrap().signed_by(&key, &issuer).unwrap();
        (cert.pem(), key.serialize_pem())
    };
    let (vault_cert, vault_key) = signed(vec!["localhost".to_owned()]);
    let (client_cert, client_key) = signed(vec![]);
    Certs { ca_cert, vault_key, vault_cert, client_bundle: (client_cert + &client_key).into_bytes() }
}
