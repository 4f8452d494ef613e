//! `lease`: lookup, renewal and revocation of leases.

use serde_json::{Map, Value, json};

use super::jobs::call_with_job;
use crate::args::Flag;
use crate::call::ApiCall;
use crate::command::{Command, OutputKind};
use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::Invocation;
use crate::route::clean_path;

pub const COMMANDS: &[Command] = &[
    Command {
        name: "lease lookup",
        summary: "Show a lease",
        arguments: "ID",
        examples: &["lease lookup database/creds/readonly/2f6a614c..."],
        flags: &[],
        prints: OutputKind::Field,
        run: lookup,
    },
    Command {
        name: "lease renew",
        summary: "Extend a lease",
        arguments: "ID",
        examples: &["lease renew -increment=1h database/creds/readonly/2f6a614c..."],
        flags: &[Flag::time("increment", "Requested lifetime from now.").or("i")],
        prints: OutputKind::Field,
        run: renew,
    },
    Command {
        name: "lease revoke",
        summary: "Revoke a lease, or all leases below a prefix",
        arguments: "ID",
        examples: &[
            "lease revoke database/creds/readonly/2f6a614c...",
            "lease revoke -prefix database/creds",
            "lease revoke -prefix -all-sites auth/userpass/login/ann",
        ],
        flags: &[
            Flag::switch("prefix", "Revoke all leases below the given prefix."),
            Flag::switch("force", "Delete the leases even if revoking fails. Requires -prefix.").or("f"),
            Flag::switch("sync", "Wait until the leases are revoked."),
        ],
        prints: OutputKind::Text,
        run: revoke,
    },
];

/// The id of the lease, which is the only argument.
fn lease_id(run: &Invocation) -> Result<String, Failure> {
    if run.parsed.args.is_empty() {
        return Err(Failure::local("Missing ID!"));
    }
    run.expect_args(1, 1)?;
    Ok(run.arg(0).trim().to_owned())
}

fn lookup(run: &mut Invocation) -> Outcome {
    let id = lease_id(run)?;
    let response =
        run.run_call(&ApiCall::put("sys/leases/lookup", json!({ "lease_id": id })), &format!("error looking up lease id {id}"))?;
    run.show_secret(&response.unwrap_or_default())
}

fn renew(run: &mut Invocation) -> Outcome {
    let id = lease_id(run)?;
    let increment = run.parsed.time("increment").map_or(0, |ttl| ttl.0);
    let mut body = Map::new();
    body.insert("lease_id".into(), id.clone().into());
    body.insert("increment".into(), increment.into());
    let response = run.run_call(&ApiCall::put("sys/leases/renew", Value::Object(body)), &format!("Error renewing {id}"))?;
    run.show_secret(&response.unwrap_or_default())
}

/// Completes the `fields` of a revocation by prefix.
pub(super) fn prefix_fields(run: &Invocation, mut fields: serde_json::Value) -> serde_json::Value {
    if run.is("all-sites") {
        fields["all_sites"] = true.into();
    }
    fields
}

fn revoke(run: &mut Invocation) -> Outcome {
    run.expect_args(1, 1)?;
    let id = run.arg(0).trim().to_owned();
    let sync = run.is("sync");
    if run.is("force") && !run.is("prefix") {
        return Err(Failure::local("Specifying -force requires also specifying -prefix"));
    }
    let prefix = clean_path(&id);
    let (call, operation, done) = if run.is("force") {
        run.print_message("Warning! Credentials whose revocation fails stay valid in the external system, and their leases are deleted!");
        let call = ApiCall::put(format!("sys/leases/revoke-force/{prefix}"), prefix_fields(run, json!({})));
        (call, format!("Error force revoking leases with prefix {id}"), format!("Success! Force revoked any leases with prefix: {id}"))
    } else if run.is("prefix") {
        let call = ApiCall::put(format!("sys/leases/revoke-prefix/{prefix}"), prefix_fields(run, json!({ "sync": sync })));
        (call, format!("Error revoking leases with prefix {id}"), format!("Success! Revoked any leases with prefix: {id}"))
    } else {
        let call = ApiCall::put("sys/leases/revoke", json!({ "lease_id": id, "sync": sync }));
        (call, format!("Error revoking lease {id}"), format!("Success! Revoked lease: {id}"))
    };
    call_with_job(run, &call, &prefix, &operation)?;
    run.print_message(if sync || run.is("force") { &done } else { "All revocation operations queued successfully!" });
    Ok(Ending::Complete)
}
