//! Lists who changed what and when, without values.

use serde::Serialize;

use super::SCOPES;
use super::catalog::Catalog;
use super::rows::ChangeKind;
use super::selection::{ChangeScan, Position, Selection};
use coffer_sdk::EngineError;

#[derive(Debug, Serialize)]
pub(crate) struct ListedChange {
    time: String,
    operation: ChangeKind,
    path: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    name_path: Option<String>,
    display_name: String,
    accessor: String,
    entity_id: String,
    undo: bool,
}

/// Returns at most `limit` changes, and the position of the next page.
pub(crate) fn list_changes(
    catalog: &mut Catalog<'_>,
    selection: &Selection,
    start: Position,
    limit: usize,
) -> Result<(Vec<ListedChange>, Option<Position>), EngineError> {
    let mut scan = ChangeScan::new(&catalog.reader, &SCOPES, selection, start);
    let mut changes = Vec::new();
    while changes.len() < limit
        && let Some(change) = scan.next_change()?
    {
        let Some(operation) = change.kind else { continue };
        let Some(object) = catalog.object(&change.row)? else { continue };
        // The row of the mount or namespace has changed together with its tombstone.
        if object.is_tombstone() || !object.is_below(&selection.path) || !catalog.is_visible(&object) {
            continue;
        }
        changes.push(ListedChange {
            time: change.position.stamp.time().rfc3339(),
            operation,
            path: catalog.call.mount.namespace.relative(&object.path).to_owned(),
            name_path: object.name_path.map(|path| catalog.call.mount.namespace.relative(&path).to_owned()),
            display_name: change.author.display_name.clone(),
            accessor: change.author.accessor.clone(),
            entity_id: change.author.entity_id.clone(),
            undo: change.undo_id.is_some(),
        });
    }
    Ok((changes, scan.position()))
}
