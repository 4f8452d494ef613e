//! Version of the state in memory, and the effects of entries on it.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use crate::{CommitMetadata, ReadView, StorageError, shared_log_change};
use coffer_state_machine::{
    AppliedEntry, ApplyOutcome, KeyUses, PAGES, PageId, PageSum, ReplicationRole, StoredRow, WalLog, WalPositions, page_of,
};
use coffer_types::{KeyPrefix, Position, Revision, RowKey, Scope, WalIndex};

/// Retained WAL records.
#[derive(Clone, Default, PartialEq, Debug)]
pub(super) struct Records {
    pub records: BTreeMap<WalIndex, (Bytes, Position)>,
    /// Position before the first retained record.
    pub after: Position,
}

impl Records {
    /// Adds a record.
    pub fn keep(&mut self, wal: WalIndex, record: Bytes) {
        let last = self.records.last_key_value().map_or(self.after, |(_, (_, position))| *position);
        let position = last.then(&record);
        self.records.insert(wal, (record, position));
    }

    /// Removes records up to and including `upto`.
    pub fn trim(&mut self, upto: WalIndex) {
        if let Some((_, position)) = self.records.get(&upto) {
            self.after = *position;
            self.records = self.records.split_off(&upto.next());
        }
    }
}

/// Complete state after a commit.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct StateVersion {
    pub rows: BTreeMap<RowKey, StoredRow>,
    /// Sums that are not zero. They are few, so a version is small.
    pub pages: BTreeMap<(Scope, PageId), PageSum>,
    pub shared_records: Records,
    pub dr_records: Records,
    pub positions: WalPositions,
    pub key_uses: KeyUses,
    pub role: ReplicationRole,
    pub dr_role: ReplicationRole,
    pub meta: BTreeMap<String, Vec<u8>>,
}

impl StateVersion {
    pub fn new() -> Self {
        Self {
            rows: BTreeMap::new(),
            pages: BTreeMap::new(),
            shared_records: Records::default(),
            dr_records: Records::default(),
            positions: WalPositions::default(),
            key_uses: KeyUses::default(),
            role: ReplicationRole::Alone,
            dr_role: ReplicationRole::Alone,
            meta: BTreeMap::new(),
        }
    }

    /// Applies a commit.
    pub fn take(&mut self, applied: &[AppliedEntry], meta: &CommitMetadata) {
        applied.iter().for_each(|applied| self.apply(applied));
        self.meta.extend(meta.iter().map(|(name, bytes)| ((*name).to_owned(), bytes.clone())));
    }

    fn apply(&mut self, applied: &AppliedEntry) {
        if !matches!(applied.outcome, ApplyOutcome::Committed(_)) {
            return;
        }
        if applied.wipe {
            self.rows.retain(|key, _| key.scope == Scope::Node);
            self.pages.clear();
        }
        for row in &applied.rows {
            match &row.value {
                Some(value) => {
                    self.rows.insert(row.key.clone(), StoredRow { revision: Revision(applied.at.0), value: value.clone() });
                }
                None => {
                    self.rows.remove(&row.key);
                }
            }
        }
        for (id, sum) in &applied.pages {
            if *sum == PageSum::default() {
                self.pages.remove(id);
            } else {
                self.pages.insert(*id, *sum);
            }
        }
        let (restart, records) = shared_log_change(applied, [&self.role, &self.dr_role]);
        if let Some(after) = restart {
            self.shared_records = Records { after, ..Records::default() };
        }
        for (wal, bytes) in records {
            self.shared_records.keep(*wal, bytes.clone());
        }
        if let Some(after) = applied.forget_dr_records {
            self.dr_records = Records { after, ..Records::default() };
        }
        for (position, record) in &applied.dr_records {
            self.dr_records.records.insert(position.wal, (record.clone(), *position));
        }
        self.positions = applied.positions;
        self.key_uses = applied.key_uses;
        if let Some(role) = &applied.role {
            self.role = role.clone();
        }
        if let Some(role) = &applied.dr_role {
            self.dr_role = role.clone();
        }
    }

    /// Returns the retained records of `log`.
    pub fn records(&self, log: WalLog) -> &Records {
        match log {
            WalLog::Performance => &self.shared_records,
            WalLog::Dr => &self.dr_records,
        }
    }

    /// Removes records of `log` up to and including `upto`.
    pub fn trim(&mut self, log: WalLog, upto: WalIndex) {
        match log {
            WalLog::Performance => self.shared_records.trim(upto),
            WalLog::Dr => self.dr_records.trim(upto),
        }
    }
}

impl ReadView for StateVersion {
    fn get(&self, key: &RowKey) -> Result<Option<StoredRow>, StorageError> {
        Ok(self.rows.get(key).cloned())
    }

    fn list(&self, under: &KeyPrefix, after: Option<&str>, limit: usize) -> Result<Vec<Arc<str>>, StorageError> {
        let start = RowKey::new(under.scope, under.path.as_str());
        let paths = self.rows.range(start..).map(|(key, _)| key).take_while(|key| under.contains(key)).map(|key| key.path.clone());
        Ok(paths.filter(|path| after.is_none_or(|after| &**path > after)).take(limit).collect())
    }

    fn children(&self, under: &KeyPrefix, after: Option<&str>, limit: usize) -> Result<Vec<String>, StorageError> {
        let mut names: Vec<String> = Vec::new();
        for path in self.list(under, None, usize::MAX)? {
            let rest = &path[under.path.len()..];
            let name = rest.split_once('/').map_or_else(|| rest.to_owned(), |(folder, _)| format!("{folder}/"));
            names.push(name);
        }
        names.sort_unstable();
        names.dedup();
        Ok(names.into_iter().filter(|name| after.is_none_or(|after| name.as_str() > after)).take(limit).collect())
    }

    fn page_rows(&self, scope: Scope, page: PageId) -> Result<Vec<(Arc<str>, StoredRow)>, StorageError> {
        let rows = self.rows.iter().filter(|(key, _)| key.scope == scope && page_of(&key.path) == page);
        Ok(rows.map(|(key, stored)| (key.path.clone(), stored.clone())).collect())
    }

    fn rows(&self, scope: Scope, after: Option<&str>, bytes_max: usize) -> Result<Vec<(Arc<str>, StoredRow)>, StorageError> {
        let (mut rows_found, mut bytes) = (Vec::new(), 0);
        let rows = self.rows.range(RowKey::new(scope, after.unwrap_or_default())..).take_while(|(key, _)| key.scope == scope);
        for (key, stored) in rows.filter(|(key, _)| after.is_none_or(|after| &*key.path > after)) {
            if bytes >= bytes_max && !rows_found.is_empty() {
                break;
            }
            bytes += key.path.len() + stored.value.len();
            rows_found.push((key.path.clone(), stored.clone()));
        }
        Ok(rows_found)
    }

    fn meta(&self, name: &str) -> Result<Option<Vec<u8>>, StorageError> {
        Ok(self.meta.get(name).cloned())
    }

    fn pages(&self, scope: Scope) -> Arc<[PageSum]> {
        let mut pages = vec![PageSum::default(); PAGES];
        for ((_, page), sum) in self.pages.range((scope, PageId(0))..=(scope, PageId(u16::MAX))) {
            pages[usize::from(page.0)] = *sum;
        }
        pages.into()
    }

    fn positions(&self) -> WalPositions {
        self.positions
    }

    fn key_uses(&self) -> KeyUses {
        self.key_uses
    }

    fn role(&self) -> ReplicationRole {
        self.role.clone()
    }

    fn dr_role(&self) -> ReplicationRole {
        self.dr_role.clone()
    }
}
