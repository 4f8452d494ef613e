//! `sync`: destinations of secrets sync, and their secrets.

mod accept;

use std::collections::BTreeSet;
use std::io::stdin;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::{Map, Value, json};

use super::kv::secret_path::SecretPath;
use crate::args::Flag;
use crate::call::ApiCall;
use crate::call_error::CallError;
use crate::client::Client;
use crate::command::{Command, OutputKind};
use crate::failure::{Ending, Failure, Outcome};
use crate::fields::{number, text};
use crate::input;
use crate::invocation::{Invocation, members_of};
use crate::output::table;
use crate::progress::with_line;
use coffer_types::Backoff;

const POLLS: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));
/// A shorter failure may be a failover of either side.
const FAILURE_WAIT: Duration = Duration::from_secs(5);
const TYPE: Flag =
    Flag::text("type", "Type of the destination: vault, aws-sm or kubernetes. Default: that of the destination with this name, or vault.");

pub const COMMANDS: &[Command] = &[
    Command {
        name: "sync accept",
        summary: "At a destination: create a login for one folder, and print the fields for `sync add`",
        arguments: "MOUNT/FOLDER/",
        examples: &["sync accept secret/hq/ > shop.json"],
        flags: &[],
        prints: OutputKind::Format,
        run: accept::accept,
    },
    Command {
        name: "sync add",
        summary: "Copy a secret or a folder to a destination, and keep the copies up to date",
        arguments: "NAME PATH [K=V...]",
        examples: &[
            "sync add shop secret/tills/ @shop.json",
            "sync add ship secret/crew/ @ship.json max_delay=720h",
            "sync add shop secret/prices",
            "sync add -type=aws-sm cloud secret/app/ region=eu-west-1",
            "sync add -type=kubernetes pods secret/app/ namespace=app",
        ],
        flags: &[TYPE],
        prints: OutputKind::Format,
        run: add,
    },
    Command {
        name: "sync status",
        summary: "Show the state of all destinations",
        arguments: "",
        examples: &["sync status", "sync status -format=json"],
        flags: &[],
        prints: OutputKind::Format,
        run: status,
    },
    Command {
        name: "sync check",
        summary: "Compare all copies at a destination, and repair those that differ",
        arguments: "NAME",
        examples: &["sync check shop"],
        flags: &[TYPE],
        prints: OutputKind::Format,
        run: check,
    },
    Command {
        name: "sync remove",
        summary: "Remove the copies of a secret or a folder, or a destination with all its copies",
        arguments: "NAME [PATH]",
        examples: &["sync remove shop secret/prices", "sync remove shop", "sync remove -force shop"],
        flags: &[TYPE, Flag::switch("force", "Delete the destination without calling it. Its copies stay, and are listed.")],
        prints: OutputKind::Format,
        run: remove,
    },
];

/// The API of one destination.
struct Destination {
    client: Client,
    name: String,
    path: String,
}

/// The fields `mount` and `secret_name` of an association.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Association(String, String);

impl Association {
    fn of(entry: &Value) -> Self {
        Self(text(entry, "mount").to_owned(), text(entry, "secret_name").to_owned())
    }

    fn path(&self) -> String {
        format!("{}/{}", self.0, self.1.trim_start_matches('/'))
    }

    fn to_json(&self) -> Value {
        json!({ "mount": self.0, "secret_name": self.1 })
    }
}

impl Destination {
    fn of(run: &mut Invocation) -> Result<Self, Failure> {
        let (name, client) = (run.path(0), run.client()?);
        let kind = match run.text("type") {
            Some(kind) => kind.to_owned(),
            // A caller who may not list them passes the flag.
            None => match Vec::from_iter(destinations(&client).into_iter().flatten().filter(|(_, other)| *other == name)).as_slice() {
                [] => "vault".to_owned(),
                [(kind, _)] => kind.clone(),
                _ => return Err(Failure::local(format!("Destinations of several types have the name {name}. Pass -type."))),
            },
        };
        Ok(Self { client, path: format!("sys/sync/destinations/{kind}/{name}"), name })
    }

    fn post(&self, action: &str, body: Value) -> Result<Map<String, Value>, CallError> {
        Ok(self.client.envelope(&ApiCall::post(format!("{}{action}", self.path), body))?.unwrap_or_default())
    }

    /// Returns `None` if the destination doesn't exist.
    fn status(&self) -> Result<Option<Value>, CallError> {
        Ok(self.client.find(&ApiCall::get(&self.path))?.and_then(|envelope| members_of(&envelope).remove("status")))
    }

    fn associations(&self) -> Result<Vec<Value>, CallError> {
        let data = members_of(&self.client.envelope(&ApiCall::get(format!("{}/associations", self.path)))?.unwrap_or_default());
        Ok(data.get("associated_secrets").and_then(Value::as_object).into_iter().flat_map(Map::values).cloned().collect())
    }

    fn association(&self, association: &Association) -> Result<Option<Value>, CallError> {
        Ok(self.associations()?.into_iter().find(|entry| Association::of(entry) == *association))
    }

    /// Waits until `is_done`, or until the destination has had an error for some time. Returns its last status.
    fn wait(&self, is_done: impl Fn(&Value) -> Result<bool, CallError>) -> Result<Option<Value>, CallError> {
        let line = Mutex::new(String::new());
        let wait = || {
            let (mut polls, mut failing) = (POLLS, Duration::ZERO);
            while let Some(status) = self.status()? {
                if is_done(&status)? || failing >= FAILURE_WAIT {
                    return Ok(Some(status));
                }
                *line.lock() = format!("{}: {} copies compared", self.name, number(&status, "checked_secrets"));
                let pause = polls.next_delay();
                failing = if text(&status, "error").is_empty() { Duration::ZERO } else { failing + pause };
                std::thread::sleep(pause);
            }
            Ok(None)
        };
        with_line(|_| line.lock().clone(), wait)
    }

    /// Returns the end of a command whose work the destination has not confirmed.
    fn left(&self, work: &str, status: &Value) -> Ending {
        let refusals = status["refusals"].as_object().into_iter().flatten();
        let mut lines = Vec::from_iter(refusals.map(|(path, reason)| format!("{path}: {}", reason.as_str().unwrap_or_default())));
        lines.extend(Some(text(status, "error")).filter(|error| !error.is_empty()).map(str::to_owned));
        let (name, reasons) = (&self.name, lines.join("\n  "));
        Ending::Partial(format!("{work} at {name}:\n  {reasons}\nCoffer keeps trying. After a repair, run: coffer sync check {name}"))
    }
}

/// Returns the type and the name of each destination.
fn destinations(client: &Client) -> Result<Vec<(String, String)>, CallError> {
    let listed = members_of(&client.find(&ApiCall::list("sys/sync/destinations"))?.unwrap_or_default());
    let mut destinations = Vec::new();
    for (kind, names) in listed.get("key_info").and_then(Value::as_object).into_iter().flatten() {
        destinations.extend(names.as_array().into_iter().flatten().filter_map(Value::as_str).map(|name| (kind.clone(), name.to_owned())));
    }
    Ok(destinations)
}

fn is_idle(status: &Value) -> Result<bool, CallError> {
    Ok(number(status, "pending_checks") == 0)
}

/// Parses `args`. A `K=V` replaces that field of a file, while `write` would make a list of both.
fn fields_of(args: &[String]) -> Result<Map<String, Value>, Failure> {
    let (pairs, files): (Vec<String>, Vec<String>) = args.iter().cloned().partition(|arg| arg.contains('='));
    let mut fields = input::data(&files, &mut stdin())?;
    fields.extend(input::data(&pairs, &mut stdin())?);
    Ok(fields)
}

fn add(run: &mut Invocation) -> Outcome {
    run.expect_args(2, usize::MAX)?;
    let (destination, mut fields) = (Destination::of(run)?, fields_of(&run.parsed.args[2..])?);
    let secret = SecretPath::at(&destination.client, &run.path(1))?;
    let slash = if run.arg(1).ends_with('/') || secret.path.is_empty() { "/" } else { "" };
    let association = Association(secret.mount.trim_end_matches('/').to_owned(), format!("{}{slash}", secret.path));
    let path = association.path();
    if !secret.is_v2 {
        return Err(Failure::remote(format!("{path} is not in a KV mount of version 2")));
    }
    if !fields.is_empty() {
        fields.entry("verify_connection").or_insert(true.into());
        run.print_warnings(&destination.post("", fields.into()).map_err(|error| error.during("Error writing the destination"))?);
    }
    let failed = |error: CallError| error.during(&format!("Error adding {path}"));
    destination.post("/associations/set", association.to_json()).map_err(failed)?;
    let state = || destination.association(&association).map(Option::unwrap_or_default);
    let is_done = |status: &Value| Ok(is_idle(status)? || state()?["sync_status"] == "SYNCED");
    let status = destination.wait(is_done).map_err(failed)?.unwrap_or_default();
    // Later changes may be pending.
    let has_failed = |entry: Value| !matches!(text(&entry, "sync_status"), "SYNCED" | "UNSYNCED" | "PENDING");
    if !is_done(&status).map_err(failed)? || has_failed(state().map_err(failed)?) {
        return Ok(destination.left(&format!("{path} is added, but copies are missing"), &status));
    }
    run.print_message(&format!("Success! {} has a copy of {path}, which is kept up to date.", destination.name));
    Ok(Ending::Complete)
}

fn check(run: &mut Invocation) -> Outcome {
    run.expect_one_arg()?;
    let destination = Destination::of(run)?;
    let checked = destination.post("/check", json!({})).and_then(|_| destination.wait(is_idle));
    let status = checked.map_err(|error| error.during("Error checking the destination"))?.unwrap_or_default();
    if run.is_structured() {
        run.print_structured(&status);
    }
    if number(&status, "pending_checks") + number(&status, "refused_secrets") > 0 || !text(&status, "error").is_empty() {
        return Ok(destination.left("Not all copies are confirmed", &status));
    }
    run.print_message(&format!("Success! Checked {}. Repaired copies: {}.", destination.name, number(&status, "repaired")));
    Ok(Ending::Complete)
}

fn remove(run: &mut Invocation) -> Outcome {
    run.expect_args(1, if run.is("force") { 1 } else { 2 })?;
    let destination = Destination::of(run)?;
    let failed = |error: CallError| error.during("Error removing copies");
    if destination.status().map_err(failed)?.is_none() {
        return Err(Failure::remote(format!("There is no destination {}. `coffer sync status` lists them.", destination.name)));
    }
    let associations = BTreeSet::from_iter(destination.associations().map_err(failed)?.iter().map(Association::of));
    let (name, is_whole) = (&destination.name, run.parsed.args.len() == 1);
    if is_whole {
        let call = ApiCall::delete(&destination.path).with(if run.is("force") { "force_delete" } else { "purge" }, "true");
        destination.client.envelope(&call).map_err(failed)?;
        if let Some(status) = destination.wait(|status| Ok(is_idle(status)? && number(status, "refused_secrets") > 0)).map_err(failed)? {
            return Ok(destination.left("Copies are left", &status));
        }
        let paths = String::from_iter(associations.iter().map(|association| format!("\n  {}", association.path())));
        let left = if run.is("force") && !paths.is_empty() {
            format!(" It keeps its copies. Replace these secrets:{paths}")
        } else {
            String::new()
        };
        run.print_message(&format!("Success! Removed the destination {name}.{left}"));
        return Ok(Ending::Complete);
    }
    // The mount may be disabled, so only the destination can name it.
    let Some(association) = associations.iter().find(|association| association.path() == run.arg(1).trim_start_matches('/')) else {
        let paths = Vec::from_iter(associations.iter().map(Association::path)).join(", ");
        return Err(Failure::remote(format!("{name} has no association {}. It has: {paths}", run.arg(1))));
    };
    destination.post("/associations/remove", association.to_json()).map_err(failed)?;
    let status = destination.wait(|status| Ok(is_idle(status)? || destination.association(association)?.is_none())).map_err(failed)?;
    if destination.association(association).map_err(failed)?.is_some() {
        return Ok(destination.left(&format!("Copies of {} are left", association.path()), &status.unwrap_or_default()));
    }
    run.print_message(&format!("Success! Removed {} from {name}.", association.path()));
    Ok(Ending::Complete)
}

fn status(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    let (client, mut states) = (run.client()?, Map::new());
    let failed = |error: CallError| error.during("Error reading the destinations");
    for (kind, name) in destinations(&client).map_err(failed)? {
        let envelope = client.find(&ApiCall::get(format!("sys/sync/destinations/{kind}/{name}"))).map_err(failed)?;
        states
            .extend(envelope.and_then(|envelope| members_of(&envelope).remove("status")).map(|status| (format!("{kind}/{name}"), status)));
    }
    let row = |(name, status): (&String, &Value)| {
        let time =
            |field| Some(text(status, field)).filter(|time| !time.is_empty()).map_or("never".to_owned(), |time| format!("{time:.19}Z"));
        let refusal = status["refusals"].as_object().and_then(|refusals| refusals.iter().next());
        let refusal = refusal.map(|(path, reason)| format!("{path}: {}", reason.as_str().unwrap_or_default()));
        vec![
            name.clone(),
            (number(status, "pending_secrets") + number(status, "pending_checks")).to_string(),
            number(status, "refused_secrets").to_string(),
            format!("{}s", number(status, "delay_seconds")),
            time("last_contact"),
            time("last_check"),
            number(status, "repaired").to_string(),
            refusal.filter(|_| text(status, "error").is_empty()).unwrap_or_else(|| text(status, "error").to_owned()),
        ]
    };
    if run.is_structured() {
        run.print_structured(&states.into());
    } else if states.is_empty() {
        run.print_message("There are no destinations. `coffer sync add` creates one.");
    } else {
        let headings = ["Destination", "Pending", "Refused", "Delay", "Last Contact", "Last Check", "Repaired", "Error"];
        run.print_message(table::with_heading(&headings, states.iter().map(row).collect()).trim_end());
    }
    Ok(Ending::Complete)
}
