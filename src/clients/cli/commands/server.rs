//! Flags and help of `server`. The server reads their values (`server::args`).

use crate::args::Flag;
use crate::command::{Command, OutputKind};
use crate::failure::{Failure, Outcome};
use crate::invocation::Invocation;

/// Flags of `server` that have an effect.
pub const FLAGS: &[Flag] = &[
    Flag::list("config", "File (.hcl, .json) or folder of files; repeatable."),
    Flag::text("log-level", "trace, debug, info, warn or error. VAULT_LOG_LEVEL."),
    Flag::text("log-format", "standard or json. VAULT_LOG_FORMAT."),
    Flag::text("log-file", "File or folder to log to, in addition to standard error."),
    Flag::number("log-rotate-bytes", "Size at which the log file is rotated."),
    Flag::time("log-rotate-duration", "Time after which the log file is rotated."),
    Flag::number("log-rotate-max-files", "Number of rotated log files to keep. Default: all."),
    Flag::switch("dev", "Dev mode: an initialized and unsealed server that stores nothing on disk, with a key-value engine at secret/."),
    Flag::text("dev-root-token-id", "The root token of dev mode. VAULT_DEV_ROOT_TOKEN_ID."),
    Flag::text("dev-listen-address", "Address of the dev server. Default: 127.0.0.1:8200. VAULT_DEV_LISTEN_ADDRESS."),
    Flag::switch("dev-no-store-token", "Do not write the root token to ~/.vault-token."),
    Flag::switch("dev-no-kv", "Do not mount secret/."),
    Flag::switch("dev-kv-v1", "Mount version 1 of the key-value engine at secret/."),
    Flag::text("dev-plugin-dir", "Plugin directory of the dev server, whose files are registered at the start."),
    Flag::switch("dev-tls", "Enable TLS, with a certificate of a new certificate authority."),
    Flag::text("dev-tls-cert-dir", "Folder for the certificates of -dev-tls."),
    Flag::list("dev-tls-san", "Further name or IP address in the certificate of -dev-tls. Repeatable."),
];

pub const COMMANDS: &[Command] = &[Command {
    name: "server",
    summary: "Start a server, with a configuration or in dev mode",
    arguments: "",
    examples: &["server -config=/etc/coffer/coffer.hcl", "server -dev -dev-root-token-id=root"],
    flags: FLAGS,
    prints: OutputKind::Log,
    run: misplaced,
}];

/// The program starts a server before it reads this table, unless a flag precedes the command.
fn misplaced(run: &mut Invocation) -> Outcome {
    Err(Failure::local(format!("server comes first: {} server [options]", run.program)))
}
