//! Starts an agent from the command line: flags, configuration, log.

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use super::auth::CloudAccess;
use super::config::{Config, Role};
use super::render::Plan;
use super::run::{self, Setup};
use coffer_cli::{self as cli, AGENT_FLAGS, Connection, Flag, HTTP_FLAGS, Parsed, environment};
use coffer_telemetry::{LogOptions, Logs};

/// Flags of Vault's agent that the help doesn't list.
const UNLISTED: &[Flag] = &[
    Flag::switch("test-verify-only", ""),
    Flag::switch("combine-logs", ""),
    Flag::text("log-rotate-bytes", ""),
    Flag::text("log-rotate-duration", ""),
    Flag::text("log-rotate-max-files", ""),
];

/// Flags that are accepted without effect. Their use logs a warning.
const IGNORED: &[&str] = &["agent-address", "combine-logs", "unlock-key", "wrap-ttl"];

/// Flags that promise that no request is sent.
const REFUSED: &[&str] = &["output-curl-string", "output-policy"];

/// Runs `agent` or `proxy` until a signal, or until its work is done.
pub fn main(name: &str, words: &[String], cloud: CloudAccess) -> ExitCode {
    let role = if name == "proxy" { Role::Proxy } else { Role::Agent };
    match start(role, name, words, cloud) {
        Ok(code) => ExitCode::from(code),
        Err(text) => {
            let _ = writeln!(std::io::stderr(), "{text}");
            ExitCode::FAILURE
        }
    }
}

fn start(role: Role, name: &str, words: &[String], cloud: CloudAccess) -> Result<u8, String> {
    let parsed =
        cli::read_flags(name, &[AGENT_FLAGS, UNLISTED, HTTP_FLAGS], words).map_err(|text| format!("{text}\n\n{}", cli::help_of(name)))?;
    if parsed.help {
        say(&cli::help_of(name));
        return Ok(0);
    }
    if let Some(flag) = REFUSED.iter().find(|flag| parsed.is(flag)) {
        return Err(format!("-{flag} is not supported: {name} always sends its requests"));
    }
    let (config, plan) = read(role, &parsed)?;
    let connect = |server| Connection::of_agent(&parsed, &server).map_err(|failure| failure.text);
    // The configuration sets response wrapping for each part.
    let connection = Connection { wrap_ttl: None, ..connect(config.login_server())? };
    let template_namespace = connect(config.template_server())?.namespace;
    let file_name = if role == Role::Proxy { "proxy.log" } else { "agent.log" };
    let logs = Logs::start(&LogOptions { file_name, ..config.log.options() }).map_err(|error| error.to_string())?;
    for warning in config.warnings.iter() {
        tracing::warn!("{warning}");
    }
    for flag in IGNORED.iter().filter(|flag| parsed.has(flag)) {
        tracing::warn!(flag, "this flag has no effect here");
    }
    if environment("WRAP_TTL").is_some() {
        tracing::warn!("VAULT_WRAP_TTL has no effect here: set wrap_ttl in the method or the sink");
    }
    if environment("SRV_LOOKUP").is_some() {
        tracing::warn!("VAULT_SRV_LOOKUP has no effect here: put the host and the port into the address");
    }
    if parsed.is("test-verify-only") {
        return Ok(0);
    }
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().map_err(|error| format!("cannot start: {error}"))?;
    let title = if role == Role::Proxy { "Proxy" } else { "Agent" };
    say(&format!("==> Vault {title} started! Log data will stream in below:\n"));
    let reload = move || reload(role, &parsed, &logs);
    let ended = runtime.block_on(run::run(Setup { config, plan, connection, template_namespace, cloud }, reload));
    // A call may still wait for the server.
    runtime.shutdown_timeout(Duration::from_millis(100));
    ended
}

/// Loads the configuration with flags and environment, and its templates.
fn read(role: Role, parsed: &Parsed) -> Result<(Config, Plan), String> {
    let mut paths: Vec<PathBuf> = parsed.list("config").iter().map(PathBuf::from).collect();
    if paths.is_empty() {
        paths.extend(environment("AGENT_CONFIG_PATH").map(PathBuf::from));
    }
    if paths.is_empty() {
        return Err("Must specify at least one config path using -config".to_owned());
    }
    let mut config = Config::load(role, &paths).map_err(|error| error.to_string())?;
    if parsed.has("exit-after-auth") {
        config.exit_after_auth = parsed.is("exit-after-auth");
    }
    if let Some(text) = environment("MAX_RETRIES") {
        config.retries = text.parse().map_err(|_| format!("VAULT_MAX_RETRIES must be a whole number, but is {text:?}"))?;
    }
    for setting in ["DISABLE_IDLE_CONNECTIONS", "DISABLE_KEEP_ALIVES"] {
        let name = format!("{}_{setting}", if role == Role::Proxy { "PROXY" } else { "AGENT" });
        for part in environment(&name).iter().flat_map(|parts| parts.split(',')) {
            config.closes_idle.add(&format!("VAULT_{name}"), part).map_err(|error| error.to_string())?;
        }
    }
    let flag_value = |flag: &str, name: &str| {
        let flagged = parsed.text(flag).map(|text| (format!("-{flag}"), text.to_owned()));
        flagged.or_else(|| environment(name).map(|text| (format!("VAULT_{name}"), text)))
    };
    if let Some((name, text)) = flag_value("log-level", "LOG_LEVEL") {
        config.log.set_level(&name, &text).map_err(|error| error.to_string())?;
    }
    if let Some((name, text)) = flag_value("log-format", "LOG_FORMAT") {
        config.log.set_format(&name, &text).map_err(|error| error.to_string())?;
    }
    config.log.file = parsed.text("log-file").map(PathBuf::from).or(config.log.file);
    for flag in ["log-rotate-bytes", "log-rotate-duration", "log-rotate-max-files"] {
        if let Some(text) = parsed.text(flag) {
            config.log.set_rotation(&format!("-{flag}"), text).map_err(|error| error.to_string())?;
        }
    }
    let plan = Plan::read(&config)?;
    Ok((config, plan))
}

/// Reloads on a signal: reopens the log file, and uses the new configuration if it is valid.
fn reload(role: Role, parsed: &Parsed, logs: &Logs) -> Option<(Config, Plan)> {
    if let Err(error) = logs.reopen() {
        tracing::error!(%error, "failed to reopen the log file, writing to the old one");
    }
    match read(role, parsed) {
        Ok((config, plan)) => {
            logs.set_level(config.log.level());
            Some((config, plan))
        }
        Err(reason) => {
            tracing::error!(reason, "failed to reload the configuration, keeping the old one");
            None
        }
    }
}

/// Prints a line. Ignores a closed output.
fn say(text: &str) {
    let _ = writeln!(std::io::stdout(), "{text}");
}
