//! Restores the translated snapshot in a cluster, which is initialized first if necessary.

use std::fs::{self, File};
use std::io::{self, Seek};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use serde_json::{Map, Value, json};

use super::new_cluster::NewCluster;
use crate::call::ApiCall;
use crate::client::{Client, Source};
use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::{Invocation, members_of};
use crate::progress::{CountingReader, Operation, line, with_line};
use coffer_types::Secret;

/// How long the node may take for a change of its state, and how often it is checked.
const CHANGE_MAX: Duration = Duration::from_secs(60);
const CHANGE_STEP: Duration = Duration::from_millis(100);

/// Largest age of a backup that replaces the data of an earlier one.
const BACKUP_AGE_MAX: Duration = Duration::from_secs(24 * 3600);

const UPDATE: &str = "sys/hold/update";

/// Cluster that the data moves to.
pub(super) struct TargetCluster {
    client: Client,
    state: TargetState,
}

enum TargetState {
    New {
        has_auto_unseal: bool,
    },
    /// An earlier run has initialized the cluster, and was interrupted before the restore.
    Interrupted(NewCluster),
    /// An earlier run has moved the data, and the cluster is not live yet. Only differences are written.
    Held,
    /// The cluster has data, which the move replaces.
    Used,
}

/// Finds the cluster, and checks that it may be replaced.
pub(super) fn find_cluster(run: &mut Invocation) -> Result<TargetCluster, Failure> {
    let client = run.client()?;
    let status = status(&client)?;
    let is = |name: &str| status.get(name).and_then(Value::as_bool).unwrap_or_default();
    let is_initialized = is("initialized");
    let address = client.address();
    let is_held = is("held");
    let interrupted = NewCluster::find(address).filter(|cluster| is_initialized && !is_held && (is("sealed") || cluster.is_at(&client)));
    if let Some(cluster) = interrupted {
        return Ok(TargetCluster { client, state: TargetState::Interrupted(cluster) });
    }
    if is_initialized && !is_held && !run.is("force") {
        return Err(Failure::local(format!(
            "the cluster at {address} is initialized, and a move replaces all its data: use -force, or a new cluster"
        )));
    }
    if is_held && !run.is("force") && age(run.arg(0)) > BACKUP_AGE_MAX {
        return Err(Failure::local(
            "the backup is older than a day, so the cluster would lose all later writes to the old server: take a new one, or use -force",
        ));
    }
    if is_initialized && is("sealed") {
        return Err(Failure::remote(format!("the node at {address} is sealed: unseal it first")));
    }
    let state = match (is_initialized, is_held && !run.is("force")) {
        (false, _) => TargetState::New { has_auto_unseal: is("recovery_seal") },
        (_, true) => TargetState::Held,
        _ => TargetState::Used,
    };
    Ok(TargetCluster { client, state })
}

/// Returns the age of a backup. Zero for files that can't be read, which fail later.
fn age(backup: &str) -> Duration {
    let database = Path::new(backup).join("vault.db");
    let metadata = fs::metadata(database).or_else(|_| fs::metadata(backup));
    metadata.and_then(|metadata| metadata.modified()).ok().and_then(|time| time.elapsed().ok()).unwrap_or_default()
}

fn status(client: &Client) -> Result<Map<String, Value>, Failure> {
    let status = client.envelope(&ApiCall::get("sys/seal-status")).map_err(|error| error.during("Error checking the cluster"))?;
    Ok(status.unwrap_or_default())
}

impl TargetCluster {
    /// Replaces the data of the cluster, and unseals this node with shares of the old server's unseal key or recovery key.
    pub(super) fn restore(self, run: &Invocation, snapshot: &File, keys: &[Secret<Vec<u8>>]) -> Outcome {
        let cluster = match self.state {
            TargetState::New { has_auto_unseal } => Some(NewCluster::create(&self.client, has_auto_unseal)?),
            TargetState::Interrupted(cluster) => Some(cluster),
            TargetState::Held => return update(run, &self.client, snapshot),
            TargetState::Used => None,
        };
        let client = match cluster {
            Some(cluster) => {
                let client = cluster.open(self.client)?;
                wait_until("becomes active", || Ok(client.send(&ApiCall::get("sys/health")).is_ok()))?;
                client
            }
            None => self.client,
        };
        send(&client, "sys/storage/raft/snapshot-force", snapshot, |_| None)
            .map_err(|error| error.during("Error restoring the translated data"))?;
        NewCluster::forget();
        wait_until("seals itself after the restore", || Ok(status(&client)?.get("sealed") == Some(&Value::Bool(true))))?;
        let hint = unseal(&client, keys)?;
        run.print_message(&format!(
            "\nSuccess! The cluster at {} has the data of the old server. Its unseal keys, tokens and passwords are valid here.\n{hint}\n\
             The cluster is held: it revokes no leases and rotates no credentials until you run: coffer operator migrate -go-live",
            client.address()
        ));
        Ok(Ending::Complete)
    }
}

/// Unseals the node after the restore. Returns the instruction for the other nodes.
///
/// The translated data has a Shamir seal. A node with auto-unseal migrates the cluster to its own seal, and the keys become recovery keys.
fn unseal(client: &Client, keys: &[Secret<Vec<u8>>]) -> Result<&'static str, Failure> {
    let is = |name: &str| status(client).map(|status| status.get(name) == Some(&Value::Bool(true)));
    let migrate = is("migration")?;
    for key in keys {
        let call = ApiCall::put("sys/unseal", json!({ "key": hex::encode(key.expose()), "migrate": migrate }));
        client.send(&call).map_err(|error| error.during("Moved, but failed to unseal"))?;
    }
    if is("sealed")? {
        return Ok("All nodes are sealed: unseal them with the unseal or recovery keys of the old server.");
    }
    if !migrate {
        return Ok("This node is unsealed. Unseal the others with the same keys.");
    }
    wait_until("changes the seal to auto-unseal", || Ok(!is("migration")?))?;
    Ok("This node is unsealed, and the others unseal themselves. The keys of the old server are the recovery keys.")
}

/// Sends the translated data, and returns the response. Afterwards, the progress is the result of `after`.
fn send(
    client: &Client,
    path: &str,
    snapshot: &File,
    after: impl Fn(Duration) -> Option<String> + Sync,
) -> Result<Map<String, Value>, Failure> {
    let sent = Arc::new(AtomicU64::new(0));
    let open = || -> io::Result<Source> {
        let mut source = snapshot.try_clone()?;
        source.rewind()?;
        sent.store(0, Ordering::Relaxed);
        Ok(Box::new(CountingReader { source, count: sent.clone() }))
    };
    let operation = Operation { name: "sent", unit: "bytes", total: snapshot.metadata().ok().map(|metadata| metadata.len()) };
    let progress = |elapsed| {
        let count = sent.load(Ordering::Relaxed);
        let after = if operation.total == Some(count) { after(elapsed) } else { None };
        after.unwrap_or_else(|| line(&operation, count, elapsed))
    };
    let response = with_line(progress, || client.upload(ApiCall::post(path, Value::Null), &open))?;
    Ok(members_of(&response.json().unwrap_or_default()))
}

/// Writes the differences to a held cluster, which stays unsealed.
fn update(run: &Invocation, client: &Client, snapshot: &File) -> Outcome {
    let (call, poller) = (ApiCall::get(UPDATE), client.clone());
    let comparing = |elapsed: Duration| {
        let changed = members_of(&poller.envelope(&call).ok().flatten()?).get("changed_rows")?.as_u64()?;
        Some(format!("compared for {} s, changed {changed} rows", elapsed.as_secs()))
    };
    let changes = send(client, UPDATE, snapshot, comparing).map_err(|error| error.during("Error updating the held cluster"))?;
    let count = |name: &str| changes.get(name).and_then(Value::as_u64).unwrap_or_default();
    let changed: Vec<String> = changes
        .get("changed")
        .and_then(Value::as_object)
        .into_iter()
        .flatten()
        .map(|(subject, count)| format!("{subject}: {count}"))
        .collect();
    let summary = match (count("written"), count("deleted")) {
        (0, 0) => "Nothing has changed since the last run.".to_owned(),
        (written, deleted) => format!("Changed since the last run: {written} rows written, {deleted} deleted ({}).", changed.join(", ")),
    };
    run.print_message(&format!(
        "\nSuccess! The cluster at {} has the data of the backup.\n{summary}\nThe cluster is still held, until you run: coffer operator migrate \
         -go-live",
        client.address()
    ));
    Ok(Ending::Complete)
}

/// Waits for a change of the node's state.
fn wait_until(change: &str, mut is_done: impl FnMut() -> Result<bool, Failure>) -> Result<(), Failure> {
    let started = Instant::now();
    while !is_done()? {
        if started.elapsed() > CHANGE_MAX {
            return Err(Failure::remote(format!("the node does not respond as expected: it never {change}. See its log")));
        }
        std::thread::sleep(CHANGE_STEP);
    }
    Ok(())
}
