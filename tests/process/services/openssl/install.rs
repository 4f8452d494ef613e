//! Follows "A cluster" of `docs/tasks/install.md`: three nodes with TLS from a private certificate authority.
//!
//! A machine is a folder and a pair of ports on loopback. `systemctl`, `sudo`, copying files and typing keys are simulated.

use std::fs;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::json;

use crate::support::follow::{InitOutput, blocks, commands};
use crate::support::manual::bash;
use coffer_testkit::cluster::Node;
use coffer_testkit::{free_ports, wait_until};

const HEADING: &str = "A cluster";
const TIMEOUT: Duration = Duration::from_secs(60);

struct Machine {
    node: Node,
    /// Stands for `/etc/coffer` and the operator's home folder.
    home: PathBuf,
    /// The `export` commands that the operator has typed.
    exports: String,
}

impl Machine {
    fn new(folder: &Path, number: usize, port: u16) -> Self {
        let home = folder.join(format!("home-{number}"));
        fs::create_dir(&home).unwrap();
        Self { node: Node::new(folder, "primary", &format!("node-{number}"), port, &[]), home, exports: String::new() }
    }

    /// Translates the name, paths and addresses of the page into those of this machine and its peers at `ports`.
    fn localize(&self, text: &str, ports: &[u16]) -> String {
        let own = self.node.port;
        let mut text = text
            .replace("node-1", &self.node.name)
            .replace("/etc/coffer", &self.home.display().to_string())
            .replace("/var/lib/coffer", &self.node.folder().display().to_string())
            .replace("\napi_addr     = \"https://10.0.0.1:8200", &format!("\napi_addr = \"https://127.0.0.1:{own}"))
            .replace("10.0.0.1:8201", &format!("127.0.0.1:{}", own + 1))
            .replace("0.0.0.0:8200", &format!("127.0.0.1:{own}"));
        for (number, port) in (1..).zip(ports) {
            text = text.replace(&format!("10.0.0.{number}:8200"), &format!("127.0.0.1:{port}"));
        }
        assert!(!text.contains("10.0.0."), "only loopback addresses may remain: {text}");
        text
    }

    /// Runs a command with a line of input. Returns its output, or its errors if it fails.
    fn run(&self, command: &str, input: &str) -> Result<String, String> {
        let output = bash(&self.home, &format!("{}echo '{input}' | {command}", self.exports));
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        if output.status.success() { Ok(text(&output.stdout)) } else { Err(format!("{command}: {}", text(&output.stderr))) }
    }

    /// Runs one command of the page.
    fn follow(&mut self, command: &str, init: &mut Option<InitOutput>) {
        if command.starts_with("export") {
            self.exports += &format!("{command}\n");
        } else if command.starts_with("systemctl restart") {
            self.node.spawn();
            wait_until("the node listens", TIMEOUT, || TcpStream::connect(("127.0.0.1", self.node.port)).is_ok());
        } else if command.starts_with("coffer operator init") {
            *init = Some(InitOutput::of(&self.run(command, "").unwrap()));
        } else if command.starts_with("coffer operator unseal") {
            let mut keys = init.as_ref().unwrap().keys[..2].iter().cycle();
            wait_until("the node is unsealed", TIMEOUT, || {
                self.run(command, keys.next().unwrap()).is_ok() && self.run("coffer status", "").is_ok()
            });
        } else if command.starts_with("coffer login") {
            wait_until("the operator is logged in", TIMEOUT, || self.run(command, &init.as_ref().unwrap().root).is_ok());
        } else if command.contains("# until it shows three voters") {
            let voters = |peers: String| peers.lines().filter(|line| line.trim_end().ends_with("true")).count();
            wait_until("all nodes are voters", TIMEOUT, || self.run(command, "").map(voters) == Ok(3));
        } else if !command.starts_with("systemctl enable") {
            self.run(command, "").unwrap();
        }
    }
}

#[test]
fn a_cluster_forms_with_certificates_of_a_private_authority() {
    coffer_testkit::require_programs("openssl", ["openssl"]);
    let folder = tempfile::tempdir().unwrap();
    let ports = [free_ports(), free_ports(), free_ports()];
    let mut machines: Vec<_> = (1..).zip(ports).map(|(number, port)| Machine::new(folder.path(), number, port)).collect();
    let config = blocks(HEADING, "hcl").concat();
    for machine in &machines {
        fs::write(machine.node.config(), machine.localize(&config, &ports)).unwrap();
    }

    let mut init = None;
    for (target, command) in commands(HEADING) {
        if target == "admin" {
            let output = bash(folder.path(), &format!("set -e; {}", command.replace("10.0.0.$n", "127.0.0.1")));
            assert!(output.status.success(), "{command}: {}", String::from_utf8_lossy(&output.stderr));
            continue;
        }
        // `install` reads the files where the administrator has created them.
        let command = command.trim_start_matches("sudo ").replace(" -g coffer", "");
        let command = if command.starts_with("install ") { format!("(cd .. && {command})") } else { command };
        for machine in machines.iter_mut().filter(|machine| target == "each" || target == machine.node.name) {
            machine.follow(&machine.localize(&command, &ports), &mut init);
        }
    }

    let root = init.unwrap().root;
    machines[1].run(&format!("VAULT_TOKEN={root} coffer write cubbyhole/app password=s3cr3t"), "").unwrap();
    assert_eq!(machines[2].run(&format!("VAULT_TOKEN={root} coffer read -field=password cubbyhole/app"), "").unwrap().trim(), "s3cr3t");
    let untrusted = machines[0].run("env -u VAULT_CACERT coffer status", "").unwrap_err();
    assert!(untrusted.contains("UnknownIssuer") && untrusted.contains("set VAULT_CACERT"), "{untrusted}");
}

#[test]
fn a_node_that_cannot_join_names_the_reason_and_the_fix() {
    coffer_testkit::require_programs("openssl", ["openssl"]);
    let folder = tempfile::tempdir().unwrap();
    let [private, sealed, stopped] = [free_ports(), free_ports(), free_ports()];
    let create = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc";
    let leaf = "-CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1";
    let script = format!("{create} -subj /CN=ca -keyout ca.key -out ca.crt && {create} -subj /CN=node {leaf} -keyout tls.key -out tls.crt");
    assert!(bash(folder.path(), &script).status.success());
    let mut with_tls = Node::new(folder.path(), "primary", "private", private, &[]);
    let files = format!("tls_cert_file = \"{0}/tls.crt\"\n tls_key_file = \"{0}/tls.key\"", folder.path().display());
    with_tls.configure("tls_disable = true", &files);
    with_tls.spawn();
    wait_until("the node listens", TIMEOUT, || TcpStream::connect(("127.0.0.1", private)).is_ok());
    let mut leader = Node::new(folder.path(), "primary", "sealed", sealed, &[]);
    leader.start();
    let init = leader.put_ok("sys/init", "", &json!({ "secret_shares": 1, "secret_threshold": 1 }));
    let key = init["keys"][0].as_str().unwrap();
    let mut node = Node::new(folder.path(), "primary", "joining", free_ports(), &[private, sealed, stopped]);
    node.configure(&format!("http://127.0.0.1:{private}"), &format!("https://ann:s3cr3t@127.0.0.1:{private}"));
    node.start();

    let fixes = ["leader_ca_cert_file", "check leader_api_addr", "Vault is sealed: unseal that node"];
    let names = |fixes: &[&str], output: &str| fixes.iter().all(|fix| output.contains(fix)) && !output.contains("s3cr3t");
    wait_until("the status has all reasons", TIMEOUT, || names(&fixes, &node.coffer(&["status"], &[]).1));
    let (code, output) = node.coffer(&["operator", "unseal", key], &[]);
    assert!(code == 2 && names(&fixes, &output), "{output}");
    let config = format!("-config={}", node.config().display());
    let (code, output) = node.coffer(&["operator", "diagnose", "-skip=listener", "-skip=storage", &config], &[]);
    assert!(code == 2 && names(&fixes[..2], &output), "{output}");
    with_tls.kill();
    let (_, output) = node.coffer(&["operator", "diagnose", "-skip=listener", "-skip=storage", &config], &[]);
    assert!(!output.lines().any(|line| line.contains("join") && line.contains("warning")), "a stopped node is no fault: {output}");
    wait_until("the log has all reasons as warnings", TIMEOUT, || {
        let log = fs::read_to_string(node.log_path()).unwrap();
        names(&fixes, &log.lines().filter(|line| line.contains("WARN")).collect::<String>())
    });
}
