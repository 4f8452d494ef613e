//! `policy explain` and `policy who-can`: why a request is denied, and whose request would pass. Not in Vault's client.

use serde_json::{Map, Value, json};

use crate::args::Flag;
use crate::call::ApiCall;
use crate::command::{Command, OutputKind};
use crate::failure::{Ending, Failure, Outcome};
use crate::fields::{items, text, texts};
use crate::invocation::{Invocation, members_of};
use crate::output::table;
use coffer_types::object;

pub const COMMANDS: &[Command] = &[
    Command {
        name: "policy explain",
        summary: "Name the rule that allows or denies a request, and exit with 3 if it is denied",
        arguments: "OPERATION PATH",
        examples: &[
            "policy explain -accessor=ID read secret/data/shop/db",
            "policy explain -role=auth/approle/role/shop update pki/issue/web",
            "policy explain -entity=ann list secret/metadata/shop",
        ],
        flags: &[
            Flag::text("accessor", "Accessor of the caller's token. Default: your own token."),
            Flag::text("entity", "Name or id of the caller's entity. May be combined with -role and -policy."),
            Flag::text("role", "Path of the role, user or group of an auth method that the caller logs in with."),
            Flag::list("policy", "Policy of the caller's token. Repeatable."),
        ],
        prints: OutputKind::Format,
        run: explain,
    },
    Command {
        name: "policy who-can",
        summary: "List the policies, groups, entities and roles that allow a request",
        arguments: "OPERATION PATH",
        examples: &["policy who-can read secret/data/shop/db"],
        flags: &[],
        prints: OutputKind::Format,
        run: who_can,
    },
];

const DENIED: u8 = 3;

fn query(run: &mut Invocation, endpoint: &str, mut fields: Map<String, Value>) -> Result<Value, Failure> {
    run.expect_args(2, 2)?;
    fields.extend(object(json!({ "operation": run.arg(0), "path": run.arg(1) })));
    let response = run.run_call(&ApiCall::put(format!("sys/policies/{endpoint}"), fields.into()), "Error checking the policies")?;
    Ok(members_of(&response.unwrap_or_default()).into())
}

fn joined(object: &Value, field: &str) -> String {
    Vec::from_iter(texts(object, field)).join(", ")
}

fn explain(run: &mut Invocation) -> Outcome {
    let mut fields = Map::new();
    for flag in ["accessor", "entity", "role"] {
        fields.extend(run.text(flag).map(|value| (flag.to_owned(), value.into())));
    }
    fields.extend(run.parsed.has("policy").then(|| ("policies".to_owned(), json!(run.parsed.list("policy")))));
    let explanation = query(run, "explain", fields)?;
    let is_allowed = explanation["allowed"] == true;
    if run.is_structured() {
        run.print_structured(&explanation);
    } else {
        run.print(&format!("{}: {}", if is_allowed { "Allowed" } else { "Denied" }, text(&explanation, "reason")));
        let rule = |object: &Value, policies| {
            Some(text(object, "rule")).filter(|rule| !rule.is_empty()).map(|rule| format!("{rule:?} in {}", joined(object, policies)))
        };
        let rows = [
            ("Rule", rule(&explanation, "rule_policies").unwrap_or_default()),
            ("Its capabilities", joined(&explanation, "capabilities")),
            ("Nearest rule", rule(&explanation["nearest"], "policies").unwrap_or_default()),
            ("All policies", joined(&explanation, "policies")),
            ("Missing policies", joined(&explanation, "missing_policies")),
        ];
        for (label, value) in rows.iter().filter(|(_, value)| !value.is_empty()) {
            run.print(&format!("  {label:<18}{value}"));
        }
    }
    Ok(Ending::Verdict(if is_allowed { 0 } else { DENIED }))
}

fn who_can(run: &mut Invocation) -> Outcome {
    let report = query(run, "who-can", Map::new())?;
    if run.is_structured() {
        run.print_structured(&report);
        return Ok(Ending::Complete);
    }
    let row = |entry: &Value| {
        let condition = if entry["conditional"] == true { " (with conditions)" } else { "" };
        vec![text(entry, "path").to_owned(), format!("{}{condition}", text(entry, "rule")), joined(entry, "policies")]
    };
    let rows = Vec::from_iter(["policies", "groups", "entities", "roles"].into_iter().flat_map(|list| items(&report, list)).map(row));
    if rows.is_empty() {
        run.print("No policy allows this request.");
    } else {
        run.print(table::with_heading(&["Allowed", "Rule", "Of Policy"], rows).trim_end());
    }
    run.print("\nNot listed:");
    texts(&report, "unknown").for_each(|callers| run.print(&format!("* {callers}")));
    Ok(Ending::Complete)
}
