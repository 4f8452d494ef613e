//! `read`, `list`, `write`, `patch`, `delete`, `unwrap`, `path-help`: direct access to the API.

use serde_json::{Map, Value};

use super::recover::SNAPSHOT_ID;
use crate::args::Flag;
use crate::call::ApiCall;
use crate::call_error::CallError;
use crate::command::{Command, OutputKind};
use crate::condition_flags::{ETAG, IF_ABSENT, IF_MATCH};
use crate::config::{Format, is_set};
use crate::confirm;
use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::{Invocation, keys_of};
use crate::output::{json, table, value::go_text};
use crate::time_flags::AT;
use coffer_types::Secret;

const FORCE: &[Flag] = &[Flag::switch("force", "Write without any data.").or("f"), IF_MATCH];
const FORCE_WRITE: &[Flag] =
    &[Flag::switch("force", "Write without any data, and skip the confirmation before a cluster is wiped.").or("f"), IF_MATCH, IF_ABSENT];

pub const COMMANDS: &[Command] = &[
    Command {
        name: "read",
        summary: "Read a path",
        arguments: "PATH [K=V...]",
        examples: &["read secret/data/app", "read -field=ttl auth/token/lookup-self"],
        flags: &[AT, SNAPSHOT_ID, ETAG],
        prints: OutputKind::Field,
        run: read,
    },
    Command {
        name: "list",
        summary: "List the names below a path",
        arguments: "PATH",
        examples: &["list secret/metadata", "list -format=json auth/userpass/users", "list -limit=100 -after=bob identity/entity/name"],
        flags: &[AT, SNAPSHOT_ID, AFTER, LIMIT],
        prints: OutputKind::Format,
        run: list,
    },
    Command {
        name: "write",
        summary: "Write data to a path",
        arguments: "PATH [DATA K=V...]",
        examples: &[
            "write auth/userpass/users/bob password=@pass.txt",
            "write -if-absent auth/userpass/users/ann password=@pass.txt",
            "write -f transit/keys/app",
            "write sys/tools/random/32 format=hex",
            "write sys/replication/performance/secondary/enable dry_run=true token=eyJ...",
            "write -force sys/replication/performance/secondary/enable token=eyJ...",
        ],
        flags: FORCE_WRITE,
        prints: OutputKind::Field,
        run: write,
    },
    Command {
        name: "patch",
        summary: "Change some fields of the data at a path",
        arguments: "PATH [DATA K=V...]",
        examples: &["patch pki/roles/web ttl=1h"],
        flags: FORCE,
        prints: OutputKind::Field,
        run: patch,
    },
    Command {
        name: "delete",
        summary: "Delete the data at a path",
        arguments: "PATH [K=V...]",
        examples: &["delete secret/data/app"],
        flags: &[IF_MATCH],
        prints: OutputKind::Field,
        run: delete,
    },
    Command {
        name: "unwrap",
        summary: "Unwrap the response of a wrapping token",
        arguments: "[TOKEN]",
        examples: &["unwrap hvs.CAESI...", "unwrap -field=secret_id hvs.CAESI..."],
        flags: &[],
        prints: OutputKind::Field,
        run: unwrap,
    },
    Command {
        name: "path-help",
        summary: "Show the server's help for a path",
        arguments: "PATH",
        examples: &["path-help secret/"],
        flags: &[],
        prints: OutputKind::Format,
        run: path_help,
    },
];

fn read(run: &mut Invocation) -> Outcome {
    run.expect_args(1, usize::MAX)?;
    let path = run.path(0);
    let mut call = ApiCall::get(&path).with_digits();
    call.query = run.query_after(1)?;
    let call = call.with_some("read_snapshot_id", run.text("snapshot-id"));
    if run.is("etag") {
        return run.print_etag(call);
    }
    let operation = format!("Error reading {path}");
    let client = run.client()?;
    if run.format == Format::Raw {
        let response = client.send(&call).map_err(|error| not_found(error, &path, &operation))?;
        run.print(&String::from_utf8_lossy(&response.body));
        return Ok(Ending::Complete);
    }
    match client.find(&call).map_err(|error| error.during(&operation))? {
        Some(envelope) => run.show_secret(&envelope),
        None => Err(Failure::remote(format!("No value found at {path}"))),
    }
}

fn not_found(error: CallError, path: &str, operation: &str) -> Failure {
    match error.status() {
        Some(404) => Failure::remote(format!("No value found at {path}")),
        _ => error.during(operation),
    }
}

fn list(run: &mut Invocation) -> Outcome {
    run.expect_args(1, 1)?;
    let path = run.path(0);
    let call = with_page(run, ApiCall::list(&path)).with_some("read_snapshot_id", run.text("snapshot-id"));
    let response = run.client()?.find(&call).map_err(|error| error.during(&format!("Error listing {path}")))?;
    show_listing(run, response, &path)
}

pub const AFTER: Flag = Flag::text("after", "List only names after this one: the last name of the previous page.");
pub const LIMIT: Flag = Flag::text("limit", "Maximum number of names. Default: all.");

/// Adds the values of [`AFTER`] and [`LIMIT`].
pub fn with_page(run: &Invocation, call: ApiCall) -> ApiCall {
    call.with_some("after", run.text("after")).with_some("limit", run.text("limit"))
}

/// Prints the result of a list call. An empty result has exit code 2.
pub fn show_listing(run: &Invocation, response: Option<Map<String, Value>>, path: &str) -> Outcome {
    let nothing = |run: &Invocation, text: &str| {
        if run.is_structured() {
            run.print_structured(&Value::Object(Map::new()));
            Err(Failure::silent(2))
        } else {
            Err(Failure::remote(format!("{text} {path}")))
        }
    };
    let Some(envelope) = response else { return nothing(run, "No value found at") };
    run.warn_of(&envelope);
    if envelope.get("wrap_info").is_some_and(Value::is_object) {
        return run.show_secret(&envelope);
    }
    let Some(names) = keys_of(&envelope) else {
        // With warnings, an empty result is not an error: they contain the reason.
        let has_warnings = envelope.get("warnings").and_then(Value::as_array).is_some_and(|warnings| !warnings.is_empty());
        return if has_warnings && !run.is_structured() { Ok(Ending::Complete) } else { nothing(run, "No entries found at") };
    };
    let details = envelope.get("data").and_then(|members| members.get("key_info")).and_then(Value::as_object);
    let is_detailed = run.is("detailed") || is_set("DETAILED")?;
    match details {
        Some(details) if is_detailed => show_details(run, &envelope, &names, details),
        _ if run.is_structured() && run.is("detailed") => run.print_structured(&json::envelope(&envelope)),
        _ => run.show_list("Keys", &names),
    }
    Ok(Ending::Complete)
}

fn show_details(run: &Invocation, envelope: &Map<String, Value>, names: &[String], details: &Map<String, Value>) {
    if run.is_structured() {
        return run.print_structured(&json::envelope(envelope));
    }
    let mut columns: Vec<&String> = details.values().filter_map(Value::as_object).flat_map(Map::keys).collect();
    columns.sort();
    columns.dedup();
    let mut heading = vec!["Keys"];
    heading.extend(columns.iter().map(|name| name.as_str()));
    let rows = names
        .iter()
        .map(|name| {
            let detail = details.get(name);
            let cell = |column: &&String| detail.and_then(|members| members.get(column.as_str())).map_or_else(|| "n/a".to_owned(), go_text);
            std::iter::once(name.clone()).chain(columns.iter().map(cell)).collect()
        })
        .collect();
    run.print(&table::with_heading(&heading, rows));
}

fn data_of(run: &Invocation) -> Result<Value, Failure> {
    run.expect_args(1, usize::MAX)?;
    let data = run.data_after(1)?;
    if data.is_empty() && run.parsed.args.len() < 2 && !run.is("force") {
        return Err(Failure::local("Must supply data or use -force"));
    }
    Ok(Value::Object(data))
}

fn write(run: &mut Invocation) -> Outcome {
    let call = run.conditional(ApiCall::put(run.path(0), data_of(run)?))?;
    confirm::before(run, &call)?;
    let operation = format!("Error writing data to {}", call.path);
    match run.run_call(&call, &operation)? {
        // Any endpoint may return a new secret ID, token or key.
        Some(envelope) => run.show_one_time_secret(&envelope),
        None => show_written(run, None, &call.path),
    }
}

fn patch(run: &mut Invocation) -> Outcome {
    let call = run.conditional(ApiCall::patch(run.path(0), data_of(run)?))?;
    let operation = format!("Error writing data to {}", call.path);
    let response = run.run_call(&call, &operation)?;
    show_written(run, response, &call.path)
}

/// Prints the response to a write, or a success message.
pub fn show_written(run: &Invocation, response: Option<Map<String, Value>>, path: &str) -> Outcome {
    match response {
        Some(envelope) => run.show_secret(&envelope),
        None => {
            run.print_message(&format!("Success! Data written to: {path}"));
            Ok(Ending::Complete)
        }
    }
}

fn delete(run: &mut Invocation) -> Outcome {
    if run.parsed.args.is_empty() {
        return Err(Failure::local("Not enough arguments (expected at least 1, got 0)"));
    }
    let mut call = run.conditional(ApiCall::delete(run.path(0)))?;
    call.query = run.query_after(1)?;
    let operation = format!("Error deleting {}", call.path);
    match run.run_call(&call, &operation)? {
        Some(envelope) => {
            if !run.is_structured() {
                run.print_message(&format!("Success! Data deleted (if it existed) at: {}", call.path));
            }
            run.show_secret(&envelope)
        }
        None => {
            run.print_message(&format!("Success! Data deleted (if it existed) at: {}", call.path));
            Ok(Ending::Complete)
        }
    }
}

fn unwrap(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 1)?;
    let wrapping = run.arg(0).trim().to_owned();
    let mut client = run.client()?;
    let mut body = Map::new();
    match client.token().map(Secret::expose) {
        _ if wrapping.is_empty() => {}
        // A wrapping token authenticates its own unwrapping, so no other token is needed.
        None => client = client.with_token(Some(Secret::new(wrapping))),
        Some(own) if *own == wrapping => {}
        Some(_) => {
            body.insert("token".into(), wrapping.into());
        }
    }
    match client
        .find(&ApiCall::put("sys/wrapping/unwrap", Value::Object(body)).with_digits())
        .map_err(|error| error.during("Error unwrapping"))?
    {
        Some(envelope) => run.show_one_time_secret(&envelope),
        None if run.is_structured() => Err(Failure::silent(2)),
        None => {
            run.print_message("Successfully unwrapped. There was no data in the wrapped secret.");
            Ok(Ending::Complete)
        }
    }
}

fn path_help(run: &mut Invocation) -> Outcome {
    run.expect_args(1, 1)?;
    let call = ApiCall::get(run.path(0)).with("help", "1");
    let response = run.run_call(&call, "Error retrieving help")?.unwrap_or_default();
    if run.is_structured() {
        run.print_structured(&Value::Object(response));
        return Ok(Ending::Complete);
    }
    let help = response.get("help").or_else(|| response.get("data").and_then(|members| members.get("help")));
    run.print(help.and_then(Value::as_str).unwrap_or_default().trim_end());
    Ok(Ending::Complete)
}
