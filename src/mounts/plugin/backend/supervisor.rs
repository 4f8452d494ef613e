//! Supervisor of a mount: keeps at most one instance running, replaces it when its epoch ends, and restarts it with back-off.

use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::instance::Instance;
use super::storage::InstanceServices;
use super::{CallGuard, Epoch, MountServices, PluginRequest, SpecialPaths};
use crate::metrics::FailedMount;
use crate::{PluginEntry, PluginHost, StartError};
use coffer_sdk::{EngineError, MountClass};
use coffer_types::{Backoff, Scope};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const RESTART_BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), BACKOFF_MAX);
/// Also the uptime after which the back-off is reset.
const BACKOFF_MAX: Duration = Duration::from_secs(30);
/// Time that a request waits for a start.
const START_WAIT: Duration = Duration::from_secs(20);
const FIRST_PERIODIC_DELAY: Duration = Duration::from_secs(10);
const PERIODIC_INTERVAL: Duration = Duration::from_secs(60);
const INACTIVE: &str = "only the active node of a cluster that serves clients runs plugins";

enum State {
    Starting,
    Running(Arc<Instance>),
    Failed { error: StartError, epoch: Epoch, _metric: FailedMount },
}

/// State of a mount's plugin on this node.
#[derive(Clone, Debug)]
pub enum MountStatus {
    /// This node runs no plugins.
    Stopped,
    /// Requests wait.
    Starting,
    /// The plugin, and the id of its process.
    Running(PluginEntry, i32),
    /// Requests fail until a later start succeeds.
    Failed(StartError),
}

/// The plugin of one mount.
pub struct PluginMount {
    name: String,
    host: Arc<PluginHost>,
    server: Arc<dyn MountServices>,
    state: watch::Sender<State>,
    /// Special paths of the last instance.
    pub(super) paths: Mutex<Arc<SpecialPaths>>,
    /// Services of the instance that is starting or running.
    pub(super) services: Mutex<Weak<InstanceServices>>,
    pub(super) has_invalidations: Notify,
    check_epoch: Notify,
    stop: CancellationToken,
}

impl PluginMount {
    /// Creates the mount of the plugin `name`. Nothing starts before [`Self::run`].
    pub fn new(host: Arc<PluginHost>, name: &str, class: MountClass, server: Arc<dyn MountServices>) -> Self {
        let paths = if class == MountClass::Auth { SpecialPaths::of_logins() } else { SpecialPaths::default() };
        Self {
            name: name.to_owned(),
            host,
            server,
            state: watch::Sender::new(State::Starting),
            paths: Mutex::new(paths.into()),
            services: Mutex::default(),
            has_invalidations: Notify::new(),
            check_epoch: Notify::new(),
            stop: CancellationToken::new(),
        }
    }

    /// Runs the plugin until [`Self::stop`].
    pub async fn run(self: Arc<Self>) {
        self.stop.run_until_cancelled(self.supervise()).await;
        self.state.send_replace(State::Starting);
    }

    /// Closes the plugin's storage at once, and stops its instance.
    pub fn stop(&self) {
        self.stop.cancel();
    }

    /// Returns the state without waiting.
    pub fn status(&self) -> MountStatus {
        match self.settled(&self.state.borrow()) {
            _ if self.epoch().is_none() => MountStatus::Stopped,
            None => MountStatus::Starting,
            Some(Ok(instance)) => MountStatus::Running(instance.process.entry.clone(), instance.process.pid),
            Some(Err(error)) => MountStatus::Failed(error),
        }
    }

    /// Returns the running instance, after waiting for its start.
    ///
    /// # Errors
    /// [`EngineError::PluginDown`], with the reason.
    pub async fn enter(&self) -> Result<CallGuard, EngineError> {
        let (mut states, mut result) = (self.state.subscribe(), None);
        let settled = states.wait_for(|state| {
            result = self.settled(state);
            result.is_some()
        });
        drop(timeout(START_WAIT, settled).await);
        let instance = result.unwrap_or_else(|| Err(StartError("it is still starting".to_owned())));
        instance.map_err(|error| error.unavailable(&self.name))?.enter()
    }

    fn epoch(&self) -> Option<Epoch> {
        self.server.epoch().filter(|_| !self.stop.is_cancelled())
    }

    /// Returns `None` if a start is in progress or due.
    fn settled(&self, state: &State) -> Option<Result<Arc<Instance>, StartError>> {
        match (state, self.epoch()) {
            (_, None) => Some(Err(StartError(INACTIVE.to_owned()))),
            (State::Running(instance), _) if instance.is_current() => Some(Ok(instance.clone())),
            (State::Failed { error, epoch, .. }, Some(current)) if *epoch == current => Some(Err(error.clone())),
            _ => {
                self.check_epoch.notify_one();
                None
            }
        }
    }

    async fn poll_while(&self, condition: impl Fn() -> bool) {
        while condition() {
            drop(timeout(POLL_INTERVAL, self.check_epoch.notified()).await);
        }
    }

    async fn supervise(&self) {
        let mut backoff = RESTART_BACKOFF;
        loop {
            self.poll_while(|| self.epoch().is_none()).await;
            let Some(epoch) = self.epoch() else { continue };
            let until_next_epoch = || self.poll_while(|| self.epoch() == Some(epoch));
            let started = tokio::select! {
                started = self.start(epoch) => started,
                () = until_next_epoch() => continue,
            };
            let error = match started {
                Err(error) => Some(error),
                Ok(instance) => {
                    let began = Instant::now();
                    let crash = self.serve(instance).await;
                    if self.epoch() != Some(epoch) || began.elapsed() >= BACKOFF_MAX {
                        backoff.reset();
                    }
                    // Requests wait for a quick restart.
                    crash.filter(|_| backoff.peek() > POLL_INTERVAL).map(|reason| StartError::new("it crashes repeatedly", reason))
                }
            };
            let delay = backoff.next_delay();
            if let Some(error) = error {
                tracing::error!(path = self.server.mount().path, plugin = self.name, %error, retry_in = ?delay, "plugin is not running");
                self.state.send_replace(State::Failed { error, epoch, _metric: FailedMount::new(&self.name) });
            }
            let is_reloaded = timeout(delay, until_next_epoch()).await.is_ok();
            if is_reloaded {
                backoff.reset();
            }
        }
    }

    async fn start(&self, epoch: Epoch) -> Result<Arc<Instance>, StartError> {
        let (setup, mount) = (self.server.setup().await?, self.server.mount());
        let process = self.host.process(&setup.entry).await?;
        let services = Arc::new(InstanceServices {
            mount: Some((self.server.clone(), epoch)),
            is_local: mount.scope == Scope::Local,
            closed: self.stop.child_token(),
            ..InstanceServices::default()
        });
        *self.services.lock() = Arc::downgrade(&services);
        let (instance, kind) = Instance::set_up(process, services, mount.options, &setup.backend_uuid).await?;
        setup.entry.check_type(kind)?;
        let paths = instance.initialize(self.server.as_ref(), epoch.is_held).await?;
        *self.paths.lock() = paths;
        tracing::info!(path = mount.path, plugin = %setup.entry, pid = instance.process.pid, "plugin is running");
        Ok(Arc::new(instance))
    }

    /// Publishes `instance` until it must be replaced. Returns the reason if its process has ended.
    async fn serve(&self, instance: Arc<Instance>) -> Option<String> {
        self.state.send_replace(State::Running(instance.clone()));
        let invalidate = async {
            while instance.send_invalidations().await.is_ok() {
                self.has_invalidations.notified().await;
            }
        };
        let retire = async {
            let crash = tokio::select! {
                biased;
                reason = instance.process.ended() => Some(reason),
                () = self.poll_while(|| instance.is_current()) => None,
                () = invalidate => None,
            };
            self.state.send_replace(State::Starting);
            instance.drain().await;
            crash
        };
        tokio::join!(retire, instance.services.closed.run_until_cancelled(self.run_periodic(&instance))).0
    }

    async fn run_periodic(&self, instance: &Arc<Instance>) {
        sleep(FIRST_PERIODIC_DELAY).await;
        loop {
            if self.server.may_run_periodic().await {
                let mount = self.server.mount();
                let request = PluginRequest::new("rollback", "", &mount, &self.name);
                if let Err(error) = async { instance.enter()?.handle(request).await?.check_periodic() }.await {
                    tracing::warn!(%error, path = mount.path, "periodic function of a plugin failed and is retried");
                }
            }
            sleep(PERIODIC_INTERVAL).await;
        }
    }
}
