//! Report of a pass: what is written, what needs a decision, and what failed. Contains paths and names of fields, but no values.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value, json};

use super::super::migrate::UNDECIDED;
use super::super::migrate::report::quantity;
use crate::invocation::Invocation;
use crate::output::table;

/// Most notes of one kind that are listed. Further ones are only counted.
const LISTED_MAX: usize = 10_000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Plan,
    Write,
    Verify,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum NoteKind {
    Created,
    Updated,
    /// A decision about an object that differs.
    Loss,
    /// A decision about credentials, which `-verify` doesn't count as a difference.
    Credential,
    OnlyInTarget,
    Skipped,
    Error,
}

/// Name in JSON and heading of each kind.
const SECTIONS: [(NoteKind, &str, &str); 7] = [
    (NoteKind::Created, "created", "Missing in the target"),
    (NoteKind::Updated, "updated", "Changes to objects of the target"),
    (NoteKind::OnlyInTarget, "only_in_target", "Only in the target, where they stay"),
    (NoteKind::Skipped, "skipped", "Skipped"),
    (NoteKind::Loss, "losses", "Losses and side effects"),
    (NoteKind::Credential, "credentials", "Credentials that are not carried"),
    (NoteKind::Error, "errors", "Errors"),
];

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Note {
    pub(super) subject: String,
    pub(super) text: String,
    pub(super) is_accepted: bool,
}

#[derive(Default)]
struct Section {
    listed: BTreeSet<Note>,
    omitted: u64,
    /// Number of notes that are not accepted, omitted ones included.
    open: u64,
}

pub(super) struct Report {
    mode: Mode,
    pub(super) objects: u64,
    /// Whether tokens or secret IDs that only the target has stay valid.
    pub(super) leaves_credentials: bool,
    sections: BTreeMap<NoteKind, Section>,
}

impl Report {
    pub(super) fn new(mode: Mode) -> Self {
        Self { mode, objects: 0, leaves_credentials: false, sections: BTreeMap::new() }
    }

    pub(super) fn add(&mut self, kind: NoteKind, note: Note) {
        let section = self.sections.entry(kind).or_default();
        if section.listed.contains(&note) {
            return;
        }
        section.open += u64::from(!note.is_accepted);
        if section.listed.len() < LISTED_MAX {
            section.listed.insert(note);
        } else {
            section.omitted += 1;
        }
    }

    fn count(&self, kind: NoteKind) -> u64 {
        self.sections.get(&kind).map_or(0, |section| section.listed.len() as u64 + section.omitted)
    }

    /// Returns the number of differences for `-verify`, and otherwise that of open decisions.
    fn open(&self) -> u64 {
        let open = |kind| self.sections.get(&kind).map_or(0, |section| section.open);
        match self.mode {
            Mode::Verify => {
                self.count(NoteKind::Created) + self.count(NoteKind::Updated) + open(NoteKind::Loss) + open(NoteKind::OnlyInTarget)
            }
            Mode::Plan | Mode::Write => open(NoteKind::Loss) + open(NoteKind::Credential),
        }
    }

    pub(super) fn exit_code(&self) -> u8 {
        match (self.count(NoteKind::Error), self.open()) {
            (0, 0) => 0,
            (0, _) => UNDECIDED,
            _ => 1,
        }
    }

    pub(super) fn print(&self, run: &Invocation) {
        if run.is_structured() {
            run.print_structured(&self.structured());
        } else {
            run.print(&self.text());
        }
    }

    fn structured(&self) -> Value {
        let mut members = Map::new();
        members.insert("compared".into(), self.objects.into());
        members.insert("written".into(), (self.mode == Mode::Write).into());
        members.insert(if self.mode == Mode::Verify { "differences" } else { "undecided" }.into(), self.open().into());
        for (kind, name, _) in SECTIONS {
            let notes = self.sections.get(&kind).into_iter().flat_map(|section| &section.listed);
            let notes = notes.map(|note| json!({ "subject": note.subject, "text": note.text, "accepted": note.is_accepted }));
            members.insert(name.into(), notes.collect());
        }
        members.insert("omitted_notes".into(), self.sections.values().map(|section| section.omitted).sum::<u64>().into());
        members.into()
    }

    fn text(&self) -> String {
        let (created, updated) = (self.count(NoteKind::Created), self.count(NoteKind::Updated));
        let mut out = format!("Compared {}: ", quantity(self.objects, "objects"));
        out += &match (self.mode, self.open()) {
            (Mode::Verify, 0) => "no differences.".to_owned(),
            (Mode::Verify, open) => format!("{}.", quantity(open, "differences")),
            (Mode::Plan, _) => format!("{created} to create, {} to make.", quantity(updated, "changes")),
            (Mode::Write, _) => format!("{created} created, {} made.", quantity(updated, "changes")),
        };
        if self.mode != Mode::Verify && self.open() > 0 {
            out += &format!(" Not accepted: {}.", quantity(self.open(), "decisions"));
        }
        for (kind, _, heading) in SECTIONS.into_iter().filter(|(kind, ..)| self.mode == Mode::Verify || *kind != NoteKind::Created) {
            let Some(section) = self.sections.get(&kind) else { continue };
            let row =
                |note: &Note| vec![format!("  {}", note.subject), [if note.is_accepted { "(accepted) " } else { "" }, &note.text].concat()];
            out += &format!("\n\n{heading}\n{}", table::columns(&section.listed.iter().map(row).collect::<Vec<_>>()));
            if section.omitted > 0 {
                out += &format!("\n  Not listed: {} more.", section.omitted);
            }
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_decision_beyond_the_listed_ones_still_stops_the_copy() {
        let mut report = Report::new(Mode::Plan);
        let note = |number: usize, is_accepted| Note { subject: number.to_string(), text: String::new(), is_accepted };
        (0..LISTED_MAX).for_each(|number| report.add(NoteKind::Loss, note(number, true)));
        assert_eq!(report.exit_code(), 0);
        report.add(NoteKind::Loss, note(LISTED_MAX, false));
        assert_eq!((report.exit_code(), &report.structured()["omitted_notes"]), (UNDECIDED, &json!(1)));
    }
}
