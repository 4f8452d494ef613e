//! Starts all tasks of an agent, and stops them: on a signal, when one of them stops, or with `exit_after_auth`.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::auth::{AutoAuth, CloudAccess, TokenRejectionNotifier, TokenWatch, sink};
use super::config::Config;
use super::proxy::{BoundListener, Cache, NamespacePrefix, Proxy, keep_cache};
use super::render::{Plan, Renderer};
use super::{discovery, persist, supervisor};
use coffer_cli::{Client, Connection};
use coffer_telemetry as telemetry;
use coffer_types::Backoff;

/// Settings of an agent.
pub struct Setup {
    /// The configuration.
    pub config: Config,
    /// Templates of the configuration.
    pub plan: Plan,
    /// Connection to the server, in the namespace of the login.
    pub connection: Connection,
    /// Namespace of the secrets in templates.
    pub template_namespace: Option<String>,
    /// Identity for the methods `aws`, `gcp` and `azure`.
    pub cloud: CloudAccess,
}

/// Result of a task.
enum TaskExit {
    /// The task has finished its work.
    Done,
    /// The agent must stop, with this exit code.
    With(u8),
}

type AgentTasks = JoinSet<Result<TaskExit, String>>;

/// Runs an agent until it stops, and returns its exit code.
///
/// # Errors
/// The failure that has stopped the agent.
pub async fn run(setup: Setup, reload: impl Fn() -> Option<(Config, Plan)>) -> Result<u8, String> {
    let Setup { config, plan, connection, template_namespace, cloud } = setup;
    telemetry::install_metrics();
    let listen = |kind| signal(kind).map_err(|error| format!("cannot listen for signals: {error}"));
    let (mut hangup, mut terminate, mut interrupt) =
        (listen(SignalKind::hangup())?, listen(SignalKind::terminate())?, listen(SignalKind::interrupt())?);
    let (stop, doubts) = (CancellationToken::new(), TokenRejectionNotifier::default());
    let mut bound = Vec::new();
    for listener in &config.listeners {
        bound.push(BoundListener::bind(listener.clone()).await?);
    }
    let identities: Vec<_> = bound.iter().filter_map(BoundListener::identity).collect();
    // After binding the listeners: an agent that fails there must not overwrite the file of the running one.
    let _pid_file = config.pid_file.as_deref().map(PidFile::write).transpose()?;
    let (plans, plans_receiver) = watch::channel(Arc::new(plan));
    let mut parts = AgentTasks::new();
    let (discovery, removals) = (discovery::run(connection.clone()), discovery::RemovalWatch::start(connection.clone()).await);
    spawn(&mut parts, &stop, async move {
        tokio::join!(discovery, removals.run());
        Ok(TaskExit::With(0))
    });
    let (sessions, mut awaited) = log_in(&mut parts, &config, &connection, cloud, template_namespace, plans_receiver, &doubts, &stop)?;
    if !bound.is_empty() {
        serve(&mut parts, &config, &connection, bound, sessions, doubts, &stop)?;
    }
    let notify_socket = std::env::var("NOTIFY_SOCKET").ok().filter(|socket| !socket.is_empty());
    let notify = |state| telemetry::notify_systemd(notify_socket.as_deref(), state);
    // Before the login: systemd would stop an agent that waits for its server.
    notify("READY=1");
    let ended = loop {
        tokio::select! {
            _ = terminate.recv() => break Ok(0),
            _ = interrupt.recv() => break Ok(0),
            _ = hangup.recv() => {
                tracing::info!("reloading the configuration");
                notify("RELOADING=1");
                for identity in &identities {
                    if let Err(reason) = identity.reload() {
                        tracing::error!(reason, "failed to reload the certificate, keeping the old one");
                    }
                }
                if let Some((fresh, plan)) = reload() {
                    if (&fresh.auto_auth, &fresh.server, &fresh.listeners, &fresh.exec) != (&config.auto_auth, &config.server, &config.listeners, &config.exec) {
                        tracing::warn!("restart the agent to apply changes of auto_auth, vault, listener and exec");
                    }
                    plans.send_replace(Arc::new(plan));
                }
                notify("READY=1");
            }
            () = stop.cancelled() => break Ok(0),
            Some(ended) = parts.join_next() => match ended {
                Ok(Ok(TaskExit::Done)) => {
                    awaited -= 1;
                    if awaited == 0 {
                        tracing::info!("all tokens and files are written, exiting");
                        break Ok(0);
                    }
                }
                Ok(Ok(TaskExit::With(code))) => break Ok(code),
                Ok(Err(reason)) => break Err(reason),
                Err(error) => break Err(format!("a task of the agent failed: {error}")),
            },
        }
    };
    notify("STOPPING=1");
    stop.cancel();
    // The supervised process and open requests may finish. Tasks that only wait are dropped.
    let patience = supervisor::PATIENCE + Duration::from_secs(1);
    let _ = tokio::time::timeout(patience, async { while parts.join_next().await.is_some() {} }).await;
    ended
}

/// Runs a task until `stop`.
fn spawn(parts: &mut AgentTasks, stop: &CancellationToken, part: impl Future<Output = Result<TaskExit, String>> + Send + 'static) {
    let stop = stop.clone();
    parts.spawn(async move {
        tokio::select! {
            ended = part => ended,
            () = stop.cancelled() => Ok(TaskExit::With(0)),
        }
    });
}

/// Starts all tasks that need the agent's token. Returns the token, and the number of tasks that finish with `exit_after_auth`.
fn log_in(
    parts: &mut AgentTasks,
    config: &Config,
    connection: &Connection,
    cloud: CloudAccess,
    template_namespace: Option<String>,
    plans: watch::Receiver<Arc<Plan>>,
    doubts: &TokenRejectionNotifier,
    stop: &CancellationToken,
) -> Result<(Option<TokenWatch>, usize), String> {
    let Some(auto_auth) = config.auto_auth.clone() else { return Ok((None, 0)) };
    let (restored, cache_file) = config.persist.as_ref().map(persist::open).transpose()?.unwrap_or_default();
    let connection = Connection { closes_idle: config.closes_idle.auto_auth, ..connection.clone() };
    let only_once = config.exit_after_auth;
    let backoff = Backoff::new(auto_auth.login.min_backoff, auto_auth.login.max_backoff);
    let token = restored.as_ref().map(|state| state.token.clone());
    let (login, sessions) = AutoAuth::new(auto_auth.login, connection.clone(), cloud, token, doubts.clone());
    spawn(parts, stop, async move {
        match login.run().await {
            Ok(never) => match never {},
            Err(reason) => Err(reason),
        }
    });
    let sinks = sink::run(auto_auth.sinks, connection.clone(), sessions.clone(), only_once);
    spawn(parts, stop, async move {
        sinks.await;
        Ok(TaskExit::Done)
    });
    let (variables, variables_receiver) = watch::channel(None);
    let renderer = Renderer {
        connection: Connection { namespace: template_namespace, closes_idle: config.closes_idle.templates, ..connection },
        plans,
        sessions: sessions.clone(),
        doubts: doubts.clone(),
        variables,
        backoff,
        retries: config.retries,
        only_once,
        restored,
        cache_file,
    };
    spawn(parts, stop, async move { renderer.run().await.map(|()| TaskExit::Done) });
    if let Some(exec) = config.exec.clone() {
        // This task stops by itself on the signal.
        let stop = stop.clone();
        parts.spawn(async move { supervisor::run(exec, variables_receiver, stop).await.map(TaskExit::With) });
    }
    Ok((Some(sessions), 2))
}

/// Starts the tasks that serve clients.
fn serve(
    parts: &mut AgentTasks,
    config: &Config,
    connection: &Connection,
    bound: Vec<BoundListener>,
    sessions: Option<TokenWatch>,
    doubts: TokenRejectionNotifier,
    stop: &CancellationToken,
) -> Result<(), String> {
    let namespace_prefix = NamespacePrefix(connection.namespace.clone().filter(|_| config.prepends_namespace));
    // Wrapping, namespace and retries of a request are the client's choice, not the agent's.
    let connection =
        Connection { retries: 0, wrap_ttl: None, namespace: None, closes_idle: config.closes_idle.proxy, ..connection.clone() };
    let client = Client::at(connection).map_err(|failure| failure.text)?;
    let cache = config.has_cache.then(|| Arc::new(Cache::default()));
    if let Some(cache) = cache.clone() {
        let (client, prefix) = (client.clone(), namespace_prefix.clone());
        spawn(parts, stop, async move {
            keep_cache(cache, client, prefix).await;
            Ok(TaskExit::Done)
        });
    }
    let proxy = Proxy {
        client,
        namespace_prefix,
        token_use: config.token_use.unwrap_or_default(),
        sessions,
        doubts,
        cache,
        retries: config.retries,
        quit: stop.clone(),
    };
    let proxy = Arc::new(proxy);
    for listener in bound {
        let (proxy, stop) = (proxy.clone(), stop.clone());
        parts.spawn(async move {
            listener.run(proxy, stop).await;
            Ok(TaskExit::With(0))
        });
    }
    Ok(())
}

/// File with the process id, removed on exit.
struct PidFile(PathBuf);

impl PidFile {
    fn write(path: &Path) -> Result<Self, String> {
        let written = std::fs::write(path, format!("{}\n", std::process::id()));
        written.map(|()| Self(path.to_owned())).map_err(|error| format!("cannot write pid_file {}: {error}", path.display()))
    }
}

impl Drop for PidFile {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.0);
    }
}
