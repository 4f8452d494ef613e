//! Confirmation before a call that wipes the cluster, with the data that would be lost, and choices that have no safe default.
//!
//! Without a terminal, or with `-force`, there is no prompt. The list comes from calls that every server supports. A server that does not
//! support `dry_run` ignores it and wipes the cluster, so a dry run needs confirmation unless the server's help contains the field.

use std::io::{BufRead, IsTerminal, Write};

use serde_json::{Map, Value};

use super::call::ApiCall;
use super::client::Client;
use super::failure::Failure;
use super::invocation::{Invocation, members_of};
use super::prompt;
use coffer_types::parse_lenient_bool;

/// Endpoints that always wipe the cluster.
const WIPES: [&str; 2] = ["sys/replication/performance/secondary/enable", "sys/replication/secondary/enable"];
/// Endpoint that wipes the cluster if the token belongs to another replication set, which a dry run reports.
const UPDATE_PRIMARY: &str = "sys/replication/performance/secondary/update-primary";
/// Types of mounts that every cluster has.
const BUILT_IN: [&str; 5] = ["system", "cubbyhole", "identity", "token", "ns_system"];

/// Asks for confirmation if `call` wipes the cluster and a terminal is available.
///
/// # Errors
/// If the user does not confirm.
pub fn before(run: &mut Invocation, call: &ApiCall) -> Result<(), Failure> {
    let is_printed = run.is("output-curl-string") || run.is("output-policy");
    let may_wipe = call.path == UPDATE_PRIMARY || WIPES.contains(&call.path.as_str());
    if !may_wipe || is_printed || run.is("force") || !run.may_ask() || !prompt::is_terminal() {
        return Ok(());
    }
    let client = run.client()?;
    if is_dry_run(call) && supports_dry_run(&client, &call.path) || call.path == UPDATE_PRIMARY && !would_wipe(&client, call) {
        return Ok(());
    }
    run.warn(&warning(mounted(&client, "sys/mounts").as_deref(), mounted(&client, "sys/auth").as_deref()));
    if ask() { Ok(()) } else { Err(Failure::local("Nothing was changed.")) }
}

/// Prompts for confirmation. Only a complete `yes` confirms.
pub fn ask() -> bool {
    eprint!("Type yes to continue: ");
    let _ = std::io::stderr().flush();
    is_yes(&mut std::io::stdin().lock())
}

/// Returns the value of a switch that has no safe default. If it is missing, a terminal prompts for it. Scripts get `None`.
///
/// # Errors
/// If the response is neither `yes` nor `no`.
pub fn switch(run: &Invocation, flag: &str, risk: &str) -> Result<Option<bool>, Failure> {
    if run.parsed.has(flag) {
        return Ok(Some(run.is(flag)));
    }
    if !run.may_ask() || !prompt::is_terminal() || !std::io::stderr().is_terminal() {
        return Ok(None);
    }
    run.warn(risk);
    eprint!("Use -{flag}? Type yes or no: ");
    let mut line = String::new();
    match std::io::stdin().read_line(&mut line).map(|_| line.trim()) {
        Ok("yes") => Ok(Some(true)),
        Ok("no") => Ok(Some(false)),
        _ => Err(Failure::local("Nothing was changed.")),
    }
}

fn is_dry_run(call: &ApiCall) -> bool {
    let field = call.body.as_ref().and_then(|body| body.get("dry_run"));
    field.is_some_and(|field| *field == true || field.as_str().and_then(parse_lenient_bool) == Some(true))
}

/// Reports whether a dry run of the call announces a wipe. Servers without dry runs don't wipe anything with this call.
fn would_wipe(client: &Client, call: &ApiCall) -> bool {
    let Some(Value::Object(mut body)) = call.body.clone().filter(|_| supports_dry_run(client, &call.path)) else { return false };
    body.insert("dry_run".to_owned(), true.into());
    let response = client.find(&ApiCall::put(&call.path, Value::Object(body)).unwrapped()).ok().flatten();
    response.is_some_and(|response| members_of(&response).contains_key("has_data"))
}

fn supports_dry_run(client: &Client, path: &str) -> bool {
    let help = client.find(&ApiCall::get(path).with("help", "1").unwrapped()).ok().flatten().unwrap_or_default();
    Value::Object(help).to_string().contains("dry_run")
}

/// Returns the paths of the mounts. `None` if they cannot be listed.
fn mounted(client: &Client, path: &str) -> Option<Vec<String>> {
    client.find(&ApiCall::get(path).unwrapped()).ok().flatten().map(|response| paths(&members_of(&response)))
}

fn paths(table: &Map<String, Value>) -> Vec<String> {
    let is_own = |row: &Value| row.get("type").and_then(Value::as_str).is_none_or(|kind| BUILT_IN.contains(&kind));
    let mut paths: Vec<String> = table.iter().filter(|(_, row)| !is_own(row)).map(|(path, _)| path.clone()).collect();
    paths.sort();
    paths
}

fn warning(secrets: Option<&[String]>, auth: Option<&[String]>) -> String {
    let formatted = |paths: Option<&[String]>| match paths {
        None => "cannot be listed with this token".to_owned(),
        Some([]) => "none".to_owned(),
        Some(paths) => paths.join(", "),
    };
    format!(
        "This cluster becomes a secondary, and all its data is WIPED:\n\n  \
         Secrets engines: {}\n  Auth methods:    {}\n  and all policies, users, tokens and leases.\n\n\
         With dry_run=true, the call changes nothing and checks the connection to the primary. -force skips this confirmation.\n",
        formatted(secrets),
        formatted(auth)
    )
}

fn is_yes(response: &mut dyn BufRead) -> bool {
    let mut line = String::new();
    response.read_line(&mut line).is_ok() && line.trim() == "yes"
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_warning_lists_the_mounts() {
        let table = json!({
            "secret/": { "type": "kv" }, "sys/": { "type": "system" }, "cubbyhole/": { "type": "cubbyhole" }, "db/": { "type": "database" },
        });
        let secrets = paths(table.as_object().unwrap());
        let text = warning(Some(&secrets), Some(&[]));
        assert!(text.contains("Secrets engines: db/, secret/\n") && text.contains("Auth methods:    none\n"), "{text}");
        assert!(warning(None, None).contains("cannot be listed"));
    }

    #[test]
    fn recognizes_dry_runs() {
        for (field, expected) in
            [(json!("true"), true), (json!(true), true), (json!("false"), false), (json!(false), false), (Value::Null, false)]
        {
            assert_eq!(is_dry_run(&ApiCall::put(WIPES[0], json!({ "dry_run": field }))), expected, "{field}");
        }
    }

    #[test]
    fn only_a_complete_yes_confirms() {
        for (response, expected) in
            [("yes\n", true), (" yes \r\n", true), ("y\n", false), ("\n", false), ("", false), ("yes please\n", false)]
        {
            assert_eq!(is_yes(&mut response.as_bytes()), expected, "{response:?}");
        }
    }
}
