//! Verifies the Merkle tree against its rows. Both are stored in one write, so a difference reveals a damaged disk or a bug.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value, json};

use crate::set::Replication;
use coffer_pool::run_blocking;
use coffer_sdk::{EngineError, Reply};
use coffer_state_machine::{PageId, PageSum, item_hash, page_of, root_of};
use coffer_storage::{ReadView, StorageError};
use coffer_types::limits::PAGE_NAMES_MAX;
use coffer_types::{KeyPrefix, RowKey, Scope, Timestamp};

/// Calculates the page hashes of the rows of `scope`, without empty pages.
fn sums_of_rows(reader: &dyn ReadView, scope: Scope) -> Result<BTreeMap<PageId, PageSum>, StorageError> {
    let all = KeyPrefix::new(scope, "");
    let mut sums: BTreeMap<PageId, PageSum> = BTreeMap::new();
    let mut after: Option<std::sync::Arc<str>> = None;
    loop {
        let paths = reader.list(&all, after.as_deref(), PAGE_NAMES_MAX)?;
        for path in &paths {
            if let Some(stored) = reader.get(&RowKey::new(scope, path.clone()))? {
                sums.entry(page_of(path)).or_default().add(item_hash(path, &stored.value));
            }
        }
        match paths.last() {
            Some(last) if paths.len() == PAGE_NAMES_MAX => after = Some(last.clone()),
            _ => return Ok(sums),
        }
    }
}

/// The root over `pages` as the status shows it: 20 bytes.
pub(super) fn root(pages: &[PageSum]) -> [u8; 20] {
    let mut short = [0; 20];
    short.copy_from_slice(&root_of(pages)[..20]);
    short
}

/// Vault's report: the root of each tree, and the pages that do not match their rows. Reads all rows, so it must run in the blocking pool.
///
/// # Errors
/// If the store cannot be read.
pub(super) fn report(reader: &dyn ReadView, now: Timestamp) -> Result<(Map<String, Value>, bool), StorageError> {
    let mut trees = Map::new();
    let mut is_any_wrong = false;
    for (id, scope, name) in [("1", Scope::Shared, "replicated"), ("2", Scope::Local, "local")] {
        let pages = reader.pages(scope);
        let rows = sums_of_rows(reader, scope)?;
        let wrong: Map<String, Value> = (0..=u16::MAX)
            .zip(pages.iter())
            .filter(|(page, sum)| rows.get(&PageId(*page)).copied().unwrap_or_default() != **sum)
            .map(|(page, _)| (page.to_string(), json!({ "corrupted": true, "subpages": [] })))
            .collect();
        is_any_wrong |= !wrong.is_empty();
        trees.insert(
            id.to_owned(),
            json!({
                "tree_type": name,
                "root_hash": STANDARD.encode(root(&pages)),
                "corrupted_subtree_root": false,
                "corrupted_index_tuples_map": if wrong.is_empty() { Value::Null } else { Value::Object(wrong) },
            }),
        );
    }
    let report = json!({
        "merkle_corruption_report": {
            "corrupted_root": false,
            "last_corruption_check_epoch": now.secs().to_string(),
            "corrupted_tree_map": trees,
        }
    });
    Ok((coffer_types::object(report), is_any_wrong))
}

impl Replication {
    /// Reopens the streams.
    pub fn recover(&self) -> Reply {
        self.streams.reconnect();
        Reply::empty().warn("Replication is restarting.")
    }

    /// Verifies the Merkle trees. They are stored with their rows, so there is no index to rebuild.
    ///
    /// # Errors
    /// As [`Self::merkle_check`].
    pub async fn reindex(&self) -> Result<Reply, EngineError> {
        self.check().await?;
        Ok(Reply::empty().warn("Verified the Merkle trees. They are stored with their rows, so there is no index to rebuild."))
    }

    /// Verifies the Merkle trees and returns the report.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub async fn merkle_check(&self) -> Result<Reply, EngineError> {
        Ok(Reply::data(self.check().await?))
    }

    /// Compares the Merkle trees with their rows.
    pub(in crate::set) async fn check(&self) -> Result<Map<String, Value>, EngineError> {
        let reader = self.ctx.store.reader();
        let now = self.ctx.now();
        let checked = run_blocking(move || report(reader.as_ref(), now)).await;
        let checked = checked.map_err(|error| EngineError::Internal(error.to_string()))?;
        let (report, is_corrupted) = checked.map_err(coffer_barrier::BarrierError::from)?;
        self.checked_at.store(now.secs(), Ordering::Relaxed);
        self.is_corrupted.store(is_corrupted, Ordering::Relaxed);
        if is_corrupted {
            tracing::error!("page sums do not match the rows they cover");
        }
        Ok(report)
    }
}
