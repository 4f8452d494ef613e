//! A node: its configuration, its process, and control requests.
//!
//! Control requests are sent inside the node's namespace, over loopback, so network faults don't affect them. Not here: clusters
//! (`cluster`).

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::faultfs::Disk;
use super::netns::{Namespace, command};
use super::preload::Preload;
use super::process::{Process, Start};
use crate::client::http::{Connection, Reply, Request};

/// Port of each node's API. The next port is for the cluster.
pub const PORT: u16 = 8200;
/// Timeout of a control request.
const CONTROL: Duration = Duration::from_secs(15);

/// A node of a cluster under test. Workloads and faults share it.
pub struct Node {
    /// Name: `a1`, `p2`, …
    pub name: String,
    /// Name of the cluster.
    pub cluster: String,
    /// Number of the node's link.
    pub link: usize,
    /// Address in the test network.
    pub address: SocketAddr,
    /// Network namespace.
    pub namespace: Namespace,
    /// Data folder.
    pub data: PathBuf,
    start: Start,
    process: Mutex<Option<Process>>,
    preload: Mutex<Option<Preload>>,
    crashes: Mutex<Vec<String>>,
    /// Whether a failpoint may stop the process.
    is_doomed: AtomicBool,
    /// The disk, if it can fail. Must be the last field: it is unmounted after the end of the process.
    pub disk: Option<Disk>,
}

/// Settings that differ between runs.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The program under test.
    pub program: PathBuf,
    /// The preloaded library, if the run has it.
    pub preload_library: Option<PathBuf>,
    /// Lines for `storage "raft"`.
    pub storage: String,
    /// Additional stanzas.
    pub stanzas: String,
    /// Environment variables of the process.
    pub env: Vec<(String, String)>,
}

impl Node {
    /// Writes the configuration. Does not start the node.
    ///
    /// # Errors
    /// If the folder cannot be written.
    pub fn new(
        folder: &Path,
        (cluster, name, link): (&str, &str, usize),
        address: Ipv4Addr,
        others: &[Ipv4Addr],
        namespace: Namespace,
        settings: &Settings,
        disk: Option<Disk>,
    ) -> Result<Self, String> {
        let home = folder.join("nodes").join(name);
        let data = home.join("data");
        let joins: String =
            others.iter().map(|other| format!("  retry_join {{ leader_api_addr = \"http://{other}:{PORT}\" }}\n")).collect();
        let text = format!(
            "cluster_name = \"{cluster}\"\napi_addr = \"http://{address}:{PORT}\"\ncluster_addr = \"https://{address}:{}\"\n\
             disable_mlock = true\nlog_level = \"info\"\n\
             listener \"tcp\" {{\n  address = \"{address}:{PORT}\"\n  cluster_address = \"{address}:{}\"\n  tls_disable = true\n  \
             telemetry {{ unauthenticated_metrics_access = true }}\n}}\n{}\
             storage \"raft\" {{\n  path = \"{}\"\n  node_id = \"{name}\"\n{}{joins}}}\n",
            PORT + 1,
            PORT + 1,
            settings.stanzas,
            data.display(),
            settings.storage,
        );
        let config = home.join("config.hcl");
        let logs = folder.join("logs");
        let written = fs::create_dir_all(&data).and_then(|()| fs::create_dir_all(&logs)).and_then(|()| fs::write(&config, text));
        written.map_err(|error| format!("{}: {error}", home.display()))?;
        let (preload, preload_env) = settings.preload_library.as_ref().map(|library| Preload::new(library, &home)).transpose()?.unzip();
        let start = Start {
            program: settings.program.clone(),
            args: vec!["server".to_owned(), format!("-config={}", config.display())],
            env: settings.env.iter().cloned().chain(preload_env.into_iter().flatten()).collect(),
            log: logs.join(format!("{name}.log")),
            list: folder.join("processes"),
        };
        Ok(Self {
            name: name.to_owned(),
            cluster: cluster.to_owned(),
            link,
            address: SocketAddr::from((address, PORT)),
            namespace,
            data,
            start,
            process: Mutex::new(None),
            preload: Mutex::new(preload),
            crashes: Mutex::default(),
            is_doomed: AtomicBool::new(false),
            disk,
        })
    }

    fn process(&self) -> MutexGuard<'_, Option<Process>> {
        self.process.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts the process and waits until it responds. Does nothing if the process runs already.
    ///
    /// # Errors
    /// With the end of the log, if the process does not respond in time.
    pub fn start(&self) -> Result<(), String> {
        {
            let mut process = self.process();
            match process.as_mut().map(Process::ended) {
                Some(None) => return Ok(()),
                Some(Some(status)) => self.note_crash(status.to_string()),
                None => {}
            }
            *process = Some(Process::start(&self.start, &self.namespace)?);
        }
        self.wait("answers", Duration::from_secs(60), || self.has_ended() || self.get("sys/seal-status", "").is_some())?;
        if self.has_ended() { Err(format!("{}: ended as it started\n{}", self.name, self.log_end())) } else { Ok(()) }
    }

    /// The URL of the API.
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// The configuration file.
    pub fn config(&self) -> PathBuf {
        self.data.with_file_name("config.hcl")
    }

    /// Runs a command of the program under test until it ends.
    ///
    /// # Errors
    /// With its output, if it fails.
    pub fn run(&self, args: &[&str]) -> Result<(), String> {
        self.namespace.run(|| command(&self.start.program.display().to_string(), args))
    }

    /// Sends SIGTERM. [`Self::has_ended`] reports whether the process has ended.
    pub fn terminate(&self) {
        if let Some(process) = self.process().as_ref() {
            process.terminate();
        }
    }

    /// Sends SIGKILL. If the process had ended by itself, records a crash.
    pub fn kill(&self) {
        self.preload().iter_mut().for_each(Preload::cancel_stop);
        if let Some(status) = self.process().take().and_then(|mut process| process.ended()) {
            self.note_crash(status.to_string());
        }
    }

    /// Ignores an expected end of the process.
    pub fn excuse(&self) {
        *self.process() = None;
    }

    /// Sets whether the end of the process is expected, so that it is no crash.
    pub fn doom(&self, is_doomed: bool) {
        self.is_doomed.store(is_doomed, Ordering::Relaxed);
    }

    /// Sends SIGSTOP.
    pub fn pause(&self) {
        if let Some(process) = self.process().as_mut() {
            process.pause();
        }
    }

    /// Sends SIGSTOP, and stops the monotonic clocks of the process if that is possible.
    pub fn freeze(&self) {
        self.pause();
        self.preload().iter_mut().for_each(Preload::stop);
    }

    /// The settings of the preloaded library, if the run has it.
    pub fn preload(&self) -> MutexGuard<'_, Option<Preload>> {
        self.preload.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends SIGCONT.
    pub fn resume(&self) {
        self.preload().iter_mut().for_each(Preload::resume);
        if let Some(process) = self.process().as_mut() {
            process.resume();
        }
    }

    /// Reports whether the process runs and is not paused.
    pub fn is_running(&self) -> bool {
        self.process().as_mut().is_some_and(|process| !process.is_paused() && process.ended().is_none())
    }

    /// Reports whether the process ended by itself and was not restarted.
    pub fn has_ended(&self) -> bool {
        self.process().as_mut().is_some_and(|process| process.ended().is_some())
    }

    /// Exit statuses of all crashes: findings.
    pub fn crashes(&self) -> Vec<String> {
        let now = self.process().as_mut().and_then(Process::ended).map(|status| status.to_string());
        let before = self.crashes.lock().unwrap_or_else(PoisonError::into_inner).clone();
        before.into_iter().chain(now).collect()
    }

    fn note_crash(&self, how: String) {
        if !self.is_doomed.load(Ordering::Relaxed) {
            self.crashes.lock().unwrap_or_else(PoisonError::into_inner).push(how);
        }
    }

    /// Process id, if the process runs.
    pub fn pid(&self) -> Option<u32> {
        self.process().as_ref().map(Process::pid)
    }

    /// Path of the log.
    pub fn log(&self) -> &Path {
        &self.start.log
    }

    /// Sets an environment variable for later starts.
    pub fn set_env(&mut self, name: &str, value: &str) {
        self.start.env.push((name.to_owned(), value.to_owned()));
    }

    /// Sends a control request.
    pub fn ask(&self, request: &Request) -> Option<Reply> {
        self.namespace.run(|| Connection::new(self.address).call(request, CONTROL)).ok()
    }

    /// Sends a control request that reads.
    pub fn get(&self, path: &str, token: &str) -> Option<Reply> {
        self.ask(&Request::new("GET", path).with_token(token))
    }

    /// Sends a control request that writes.
    pub fn put(&self, path: &str, token: &str, body: Value) -> Option<Reply> {
        self.ask(&Request::new("PUT", path).with_token(token).with_body(body))
    }

    /// Sends a control request that must succeed, and returns the response.
    ///
    /// # Errors
    /// With the response, if it is an error.
    pub fn must(&self, path: &str, token: &str, body: Value) -> Result<Value, String> {
        let reply = self.put(path, token, body).ok_or_else(|| format!("{}: {path}: no answer", self.name))?;
        if reply.status < 300 {
            return Ok(reply.body);
        }
        Err(format!("{}: {path}: {} {}", self.name, reply.status, reply.body))
    }

    /// Status of `sys/health`: 200 active, 429 standby, 503 sealed, 501 not initialized; 0 without a response.
    pub fn health(&self) -> u16 {
        if self.is_running() { self.get("sys/health", "").map_or(0, |reply| reply.status) } else { 0 }
    }

    /// Sends unseal keys until the node is unsealed. `keys` is called for each attempt, because a rekey may change them.
    ///
    /// # Errors
    /// If that takes longer than `limit`.
    pub fn unseal(&self, keys: impl Fn() -> Vec<String>, limit: Duration) -> Result<(), String> {
        self.wait("is unsealed", limit, || {
            let is_open = |reply: Reply| reply.body["sealed"] == false;
            if self.get("sys/seal-status", "").is_some_and(is_open) {
                return true;
            }
            keys().iter().any(|key| self.put("sys/unseal", "", json!({ "key": key })).is_some_and(is_open))
        })
    }

    /// Repeats `done` until it returns true.
    ///
    /// # Errors
    /// After `limit`, with the end of the log.
    pub fn wait(&self, what: &str, limit: Duration, mut done: impl FnMut() -> bool) -> Result<(), String> {
        let begin = Instant::now();
        while !done() {
            if begin.elapsed() > limit {
                return Err(format!("{}: waited {limit:?} until it {what}\n{}", self.name, self.log_end()));
            }
            std::thread::sleep(Duration::from_millis(100));
        }
        Ok(())
    }

    fn log_end(&self) -> String {
        let log = fs::read_to_string(self.log()).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(12)..].join("\n")
    }
}
