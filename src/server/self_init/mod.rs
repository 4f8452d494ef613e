//! Self-initialization: one node, the *founder*, creates the cluster and runs the requests of the `initialize` stanzas.
//!
//! The founder serves neither clients nor joining nodes until all requests have succeeded and the root token is revoked. A marker file
//! exists during that time, so that the next start discards an incomplete cluster.

mod access;
mod evaluate;
mod founder;
mod redact;
mod request_fields;
mod requests;

use std::path::Path;
use std::{fs, io};

use anyhow::{Context as _, bail, ensure};

pub use founder::wait_until_founder;

use super::config::Config;
use super::node::Node;
use access::AccessCheck;
use coffer_core::node::seal::SelfInitStatus;
use coffer_files::Access;
use evaluate::Evaluator;
use requests::Runner;

/// File in the data folder. Contains the reason why the cluster is incomplete.
const MARKER: &str = coffer_cli::INCOMPLETE_CLUSTER_FILE;

/// Entries of the data folder that belong to a cluster.
const CLUSTER_ENTRIES: [&str; 3] = ["state", "raft", "node-identity.json"];

fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    result.map(Some).or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(None) } else { Err(error) })
}

/// Returns the reason why `folder` contains an incomplete cluster.
///
/// # Errors
/// If the folder cannot be read.
pub fn failure(folder: &Path) -> io::Result<Option<String>> {
    if_found(fs::read_to_string(folder.join(MARKER)))
}

/// Deletes an incomplete cluster, which has served no client.
///
/// # Errors
/// If a file cannot be removed.
pub fn discard_incomplete(folder: &Path) -> io::Result<()> {
    let Some(reason) = failure(folder)? else { return Ok(()) };
    tracing::warn!(reason, "discarding the cluster of an incomplete self-initialization");
    for path in CLUSTER_ENTRIES.map(|name| folder.join(name)) {
        if_found(if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) })?;
    }
    fs::File::open(folder)?.sync_all()?;
    remove_marker(folder)
}

fn remove_marker(folder: &Path) -> io::Result<()> {
    fs::remove_file(folder.join(MARKER))?;
    fs::File::open(folder)?.sync_all()
}

/// Initializes a new single node, or publishes that a new node with `retry_join` waits for the founder. Runs before the node serves.
///
/// # Errors
/// With a text for the operator.
pub async fn start(node: &Node, config: &Config) -> anyhow::Result<()> {
    if config.initialize.is_empty() {
        return Ok(());
    }
    if !node.core.seal().is_new_node() {
        tracing::info!("skipping the initialize stanzas: this node belongs to a cluster");
        return Ok(());
    }
    ensure!(config.seals.current.is_auto(), "initialize requires auto-unseal: add a seal stanza (nothing was initialized)");
    if config.retry_join().is_empty() {
        return create_cluster(node, config).await;
    }
    node.core.seal().set_self_init_status(SelfInitStatus { id: uuid::Uuid::new_v4().to_string(), ..SelfInitStatus::default() });
    Ok(())
}

/// Creates the cluster on a founder that is serving already.
///
/// # Errors
/// With a text for the operator. The node doesn't serve then.
pub async fn run_as_founder(node: &mut Node, config: &Config) -> anyhow::Result<()> {
    node.pause(config).await?;
    // An operator may have joined this node to a cluster since it was chosen.
    if node.core.seal().is_new_node() {
        create_cluster(node, config).await?;
    }
    node.serve();
    Ok(())
}

async fn create_cluster(node: &Node, config: &Config) -> anyhow::Result<()> {
    const NOT_STARTED: &str = "self-initialization cannot start, and nothing was initialized";
    let (seal, folder) = (node.core.seal(), node.folder.path());
    let evaluator = Evaluator::with_inputs(&config.initialize).context(NOT_STARTED)?;
    let auto_seal = seal.prepare_self_init().await.context("auto-unseal does not work").context(NOT_STARTED)?;
    let marker = folder.join(MARKER);
    coffer_files::replace(&marker, b"the process was stopped", Access::PRIVATE)
        .with_context(|| format!("cannot write {}", marker.display()))?;
    let steps = async {
        let root_token = seal.begin_self_init().await?;
        Runner { node, root_token, evaluator, access: AccessCheck::default() }.run(&config.initialize).await?;
        seal.commit_self_init(auto_seal).await.context("store the auto-unseal key")
    };
    if let Err(error) = steps.await {
        seal.seal();
        let reason = format!("{error:#}");
        if let Err(error) = coffer_files::replace(&marker, reason.as_bytes(), Access::PRIVATE) {
            tracing::warn!(%error, "failed to store the error of self-initialization");
        }
        bail!("self-initialization is incomplete: {reason}\nNo client was served. Correct the cause, and start this node again.");
    }
    // The removal must be durable before a client writes: with the marker, the next start deletes the data.
    remove_marker(folder).with_context(|| format!("cannot remove {}", marker.display()))?;
    tracing::info!("self-initialization complete, root token revoked");
    Ok(())
}
