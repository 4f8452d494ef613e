//! The plugin processes of a node. Users of one catalog entry share a process if the plugin supports multiplexing.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::task::TaskTracker;

use crate::process::{GRACE, Process};
use crate::{PluginEntry, PluginFile, PluginType, StartError, backend, database};
use coffer_pool::run_blocking;

/// Settings of the host.
#[derive(Clone, Debug, Default)]
pub struct HostConfig {
    /// `plugin_directory`. Without it, no plugin runs.
    pub directory: Option<PathBuf>,
    /// `plugin_tmpdir`: parent of the folders with sockets. Default: the system's.
    pub tmpdir: Option<PathBuf>,
    /// Time limit of one call.
    pub call_timeout: Duration,
    /// Environment variables that the configuration names as sources of secrets. Plugins don't inherit them.
    pub withheld: Vec<String>,
}

impl HostConfig {
    pub(crate) fn directory(&self) -> Result<PathBuf, StartError> {
        self.directory.clone().ok_or_else(|| StartError("plugin directory is not configured".to_owned()))
    }
}

/// Self-reported metadata of a plugin.
#[derive(Clone, Debug)]
pub struct Probe {
    /// Plugin type.
    pub kind: PluginType,
    /// Empty if the plugin reports none.
    pub version: String,
}

#[derive(Default)]
struct Slot {
    process: Weak<Process>,
    /// The last error, and the time until which it is returned without another attempt.
    failure: Option<(StartError, Instant)>,
}

/// Starts plugin processes. A process stops when its last user drops it.
pub struct PluginHost {
    config: HostConfig,
    slots: Mutex<HashMap<PluginEntry, Arc<tokio::sync::Mutex<Slot>>>>,
    monitors: TaskTracker,
}

impl PluginHost {
    /// Creates a host without processes.
    pub fn new(config: HostConfig) -> Self {
        Self { config, slots: Mutex::default(), monitors: TaskTracker::new() }
    }

    /// Returns the executable `command` with its current hash.
    ///
    /// # Errors
    /// If the directory has no such file.
    pub async fn hash(&self, command: String) -> Result<PluginFile, StartError> {
        let directory = self.config.directory()?;
        let opened = run_blocking(move || PluginFile::open(&directory, &command)).await;
        Ok(opened.map_err(|error| StartError::new("hash the file", error))??.0)
    }

    /// Returns for each file why this node can't run it, or an empty text.
    pub async fn check_files(&self, files: Vec<PluginFile>) -> Vec<String> {
        let directory = self.config.directory();
        let problem = move |file: &PluginFile| directory.clone().and_then(|directory| file.verify(&directory)).err().map(|error| error.0);
        run_blocking(move || files.iter().map(problem).map(Option::unwrap_or_default).collect()).await.unwrap_or_default()
    }

    /// Runs the plugin once, with empty storage and the mount options `options`. The inner error is that of its setup.
    ///
    /// # Errors
    /// If the process doesn't start.
    pub async fn probe(&self, entry: &PluginEntry, options: &backend::Options) -> Result<Result<Probe, StartError>, StartError> {
        let process = self.start(entry).await?;
        let probe = match entry.kind {
            PluginType::Database => database::probe(&process).await,
            PluginType::Auth | PluginType::Secret => backend::probe(&process, options).await,
        };
        process.shut_down().await;
        Ok(probe)
    }

    /// Makes later users of the plugin `name` start a new process.
    pub fn evict(&self, name: &str) {
        self.slots.lock().retain(|entry, _| entry.name != name);
    }

    /// Gives stopping plugins the time to clean up and exit, before the server's exit kills them.
    pub async fn wait_for_exits(&self) {
        self.monitors.close();
        drop(tokio::time::timeout(GRACE * 2, self.monitors.wait()).await);
    }

    pub(crate) async fn process(&self, entry: &PluginEntry) -> Result<Arc<Process>, StartError> {
        let slot = self.slots.lock().entry(entry.clone()).or_default().clone();
        let mut slot = slot.lock().await;
        if let Some(process) = slot.process.upgrade().filter(|process| process.is_multiplexed && process.is_running()) {
            return Ok(process);
        }
        let began = Instant::now();
        if let Some((error, _)) = slot.failure.as_ref().filter(|(_, until)| began < *until) {
            return Err(error.clone());
        }
        let started = self.start(entry).await;
        *slot = match &started {
            Ok(process) => Slot { process: Arc::downgrade(process), failure: None },
            // Otherwise each queued user would wait for a timeout of its own.
            Err(error) => Slot { process: Weak::new(), failure: Some((error.clone(), Instant::now() + began.elapsed())) },
        };
        started
    }

    async fn start(&self, entry: &PluginEntry) -> Result<Arc<Process>, StartError> {
        let started = Process::start(&self.config, entry, &self.monitors).await;
        crate::metrics::started(&entry.name, started.is_ok());
        started.map(Arc::new)
    }
}
