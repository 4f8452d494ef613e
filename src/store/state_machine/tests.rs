//! Tables for `apply`: role and command in, outcome out. Golden bytes of the codec.

use std::collections::BTreeMap;
use std::convert::Infallible;

use bytes::Bytes;

use super::*;
use coffer_types::{Generation, HistoryHash, Index, Position, Revision, RowKey, Scope, SetId, Timestamp, WalIndex};

/// A state to which entries are applied one after the other.
#[derive(Clone, Default)]
pub(super) struct State {
    pub(super) role: ReplicationRole,
    dr_role: ReplicationRole,
    pub(super) positions: WalPositions,
    pub(super) key_uses: KeyUses,
    pub(super) rows: BTreeMap<RowKey, StoredRow>,
    pub(super) pages: BTreeMap<(Scope, PageId), PageSum>,
    at: u64,
}

impl StateReader for State {
    type Error = Infallible;

    fn role(&self) -> ReplicationRole {
        self.role.clone()
    }
    fn dr_role(&self) -> ReplicationRole {
        self.dr_role.clone()
    }
    fn positions(&self) -> WalPositions {
        self.positions
    }
    fn key_uses(&self) -> KeyUses {
        self.key_uses
    }
    fn stored(&self, key: &RowKey) -> Result<Option<StoredRow>, Infallible> {
        Ok(self.rows.get(key).cloned())
    }
    fn page(&self, scope: Scope, page: PageId) -> PageSum {
        self.pages.get(&(scope, page)).copied().unwrap_or_default()
    }
}

impl State {
    pub(super) fn with(role: ReplicationRole) -> Self {
        Self { role, at: 7, ..Self::default() }
    }

    pub(super) fn run(&mut self, command: &Command) -> AppliedEntry {
        self.at += 1;
        let applied = apply(self, Index(self.at), command).unwrap();
        if applied.wipe {
            self.rows.retain(|key, _| key.scope == Scope::Node);
            self.pages.clear();
        }
        for row in &applied.rows {
            match &row.value {
                Some(value) => self.rows.insert(row.key.clone(), StoredRow { revision: Revision(self.at), value: value.clone() }),
                None => self.rows.remove(&row.key),
            };
        }
        self.pages.extend(applied.pages.iter());
        self.positions = applied.positions;
        self.key_uses = applied.key_uses;
        if let Some(role) = &applied.role {
            self.role = role.clone();
        }
        if let Some(role) = &applied.dr_role {
            self.dr_role = role.clone();
        }
        applied
    }
}

/// The expected result in a table.
#[derive(Debug, PartialEq)]
enum Expected {
    Committed,
    Conflict(&'static str),
    Refused(RejectReason),
}

const ALONE: ReplicationRole = ReplicationRole::Alone;

fn set() -> SetId {
    SetId::new("set-1")
}
fn primary() -> ReplicationRole {
    ReplicationRole::Primary { set: set(), generation: Generation(3), state: PrimaryState::Active }
}
fn fenced() -> ReplicationRole {
    ReplicationRole::Primary { set: set(), generation: Generation(3), state: PrimaryState::Fenced(Generation(4)) }
}
fn secondary() -> ReplicationRole {
    ReplicationRole::Secondary { set: set(), generation: Generation(3), sync: SyncState::Streaming }
}
fn filling() -> ReplicationRole {
    ReplicationRole::Secondary { set: set(), generation: Generation(3), sync: SyncState::Initial }
}

fn put(key: RowKey) -> Op {
    Op::Put { key, value: Bytes::from_static(b"ciphertext") }
}
fn key_of(scope: Scope) -> RowKey {
    RowKey::new(scope, "m/a")
}
fn batch(guards: Vec<Precondition>, ops: Vec<Op>) -> Batch {
    Batch { preconditions: guards, ops, at: Timestamp(1000), encrypted: KeyUse::default() }
}
fn write(scope: Scope) -> Command {
    Command::Write(batch(Vec::new(), vec![put(key_of(scope))]))
}
fn guarded(path: &'static str, since: Option<u64>) -> Command {
    let guard = Precondition::Unchanged { key: RowKey::shared(path), since: since.map(Revision) };
    Command::Write(batch(vec![guard], vec![put(RowKey::shared("m/new"))]))
}
fn record(wal: u64, key: RowKey) -> Bytes {
    encode_record(&WalRecord { wal: WalIndex(wal), at: Timestamp(500), ops: vec![put(key)] })
}
fn ship(generation: u64, after: Position, records: Vec<Bytes>) -> Command {
    Command::Ship { generation: Generation(generation), after, records }
}
fn adopt(role: ReplicationRole) -> Command {
    Command::Adopt {
        role,
        ops: vec![put(RowKey::shared("sys/keyring")), put(RowKey::node("sys/cluster/ca"))],
        encrypted: KeyUse { term: KeyTerm(2), values: 1 },
    }
}
fn repair(generation: u64, scope: Scope, done: Option<Position>) -> Command {
    Command::Repair { ops: vec![put(key_of(scope))], done, at: Timestamp(0), set: set(), generation: Generation(generation) }
}
fn old_generation() -> Expected {
    Expected::Refused(RejectReason::OldGeneration { theirs: Generation(2), ours: Generation(3) })
}
fn not_ours(scope: Scope) -> Expected {
    Expected::Refused(RejectReason::ReadOnlyScope(key_of(scope)))
}

#[track_caller]
fn check(role: &ReplicationRole, command: Command, expected: Expected) {
    let mut state = State::with(role.clone());
    let applied = state.run(&command);
    let outcome = match &applied.outcome {
        ApplyOutcome::Committed(positions) => {
            assert_eq!(*positions, applied.positions);
            Expected::Committed
        }
        ApplyOutcome::Conflict(key) => Expected::Conflict(if &*key.path == "m/a" { "m/a" } else { "another" }),
        ApplyOutcome::Refused(refusal) => Expected::Refused(refusal.clone()),
    };
    assert_eq!(outcome, expected, "{command:?} as {role:?}");
    if expected != Expected::Committed {
        let changes = (applied.rows.len(), applied.pages.len(), applied.records.len(), applied.role, applied.wipe, applied.forget_records);
        assert_eq!(changes, (0, 0, 0, None, false, None), "a refused command changes nothing");
        assert_eq!(applied.positions, WalPositions::default());
    }
}

#[test]
fn the_role_determines_the_writable_scopes() {
    use Expected::Committed;
    for scope in Scope::ALL {
        check(&ALONE, write(scope), Committed);
        check(&primary(), write(scope), Committed);
    }
    check(&fenced(), write(Scope::Shared), Expected::Refused(RejectReason::Fenced(Generation(4))));
    check(&fenced(), write(Scope::Local), Committed);
    check(&secondary(), write(Scope::Shared), not_ours(Scope::Shared));
    check(&secondary(), write(Scope::Local), Committed);
    check(&secondary(), write(Scope::Node), Committed);
    check(&filling(), write(Scope::Shared), not_ours(Scope::Shared));
    check(&filling(), write(Scope::Local), not_ours(Scope::Local));
    check(&filling(), write(Scope::Node), Committed);
}

#[test]
fn a_batch_with_one_forbidden_write_is_rejected_completely() {
    let ops = vec![put(key_of(Scope::Local)), put(key_of(Scope::Shared))];
    check(&secondary(), Command::Write(batch(Vec::new(), ops)), not_ours(Scope::Shared));
}

#[test]
fn a_precondition_holds_only_at_the_revision_that_was_read() {
    #[track_caller]
    fn check(command: Command, holds: bool) {
        let mut state = State::with(ALONE);
        state.run(&write(Scope::Shared));
        let applied = state.run(&command);
        assert_eq!(matches!(applied.outcome, ApplyOutcome::Committed(_)), holds, "{command:?}");
        assert_eq!(matches!(applied.outcome, ApplyOutcome::Conflict(_)), !holds);
        assert_eq!(state.rows.contains_key(&RowKey::shared("m/new")), holds);
        assert_eq!(state.positions.performance.wal, WalIndex(if holds { 2 } else { 1 }));
    }
    check(guarded("m/a", Some(8)), true);
    check(guarded("m/a", Some(7)), false);
    check(guarded("m/a", Some(9)), false);
    check(guarded("m/a", None), false);
    check(guarded("m/none", None), true);
    check(guarded("m/none", Some(8)), false);
}

#[test]
fn a_conflict_is_reported_before_a_rejection() {
    check(&secondary(), guarded("m/a", Some(1)), Expected::Conflict("m/a"));
}

#[test]
fn only_a_synchronized_secondary_replays_records() {
    let frame = || ship(3, Position::default(), vec![record(1, key_of(Scope::Shared))]);
    check(&secondary(), frame(), Expected::Committed);
    for role in [ALONE, primary(), fenced(), filling()] {
        check(&role, frame(), Expected::Refused(RejectReason::NotSecondary));
    }
}

#[test]
fn records_must_be_consecutive_and_from_no_older_primary() {
    use Expected::{Committed, Refused};
    let first = record(1, key_of(Scope::Shared));
    let second = record(2, key_of(Scope::Shared));
    let start = Position::default();
    check(&secondary(), ship(3, start, vec![first.clone(), second.clone()]), Committed);
    check(&secondary(), ship(3, start, Vec::new()), Committed);
    check(&secondary(), ship(4, start, vec![first.clone()]), Committed);
    check(&secondary(), ship(2, start, vec![first.clone()]), old_generation());
    check(&secondary(), ship(3, start.then(&first), vec![second.clone()]), Refused(RejectReason::OutOfOrder));
    check(
        &secondary(),
        ship(3, Position { wal: WalIndex(0), history: HistoryHash([1; 32]) }, vec![first.clone()]),
        Refused(RejectReason::OutOfOrder),
    );
    check(&secondary(), ship(3, start, vec![second.clone()]), Refused(RejectReason::OutOfOrder));
    check(&secondary(), ship(3, start, vec![first.clone(), first.clone()]), Refused(RejectReason::OutOfOrder));
    check(&secondary(), ship(3, start, vec![first.clone(), record(3, key_of(Scope::Shared))]), Refused(RejectReason::OutOfOrder));
    check(&secondary(), ship(3, start, vec![record(1, key_of(Scope::Local))]), Refused(RejectReason::BadRecord));
    check(&secondary(), ship(3, start, vec![first.clone(), record(2, key_of(Scope::Node))]), Refused(RejectReason::BadRecord));
    check(&secondary(), ship(3, start, vec![Bytes::from_static(b"\xff\xff")]), Refused(RejectReason::BadRecord));
}

#[test]
fn a_repair_of_another_set_changes_nothing() {
    let Command::Repair { ops, done, generation, .. } = repair(9, Scope::Shared, Some(Position::default())) else { panic!("it is one") };
    check(
        &filling(),
        Command::Repair { ops, done, at: Timestamp(0), set: SetId::new("set-2"), generation },
        Expected::Refused(RejectReason::NotSecondary),
    );
}

#[test]
fn a_repair_without_a_set_is_applied() {
    check(&secondary(), nameless(repair(3, Scope::Shared, None)), Expected::Committed);
}

#[test]
fn an_incomplete_repair_is_reported() {
    let mut state = State::with(secondary());
    let is_mixed = |state: &State| matches!(state.role, ReplicationRole::Secondary { sync: SyncState::Repairing, .. });
    state.run(&repair(3, Scope::Shared, None));
    assert!(is_mixed(&state));
    state.run(&repair(3, Scope::Shared, Some(Position::default())));
    assert!(!is_mixed(&state));
}

#[test]
fn a_fenced_primary_is_demoted_at_the_generation_of_its_successor() {
    let mut state = State::with(fenced());
    state.run(&Command::SetRole { role: secondary(), batch: batch(Vec::new(), Vec::new()) });
    assert_eq!(state.role.generation(), Generation(4));

    // The same if it learned of its successor before the first step of the demotion.
    let mut state = State::with(fenced());
    let first = ReplicationRole::Primary { set: set(), generation: Generation(3), state: PrimaryState::Demoting };
    state.run(&Command::SetRole { role: first, batch: batch(Vec::new(), Vec::new()) });
    assert_eq!(state.role, fenced());
}

#[test]
fn a_cancelled_demotion_keeps_a_concurrent_fence() {
    let mut state = State::with(fenced());
    let resumed = ReplicationRole::Primary { set: set(), generation: Generation(3), state: PrimaryState::Active };
    state.run(&Command::SetRole { role: resumed, batch: batch(Vec::new(), Vec::new()) });
    assert_eq!(state.role, fenced());
}

#[test]
fn records_are_not_replayed_twice() {
    let mut state = State::with(secondary());
    let frame = ship(3, Position::default(), vec![record(1, key_of(Scope::Shared))]);
    assert!(matches!(state.run(&frame).outcome, ApplyOutcome::Committed(_)));
    assert_eq!(state.run(&frame).outcome, ApplyOutcome::Refused(RejectReason::OutOfOrder));
}

#[test]
fn a_promotion_starts_a_new_generation() {
    let promote = |generation| Command::SetRole {
        role: ReplicationRole::Primary { set: set(), generation: Generation(generation), state: PrimaryState::Active },
        batch: batch(Vec::new(), Vec::new()),
    };
    let not_later = |theirs| Expected::Refused(RejectReason::StaleGeneration { theirs: Generation(theirs), ours: Generation(3) });
    check(&secondary(), promote(4), Expected::Committed);
    check(&secondary(), promote(3), not_later(3));
    check(&secondary(), promote(2), not_later(2));
    // A frame without records announces a generation.
    let mut state = State::with(secondary());
    state.run(&ship(4, Position::default(), Vec::new()));
    assert_eq!(
        state.run(&promote(4)).outcome,
        ApplyOutcome::Refused(RejectReason::StaleGeneration { theirs: Generation(4), ours: Generation(4) })
    );
}

#[test]
fn a_secondary_stores_the_latest_generation() {
    let mut state = State::with(secondary());
    let first = record(1, key_of(Scope::Shared));
    state.run(&ship(5, Position::default(), vec![first.clone()]));
    assert_eq!(state.role.generation(), Generation(5));
    let late = state.run(&ship(4, state.positions.performance, vec![record(2, key_of(Scope::Shared))]));
    assert_eq!(late.outcome, ApplyOutcome::Refused(RejectReason::OldGeneration { theirs: Generation(4), ours: Generation(5) }));
}

#[test]
fn primary_and_secondary_have_equal_rows_merkle_roots_and_positions() {
    let mut source = State::with(primary());
    let mut copy = State::with(secondary());
    for n in 0..20 {
        let key = RowKey::shared(format!("m/{}", n % 7));
        let ops = vec![put(RowKey::local(format!("l/{n}"))), put(key.clone()), Op::Delete { key: RowKey::shared(format!("m/{}", n % 3)) }];
        let applied = source.run(&Command::Write(batch(Vec::new(), ops)));
        let records: Vec<Bytes> = applied.records.into_iter().map(|(_, record)| record).collect();
        copy.run(&ship(3, copy.positions.performance, records));
    }
    assert_eq!(copy.positions.performance, source.positions.performance);
    assert_eq!(copy.positions.performance_at, Timestamp(1000));
    let shared = |state: &State| -> Vec<(RowKey, Ciphertext)> {
        state.rows.iter().filter(|(key, _)| key.scope == Scope::Shared).map(|(key, stored)| (key.clone(), stored.value.clone())).collect()
    };
    let tree = |state: &State| -> Vec<_> {
        state.pages.iter().filter(|(id, sum)| id.0 == Scope::Shared && **sum != PageSum::default()).map(|(id, sum)| (*id, *sum)).collect()
    };
    assert_eq!(shared(&copy), shared(&source));
    assert_eq!(tree(&copy), tree(&source));
    assert!(!shared(&copy).is_empty());
}

#[test]
fn local_writes_count_for_disaster_recovery_alone() {
    #[track_caller]
    fn check(scope: Scope, performance: u64, dr: u64) {
        let mut state = State::with(ALONE);
        state.run(&write(scope));
        assert_eq!((state.positions.performance.wal, state.positions.dr.wal), (WalIndex(performance), WalIndex(dr)));
    }
    check(Scope::Shared, 1, 1);
    check(Scope::Local, 0, 1);
    check(Scope::Node, 0, 0);
}

#[test]
fn adopting_a_primary_deletes_all_but_node_rows() {
    check(&ALONE, adopt(filling()), Expected::Committed);
    check(&primary(), adopt(filling()), Expected::Committed);
    check(&secondary(), adopt(filling()), Expected::Committed);
    check(&ALONE, adopt(secondary()), Expected::Refused(RejectReason::NotSecondary));
    check(&ALONE, adopt(primary()), Expected::Refused(RejectReason::NotSecondary));

    let mut state = State::with(ALONE);
    Scope::ALL.into_iter().for_each(|scope| drop(state.run(&write(scope))));
    let applied = state.run(&adopt(filling()));
    assert!(applied.wipe && applied.forget_records.is_some());
    assert_eq!(state.role, filling());
    assert_eq!(state.positions.performance, Position::default());
    assert_eq!(state.positions.dr.wal, WalIndex(2));
    let left: Vec<String> = state.rows.keys().map(|key| format!("{key:?}")).collect();
    assert_eq!(left, ["Shared:sys/keyring", "Node:m/a", "Node:sys/cluster/ca"]);
    let keyring_page = state.page(Scope::Shared, page_of("sys/keyring"));
    assert_eq!(keyring_page.0, item_hash("sys/keyring", b"ciphertext"));
    assert_eq!(state.pages.len(), 1);
}

#[test]
fn the_last_part_of_a_repair_completes_the_initial_sync() {
    let done = Position { wal: WalIndex(40), history: HistoryHash([7; 32]) };
    check(&secondary(), repair(3, Scope::Shared, None), Expected::Committed);
    check(&secondary(), repair(3, Scope::Shared, Some(done)), Expected::Committed);
    check(&filling(), repair(4, Scope::Shared, Some(done)), Expected::Committed);
    check(&secondary(), repair(2, Scope::Shared, None), old_generation());
    check(&secondary(), repair(3, Scope::Local, None), Expected::Refused(RejectReason::BadRecord));
    check(&secondary(), repair(3, Scope::Node, None), Expected::Refused(RejectReason::BadRecord));
    for role in [ALONE, primary(), fenced()] {
        check(&role, repair(3, Scope::Shared, Some(done)), Expected::Refused(RejectReason::NotSecondary));
    }

    // During the comparison, no other copy is at its position.
    let mut state = State::with(secondary());
    let before = state.positions.performance;
    let applied = state.run(&repair(4, Scope::Shared, None));
    assert!(applied.forget_records.is_some() && state.positions.performance.wal == before.wal);
    assert_ne!(state.positions.performance, before);

    let mut state = State::with(filling());
    state.run(&repair(4, Scope::Shared, None));
    assert_eq!(state.role, filling());
    assert_eq!(state.positions.performance, Position::default());
    let applied = state.run(&repair(4, Scope::Shared, Some(done)));
    assert!(applied.forget_records.is_some());
    assert_eq!(state.role, ReplicationRole::Secondary { set: set(), generation: Generation(4), sync: SyncState::Streaming });
    assert_eq!(state.positions.performance, done);
    let follows = state.run(&ship(4, done, vec![record(41, key_of(Scope::Shared))]));
    assert!(matches!(follows.outcome, ApplyOutcome::Committed(_)));
}

#[test]
fn a_role_change_checks_preconditions_and_writes_with_the_old_role() {
    let role_key = RowKey::node("sys/replication/performance/role");
    let change = |since: Option<u64>, op: Op| {
        let guard = Precondition::Unchanged { key: role_key.clone(), since: since.map(Revision) };
        Command::SetRole { role: primary(), batch: batch(vec![guard], vec![op]) }
    };
    check(&ALONE, change(None, put(role_key.clone())), Expected::Committed);
    check(&ALONE, change(Some(1), put(role_key.clone())), Expected::Conflict("another"));
    check(&secondary(), change(None, put(key_of(Scope::Shared))), not_ours(Scope::Shared));
    let mut state = State::with(ALONE);
    state.run(&change(None, put(role_key.clone())));
    assert_eq!(state.role, primary());
}

#[test]
fn a_batch_may_write_a_key_twice_and_the_merkle_tree_has_the_last_value() {
    let key = key_of(Scope::Shared);
    let ops = vec![put(key.clone()), Op::Delete { key: key.clone() }, Op::Put { key: key.clone(), value: Bytes::from_static(b"last") }];
    let mut state = State::with(ALONE);
    state.run(&Command::Write(batch(Vec::new(), ops)));
    assert_eq!(state.page(Scope::Shared, page_of("m/a")).0, item_hash("m/a", b"last"));
    state.run(&Command::Write(batch(Vec::new(), vec![Op::Delete { key }])));
    assert_eq!(state.page(Scope::Shared, page_of("m/a")), PageSum::default());
}

fn used(scope: Scope, term: u32, values: u64) -> Batch {
    Batch { ops: vec![put(key_of(scope))], encrypted: KeyUse { term: KeyTerm(term), values }, ..Batch::default() }
}

/// Checks the number of values that keys 1, 2 and 3 have encrypted after `commands`.
#[track_caller]
fn check_uses(role: ReplicationRole, commands: &[Command], expected: [u64; 3]) {
    let mut state = State::with(role);
    for command in commands {
        state.run(command);
    }
    assert_eq!([1, 2, 3].map(|term| state.key_uses.of(KeyTerm(term))), expected);
}

#[test]
fn encryptions_are_counted_with_the_commit() {
    let write = |scope, term, values| Command::Write(used(scope, term, values));
    let set_role = Command::SetRole { role: primary(), batch: used(Scope::Node, 2, 4) };
    check_uses(ALONE, &[write(Scope::Shared, 1, 2), write(Scope::Local, 1, 3), set_role], [5, 4, 0]);
    // Rejected and conflicting entries are not counted.
    check_uses(secondary(), &[write(Scope::Shared, 1, 2), write(Scope::Local, 1, 3)], [3, 0, 0]);
    let mut late = used(Scope::Shared, 1, 7);
    late.preconditions.push(Precondition::Unchanged { key: key_of(Scope::Shared), since: Some(Revision(1)) });
    check_uses(ALONE, &[write(Scope::Shared, 1, 2), Command::Write(late)], [2, 0, 0]);
    // The primary has encrypted and counted the rows that a secondary receives.
    check_uses(secondary(), &[ship(3, Position::default(), vec![record(1, key_of(Scope::Shared))])], [0, 0, 0]);
    // After adopting a primary's keys, the count is that of these keys.
    check_uses(ALONE, &[write(Scope::Shared, 2, 9), adopt(filling())], [0, 1, 0]);
}

#[test]
fn staged_entries_have_the_same_effect_as_single_ones() {
    let commands = [
        write(Scope::Shared),
        guarded("m/a", Some(8)),
        adopt(filling()),
        repair(3, Scope::Shared, Some(Position::default())),
        write(Scope::Local),
        write(Scope::Shared),
        Command::Write(used(Scope::Local, 1, 3)),
        Command::Write(used(Scope::Local, 1, 4)),
    ];
    let mut one_by_one = State::with(ALONE);
    let expected: Vec<AppliedEntry> = commands.iter().map(|command| one_by_one.run(command)).collect();
    let base = State::with(ALONE);
    let mut stage = StateOverlay::new(&base);
    for (at, command) in (8..).zip(&commands) {
        stage.apply(Index(at), command).unwrap();
    }
    assert_eq!(stage.into_applied(), expected);
}

fn restore() -> Command {
    let uses = vec![KeyUse { term: KeyTerm(2), values: 9 }, KeyUse { term: KeyTerm(3), values: 1 }];
    Command::Restore(Restore { upload: "u1".to_owned(), ops: vec![put(RowKey::node("n"))], uses, at: Timestamp(70) })
}

#[test]
fn a_snapshot_replaces_all_but_the_clusters_own_rows_and_keeps_the_wal() {
    for role in [ALONE, primary()] {
        let mut state = State::with(role);
        state.run(&Command::Write(batch(Vec::new(), vec![put(RowKey::shared("a")), put(RowKey::local("a")), put(RowKey::node("a"))])));
        let before = state.positions;
        let applied = state.run(&restore());
        assert!(applied.wipe && applied.forget_records.is_some() && applied.records.is_empty() && applied.role.is_none());
        assert_eq!(state.rows.keys().map(|key| format!("{key:?}")).collect::<Vec<_>>(), ["Node:a", "Node:n"]);
        let after = state.positions;
        assert_eq!((after.performance.wal, after.dr.wal), (before.performance.wal.next(), before.dr.wal.next()));
        assert_ne!(after.performance.history, before.performance.history);
        assert_eq!([1, 2, 3].map(|term| state.key_uses.of(KeyTerm(term))), [0, 9, 1]);
    }
}

#[test]
fn secondaries_and_replaced_primaries_reject_a_restore() {
    check(&secondary(), restore(), Expected::Refused(RejectReason::RestoreOnSecondary));
    check(&filling(), restore(), Expected::Refused(RejectReason::RestoreOnSecondary));
    check(&fenced(), restore(), Expected::Refused(RejectReason::Fenced(Generation(4))));
    let shared = Restore { ops: vec![put(key_of(Scope::Shared))], ..Restore::default() };
    check(&ALONE, Command::Restore(shared), Expected::Refused(RejectReason::BadRecord));
}

/// The stored bytes must not change: a difference is a change of the format.
#[track_caller]
fn check_golden(name: &str, bytes: &[u8]) {
    let path = std::path::Path::new("../../../tests/golden").join(name);
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(&path, hex::encode(bytes) + "\n").unwrap();
    }
    let golden = std::fs::read_to_string(&path).unwrap();
    assert_eq!(hex::encode(bytes), golden.trim(), "{name}");
}

/// Stored by 0.1.0: a repair without the name of its set.
fn nameless(mut command: Command) -> Command {
    if let Command::Repair { set, .. } = &mut command {
        *set = SetId::new("");
    }
    command
}

fn timed(mut command: Command, time: Timestamp) -> Command {
    if let Command::Repair { at, .. } = &mut command {
        *at = time;
    }
    command
}

fn dr(command: DrCommand) -> Command {
    Command::Dr(command)
}

fn dr_state() -> DrState {
    let position = Position { wal: WalIndex(41), history: HistoryHash([9; 32]) };
    let uses = vec![KeyUse { term: KeyTerm(2), values: 5 }];
    DrState { dr: position, dr_at: Timestamp(8), performance: position, performance_at: Timestamp(7), uses, role: primary() }
}

fn shipped_dr_record() -> Bytes {
    let DrState { performance, performance_at, uses, .. } = dr_state();
    let ops = vec![Op::Delete { key: RowKey::local("l/1") }];
    let record =
        DrRecord { at: Timestamp(9), performance, performance_at, shipped: 1, restarts_log: true, ops, uses, role: Some(primary()) };
    let bytes = encode_dr_record(&record);
    assert_eq!(decode_dr_record(&bytes).unwrap(), record);
    encode_shipped_dr_record(&ShippedDrRecord { record: bytes, performance: vec![Bytes::from_static(b"record")] })
}

#[test]
fn commands_keep_their_stored_bytes() {
    let position = Position { wal: WalIndex(41), history: HistoryHash([9; 32]) };
    let guards = vec![
        Precondition::Unchanged { key: RowKey::local("l/1"), since: Some(Revision(300)) },
        Precondition::Unchanged { key: RowKey::node("n"), since: None },
    ];
    let ops =
        vec![put(RowKey::shared("m/ä")), Op::Delete { key: RowKey::local("l/1") }, Op::Put { key: RowKey::node("n"), value: Bytes::new() }];
    let commands = [
        ("command-write.hex", Command::Write(batch(guards.clone(), ops.clone()))),
        ("command-write-counted.hex", Command::Write(used(Scope::Shared, 3, 300))),
        ("command-adopt-counted.hex", adopt(filling())),
        ("command-ship.hex", ship(3, position, vec![record(42, key_of(Scope::Shared))])),
        ("command-set-role-alone.hex", Command::SetRole { role: ALONE, batch: batch(guards.clone(), Vec::new()) }),
        ("command-set-role-fenced.hex", Command::SetRole { role: fenced(), batch: batch(guards, Vec::new()) }),
        ("command-adopt.hex", Command::Adopt { role: filling(), ops, encrypted: KeyUse::default() }),
        ("command-repair.hex", nameless(repair(3, Scope::Shared, Some(position)))),
        ("command-repair-part.hex", nameless(repair(3, Scope::Shared, None))),
        ("command-repair-of-set.hex", repair(3, Scope::Shared, None)),
        ("command-repair-timed.hex", timed(repair(3, Scope::Shared, Some(position)), Timestamp(1_770_798_543_511))),
        ("command-restore.hex", restore()),
        ("command-dr-ship.hex", dr(DrCommand::Ship { generation: Generation(3), after: position, records: vec![shipped_dr_record()] })),
        (
            "command-dr-set-role.hex",
            dr(DrCommand::SetRole { role: fenced(), performance: Some(secondary()), batch: batch(Vec::new(), Vec::new()) }),
        ),
        ("command-dr-adopt.hex", dr(DrCommand::Adopt { role: filling(), ops: vec![put(RowKey::node("n"))], encrypted: KeyUse::default() })),
        ("command-dr-repair.hex", dr(DrCommand::Repair { ops: Vec::new(), done: Some(dr_state()), set: set(), generation: Generation(3) })),
    ];
    for (name, command) in commands {
        let bytes = encode_command(&command);
        assert_eq!(is_restore(&bytes), matches!(command, Command::Restore(_)));
        check_golden(name, &bytes);
        assert_eq!(decode_command(&bytes).unwrap(), command, "{name}");
    }
}

#[test]
fn records_and_roles_keep_their_stored_bytes() {
    let wanted = WalRecord {
        wal: WalIndex(42),
        at: Timestamp(1_770_798_543_511),
        ops: vec![put(RowKey::shared("m/a")), Op::Delete { key: RowKey::shared("m/b") }],
    };
    let bytes = encode_record(&wanted);
    check_golden("record.hex", &bytes);
    assert_eq!(decode_record(&bytes).unwrap(), wanted);
    for (name, role) in
        [("role-alone.hex", ALONE), ("role-primary.hex", primary()), ("role-fenced.hex", fenced()), ("role-filling.hex", filling())]
    {
        let bytes = encode_role(&role);
        check_golden(name, &bytes);
        assert_eq!(decode_role(&bytes).unwrap(), role);
    }
}

#[test]
fn invalid_commands_are_rejected() {
    assert!(decode_command(&Bytes::from_static(b"")).is_err());
    assert!(decode_command(&Bytes::from_static(b"\xff\xff\xff")).is_err());
    let write = encode_command(&write(Scope::Shared));
    for cut in 1..write.len() {
        // A truncated command never panics. It may decode if it happens to be well-formed.
        let _ = decode_command(&write.slice(..cut));
    }
}

#[test]
fn rows_of_tokens_are_local() {
    let mut state = State::with(primary());
    let key = RowKey::local("sys/token/id/abc");
    let applied = state.run(&Command::Write(batch(Vec::new(), vec![put(key.clone()), put(key_of(Scope::Shared))])));
    let shipped: Vec<WalRecord> = applied.records.iter().map(|(_, bytes)| decode_record(bytes).unwrap()).collect();
    assert!(shipped.iter().flat_map(|record| &record.ops).all(|op| op.key().scope == Scope::Shared), "{shipped:?}");
    assert!(state.rows.contains_key(&key));
}

#[test]
fn an_entry_that_is_applied_twice_conflicts_with_itself() {
    let mut state = State::with(ALONE);
    let key = key_of(Scope::Shared);
    let guard = Precondition::Unchanged { key: key.clone(), since: None };
    let command = Command::Write(batch(vec![guard], vec![put(key)]));
    let first = state.run(&command);
    state.at -= 1;
    assert!(matches!(state.run(&command).outcome, ApplyOutcome::Conflict(_)));
    assert_eq!(state.positions, first.positions);
}

#[test]
fn records_are_replayed_once_and_in_order() {
    let mut state = State::with(secondary());
    let value = |text: &'static str| Op::Put { key: key_of(Scope::Shared), value: Bytes::from_static(text.as_bytes()) };
    let records = [value("old"), value("new")].into_iter().zip(1..);
    let records = records.map(|(op, wal)| encode_record(&WalRecord { wal: WalIndex(wal), at: Timestamp(1), ops: vec![op] }));
    state.run(&ship(3, Position::default(), records.collect()));
    assert_eq!(&state.rows[&key_of(Scope::Shared)].value[..], b"new");
}

#[test]
fn leases_are_counted_in_folders_with_a_counter() {
    let mut state = State::with(ALONE);
    let lease = |path: &str| RowKey::local(format!("sys/lease/{path}"));
    let count = |state: &State, folder: &str| state.rows.get(&lease_count(folder)).map(|stored| decode_lease_count(&stored.value));
    let run = |state: &mut State, ops: Vec<Op>| {
        assert!(matches!(state.run(&Command::Write(batch(Vec::new(), ops))).outcome, ApplyOutcome::Committed(_)));
    };
    run(&mut state, vec![put(lease("id/db/creds/a/1"))]);
    assert_eq!(count(&state, "id/"), None);
    let begins = |folder: &str| Op::Put { key: lease_count(folder), value: encode_lease_count(0) };
    run(&mut state, vec![begins(""), begins("id/"), begins("id/db/creds/")]);
    // Rows of other kinds, and updates of lease rows, change no count.
    run(
        &mut state,
        vec![put(lease("id/db/creds/a/1")), put(lease("due/1/lease/db/creds/a/1")), put(RowKey::node("sys/lease/id/db/creds/b"))],
    );
    assert_eq!((count(&state, "id/"), count(&state, "id/db/creds/")), (Some(0), Some(0)));
    run(&mut state, vec![put(lease("id/db/creds/a/2")), put(lease("id/db/creds/a/3")), put(lease("id/auth/up/login/ann/h1"))]);
    assert_eq!((count(&state, "id/"), count(&state, "id/db/creds/"), count(&state, "id/db/")), (Some(3), Some(2), None));
    run(&mut state, vec![Op::Delete { key: lease("id/db/creds/a/1") }, Op::Delete { key: lease("id/db/creds/a/1") }]);
    assert_eq!((count(&state, "id/"), count(&state, "id/db/creds/")), (Some(2), Some(1)));
    run(&mut state, vec![put(lease("id/db/creds/a/4")), Op::Delete { key: lease("id/db/creds/a/4") }]);
    assert_eq!((count(&state, "id/"), count(&state, ""), count(&state, "id/db/creds/")), (Some(2), Some(0), Some(1)));
}
