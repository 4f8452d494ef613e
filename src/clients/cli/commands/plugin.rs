//! `plugin`: the catalog of engines, auth methods and databases.

use serde_json::{Map, Value, json};

use crate::args::{Flag, Parsed};
use crate::call::ApiCall;
use crate::command::{Command, OutputKind};
use crate::config::Connection;
use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::{Invocation, members_of};
use crate::output::table;
use crate::output::value::go_text;

pub const COMMANDS: &[Command] = &[
    Command {
        name: "plugin list",
        summary: "List the engines, auth methods and databases of a server",
        arguments: "[TYPE]",
        examples: &["plugin list", "plugin list -detailed database"],
        flags: &[],
        prints: OutputKind::Format,
        run: list,
    },
    Command {
        name: "plugin info",
        summary: "Show one plugin",
        arguments: "TYPE NAME",
        examples: &["plugin info secret pki", "plugin info auth approle"],
        flags: &[Flag::text("version", "Version of the plugin. Default: the entry without a version.")],
        prints: OutputKind::Field,
        run: info,
    },
    Command {
        name: "plugin register",
        summary: "Register an external plugin",
        arguments: "TYPE NAME",
        examples: &["plugin register -sha256=d3f0a8be... auth my-plugin"],
        flags: &[
            Flag::text("sha256", "SHA-256 of the plugin's binary. Required."),
            Flag::text("command", "Command that starts the plugin. Default: NAME."),
            Flag::list("args", "Arguments of the command; repeatable."),
            Flag::list("env", "Variable of the command, as NAME=VALUE. Repeatable."),
            Flag::text("oci_image", "Container image of the plugin."),
            Flag::text("runtime", "Runtime of -oci_image."),
            Flag::switch("download", "The server downloads the plugin."),
            Flag::text("version", "Version of the plugin."),
        ],
        prints: OutputKind::Text,
        run: register,
    },
    Command {
        name: "plugin deregister",
        summary: "Remove an external plugin from the catalog",
        arguments: "TYPE NAME",
        examples: &["plugin deregister auth my-plugin"],
        flags: &[Flag::text("version", "Version of the plugin.")],
        prints: OutputKind::Text,
        run: deregister,
    },
    Command {
        name: "plugin reload",
        summary: "Reload a plugin, or the plugins of some mounts",
        arguments: "",
        examples: &["plugin reload -type=secret -plugin=kv", "plugin reload -mounts=secret/"],
        flags: &[
            Flag::text("plugin", "Name of the plugin."),
            Flag::text("type", "Type of -plugin: auth, database or secret. Default: all."),
            Flag::list("mounts", "Paths of the mounts whose plugins restart; repeatable."),
            Flag::text("scope", "`global` for all nodes."),
        ],
        prints: OutputKind::Text,
        run: reload,
    },
    Command {
        name: "plugin reload-status",
        summary: "Show which nodes have restarted a plugin",
        arguments: "RELOAD_ID",
        examples: &["plugin reload-status d60a3e83-a598-4f3a-879d-0ddd95f11d4e"],
        flags: &[],
        prints: OutputKind::Format,
        run: reload_status,
    },
    Command {
        name: "plugin status",
        summary: "Show the state of external plugins, and which nodes and sites have their binaries",
        arguments: "",
        examples: &["plugin status"],
        flags: &[],
        prints: OutputKind::Format,
        run: status,
    },
    Command {
        name: "plugin runtime list",
        summary: "List the runtimes of external plugins",
        arguments: "",
        examples: &["plugin runtime list"],
        flags: &[Flag::text("type", "Type of the runtimes: container. Default: all.")],
        prints: OutputKind::Format,
        run: list_runtimes,
    },
];

const TYPES: [&str; 3] = ["auth", "database", "secret"];

fn check_type(name: &str) -> Result<(), Failure> {
    if TYPES.contains(&name) {
        Ok(())
    } else {
        Err(Failure::remote(format!("Error parsing type: {name:?} is not a supported plugin type")))
    }
}

fn list(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 1)?;
    let kind = run.arg(0).trim().to_owned();
    if !kind.is_empty() {
        check_type(&kind)?;
    }
    let catalog = members_of(&run.run_call(&ApiCall::get("sys/plugins/catalog"), "Error listing available plugins")?.unwrap_or_default());
    let plugins = plugins(&catalog, &kind);
    if run.is_structured() {
        run.print_structured(&Value::Object(structured(&catalog, &kind, &plugins)));
        return Ok(Ending::Complete);
    }
    let mut columns = vec![("Name", "name"), ("Type", "type"), ("Version", "version"), ("Deprecation Status", "deprecation_status")];
    if !run.is("detailed") {
        columns.pop();
        columns.retain(|(_, field)| kind.is_empty() || *field != "type");
    }
    let headings: Vec<&str> = columns.iter().map(|(heading, _)| *heading).collect();
    let cell = |plugin: &Map<String, Value>, field: &str| plugin.get(field).map(go_text).unwrap_or_default();
    let rows = plugins.iter().map(|plugin| columns.iter().map(|(_, field)| cell(plugin, field)).collect()).collect();
    run.print(&table::with_heading(&headings, rows));
    Ok(Ending::Complete)
}

/// The catalog's entries of type `kind`, or all if it is empty.
fn plugins(catalog: &Map<String, Value>, kind: &str) -> Vec<Map<String, Value>> {
    let detailed = catalog.get("detailed").and_then(Value::as_array).into_iter().flatten();
    detailed
        .filter_map(Value::as_object)
        .filter(|plugin| kind.is_empty() || plugin.get("type").is_some_and(|of| of == kind))
        .cloned()
        .collect()
}

fn structured(catalog: &Map<String, Value>, kind: &str, plugins: &[Map<String, Value>]) -> Map<String, Value> {
    let names = TYPES.iter().filter(|of| kind.is_empty() || **of == kind);
    let mut out: Map<String, Value> =
        names.map(|of| ((*of).to_owned(), catalog.get(*of).cloned().unwrap_or_else(|| Value::Array(Vec::new())))).collect();
    out.insert("details".to_owned(), plugins.iter().cloned().map(Value::Object).collect());
    out
}

/// Type and name of a plugin, which are the arguments.
fn type_and_name(run: &Invocation) -> Result<(String, String), Failure> {
    if run.parsed.args.is_empty() {
        return Err(Failure::local("Not enough arguments (expected 1 or 2, got 0)"));
    }
    run.expect_args(2, 2)?;
    let (kind, name) = (run.arg(0).trim().to_owned(), run.arg(1).trim().to_owned());
    check_type(&kind)?;
    Ok((kind, name))
}

fn register(run: &mut Invocation) -> Outcome {
    let (kind, name) = type_and_name(run)?;
    let body = json!({
        "type": kind,
        "command": run.text("command").unwrap_or(&name),
        "args": run.parsed.list("args"),
        "env": run.parsed.list("env"),
        "oci_image": run.text("oci_image").unwrap_or_default(),
        "runtime": run.text("runtime").unwrap_or_default(),
        "download": run.is("download"),
        "sha256": run.text("sha256").unwrap_or_default(),
        "version": run.text("version").unwrap_or_default(),
    });
    let call = ApiCall::put(format!("sys/plugins/catalog/{kind}/{name}"), body);
    run.run_action(&call, &format!("Error registering plugin {name}"))?;
    run.print_message(&format!("Success! Registered plugin: {name}"));
    Ok(Ending::Complete)
}

fn deregister(run: &mut Invocation) -> Outcome {
    let (kind, name) = type_and_name(run)?;
    let call = ApiCall::delete(format!("sys/plugins/catalog/{kind}/{name}")).with_some("version", run.text("version"));
    run.run_action(&call, &format!("Error deregistering plugin named {name}"))?;
    run.print_message(&format!("Success! Deregistered plugin (if it was registered): {name}"));
    Ok(Ending::Complete)
}

fn reload(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    let call = reload_call(&run.parsed, Connection::read(&run.parsed)?.namespace.is_some())?;
    let response = run.run_call(&call, "Error reloading plugin/mounts")?.unwrap_or_default();
    run.warn_of(&response);
    let reloaded = match run.parsed.list("mounts") {
        [] => format!("plugin: {}", run.text("plugin").unwrap_or_default()),
        mounts => format!("mounts: [{}]", mounts.join(" ")),
    };
    run.print_message(&match members_of(&response).get("reload_id").and_then(Value::as_str).filter(|id| !id.is_empty()) {
        Some(id) => format!("Success! Reloading {reloaded}, reload_id: {id}"),
        None => format!("Success! Reloaded {reloaded}"),
    });
    Ok(Ending::Complete)
}

/// In the root namespace, a plugin is reloaded in all namespaces.
fn reload_call(parsed: &Parsed, is_in_namespace: bool) -> Result<ApiCall, Failure> {
    let [plugin, kind, scope] = ["plugin", "type", "scope"].map(|flag| parsed.text(flag).unwrap_or_default());
    let mounts = parsed.list("mounts");
    if plugin.is_empty() == mounts.is_empty() {
        return Err(Failure::local("Must specify exactly one of -plugin or -mounts"));
    }
    if !matches!(scope, "" | "global") {
        return Err(Failure::local(format!("Invalid reload scope: {scope}")));
    }
    if kind.is_empty() && (is_in_namespace || plugin.is_empty()) {
        return Ok(ApiCall::put("sys/plugins/reload/backend", json!({ "plugin": plugin, "mounts": mounts, "scope": scope })));
    }
    if plugin.is_empty() {
        return Err(Failure::local("Cannot specify -type with -mounts"));
    }
    let kind = if kind.is_empty() { "unknown" } else { check_type(kind).map(|()| kind)? };
    Ok(ApiCall::put(format!("sys/plugins/reload/{kind}/{plugin}"), json!({ "scope": scope })))
}

fn status(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    let status =
        Value::from(members_of(&run.run_call(&ApiCall::get("sys/plugins/status"), "Error reading the status")?.unwrap_or_default()));
    if run.is_structured() {
        run.print_structured(&status);
        return Ok(Ending::Complete);
    }
    let fields = |object: &Value| object.as_object().cloned().unwrap_or_default().into_iter();
    let mounts = fields(&status["mounts"]).map(|(path, mount)| {
        [path]
            .into_iter()
            .chain(["plugin", "version", "state", "error"].map(|name| mount.get(name).map(go_text).unwrap_or_default()))
            .collect()
    });
    let binaries = fields(&status["binaries"])
        .flat_map(|(id, nodes)| fields(&nodes).map(move |(node, state)| vec![id.clone(), node, go_text(&state)]));
    run.print(&table::with_heading(&["Mount", "Plugin", "Version", "State", "Error"], mounts.collect()));
    run.print("");
    run.print(&table::with_heading(&["Plugin", "Node", "Binary"], binaries.collect()));
    Ok(Ending::Complete)
}

fn list_runtimes(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    // Containers are the only type, so the flag removes no runtime from the list.
    if let Some(kind) = run.text("type").filter(|kind| !matches!(*kind, "" | "container")) {
        return Err(Failure::remote(format!("Error parsing type: {kind:?} is not a supported plugin runtime type")));
    }
    let call = ApiCall::get("sys/plugins/runtimes/catalog");
    let catalog = members_of(&run.run_call(&call, "Error listing available plugin runtimes")?.unwrap_or_default());
    let runtimes = catalog.get("runtimes").and_then(Value::as_array).cloned().unwrap_or_default();
    if run.is_structured() {
        run.print_structured(&runtimes.into());
        return Ok(Ending::Complete);
    }
    let fields = ["name", "type", "oci_runtime", "cgroup_parent", "cpu_nanos", "memory_bytes"];
    let rows = runtimes.iter().map(|runtime| fields.map(|field| runtime.get(field).map(go_text).unwrap_or_default()).to_vec()).collect();
    run.print(&table::with_heading(&["Name", "Type", "OCI Runtime", "Parent Cgroup", "CPU Nanos", "Memory Bytes"], rows));
    Ok(Ending::Complete)
}

fn reload_status(run: &mut Invocation) -> Outcome {
    run.expect_args(1, 1)?;
    let call = ApiCall::get("sys/plugins/reload/backend/status").with("reload_id", run.arg(0).trim());
    let status = members_of(&run.run_call(&call, "Error retrieving plugin reload status")?.unwrap_or_default());
    if run.is_structured() {
        run.print_structured(&Value::Object(status));
        return Ok(Ending::Complete);
    }
    let nodes = status.get("results").and_then(Value::as_object);
    let row = |(node, result): (&String, &Value)| {
        let text = |field: &str| result.get(field).map(go_text).unwrap_or_default();
        vec![text("timestamp"), node.clone(), if text("error").is_empty() { "success".to_owned() } else { text("error") }]
    };
    run.print(&table::with_heading(&["Time", "Participant", "Success"], nodes.into_iter().flatten().map(row).collect()));
    Ok(Ending::Complete)
}

fn info(run: &mut Invocation) -> Outcome {
    let (kind, name) = type_and_name(run)?;
    let call = ApiCall::get(format!("sys/plugins/catalog/{kind}/{name}")).with_some("version", run.text("version"));
    let mut plugin = members_of(&run.run_call(&call, &format!("Error reading plugin named {name}"))?.unwrap_or_default());
    if let Some(args) = plugin.get_mut("args").filter(|args| args.is_null()) {
        *args = json!([]);
    }
    if let Some(field) = run.text("field") {
        return run.show_field(plugin.get(field).cloned(), field);
    }
    run.show_members(&plugin);
    Ok(Ending::Complete)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_reload_selects_a_plugin_or_mounts() {
        let flags = COMMANDS.iter().find(|command| command.name == "plugin reload").unwrap().flags;
        for (line, expected) in [
            ("-type=secret -plugin=kv -scope=global", r#"sys/plugins/reload/secret/kv {"scope":"global"}"#),
            ("-plugin=kv", r#"sys/plugins/reload/unknown/kv {"scope":""}"#),
            ("-mounts=a -mounts=b", r#"sys/plugins/reload/backend {"plugin":"","mounts":["a","b"],"scope":""}"#),
            ("-mounts=a -type=auth", "Cannot specify -type with -mounts"),
            ("-mounts=a -plugin=kv", "Must specify exactly one of -plugin or -mounts"),
            ("-plugin=kv -scope=all", "Invalid reload scope: all"),
        ] {
            let call = reload_call(&Parsed::read(&[flags], &line.split(' ').map(str::to_owned).collect::<Vec<_>>()).unwrap(), false);
            assert_eq!(call.map_or_else(|failure| failure.text, |call| format!("{} {}", call.path, call.body.unwrap())), expected);
        }
    }

    #[test]
    fn a_type_selects_its_plugins() {
        let catalog = json!({
            "auth": ["approle"], "database": [], "secret": ["kv"],
            "detailed": [{"name": "approle", "type": "auth"}, {"name": "kv", "type": "secret"}],
        });
        let catalog = catalog.as_object().unwrap();
        assert_eq!(plugins(catalog, "").len(), 2);
        let secret = plugins(catalog, "secret");
        assert_eq!(
            Value::Object(structured(catalog, "secret", &secret)),
            json!({"secret": ["kv"], "details": [{"name": "kv", "type": "secret"}]})
        );
        assert!(check_type("secrets").is_err());
    }
}
