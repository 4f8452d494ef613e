//! Applications at several sites that share secrets, tokens and secret IDs.
//!
//! | `:f` | Value |
//! | --- | --- |
//! | `read`, `write` | as for `versioned` |
//! | `login` | of `ok`: `[token seconds]`, the number of the token and its TTL |
//! | `revoke`, `verify` | none. `verify` is a lookup after all faults have ended |
//! | `spend` | `[secret-id uses]` |
//! | `credential` | of `ok`: `[user seconds]` |
//! | `user-created`, `user-deleted` | the user, in lines of the nemesis: the log of the external system |
//!
//! A call names its token in `:token`. It has `:promised true` if the proxy promises a pause instead of an error.

use std::collections::{BTreeMap, BTreeSet};

use super::failover::PAUSE_MAX;
use super::register;
use super::verdict::Verdict;
use crate::core::{Call, History, InvalidOperation, Op, Outcome, Value, calls};

const SECOND: u64 = 1_000_000_000;
/// Tokens and leases count whole seconds.
const EXPIRY_TOLERANCE: u64 = SECOND;
const WITNESS_LINES_MAX: usize = 20;

/// Checks secrets, tokens, secret IDs and leases.
///
/// # Errors
/// If the lines are no calls.
pub fn check(history: &History) -> Result<Verdict, InvalidOperation> {
    let calls = calls(history)?;
    let secrets = History::from_ops(without_outage_reads(history)?.ops.into_iter().filter(|op| op.f == "read" || op.f == "write"));
    let secrets = Verdict { name: "secrets".to_owned(), ..register::check(&secrets)? };
    Ok(Verdict::all("applications", vec![secrets, tokens(&calls), revocations(&calls), secret_ids(&calls), leases(history, &calls)]))
}

/// Omits the reads for which a proxy may return older data: once a call has waited for as long as a failover may take, the proxy accepts
/// what the reachable sites have, until its next write. Reads with `X-Coffer-Consistency` always stay.
///
/// # Errors
/// If the lines are no calls.
pub fn without_outage_reads(history: &History) -> Result<History, InvalidOperation> {
    let calls = calls(history)?;
    let ended = || calls.iter().filter_map(|call| Some((call, call.end?)));
    let outages = Vec::from_iter(ended().filter_map(|(call, end)| {
        let began = Some(call.invoke.time + PAUSE_MAX.as_secs() * SECOND).filter(|began| *began <= end.time)?;
        let writes = ended().filter(|(write, _)| write.f() == "write" && write.outcome == Outcome::Ok);
        let later = writes.filter(|(write, _)| write.invoke.cluster == call.invoke.cluster && write.invoke.time > end.time);
        Some((&call.invoke.cluster, began, later.map(|(_, end)| end.time).min().unwrap_or(u64::MAX)))
    }));
    let is_omitted = |(read, end): &(&Call<'_>, &Op)| {
        let overlaps =
            |(proxy, began, ended): &(_, u64, u64)| *proxy == &read.invoke.cluster && *began <= end.time && read.invoke.time <= *ended;
        read.f() == "read" && is_promised(read) && outages.iter().any(overlaps)
    };
    let omitted = BTreeSet::from_iter(ended().filter(is_omitted).flat_map(|(read, end)| [read.invoke.index, end.index]));
    Ok(History::from_ops(history.ops.iter().filter(|op| !omitted.contains(&op.index)).cloned()))
}

fn is_promised(call: &Call<'_>) -> bool {
    call.extra("promised").and_then(Value::as_bool) == Some(true)
}

/// Checks that no promised call has failed. That holds only while one total fault follows another.
///
/// # Errors
/// If the lines are no calls.
pub fn responses(history: &History) -> Result<Verdict, InvalidOperation> {
    let calls = calls(history)?;
    let promised = calls.iter().filter(|call| is_promised(call));
    Ok(judge("responses", "reads, renewals and logins succeeded", promised.map(|call| violation(call, call.outcome != Outcome::Ok))))
}

/// An observation is the lines that prove a violation, or none.
fn judge(name: &str, property: &str, observations: impl Iterator<Item = Vec<Op>>) -> Verdict {
    let (held, violations): (Vec<_>, Vec<_>) = observations.partition(Vec::is_empty);
    let text = format!("{} of {} {property}", held.len(), held.len() + violations.len());
    match (held.is_empty(), violations.is_empty()) {
        (true, true) => Verdict::unknown(name, "nothing was observed"),
        (false, true) => Verdict::valid(name, text),
        (_, false) => Verdict::invalid(name, format!("only {text}"), violations.into_iter().flatten().take(WITNESS_LINES_MAX).collect()),
    }
}

fn violation(call: &Call<'_>, is_violation: bool) -> Vec<Op> {
    call.lines().filter(|_| is_violation).collect()
}

/// Returns the name and the earliest end of what a call of `f` has issued.
fn issued<'a>(call: &Call<'a>, f: &str) -> Option<(&'a Value, u64)> {
    let (name, seconds) = call.result().filter(|_| call.f() == f)?.as_pair()?;
    Some((name, (call.invoke.time + seconds.as_int()?.unsigned_abs() * SECOND).saturating_sub(EXPIRY_TOLERANCE)))
}

/// Returns the first revocation of each token among those that `counts`.
fn first_revocations<'a, 'c>(calls: &'c [Call<'a>], counts: impl Fn(&Call<'a>) -> bool) -> BTreeMap<&'a Value, &'c Call<'a>> {
    let revocations = calls.iter().rev().filter(|call| call.f() == "revoke" && counts(call));
    revocations.filter_map(|call| Some((call.extra("token")?, call))).collect()
}

fn tokens(calls: &[Call<'_>]) -> Verdict {
    let ends = BTreeMap::from_iter(calls.iter().filter_map(|call| issued(call, "login")));
    let revocations = first_revocations(calls, |_| true);
    let observations = calls.iter().filter_map(|call| {
        let (token, end) = (call.extra("token")?, call.end?);
        let may_be_revoked = revocations.get(token).is_some_and(|revocation| revocation.invoke.time <= end.time);
        let is_valid = end.time < *ends.get(token)? && !may_be_revoked;
        let is_rejected = call.error().is_some_and(|error| error.starts_with("403") || call.f() == "verify");
        is_valid.then(|| violation(call, is_rejected))
    });
    judge("tokens", "requests with a valid token were not rejected", observations)
}

fn revocations(calls: &[Call<'_>]) -> Verdict {
    let revocations = first_revocations(calls, |call| call.outcome == Outcome::Ok);
    let observations = calls.iter().filter(|call| call.f() == "write" || call.f() == "verify").filter_map(|call| {
        let revocation = revocations.get(call.extra("token")?).filter(|revocation| revocation.is_before(call))?;
        Some(revocation.lines().chain(call.lines()).filter(|_| call.outcome == Outcome::Ok).collect())
    });
    judge("revocations", "writes and last lookups with a revoked token did not succeed", observations)
}

fn secret_ids(calls: &[Call<'_>]) -> Verdict {
    let mut logins: BTreeMap<&Value, Vec<Op>> = BTreeMap::new();
    for call in calls.iter().filter(|call| call.f() == "spend" && call.outcome == Outcome::Ok) {
        logins.entry(call.argument()).or_default().extend(call.end.cloned());
    }
    let uses = |secret_id: &Value| secret_id.as_pair().and_then(|(_, uses)| uses.as_int()).unwrap_or_default().unsigned_abs();
    let observations = logins.into_iter().map(|(secret_id, lines)| if lines.len() as u64 > uses(secret_id) { lines } else { Vec::new() });
    judge("secret IDs", "secret IDs stayed within their uses", observations)
}

fn leases(history: &History, calls: &[Call<'_>]) -> Verdict {
    let ends = BTreeMap::from_iter(calls.iter().filter_map(|call| issued(call, "credential")));
    let lines = |f: &'static str| history.ops.iter().rev().filter(move |op| op.f == f);
    let deletions = BTreeMap::from_iter(lines("user-deleted").map(|op| (&op.value, op)));
    let observations = lines("user-created").map(|created| match deletions.get(&created.value) {
        None => vec![created.clone()],
        Some(deleted) if ends.get(&created.value).is_some_and(|end| deleted.time < *end) => vec![created.clone(), (*deleted).clone()],
        Some(_) => Vec::new(),
    });
    judge("leases", "users were deleted, and not before their leases had expired", observations)
}
