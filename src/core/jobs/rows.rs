//! Reads and changes many rows, page by page.

use std::sync::Arc;

use super::{JobStore, ProgressCounter};
use crate::base::NodeContext;
use coffer_barrier::{BarrierError, Txn};
use coffer_sdk::EngineError;
use coffer_types::{KeyPrefix, RowKey};

const PAGE_ROWS: usize = 256;

/// Lists the keys below a prefix. Each page continues after the last key, and so never steps over the tombstones of earlier pages.
#[derive(Debug)]
pub struct PagedScan<'a> {
    ctx: &'a NodeContext,
    prefixes: &'a [KeyPrefix],
    after: Option<Arc<str>>,
}

impl<'a> PagedScan<'a> {
    /// Starts at the first key.
    pub fn new(ctx: &'a NodeContext, prefix: &'a KeyPrefix) -> Self {
        Self::merging(ctx, std::slice::from_ref(prefix))
    }

    /// Lists one folder in several scopes, ordered by path.
    pub fn merging(ctx: &'a NodeContext, prefixes: &'a [KeyPrefix]) -> Self {
        Self { ctx, prefixes, after: None }
    }

    /// Starts after the key whose path is `path`.
    #[must_use]
    pub fn after(self, path: Option<Arc<str>>) -> Self {
        Self { after: path, ..self }
    }

    /// Returns the next page from the current read view, after other tasks have run.
    ///
    /// # Errors
    /// If storage cannot be read.
    pub async fn next_page(&mut self) -> Result<Option<Vec<RowKey>>, BarrierError> {
        if self.after.is_some() {
            tokio::task::yield_now().await;
        }
        let view = self.ctx.store.reader();
        let mut page = Vec::new();
        for prefix in self.prefixes {
            let paths = view.list(prefix, self.after.as_deref(), PAGE_ROWS)?;
            page.extend(paths.into_iter().map(|path| RowKey::new(prefix.scope, path)));
        }
        page.sort_by(|left, right| left.path.cmp(&right.path));
        page.truncate(PAGE_ROWS);
        let Some(last) = page.last() else { return Ok(None) };
        self.after = Some(last.path.clone());
        Ok(Some(page))
    }
}

/// Counts the rows below `prefix`.
///
/// # Errors
/// If storage cannot be read.
pub async fn count_rows(ctx: &NodeContext, prefix: &KeyPrefix) -> Result<usize, BarrierError> {
    let mut scan = PagedScan::new(ctx, prefix);
    let mut count = 0;
    while let Some(page) = scan.next_page().await? {
        count += page.len();
    }
    Ok(count)
}

impl JobStore {
    /// Calls `change` for each row below `prefix`, in transactions of a bounded size.
    ///
    /// # Errors
    /// At the first transaction that fails.
    pub async fn change_rows(
        &self,
        prefix: &KeyPrefix,
        progress: &ProgressCounter,
        change: impl Fn(&mut Txn, &RowKey) -> Result<(), EngineError> + Sync,
    ) -> Result<(), EngineError> {
        progress.add_total(count_rows(&self.ctx, prefix).await?);
        let mut scan = PagedScan::new(&self.ctx, prefix);
        while let Some(page) = scan.next_page().await? {
            let _permit = self.page_permits.acquire().await;
            self.ctx.write_each(&page, &change).await?;
            progress.advance(page.len());
        }
        Ok(())
    }
}
