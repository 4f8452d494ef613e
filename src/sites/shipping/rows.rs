//! The rows that a comparison reads on both sides.
//!
//! Shared and local rows are read by page. Rows of the scope `Node` have no pages, so page zero stands for all of them. A DR secondary stores
//! those of its primary under other keys ([`copied_key`]), beside its own.

use std::sync::Arc;

use coffer_state_machine::{COPIED, DrState, PageId, StoredRow, WalPositions, copied_key};
use coffer_storage::{ReadView, StorageError};
use coffer_types::{KeyPrefix, RowKey, Scope};

type Rows = Vec<(Arc<str>, StoredRow)>;

/// Returns rows of a primary, with the paths that they have on the secondary.
pub(super) fn rows_to_copy(reader: &dyn ReadView, scope: Scope, page: PageId) -> Result<Rows, StorageError> {
    match scope {
        Scope::Shared | Scope::Local => reader.page_rows(scope, page),
        Scope::Node => {
            let rows = reader.rows(Scope::Node, None, usize::MAX)?;
            Ok(rows.into_iter().filter_map(|(path, row)| Some((copied_key(&RowKey::node(path))?.path, row))).collect())
        }
    }
}

/// Returns rows that a secondary has copied from its primary.
pub(super) fn copied_rows(reader: &dyn ReadView, scope: Scope, page: PageId) -> Result<Rows, StorageError> {
    match scope {
        Scope::Shared | Scope::Local => reader.page_rows(scope, page),
        Scope::Node => {
            let mut rows = Vec::new();
            for path in reader.list(&KeyPrefix::new(Scope::Node, COPIED), None, usize::MAX)? {
                rows.extend(reader.get(&RowKey::node(path.clone()))?.map(|row| (path, row)));
            }
            Ok(rows)
        }
    }
}

/// Returns the state of a DR primary besides its rows.
pub(super) fn state_of(reader: &dyn ReadView) -> DrState {
    let WalPositions { performance, performance_at, dr, dr_at } = reader.positions();
    DrState { dr, dr_at, performance, performance_at, uses: reader.key_uses().all().collect(), role: reader.role() }
}
