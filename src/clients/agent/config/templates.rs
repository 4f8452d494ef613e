//! `template`, `env_template`, `template_config` and the top-level `exec`.

use std::path::PathBuf;
use std::time::Duration;

use nix::sys::signal::Signal;
use serde_json::Value;

use super::{mode, owner};
use crate::file::Owner;
use coffer_config_file::{ConfigError, Stanza, StanzaReader, Warnings};
use coffer_template::{Delimiters, OnMissingKey};

/// Default time limit of a command.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);

/// A template and its output.
#[derive(Clone, Debug, PartialEq)]
pub struct TemplateConfig {
    /// Source of the template.
    pub source: Source,
    /// Delimiters of actions.
    pub delimiters: Delimiters,
    /// Whether a missing key is an error.
    pub on_missing_key: OnMissingKey,
    /// Patterns of functions that the template must not call.
    pub denied_functions: Vec<String>,
    /// Destination of the output.
    pub output: Output,
}

/// Source of a template.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// A file.
    File(PathBuf),
    /// Text in the configuration, and its location.
    Contents(String, String),
}

/// Destination of a template's output.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// A file.
    File {
        /// Path of the file.
        path: PathBuf,
        /// Mode of the file. Unset: stays as it is.
        mode: Option<u32>,
        /// Owner of the file.
        owner: Owner,
        /// Whether to create missing folders.
        makes_folders: bool,
        /// Whether to keep the old file as `PATH.bak`.
        keeps_last: bool,
        /// The only folder in which the template may read and write files.
        sandbox: Option<PathBuf>,
        /// Command to run after a change.
        command: Option<Command>,
    },
    /// A variable of the supervised process.
    Variable(String),
}

/// Command to run after a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    /// The program and its arguments.
    pub words: Vec<String>,
    /// Time limit.
    pub timeout: Duration,
}

/// `template_config`.
#[derive(Clone, Debug, PartialEq)]
pub struct Rendering {
    /// Whether the agent exits when a template fails after all retries.
    pub exit_on_retry_failure: bool,
    /// Interval for reading secrets without a lease again.
    pub static_interval: Duration,
    /// Fraction of the lifetime after which a lease is replaced if it cannot be renewed.
    pub threshold: f64,
}

impl Default for Rendering {
    fn default() -> Self {
        Self { exit_on_retry_failure: false, static_interval: Duration::from_secs(300), threshold: 0.9 }
    }
}

/// The supervised process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exec {
    /// The program and its arguments.
    pub words: Vec<String>,
    /// Whether the process restarts when a variable changes.
    pub restarts: bool,
    /// Signal that stops the process.
    pub stop_signal: Signal,
    /// File for the standard output. Unset: that of the agent.
    pub stdout: Option<PathBuf>,
    /// File for the standard error. Unset: that of the agent.
    pub stderr: Option<PathBuf>,
}

/// Reads `template` or `env_template`.
pub fn read(warnings: &mut Warnings, file: &str, block: &Stanza) -> Result<TemplateConfig, ConfigError> {
    let invalid = |text: String| Err(ConfigError::at(file, block.line, text));
    let mut fields = StanzaReader::of(file, block);
    let source = match (fields.text("source")?, fields.string_or_empty("contents")?) {
        (Some(path), None) => Source::File(path.into()),
        (None, Some(text)) => Source::Contents(text, format!("{file}:{}", block.line)),
        (Some(_), Some(_)) => return invalid(format!("{} must have source or contents, not both", block.name)),
        (None, None) => return invalid(format!("{} needs a source or contents", block.name)),
    };
    let standard = Delimiters::default();
    let delimiters = Delimiters {
        left: fields.text("left_delimiter")?.unwrap_or(standard.left),
        right: fields.text("right_delimiter")?.unwrap_or(standard.right),
    };
    let on_missing_key = match fields.flag("error_on_missing_key")? {
        None => OnMissingKey::FailIfPrinted,
        Some(true) => OnMissingKey::Fail,
        Some(false) => OnMissingKey::Print,
    };
    let denied_functions = [fields.texts("function_denylist")?, fields.texts("function_blacklist")?].concat();
    if let Some(field) = block.fields.iter().find(|field| field.name == "error_fatal")
        && fields.flag("error_fatal")? == Some(false)
    {
        warnings.ignore(file, &field.name, field.line);
    }
    let output = if block.name == "env_template" {
        if block.label.is_empty() {
            return invalid("env_template needs the name of its variable: env_template \"NAME\" { }".to_owned());
        }
        if block.fields.iter().any(|field| field.name == "sandbox_path") {
            return invalid("sandbox_path is not supported: only a template that renders a file has a sandbox".to_owned());
        }
        Output::Variable(block.label.clone())
    } else {
        let Some(path) = fields.text("destination")? else { return invalid("template needs a destination".to_owned()) };
        Output::File {
            path: path.into(),
            mode: mode(&mut fields, file, "perms")?,
            owner: owner(&mut fields, &["user", "uid"], &["group", "gid"])?,
            makes_folders: fields.flag("create_dest_dirs")?.unwrap_or(true),
            keeps_last: fields.flag("backup")?.unwrap_or(false),
            sandbox: fields.text("sandbox_path")?.map(PathBuf::from),
            command: command(warnings, file, block, &mut fields)?,
        }
    };
    fields.finish(warnings);
    for inner in block.blocks.iter().filter(|inner| inner.name != "exec" || block.name == "env_template") {
        warnings.ignore(file, &inner.name, inner.line);
    }
    Ok(TemplateConfig { source, delimiters, on_missing_key, denied_functions, output })
}

/// `exec { command timeout }`, or the older `command` and `command_timeout`.
fn command(warnings: &mut Warnings, file: &str, block: &Stanza, fields: &mut StanzaReader<'_>) -> Result<Option<Command>, ConfigError> {
    let old = words(fields, file, "command")?;
    let old_timeout = fields.ttl("command_timeout")?;
    let (mut result, mut timeout) = (old, old_timeout);
    for inner in block.blocks.iter().filter(|inner| inner.name == "exec") {
        let mut fields = StanzaReader::of(file, inner);
        result = words(&mut fields, file, "command")?.or(result);
        timeout = fields.ttl("timeout")?.or(timeout);
        refuse_env(&mut fields, file, inner)?;
        fields.finish(warnings);
    }
    let timeout = timeout.filter(|ttl| ttl.0 > 0).map_or(COMMAND_TIMEOUT, |ttl| ttl.duration());
    Ok(result.map(|words| Command { words, timeout }))
}

/// Rejects `env` in `exec`: ignoring its lists would pass the denied variables to the command.
fn refuse_env(fields: &mut StanzaReader<'_>, file: &str, exec: &Stanza) -> Result<(), ConfigError> {
    const REMEDY: &str = "commands inherit the agent's variables; start the command with env(1) to remove some";
    match exec.blocks.iter().find(|inner| inner.name == "env") {
        Some(inner) => Err(ConfigError::at(file, inner.line, format!("env is not supported: {REMEDY}"))),
        None => fields.refuse(&["env"], REMEDY),
    }
}

/// Reads a list of words, or a line for the shell.
fn words(fields: &mut StanzaReader<'_>, file: &str, name: &str) -> Result<Option<Vec<String>>, ConfigError> {
    let Some(field) = fields.any(name) else { return Ok(None) };
    let shell = |line: &str| vec!["/bin/sh".to_owned(), "-c".to_owned(), line.to_owned()];
    let words: Option<Vec<String>> = match &field.value {
        Value::String(line) if line.trim().is_empty() => return Ok(None),
        Value::String(line) => Some(shell(line)),
        Value::Array(words) => words.iter().map(|word| word.as_str().map(str::to_owned)).collect(),
        _ => None,
    };
    match words {
        Some(words) if words.is_empty() => Ok(None),
        // Vault passes a single word to a shell.
        Some(words) if words.len() == 1 => Ok(Some(shell(&words[0]))),
        Some(words) => Ok(Some(words)),
        None => Err(ConfigError::at(file, field.line, format!("{name} must be a string or a list of strings"))),
    }
}

/// Reads `template_config`.
pub fn rendering(warnings: &mut Warnings, file: &str, block: &Stanza) -> Result<Rendering, ConfigError> {
    let mut fields = StanzaReader::of(file, block);
    let standard = Rendering::default();
    let threshold = fields.any("lease_renewal_threshold").map_or(Some(standard.threshold), |field| {
        let configured = field.value.as_f64().or_else(|| field.value.as_str()?.parse().ok());
        configured.filter(|part| *part > 0.0 && *part < 1.0)
    });
    let rendering = Rendering {
        exit_on_retry_failure: fields.flag("exit_on_retry_failure")?.unwrap_or(false),
        static_interval: fields
            .ttl("static_secret_render_interval")?
            .filter(|ttl| ttl.0 > 0)
            .map_or(standard.static_interval, |ttl| ttl.duration()),
        threshold: threshold.ok_or_else(|| ConfigError::at(file, block.line, "lease_renewal_threshold must be between 0 and 1"))?,
    };
    // Every limit holds: secrets are read one after the other.
    fields.accept(&["max_connections_per_host"]);
    fields.finish(warnings);
    Ok(rendering)
}

/// Reads the top-level `exec`.
pub fn exec(warnings: &mut Warnings, file: &str, block: &Stanza) -> Result<Exec, ConfigError> {
    let mut fields = StanzaReader::of(file, block);
    let Some(command) = fields.any("command") else { return Err(ConfigError::at(file, block.line, "exec needs a command")) };
    let words: Option<Vec<String>> = match &command.value {
        // No shell: it would receive the signals instead of the process.
        Value::String(line) => Some(line.split_whitespace().map(str::to_owned).collect()),
        Value::Array(words) => words.iter().map(|word| word.as_str().map(str::to_owned)).collect(),
        _ => None,
    };
    let words =
        words.filter(|words| !words.is_empty()).ok_or_else(|| ConfigError::at(file, command.line, "command must be a list of strings"))?;
    let restarts = |text: &str| match text {
        "always" => Some(true),
        "never" => Some(false),
        _ => None,
    };
    let signal = |text: &str| {
        let name = text.to_uppercase();
        if name.starts_with("SIG") { name.parse().ok() } else { format!("SIG{name}").parse().ok() }
    };
    let exec = Exec {
        words,
        restarts: fields.known_text("restart_on_secret_changes", restarts, "always or never")?.unwrap_or(true),
        stop_signal: fields.known_text("restart_stop_signal", signal, "the name of a signal, such as SIGTERM")?.unwrap_or(Signal::SIGTERM),
        stdout: fields.text("child_process_stdout")?.map(PathBuf::from),
        stderr: fields.text("child_process_stderr")?.map(PathBuf::from),
    };
    refuse_env(&mut fields, file, block)?;
    fields.finish(warnings);
    Ok(exec)
}
