//! `namespace`: creates, lists, changes, locks and deletes namespaces.

use serde_json::{Map, Value, json};

use super::mount_flags::DELETION_PROTECTION;
use crate::args::Flag;
use crate::call::ApiCall;
use crate::command::{Command, OutputKind};
use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::{Invocation, members_of};
use crate::output::table;

const METADATA: Flag = Flag::pairs("custom-metadata", "Custom metadata as key=value. Repeatable.");

pub const COMMANDS: &[Command] = &[
    Command {
        name: "namespace create",
        summary: "Create a namespace below the current one",
        arguments: "NAME",
        examples: &["namespace create team", "namespace create -namespace=team -custom-metadata=owner=ann dev"],
        flags: &[METADATA, DELETION_PROTECTION],
        prints: OutputKind::Field,
        run: create,
    },
    Command {
        name: "namespace list",
        summary: "List the namespaces below the current one",
        arguments: "",
        examples: &["namespace list", "namespace list -namespace=team -detailed"],
        flags: &[],
        prints: OutputKind::Format,
        run: list,
    },
    Command {
        name: "namespace lookup",
        summary: "Print a namespace",
        arguments: "NAME",
        examples: &["namespace lookup team"],
        flags: &[],
        prints: OutputKind::Format,
        run: lookup,
    },
    Command {
        name: "namespace patch",
        summary: "Change the custom metadata or the protection of a namespace",
        arguments: "NAME",
        examples: &["namespace patch -custom-metadata=owner=bob -remove-custom-metadata=old team"],
        flags: &[METADATA, DELETION_PROTECTION, Flag::list("remove-custom-metadata", "Key of the custom metadata to remove. Repeatable.")],
        prints: OutputKind::Field,
        run: patch,
    },
    Command {
        name: "namespace delete",
        summary: "Delete a namespace with everything in it",
        arguments: "NAME",
        examples: &["namespace delete team", "namespace delete -recursive team"],
        flags: &[Flag::switch("recursive", "Delete all namespaces below it too.")],
        prints: OutputKind::Text,
        run: delete,
    },
    Command {
        name: "namespace lock",
        summary: "Lock the API of a namespace and of all below it",
        arguments: "[PATH]",
        examples: &["namespace lock team", "namespace lock -namespace=team"],
        flags: &[],
        prints: OutputKind::Field,
        run: lock,
    },
    Command {
        name: "namespace unlock",
        summary: "Unlock the API of a namespace",
        arguments: "[PATH]",
        examples: &["namespace unlock -unlock-key=KEY team"],
        flags: &[],
        prints: OutputKind::Text,
        run: unlock,
    },
];

fn path(run: &Invocation) -> String {
    format!("sys/namespaces/{}", run.arg(0).trim().trim_matches('/'))
}

fn metadata(run: &Invocation) -> Map<String, Value> {
    run.parsed.pairs("custom-metadata").into_iter().map(|(name, value)| (name.to_owned(), value.into())).collect()
}

fn body(run: &Invocation, metadata: Map<String, Value>) -> Value {
    let mut body = json!({ "custom_metadata": metadata });
    if run.parsed.has("deletion-protection") {
        body["deletion_protection"] = run.is("deletion-protection").into();
    }
    body
}

fn create(run: &mut Invocation) -> Outcome {
    run.expect_args(1, 1)?;
    let call = ApiCall::put(path(run), body(run, metadata(run)));
    let created = run.run_call(&call, "Error creating namespace")?.unwrap_or_default();
    run.show_secret(&created)
}

fn list(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    let found = run.client()?.find(&ApiCall::list("sys/namespaces")).map_err(|error| error.during("Error listing namespaces"))?;
    let Some(found) = found else { return Err(Failure::remote("No namespaces found")) };
    let members = members_of(&found);
    let info = members.get("key_info").and_then(Value::as_object).cloned().unwrap_or_default();
    if run.is_structured() {
        let names = if run.is("detailed") { Value::Object(info) } else { members.get("keys").cloned().unwrap_or_default() };
        run.print_structured(&names);
    } else if run.is("detailed") {
        let column =
            |entry: &Value, name: &str| entry.get(name).map(|value| value.as_str().map_or_else(|| value.to_string(), str::to_owned));
        let rows = info.iter().map(|(name, entry)| {
            let of = |column_name| column(entry, column_name).unwrap_or_default();
            vec![name.clone(), of("id"), of("path"), of("custom_metadata")]
        });
        run.print(&table::with_heading(&["Key", "Id", "Path", "Custom Metadata"], rows.collect()));
    } else {
        run.show_list("Keys", &info.keys().cloned().collect::<Vec<_>>());
    }
    Ok(Ending::Complete)
}

fn lookup(run: &mut Invocation) -> Outcome {
    run.expect_args(1, 1)?;
    let found = run.client()?.find(&ApiCall::get(path(run))).map_err(|error| error.during("Error looking up namespace"))?;
    let found = found.ok_or_else(|| Failure::remote("Namespace not found"))?;
    run.show_members(&members_of(&found));
    Ok(Ending::Complete)
}

fn patch(run: &mut Invocation) -> Outcome {
    run.expect_args(1, 1)?;
    let mut changes = metadata(run);
    changes.extend(run.parsed.list("remove-custom-metadata").iter().map(|name| (name.clone(), Value::Null)));
    if changes.is_empty() && !run.parsed.has("deletion-protection") {
        return Err(Failure::local("Must supply at least one of -custom-metadata or -remove-custom-metadata"));
    }
    let changed = run.client()?.find(&ApiCall::patch(path(run), body(run, changes)));
    let changed = changed.map_err(|error| error.during("Error patching namespace"))?;
    run.show_secret(&changed.ok_or_else(|| Failure::remote("Namespace not found"))?)
}

fn delete(run: &mut Invocation) -> Outcome {
    run.expect_args(1, 1)?;
    let call = ApiCall::delete(path(run)).with_some("recursive", run.is("recursive").then_some("true"));
    let deleted = run.run_call(&call, "Error deleting namespace")?.unwrap_or_default();
    run.warn_of(&deleted);
    if members_of(&deleted).contains_key("status") {
        run.print_message(&format!("Success! Namespace deleted at: {}/", run.arg(0).trim().trim_matches('/')));
    }
    Ok(Ending::Complete)
}

fn lock_path(run: &Invocation, action: &str) -> String {
    let below = run.parsed.args.first().map_or("", |path| path.trim().trim_matches('/'));
    format!("sys/namespaces/api-lock/{action}/{below}").trim_end_matches('/').to_owned()
}

fn lock(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 1)?;
    let locked = run.run_call(&ApiCall::put(lock_path(run, "lock"), json!({})), "Error locking namespace")?.unwrap_or_default();
    run.show_one_time_secret(&locked)
}

fn unlock(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 1)?;
    let key = run.text("unlock-key").unwrap_or_default();
    let call = ApiCall::put(lock_path(run, "unlock"), json!({ "unlock_key": key }));
    run.run_action(&call, "Error unlocking namespace")?;
    run.print_message("Success! Namespace unlocked");
    Ok(Ending::Complete)
}
