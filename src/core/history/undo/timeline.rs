//! Decides from all changes of an object which of its states an undo restores.

use std::collections::HashMap;

use crate::base::history_keys::Stamp;
use crate::base::keys;
use crate::history::reader::HistoryReader;
use crate::history::rows::FormerState;
use crate::history::selection::Selection;
use coffer_barrier::{Author, BarrierError};
use coffer_types::RowKey;

#[derive(Clone, PartialEq, Eq)]
enum Origin {
    Selected,
    /// An undo that is not selected, such as an earlier page or run of this one.
    Undo,
    /// A login or background work.
    Server,
    /// With the display name of the caller.
    Other(String),
}

/// The state that an undo restores.
pub(super) struct Target {
    /// The first change that is undone.
    pub before: Stamp,
    /// The last change of the object.
    pub last: Stamp,
    /// Describes a change of another caller after the selected ones.
    pub conflict: Option<String>,
    /// The first of these changes.
    pub first_conflict: Option<Stamp>,
    /// Describes such a change between the selected ones, whose result is restored.
    pub interleaved: Option<String>,
}

pub(super) struct Timelines<'a> {
    reader: HistoryReader,
    selection: &'a Selection,
    includes_undos: bool,
    /// Equal for all pages and repetitions of an undo.
    pub undo_id: u64,
    /// `None` for a change that was never committed.
    origins: HashMap<Stamp, Option<Origin>>,
}

impl<'a> Timelines<'a> {
    pub fn new(reader: HistoryReader, selection: &'a Selection, includes_undos: bool) -> Self {
        let mut id = [0; 8];
        let criteria = format!("{} {} {} {includes_undos}", selection.from.0, selection.accessor, selection.entity_id);
        blake3::Hasher::new().update(criteria.as_bytes()).finalize_xof().fill(&mut id);
        Self { reader, selection, includes_undos, undo_id: u64::from_be_bytes(id), origins: HashMap::new() }
    }

    fn origin(&mut self, row: &RowKey, stamp: Stamp) -> Result<Option<Origin>, BarrierError> {
        if let Some(origin) = self.origins.get(&stamp) {
            return Ok(origin.clone());
        }
        let origin = self.reader.record_of(row, stamp)?.map(|record| self.classify(stamp, record.author, record.undo_id));
        self.origins.insert(stamp, origin.clone());
        Ok(origin)
    }

    /// Logins and background work are undone only at a path that the operator names.
    fn classify(&self, stamp: Stamp, author: Author, undo_id: Option<u64>) -> Origin {
        let is_of_server = author == Author::default();
        if undo_id.is_some_and(|id| id == self.undo_id || !self.includes_undos) {
            Origin::Undo
        } else if self.selection.matches(stamp, &author) && !(is_of_server && self.selection.path.is_empty()) {
            Origin::Selected
        } else if is_of_server {
            Origin::Server
        } else {
            Origin::Other(author.display_name)
        }
    }

    /// Returns the first selected change of `row`, at which the undo handles its object.
    pub fn first_selected(&mut self, row: &RowKey) -> Result<Option<Stamp>, BarrierError> {
        let mut from = Stamp::at(self.selection.from);
        while let Some(stamp) = self.reader.first_stamp(row, from)? {
            if self.origin(row, stamp)? == Some(Origin::Selected) {
                return Ok(Some(stamp));
            }
            from = stamp.next();
        }
        Ok(None)
    }

    /// Reports whether a selected change has created `row`, a mount's or a namespace's, for its deletion at `deleted`.
    pub fn is_creation_selected(&mut self, row: &RowKey, deleted: Stamp) -> Result<bool, BarrierError> {
        for stamp in self.reader.stamps(row, Stamp::at(self.selection.from))?.into_iter().rev().filter(|stamp| *stamp < deleted) {
            if self.reader.former_value(row, stamp)?.is_some_and(|former| former.state == FormerState::Absent) {
                let is_other_mount = |(partition, _): &(String, _)| *partition != *row.path && keys::split_mount(partition).is_some();
                let is_move = keys::split_mount(&row.path).is_some() && self.reader.records(row.scope, stamp)?.iter().any(is_other_mount);
                return Ok(!is_move && self.origin(row, stamp)? == Some(Origin::Selected));
            }
        }
        Ok(false)
    }

    /// `has_rotations` as in [`coffer_sdk::undo::Phase`].
    pub fn target(&mut self, row: &RowKey, first: Stamp, is_forced: bool, has_rotations: bool) -> Result<Target, BarrierError> {
        let mut target = Target { before: first, last: first, conflict: None, first_conflict: None, interleaved: None };
        for stamp in self.reader.stamps(row, first.next())? {
            let Some(origin) = self.origin(row, stamp)? else { continue };
            target.last = stamp;
            let other = match &origin {
                Origin::Other(name) => Some(name.as_str()),
                Origin::Server if !has_rotations => Some("the server"),
                _ => None,
            };
            if let Some(name) = other.filter(|_| !is_forced) {
                target.conflict = Some(format!("{name} changed it at {}", stamp.time().rfc3339()));
                target.first_conflict.get_or_insert(stamp);
            } else if origin == Origin::Selected && target.conflict.is_some() {
                target.before = stamp;
                target.interleaved = target.conflict.take();
                target.first_conflict = None;
            }
        }
        Ok(target)
    }
}
