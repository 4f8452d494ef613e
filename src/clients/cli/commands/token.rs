//! `token`: creates, looks up, renews and revokes tokens, and shows their capabilities.

use serde_json::{Map, Value, json};

use super::lease::prefix_fields;
use crate::args::Flag;
use crate::call::ApiCall;
use crate::command::{Command, OutputKind};
use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::Invocation;
use crate::output::value::go_text;

const ACCESSOR: Flag = Flag::switch("accessor", "The argument is an accessor, not a token.");

pub const COMMANDS: &[Command] = &[
    Command {
        name: "token create",
        summary: "Create a token",
        arguments: "",
        examples: &["token create -policy=dev -ttl=1h", "token create -role=ci -field=token", "token create -type=batch -policy=dev"],
        flags: &[
            Flag::text("id", "Value of the token."),
            Flag::text("display-name", "Display name."),
            Flag::time("ttl", "Initial lifetime."),
            Flag::time("explicit-max-ttl", "Maximum lifetime, including renewals."),
            Flag::time("period", "Create a periodic token: each renewal sets this lifetime."),
            Flag::switch("renewable", "Whether it can be renewed. Default true."),
            Flag::switch("orphan", "Without a parent."),
            Flag::switch("no-default-policy", "Do not attach the policy default."),
            Flag::number("use-limit", "Number of uses. 0: unlimited."),
            Flag::text("role", "Token role with the settings of the token."),
            Flag::text("type", "service or batch. Default service."),
            Flag::pairs("metadata", "Metadata as key=value. Repeatable."),
            Flag::list("policy", "Policy of the token. Repeatable."),
            Flag::text("entity-alias", "Name of an entity alias for the token. Requires -role."),
        ],
        prints: OutputKind::Field,
        run: create,
    },
    Command {
        name: "token lookup",
        summary: "Show a token",
        arguments: "[TOKEN | ACCESSOR]",
        examples: &["token lookup", "token lookup -accessor 9793c9b3-e04a"],
        flags: &[ACCESSOR],
        prints: OutputKind::Field,
        run: lookup,
    },
    Command {
        name: "token renew",
        summary: "Extend a token",
        arguments: "[TOKEN]",
        examples: &["token renew", "token renew -increment=30m hvs.CAESI..."],
        flags: &[
            ACCESSOR,
            Flag::time("increment", "Requested lifetime from now.").or("i"),
            Flag::switch("fail-if-not-fulfilled", "Exit with code 1 if the new lifetime is shorter than -increment."),
        ],
        prints: OutputKind::Field,
        run: renew,
    },
    Command {
        name: "token revoke",
        summary: "Revoke a token and its children",
        arguments: "[TOKEN | ACCESSOR]",
        examples: &[
            "token revoke hvs.CAESI...",
            "token revoke -self",
            "token revoke -accessor 9793c9b3-e04a",
            "token revoke -mode=orphan hvs.CAESI...",
        ],
        flags: &[
            ACCESSOR,
            Flag::switch("self", "Revoke the token of this client."),
            Flag::text("mode", "orphan: do not revoke child tokens; path: revoke all tokens created at the path in the argument."),
        ],
        prints: OutputKind::Text,
        run: revoke,
    },
    Command {
        name: "token capabilities",
        summary: "Show the capabilities of a token at a path",
        arguments: "[TOKEN | ACCESSOR] PATH",
        examples: &["token capabilities secret/data/app", "token capabilities hvs.CAESI... secret/data/app"],
        flags: &[ACCESSOR],
        prints: OutputKind::Format,
        run: capabilities,
    },
];

fn create(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    let mut body = Map::new();
    for (flag, field) in [("id", "id"), ("display-name", "display_name"), ("entity-alias", "entity_alias"), ("type", "type")] {
        if let Some(text) = run.text(flag) {
            body.insert(field.into(), text.into());
        }
    }
    for (flag, field) in [("ttl", "ttl"), ("explicit-max-ttl", "explicit_max_ttl"), ("period", "period")] {
        if let Some(ttl) = run.parsed.time(flag) {
            body.insert(field.into(), ttl.go_string().into());
        }
    }
    let metadata: Map<String, Value> =
        run.parsed.pairs("metadata").into_iter().map(|(name, value)| (name.to_owned(), value.into())).collect();
    if !metadata.is_empty() {
        body.insert("meta".into(), Value::Object(metadata));
    }
    body.insert("policies".into(), run.parsed.list("policy").to_vec().into());
    body.insert("no_default_policy".into(), run.is("no-default-policy").into());
    body.insert("num_uses".into(), run.parsed.number("use-limit").unwrap_or(0).into());
    let is_batch = run.text("type") == Some("batch");
    if run.parsed.has("renewable") || !is_batch {
        body.insert("renewable".into(), (!run.parsed.has("renewable") || run.is("renewable")).into());
    }
    let path = match run.text("role") {
        Some(role) => {
            if run.is("orphan") {
                body.insert("no_parent".into(), true.into());
            }
            format!("auth/token/create/{role}")
        }
        None if run.is("orphan") => "auth/token/create-orphan".to_owned(),
        None => "auth/token/create".to_owned(),
    };
    let response = run.run_call(&ApiCall::post(path, Value::Object(body)), "Error creating token")?;
    run.show_one_time_secret(&response.unwrap_or_default())
}

fn lookup(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 1)?;
    let token = run.arg(0).trim().to_owned();
    let call = match (token.is_empty(), run.is("accessor")) {
        (true, true) => return Err(Failure::local("Not enough arguments with -accessor (expected 1, got 0)")),
        (true, false) => ApiCall::get("auth/token/lookup-self"),
        (false, true) => ApiCall::post("auth/token/lookup-accessor", json!({ "accessor": token })),
        (false, false) => ApiCall::post("auth/token/lookup", json!({ "token": token })),
    };
    let response = run.run_call(&call, "Error looking up token")?;
    run.show_secret(&response.unwrap_or_default())
}

fn renew(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 1)?;
    let token = run.arg(0).trim().to_owned();
    let increment = run.parsed.time("increment").map_or(0, |ttl| ttl.0);
    let call = match (token.is_empty(), run.is("accessor")) {
        (true, true) => return Err(Failure::local("Not enough arguments with -accessor (expected 1, got 0)")),
        (true, false) => ApiCall::put("auth/token/renew-self", json!({ "increment": increment })),
        (false, true) => ApiCall::post("auth/token/renew-accessor", json!({ "accessor": token, "increment": increment })),
        (false, false) => ApiCall::put("auth/token/renew", json!({ "token": token, "increment": increment })),
    };
    let response = run.run_call(&call, "Error renewing token")?.unwrap_or_default();
    let granted = response.get("auth").and_then(|auth| auth["lease_duration"].as_u64()).unwrap_or(0);
    if run.is("fail-if-not-fulfilled") && granted < increment {
        return Err(Failure::local(format!("The token was renewed for {granted}s, less than the requested {increment}s")));
    }
    run.show_secret(&response)
}

fn revoke(run: &mut Invocation) -> Outcome {
    let token = run.arg(0).trim().to_owned();
    let (is_self, by_accessor, mode) = (run.is("self"), run.is("accessor"), run.text("mode").unwrap_or_default().to_owned());
    if is_self && !token.is_empty() {
        return Err(Failure::local(format!("Too many arguments with -self (expected 0, got {})", run.parsed.args.len())));
    }
    if !is_self && token.is_empty() {
        return Err(Failure::local("Not enough arguments (expected 1 or -self, got 0)"));
    }
    if !is_self && run.parsed.args.len() > 1 {
        return Err(Failure::local(format!("Too many arguments (expected 1 or -self, got {})", run.parsed.args.len())));
    }
    if is_self && by_accessor {
        return Err(Failure::local("Cannot use -self with -accessor!"));
    }
    if is_self && !mode.is_empty() {
        return Err(Failure::local("Cannot use -self with -mode!"));
    }
    if by_accessor && mode == "orphan" {
        return Err(Failure::local("Cannot use -accessor with -mode=orphan!"));
    }
    if by_accessor && mode == "path" {
        return Err(Failure::local("Cannot use -accessor with -mode=path!"));
    }
    let call = match mode.as_str() {
        "" if is_self => ApiCall::put("auth/token/revoke-self", json!({})),
        "" if by_accessor => ApiCall::post("auth/token/revoke-accessor", json!({ "accessor": token })),
        "" => ApiCall::put("auth/token/revoke", json!({ "token": token })),
        "orphan" => ApiCall::put("auth/token/revoke-orphan", json!({ "token": token })),
        "path" => ApiCall::put(format!("sys/leases/revoke-prefix/{}", crate::route::clean_path(&token)), prefix_fields(run, json!({}))),
        other => return Err(Failure::local(format!("Invalid mode: {other}"))),
    };
    run.run_action(&call, "Error revoking token")?;
    run.print_message("Success! Revoked token (if it existed)");
    Ok(Ending::Complete)
}

fn capabilities(run: &mut Invocation) -> Outcome {
    run.expect_args(1, 2)?;
    let call = match (run.parsed.args.len(), run.is("accessor")) {
        (1, true) => return Err(Failure::local("Not enough arguments with -accessor (expected 2, got 1)")),
        (1, false) => ApiCall::post("sys/capabilities-self", json!({ "path": run.arg(0) })),
        (_, true) => ApiCall::post("sys/capabilities-accessor", json!({ "accessor": run.arg(0), "path": run.arg(1) })),
        (_, false) => ApiCall::post("sys/capabilities", json!({ "token": run.arg(0), "path": run.arg(1) })),
    };
    let path = run.arg(run.parsed.args.len() - 1).to_owned();
    let response = run.run_call(&call, "Error listing capabilities")?.unwrap_or_default();
    let members = crate::invocation::members_of(&response);
    let capabilities = members.get(&path).or_else(|| members.get("capabilities")).and_then(Value::as_array);
    let capabilities = capabilities.filter(|names| !names.is_empty()).ok_or_else(|| Failure::local("No capabilities found"))?;
    let mut names: Vec<String> = capabilities.iter().map(go_text).collect();
    names.sort();
    if run.is_structured() {
        run.print_structured(&names.into());
    } else {
        run.print(&names.join(", "));
    }
    Ok(Ending::Complete)
}
