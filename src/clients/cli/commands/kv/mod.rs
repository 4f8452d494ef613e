//! `kv`: secrets of both versions of the key-value engine.
//!
//! Reading order: `secret_path` (mount and version), this file (get, put, list), `patch`, `versions`, `metadata`, `history`.

pub mod history;
pub mod metadata;
mod patch;
pub mod secret_path;
pub mod versions;

use serde_json::{Map, Value, json};

use super::data::{AFTER, LIMIT, show_listing, show_written, with_page};
use crate::args::Flag;
use crate::call::ApiCall;
use crate::client::Client;
use crate::command::{Command, OutputKind};
use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::{Invocation, keys_of, members_of};
use crate::output::table;
use crate::route::mount_path;
use crate::time_flags::AT;
use coffer_types::ExactNumbers;
use secret_path::{MOUNT, SecretPath};

pub const COMMANDS: &[Command] = &[
    Command {
        name: "kv get",
        summary: "Read a secret",
        arguments: "PATH",
        examples: &["kv get -mount=secret app", "kv get -mount=secret -version=2 app", "kv get -field=dsn secret/app"],
        flags: &[AT, MOUNT, Flag::number("version", "Version to read. Default: the newest.")],
        prints: OutputKind::Field,
        run: get,
    },
    Command {
        name: "kv put",
        summary: "Write a secret, replacing all its data",
        arguments: "PATH DATA K=V...",
        examples: &["kv put -mount=secret app dsn=postgres://db1 pool=8", "kv put -mount=secret -cas=1 app @app.json"],
        flags: &[MOUNT, Flag::number("cas", "Write only if this is the current version. 0: only if the secret does not exist.")],
        prints: OutputKind::Field,
        run: put,
    },
    Command {
        name: "kv patch",
        summary: "Change some keys of a secret",
        arguments: "PATH DATA K=V...",
        examples: &["kv patch -mount=secret app pool=9", "kv patch -mount=secret -remove-data=pool app"],
        flags: &[
            MOUNT,
            Flag::number("cas", "Write only if this is the current version."),
            Flag::text("method", "patch: one call; rw: read, then write. Default: patch, or rw if that is not permitted."),
            Flag::list("remove-data", "Key to remove. Repeatable."),
        ],
        prints: OutputKind::Field,
        run: patch::patch,
    },
    Command {
        name: "kv list",
        summary: "List the names below a path",
        arguments: "PATH",
        examples: &["kv list -mount=secret", "kv list secret/team", "kv list -mount=secret -search=password"],
        flags: &[
            AT,
            MOUNT,
            AFTER,
            LIMIT,
            Flag::switch("recursive", "Include all folders below."),
            Flag::text("search", "List only secrets with this text in their path, custom metadata or keys. Includes all folders below."),
        ],
        prints: OutputKind::Format,
        run: list,
    },
    Command {
        name: "kv enable-versioning",
        summary: "Upgrade a mount from version 1 to version 2",
        arguments: "MOUNT",
        examples: &["kv enable-versioning secret"],
        flags: &[],
        prints: OutputKind::Text,
        run: enable_versioning,
    },
];

fn get(run: &mut Invocation) -> Outcome {
    run.expect_args(1, 1)?;
    let client = run.client()?;
    let secret = SecretPath::find(run, &client)?;
    let path = secret.value();
    let mut call = ApiCall::get(&path).with_digits();
    if let Some(version) = run.parsed.number("version").filter(|version| secret.is_v2 && *version > 0) {
        call = call.with("version", &version.to_string());
    }
    let response = client.find(&call).map_err(|error| error.during(&format!("Error reading {path}")))?;
    let envelope = response.ok_or_else(|| Failure::remote(format!("No value found at {path}")))?;
    if !secret.is_v2 || envelope.get("wrap_info").is_some_and(Value::is_object) {
        return show_v1(run, &envelope);
    }
    let members = members_of(&envelope);
    let value = members.get("data").and_then(Value::as_object);
    if let Some(name) = run.text("field") {
        run.warn_of(&envelope);
        let value = value.ok_or_else(|| Failure::remote(format!("No data found at {path}")))?;
        return run.show_field(field_of(value, name), name);
    }
    if run.is_structured() {
        return run.show_secret(&envelope);
    }
    run.warn_of(&envelope);
    run.print(&format!("{}\n", table::framed_path("Secret Path", &path)));
    if let Some(metadata) = members.get("metadata").and_then(Value::as_object) {
        run.print(&format!("{}\n", table::framed_members("Metadata", metadata)));
    }
    if let Some(value) = value {
        run.print(&table::framed_members("Data", value));
    }
    Ok(Ending::Complete)
}

fn show_v1(run: &Invocation, envelope: &Map<String, Value>) -> Outcome {
    if run.is_structured() || run.text("field").is_some() || envelope.get("wrap_info").is_some_and(Value::is_object) {
        return run.show_secret(envelope);
    }
    run.warn_of(envelope);
    if let Some(value) = envelope.get("data").and_then(Value::as_object) {
        run.print(&table::framed_members("Data", value));
    }
    Ok(Ending::Complete)
}

/// Returns one key of a secret. The name `data` selects all data, unless the secret has a key with this name.
fn field_of(value: &Map<String, Value>, name: &str) -> Option<Value> {
    let member = value.get(name).filter(|value| !value.is_null()).cloned();
    member.or_else(|| (name == "data").then(|| Value::Object(value.clone())))
}

fn put(run: &mut Invocation) -> Outcome {
    run.expect_args(1, usize::MAX)?;
    if run.parsed.args.len() < 2 {
        return Err(Failure::local("Must supply data"));
    }
    let data = run.data_after(1)?;
    let client = run.client()?;
    let secret = SecretPath::find(run, &client)?;
    let path = secret.value();
    let body = if secret.is_v2 { versioned_body(data, run.parsed.number("cas").filter(|cas| *cas >= 0)) } else { Value::Object(data) };
    let response = client.envelope(&ApiCall::put(&path, body)).map_err(|error| error.during(&format!("Error writing data to {path}")))?;
    show_version(run, response, &path, secret.is_v2)
}

/// Returns the request body that writes a version.
fn versioned_body(data: Map<String, Value>, cas: Option<i64>) -> Value {
    let mut options = Map::new();
    if let Some(cas) = cas {
        options.insert("cas".into(), cas.into());
    }
    json!({ "data": data, "options": options })
}

/// Returns the request body that writes `data` again, which was read from `version`. Its numbers may be rounded, so the server is to take
/// their digits from that version.
fn rewriting_body(data: Map<String, Value>, version: Option<i64>, cas: Option<i64>) -> Value {
    let version = version.filter(|_| ExactNumbers::may_be_in(&data));
    let mut body = versioned_body(data, cas);
    if let Some(version) = version {
        body["options"]["digits_of_version"] = version.into();
    }
    body
}

/// Prints the metadata of the written version.
fn show_version(run: &Invocation, response: Option<Map<String, Value>>, path: &str, is_v2: bool) -> Outcome {
    match response {
        Some(envelope)
            if is_v2 && !run.is_structured() && run.text("field").is_none() && envelope.get("data").is_some_and(Value::is_object) =>
        {
            run.warn_of(&envelope);
            run.print(&format!("{}\n", table::framed_path("Secret Path", path)));
            run.print(&table::framed_members("Metadata", &members_of(&envelope)));
            Ok(Ending::Complete)
        }
        other => show_written(run, other, path),
    }
}

fn list(run: &mut Invocation) -> Outcome {
    let has_mount = run.text("mount").is_some();
    run.expect_args(usize::from(!has_mount), 1)?;
    let client = run.client()?;
    let secret = SecretPath::find(run, &client)?;
    let path = if secret.is_v2 { secret.below("metadata") } else { secret.value() };
    if run.is("recursive") || run.text("search").is_some() {
        if run.parsed.has("after") || run.parsed.has("limit") {
            return Err(Failure::local("-after and -limit select a page of one folder: omit them with -recursive and -search"));
        }
        return list_all(run, &client, &path);
    }
    let response = client.find(&with_page(run, ApiCall::list(&path))).map_err(|error| error.during(&format!("Error listing {path}")))?;
    show_listing(run, response, &path)
}

/// Lists all secrets below `path`, page by page.
fn list_all(run: &Invocation, client: &Client, path: &str) -> Outcome {
    let (mut names, mut after) = (Vec::new(), String::new());
    loop {
        let call = ApiCall::list(path).with("recursive", "true").with_some("search", run.text("search")).with("after", &after);
        let response = client.find(&call).map_err(|error| error.during(&format!("Error listing {path}")))?;
        let Some(envelope) = response else { break };
        run.warn_of(&envelope);
        names.extend(keys_of(&envelope).unwrap_or_default());
        if names.iter().any(|name| name.ends_with('/')) {
            return Err(Failure::remote("This server supports neither -recursive nor -search"));
        }
        match members_of(&envelope).get("next").and_then(Value::as_str) {
            Some(next) => next.clone_into(&mut after),
            None => break,
        }
    }
    if names.is_empty() {
        return show_listing(run, None, path);
    }
    run.show_list("Keys", &names);
    Ok(Ending::Complete)
}

fn enable_versioning(run: &mut Invocation) -> Outcome {
    run.expect_args(1, 1)?;
    let mount = mount_path(run.arg(0));
    let call = ApiCall::post(format!("sys/mounts/{mount}tune"), json!({ "options": { "version": "2" } }));
    run.run_action(&call, &format!("Error tuning secrets engine {mount}"))?;
    run.print_message(&format!("Success! Tuned the secrets engine at: {mount}"));
    Ok(Ending::Complete)
}
