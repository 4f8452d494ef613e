//! `history`: who changed what, and the removal of former values.

pub mod undo;

use serde_json::{Map, Value, json};

use crate::args::Flag;
use crate::call::ApiCall;
use crate::call_error::CallError;
use crate::client::Client;
use crate::command::{Command, OutputKind};
use crate::failure::{Ending, Failure, Outcome};
use crate::fields::{items, number, text, texts};
use crate::invocation::{Invocation, members_of};
use crate::output::table;
use crate::time_flags;
use coffer_types::Timestamp;

const FROM: Flag = Flag::text("from", "Time of the first change: 14:06, -1h, \"2026-12-30 14:06\" or RFC 3339.");
const TO: Flag = Flag::text("to", "Time of the last change. Default: now.");
const ACCESSOR: Flag = Flag::text("accessor", "Select the changes of the token with this accessor.");
const ENTITY: Flag = Flag::text("entity-id", "Select the changes of this entity.");
const PATH: Flag = Flag::text("path", "Select the changes of this object, folder, mount or namespace.");

/// Shared data, and this site's local mounts.
const SCOPES: [&str; 2] = ["sys/history", "sys/history/local"];

pub const COMMANDS: &[Command] = &[
    Command {
        name: "history",
        summary: "List who changed what and when",
        arguments: "",
        examples: &["history -from=14:00 -to=14:15", "history -from=-1h -path=secret/app"],
        flags: &[FROM, TO, ACCESSOR, ENTITY, PATH],
        prints: OutputKind::Format,
        run: list,
    },
    Command {
        name: "history purge",
        summary: "Remove the former values at a path, or the data of a disabled mount, at all sites",
        arguments: "PATH",
        examples: &["history purge secret/app/leaked", "history purge old-mount"],
        flags: &[],
        prints: OutputKind::Text,
        run: purge,
    },
];

/// Returns the request fields that select changes.
fn selection(run: &Invocation) -> Result<Map<String, Value>, Failure> {
    let mut fields = Map::new();
    for flag in ["from", "to"] {
        fields.extend(run.point_in_time(flag)?.map(|time| (flag.to_owned(), time.into())));
    }
    for flag in ["accessor", "entity-id", "path"] {
        fields.extend(run.text(flag).map(|value| (flag.replace('-', "_"), value.into())));
    }
    Ok(fields)
}

/// Requests all pages. `fields` receives the exact times of the first one, because an age would move.
fn for_each_page(
    client: &Client,
    fields: &mut Map<String, Value>,
    call: impl Fn(&Map<String, Value>) -> ApiCall,
    mut visit: impl FnMut(&Value),
) -> Result<(), CallError> {
    fields.remove("after");
    loop {
        let page = Value::Object(members_of(&client.envelope(&call(fields).unwrapped())?.unwrap_or_default()));
        visit(&page);
        fields.extend(["from", "to"].into_iter().filter_map(|name| Some((name.to_owned(), page.get(name)?.clone()))));
        let Some(next) = page["next"].as_str() else { return Ok(()) };
        fields.insert("after".to_owned(), next.into());
    }
}

fn list(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    let call = |fields: &Map<String, Value>| {
        fields.iter().fold(ApiCall::get("sys/history"), |call, (name, value)| call.with_some(name, value.as_str()))
    };
    let mut changes = Vec::new();
    let mut gaps = None;
    let listed = for_each_page(&run.client()?, &mut selection(run)?, call, |page| {
        changes.extend_from_slice(items(page, "changes"));
        gaps.get_or_insert_with(|| texts(page, "gaps").map(str::to_owned).collect::<Vec<_>>());
    });
    listed.map_err(|error| error.during("Error reading the history"))?;
    gaps.iter().flatten().for_each(|gap| run.warn(gap));
    if run.is_structured() {
        run.print_structured(&changes.into());
    } else if changes.is_empty() {
        run.print("No change that you may read matches.");
    } else {
        run.print(table::with_heading(&["Time", "Caller", "Accessor", "Operation", "Path"], changes.iter().map(row).collect()).trim_end());
    }
    Ok(Ending::Complete)
}

/// Returns the path of a change or an object, by name if it has one.
fn path_of(object: &Value) -> &str {
    object["name_path"].as_str().unwrap_or_else(|| text(object, "path"))
}

fn row(change: &Value) -> Vec<String> {
    let time = Timestamp::parse_rfc3339(text(change, "time")).map(time_flags::local).unwrap_or_default();
    let caller = Some(text(change, "display_name")).filter(|name| !name.is_empty()).unwrap_or("(server)");
    let operation = [text(change, "operation"), if change["undo"] == true { " (undo)" } else { "" }].concat();
    vec![time, caller.to_owned(), text(change, "accessor").to_owned(), operation, path_of(change).to_owned()]
}

fn purge(run: &mut Invocation) -> Outcome {
    run.expect_args(1, 1)?;
    let client = run.client()?;
    let mut fields = coffer_types::object(json!({ "path": run.path(0) }));
    let mut has_matched = false;
    let mut values = 0;
    let mut retained = Vec::new();
    for scope in SCOPES {
        let call = |fields: &Map<String, Value>| ApiCall::put(format!("{scope}/purge"), fields.clone().into());
        let purged = for_each_page(&client, &mut fields, call, |page| {
            has_matched |= page["matched"] == true;
            values += number(page, "values");
            texts(page, "mounts").for_each(|mount| run.print(&format!("A job deletes the data of the disabled mount {mount}")));
            retained.extend(texts(page, "retained").map(str::to_owned));
        });
        purged.map_err(|error| error.during("The purge is not complete"))?;
    }
    if !retained.is_empty() {
        let advice = "Purge a disabled mount as a whole. Undo the deletion of a namespace, then disable and purge its mounts";
        return Err(Failure::remote(format!("Purged {values} former values, but data remains in {}. {advice}.", retained.join(", "))));
    }
    if !has_matched {
        let advice = "List the paths with the command history";
        return Err(Failure::remote(format!("Nothing was purged: the history has no change at {}. {advice}.", run.path(0))));
    }
    run.print(&format!("Success! Purged {values} former values. Backups still have the values of their time."));
    Ok(Ending::Complete)
}
