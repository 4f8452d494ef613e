//! `audit`: the audit devices.

use serde_json::{Map, Value};

use super::mounts::{entries, text};
use crate::args::Flag;
use crate::call::ApiCall;
use crate::command::{Command, OutputKind};
use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::Invocation;
use crate::output::json::sorted;
use crate::output::table;
use crate::route::{clean_path, mount_path};

pub const COMMANDS: &[Command] = &[
    Command {
        name: "audit enable",
        summary: "Enable an audit device",
        arguments: "TYPE [K=V...]",
        examples: &[
            "audit enable file file_path=/var/log/audit.log",
            "audit enable -path=second file file_path=stdout",
            "audit enable socket address=logs.example.com:9090",
            "audit enable syslog tag=coffer facility=LOCAL0",
        ],
        flags: &[
            Flag::text("path", "Path of the device. Default: the type."),
            Flag::text("description", "Description of the device."),
            Flag::switch("local", "Enable the device in this cluster only, without replication."),
        ],
        prints: OutputKind::Text,
        run: enable,
    },
    Command {
        name: "audit disable",
        summary: "Disable an audit device",
        arguments: "PATH",
        examples: &["audit disable file/"],
        flags: &[],
        prints: OutputKind::Text,
        run: disable,
    },
    Command {
        name: "audit list",
        summary: "List the audit devices",
        arguments: "",
        examples: &["audit list", "audit list -detailed"],
        flags: &[],
        prints: OutputKind::Format,
        run: list,
    },
];

fn enable(run: &mut Invocation) -> Outcome {
    if run.parsed.args.is_empty() {
        return Err(Failure::local("Error enabling audit device: audit type missing. Valid types include 'file', 'socket' and 'syslog'."));
    }
    let kind = run.arg(0).trim().to_owned();
    let path = mount_path(run.text("path").unwrap_or(&kind));
    let mut body = Map::new();
    body.insert("type".into(), kind.clone().into());
    body.insert("description".into(), run.text("description").unwrap_or_default().into());
    body.insert("options".into(), Value::Object(run.data_after(1)?));
    body.insert("local".into(), run.is("local").into());
    run.run_action(&ApiCall::put(format!("sys/audit/{}", clean_path(&path)), Value::Object(body)), "Error enabling audit device")?;
    run.print_message(&format!("Success! Enabled the {kind} audit device at: {path}"));
    Ok(Ending::Complete)
}

fn disable(run: &mut Invocation) -> Outcome {
    run.expect_args(1, 1)?;
    let path = mount_path(run.arg(0));
    run.run_action(&ApiCall::delete(format!("sys/audit/{}", clean_path(&path))), "Error disabling audit device")?;
    run.print_message(&format!("Success! Disabled audit device (if it was enabled) at: {path}"));
    Ok(Ending::Complete)
}

fn list(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    let entries = entries(run, "sys/audit", "Error listing audits")?;
    if run.is_structured() {
        let all: Map<String, Value> = entries.into_iter().map(|(path, entry)| (path, Value::Object(entry))).collect();
        run.print_structured(&sorted(&Value::Object(all)));
        return Ok(Ending::Complete);
    }
    if entries.is_empty() {
        // Standard output, like Vault's client: an empty list is a result, not an error.
        run.print("No audit devices are enabled.");
        return Ok(Ending::Verdict(2));
    }
    if run.is("detailed") {
        let rows = entries
            .iter()
            .map(|(path, entry)| {
                let options = entry.get("options").and_then(Value::as_object).cloned().unwrap_or_default();
                let mut options: Vec<String> = options.keys().map(|name| format!("{name}={}", text(&options, name))).collect();
                options.sort();
                let is_local = entry.get("local").and_then(Value::as_bool).unwrap_or(false);
                let scope = if is_local { "local" } else { "replicated" };
                vec![path.clone(), text(entry, "type"), text(entry, "description"), scope.to_owned(), options.join(" ")]
            })
            .collect();
        run.print(&table::with_heading(&["Path", "Type", "Description", "Replication", "Options"], rows));
    } else {
        let rows = entries.iter().map(|(path, entry)| vec![path.clone(), text(entry, "type"), text(entry, "description")]).collect();
        run.print(&table::with_heading(&["Path", "Type", "Description"], rows));
    }
    for (path, entry) in entries.iter().filter(|(_, entry)| entry.contains_key("error")) {
        run.warn(&format!("{path} accepts no records: {}", text(entry, "error")));
    }
    Ok(Ending::Complete)
}
