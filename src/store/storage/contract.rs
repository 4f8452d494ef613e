//! Contract of state stores: one test suite for [`MemStore`] and [`RocksStore`], and tests for the store on disk.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use proptest::prelude::*;

use super::rocks::listing_cache::CACHED_NAMES_MIN;
use super::{MemStore, ReadView, RocksOptions, RocksStore, StateStore, StoreStateReader, WalRetention, restore};
use coffer_snapshot::{SnapshotMetadata as SnapshotMeta, SnapshotRow, Writer};
use coffer_state_machine::{
    ApplyOutcome, Batch, Command, DrCommand, KeyTerm, KeyUse, Op, PageSum, PrimaryState, ReplicationRole, Restore, StateOverlay, StoredRow,
    SyncState, WalLog, apply, item_hash, page_of,
};
use coffer_types::{Generation, Index, KeyPrefix, Position, Revision, RowKey, Scope, SetId, Timestamp, WalIndex};

/// A store with a log in front of it.
pub(super) struct LoggedStore<'s> {
    store: &'s dyn StateStore,
    at: u64,
}

impl<'s> LoggedStore<'s> {
    pub(super) fn new(store: &'s dyn StateStore) -> Self {
        Self { store, at: 0 }
    }
    /// Makes the cluster a primary, so that its records are retained.
    pub(super) fn primary(store: &'s dyn StateStore) -> Self {
        let mut driven = Self::new(store);
        driven.run(Command::SetRole { role: primary(), batch: Batch::default() });
        driven
    }
    fn run_all(&mut self, commands: &[Command]) -> Vec<ApplyOutcome> {
        let view = StoreStateReader(self.store);
        let mut stage = StateOverlay::new(&view);
        for command in commands {
            self.at += 1;
            stage.apply(Index(self.at), command).unwrap();
        }
        let applied = stage.into_applied();
        self.store.commit(&applied, &vec![("applied", self.at.to_be_bytes().to_vec())]).unwrap();
        applied.into_iter().map(|applied| applied.outcome).collect()
    }
    fn run(&mut self, command: Command) -> ApplyOutcome {
        self.run_all(&[command]).remove(0)
    }
    pub(super) fn write(&mut self, ops: Vec<Op>) -> ApplyOutcome {
        self.run(write(ops))
    }
    pub(super) fn put(&mut self, key: RowKey, value: &'static str) {
        assert!(matches!(self.write(vec![put(key, value)]), ApplyOutcome::Committed(_)));
    }
}

fn put(key: RowKey, value: &'static str) -> Op {
    Op::Put { key, value: Bytes::from_static(value.as_bytes()) }
}
fn delete(key: RowKey) -> Op {
    Op::Delete { key }
}
fn write(ops: Vec<Op>) -> Command {
    Command::Write(Batch { ops, at: Timestamp(7), ..Batch::default() })
}
fn primary() -> ReplicationRole {
    ReplicationRole::Primary { set: SetId::new("set"), generation: Generation(1), state: PrimaryState::Active }
}
fn secondary(filling: bool) -> ReplicationRole {
    ReplicationRole::Secondary {
        set: SetId::new("set"),
        generation: Generation(1),
        sync: if filling { SyncState::Initial } else { SyncState::Streaming },
    }
}
fn value_at(reader: &dyn ReadView, key: &RowKey) -> Option<(u64, Vec<u8>)> {
    reader.get(key).unwrap().map(|stored| (stored.revision.0, stored.value.to_vec()))
}
fn listed(reader: &dyn ReadView, path: &str, after: Option<&str>, limit: usize) -> Vec<String> {
    reader.list(&KeyPrefix::new(Scope::Shared, path), after, limit).unwrap().iter().map(|path| (**path).to_owned()).collect()
}
fn children(reader: &dyn ReadView, path: &str, after: Option<&str>, limit: usize) -> Vec<String> {
    reader.children(&KeyPrefix::new(Scope::Shared, path), after, limit).unwrap()
}

fn listings_are_complete_for_prefixes_of_any_length(store: &dyn StateStore) {
    let mut log = LoggedStore::new(store);
    let stems: Vec<String> = (0..48).map(|length| "m".repeat(length)).collect();
    let path_of = |stem: &str, letter: &str| format!("{stem}{}", letter.repeat(40));
    let mut paths = BTreeSet::new();
    // Two files and the memtable, each with prefixes that the others lack.
    for letter in ["a", "c", "e"] {
        store.flush().unwrap();
        for path in stems.iter().map(|stem| path_of(stem, letter)) {
            log.put(RowKey::local(path.as_str()), "1");
            paths.insert(path);
        }
    }
    for path in stems.iter().step_by(3).map(|stem| path_of(stem, "c")) {
        log.write(vec![delete(RowKey::local(path.as_str()))]);
        paths.remove(&path);
    }
    let reader = store.reader();
    for stem in &stems {
        let after = path_of(stem, "b");
        let mut expected: Vec<Arc<str>> = paths.range(after.clone()..).map(|path| Arc::from(path.as_str())).collect();
        let rows = reader.rows(Scope::Local, Some(&after), usize::MAX).unwrap();
        assert_eq!(rows.into_iter().map(|(path, _)| path).collect::<Vec<_>>(), expected);

        expected.retain(|path| path.starts_with(stem));
        let prefix = KeyPrefix::new(Scope::Local, stem.as_str());
        assert_eq!(reader.list(&prefix, Some(&after), usize::MAX).unwrap(), expected);
        assert_eq!(reader.children(&prefix, Some(&after[stem.len()..]), usize::MAX).unwrap().len(), expected.len());
    }

    // The file with the range deletion has none of these prefixes.
    store.flush().unwrap();
    log.run(Command::Adopt { role: secondary(true), ops: Vec::new(), encrypted: KeyUse::default() });
    store.flush().unwrap();
    for stem in &stems {
        assert_eq!(store.reader().list(&KeyPrefix::new(Scope::Local, stem.as_str()), None, 1).unwrap(), []);
    }
}

fn rows_are_kept_with_their_revision(store: &dyn StateStore) {
    let mut driven = LoggedStore::new(store);
    let key = RowKey::shared("m/a");
    driven.put(key.clone(), "1");
    driven.put(key.clone(), "2");
    driven.put(RowKey::local("m/a"), "local");
    assert_eq!(value_at(&*store.reader(), &key), Some((2, b"2".to_vec())));
    assert_eq!(store.get(&key).unwrap().unwrap().revision, Revision(2));
    assert_eq!(value_at(&*store.reader(), &RowKey::local("m/a")), Some((3, b"local".to_vec())));
    assert_eq!(value_at(&*store.reader(), &RowKey::node("m/a")), None);
    driven.write(vec![delete(key.clone())]);
    assert_eq!(store.get(&key).unwrap(), None);
    driven.put(RowKey::node("m/a"), "node");
    driven.write(vec![delete(RowKey::node("m/a"))]);
    assert_eq!(store.get(&RowKey::node("m/a")).unwrap(), None);
    assert_eq!(store.meta("applied").unwrap(), Some(6u64.to_be_bytes().to_vec()));
    assert_eq!(store.meta("other").unwrap(), None);
}

fn listings_are_in_order_and_paged(store: &dyn StateStore) {
    let mut driven = LoggedStore::new(store);
    for path in ["m/b", "m/a", "m/a/x", "m/a/y/z", "m/a-b", "m/a.b/c", "n/a", "m2/a", "m/c/d"] {
        driven.put(RowKey::shared(path), "v");
    }
    driven.put(RowKey::local("m/local"), "v");
    let reader = store.reader();
    assert_eq!(listed(&*reader, "m/", None, 99), ["m/a", "m/a-b", "m/a.b/c", "m/a/x", "m/a/y/z", "m/b", "m/c/d"]);
    assert_eq!(listed(&*reader, "m/", Some("m/a-b"), 2), ["m/a.b/c", "m/a/x"]);
    assert_eq!(listed(&*reader, "m/", Some("a"), 1), ["m/a"]);
    assert_eq!(listed(&*reader, "m/", Some("z"), 9), [""; 0]);
    assert_eq!(listed(&*reader, "", None, 99).len(), 9);
    assert_eq!(children(&*reader, "m/", None, 99), ["a", "a-b", "a.b/", "a/", "b", "c/"]);
    assert_eq!(children(&*reader, "m/", Some("a"), 2), ["a-b", "a.b/"]);
    assert_eq!(children(&*reader, "m/", Some("a/"), 9), ["b", "c/"]);
    assert_eq!(children(&*reader, "m/", Some("a/x"), 9), ["b", "c/"]);
    assert_eq!(children(&*reader, "", None, 9), ["m/", "m2/", "n/"]);
    assert_eq!(children(&*reader, "m/a/", None, 9), ["x", "y/"]);
    assert_eq!(children(&*reader, "m/", None, 0), [""; 0]);
    let mut all: Vec<String> = Vec::new();
    loop {
        let page = children(&*reader, "m/", all.last().map(String::as_str), 1);
        if page.is_empty() {
            break;
        }
        all.extend(page);
    }
    assert_eq!(all, children(&*reader, "m/", None, 99));
}

fn rows_are_read_in_pages(store: &dyn StateStore) {
    let mut driven = LoggedStore::new(store);
    for path in ["m/b", "m/a", "m/a/x", "n"] {
        driven.put(RowKey::local(path), "four");
    }
    driven.put(RowKey::shared("other"), "v");
    let reader = store.reader();
    driven.put(RowKey::local("m/later"), "v");
    for bytes_max in [0, 16, 1000] {
        let (mut rows_found, mut most) = (Vec::new(), 0);
        loop {
            let after: Option<&(Arc<str>, StoredRow)> = rows_found.last();
            let rows = reader.rows(Scope::Local, after.map(|(path, _)| &**path), bytes_max).unwrap();
            most = most.max(rows.len());
            if rows.is_empty() {
                break;
            }
            rows_found.extend(rows);
        }
        assert_eq!(rows_found.iter().map(|(path, _)| &**path).collect::<Vec<_>>(), ["m/a", "m/a/x", "m/b", "n"]);
        assert!(rows_found.iter().all(|(_, row)| *row.value == *b"four" && row.revision.0 > 0));
        assert!(if bytes_max == 0 { most == 1 } else { (most == 4) == (bytes_max == 1000) }, "{most} rows for {bytes_max} bytes");
    }
    assert_eq!(reader.meta("applied").unwrap(), Some(5_u64.to_be_bytes().to_vec()), "of that moment");
}

fn a_restore_replaces_all_but_node_rows(store: &dyn StateStore) {
    let rows: Vec<SnapshotRow> = (0..300)
        .map(|number| SnapshotRow {
            key: RowKey::new(if number % 3 == 0 { Scope::Local } else { Scope::Shared }, format!("m/{number}")),
            value: "new".into(),
        })
        .collect();
    let (mut writer, mut whole) = Writer::begin(SnapshotMeta::default());
    rows.chunks(100).for_each(|part| whole.extend(writer.rows(part)));
    whole.extend(writer.end(b"sealed"));

    let mut driven = LoggedStore::new(store);
    driven.put(RowKey::shared("m/1"), "old");
    driven.put(RowKey::shared("old"), "old");
    driven.put(RowKey::local("old"), "old");
    driven.put(RowKey::node("own"), "own");
    let before = store.positions();
    let command = Restore { upload: "u".to_owned(), ops: vec![put(RowKey::node("new"), "n")], ..Restore::default() };
    let try_it = |driven: &mut LoggedStore<'_>| {
        driven.at += 1;
        let applied = apply(&StoreStateReader(store), Index(driven.at), &Command::Restore(command.clone())).unwrap();
        let scratch = tempfile::tempdir().unwrap();
        restore::restore(store, "u", &applied, &vec![("applied", vec![9])], scratch.path()).unwrap()
    };
    for (number, part) in (0..).zip(whole.chunks(1000)) {
        // All but one piece are here, and that is not enough.
        assert!(try_it(&mut driven).is_none());
        assert_eq!(value_at(&*store.reader(), &RowKey::shared("old")), Some((2, b"old".to_vec())));
        driven.write(vec![Op::Put { key: restore::upload_chunk_key("u", number), value: Bytes::copy_from_slice(part) }]);
    }
    let held = store.reader();
    assert!(try_it(&mut driven).is_some());
    assert_eq!(value_at(&*held, &RowKey::shared("old")), Some((2, b"old".to_vec())), "whoever reads sees his moment to the end");
    let reader = store.reader();
    let mut rows_found: Vec<SnapshotRow> = Vec::new();
    for scope in [Scope::Shared, Scope::Local] {
        rows_found.extend(
            reader
                .rows(scope, None, usize::MAX)
                .unwrap()
                .into_iter()
                .map(|(path, row)| SnapshotRow { key: RowKey::new(scope, path), value: row.value }),
        );
    }
    let mut rows = rows;
    rows.sort_by(|one, other| one.key.cmp(&other.key));
    assert_eq!(rows_found, rows);
    assert_eq!(
        reader.list(&KeyPrefix::new(Scope::Node, ""), None, 9).unwrap().iter().map(|path| &**path).collect::<Vec<_>>(),
        ["new", "own"]
    );
    assert_eq!(store.meta("applied").unwrap(), Some(vec![9]));
    assert_eq!(store.positions().performance.wal, before.performance.wal.next());
    assert_eq!(store.records(WalLog::Performance, before.performance.wal, 9).unwrap(), None, "nobody goes on from where it was");
    assert_eq!(store.records(WalLog::Performance, store.positions().performance.wal, 9).unwrap(), Some(Vec::new()));
    check_pages(store);
    driven.put(RowKey::shared("after"), "v");
    assert_eq!(store.position_at(WalLog::Performance, store.positions().performance.wal).unwrap(), Some(store.positions().performance));
}

fn a_read_view_does_not_change(store: &dyn StateStore) {
    let mut driven = LoggedStore::new(store);
    driven.put(RowKey::shared("a"), "1");
    let before = store.reader();
    let (pages, positions) = (before.pages(Scope::Shared), before.positions());
    driven.put(RowKey::shared("a"), "2");
    driven.put(RowKey::shared("b"), "2");
    driven.run(Command::Adopt { role: secondary(true), ops: Vec::new(), encrypted: KeyUse::default() });
    assert_eq!(value_at(&*before, &RowKey::shared("a")), Some((1, b"1".to_vec())));
    assert_eq!(value_at(&*before, &RowKey::shared("b")), None);
    assert_eq!(before.pages(Scope::Shared), pages);
    assert_eq!(before.positions(), positions);
    assert_eq!(before.role(), ReplicationRole::Alone);
    assert_eq!(before.page_rows(Scope::Shared, page_of("a")).unwrap().len(), 1);
    assert_eq!(store.reader().role(), secondary(true));
}

fn wiping_leaves_the_nodes_own_rows(store: &dyn StateStore) {
    let mut driven = LoggedStore::new(store);
    driven.put(RowKey::shared("a"), "1");
    driven.put(RowKey::local("a"), "1");
    driven.put(RowKey::node("a"), "1");
    let seal = RowKey::shared("sys/seal-config");
    driven.run_all(&[
        write(vec![put(RowKey::shared("b"), "1")]),
        Command::Adopt { role: secondary(true), ops: vec![put(seal.clone(), "s")], encrypted: KeyUse::default() },
    ]);
    let reader = store.reader();
    assert_eq!(listed(&*reader, "", None, 9), ["sys/seal-config"]);
    assert_eq!(value_at(&*reader, &RowKey::local("a")), None);
    assert_eq!(value_at(&*reader, &RowKey::node("a")), Some((3, b"1".to_vec())));
    assert_eq!(reader.pages(Scope::Local).iter().filter(|sum| **sum != PageSum::default()).count(), 0);
    assert_eq!(store.page(Scope::Shared, page_of(&seal.path)).0, item_hash(&seal.path, b"s"));
    assert!(reader.page_rows(Scope::Shared, page_of("a")).unwrap().is_empty());
    assert_eq!(store.positions().performance, Position::default());
    assert_eq!(store.records(WalLog::Performance, WalIndex(0), 100).unwrap(), Some(Vec::new()));
    assert_eq!(store.records_kept(WalLog::Performance).last, WalIndex(0));
}

fn uses_of_keys_are_counted(store: &dyn StateStore) {
    let mut driven = LoggedStore::new(store);
    let used = |term, values| {
        let encrypted = KeyUse { term: KeyTerm(term), values };
        Command::Write(Batch { ops: vec![put(RowKey::local("a"), "1")], encrypted, ..Batch::default() })
    };
    driven.run_all(&[used(1, 2), used(1, 3)]);
    driven.run(used(2, 1));
    assert_eq!([1, 2].map(|term| store.key_uses().of(KeyTerm(term))), [5, 1]);
    driven.run(Command::Adopt { role: secondary(true), ops: Vec::new(), encrypted: KeyUse { term: KeyTerm(2), values: 7 } });
    assert_eq!([1, 2].map(|term| store.key_uses().of(KeyTerm(term))), [0, 7]);
}

fn records_are_retained_only_with_replication(store: &dyn StateStore) {
    let mut driven = LoggedStore::new(store);
    let set_role = |role| Command::SetRole { role, batch: Batch::default() };
    let set_dr_role = |role| Command::Dr(DrCommand::SetRole { role, performance: None, batch: Batch::default() });
    let roles: [&dyn Fn(ReplicationRole) -> Command; 2] = [&set_role, &set_dr_role];
    let change = || write(vec![put(RowKey::shared("a"), "1")]);
    for set_role in roles {
        driven.run_all(&[change(), change()]);
        let start = store.positions().performance;
        assert_eq!(store.records_kept(WalLog::Performance), WalRetention::default());
        assert_eq!(store.position_at(WalLog::Performance, start.wal).unwrap(), Some(start));
        assert_eq!(store.records(WalLog::Performance, WalIndex(start.wal.0 - 1), 1).unwrap(), None);

        driven.run_all(&[change(), set_role(primary()), change(), set_role(ReplicationRole::Alone)]);
        let start = store.position_at(WalLog::Performance, start.wal.next()).unwrap().unwrap();
        let records = store.records(WalLog::Performance, start.wal, usize::MAX).unwrap().unwrap();
        assert_eq!(records.iter().map(|record| start.then(record)).collect::<Vec<_>>(), [store.positions().performance]);
    }
}

fn dr_records_are_not_shipped_with_shared_records_of_another_history(store: &dyn StateStore) {
    let mut driven = LoggedStore::primary(store);
    driven.run(Command::Dr(DrCommand::SetRole { role: primary(), performance: None, batch: Batch::default() }));
    let start = store.positions();
    driven.put(RowKey::shared("a"), "abandoned");
    assert_eq!(store.records(WalLog::Dr, start.dr.wal, usize::MAX).unwrap().unwrap().len(), 1);

    let successor = MemStore::new();
    LoggedStore::primary(&successor).put(RowKey::shared("a"), "kept");
    let records = successor.records(WalLog::Performance, start.performance.wal, usize::MAX).unwrap().unwrap();
    let generation = Generation(2);
    driven.run(Command::SetRole { role: secondary(false), batch: Batch::default() });
    driven.run(Command::Repair { ops: Vec::new(), done: Some(start.performance), at: Timestamp(7), set: SetId::new("set"), generation });
    driven.run(Command::Ship { generation, after: start.performance, records });
    assert_eq!(store.positions().performance, successor.positions().performance);
    assert_eq!(store.records(WalLog::Dr, start.dr.wal, usize::MAX).unwrap(), None);
}

fn records_follow_each_other_until_they_are_trimmed(store: &dyn StateStore) {
    let mut driven = LoggedStore::primary(store);
    assert_eq!(store.position_at(WalLog::Performance, WalIndex(0)).unwrap(), Some(Position::default()));
    for _ in 0..5 {
        driven.put(RowKey::shared("a"), "1");
        driven.put(RowKey::local("a"), "1");
    }
    let kept = store.records_kept(WalLog::Performance);
    assert_eq!((kept.first, kept.last), (WalIndex(1), WalIndex(5)));
    let all = store.records(WalLog::Performance, WalIndex(0), usize::MAX).unwrap().unwrap();
    assert_eq!(all.len(), 5);
    assert_eq!(all.iter().map(|record| record.len() as u64).sum::<u64>(), kept.bytes);
    let mut position = Position::default();
    for record in &all {
        position = position.then(record);
        assert_eq!(store.position_at(WalLog::Performance, position.wal).unwrap(), Some(position));
    }
    assert_eq!(position, store.positions().performance);
    assert_eq!(store.positions().dr.wal, WalIndex(10));
    assert_eq!(store.records(WalLog::Performance, WalIndex(2), 1).unwrap().unwrap(), all[2..3]);
    assert_eq!(store.records(WalLog::Performance, WalIndex(2), all[0].len() * 2).unwrap().unwrap(), all[2..4]);
    assert_eq!(store.records(WalLog::Performance, WalIndex(5), 1).unwrap(), Some(Vec::new()));
    assert_eq!(store.records(WalLog::Performance, WalIndex(6), 1).unwrap(), None);

    store.trim_records(WalLog::Performance, WalIndex(9)).unwrap();
    assert_eq!(store.records_kept(WalLog::Performance), kept);
    store.trim_records(WalLog::Performance, WalIndex(3)).unwrap();
    assert_eq!(store.records(WalLog::Performance, WalIndex(2), 1).unwrap(), None);
    assert_eq!(store.position_at(WalLog::Performance, WalIndex(2)).unwrap(), None);
    assert_eq!(store.records(WalLog::Performance, WalIndex(3), usize::MAX).unwrap().unwrap(), all[3..]);
    assert_eq!(store.position_at(WalLog::Performance, WalIndex(3)).unwrap().unwrap().wal, WalIndex(3));
    let trimmed = store.records_kept(WalLog::Performance);
    assert_eq!((trimmed.first, trimmed.last), (WalIndex(4), WalIndex(5)));
    assert_eq!(trimmed.bytes, all[3..].iter().map(|record| record.len() as u64).sum::<u64>());
    store.trim_records(WalLog::Performance, WalIndex(5)).unwrap();
    assert_eq!(store.records_kept(WalLog::Performance).bytes, 0);
    assert_eq!(store.records(WalLog::Performance, WalIndex(5), 9).unwrap(), Some(Vec::new()));
    driven.put(RowKey::shared("a"), "1");
    assert_eq!(store.records(WalLog::Performance, WalIndex(5), 9).unwrap().unwrap().len(), 1);
    assert_eq!(store.position_at(WalLog::Performance, WalIndex(6)).unwrap(), Some(store.positions().performance));
}

fn a_rejected_entry_changes_nothing(store: &dyn StateStore) {
    let mut driven = LoggedStore::new(store);
    driven.run(Command::Adopt { role: secondary(true), ops: Vec::new(), encrypted: KeyUse::default() });
    let outcomes = driven.run_all(&[
        write(vec![put(RowKey::local("a"), "1")]),
        Command::Repair {
            ops: vec![put(RowKey::shared("r"), "1")],
            done: Some(Position::default()),
            at: Timestamp(0),
            set: SetId::new("set"),
            generation: Generation(1),
        },
        write(vec![put(RowKey::local("a"), "2"), put(RowKey::shared("a"), "1")]),
        write(vec![put(RowKey::local("b"), "1")]),
    ]);
    let committed: Vec<bool> = outcomes.iter().map(|outcome| matches!(outcome, ApplyOutcome::Committed(_))).collect();
    assert_eq!(committed, [false, true, false, true]);
    assert_eq!(value_at(&*store.reader(), &RowKey::local("a")), None);
    assert_eq!(value_at(&*store.reader(), &RowKey::local("b")), Some((5, b"1".to_vec())));
    assert_eq!(store.meta("applied").unwrap(), Some(5u64.to_be_bytes().to_vec()));
}

fn check_pages(store: &dyn StateStore) {
    // A page whose rows are all gone is read too.
    let written: BTreeSet<u16> = (0..NAMES).map(|name| page_of(&named(name)).0).collect();
    for scope in [Scope::Shared, Scope::Local] {
        let reader = store.reader();
        let mut expected: BTreeMap<u16, (PageSum, BTreeSet<Arc<str>>)> = BTreeMap::new();
        for path in reader.list(&KeyPrefix::new(scope, ""), None, usize::MAX).unwrap() {
            let stored = reader.get(&RowKey::new(scope, path.clone())).unwrap().unwrap();
            let (sum, paths) = expected.entry(page_of(&path).0).or_default();
            sum.add(item_hash(&path, &stored.value));
            paths.insert(path);
        }
        for (page, sum) in reader.pages(scope).iter().enumerate() {
            let page = u16::try_from(page).unwrap();
            let (rows_sum, paths) = expected.remove(&page).unwrap_or_default();
            assert_eq!(*sum, rows_sum, "page {page} of {scope:?}");
            if !paths.is_empty() || written.contains(&page) {
                let rows = reader.page_rows(scope, coffer_state_machine::PageId(page)).unwrap();
                assert_eq!(rows.iter().map(|(path, _)| path.clone()).collect::<BTreeSet<_>>(), paths);
                assert!(rows.is_sorted_by(|a, b| a.0 < b.0));
            }
        }
    }
}

/// Number of rows in each scope: few enough that several entries write the same row.
const NAMES: u8 = 12;

fn named(name: u8) -> String {
    format!("m/{name}")
}

/// Numbers that stand for entries.
fn entries() -> impl Strategy<Value = Vec<(u8, u8, u8)>> {
    prop::collection::vec((0..40u8, 0..NAMES, 0..3u8), 1..60)
}

/// Values of [`entries`] that have found bugs.
#[rustfmt::skip]
const REGRESSIONS: [&[(u8, u8, u8)]; 2] = [
    &[(13, 1, 0), (0, 8, 1)],
    &[
        (3, 3, 1), (26, 10, 1), (37, 2, 0), (26, 6, 2), (14, 2, 2), (27, 9, 2), (28, 8, 0), (10, 10, 1),
        (1, 9, 0), (33, 6, 2), (10, 7, 2), (30, 0, 1), (17, 8, 1), (31, 4, 1), (32, 5, 2), (27, 8, 0),
        (37, 8, 1), (23, 2, 0), (7, 8, 2), (9, 1, 2), (15, 2, 0), (7, 9, 0), (5, 5, 2), (21, 10, 1),
    ],
];

fn pages_cover_the_rows(store: &dyn StateStore, entries: &[(u8, u8, u8)]) {
    let mut driven = LoggedStore::new(store);
    for (what, name, scope) in entries {
        let key = RowKey::new(Scope::ALL[usize::from(*scope)], named(*name));
        let command = match what {
            0 => Command::Adopt { role: secondary(true), ops: vec![put(key, "adopted")], encrypted: KeyUse::default() },
            1 => Command::SetRole { role: ReplicationRole::Alone, batch: Batch::default() },
            2..12 => write(vec![delete(key)]),
            12..20 => write(vec![put(key.clone(), "x"), delete(key.clone()), put(key, "z")]),
            what => write(vec![Op::Put { key, value: vec![*what; 3].into() }]),
        };
        driven.run(command);
    }
    check_pages(store);
}

/// Checks old and new read views in turns, in folders that are large enough to be cached.
fn children_are_those_of_the_read_view(store: &dyn StateStore, entries: &[(u8, u8, u8)]) {
    const PREFIXES: [&str; 4] = ["", "m/", "m/a/", "m/a"];
    let fill = |scope| {
        PREFIXES
            .iter()
            .flat_map(move |prefix| (0..CACHED_NAMES_MIN).map(move |name| put(RowKey::new(scope, format!("{prefix}_{name}")), "v")))
    };
    let mut driven = LoggedStore::new(store);
    driven.write(Scope::ALL.into_iter().flat_map(fill).collect());
    for (what, name, scope) in entries {
        let (before, scope) = (store.reader(), Scope::ALL[usize::from(*scope)]);
        let prefix = PREFIXES[usize::from(*name) % PREFIXES.len()];
        let key = RowKey::new(scope, [prefix, ["_0", "x", "y/z"][usize::from(what % 3)]].concat());
        driven.run(match what {
            0 => Command::Adopt { role: ReplicationRole::Alone, ops: Vec::new(), encrypted: KeyUse::default() },
            1..4 => write(fill(scope).collect()),
            4..20 => write(vec![delete(key)]),
            _ => write(vec![put(key, "v")]),
        });
        for view in [store.reader(), before, store.reader()] {
            for under in PREFIXES.map(|prefix| KeyPrefix::new(scope, prefix)) {
                let paths = view.list(&under, None, usize::MAX).unwrap();
                let mut expected: Vec<&str> =
                    paths.iter().filter_map(|path| path[under.path.len()..].split_inclusive('/').next()).collect();
                expected.dedup();
                assert_eq!(view.children(&under, None, usize::MAX).unwrap(), expected, "{under:?}");
            }
        }
    }
}

macro_rules! contract {
    ($store:ident, $make:expr) => {
        mod $store {
            use super::*;

            contract!(@each $make, rows_are_kept_with_their_revision, listings_are_in_order_and_paged, a_read_view_does_not_change,
                listings_are_complete_for_prefixes_of_any_length, rows_are_read_in_pages, a_restore_replaces_all_but_node_rows,
                wiping_leaves_the_nodes_own_rows, records_are_retained_only_with_replication,
                dr_records_are_not_shipped_with_shared_records_of_another_history,
                records_follow_each_other_until_they_are_trimmed, uses_of_keys_are_counted, a_rejected_entry_changes_nothing);

            #[test]
            fn listings_are_right_after_histories_that_once_failed() {
                for entries in REGRESSIONS {
                    for check in [super::pages_cover_the_rows, super::children_are_those_of_the_read_view] {
                        let (store, _folder) = $make;
                        check(&store, entries);
                    }
                }
            }

            proptest! {
                #![proptest_config(ProptestConfig::with_cases(8))]
                #[test]
                fn pages_cover_the_rows(entries in entries()) {
                    let (store, _folder) = $make;
                    super::pages_cover_the_rows(&store, &entries);
                }
                #[test]
                fn children_are_those_of_the_read_view(entries in entries()) {
                    let (store, _folder) = $make;
                    super::children_are_those_of_the_read_view(&store, &entries);
                }
            }
        }
    };
    (@each $make:expr, $($name:ident),*) => {
        $(#[test]
        fn $name() {
            let (store, _folder) = $make;
            super::$name(&store);
        })*
    };
}

contract!(mem, (MemStore::new(), ()));
contract!(rocks, on_disk());

fn on_disk() -> (RocksStore, tempfile::TempDir) {
    let folder = tempfile::tempdir().unwrap();
    (open(folder.path()), folder)
}

fn open(folder: &Path) -> RocksStore {
    RocksStore::open(RocksOptions { cache_bytes: 1 << 20, unflushed_bytes_max: 8 << 20, ..RocksOptions::new(folder) }).unwrap()
}

/// Copies the folder of an open state, as a crash would leave it.
fn crashed(folder: &Path) -> tempfile::TempDir {
    loop {
        let copied = tempfile::tempdir().unwrap();
        for name in files(folder).keys() {
            let to = copied.path().join(name);
            std::fs::create_dir_all(to.parent().unwrap()).unwrap();
            match std::fs::copy(folder.join(name), to) {
                Ok(_) => {}
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
                Err(error) => panic!("{error}"),
            }
        }
        // RocksDB compacts in the background: files that were copied while it did are not of one moment.
        if files(folder) == files(copied.path()) {
            return copied;
        }
    }
}

/// The files of a state and their lengths, but its lock and what it logs for people.
fn files(folder: &Path) -> BTreeMap<PathBuf, u64> {
    let mut rows_found = BTreeMap::new();
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let name = PathBuf::from(path.file_name().unwrap());
        let Ok(about) = std::fs::metadata(&path) else { continue };
        if about.is_dir() {
            rows_found.extend(files(&path).into_iter().map(|(below, len)| (name.join(below), len)));
        } else if name != Path::new("LOCK") && !name.to_string_lossy().starts_with("LOG") {
            rows_found.insert(name, about.len());
        }
    }
    rows_found
}

fn fingerprint(store: &dyn StateStore) -> impl PartialEq + std::fmt::Debug + use<> {
    let reader = store.reader();
    let rows: Vec<_> = Scope::ALL
        .into_iter()
        .flat_map(|scope| {
            reader.list(&KeyPrefix::new(scope, ""), None, usize::MAX).unwrap().into_iter().map(move |path| RowKey::new(scope, path))
        })
        .map(|key| (key.clone(), reader.get(&key).unwrap()))
        .collect();
    let pages =
        [Scope::Shared, Scope::Local].map(|scope| blake3::hash(&reader.pages(scope).iter().flat_map(|sum| sum.0).collect::<Vec<u8>>()));
    (
        rows,
        pages,
        reader.positions(),
        reader.role(),
        store.records_kept(WalLog::Performance),
        store.meta("applied").unwrap(),
        store.records(WalLog::Performance, WalIndex(0), 1 << 20).unwrap(),
    )
}

fn some_history(driven: &mut LoggedStore<'_>, from: usize, upto: usize) {
    for n in from..upto {
        let key = RowKey::new(Scope::ALL[n % 3], format!("m/{}", n % 7));
        driven.write(vec![Op::Put { key, value: vec![0; n].into() }, delete(RowKey::shared(format!("m/{}", n % 5)))]);
    }
}

#[test]
fn a_state_is_the_same_after_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let store = open(folder.path());
    some_history(&mut LoggedStore::primary(&store), 0, 30);
    store.trim_records(WalLog::Performance, WalIndex(4)).unwrap();
    store.flush().unwrap();
    let before = fingerprint(&store);
    drop(store);
    let store = open(folder.path());
    assert_eq!(fingerprint(&store), before);
    check_pages(&store);
    let mut driven = LoggedStore { store: &store, at: 31 };
    driven.put(RowKey::shared("more"), "v");
    assert_eq!(store.position_at(WalLog::Performance, store.positions().performance.wal).unwrap(), Some(store.positions().performance));
}

#[test]
fn records_of_a_new_primary_continue_from_the_position_before_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let store = open(folder.path());
    some_history(&mut LoggedStore::new(&store), 0, 5);
    store.flush().unwrap();
    drop(store);
    let store = open(folder.path());
    let start = store.positions().performance;
    LoggedStore::primary(&store).put(RowKey::shared("a"), "1");
    assert_eq!(store.history_range(WalLog::Performance).unwrap().first, start);
    assert_eq!(store.position_at(WalLog::Performance, start.wal.next()).unwrap(), Some(store.positions().performance));
}

#[test]
fn a_resynced_secondary_keeps_its_position_after_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let store = open(folder.path());
    let mut driven = LoggedStore::new(&store);
    driven.run(Command::Adopt { role: secondary(true), ops: Vec::new(), encrypted: Default::default() });
    let theirs = Position { wal: WalIndex(40), history: coffer_types::HistoryHash([7; 32]) };
    driven.run(Command::Repair {
        ops: vec![put(RowKey::shared("r"), "1")],
        done: Some(theirs),
        at: Timestamp(0),
        set: SetId::new("set"),
        generation: Generation(1),
    });
    store.flush().unwrap();
    drop(store);
    let store = open(folder.path());
    assert_eq!(store.position_at(WalLog::Performance, theirs.wal).unwrap(), Some(theirs));
    assert_eq!(store.records(WalLog::Performance, theirs.wal, 1000).unwrap(), Some(Vec::new()));
    assert_eq!(store.records(WalLog::Performance, WalIndex(39), 1000).unwrap(), None);
}

#[test]
fn dr_records_restart_after_a_position_without_a_record() {
    let (store, _folder) = on_disk();
    let mut driven = LoggedStore::new(&store);
    driven.run(Command::Dr(DrCommand::SetRole { role: primary(), performance: None, batch: Batch::default() }));
    driven.put(RowKey::local("a"), "1");
    driven.at += 1;
    let change = write(vec![put(RowKey::local("a"), "2")]);
    let mut applied = coffer_state_machine::apply(&StoreStateReader(&store), Index(driven.at), &change).unwrap();
    applied.dr_records.clear();
    store.commit(&[applied], &Vec::new()).unwrap();
    let gap = store.positions().dr;
    driven.put(RowKey::local("a"), "3");
    assert_eq!(store.history_range(WalLog::Dr).unwrap().first, gap);
    let records = store.records(WalLog::Dr, gap.wal, usize::MAX).unwrap().unwrap();
    assert_eq!(WalLog::Dr.position_after(gap, &records), store.positions().dr);
}

#[test]
fn compaction_does_not_change_page_sums() {
    let folder = tempfile::tempdir().unwrap();
    for round in 0..12 {
        let store = open(folder.path());
        let mut driven = LoggedStore { store: &store, at: round * 40 };
        // The only row of its branch comes, is folded with it, and goes.
        match round {
            0 => driven.put(RowKey::shared("once"), "v"),
            4 => drop(driven.write(vec![delete(RowKey::shared("once"))])),
            _ => {}
        }
        some_history(&mut driven, round as usize * 20, round as usize * 20 + 20);
        if round % 3 == 2 {
            driven.write(
                (0..7).flat_map(|n| [Scope::Shared, Scope::Local].map(|scope| delete(RowKey::new(scope, format!("m/{n}"))))).collect(),
            );
        }
        if round == 7 {
            driven.run(Command::Adopt { role: secondary(true), ops: Vec::new(), encrypted: Default::default() });
            driven.run(Command::SetRole { role: ReplicationRole::Alone, batch: Batch::default() });
        }
        let before = fingerprint(&store);
        store.flush().unwrap();
        drop(store);
        let store = open(folder.path());
        assert_eq!(fingerprint(&store), before);
        check_pages(&store);
    }
}

#[test]
fn a_crash_leaves_all_column_families_at_the_revision_of_the_last_flush() {
    let folder = tempfile::tempdir().unwrap();
    let store = open(folder.path());
    let mut driven = LoggedStore::primary(&store);
    some_history(&mut driven, 0, 20);
    store.flush().unwrap();
    let flushed = fingerprint(&store);
    some_history(&mut driven, 20, 40);
    let copied = crashed(folder.path());
    let crashed = open(copied.path());
    assert_eq!(fingerprint(&crashed), flushed);
    // The log replays what was lost, and both are the same again.
    some_history(&mut LoggedStore { store: &crashed, at: 21 }, 20, 40);
    assert_eq!(fingerprint(&crashed), fingerprint(&store));
}

#[test]
fn old_readers_stay_valid_after_an_install() {
    let scratch = tempfile::tempdir().unwrap();
    let (source, _source_folder) = on_disk();
    let mut driven = LoggedStore::primary(&source);
    some_history(&mut driven, 0, 20);
    let staged = scratch.path().join("staged");
    source.checkpoint(&staged).unwrap();
    assert!(source.checkpoint(&staged).is_err());
    let taken = fingerprint(&source);
    some_history(&mut driven, 20, 25);

    let target_folder = tempfile::tempdir().unwrap();
    let target = open(target_folder.path());
    LoggedStore::new(&target).put(RowKey::shared("old"), "v");
    let old = target.reader();
    target.install(&staged).unwrap();
    assert_eq!(fingerprint(&target), taken);
    assert_eq!(value_at(&*old, &RowKey::shared("old")), Some((1, b"v".to_vec())));
    drop(old);
    assert!(target.install(&staged).is_err());
    some_history(&mut LoggedStore { store: &target, at: 21 }, 20, 25);
    assert_eq!(fingerprint(&target), fingerprint(&source));
    drop(target);
    let target = open(target_folder.path());
    assert_eq!(fingerprint(&target), fingerprint(&source));
    assert_eq!(std::fs::read_dir(target_folder.path()).unwrap().filter(|entry| entry.as_ref().unwrap().path().is_dir()).count(), 1);
}

#[test]
fn a_state_can_be_opened_only_once() {
    let (_store, folder) = on_disk();
    assert!(RocksStore::open(RocksOptions::new(folder.path())).is_err());
}
