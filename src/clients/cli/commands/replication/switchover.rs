//! `replication switchover`: a planned change of the primary.

use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::{Map, Value, json};

use super::text;
use crate::call::ApiCall;
use crate::commands::operator::client_with_dr_token;
use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::{Invocation, members_of};

/// Parts of the server's errors after which the switchover may still complete.
const UNKNOWN_OUTCOME: [&str; 3] = ["committed, but not confirmed", "is in progress. Writes wait", "the outcome is unknown"];
const FOLLOW_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

type Envelope = Map<String, Value>;

pub(super) fn run(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    let to = run.text("to").filter(|to| !to.is_empty()).map(str::to_owned);
    let to = to.ok_or_else(|| Failure::local("-to is required: the id of the next primary, as `replication topology` lists it"))?;
    let is_dr = run.is("dr") || run.text("dr-token").is_some();
    let (kind, client) = if is_dr { ("dr", client_with_dr_token(run)?) } else { ("performance", run.client()?) };
    // Each attempt may pause the writes of all sites, so the operator decides about another one.
    let client = client.without_retries();
    let switch = |is_dry_run: bool| {
        let body = json!({ "to": to, "dry_run": is_dry_run, "primary_cluster_addr": run.text("primary-cluster-addr") });
        let response = client.envelope(&ApiCall::put(format!("sys/replication/{kind}/switchover"), body).unwrapped());
        response.map(Option::unwrap_or_default).map_err(|error| error.during("Error switching over"))
    };
    let envelope = match switch(run.is("dry-run")) {
        Err(failure) if !run.is("dry-run") && UNKNOWN_OUTCOME.iter().any(|text| failure.text.contains(text)) => {
            run.warn(&format!(
                "Waiting for the outcome, for up to {} seconds. The switchover continues without this command.",
                FOLLOW_TIMEOUT.as_secs()
            ));
            follow(|| switch(true)).unwrap_or(Err(failure))?
        }
        result => result?,
    };
    if run.is_structured() {
        return run.show_secret(&envelope);
    }
    run.warn_of(&envelope);
    run.print(&summary(&members_of(&envelope)));
    Ok(Ending::Complete)
}

/// Repeats the dry run, which needs no further permission, until it names a primary. Returns `None` after [`FOLLOW_TIMEOUT`].
fn follow(dry_run: impl Fn() -> Result<Envelope, Failure>) -> Option<Result<Envelope, Failure>> {
    let deadline = Instant::now() + FOLLOW_TIMEOUT;
    while Instant::now() < deadline {
        match dry_run() {
            Ok(envelope) => return Some(outcome_of(envelope)),
            Err(failure) if failure.text.contains("is still the primary") => return Some(Err(failure)),
            Err(_) => sleep(POLL_INTERVAL),
        }
    }
    None
}

/// Derives the result of a switchover from a later dry run, whose `from` is the present primary.
fn outcome_of(mut envelope: Envelope) -> Result<Envelope, Failure> {
    let mut data = members_of(&envelope);
    let primary = text(&data, "from");
    if primary != text(&data, "primary") {
        return Err(Failure::remote(format!("Error switching over: the target has not taken over. {primary:?} is the primary.")));
    }
    data.remove("dry_run");
    data.insert("from".to_owned(), Value::Null);
    envelope.insert("data".to_owned(), data.into());
    envelope.insert("warnings".to_owned(), Value::Null);
    Ok(envelope)
}

fn summary(result: &Map<String, Value>) -> String {
    let [from, primary, api_addr, generation, pause_ms] =
        ["from", "primary", "api_address", "generation", "pause_ms"].map(|name| text(result, name));
    if from == primary {
        format!("{primary} ({api_addr}) is the primary of generation {generation}. Nothing was changed.")
    } else if from.is_empty() {
        format!("Success! {primary} ({api_addr}) is the primary of generation {generation}.")
    } else if result.contains_key("dry_run") {
        format!("{primary} ({api_addr}) can take over from {from}, and would begin generation {generation}.")
    } else {
        format!(
            "Success! {primary} ({api_addr}) is the primary of generation {generation}. {from} held writes for {pause_ms} ms, and follows it."
        )
    }
}
