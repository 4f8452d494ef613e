//! `-go-live`: ends the hold of a cluster after a move.

use std::io::{self, Write};

use serde_json::Value;

use crate::call::ApiCall;
use crate::client::Client;
use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::{Invocation, members_of};
use crate::prompt;

const HOLD: &str = "sys/hold";

/// State of the old server.
enum SourceState {
    Sealed,
    Unsealed,
    /// The reason why the state is unknown.
    Unknown(String),
}

/// Ends the hold, if the old server at `-source` is sealed, or the operator confirms that it is stopped: both servers would revoke the same
/// credentials.
pub(super) fn go_live(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    let client = run.client()?;
    let source = run.text("source").filter(|_| !run.is("force"));
    let mut doubt = None;
    if let Some(source) = source {
        match source_state(&client.at_address("source", source)?) {
            SourceState::Sealed => {}
            SourceState::Unsealed => {
                return Err(Failure::local(format!(
                    "the old server at {source} is unsealed, so both servers would revoke the same credentials: seal or stop it first, or use -force"
                )));
            }
            SourceState::Unknown(reason) => doubt = Some(format!("cannot establish that the old server at {source} is sealed: {reason}")),
        }
    }
    let status = client.envelope(&ApiCall::get(HOLD)).map_err(|error| error.during("Error reading the status of the move"))?;
    let status = members_of(&status.unwrap_or_default());
    if status.get("held") != Some(&Value::Bool(true)) {
        run.print_message("The cluster is live already.");
        return Ok(Ending::Complete);
    }
    if !run.is("force") && !run.is("source-stopped") {
        let can_prompt = prompt::is_terminal() && run.may_ask();
        match doubt {
            Some(doubt) if can_prompt => confirm(&doubt)?,
            Some(doubt) => {
                return Err(Failure::local(format!(
                    "{doubt}\n\nThe cluster is still held. Correct -source or VAULT_CACERT. If the old server is stopped, add -source-stopped."
                )));
            }
            None if source.is_some() => {}
            None if can_prompt => confirm("Without -source, the old server is not checked.")?,
            None => {
                let text =
                    "The cluster is still held. Name the old server with -source=URL, or confirm with -source-stopped that it is stopped.";
                return Err(Failure::local(text));
            }
        }
    }
    client.send(&ApiCall::delete(HOLD)).map_err(|error| error.during("Error ending the hold"))?;
    let due = match status.get("due_leases").and_then(Value::as_u64) {
        None | Some(0) => String::new(),
        Some(count) => format!(" Leases that have expired and are revoked now: {count}."),
    };
    run.print_message(&format!(
        "Success! The cluster is live: it revokes leases and rotates credentials from now on.{due}\n\
         Don't unseal the old server again: it lacks the passwords that this cluster rotates."
    ));
    Ok(Ending::Complete)
}

fn source_state(old: &Client) -> SourceState {
    let status = match old.clone().with_token(None).in_namespace("").envelope(&ApiCall::get("sys/seal-status")) {
        Ok(status) => status.unwrap_or_default(),
        Err(error) => return SourceState::Unknown(error.to_string()),
    };
    match ["sealed", "initialized"].map(|name| status.get(name).and_then(Value::as_bool)) {
        [Some(false), _] => SourceState::Unsealed,
        [Some(true), Some(true)] => SourceState::Sealed,
        [Some(true), Some(false)] => SourceState::Unknown("that server is not initialized, so it is another one".to_owned()),
        _ => SourceState::Unknown("the response is not a seal status".to_owned()),
    }
}

/// Prompts for the confirmation that the old server is out of service.
fn confirm(reason: &str) -> Result<(), Failure> {
    let mut input = String::new();
    write!(io::stderr(), "{reason}\n\nIs the old server sealed or stopped? Type yes to go live: ")
        .and_then(|()| io::stdin().read_line(&mut input))
        .map_err(|error| Failure::local(format!("cannot read from the terminal: {error}")))?;
    if input.trim() == "yes" { Ok(()) } else { Err(Failure::local("not confirmed: the cluster is still held")) }
}
