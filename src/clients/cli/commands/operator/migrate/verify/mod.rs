//! `-verify`: compares the old server with the new cluster through their APIs, with the same token.
//!
//! A move carries tokens, so one token is valid on both. Nothing is changed on either server.

mod kv;
mod objects;
mod rate_limit;
mod sample;
pub(crate) mod secret_text;
pub(crate) mod servers;
mod tokens;
mod transit;
pub(crate) mod values;

use std::sync::atomic::Ordering;
use std::time::Duration;

use serde_json::{Map, Value, json};

use super::UNDECIDED;
use super::report::quantity;
use crate::call::ApiCall;
use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::{Invocation, members_of};
use crate::output::table;
use crate::progress::{Operation, with_progress};
use rate_limit::RateLimitWaiter;
use servers::{Findings, Servers};

/// Settings of a mount that both servers return.
const MOUNT_FIELDS: [&str; 6] = ["accessor", "description", "local", "options", "type", "uuid"];
/// Types of mounts that every server has. Their objects are compared by [`objects::compare_core`].
const BUILT_IN: [&str; 4] = ["cubbyhole", "identity", "system", "token"];
/// Type of a mount that every server of Vault 2 has, and Coffer lacks. The report of the move names the mount unless it is empty.
const AGENT_REGISTRY: &str = "agent_registry";
const IS_EXTERNAL: &str = "is_external";

pub(super) fn verify(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    let source = run.text("source").unwrap_or_default().to_owned();
    if source.is_empty() {
        return Err(Failure::local("-verify compares two servers: pass the address of the old one as -source=ADDRESS"));
    }
    let sample_size = match run.parsed.number("sample").map(usize::try_from) {
        Some(Ok(0) | Err(_)) => return Err(Failure::local("-sample must be at least 1")),
        size => size.and_then(Result::ok),
    };
    let new = run.client()?;
    let old = new.at_address("source", &source)?;
    let findings = Findings::default();
    let wait = run.parsed.time("rate-limit-wait").map_or(rate_limit::DEFAULT_WAIT, |wait| Duration::from_secs(wait.0));
    let servers = Servers { old, new, namespace: String::new(), sample_size, findings: &findings, waiter: &RateLimitWaiter::new(wait) };
    let operation = Operation { name: "compared", unit: "objects", total: None };
    with_progress(&operation, || findings.compared.load(Ordering::Relaxed), || compare_all(&servers))?;
    print(run, &findings);
    Ok(Ending::Verdict(if findings.differences.lock().is_empty() { 0 } else { UNDECIDED }))
}

fn compare_all(root: &Servers) -> Result<(), Failure> {
    let mut namespaces = vec![String::new()];
    while let Some(namespace) = namespaces.pop() {
        let servers = root.in_namespace(namespace);
        compare_namespace(&servers)?;
        namespaces.extend(servers.list("sys/namespaces")?.iter().map(|name| format!("{}{name}", servers.namespace)));
    }
    Ok(())
}

fn compare_namespace(servers: &Servers) -> Result<(), Failure> {
    for (table, before) in [("sys/mounts", ""), ("sys/auth", "auth/")] {
        let (old, new) = (mounts(servers, &servers.old, table)?, mounts(servers, &servers.new, table)?);
        for (path, mount) in &old {
            let (full_path, kind) = (format!("{before}{path}"), mount["type"].as_str().unwrap_or_default());
            let Some(other) = new.get(path) else {
                if kind != AGENT_REGISTRY {
                    servers.differ(&full_path, "missing on the new server");
                }
                continue;
            };
            if BUILT_IN.contains(&kind.trim_start_matches("ns_")) {
                continue;
            }
            let mut fields = values::different_fields(mount, other);
            fields.retain(|field| *field != IS_EXTERNAL);
            if !fields.is_empty() {
                servers.differ(&full_path, format!("different: {}", fields.join(", ")));
            }
            if other[IS_EXTERNAL] == true {
                servers.findings.opaque_mounts.lock().insert(format!("{}{full_path}", servers.namespace));
                continue;
            }
            servers.waiter.begin_mount();
            let compared = match kind {
                "kv" | "generic" => kv::compare_mount(servers, &full_path, mount["options"]["version"] == "2"),
                "transit" => transit::compare_mount(servers, &full_path),
                _ => objects::compare_mount(servers, &full_path, kind),
            };
            match compared {
                Err(Failure { status: Some(429), .. }) => servers.differ(&full_path, "not compared: raise its rate limit on both servers"),
                other => other?,
            }
        }
        new.keys().filter(|path| !old.contains_key(*path)).for_each(|path| {
            servers.differ(&format!("{before}{path}"), "missing on the old server");
        });
    }
    objects::compare_core(servers)?;
    tokens::compare(servers)
}

/// Returns the mounts of a table by path, with the settings that are compared.
fn mounts(servers: &Servers, client: &crate::client::Client, table: &str) -> Result<Map<String, Value>, Failure> {
    let envelope =
        servers.waiter.retry(|| client.envelope(&ApiCall::get(table))).map_err(|error| error.during(&format!("Error reading {table}")))?;
    let mut mounts = members_of(&envelope.unwrap_or_default());
    mounts.retain(|path, mount| path.ends_with('/') && mount.is_object());
    for mount in mounts.values_mut().filter_map(Value::as_object_mut) {
        // Only built-in engines have a deprecation status.
        let is_external = !mount.contains_key("deprecation_status");
        mount.retain(|field, _| MOUNT_FIELDS.contains(&field.as_str()));
        mount.insert(IS_EXTERNAL.to_owned(), is_external.into());
    }
    Ok(mounts)
}

fn print(run: &Invocation, findings: &Findings) {
    let [compared, unsampled, omitted] =
        [&findings.compared, &findings.unsampled, &findings.omitted].map(|count| count.load(Ordering::Relaxed));
    let (differences, opaque) = (findings.differences.lock(), Vec::from_iter(findings.opaque_mounts.lock().clone()));
    if run.is_structured() {
        let listed: Vec<Value> = differences.iter().map(|difference| json!({ "path": difference.path, "text": difference.text })).collect();
        run.print_structured(&json!({
            "compared": compared, "differences": listed, "omitted_differences": omitted, "secrets_outside_sample": unsampled,
            "mounts_not_compared": opaque,
        }));
        return;
    }
    let total = differences.len() as u64 + omitted;
    let mut text = format!(
        "Compared {}: {}.",
        quantity(compared, "objects"),
        if total == 0 { "no differences".to_owned() } else { quantity(total, "differences") }
    );
    if unsampled > 0 {
        text.push_str(&format!(" Outside the sample, compared by name only: {}.", quantity(unsampled, "secrets")));
    }
    if !opaque.is_empty() {
        text.push_str(&format!(" Not compared: the contents of external plugins at {}.", opaque.join(", ")));
    }
    if total > 0 {
        let rows: Vec<Vec<String>> =
            differences.iter().map(|difference| vec![format!("  {}", difference.path), difference.text.clone()]).collect();
        text.push_str(&format!("\n\n{}", table::columns(&rows)));
    }
    if omitted > 0 {
        text.push_str(&format!("\n\nNot listed: {}.", quantity(omitted, "more differences")));
    }
    run.print(&text);
}
