//! Active node services: parts of the core that run on the active node only.

use async_trait::async_trait;
use parking_lot::{Mutex, MutexGuard};
use tokio::task::JoinHandle;

/// Error of a service that did not start. The text is for the log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{part} did not start: {reason}")]
pub struct StartError {
    /// Name of the service.
    pub part: &'static str,
    /// Cause.
    pub reason: String,
}

impl StartError {
    /// `part` did not start because of `reason`.
    pub fn new(part: &'static str, reason: impl std::fmt::Display) -> Self {
        Self { part, reason: reason.to_string() }
    }
}

/// Background task of a service, from its start to its stop.
#[derive(Debug, Default)]
pub struct BackgroundTask(Mutex<Option<JoinHandle<()>>>);

impl BackgroundTask {
    /// Runs `work` until it finishes, or until [`Self::stop`].
    pub fn start(&self, work: impl Future<Output = ()> + Send + 'static) {
        *self.held() = Some(tokio::spawn(work));
    }

    /// Cancels the task. Returns when the task has stopped.
    pub async fn stop(&self) {
        let task = self.held().take();
        if let Some(task) = task {
            task.abort();
            let _ = task.await;
        }
    }

    fn held(&self) -> MutexGuard<'_, Option<JoinHandle<()>>> {
        self.0.lock()
    }
}

/// A service of the active node: mounts, audit devices, expiration of leases, replication.
///
/// Services start one after the other in a fixed order and stop in reverse. A start that is slower than
/// [`coffer_types::limits::START_TIMEOUT`] has failed. `stop` is also called after a start that failed or was canceled,
/// and must then undo the part that was done; it must not fail and must not wait for the network.
#[async_trait]
pub trait ActiveNodeService: Send + Sync + 'static {
    /// Name for the log.
    fn name(&self) -> &'static str;
    /// Reports whether the service also runs on a DR secondary, which writes only rows about the cluster itself.
    fn runs_on_dr_secondary(&self) -> bool {
        false
    }
    /// Starts the service. The node is unsealed and has applied every committed entry.
    ///
    /// # Errors
    /// If the service cannot run: the node transfers leadership.
    async fn start(&self) -> Result<(), StartError>;
    /// Called when the node is sealed, also on a standby: drops what it has opened to serve reads. Must not wait.
    fn on_seal(&self) {}
    /// Stops the service. Returns when all its tasks have stopped.
    async fn stop(&self);
}
