//! Selects changes by time, path and caller, and scans them in pages.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use super::catalog::is_below;
use super::reader::HistoryReader;
use super::rows::ChangeKind;
use crate::base::history_keys::Stamp;
use coffer_barrier::{Author, BarrierError};
use coffer_types::{RowKey, Scope, Timestamp};

/// Most rows that one request visits.
const SCANNED_MAX: usize = 5000;

/// Criteria for changes. Empty texts match all.
#[derive(Clone, Debug)]
pub(crate) struct Selection {
    pub from: Timestamp,
    /// Inclusive.
    pub to: Timestamp,
    /// Complete path of an object or a folder.
    pub path: String,
    pub accessor: String,
    pub entity_id: String,
}

impl Selection {
    /// Reports whether the selection has any path in the folder at the complete `path`.
    pub fn overlaps(&self, path: &str) -> bool {
        is_below(path, &self.path) || is_below(&self.path, path)
    }

    /// Reports whether the selection has the time and the caller of a change.
    pub fn matches(&self, stamp: Stamp, author: &Author) -> bool {
        let matches = |expected: &str, actual: &str| expected.is_empty() || expected == actual;
        (self.from..=self.to).contains(&stamp.time())
            && matches(&self.accessor, &author.accessor)
            && matches(&self.entity_id, &author.entity_id)
    }
}

/// Position of a row in the history. It names no path, because the next row may be another tenant's.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Position {
    pub stamp: Stamp,
    index: usize,
}

impl Position {
    pub fn parse(text: &str) -> Option<Self> {
        let (stamp, index) = text.split_once('.')?;
        Some(Self { stamp: Stamp::parse(stamp)?, index: index.parse().ok()? })
    }

    fn first_of(stamp: Stamp) -> Self {
        Self { stamp, index: 0 }
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.stamp, self.index)
    }
}

/// The change of one row.
pub(super) struct Change {
    pub position: Position,
    pub row: RowKey,
    /// `None` unless the row is an object.
    pub kind: Option<ChangeKind>,
    pub author: Arc<Author>,
    pub undo_id: Option<u64>,
}

/// Returns the changes whose time and caller match, the oldest first.
pub(super) struct ChangeScan<'a> {
    reader: HistoryReader,
    scopes: &'a [Scope],
    selection: &'a Selection,
    buffer: VecDeque<Change>,
    /// The position after `buffer`; `None` at the end.
    unread: Option<Position>,
    scanned: usize,
}

impl<'a> ChangeScan<'a> {
    pub fn new(reader: &HistoryReader, scopes: &'a [Scope], selection: &'a Selection, start: Position) -> Self {
        let unread = Some(start.max(Position::first_of(Stamp::at(selection.from))));
        Self { reader: reader.clone(), scopes, selection, buffer: VecDeque::new(), unread, scanned: 0 }
    }

    /// Returns `None` at the end, and after [`SCANNED_MAX`] rows.
    pub fn next_change(&mut self) -> Result<Option<Change>, BarrierError> {
        while self.buffer.is_empty()
            && self.scanned < SCANNED_MAX
            && let Some(unread) = self.unread.take()
        {
            self.read_transaction(unread)?;
        }
        Ok(self.buffer.pop_front())
    }

    /// Returns where the next request continues; `None` at the end.
    pub fn position(&self) -> Option<Position> {
        self.buffer.front().map(|change| change.position).or(self.unread)
    }

    fn read_transaction(&mut self, start: Position) -> Result<(), BarrierError> {
        let stamp = self.reader.first_change(self.scopes, start.stamp)?;
        let Some(stamp) = stamp.filter(|stamp| stamp.time() <= self.selection.to) else { return Ok(()) };
        self.unread = Some(Position::first_of(stamp.next()));
        for &scope in self.scopes {
            for (partition, record) in self.reader.records(scope, stamp)? {
                let author = Arc::new(record.author.clone());
                for (index, row) in record.rows(scope, &partition).enumerate() {
                    let position = Position { stamp, index: self.buffer.len() };
                    let kind = record.objects.get(index).map(|(_, kind)| *kind);
                    self.buffer.push_back(Change { position, row, kind, author: author.clone(), undo_id: record.undo_id });
                }
            }
        }
        self.scanned += self.buffer.len();
        self.buffer.retain(|change| change.position >= start && self.selection.matches(stamp, &change.author));
        Ok(())
    }
}
