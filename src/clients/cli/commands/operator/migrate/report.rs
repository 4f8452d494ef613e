//! Report of a move: first what needs a decision, then what changes, and what is carried.

use serde_json::{Map, Value, json};

use crate::invocation::Invocation;
use crate::output::table;
use coffer_vault_backup::{MigrationReport, NoteKind, RowCounts, Survey};

const WAY_BACK: &str = "Before you switch\n  \
    A later copy back to the old server can't carry new passwords, tokens, certificate authorities,\n  \
    or new versions of transit keys that aren't exportable: see \"Go back\" in docs/tasks/move-in.md.";

pub(super) fn print(run: &Invocation, survey: &Survey, report: &MigrationReport) {
    if run.is_structured() {
        run.print_structured(&structured(survey, report));
    } else {
        run.print(&text(survey, report));
    }
}

fn structured(survey: &Survey, report: &MigrationReport) -> Value {
    let notes = |kind: NoteKind| -> Vec<Value> {
        let notes = report.notes.iter().filter(|(note, _)| note.kind == kind);
        notes.map(|(note, count)| json!({ "subject": note.subject, "text": note.text, "count": count })).collect()
    };
    let carried: Map<String, Value> =
        report.carried.iter().map(|(name, count)| (name.replace(' ', "_").to_lowercase(), json!(count))).collect();
    let mounts: Vec<Value> =
        survey.mounts.iter().map(|mount| json!({ "path": mount.path, "type": mount.kind, "rows": mount.rows })).collect();
    json!({
        "server": survey.server,
        "rows": survey.rows,
        "carried_rows": report.rows.carried,
        "bookkeeping_rows": report.rows.bookkeeping,
        "reported_rows": report.rows.reported,
        "mounts": mounts,
        "carried": carried,
        "decisions": notes(NoteKind::Decision),
        "changes": notes(NoteKind::Change),
        "omitted_notes": report.omitted,
    })
}

/// Formats a number of objects. `plural` ends with its noun, unless "of" or "with" follows the noun.
pub(crate) fn quantity(count: u64, plural: &str) -> String {
    let (noun, rest) = plural.split_at(plural.find(" of ").or_else(|| plural.find(" with ")).unwrap_or(plural.len()));
    match (count, noun.strip_suffix("ies"), noun.strip_suffix('s')) {
        (1, Some(stem), _) => format!("1 {stem}y{rest}"),
        (1, None, Some(singular)) => format!("1 {singular}{rest}"),
        _ => format!("{count} {plural}"),
    }
}

fn text(survey: &Survey, report: &MigrationReport) -> String {
    let carried: Vec<String> = report.carried.iter().map(|(name, count)| quantity(*count, name)).collect();
    let mut out = format!("{}: {} rows, and the keys decrypt all of them.", survey.server, survey.rows);
    for (kind, heading) in [(NoteKind::Decision, "Needs a decision"), (NoteKind::Change, "Changes")] {
        let notes = report.notes.iter().filter(|(note, _)| note.kind == kind);
        let rows: Vec<Vec<String>> = notes
            .map(|(note, count)| {
                let times = if *count > 1 { format!(" ({count} times)") } else { String::new() };
                vec![format!("  {}", note.subject), format!("{}{times}", note.text)]
            })
            .collect();
        if !rows.is_empty() {
            out.push_str(&format!("\n\n{heading}\n{}", table::columns(&rows)));
        }
    }
    if report.omitted > 0 {
        out.push_str(&format!("\n\nNot listed: {}.", quantity(report.omitted, "more objects with notes")));
    }
    let RowCounts { carried: rows, bookkeeping, reported } = report.rows;
    format!(
        "{out}\n\n{WAY_BACK}\n\nCarried: {}.\nRows: {rows} carried, {bookkeeping} bookkeeping of the old server, {reported} in this report.",
        carried.join(", ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_object_is_singular() {
        let texts = [(1, "secrets"), (1, "password policies"), (1, "versions of secrets"), (0, "mounts"), (2, "entities")];
        let expected = ["1 secret", "1 password policy", "1 version of secrets", "0 mounts", "2 entities"];
        assert_eq!(texts.map(|(count, plural)| quantity(count, plural)), expected);
    }

    #[test]
    fn the_report_begins_with_what_needs_a_decision() {
        let survey = Survey { server: "OpenBao 2.6.1".to_owned(), rows: 300, ..Survey::default() };
        let mut report = MigrationReport::default();
        [(); 3].iter().for_each(|()| report.carry("secrets"));
        report.carry("mounts");
        [(); 2].iter().for_each(|()| report.lose("auth/radius/", "no such engine"));
        report.rows = RowCounts { carried: 200, bookkeeping: 98, reported: 2 };
        let text = text(&survey, &report);
        assert!(text.starts_with("OpenBao 2.6.1: 300 rows, and the keys decrypt all of them.\n\nNeeds a decision\n"), "{text}");
        assert!(
            text.ends_with("Carried: 1 mount, 3 secrets.\nRows: 200 carried, 98 bookkeeping of the old server, 2 in this report."),
            "{text}"
        );
        assert!(text.contains("no such engine (2 times)") && !text.contains("Changes"), "{text}");
        let json = structured(&survey, &report);
        assert_eq!((&json["carried"]["secrets"], &json["decisions"][0]["count"]), (&json!(3), &json!(2)));
    }
}
