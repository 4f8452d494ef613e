//! Instance: one mount within one process, from `Setup` to `Cleanup`.

use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;

use super::storage::InstanceServices;
use super::{MountServices, Options, PluginReply, PluginRequest, SpecialPaths};
use crate::process::{GRACE, InstanceId, Process, ServiceSocket};
use crate::wire::pb::backend_client::BackendClient;
use crate::wire::pb::{self, Empty, ErrorKind};
use crate::{PluginType, Probe, StartError, metrics, truncate};
use coffer_sdk::EngineError;
use coffer_types::limits::BODY_BYTES_MAX;

/// Limits the requests that wait for a plugin that hangs.
const CALLS_MAX: u32 = 1024;
/// Time for running calls before an instance is replaced.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// A new instance gets requests once it has written nothing for this long: kv rejects them while it prepares its rows in the background.
const QUIET: Duration = Duration::from_millis(25);
const PROBE_UUID: &str = "00000000-0000-0000-0000-000000000000";

pub(super) struct Instance {
    pub process: Arc<Process>,
    pub services: Arc<InstanceServices>,
    id: InstanceId,
    calls: Arc<Semaphore>,
    /// Held while a key is sent, so that keys arrive in order.
    invalidating: Mutex<()>,
    runtime: Handle,
    _socket: ServiceSocket,
}

pub(crate) async fn probe(process: &Arc<Process>, options: &Options) -> Result<Probe, StartError> {
    let (instance, kind) = Instance::set_up(process.clone(), Arc::default(), options.clone(), PROBE_UUID).await?;
    Ok(Probe { kind, version: process.version(instance.id).await? })
}

impl Instance {
    /// Also returns the type that the plugin reports.
    pub async fn set_up(
        process: Arc<Process>,
        services: Arc<InstanceServices>,
        mut config: Options,
        backend_uuid: &str,
    ) -> Result<(Self, PluginType), StartError> {
        let (id, entry) = (process.next_id(), &process.entry);
        let names = [
            ("plugin_name", entry.name.as_str()),
            ("plugin_type", entry.kind.name()),
            ("plugin_version", &entry.version),
            ("plugin_tier", "unknown"),
        ];
        config.extend(names.map(|(name, value)| (name.to_owned(), value.to_owned())));
        let (socket, calls) = (process.serve(id, services.routes()).await?, Arc::new(Semaphore::new(CALLS_MAX as usize)));
        let instance = Self { process, services, id, calls, invalidating: Mutex::default(), runtime: Handle::current(), _socket: socket };
        let request = id.request(pb::SetupRequest { broker_id: id.0, config, backend_uuid: backend_uuid.to_owned() });
        let pb::Outcome { error } = instance.process.call(instance.client().setup(request)).await?;
        if !error.is_empty() {
            return Err(StartError::new("its setup failed", error));
        }
        let kind = match instance.process.call(instance.client().r#type(id.request(Empty {}))).await?.value {
            1 => PluginType::Secret,
            2 => PluginType::Auth,
            other => return Err(StartError(format!("it reports the unknown type {other}"))),
        };
        Ok((instance, kind))
    }

    /// Makes the storage writable, and runs the plugin's initialization.
    pub async fn initialize(&self, server: &dyn MountServices, is_held: bool) -> Result<Arc<SpecialPaths>, StartError> {
        let reply = self.process.call(self.client().special_paths(self.id.request(Empty {}))).await?;
        let mut paths = reply.paths.unwrap_or_default();
        if is_held {
            // The next run of the move must find the rows where it has put them.
            paths.local_storage.clear();
        }
        let paths = Arc::new(SpecialPaths::new(paths)?);
        // Neither a move from Vault nor an earlier version of the plugin knew these prefixes.
        for prefix in paths.local_prefixes() {
            server.localize(prefix).await?;
        }
        self.services.paths.get_or_init(|| paths.clone());
        let reply = self.process.try_call(self.client().initialize(self.id.request(Empty {}))).await?;
        // As in Vault, the mount is served anyway: only its API can correct its configuration.
        if let Some(error) = reply.ok().and_then(|reply| reply.error) {
            tracing::error!(path = server.mount().path, error = truncate(&error.message), "initialization of a plugin failed");
        }
        drop(timeout(GRACE, self.until_quiet()).await);
        Ok(paths)
    }

    async fn until_quiet(&self) {
        let writes = || self.services.invalidations.lock().writes_if_idle();
        loop {
            let before = writes();
            sleep(QUIET).await;
            if before.is_some() && before == writes() {
                return;
            }
        }
    }

    fn client(&self) -> BackendClient<Channel> {
        BackendClient::new(self.process.channel.clone()).max_decoding_message_size(BODY_BYTES_MAX)
    }

    pub fn is_current(&self) -> bool {
        let has_epoch = self.services.mount.as_ref().is_some_and(|(server, epoch)| server.epoch() == Some(*epoch));
        has_epoch && self.process.is_running() && !self.services.closed.is_cancelled() && !self.services.invalidations.lock().is_lost
    }

    /// Sends the keys that have changed before this call. Cancel-safe: a key leaves the queue after the plugin has received it.
    pub async fn send_invalidations(&self) -> Result<(), EngineError> {
        let queue = || self.services.invalidations.lock();
        let end = queue().end();
        let next = || queue().front(end);
        while next().is_some() {
            let _in_order = self.invalidating.lock().await;
            let Some(value) = next() else { break };
            if queue().is_lost {
                return Err(StartError("it is restarting".to_owned()).unavailable(&self.process.entry.name));
            }
            let sent = self.process.call(self.client().invalidate_key(self.id.request(pb::Text { value }))).await;
            sent.inspect_err(|_| queue().is_lost = true)?;
            queue().pop();
        }
        Ok(())
    }

    pub fn enter(self: &Arc<Self>) -> Result<CallGuard, EngineError> {
        let name = &self.process.entry.name;
        let permit = self.calls.clone().try_acquire_owned().map_err(|_| {
            metrics::call_failed(name, "overload");
            EngineError::PluginDown(format!("plugin {name:?} has too many requests in progress, try again later"))
        })?;
        Ok(CallGuard { instance: self.clone(), _permit: permit })
    }

    /// Waits for running calls, then closes the storage. Plugins lock rows in memory, so two instances must never use them together.
    pub async fn drain(&self) {
        drop(timeout(DRAIN_TIMEOUT, self.calls.acquire_many(CALLS_MAX)).await);
        self.services.closed.cancel();
    }
}

impl Drop for Instance {
    fn drop(&mut self) {
        self.services.closed.cancel();
        let (mut client, request, process) = (self.client(), self.id.request(Empty {}), self.process.clone());
        self.runtime.spawn(async move {
            drop(timeout(GRACE, client.cleanup(request)).await);
            drop(process);
        });
    }
}

/// Access to a running instance. A reload waits for the guard, for a limited time.
pub struct CallGuard {
    instance: Arc<Instance>,
    _permit: OwnedSemaphorePermit,
}

impl CallGuard {
    /// Existence check: `None` if the path has none. The inner error is a rejection by the plugin.
    ///
    /// # Errors
    /// If the plugin doesn't respond.
    pub async fn exists(&self, request: &PluginRequest) -> Result<Result<Option<bool>, PluginReply>, EngineError> {
        let (instance, call) = (&self.instance, pb::Call { request: Some(request.clone().with_operation("create").0) });
        instance.send_invalidations().await?;
        let reply = instance.process.call(instance.client().handle_existence_check(instance.id.request(call))).await?;
        Ok(match reply.error.filter(|error| error.kind() != ErrorKind::UnsupportedPath) {
            None => Ok(reply.has_check.then_some(reply.exists)),
            error => Err(PluginReply(pb::CallReply { response: None, error })),
        })
    }

    /// Runs the plugin's handler once.
    ///
    /// # Errors
    /// If the plugin doesn't respond. The handler may have run.
    pub async fn handle(&self, request: PluginRequest) -> Result<PluginReply, EngineError> {
        let (instance, call) = (&self.instance, pb::Call { request: Some(request.0) });
        instance.send_invalidations().await?;
        instance.process.call(instance.client().handle_request(instance.id.request(call))).await.map(PluginReply)
    }
}
