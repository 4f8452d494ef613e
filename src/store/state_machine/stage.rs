//! Applies several entries in a row before one write to storage: an overlay of the state.

use std::cell::RefCell;

use foldhash::HashMap;

use super::{AppliedEntry, Command, KeyUses, PageId, PageSum, ReplicationRole, StateReader, StoredRow, WalPositions, apply};
use coffer_types::{Index, Revision, RowKey, Scope};

/// A state reader with the entries that were applied on top. Pass [`StateOverlay::into_applied`] to storage in one write.
pub struct StateOverlay<'v, V> {
    base: &'v V,
    wiped: bool,
    /// Rows that were written or read: consecutive entries often use the same tokens and settings.
    rows: RefCell<HashMap<RowKey, Option<StoredRow>>>,
    pages: HashMap<(Scope, PageId), PageSum>,
    role: Option<ReplicationRole>,
    dr_role: Option<ReplicationRole>,
    positions: WalPositions,
    key_uses: KeyUses,
    applied: Vec<AppliedEntry>,
}

impl<'v, V: StateReader> StateOverlay<'v, V> {
    /// An overlay without entries.
    pub fn new(base: &'v V) -> Self {
        Self {
            base,
            wiped: false,
            rows: RefCell::default(),
            pages: HashMap::default(),
            role: None,
            dr_role: None,
            positions: base.positions(),
            key_uses: base.key_uses(),
            applied: Vec::new(),
        }
    }

    /// Reserves capacity for `entries` typical entries.
    pub fn reserve(&mut self, entries: usize) {
        const ROWS_PER_ENTRY: usize = 4;
        self.rows.get_mut().reserve(entries * ROWS_PER_ENTRY);
        self.pages.reserve(entries * ROWS_PER_ENTRY);
        self.applied.reserve(entries);
    }

    /// Applies an entry.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn apply(&mut self, at: Index, command: &Command) -> Result<&AppliedEntry, V::Error> {
        let applied = apply(self, at, command)?;
        if applied.wipe {
            self.wiped = true;
            self.rows.get_mut().retain(|key, _| key.scope == Scope::Node);
            self.pages.clear();
        }
        for row in &applied.rows {
            let stored = row.value.as_ref().map(|value| StoredRow { revision: Revision(at.0), value: value.clone() });
            self.rows.get_mut().insert(row.key.clone(), stored);
        }
        self.pages.extend(applied.pages.iter().map(|(id, sum)| (*id, *sum)));
        self.positions = applied.positions;
        self.key_uses = applied.key_uses;
        if let Some(role) = &applied.role {
            self.role = Some(role.clone());
        }
        if let Some(role) = &applied.dr_role {
            self.dr_role = Some(role.clone());
        }
        self.applied.push(applied);
        Ok(self.applied.last().expect("an entry was just pushed"))
    }

    /// The applied entries, in order.
    pub fn into_applied(self) -> Vec<AppliedEntry> {
        self.applied
    }
}

impl<V: StateReader> StateReader for StateOverlay<'_, V> {
    type Error = V::Error;

    fn role(&self) -> ReplicationRole {
        self.role.clone().unwrap_or_else(|| self.base.role())
    }
    fn dr_role(&self) -> ReplicationRole {
        self.dr_role.clone().unwrap_or_else(|| self.base.dr_role())
    }
    fn positions(&self) -> WalPositions {
        self.positions
    }
    fn key_uses(&self) -> KeyUses {
        self.key_uses
    }
    fn stored(&self, key: &RowKey) -> Result<Option<StoredRow>, V::Error> {
        if let Some(known) = self.rows.borrow().get(key) {
            return Ok(known.clone());
        }
        if self.wiped && key.scope != Scope::Node {
            return Ok(None);
        }
        let stored = self.base.stored(key)?;
        self.rows.borrow_mut().insert(key.clone(), stored.clone());
        Ok(stored)
    }
    fn page(&self, scope: Scope, page: PageId) -> PageSum {
        match self.pages.get(&(scope, page)) {
            Some(sum) => *sum,
            None if self.wiped => PageSum::default(),
            None => self.base.page(scope, page),
        }
    }
}
