//! A DR secondary that applies the records of its primary is equal to it.

use bytes::Bytes;
use proptest::prelude::*;

use super::tests::State;
use super::*;
use coffer_types::{Generation, Position, Revision, RowKey, Scope, SetId, Timestamp, WalIndex};

const OURS: Generation = Generation(1);

fn set() -> SetId {
    SetId::new("dr-set")
}

fn put(scope: Scope, name: u8, value: u8) -> Op {
    Op::Put { key: RowKey::new(scope, format!("m/{name}")), value: vec![value; 3].into() }
}

fn write(ops: Vec<Op>) -> Command {
    Command::Write(Batch { ops, at: Timestamp(7), encrypted: KeyUse { term: KeyTerm(1), values: 1 }, ..Batch::default() })
}

/// A DR primary and its secondary.
struct Pair {
    primary: State,
    secondary: State,
}

impl Pair {
    fn new(role: ReplicationRole) -> Self {
        let mut primary = State::with(role);
        let dr_role = ReplicationRole::Primary { set: set(), generation: OURS, state: PrimaryState::Active };
        let enable = DrCommand::SetRole { role: dr_role, performance: None, batch: Batch::default() };
        assert!(matches!(primary.run(&Command::Dr(enable)).outcome, ApplyOutcome::Committed(_)));
        let mut secondary = State::with(ReplicationRole::Alone);
        let role = ReplicationRole::Secondary { set: set(), generation: OURS, sync: SyncState::Initial };
        secondary.run(&Command::Dr(DrCommand::Adopt { role, ops: Vec::new(), encrypted: KeyUse::default() }));
        let mut pair = Self { primary, secondary };
        pair.compare();
        pair
    }

    /// Makes the copy equal to the primary, as a comparison does.
    fn compare(&mut self) {
        let WalPositions { performance, performance_at, dr, dr_at } = self.primary.positions;
        let role = self.primary.role.clone();
        let done = Some(DrState { dr, dr_at, performance, performance_at, uses: self.primary.key_uses.all().collect(), role });
        let own = self.secondary.rows.keys().filter(|key| key.scope != Scope::Node || key.path.starts_with(COPIED));
        let mut ops: Vec<Op> = own.map(|key| Op::Delete { key: key.clone() }).collect();
        ops.extend(self.primary.rows.iter().filter_map(|(key, row)| Some(Op::Put { key: copied_key(key)?, value: row.value.clone() })));
        let outcome = self.secondary.run(&Command::Dr(DrCommand::Repair { ops, done, set: set(), generation: OURS })).outcome;
        assert!(matches!(outcome, ApplyOutcome::Committed(_)), "{outcome:?}");
    }

    /// Runs a command on the primary and ships its record.
    fn run(&mut self, command: &Command) -> ApplyOutcome {
        let after = self.primary.positions.dr;
        let applied = self.primary.run(command);
        if applied.forget_dr_records.is_some() {
            self.compare();
        } else if let Some((_, record)) = applied.dr_records.first().cloned() {
            let performance = applied.records.into_iter().map(|(_, bytes)| bytes).collect();
            let records = vec![encode_shipped_dr_record(&ShippedDrRecord { record, performance })];
            assert_eq!(WalLog::Dr.position_after(after, &records), self.primary.positions.dr);
            let shipped = self.secondary.run(&Command::Dr(DrCommand::Ship { generation: OURS, after, records }));
            assert!(matches!(shipped.outcome, ApplyOutcome::Committed(_)), "{:?} for {command:?}", shipped.outcome);
            assert_eq!(shipped.dr_records, applied.dr_records);
        } else {
            assert_eq!(self.primary.positions.dr, after);
        }
        applied.outcome
    }

    #[track_caller]
    fn assert_equal(&self) {
        let expected: Vec<(RowKey, Bytes)> =
            self.primary.rows.iter().filter_map(|(key, row)| Some((copied_key(key)?, row.value.clone()))).collect();
        let copied = self.secondary.rows.iter().filter(|(key, _)| key.scope != Scope::Node || key.path.starts_with(COPIED));
        let mut copied: Vec<(RowKey, Bytes)> = copied.map(|(key, row)| (key.clone(), row.value.clone())).collect();
        copied.sort();
        let mut expected = expected;
        expected.sort();
        assert_eq!(copied, expected);
        let pages = |state: &State| {
            state.pages.iter().filter(|(_, sum)| **sum != PageSum::default()).map(|(id, sum)| (*id, *sum)).collect::<Vec<_>>()
        };
        assert_eq!(pages(&self.secondary), pages(&self.primary));
        assert_eq!(self.secondary.positions, self.primary.positions);
        let role = decode_role(&self.secondary.rows[&copied_role()].value).unwrap();
        assert_eq!(role, self.primary.role);
        // A restore may lower the count of a primary. That of a copy never decreases.
        assert!(self.secondary.key_uses.of(KeyTerm(1)) >= self.primary.key_uses.of(KeyTerm(1)));
    }
}

fn performance_secondary() -> ReplicationRole {
    ReplicationRole::Secondary { set: SetId::new("p"), generation: OURS, sync: SyncState::Streaming }
}

/// Returns the command with which a performance secondary applies a record of its primary.
fn shipped(pair: &Pair, name: u8, value: u8) -> Command {
    let after = pair.primary.positions.performance;
    let record = |wal: WalIndex, value| encode_record(&WalRecord { wal, at: Timestamp(9), ops: vec![put(Scope::Shared, name, value)] });
    let first = after.wal.next();
    Command::Ship { generation: OURS, after, records: vec![record(first, value), record(first.next(), value ^ 1)] }
}

proptest! {
    #[test]
    fn a_copy_follows_any_entries(entries in prop::collection::vec((0..12u8, 0..6u8, 0..4u8, any::<bool>()), 1..40), is_secondary: bool) {
        let mut pair = Pair::new(if is_secondary { performance_secondary() } else { ReplicationRole::Alone });
        for (kind, name, value, is_local) in entries {
            let scope = if is_local || is_secondary { Scope::Local } else { Scope::Shared };
            let key = RowKey::new(scope, format!("m/{name}"));
            let command = match kind {
                0 => write(vec![put(Scope::Node, name, value)]),
                1 => write(vec![Op::Put { key: RowKey::node("sys/restore/u/1"), value: Bytes::from_static(b"chunk") }]),
                2 => write(Vec::new()),
                3 => write(vec![Op::Delete { key }]),
                4 => Command::Write(Batch {
                    preconditions: vec![Precondition::Unchanged { key: key.clone(), since: Some(Revision(9_999)) }],
                    ops: vec![Op::Delete { key }],
                    ..Batch::default()
                }),
                5 if is_secondary => shipped(&pair, name, value),
                6 if is_secondary => {
                    let done = (value > 1).then_some(Position { wal: WalIndex(70 + u64::from(value)), ..Position::default() });
                    Command::Repair { ops: vec![put(Scope::Shared, name, value)], done, at: Timestamp(0), set: SetId::new("p"), generation: OURS }
                }
                7 if !is_secondary => Command::Restore(Restore { upload: value.to_string(), ..Restore::default() }),
                _ => write(vec![put(scope, name, value), put(Scope::Local, name, value)]),
            };
            pair.run(&command);
        }
        pair.assert_equal();
    }
}

#[test]
fn a_copy_accepts_writes_only_from_its_primary() {
    let mut pair = Pair::new(ReplicationRole::Alone);
    for scope in [Scope::Shared, Scope::Local] {
        let outcome = pair.secondary.run(&write(vec![put(scope, 1, 1)])).outcome;
        assert_eq!(outcome, ApplyOutcome::Refused(RejectReason::DrSecondary));
    }
    assert!(matches!(pair.secondary.run(&write(vec![put(Scope::Node, 1, 1)])).outcome, ApplyOutcome::Committed(_)));
    let set_role = Command::SetRole { role: ReplicationRole::Alone, batch: Batch::default() };
    assert_eq!(pair.secondary.run(&set_role).outcome, ApplyOutcome::Refused(RejectReason::DrSecondary));
    pair.run(&write(vec![put(Scope::Shared, 1, 1)]));
    pair.assert_equal();
}

#[test]
fn a_promoted_copy_takes_the_role_and_the_position_of_its_primary() {
    let role = ReplicationRole::Primary { set: SetId::new("p"), generation: Generation(4), state: PrimaryState::Active };
    let mut pair = Pair::new(role);
    pair.run(&write(vec![put(Scope::Shared, 1, 1)]));
    let at = pair.primary.positions.performance;
    let promote = |generation| DrCommand::SetRole {
        role: ReplicationRole::Primary { set: set(), generation, state: PrimaryState::Active },
        performance: Some(ReplicationRole::Primary { set: SetId::new("p"), generation: Generation(5), state: PrimaryState::Active }),
        batch: Batch::default(),
    };
    let refused = pair.secondary.run(&Command::Dr(promote(OURS))).outcome;
    assert_eq!(refused, ApplyOutcome::Refused(RejectReason::StaleGeneration { theirs: OURS, ours: OURS }));
    let dr = pair.secondary.positions.dr;
    assert!(matches!(pair.secondary.run(&Command::Dr(promote(Generation(2)))).outcome, ApplyOutcome::Committed(_)));
    assert_ne!(pair.secondary.positions.dr, dr, "no other cluster has the rows that a promotion changes, so all compare");
    assert_eq!((pair.secondary.positions.performance, pair.secondary.role.generation()), (at, Generation(5)));
    let written = pair.secondary.run(&write(vec![put(Scope::Local, 1, 2)]));
    assert!(!written.dr_records.is_empty(), "it is a DR primary itself");

    let fence = DrCommand::SetRole {
        role: ReplicationRole::Primary { set: set(), generation: OURS, state: PrimaryState::Fenced(Generation(2)) },
        performance: None,
        batch: Batch::default(),
    };
    pair.primary.run(&Command::Dr(fence));
    for scope in [Scope::Shared, Scope::Local] {
        let outcome = pair.primary.run(&write(vec![put(scope, 1, 3)])).outcome;
        assert_eq!(outcome, ApplyOutcome::Refused(RejectReason::Fenced(Generation(2))));
    }
}

#[test]
fn without_dr_replication_nothing_is_recorded() {
    let mut state = State::with(ReplicationRole::Alone);
    let applied = state.run(&write(vec![put(Scope::Shared, 1, 1), put(Scope::Local, 1, 1)]));
    assert!(applied.dr_records.is_empty() && applied.positions.dr == Position { wal: WalIndex(1), ..Position::default() });
}
