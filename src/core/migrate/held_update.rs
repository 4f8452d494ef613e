//! Next run of a move: brings a held cluster up to date with a newer translated backup, and writes only rows that differ.
//!
//! A run that is interrupted has written some of the rows, and the next run writes the others.
//! Not here: the translation (`translate`), finding the differences (`comparison`).

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::mpsc;

use super::comparison::{Comparison, Difference, PAGE_BYTES};
use super::moved_rows::subject_of;
use crate::base::{Hold, NodeContext, keys};
use crate::snapshots::upload::{drain, read_parts};
use coffer_sdk::{ByteStream, EngineError};
use coffer_types::Scope;
use coffer_types::limits::BATCH_OPS_MAX;

/// Pages of differences that wait for the log.
const PAGES_WAITING: usize = 2;

/// Number of changed rows.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct HeldClusterChanges {
    /// Rows that were written.
    pub written: u64,
    /// Rows that were deleted.
    pub deleted: u64,
    /// Number of both by the id of a mount, or the name of a kind of objects.
    pub by_subject: BTreeMap<String, u64>,
}

/// Receives a translated backup, and writes its differences to this held cluster. Increments `progress` by the number of changed rows.
///
/// # Errors
/// With a text for the operator.
pub async fn update_held_cluster(
    ctx: &NodeContext,
    upload: Option<&ByteStream>,
    progress: &AtomicU64,
) -> Result<HeldClusterChanges, EngineError> {
    let mut parts = upload.and_then(ByteStream::take).ok_or_else(|| EngineError::invalid("the request has no backup as its body"))?;
    let (pages, differences) = mpsc::channel(PAGES_WAITING);
    let comparison = match comparison(ctx, pages) {
        Ok(comparison) => comparison,
        Err(error) => {
            drain(&mut parts).await;
            return Err(error);
        }
    };
    let reading = read_parts(&mut parts, move |backup| comparison.run(backup));
    let (read, changes) = tokio::join!(reading, write_all(ctx, differences, progress));
    let changes = changes.and_then(|changes| read.map(|()| changes));
    match &changes {
        Ok(changes) => tracing::info!(written = changes.written, deleted = changes.deleted, "held cluster is up to date with the backup"),
        Err(_) => drain(&mut parts).await,
    }
    changes
}

fn comparison(ctx: &NodeContext, pages: mpsc::Sender<Vec<Difference>>) -> Result<Comparison, EngineError> {
    let unavailable = |sealed| EngineError::Unavailable(format!("{sealed}"));
    let mut txn = ctx.begin().map_err(unavailable)?;
    let hold: Option<Hold> = txn.get_json(&keys::hold())?;
    let hold = hold.ok_or_else(|| EngineError::invalid("this cluster is not held after a move"))?;
    if !ctx.store.capabilities().may_write(Scope::Shared) {
        return Err(EngineError::invalid("this cluster is a replication secondary: update its primary"));
    }
    let join_key = txn.get(&keys::join_key())?.unwrap_or_default();
    let keyring = ctx.keys().map_err(unavailable)?.keyring.clone();
    Ok(Comparison { cluster: txn.reader().clone(), keyring, join_key, hold, pages })
}

async fn write_all(
    ctx: &NodeContext,
    mut pages: mpsc::Receiver<Vec<Difference>>,
    progress: &AtomicU64,
) -> Result<HeldClusterChanges, EngineError> {
    let mut changes = HeldClusterChanges::default();
    while let Some(page) = pages.recv().await {
        let mut rest = page.as_slice();
        while !rest.is_empty() {
            let (written, left) = rest.split_at(write_some(ctx, rest).await?);
            for (key, value) in written {
                *(if value.is_some() { &mut changes.written } else { &mut changes.deleted }) += 1;
                *changes.by_subject.entry(subject_of(&key.path).unwrap_or_default().to_owned()).or_default() += 1;
            }
            progress.fetch_add(written.len() as u64, Ordering::Relaxed);
            rest = left;
        }
    }
    Ok(changes)
}

/// Writes as many of `differences` as fit in one log entry, and returns their number.
async fn write_some(ctx: &NodeContext, differences: &[Difference]) -> Result<usize, EngineError> {
    let written = ctx.write(|txn| {
        for (number, (key, value)) in differences.iter().enumerate() {
            let bytes = txn.bytes_written() + key.path.len() + value.as_ref().map_or(0, |value| value.expose().len());
            if number == BATCH_OPS_MAX || number > 0 && bytes > PAGE_BYTES {
                return Ok(number);
            }
            match value {
                Some(value) => txn.put(key.clone(), value.clone()),
                None => txn.delete(key.clone()),
            }
        }
        Ok(differences.len())
    });
    Ok(written.await?)
}
