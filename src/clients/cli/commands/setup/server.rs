//! The server of this machine: starts it, initializes it, and waits for its states.

use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::machine::{Machine, Progress, Stage};
use crate::call::ApiCall;
use crate::client::Client;
use crate::commands::site::texts;
use crate::config::Connection;
use crate::failure::Failure;
use crate::files;
use crate::invocation::Invocation;
use coffer_authority::Authority;
use coffer_types::{Secret, go_duration};

/// File in the data folder. A server that starts with it deletes its cluster, and then the file. Contains the reason.
pub const INCOMPLETE_CLUSTER_FILE: &str = "self-init-incomplete";

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval at which a wait prints its reason.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// The API of this machine's node.
pub struct LocalServer<'a> {
    run: &'a Invocation,
    machine: &'a Machine,
    pub client: Client,
}

/// Returns a client that trusts only `ca_pem`, and follows no redirect.
pub fn pinned_client(url: &str, ca_pem: Option<&str>) -> Result<Client, Failure> {
    Client::at(Connection::pinned(url, ca_pem))
}

/// Reads a status without a token. The error is one line.
pub fn probe(client: &Client, path: &str) -> Result<Value, String> {
    let status = client.clone().with_call_timeout(PROBE_TIMEOUT).data(ApiCall::get(path));
    status.map_err(|error| Vec::from_iter(error.to_string().split_whitespace()).join(" "))
}

/// Runs a command that controls the server. `effect` completes "The server has not".
pub fn shell(command: &str, effect: &str) -> Result<(), Failure> {
    // Standard output is reserved for the keys.
    let status = Command::new("/bin/sh").args(["-c", command]).stdin(Stdio::null()).stdout(std::io::stderr()).status();
    match status.map_err(|error| Failure::local(format!("cannot run /bin/sh: {error}")))? {
        status if status.success() => Ok(()),
        status => Err(Failure::local(format!("The server has not {effect} ({status}). See its log, and run this command again."))),
    }
}

impl<'a> LocalServer<'a> {
    pub fn new(run: &'a Invocation, machine: &'a Machine, ca_pem: Option<&str>) -> Result<Self, Failure> {
        Ok(Self { run, machine, client: pinned_client(&machine.address.api_url(), ca_pem)? })
    }

    /// Polls until `check` succeeds. Its error is the reason for waiting.
    pub fn wait_until<T>(&self, event: &str, check: impl Fn() -> Result<T, String>) -> Result<T, Failure> {
        let began = Instant::now();
        let mut reported = began;
        loop {
            let reason = match check() {
                Ok(result) => return Ok(result),
                Err(reason) => reason,
            };
            if began.elapsed() >= self.machine.timeout {
                let limit = go_duration(self.machine.timeout);
                return Err(Failure::remote(format!(
                    "Waited {limit} until {event}: {reason}\nCorrect the cause, and run this command again."
                )));
            }
            if reported.elapsed() >= REPORT_INTERVAL {
                self.run.warn(&format!("Waiting until {event}: {reason}"));
                reported = Instant::now();
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    pub fn seal_status(&self) -> Result<Value, String> {
        probe(&self.client, "sys/seal-status")
    }

    /// Starts or restarts the server, and returns its seal status.
    pub fn restart(&self) -> Result<Value, Failure> {
        let command = &self.machine.start_command;
        self.run.warn(&format!("Starting the server: {command}"));
        shell(command, "started")?;
        let incomplete = self.machine.data_folder.join(INCOMPLETE_CLUSTER_FILE);
        self.wait_until("the server has started", || {
            if incomplete.exists() { Err("it still has the cluster of an interrupted setup".to_owned()) } else { self.seal_status() }
        })
    }

    /// Starts the server without a cluster, initializes it, and unseals it. Returns the response of `sys/init`.
    ///
    /// The cluster of an earlier run is discarded: no person has ever had its keys.
    pub fn create_cluster(&mut self, progress: &mut Progress, shares: i64, threshold: i64) -> Result<Value, Failure> {
        if progress.stage == Stage::Initializing {
            self.run.warn("Discarding the empty cluster of the interrupted setup");
            self.machine.write_private(&self.machine.data_folder.join(INCOMPLETE_CLUSTER_FILE), "coffer setup was interrupted")?;
        }
        let status = self.restart()?;
        if status["initialized"] == true {
            return Err(self.machine.has_data("a cluster that this command has not initialized"));
        }
        let is_auto = status["recovery_seal"] == true;
        let request = if is_auto {
            json!({ "recovery_shares": shares, "recovery_threshold": threshold })
        } else {
            json!({ "secret_shares": shares, "secret_threshold": threshold })
        };
        self.advance(progress, Stage::Initializing)?;
        let created = match self.client.data(ApiCall::put("sys/init", request)) {
            Ok(created) => created,
            Err(error) => {
                // The operator could initialize the node now, and a later run must not discard that cluster.
                if error.is_rejection() || self.seal_status().is_ok_and(|status| status["initialized"] == false) {
                    self.advance(progress, Stage::Prepared)?;
                }
                return Err(error.during("Error initializing"));
            }
        };
        for key in texts(&created["keys_base64"]).iter().take(usize::try_from(threshold).unwrap_or(0)) {
            self.call("Error unsealing", ApiCall::put("sys/unseal", json!({ "key": key })))?;
        }
        self.wait_until("the node is active", || probe(&self.client, "sys/health"))?;
        let token = created["root_token"].as_str().map(|token| Secret::new(token.to_owned()));
        self.client = self.client.clone().with_token(token);
        Ok(created)
    }

    /// Records that the node's data must be kept.
    pub fn finish(&self, progress: &mut Progress) -> Result<(), Failure> {
        files::remove(&self.machine.data_folder.join(INCOMPLETE_CLUSTER_FILE))?;
        self.advance(progress, Stage::Done)
    }

    /// Records the stage from which a later run continues.
    pub fn advance(&self, progress: &mut Progress, stage: Stage) -> Result<(), Failure> {
        progress.stage = stage;
        self.machine.record(progress)
    }

    /// Makes a call, with the root token after [`Self::create_cluster`].
    pub fn call(&self, operation: &str, call: ApiCall) -> Result<Value, Failure> {
        self.client.data(call).map_err(|error| error.during(operation))
    }
}

/// Stores the authority with which the nodes at `urls` renew their certificates.
pub fn store_authority(client: &Client, urls: &[String], authority: &Authority) -> Result<(), Failure> {
    let request = json!({ "addresses": urls, "certificate": authority.certificate(), "private_key": authority.key().expose() });
    client.data(ApiCall::put("sys/sites/authority", request)).map(drop).map_err(|error| error.during("Error storing the site's authority"))
}
