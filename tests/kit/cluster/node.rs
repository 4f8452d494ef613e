//! A server with a configuration file: Coffer, or another program with the Vault API.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::ops::Deref;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;

use nix::sys::signal::Signal;
use serde_json::json;

use super::{Client, Process, TIMEOUT, program};
use crate::{WithoutCloud, wait_for, wait_until};

pub struct Node {
    pub name: String,
    pub port: u16,
    /// Program to run: this build, unless a test sets another one.
    pub program: PathBuf,
    /// Additional environment variables of the server.
    pub env: Vec<(&'static str, String)>,
    pub process: Process,
    config: PathBuf,
    client: Client,
}

impl Deref for Node {
    type Target = Client;
    fn deref(&self) -> &Client {
        &self.client
    }
}

impl Node {
    /// The stanza with which tenants reach the services of a test.
    pub const EGRESS: &str = "egress {\n  namespaces = [\"*\"]\n  networks = [\"127.0.0.0/8\", \"::1\"]\n}\n";

    /// Writes the configuration of a node that joins the others automatically. Doesn't start it.
    pub fn new(folder: &Path, cluster: &str, name: &str, port: u16, others: &[u16]) -> Self {
        let folder = std::path::absolute(folder).unwrap();
        let data = folder.join(name);
        fs::create_dir_all(&data).unwrap();
        let joins: String =
            others.iter().map(|other| format!("  retry_join {{ leader_api_addr = \"http://127.0.0.1:{other}\" }}\n")).collect();
        let text = format!(
            "cluster_name = \"{cluster}\"\napi_addr = \"http://127.0.0.1:{port}\"\ncluster_addr = \"https://127.0.0.1:{cluster_port}\"\n\
             disable_mlock = true\nlog_level = \"info\"\n\
             listener \"tcp\" {{\n  address = \"127.0.0.1:{port}\"\n  cluster_address = \"127.0.0.1:{cluster_port}\"\n  tls_disable = true\n  telemetry {{ unauthenticated_metrics_access = true }}\n}}\n\
             storage \"raft\" {{\n  path = \"{path}\"\n  node_id = \"{name}\"\n{joins}}}\n{egress}",
            cluster_port = port + 1,
            path = data.display(),
            egress = Self::EGRESS,
        );
        let config = folder.join(format!("{name}.hcl"));
        fs::write(&config, text).unwrap();
        let process = Process::new(config.with_extension("log"));
        let client = Client::new(&format!("127.0.0.1:{port}"));
        Self { name: name.to_owned(), port, program: program(), env: Vec::new(), process, config, client }
    }

    /// Replaces all occurrences of `from` with `to` in the configuration of a node that is not running.
    #[track_caller]
    pub fn configure(&self, from: &str, to: &str) {
        let text = fs::read_to_string(&self.config).unwrap();
        assert!(text.contains(from), "{text} has no {from}");
        fs::write(&self.config, text.replace(from, to)).unwrap();
    }

    /// Multiplies the heartbeat interval and the election timeouts of a node that is not running by ten.
    pub fn lengthen_raft_timeouts(&self) {
        self.configure("storage \"raft\" {", "storage \"raft\" {\n  performance_multiplier = 10");
    }

    /// Starts the process and waits until it responds.
    pub fn start(&mut self) {
        self.spawn();
        self.wait_for_response();
    }

    pub(super) fn wait_for_response(&mut self) {
        wait_until("the node responds", TIMEOUT, || {
            assert!(!self.has_exited(), "{} has exited:\n{}", self.name, self.process.log_tail());
            self.get("sys/seal-status", "").is_some()
        });
    }

    /// Starts the process.
    pub fn spawn(&mut self) {
        self.spawn_as("server");
    }

    /// Starts `subcommand` with the node's configuration file.
    pub fn spawn_as(&mut self, subcommand: &str) {
        // The disk may be new.
        fs::create_dir_all(self.folder()).unwrap();
        let mut command = self.process.command(&self.program);
        // No load balancer needs the time to notice a stop.
        command.without_cloud().env("COFFER_DRAIN_TIME", "0").envs(self.env.iter().cloned()).current_dir(self.folder());
        self.process.start(command.arg(subcommand).arg(format!("-config={}", self.config.display())));
    }

    /// Returns the data folder, which is also the working folder: relative paths differ between nodes.
    pub fn folder(&self) -> PathBuf {
        self.config.with_extension("")
    }

    pub fn config(&self) -> &Path {
        &self.config
    }

    pub fn log_path(&self) -> PathBuf {
        self.process.log_path().to_owned()
    }

    /// Sends a command to the admin socket of a build with the feature `chaos`, and returns the response.
    pub fn chaos(&self, line: &str) -> String {
        let mut socket = UnixStream::connect(self.folder().join("chaos.sock")).unwrap();
        socket.write_all(format!("{line}\n").as_bytes()).unwrap();
        let mut response = String::new();
        BufReader::new(socket).read_line(&mut response).unwrap();
        response.trim_end().to_owned()
    }

    pub fn has_exited(&mut self) -> bool {
        self.process.try_wait();
        !self.is_running()
    }

    /// Waits until the process exits with an error, and returns its log.
    #[track_caller]
    pub fn wait_for_failure(&mut self) -> String {
        let status = wait_for("the process exits", TIMEOUT, || self.process.try_wait()).unwrap();
        assert_eq!(status.code(), Some(1));
        fs::read_to_string(self.log_path()).unwrap()
    }

    pub fn is_running(&self) -> bool {
        self.pid().is_some()
    }

    pub fn pid(&self) -> Option<u32> {
        self.process.pid()
    }

    /// Kills the process with SIGKILL.
    pub fn kill(&mut self) {
        self.process.kill();
    }

    #[track_caller]
    pub fn signal(&self, signal: Signal) {
        assert!(self.is_running(), "{} does not run", self.name);
        self.process.signal(signal);
    }

    /// Sends SIGTERM and waits for the exit.
    pub fn terminate(&mut self) {
        if self.is_running() {
            self.signal(Signal::SIGTERM);
            self.check_exit();
        }
    }

    /// Waits for the exit of a process after a signal, and checks the exit code.
    pub fn check_exit(&mut self) {
        assert!(self.process.wait().expect("the process runs").success(), "{} exited with an error", self.name);
    }

    /// Runs the command line against this node with additional environment variables. Returns the exit code and the complete output.
    pub fn coffer(&self, args: &[&str], env: &[(&str, &str)]) -> (i32, String) {
        let output = self.command(args).envs(env.iter().copied()).output().unwrap();
        let text = format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
        (output.status.code().unwrap_or(-1), text)
    }

    /// Returns the command line with `args`, as a client of this node.
    pub fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(program());
        command
            .args(args)
            .env_clear()
            .without_cloud()
            .env("HOME", self.config.parent().unwrap())
            .env("VAULT_ADDR", format!("http://127.0.0.1:{}", self.port));
        command
    }

    /// Provides unseal keys until the node serves.
    #[track_caller]
    pub fn unseal(&self, keys: &[String]) {
        let serves = || matches!(self.health(), 200 | 429 | 472 | 473);
        wait_until("the unsealed node serves", TIMEOUT, || {
            if serves() {
                return true;
            }
            for key in keys {
                self.put("sys/unseal", "", &json!({ "key": key }));
            }
            serves()
        });
    }
}
