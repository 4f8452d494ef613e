//! Server process: configuration, wiring, startup and shutdown. Depends on all other folders, and handles no requests itself.

mod addresses;
mod args;
pub mod assembly;
mod banner;
#[cfg(test)]
mod certificate_expiry_tests;
mod certificate_renewal;
mod cgroup;
#[cfg(feature = "chaos")]
mod chaos;
pub mod clock;
pub mod config;
mod connector;
mod console;
mod data_folder;
mod dev;
mod dev_tls;
mod diagnose;
mod gauges;
mod hardening;
mod hsm;
mod http_client;
mod join_client;
mod kubernetes_api;
mod memory;
mod migrate;
mod node;
mod recover;
#[cfg(test)]
mod reference;
mod registration;
mod replication;
mod s3;
mod self_init;
mod signals;
mod systemd;
mod tasks;
mod temp_folder;
mod verify;
pub mod witness;

use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use futures::FutureExt as _;

use args::Args;
use cgroup::Cgroup;
use config::{Config, StorageKind};
use dev::DevMode;
use memory::MemoryBudget;
use node::Node;
use signals::{SignalAction, Signals};
use systemd::State;
use temp_folder::TempFolder;

pub use diagnose::diagnose;
pub use memory::keep_freed_memory;
pub use migrate::translate_backup;
pub use recover::recover;
pub use verify::verify_snapshot;

use coffer_cli as cli;
use coffer_telemetry::{self as telemetry, Logs};
use coffer_types::text;

/// `coffer server`: runs until a signal stops it.
pub fn main(args: impl IntoIterator<Item = String>) -> ExitCode {
    let env = |name: &str| variable(&|name| std::env::var(name).ok(), name);
    let mut args = match Args::parse(args) {
        Ok(args) => args.with_environment(&env),
        Err(text) => {
            console::print_error(&format!("{text}\n\n{}", cli::server_help()));
            return ExitCode::FAILURE;
        }
    };
    if args.help {
        console::print_line(&cli::server_help());
        return ExitCode::SUCCESS;
    }
    if args.dev {
        // Vault's official image always passes a folder, which is empty by default.
        args.config.retain(|path| !config::is_empty_folder(path));
    }
    match prepare(&args, &env).and_then(|prepared| serve(&args, prepared, &env)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            console::print_error(&format!("{error:#}"));
            ExitCode::FAILURE
        }
    }
}

/// Returns an environment variable: `COFFER_X`, or else `VAULT_X`. Empty variables count as unset.
fn variable(env: &dyn Fn(&str) -> Option<String>, name: &str) -> Option<String> {
    let own = name.strip_prefix("VAULT_").map(|rest| format!("COFFER_{rest}"));
    let read = |name: &str| env(name).map(|value| text::trim(&value).to_owned());
    own.as_deref().into_iter().chain([name]).filter_map(read).find(|value| !value.is_empty())
}

struct ServerSetup {
    config: Config,
    logs: Logs,
    /// Data that is removed when the server stops.
    dev: Option<DevMode>,
    /// Temporary data of `storage "inmem"`.
    memory: Option<TempFolder>,
}

fn prepare(args: &Args, env: &dyn Fn(&str) -> Option<String>) -> anyhow::Result<ServerSetup> {
    if args.config.is_empty() && !args.dev {
        anyhow::bail!("Must specify at least one config path using -config");
    }
    let mut config = Config::load(&args.config, env)?;
    anyhow::ensure!(!args.dev || config.initialize.is_empty(), "initialize cannot be used with -dev, which has no auto-unseal");
    let dev = if args.dev { Some(DevMode::make(args)?) } else { None };
    if let Some(dev) = &dev {
        dev.configure(&mut config);
        config.plugins.directory = args.dev_plugin_dir.clone().or(config.plugins.directory);
    }
    config.check()?;
    config.check_keys()?;
    let memory = match config.storage.as_mut().filter(|storage| storage.kind == StorageKind::InMemory) {
        None => None,
        Some(storage) => {
            let folder = TempFolder::make().context("create a folder for storage \"inmem\"")?;
            storage.path = folder.path().join("data");
            Some(folder)
        }
    };
    if let Some(level) = &args.log_level {
        config.log.set_level("-log-level", level)?;
    }
    if let Some(format) = &args.log_format {
        config.log.set_format("-log-format", format)?;
    }
    if let Some(file) = &args.log_file {
        config.log.file = Some(file.clone());
    }
    for (flag, value) in &args.log_rotation {
        config.log.set_rotation(flag, value)?;
    }
    let logs = Logs::start(&config.log.options())?;
    for warning in config.warnings.iter() {
        tracing::warn!("{warning}");
    }
    for flag in &args.without_effect {
        tracing::warn!(flag, "this flag has no effect here");
    }
    config.memory = MemoryBudget::new(config.memory_limit, Cgroup::current().and_then(|cgroup| cgroup.memory_limit()));
    config.listeners.iter_mut().for_each(|listener| config.memory.limit_request_size(listener));
    Ok(ServerSetup { config, logs, dev, memory })
}

/// The configuration has been checked.
fn serve(args: &Args, prepared: ServerSetup, env: &dyn Fn(&str) -> Option<String>) -> anyhow::Result<()> {
    hardening::apply();
    prepared.config.memory.apply();
    coffer_raft::install_panic_abort();
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().context("start the runtime")?;
    let ended = runtime.block_on(run(args, &prepared, env));
    match ended {
        Ok(ShutdownKind::AtOnce) => runtime.shutdown_background(),
        _ => runtime.shutdown_timeout(Duration::from_secs(2)),
    }
    // Only now: a task that still created a file would keep a temporary folder from being removed.
    drop((prepared.dev, prepared.memory));
    ended.map(|_| ())
}

/// Result of a server run.
enum ShutdownKind {
    Cleanly,
    /// Stopped by a second signal, without a graceful shutdown.
    AtOnce,
}

async fn run(args: &Args, prepared: &ServerSetup, env: &dyn Fn(&str) -> Option<String>) -> anyhow::Result<ShutdownKind> {
    let ServerSetup { config, logs, dev, .. } = prepared;
    if config.has_metrics {
        telemetry::install_metrics();
        telemetry::register_server_metrics();
    }
    let mut signals = Signals::listen().context("listen for signals")?;
    let mut node = tokio::select! {
        node = start(args, config, dev.as_ref()) => node?,
        // The server has not accepted any write, and the data on disk is consistent after a crash at any time.
        () = signals.wait_for_shutdown() => {
            console::print_line("==> Vault shutdown triggered");
            return Ok(ShutdownKind::AtOnce);
        }
    };
    // Write the file only now: if another server uses the ports or the folder, its file must not be overwritten.
    let pid_file = config.pid_file.as_deref().map(PidFile::write).transpose().context("write pid_file")?;
    let notify_socket = env("NOTIFY_SOCKET");
    systemd::notify(notify_socket.as_deref(), State::Ready);
    let mut health = node.core.follow_health();
    let mut chosen_as_founder = Box::pin(self_init::wait_until_founder(node.core.seal().clone(), config.retry_join()).fuse());
    let drain_time = loop {
        let kind = health.borrow_and_update().kind;
        systemd::notify(notify_socket.as_deref(), State::Status(kind));
        tokio::select! {
            asked = signals.next() => match asked {
                SignalAction::Reload => {
                    console::print_line("==> Vault reload triggered");
                    node.reload(reload_config(args, logs, env)).await;
                }
                SignalAction::End => break config.drain_time.duration(),
                SignalAction::Interrupt => break Duration::ZERO,
            },
            Ok(()) = health.changed() => {}
            () = &mut chosen_as_founder => if let Err(error) = self_init::run_as_founder(&mut node, config).await {
                node.stop().await;
                return Err(error);
            },
        }
    };
    drop(chosen_as_founder);
    console::print_line("==> Vault shutdown triggered");
    systemd::notify(notify_socket.as_deref(), State::Stopping);
    let stop = async {
        node.drain(drain_time).await;
        node.stop().await;
    };
    let ended = tokio::select! {
        () = stop => ShutdownKind::Cleanly,
        () = signals.wait_for_second_shutdown() => {
            tracing::warn!("received a second signal, exiting immediately");
            ShutdownKind::AtOnce
        }
    };
    drop(pid_file);
    Ok(ended)
}

/// Starts the node and prints the banner. In dev mode, also initializes and unseals the node.
async fn start(args: &Args, config: &Config, dev: Option<&DevMode>) -> anyhow::Result<Node> {
    let mut node = Node::start(config, dev::kv_version(args)).await?;
    if let Err(error) = self_init::start(&node, config).await {
        node.stop().await;
        return Err(error);
    }
    if dev.is_none() {
        node.serve();
    }
    let storage = if dev.is_some() { "raft (dev mode, deleted on exit)".to_owned() } else { banner::storage(config) };
    console::print_line(&banner::settings(config, &node.addresses.api, &node.addresses.cluster, &storage));
    let Some(dev) = dev else { return Ok(node) };
    let opened = dev::open(&node.core, args.dev_root_token.as_deref()).await?;
    if let Some(directory) = args.dev_plugin_dir.as_ref().filter(|_| !args.dev_skip_plugin_init) {
        dev::register_plugins(&node.core, directory).await;
    }
    // Open the ports only after unsealing, because clients that wait for the port expect an unsealed server.
    node.serve();
    let home = std::env::var_os("HOME").filter(|_| !args.dev_no_store_token);
    let stored = home.map(|home| dev::store_token(home.as_ref(), &opened.root_token));
    if let Some(Err(error)) = &stored {
        tracing::warn!(%error, "failed to store the root token in ~/.vault-token");
    }
    let said = banner::Dev {
        api_addr: &node.addresses.api,
        ca_file: dev.tls.as_ref().map(|tls| tls.ca_file.as_path()),
        unseal_key: &opened.unseal_key,
        root_token: &opened.root_token,
        is_stored: matches!(stored, Some(Ok(()))),
    };
    console::print_line(&banner::dev(&said));
    Ok(node)
}

/// Reopens the log file and reads the configuration files again, if there are any. The log level is that of the files, unless a flag sets
/// it.
fn reload_config(args: &Args, logs: &Logs, env: &dyn Fn(&str) -> Option<String>) -> Result<Option<Config>, config::ConfigError> {
    if let Err(error) = logs.reopen() {
        tracing::error!(%error, "failed to reopen the log file, writing to the old one");
    }
    if args.config.is_empty() {
        return Ok(None);
    }
    if let Some(path) = args.config.iter().find(|path| config::is_stream(path)) {
        tracing::warn!(file = %path.display(), "the configuration is not reloaded: a pipe or a device can be read only once");
        return Ok(None);
    }
    let config = Config::load(&args.config, env)?;
    if !args.dev {
        config.check()?;
    }
    if args.log_level.is_none() {
        let level = config.log.level();
        logs.set_level(level);
        tracing::info!(%level, "log level");
    }
    Ok(Some(config))
}

/// File with the process id. A regular file is removed on drop.
struct PidFile(Option<PathBuf>);

impl PidFile {
    fn write(path: &std::path::Path) -> std::io::Result<Self> {
        std::fs::write(path, format!("{}\n", std::process::id()))?;
        let file = cli::regular_file_at(path)?;
        // The file is readable for all users, because monitoring needs it.
        file.iter().try_for_each(|file| std::fs::set_permissions(file, std::fs::Permissions::from_mode(0o644)))?;
        Ok(Self(file))
    }
}

impl Drop for PidFile {
    fn drop(&mut self) {
        let _ = self.0.as_ref().map(std::fs::remove_file);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pid_file_leaves_pipes_and_links_in_place() {
        let folder = tempfile::tempdir().unwrap();
        let [pipe, link, file] = ["pipe", "link", "file"].map(|name| folder.path().join(name));
        nix::unistd::mkfifo(&pipe, nix::sys::stat::Mode::S_IRWXU).unwrap();
        let _reader = std::fs::File::options().read(true).write(true).open(&pipe).unwrap();
        std::os::unix::fs::symlink(&file, &link).unwrap();
        drop([&pipe, &link].map(|path| PidFile::write(path).unwrap()));
        assert_eq!(pipe.metadata().unwrap().permissions().mode() & 0o777, 0o700);
        assert!(link.is_symlink() && !file.exists());
    }

    #[test]
    fn coffers_variables_have_priority_over_vaults() {
        let env = |name: &str| match name {
            "COFFER_UI" => Some("true".to_owned()),
            "COFFER_API_ADDR" => Some(String::new()),
            "VAULT_UI" | "VAULT_API_ADDR" => Some("vault\r\n".to_owned()),
            _ => None,
        };
        for (name, value) in [("VAULT_UI", Some("true")), ("VAULT_API_ADDR", Some("vault")), ("VAULT_NONE", None)] {
            assert_eq!(variable(&env, name).as_deref(), value, "{name}");
        }
    }
}
