//! Active node services: parts of the core that run on the active node only.

use async_trait::async_trait;
use futures::future::BoxFuture;
use parking_lot::Mutex;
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
        *self.0.lock() = Some(tokio::spawn(work));
    }

    /// Cancels the task. Returns when the task has stopped.
    pub async fn stop(&self) {
        let task = self.0.lock().take();
        if let Some(task) = task {
            task.abort();
            let _ = task.await;
        }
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

/// A service that is only a loop. Each start runs a new one.
pub struct LoopService {
    name: &'static str,
    run: Box<dyn Fn() -> BoxFuture<'static, ()> + Send + Sync>,
    on_stop: fn(),
    task: BackgroundTask,
}

impl LoopService {
    /// Creates the service without starting it.
    pub fn new<F: Future<Output = ()> + Send + 'static>(name: &'static str, run: impl Fn() -> F + Send + Sync + 'static) -> Self {
        Self { name, run: Box::new(move || Box::pin(run())), on_stop: || {}, task: BackgroundTask::default() }
    }

    /// Runs `on_stop` once the loop has stopped, such as to reset its gauges.
    #[must_use]
    pub fn on_stop(self, on_stop: fn()) -> Self {
        Self { on_stop, ..self }
    }
}

#[async_trait]
impl ActiveNodeService for LoopService {
    fn name(&self) -> &'static str {
        self.name
    }

    async fn start(&self) -> Result<(), StartError> {
        self.task.start((self.run)());
        Ok(())
    }

    async fn stop(&self) {
        self.task.stop().await;
        (self.on_stop)();
    }
}
