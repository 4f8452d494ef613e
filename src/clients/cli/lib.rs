//! The command line. Communicates only over HTTP, with this server or any other with Vault's API.
//!
//! Commands, flags, output and exit codes are those of Vault's client, so that scripts work with both.
//! Reading order: `command` (the table), `args` and `config` (flags and settings), `invocation` (a run), `client` (the calls), `output`
//! (formats), `commands` (the commands). `help`, `manual` and `complete` are generated from the table.
//!
//! Not here: the server (`server`), and functions without an API. Functions that work on the files of a stopped server are passed in
//! ([`LocalTools`]).

mod args;
mod call;
mod call_error;
mod client;
mod command;
mod commands;
mod complete;
mod condition_flags;
mod config;
mod confirm;
mod diagnose;
mod event_stream;
mod explain;
mod failure;
mod fields;
mod files;
mod help;
mod input;
mod invitation;
mod invocation;
mod manual;
mod migrate;
mod named_file;
mod output;
mod progress;
mod prompt;
mod rate_limit;
mod recover;
#[allow(clippy::unwrap_used, reason = "tests")]
pub mod reference;
mod removals;
mod route;
mod runtime;
mod set_folder;
mod sites;
mod socket;
mod start_files;
mod survey;
mod time_flags;
mod tls;
mod token_file;
mod unsupported;
mod verify;

use std::io::Write;
use std::process::ExitCode;

pub use args::{Flag, Parsed};
pub use call::{ApiCall, ApiResponse, ProxiedResponse};
pub use call_error::CallError;
pub use client::Client;
pub use commands::{AGENT_FLAGS, INCOMPLETE_CLUSTER_FILE, SERVER_FLAGS, mount_of};
pub use config::{Connection, HTTP_FLAGS, ServerInFile, environment};
use config::{FIELD_FLAGS, FORMAT_FLAGS};
pub use diagnose::{CheckReport, CheckStatus, Diagnose, DiagnoseRequest};
pub use event_stream::{CloseGuard, EventStream, SubscribeError};
pub use failure::Failure;
use invocation::Invocation;
pub use invocation::members_of;
pub use migrate::TranslateBackup;
pub use named_file::{InputFile, regular_file_at};
pub use output::{json, value::go_text, yaml};
use output::{screen, stdout::Stdout};
pub use recover::{Recover, Recovery};
pub use removals::{REMOVALS_INTERVAL, Removals};
pub use route::clean_path;
pub use sites::{Sites, decisions};
pub use verify::{ShareSource, VerifySnapshot};

/// Functions that work on this machine's server without the API. The program passes them in.
#[derive(Clone, Copy)]
pub struct LocalTools {
    /// `operator raft recover`.
    pub recover: Recover,
    /// `operator diagnose`.
    pub diagnose: Diagnose,
    /// `operator migrate`.
    pub translate_backup: TranslateBackup,
    /// `operator raft snapshot verify -offline`.
    pub verify_snapshot: VerifySnapshot,
}

/// Returns the help of `server`.
pub fn server_help() -> String {
    help_of("server")
}

/// Returns the help of a command that runs outside this module.
pub fn help_of(command: &str) -> String {
    help::of("coffer", &[command.to_owned()])
}

/// Parses the words after a command that runs outside this module, and takes no arguments. An earlier group of `flags` has priority.
///
/// # Errors
/// With a text for the user.
pub fn read_flags(command: &str, flags: &[&'static [Flag]], words: &[String]) -> Result<Parsed, String> {
    let parsed = Parsed::read(flags, words).map_err(|error| unsupported::explain(command, error).text)?;
    match parsed.args.first() {
        Some(word) if !parsed.help => Err(format!("unexpected argument {word:?}: {command} takes flags only")),
        _ => Ok(parsed),
    }
}

/// Runs a command line and returns the exit code. `args` is the complete argv, including the program name.
pub fn run(args: Vec<String>, local: LocalTools) -> ExitCode {
    let program = args.first().and_then(|path| path.rsplit('/').next()).filter(|name| !name.is_empty()).unwrap_or("coffer").to_owned();
    let words = args.get(1..).unwrap_or_default();
    if let Some(line) = std::env::var("COMP_LINE").ok().filter(|line| !line.is_empty()) {
        let _ = std::io::stdout().write_all(complete::completions(&line, std::env::var("COMP_SEPARATOR").ok().as_deref()).as_bytes());
        return ExitCode::SUCCESS;
    }
    match dispatch(&program, words, local).or_else(print_early_result) {
        Ok(code) => ExitCode::from(code),
        Err(failure) => {
            if !failure.text.is_empty() {
                let _ = writeln!(std::io::stderr(), "{}", screen::err(&failure.text));
            }
            ExitCode::from(failure.code)
        }
    }
}

fn print_early_result(failure: Failure) -> Result<u8, Failure> {
    if !failure.is_output {
        return Err(failure);
    }
    let stdout = Stdout::default();
    stdout.write(&format!("{}\n", failure.text));
    stdout.check().map(|()| failure.code)
}

fn dispatch(program: &str, words: &[String], local: LocalTools) -> Result<u8, Failure> {
    match words.first().map(String::as_str) {
        Some("-v" | "-version" | "--version") => return Err(Failure::output(commands::version_text(program))),
        Some("-h" | "-help" | "--help") => return Err(Failure::output(help::of(program, words.get(1..).unwrap_or_default()))),
        Some("-autocomplete-install" | "--autocomplete-install") => return Err(start_files::install(program)?),
        Some("-autocomplete-uninstall" | "--autocomplete-uninstall") => return Err(start_files::uninstall(program)?),
        _ => {}
    }
    let (early, words) = words.split_at(args::leading(&[HTTP_FLAGS, FORMAT_FLAGS, FIELD_FLAGS], words));
    unsupported::check_command(words)?;
    if let Some((command, count)) = command::find(words) {
        let rest = [early, words.get(count..).unwrap_or_default()].concat();
        let read = if command.prints == command::OutputKind::Program { Parsed::read_before } else { Parsed::read };
        let mut parsed = read(&command.all_flags(), &rest).map_err(|error| unsupported::explain(command.name, error))?;
        if parsed.help {
            return Err(Failure::output(help::command(program, command)));
        }
        let takes_data = command.arguments.contains("K=V");
        if !takes_data {
            parsed.remove_byte_order_marks();
        }
        if let Some(warning) = parsed.check_unknown(takes_data).map_err(Failure::local)? {
            let _ = writeln!(std::io::stderr(), "{}", screen::err(&warning));
        }
        return run_command(program, command, parsed, local);
    }
    if let Some(group) = command::find_group(words) {
        let text = help::group(program, group.name, group.summary);
        let wants_help = words.iter().any(|word| matches!(word.as_str(), "-h" | "-help" | "--help"));
        return Err(if wants_help { Failure::output(text) } else { Failure::local(text) });
    }
    Err(Failure { code: 127, ..Failure::local(help::program(program)) })
}

fn run_command(program: &str, command: &'static command::Command, parsed: Parsed, local: LocalTools) -> Result<u8, Failure> {
    let mut invocation = Invocation::new(program, command, parsed, local)?;
    if config::is_set("SRV_LOOKUP")? {
        invocation.warn("WARNING! VAULT_SRV_LOOKUP has no effect: put the host and the port into VAULT_ADDR");
    }
    let outcome = (command.run)(&mut invocation);
    invocation.show_notices();
    let ending = invocation.show_deferred().unwrap_or(outcome)?;
    invocation.check_printed()?;
    invocation.stdout.check()?;
    ending.exit_code()
}
