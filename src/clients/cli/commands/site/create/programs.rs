//! The programs that `site create` runs: `coffer` on the machines, and this one for the set. Secrets pass through pipes.

use std::io::Write;
use std::process::{Command, Stdio};

use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::commands::site::items;
use crate::failure::Failure;
use crate::invocation::Invocation;
use coffer_authority::NodeAddress;
use coffer_types::Secret;

const EXEC_DEFAULT: &str = "ssh {host} sudo coffer";
/// Variables that would lead a command to another server than those of the set's folder, or change its output.
const IGNORED_VARIABLES: [&str; 7] = ["ADDR", "AGENT_ADDR", "CACERT", "FORMAT", "NAMESPACE", "SKIP_VERIFY", "WRAP_TTL"];

/// Runs `command`, and returns its output. It prints its own errors. Without `input`, it can read the terminal.
pub fn output_of(mut command: Command, input: Option<&str>) -> Result<Secret<String>, String> {
    let stdin = if input.is_some() { Stdio::piped() } else { Stdio::inherit() };
    let mut child = command.stdin(stdin).stdout(Stdio::piped()).spawn().map_err(|error| error.to_string())?;
    if let Some((mut pipe, input)) = child.stdin.take().zip(input) {
        // A program that ends early reports why.
        let _ = pipe.write_all(input.as_bytes());
    }
    let output = child.wait_with_output().map_err(|error| error.to_string())?;
    let text = Secret::new(String::from_utf8_lossy(&output.stdout).into_owned());
    if output.status.success() { Ok(text) } else { Err(output.status.to_string()) }
}

/// Parses the output of a program. The error has none of it.
pub fn parse<T: DeserializeOwned>(output: &Secret<String>) -> Result<T, Failure> {
    serde_json::from_str(output.expose())
        .map_err(|_| Failure::local("A command has printed other text than JSON: keep the start files of the remote shell silent"))
}

/// The flag `-exec`.
pub struct Machines(String);

impl Machines {
    pub fn from_flag(run: &Invocation) -> Result<Self, Failure> {
        let exec = run.text("exec").unwrap_or(EXEC_DEFAULT);
        if !exec.contains("{host}") && !exec.contains("{address}") {
            return Err(Failure::local("-exec must name the machine, with {host} or {address}"));
        }
        Ok(Self(exec.to_owned()))
    }

    /// Runs `setup -step`.
    pub fn step(&self, site: &str, node: &NodeAddress, step: &str, flags: &[String], input: &str) -> Result<Secret<String>, Failure> {
        let own = ["setup".to_owned(), format!("-step={step}"), format!("-site={site}"), format!("-address={node}")];
        self.run(node, &Vec::from_iter(own.iter().chain(flags).map(String::as_str)), input)
    }

    /// Runs `coffer` at `address`. The arguments pass two shells, so they must be checked names.
    pub fn run(&self, address: &NodeAddress, args: &[&str], input: &str) -> Result<Secret<String>, Failure> {
        let prefix = self.0.replace("{host}", address.host()).replace("{address}", &address.to_string());
        let mut command = Command::new("sh");
        command.args(["-c", &format!("{prefix} \"$@\""), "sh"]).args(args);
        output_of(command, Some(input))
            .map_err(|reason| Failure::remote(format!("{address}: `{prefix} {}` has failed ({reason})", args[0])))
    }
}

/// Runs commands of this program for the set in the operator's folder.
pub struct Set {
    /// `None`: the operator's own token.
    pub token: Option<Secret<String>>,
}

impl Set {
    pub fn run(&self, args: &[&str], input: Option<&str>) -> Result<Secret<String>, Failure> {
        let failed = |reason: String| Failure::remote(format!("`coffer {}` has failed ({reason})", args.join(" ")));
        let mut command = Command::new(std::env::current_exe().map_err(|error| failed(error.to_string()))?);
        for name in IGNORED_VARIABLES {
            command.env_remove(format!("VAULT_{name}")).env_remove(format!("COFFER_{name}"));
        }
        command.args(args).envs(self.token.iter().map(|token| ("COFFER_TOKEN", token.expose())));
        output_of(command, input).map_err(failed)
    }

    pub fn read(&self, path: &str) -> Result<Value, Failure> {
        Ok(parse::<Value>(&self.run(&["read", "-format=json", path], None)?)?["data"].take())
    }

    /// Returns the sites of the set, as in `sys/replication/topology`.
    pub fn members(&self) -> Result<Vec<Value>, Failure> {
        Ok(items(&self.read("sys/replication/topology")?["performance"]["members"]).to_vec())
    }

    pub fn write(&self, path: &str, data: &Value) -> Result<(), Failure> {
        self.run(&["write", path, "-"], Some(&data.to_string())).map(drop)
    }
}
