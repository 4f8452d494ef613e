//! Removes former values on request. The records of who changed what remain.

use super::catalog::{Catalog, Handler, Object, is_below};
use super::objects::CoreObject;
use super::reader::Retention;
use super::rows::{FormerState, FormerValue};
use super::selection::{ChangeScan, Position, Selection};
use crate::base::history_keys;
use coffer_barrier::Txn;
use coffer_sdk::EngineError;
use coffer_types::Scope;
use coffer_types::limits::BATCH_BYTES_MAX;

/// Leaves capacity for the preconditions.
const PAGE_BYTES_MAX: usize = BATCH_BYTES_MAX / 4;

#[derive(Debug, Default)]
pub(crate) struct PurgePage {
    /// Whether the history has a change at the path, also one that is purged already.
    pub has_matched: bool,
    pub values: usize,
    /// Disabled mounts whose data is deleted now.
    pub mounts: Vec<String>,
    /// Disabled mounts and deleted namespaces that still have data at the path.
    pub retained: Vec<String>,
    pub next: Option<Position>,
}

/// Purges one page of the selected changes.
pub(crate) fn purge(
    catalog: &mut Catalog<'_>,
    txn: &mut Txn,
    scopes: &[Scope],
    selection: &Selection,
    start: Position,
) -> Result<PurgePage, EngineError> {
    let mut scan = ChangeScan::new(&catalog.reader, scopes, selection, start);
    let mut page = PurgePage::default();
    while txn.bytes_written() < PAGE_BYTES_MAX
        && let Some(change) = scan.next_change()?
    {
        let Some(object) = catalog.object(&change.row)? else { continue };
        let key = history_keys::former_value(&change.row, change.position.stamp);
        let is_selected = object.is_below(&selection.path);
        page.has_matched |= is_selected;
        let former = catalog.reader.former_value(&change.row, change.position.stamp)?.map(|former| former.state);
        let is_retained =
            object.is_tombstone() && former == Some(FormerState::Absent) && catalog.reader.retention(&change.row)? == Some(Retention::Data);
        let path = catalog.call.mount.namespace.relative(object.short_path.as_deref().unwrap_or_default()).to_owned();
        match object.handler {
            Handler::Core(_, CoreObject::MountTombstone) if is_retained && is_selected => {
                FormerValue::replace(txn, &key, FormerState::Unknown)?;
                page.mounts.push(path);
            }
            _ if is_retained && (is_selected || contains(&object, &selection.path)) => page.retained.push(path),
            // These have no secrets, and other rows can't be read without them.
            Handler::Core(_, CoreObject::Mount | CoreObject::MountTombstone | CoreObject::Namespace | CoreObject::NamespaceTombstone) => {}
            _ if is_selected && matches!(former, Some(FormerState::Present(_))) => {
                FormerValue::replace(txn, &key, FormerState::Removed)?;
                page.values += 1;
            }
            _ => {}
        }
    }
    txn.mark_critical();
    Ok(PurgePage { next: scan.position(), ..page })
}

fn contains(container: &Object, path: &str) -> bool {
    container.short_path.as_ref().is_some_and(|prefix| is_below(path, prefix))
}
