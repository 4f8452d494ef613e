//! `kv diff` and `kv restore`: earlier versions of secrets.

use serde_json::{Map, Value, json};

use super::secret_path::{MOUNT, SecretPath};
use crate::args::Flag;
use crate::call::ApiCall;
use crate::client::Client;
use crate::command::{Command, OutputKind};
use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::{Invocation, members_of};
use crate::output::digits;
use crate::output::value::go_text;
use coffer_types::Ttl;

pub const COMMANDS: &[Command] = &[
    Command {
        name: "kv diff",
        summary: "Show the differences between two versions of a secret",
        arguments: "PATH",
        examples: &["kv diff -mount=secret app", "kv diff -mount=secret -from=1 -to=3 app"],
        flags: &[
            MOUNT,
            Flag::number("from", "Older version. Default: the version before -to."),
            Flag::number("to", "Newer version. Default: the newest."),
        ],
        prints: OutputKind::Format,
        run: diff,
    },
    Command {
        name: "kv restore",
        summary: "Restore all secrets below a path to a point in time",
        arguments: "PATH",
        examples: &["kv restore -mount=secret -time=2h -dry-run team", "kv restore -mount=secret -time=2026-01-31T08:00:00Z team"],
        flags: &[
            MOUNT,
            Flag::text("time", "Point in time, such as 14:06 or RFC 3339, or its age. Required."),
            Flag::switch("dry-run", "Print the changes without making them."),
        ],
        prints: OutputKind::Format,
        run: restore,
    },
];

fn versioned(run: &mut Invocation) -> Result<(Client, SecretPath), Failure> {
    let client = run.client()?;
    let secret = SecretPath::find(run, &client)?;
    if secret.is_v2 {
        Ok((client, secret))
    } else {
        Err(Failure::local("This command requires a mount of KV version 2, which stores versions"))
    }
}

fn diff(run: &mut Invocation) -> Outcome {
    run.expect_args(1, 1)?;
    let (client, secret) = versioned(run)?;
    let path = secret.below("diff");
    let mut call = ApiCall::get(&path).with_digits();
    for field in ["from", "to"] {
        call = call.with_some(field, run.parsed.number(field).map(|number| number.to_string()).as_deref());
    }
    let response = client.find(&call).map_err(|error| error.during(&format!("Error reading {path}")))?;
    let envelope = response.ok_or_else(|| Failure::remote(format!("No value found at {path}")))?;
    if run.is_structured() {
        return run.show_secret(&envelope);
    }
    run.warn_of(&envelope);
    let members = members_of(&envelope);
    let part = |name: &str| members.get(name).and_then(Value::as_object).cloned().unwrap_or_default();
    let (added, changed, removed) = (part("added"), part("changed"), part("removed"));
    let number = |name: &str| members.get(name).map(formatted).unwrap_or_default();
    run.print(&format!("version {} to {}", number("from"), number("to")));
    for (sign, part) in [("-", removed), ("+", added)] {
        part.iter().for_each(|(name, value)| run.print(&format!("{sign} {name} = {}", formatted(value))));
    }
    for (name, value) in &changed {
        run.print(&format!("~ {name} = {} -> {}", formatted(&value["from"]), formatted(&value["to"])));
    }
    Ok(Ending::Complete)
}

/// Formats text without quotes, and other values as JSON.
fn formatted(value: &Value) -> String {
    if value.is_string() { go_text(value) } else { digits::in_json(&value.to_string()) }
}

fn restore(run: &mut Invocation) -> Outcome {
    run.expect_args(usize::from(run.text("mount").is_none()), 1)?;
    let time = match run.text("time") {
        Some(age) if Ttl::parse(age).is_ok() => Some(age.to_owned()),
        // Scripts expect the exit code of the server's refusal.
        _ => run.point_in_time("time").map_err(|failure| Failure { code: 2, ..failure })?,
    };
    let time = time.ok_or_else(|| Failure::local("-time is required, such as -time=2h"))?;
    let is_dry = run.is("dry-run");
    let (client, secret) = versioned(run)?;
    let path = secret.below("restore");
    let mut body = json!({ "time": time, "dry_run": is_dry });
    let mut left = 0;
    loop {
        let call = ApiCall::put(&path, body.clone());
        let response = client.envelope(&call).map_err(|error| error.during(&format!("Error restoring {path}")))?.unwrap_or_default();
        let members = members_of(&response);
        if run.is_structured() {
            run.show_secret(&response)?;
        } else {
            run.warn_of(&response);
            show_restored(run, &members, is_dry);
        }
        left += ["denied", "lost"].iter().filter_map(|part| members.get(*part)?.as_array()).map(Vec::len).sum::<usize>();
        // Use the first response's time for all pages, because a relative time would move.
        match (members.get("next"), members.get("time")) {
            (Some(next), Some(time)) => (body["after"], body["time"]) = (next.clone(), time.clone()),
            _ => break,
        }
    }
    run.warn("Secrets that were deleted with their metadata are not covered: use undo, or recover them from a snapshot.");
    Ok(if left > 0 { Ending::Partial(format!("The restore is incomplete: {left} secret(s) are unchanged.")) } else { Ending::Complete })
}

fn show_restored(run: &Invocation, members: &Map<String, Value>, is_dry: bool) {
    let would = if is_dry { "would be " } else { "" };
    for (path, versions) in members.get("restored").and_then(Value::as_object).into_iter().flatten() {
        run.print(&format!("{path}: {would}restored from version {}, as version {}", versions["from"], versions["version"]));
    }
    for (part, text) in [
        ("deleted", format!("{would}deleted: the secret did not exist at that time")),
        ("denied", "unchanged: permission denied".to_owned()),
        ("lost", "unchanged: the version of that time is no longer stored".to_owned()),
    ] {
        for path in members.get(part).and_then(Value::as_array).into_iter().flatten().filter_map(Value::as_str) {
            run.print(&format!("{path}: {text}"));
        }
    }
}
