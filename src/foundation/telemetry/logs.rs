//! Log lines: plain text or JSON, to standard error and also to a file. Levels can be changed while the process runs, for all loggers or for one.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use super::log_file::{LogFile, LogRotation};
use super::monitor;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, Registry, filter, fmt as lines, reload};

/// A log level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Level(LevelFilter);

impl Level {
    /// The default level.
    pub const INFO: Self = Self(LevelFilter::INFO);

    pub(super) fn of(filter: LevelFilter) -> Self {
        Self(filter)
    }

    pub(super) fn filter(self) -> LevelFilter {
        self.0
    }

    /// Parses `trace`, `debug`, `info` (`notice`), `warn` (`warning`), `error` (`err`), `off`.
    pub fn parse(text: &str) -> Option<Self> {
        Some(Self(match text.trim().to_ascii_lowercase().as_str() {
            "trace" => LevelFilter::TRACE,
            "debug" => LevelFilter::DEBUG,
            "info" | "notice" | "" => LevelFilter::INFO,
            "warn" | "warning" => LevelFilter::WARN,
            "error" | "err" => LevelFilter::ERROR,
            "off" => LevelFilter::OFF,
            _ => return None,
        }))
    }

    /// Logs this program at the configured levels, and libraries one level quieter to limit the volume.
    pub(super) fn targets(self, overrides: &BTreeMap<&'static str, Self>) -> filter::Targets {
        let libraries = match self.0 {
            LevelFilter::TRACE => LevelFilter::DEBUG,
            LevelFilter::DEBUG => LevelFilter::INFO,
            LevelFilter::INFO => LevelFilter::WARN,
            level => level,
        };
        // openraft logs every lost heartbeat as an error; `raft` logs the relevant events itself. tokio_postgres logs statements with
        // passwords at `debug`. rustls warns for each client that sends an IP address as the server name.
        filter::Targets::new()
            .with_default(libraries)
            .with_target("tokio_postgres", LevelFilter::WARN.min(libraries))
            .with_target("openraft", LevelFilter::ERROR.min(libraries))
            .with_target("rustls::msgs::handshake", LevelFilter::ERROR.min(libraries))
            .with_target("coffer", self.0)
            .with_targets(overrides.iter().map(|(name, level)| (crate_of(name), level.0)))
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

/// Settings of the log.
#[derive(Clone, Debug)]
pub struct LogOptions {
    /// The level of all loggers.
    pub level: Level,
    /// One JSON object per line.
    pub is_json: bool,
    /// A log file besides standard error.
    pub file: Option<PathBuf>,
    /// Name of the log file if `file` is a folder.
    pub file_name: &'static str,
    /// Rotation of the log file.
    pub rotation: LogRotation,
}

/// Logging could not start.
#[derive(Debug, thiserror::Error)]
pub enum LogsError {
    /// The log file cannot be written.
    #[error("cannot open the log file {0}: {1}")]
    File(PathBuf, std::io::Error),
    /// Logging has started before.
    #[error("logging is already initialized")]
    Twice,
}

/// The running log.
#[derive(Clone, Debug)]
pub struct Logs {
    filter: reload::Handle<filter::Targets, Registry>,
    levels: Arc<Mutex<Levels>>,
    file: Option<LogFile>,
}

#[derive(Clone, Debug)]
struct Levels {
    configured: Level,
    /// Levels that `sys/loggers` has set, by logger.
    overrides: BTreeMap<&'static str, Level>,
}

/// Returns the beginning of a logger's targets: each logger is a crate, except `server`.
fn crate_of(logger: &str) -> String {
    if logger == "server" { "coffer::server".to_owned() } else { format!("coffer_{}", folder_of(logger)) }
}

/// Names of loggers are part of the API, so they outlive the names of folders.
fn folder_of(logger: &str) -> &str {
    match logger {
        "engine" => "sdk",
        "replication" => "shipping",
        other => other,
    }
}

/// Names of loggers: the folders of `src` that log.
const LOGGERS: [&str; 18] = [
    "agent",
    "audit",
    "auth",
    "barrier",
    "cli",
    "cluster",
    "config_file",
    "core",
    "engine",
    "engines",
    "failover",
    "http",
    "pool",
    "raft",
    "replication",
    "server",
    "storage",
    "ui",
];

/// The log of this process, which `sys/loggers` is about.
static PROCESS: OnceLock<Logs> = OnceLock::new();

/// No logger has this name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("logger {0:?} not found")]
pub struct UnknownLogger(pub String);

/// The level of each logger. Empty if the process doesn't log.
pub fn log_levels() -> BTreeMap<&'static str, Level> {
    PROCESS.get().map(Logs::levels).unwrap_or_default()
}

/// Sets the level of one logger, or of all, until it is reset or the configuration is reloaded.
///
/// # Errors
/// If there is no logger with this name.
pub fn override_log_level(logger: Option<&str>, level: Level) -> Result<(), UnknownLogger> {
    change_overrides(logger, |overrides, name| {
        overrides.insert(name, level);
    })
}

/// Resets one logger, or all, to the configured level.
///
/// # Errors
/// If there is no logger with this name.
pub fn reset_log_level(logger: Option<&str>) -> Result<(), UnknownLogger> {
    change_overrides(logger, |overrides, name| {
        overrides.remove(name);
    })
}

fn change_overrides(logger: Option<&str>, change: impl Fn(&mut BTreeMap<&'static str, Level>, &'static str)) -> Result<(), UnknownLogger> {
    let names: Vec<&'static str> = LOGGERS.into_iter().filter(|name| logger.is_none_or(|logger| logger == *name)).collect();
    match PROCESS.get().filter(|_| !names.is_empty()) {
        Some(logs) => logs.change(|levels| names.iter().for_each(|name| change(&mut levels.overrides, name))),
        None => return Err(UnknownLogger(logger.unwrap_or("*").chars().take(64).collect())),
    }
    Ok(())
}

impl Levels {
    fn targets(&self) -> filter::Targets {
        self.configured.targets(&self.overrides)
    }
}

impl Logs {
    /// Starts logging.
    ///
    /// # Errors
    /// See [`LogsError`].
    pub fn start(options: &LogOptions) -> Result<Self, LogsError> {
        let levels = Levels { configured: options.level, overrides: BTreeMap::new() };
        let (filter, handle) = reload::Layer::new(levels.targets());
        let open =
            |path: &PathBuf| LogFile::open(path, options.file_name, options.rotation).map_err(|error| LogsError::File(path.clone(), error));
        let file = options.file.as_ref().map(open).transpose()?;
        let mut outputs: Vec<Box<dyn Layer<Registry> + Send + Sync>> = vec![lines_to(io::stderr, options.is_json)];
        if let Some(file) = file.clone() {
            outputs.push(lines_to(move || file.clone(), options.is_json));
        }
        let layers = monitor::layers().into_iter().chain([outputs.with_filter(filter).boxed()]).collect::<Vec<_>>();
        tracing_subscriber::registry().with(layers).try_init().map_err(|_| LogsError::Twice)?;
        let logs = Self { filter: handle, levels: Arc::new(Mutex::new(levels)), file };
        // Set once: a second start has failed above.
        let _ = PROCESS.set(logs.clone());
        Ok(logs)
    }

    /// Reopens the log file, which may have been moved away.
    ///
    /// # Errors
    /// If that fails. The log continues in the file that was open.
    pub fn reopen(&self) -> Result<(), LogsError> {
        self.file.iter().try_for_each(|file| file.reopen().map_err(|error| LogsError::File(file.path().to_owned(), error)))
    }

    /// Sets the configured level of all loggers.
    pub fn set_level(&self, level: Level) {
        self.change(|levels| *levels = Levels { configured: level, overrides: BTreeMap::new() });
    }

    fn levels(&self) -> BTreeMap<&'static str, Level> {
        let levels = self.levels.lock();
        LOGGERS.into_iter().map(|name| (name, levels.overrides.get(name).copied().unwrap_or(levels.configured))).collect()
    }

    fn change(&self, change: impl FnOnce(&mut Levels)) {
        let mut levels = self.levels.lock();
        change(&mut levels);
        let reloaded = self.filter.reload(levels.targets());
        drop(levels);
        if let Err(error) = reloaded {
            tracing::warn!(%error, "failed to change the log level");
        }
    }
}

/// A separate layer for each output, so that a full disk or a closed terminal doesn't silence the other one.
pub(super) fn lines_to<S, W>(writer: W, is_json: bool) -> Box<dyn Layer<S> + Send + Sync>
where
    S: tracing::Subscriber + for<'a> LookupSpan<'a>,
    W: for<'a> lines::MakeWriter<'a> + Send + Sync + 'static,
{
    let layer = lines::layer().with_ansi(false).with_writer(writer);
    if is_json { layer.json().boxed() } else { layer.boxed() }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn no_level_logs_database_statements() {
        for level in ["trace", "debug", "info", "off"] {
            let targets = Level::parse(level).unwrap().targets(&BTreeMap::new());
            assert!(!targets.would_enable("tokio_postgres::simple_query", &tracing::Level::DEBUG), "{level}");
        }
    }

    #[test]
    fn one_logger_can_have_its_own_level() {
        let targets = Level::INFO.targets(&BTreeMap::from([("raft", Level::parse("debug").unwrap())]));
        assert!(targets.would_enable("coffer_raft::log", &tracing::Level::DEBUG));
        assert!(!targets.would_enable("coffer_core::node", &tracing::Level::DEBUG));
        let groups: Vec<_> = Path::new("../..").read_dir().unwrap().map(|entry| entry.unwrap().path()).collect();
        let folders = LOGGERS.map(|name| groups.iter().any(|group| group.ends_with(name) || group.join(folder_of(name)).is_dir()));
        assert!(folders.iter().all(|is_there| *is_there), "{folders:?}");
    }

    #[test]
    fn parses_all_names_of_levels() {
        for (text, level) in
            [("warn", Some("warn")), ("WARNING", Some("warn")), ("notice", Some("info")), ("err", Some("error")), ("loud", None)]
        {
            assert_eq!(Level::parse(text).map(|level| level.to_string()).as_deref(), level, "{text}");
        }
    }
}
