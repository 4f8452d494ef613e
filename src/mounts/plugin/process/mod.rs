//! One plugin process: handshake, calls with time limits, health check and shutdown.

mod child;
mod handshake;
pub mod launcher;
mod output;
pub mod tls;

use std::error::Error as _;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::net::UnixListener;
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};
use tonic::service::Routes;
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};

use crate::wire::multiplexing::plugin_multiplexing_client::PluginMultiplexingClient;
use crate::wire::process::grpc_broker_client::GrpcBrokerClient;
use crate::wire::process::grpc_controller_client::GrpcControllerClient;
use crate::wire::process::{ConnInfo, Empty};
use crate::wire::version::plugin_version_client::PluginVersionClient;
use crate::wire::{multiplexing, version};
use crate::{HostConfig, PluginEntry, StartError, metrics, truncate};
use child::Child;
use coffer_sdk::EngineError;
use handshake::Handshake;
use tls::MutualTls;

/// Time limit of the handshake, and of a health check.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
const HEALTH_INTERVAL: Duration = Duration::from_secs(10);
/// Time for a graceful stop.
pub(crate) const GRACE: Duration = Duration::from_secs(2);

/// A running plugin, which is stopped on drop.
pub(crate) struct Process {
    pub entry: PluginEntry,
    pub pid: i32,
    pub is_multiplexed: bool,
    pub channel: Channel,
    call_timeout: Duration,
    tls: MutualTls,
    folder: PathBuf,
    broker: mpsc::Sender<ConnInfo>,
    last_id: AtomicU32,
    stop: CancellationToken,
    /// Why the process has ended.
    end: watch::Receiver<Option<String>>,
}

/// Identifies a mount or a database connection within a process.
#[derive(Clone, Copy, Debug)]
pub(crate) struct InstanceId(pub u32);

impl InstanceId {
    pub fn request<T>(self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.metadata_mut().insert("multiplex_id", self.0.into());
        request
    }
}

/// A socket on which the host serves a plugin until drop.
pub(crate) struct ServiceSocket {
    path: PathBuf,
    _task: AbortOnDropHandle<()>,
}

impl Drop for ServiceSocket {
    fn drop(&mut self) {
        // After the exit of the process, the folder is gone.
        let _ = std::fs::remove_file(&self.path);
    }
}

impl Process {
    pub async fn start(config: &HostConfig, entry: &PluginEntry, monitors: &TaskTracker) -> Result<Self, StartError> {
        let late = |_| StartError(format!("no handshake within {} seconds", RESPONSE_TIMEOUT.as_secs()));
        timeout(RESPONSE_TIMEOUT, Self::connect(config, entry, monitors)).await.map_err(late)?
    }

    async fn connect(config: &HostConfig, entry: &PluginEntry, monitors: &TaskTracker) -> Result<Self, StartError> {
        let identity = tls::generate_identity().map_err(|error| StartError::new("generate a certificate", error))?;
        let (child, stdout, stderr) = Child::spawn(config, entry, &identity.cert.pem()).await?;
        // These tasks end with the process.
        tokio::spawn(output::log(entry.name.clone(), stderr));
        let (mut stdout, mut line) = (BufReader::new(stdout), Vec::new());
        if !matches!((&mut stdout).take(handshake::LINE_BYTES_MAX).read_until(b'\n', &mut line).await, Ok(1..)) {
            let (status, kind) = (child.wait().await, entry.kind.name());
            return Err(StartError(format!("it exited before the handshake ({status}): check that it is a plugin of the type {kind}")));
        }
        tokio::spawn(output::drain_pipe(stdout));
        let handshake = Handshake::parse(&String::from_utf8_lossy(&line))?;
        let tls = MutualTls::new(&identity, handshake.certificate).map_err(|error| StartError::new("configure TLS", error))?;
        let channel = tls.channel(handshake.socket);
        let is_multiplexed = supports_multiplexing(&channel).await.map_err(|status| StartError::new("connect", status.message()))?;
        let ((broker, sockets), (ended, end)) = (mpsc::channel(16), watch::channel(None));
        let (pid, folder, stop) = (child.pid.as_raw(), child.folder.clone(), CancellationToken::new());
        tracing::debug!(plugin = %entry, pid, is_multiplexed, "started a plugin");
        tokio::spawn(output::drain_stream(channel.clone()));
        tokio::spawn(announce_sockets(channel.clone(), sockets));
        monitors.spawn(monitor(entry.name.clone(), child, channel.clone(), stop.clone(), ended));
        let (entry, call_timeout) = (entry.clone(), config.call_timeout);
        Ok(Self { entry, pid, is_multiplexed, channel, call_timeout, tls, folder, broker, last_id: AtomicU32::new(0), stop, end })
    }

    pub fn next_id(&self) -> InstanceId {
        InstanceId(self.last_id.fetch_add(1, Ordering::Relaxed).wrapping_add(1))
    }

    pub fn is_running(&self) -> bool {
        !self.stop.is_cancelled() && self.end.borrow().is_none()
    }

    /// Waits for the end of the process, and returns the reason.
    pub async fn ended(&self) -> String {
        self.end.clone().wait_for(Option::is_some).await.ok().and_then(|reason| reason.clone()).unwrap_or_default()
    }

    pub async fn shut_down(&self) {
        self.stop.cancel();
        self.ended().await;
    }

    /// Serves `routes` to the instance `id`.
    pub async fn serve(&self, id: InstanceId, routes: Routes) -> Result<ServiceSocket, StartError> {
        let path = self.folder.join(format!("{}.sock", id.0));
        let listener = UnixListener::bind(&path).map_err(|error| StartError::new("listen on a socket (see plugin_tmpdir)", error))?;
        let info = ConnInfo { service_id: id.0, network: "unix".to_owned(), address: path.display().to_string() };
        let socket = ServiceSocket { path, _task: AbortOnDropHandle::new(tokio::spawn(self.tls.clone().serve(listener, routes))) };
        if let Err(error) = self.broker.send_timeout(info, RESPONSE_TIMEOUT).await {
            self.stop.cancel();
            return Err(StartError::new("announce a socket", error));
        }
        Ok(socket)
    }

    /// Awaits a call. The inner error is the plugin's own; after the outer one, the outcome is unknown.
    pub async fn try_call<T>(&self, call: impl Future<Output = Result<Response<T>, Status>>) -> Result<Result<T, Status>, EngineError> {
        let (label, reason) = match timeout(self.call_timeout, call).await {
            Ok(Ok(response)) => return Ok(Ok(response.into_inner())),
            Ok(Err(status)) if status.source().is_none() => return Ok(Err(status)),
            // Waiting also keeps the client's next request away from a process that is exiting.
            Ok(Err(status)) => ("connection", timeout(GRACE, self.ended()).await.unwrap_or_else(|_| truncate(status.message()))),
            Err(_) => ("timeout", format!("no response within {:?}", self.call_timeout)),
        };
        metrics::call_failed(&self.entry.name, label);
        Err(EngineError::AsFailure(format!("plugin {:?} failed, and the outcome of the request is not known: {reason}", self.entry.name)))
    }

    pub async fn call<T>(&self, call: impl Future<Output = Result<Response<T>, Status>>) -> Result<T, EngineError> {
        self.try_call(call).await?.map_err(|status| EngineError::AsFailure(truncate(status.message())))
    }

    /// Returns the version that the instance reports, if any.
    pub async fn version(&self, id: InstanceId) -> Result<String, EngineError> {
        let reply = self.try_call(PluginVersionClient::new(self.channel.clone()).version(id.request(version::Empty {}))).await?;
        Ok(reply.map(|reply| truncate(&reply.version)).unwrap_or_default())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

async fn supports_multiplexing(channel: &Channel) -> Result<bool, Status> {
    match PluginMultiplexingClient::new(channel.clone()).multiplexing_support(multiplexing::Empty {}).await {
        Err(status) if status.code() == Code::Unimplemented => Ok(false),
        reply => Ok(reply?.into_inner().supported),
    }
}

async fn announce_sockets(channel: Channel, sockets: mpsc::Receiver<ConnInfo>) {
    // Dropping the response would close the stream. Plugins send nothing on it.
    if let Ok(mut response) = GrpcBrokerClient::new(channel).start_stream(ReceiverStream::new(sockets)).await {
        drop(response.get_mut().message().await);
    }
}

async fn monitor(plugin: String, child: Child, channel: Channel, stop: CancellationToken, ended: watch::Sender<Option<String>>) {
    let unresponsive = async {
        sleep(HEALTH_INTERVAL).await;
        while let Ok(Ok(_)) = timeout(RESPONSE_TIMEOUT, supports_multiplexing(&channel)).await {
            sleep(HEALTH_INTERVAL).await;
        }
    };
    let failure = tokio::select! {
        biased;
        () = stop.cancelled() => None,
        status = child.wait() => Some(format!("it exited ({status})")),
        () = unresponsive => Some("it failed its health check and was killed".to_owned()),
    };
    if let Some(reason) = &failure {
        tracing::error!(plugin, reason, "plugin crashed");
        metrics::crashed(&plugin);
    } else {
        let mut controller = GrpcControllerClient::new(channel);
        drop(timeout(GRACE, async { tokio::join!(controller.shutdown(Empty {}), child.wait()) }).await);
    }
    child.kill();
    ended.send_replace(Some(failure.unwrap_or_else(|| "it was stopped".to_owned())));
}
