//! Report of a move: what is carried, what changes, and what needs a decision.

use std::collections::{BTreeMap, BTreeSet};

use super::ledger::{Ledger, RowCounts};

/// Most different notes. Further ones are only counted.
const NOTES_MAX: usize = 10_000;
/// Subject of the decision that stands in for omitted ones.
const OMITTED: &str = "further-losses";

/// Importance of a note.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NoteKind {
    /// Something is lost. The operator accepts it by the subject.
    Decision,
    /// Something works otherwise than before.
    Change,
}

/// Note about something that is not carried as it was.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Note {
    /// Importance.
    pub kind: NoteKind,
    /// API path, or the name of a kind of objects.
    pub subject: String,
    /// Reason, and the consequence.
    pub text: String,
}

/// Report of a move.
#[derive(Clone, Debug, Default)]
pub struct MigrationReport {
    /// Number of carried objects by name, in plural.
    pub carried: BTreeMap<&'static str, u64>,
    /// Notes, each with the number of objects it concerns.
    pub notes: BTreeMap<Note, u64>,
    /// Number of objects whose notes are omitted.
    pub omitted: u64,
    /// Number of rows of the backup by their outcome.
    pub rows: RowCounts,
    /// Subjects of the losses that allow more than before.
    pub(super) restrictions: BTreeSet<String>,
    pub(super) ledger: Ledger,
}

impl MigrationReport {
    /// Counts a carried object.
    pub fn carry(&mut self, objects: &'static str) {
        *self.carried.entry(objects).or_default() += 1;
    }

    /// Adds a loss, which the operator must accept. The row that was decrypted last is counted as reported.
    pub fn lose(&mut self, subject: impl Into<String>, text: impl Into<String>) {
        self.ledger.report_current();
        self.note(Note { kind: NoteKind::Decision, subject: subject.into(), text: text.into() });
    }

    /// Adds the loss of a restriction, which the operator must accept by its name.
    pub fn lose_restriction(&mut self, subject: String, text: &str) {
        self.restrictions.insert(subject.clone());
        self.lose(subject, text);
    }

    /// Reports whether `subject` is that of a lost restriction.
    pub fn is_restriction(&self, subject: &str) -> bool {
        self.restrictions.contains(subject)
    }

    /// Adds a change without a loss.
    pub fn change(&mut self, subject: impl Into<String>, text: impl Into<String>) {
        self.note(Note { kind: NoteKind::Change, subject: subject.into(), text: text.into() });
    }

    fn note(&mut self, note: Note) {
        if self.notes.len() < NOTES_MAX || self.notes.contains_key(&note) || self.is_restriction(&note.subject) {
            *self.notes.entry(note).or_default() += 1;
        } else {
            self.omitted += 1;
            if note.kind == NoteKind::Decision {
                let text = "the report is too long to name these objects, which are not carried".to_owned();
                *self.notes.entry(Note { subject: OMITTED.to_owned(), text, ..note }).or_default() += 1;
            }
        }
    }

    /// Returns the subjects of losses that `accepted` doesn't contain. A folder, such as `auth/radius/`, accepts everything below.
    pub fn undecided(&self, accepted: &[String]) -> Vec<&Note> {
        let is_accepted = |note: &Note| {
            accepted.iter().any(|accepted| {
                let is_covered = accepted == "all" || accepted.ends_with('/') && note.subject.starts_with(accepted.as_str());
                *accepted == note.subject || is_covered && !self.is_restriction(&note.subject)
            })
        };
        self.notes.keys().filter(|note| note.kind == NoteKind::Decision && !is_accepted(note)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loss_needs_a_decision_although_the_report_is_full() {
        let mut report = MigrationReport::default();
        (0..NOTES_MAX).for_each(|number| report.change(number.to_string(), "the lease is irrevocable"));
        report.lose("kv/a", "too large");
        assert_eq!(report.undecided(&[]).iter().map(|note| &*note.subject).collect::<Vec<_>>(), [OMITTED]);
    }

    #[test]
    fn a_lost_restriction_must_be_named() {
        let mut report = MigrationReport::default();
        report.lose_restriction("sys/policies/egp/".to_owned(), "no Sentinel");
        assert_eq!(["all", "sys/", "sys/policies/egp/"].map(|accepted| report.undecided(&[accepted.to_owned()]).len()), [1, 1, 0]);
    }

    #[test]
    fn losses_are_accepted_by_subject_or_folder() {
        let mut report = MigrationReport::default();
        report.lose("auth/radius/", "no such method");
        report.lose("kv/a/b", "too large");
        report.change("batch tokens", "log in again");
        let undecided = |accepted: &[&str]| {
            let accepted: Vec<String> = accepted.iter().map(|text| (*text).to_owned()).collect();
            report.undecided(&accepted).iter().map(|note| note.subject.clone()).collect::<Vec<_>>()
        };
        assert_eq!(undecided(&[]), ["auth/radius/", "kv/a/b"]);
        assert_eq!(undecided(&["kv/", "auth/other/"]), ["auth/radius/"]);
        assert!(undecided(&["all"]).is_empty());
    }
}
