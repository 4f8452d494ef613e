//! `lease list`, `lease top` and `lease revoke-entity`: tokens and leases by their owners.

use serde_json::{Map, Value, json};

use crate::args::Flag;
use crate::call::ApiCall;
use crate::command::{Command, OutputKind};
use crate::failure::{Ending, Outcome};
use crate::invocation::{Invocation, members_of};
use crate::output::table;
use crate::output::value::go_text;

const PAGE_LEASES: usize = 1000;
const ENTITY: Flag = Flag::text("entity", "Only those of the entity with this id.");
const ROLE: Flag = Flag::text("role", "Only those of this role, or of this user of an auth method.");

pub const COMMANDS: &[Command] = &[
    Command {
        name: "lease list",
        summary: "List tokens and leases with their owners",
        arguments: "[PREFIX]",
        examples: &["lease list -entity=8d6a45e5-572f-8f13-d226-cd0d1ec57297", "lease list -role=ci auth/approle"],
        flags: &[ENTITY, ROLE],
        prints: OutputKind::Format,
        run: list,
    },
    Command {
        name: "lease top",
        summary: "Show who holds the most tokens and leases",
        arguments: "[PREFIX]",
        examples: &["lease top", "lease top -by=role database"],
        flags: &[
            Flag::text("by", "Type of the owners: entity, role or mount. Default: entity."),
            Flag::text("limit", "Maximum number of owners. Default: 20."),
            ENTITY,
            ROLE,
        ],
        prints: OutputKind::Format,
        run: top,
    },
    Command {
        name: "lease revoke-entity",
        summary: "Revoke all tokens and leases of an entity, in all clusters",
        arguments: "ID",
        examples: &["lease revoke-entity 8d6a45e5-572f-8f13-d226-cd0d1ec57297"],
        flags: &[Flag::switch("force", "Accept the id of an entity that no longer exists.")],
        prints: OutputKind::Text,
        run: revoke_entity,
    },
];

fn with_filters(run: &Invocation, call: ApiCall) -> ApiCall {
    let prefix = run.parsed.args.first().map(String::as_str);
    call.with_some("entity_id", run.text("entity")).with_some("role", run.text("role")).with_some("prefix", prefix)
}

/// Prints `records`. Each of `columns` is a heading and a field.
fn show(run: &Invocation, records: Vec<Value>, columns: &[(&str, &str)]) -> Outcome {
    let (headings, fields): (Vec<&str>, Vec<&str>) = columns.iter().copied().unzip();
    let row = |record: &Value| fields.iter().map(|field| go_text(&record[*field])).collect();
    if run.is_structured() {
        run.print_structured(&records.into());
    } else if records.is_empty() {
        run.print_message("This cluster has no such tokens or leases.");
    } else {
        run.print_message(table::with_heading(&headings, records.iter().map(row).collect()).trim_end());
    }
    Ok(Ending::Complete)
}

fn list(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 1)?;
    let client = run.client()?;
    let mut leases: Vec<Value> = Vec::new();
    loop {
        let after = leases.last().and_then(|lease| lease["lease_id"].as_str());
        let call = with_filters(run, ApiCall::list("sys/leases/search")).with("limit", &PAGE_LEASES.to_string()).with_some("after", after);
        let envelope = client.find(&call).map_err(|error| error.during("Error listing leases"))?.unwrap_or_default();
        let mut page: Map<String, Value> = members_of(&envelope).get("key_info").and_then(Value::as_object).cloned().unwrap_or_default();
        page.sort_keys();
        let is_last = page.len() < PAGE_LEASES;
        for (id, mut lease) in page.into_iter().filter(|(_, lease)| lease.is_object()) {
            lease["lease_id"] = id.into();
            leases.push(lease);
        }
        if is_last {
            return show(run, leases, &[("Lease", "lease_id"), ("Entity", "entity_id"), ("Role", "role"), ("Expires", "expire_time")]);
        }
    }
}

fn top(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 1)?;
    let call = with_filters(run, ApiCall::get("sys/leases/top")).with_some("by", run.text("by")).with_some("limit", run.text("limit"));
    let data = members_of(&run.run_call(&call, "Error counting leases")?.unwrap_or_default());
    let owners = data.get("owners").and_then(Value::as_array).cloned().unwrap_or_default();
    show(run, owners, &[("Owner", "owner"), ("Tokens", "tokens"), ("Leases", "leases")])
}

fn revoke_entity(run: &mut Invocation) -> Outcome {
    run.expect_args(1, 1)?;
    let id = run.path(0);
    let call = ApiCall::put(format!("sys/leases/revoke-entity/{id}"), json!({ "force": run.is("force") }));
    run.run_action(&call, &format!("Error revoking the leases of entity {id}"))?;
    run.print_message(&format!("Success! Revoked the tokens of entity {id}. Each cluster revokes its leases in the background."));
    Ok(Ending::Complete)
}
