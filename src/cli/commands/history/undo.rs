//! `undo`: takes back selected changes, page by page.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

use super::{ACCESSOR, ENTITY, FROM, PATH, SCOPES, TO, for_each_page, path_of, selection};
use crate::args::Flag;
use crate::call::ApiCall;
use crate::call_error::CallError;
use crate::client::Client;
use crate::command::{Command, OutputKind};
use crate::failure::{Failure, Outcome};
use crate::fields::{items, number, text, texts};
use crate::invocation::Invocation;

/// Most paths in the last line.
const NAMED_MAX: usize = 10;

pub const COMMANDS: &[Command] = &[Command {
    name: "undo",
    summary: "Take back the changes of a time or a caller, and keep those of others",
    arguments: "",
    examples: &[
        "undo -from=14:07 -to=14:09 -accessor=ID -dry-run",
        "undo -from=-10m -path=secret/app",
        "undo -from=14:07 -mount-paths=pki=pki-restored",
    ],
    flags: &[
        FROM,
        TO,
        ACCESSOR,
        ENTITY,
        PATH,
        Flag::switch("dry-run", "Print the result without changing anything."),
        Flag::switch("force", "Replace later changes of other callers too."),
        Flag::switch("include-undos", "Take back the writes of earlier undos too."),
        Flag::list("include-credentials", "Path whose former password, key, role ID or min_decryption_version returns too. Repeatable."),
        Flag::pairs("mount-paths", "FORMER=NEW: restore a disabled mount at another path. Repeatable."),
        Flag::switch("local", "Undo only the changes in this site's local mounts, autopilot and snapshot schedules."),
    ],
    prints: OutputKind::Format,
    run: undo,
}];

#[derive(Default)]
struct Report {
    pages: usize,
    objects: Vec<Value>,
    unchanged: u64,
    hidden: u64,
    gaps: BTreeSet<String>,
}

impl Report {
    fn add(&mut self, page: &Value) {
        self.pages += 1;
        self.objects.extend_from_slice(items(page, "objects"));
        self.unchanged += number(page, "unchanged");
        self.hidden += number(page, "hidden");
        self.gaps.extend(texts(page, "gaps").map(str::to_owned));
    }

    fn count(&self, action: &str) -> usize {
        self.objects.iter().filter(|object| object["action"] == action).count()
    }

    /// Returns the paths of which a selected change stays. Release 0.2.0 reports only actions.
    fn remaining_paths(&self) -> Vec<&str> {
        let is_complete =
            |object: &Value| object["complete"].as_bool().unwrap_or_else(|| !matches!(text(object, "action"), "kept" | "failed"));
        self.objects.iter().filter(|object| !is_complete(object)).map(path_of).collect()
    }

    fn summary(&self) -> String {
        let counts = ["restored", "deleted", "dependent", "kept", "failed"].map(|action| (self.count(action), action));
        let mut parts: Vec<String> =
            counts.iter().filter(|(count, _)| *count > 0).map(|(count, action)| format!("{count} {action}")).collect();
        parts.extend((self.hidden > 0).then(|| format!("{} left alone, which you may not read or which need sudo", self.hidden)));
        match (&parts[..], self.unchanged) {
            ([], 0) => "no change matches these flags".to_owned(),
            ([], _) => "all selected objects have their former state".to_owned(),
            _ => parts.join(", "),
        }
    }
}

fn line(object: &Value) -> String {
    let notes = texts(object, "notes").collect::<Vec<_>>().join("; ");
    format!("{:<10}{}{}{notes}", text(object, "action"), path_of(object), if notes.is_empty() { "" } else { ": " })
}

fn undo(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    if !run.parsed.has("from") {
        return Err(Failure::local("-from is required: find the first change with the command history"));
    }
    let client = run.client()?;
    let mut fields = selection(run)?;
    let mount_paths: Map<_, _> = run.parsed.pairs("mount-paths").into_iter().map(|(former, new)| (former.to_owned(), new.into())).collect();
    fields.extend(coffer_types::object(json!({
        "dry_run": run.is("dry-run"),
        "force": run.is("force"),
        "include_credentials": run.parsed.list("include-credentials"),
        "mount_paths": mount_paths,
    })));
    // Release 0.2.0 rejects this field.
    fields.extend(run.is("include-undos").then(|| ("include_undos".to_owned(), true.into())));
    check_named_paths(run, &client, fields.clone())?;
    let mut report = Report::default();
    let undone = undo_pages(&client, run.is("local"), &mut fields, |page| {
        items(page, "objects").iter().for_each(|object| run.print_message(&line(object)));
        report.add(page);
    });
    undone.map_err(|error| error.during(&describe_interruption(&report, &fields)))?;
    report.gaps.iter().for_each(|gap| run.warn(gap));
    let remaining = report.remaining_paths();
    let is_complete = remaining.is_empty() && report.hidden == 0 && report.gaps.is_empty();
    if run.is_structured() {
        let Report { objects, unchanged, hidden, gaps, .. } = &report;
        run.print_structured(
            &json!({ "complete": is_complete, "objects": objects, "unchanged": unchanged, "hidden": hidden, "gaps": gaps }),
        );
    }
    run.print_message(&format!("{}: {}.", if run.is("dry-run") { "Dry run" } else { "Done" }, report.summary()));
    if !remaining.is_empty() {
        let (named, others) = remaining.split_at(remaining.len().min(NAMED_MAX));
        let more = if others.is_empty() { String::new() } else { format!(", and {} more", others.len()) };
        run.warn(&format!("Not undone completely, for the reasons above: {}{more}.", named.join(", ")));
    }
    Ok(if is_complete { 0 } else { 2 })
}

fn undo_pages(client: &Client, is_local: bool, fields: &mut Map<String, Value>, mut visit: impl FnMut(&Value)) -> Result<(), CallError> {
    for scope in &SCOPES[usize::from(is_local)..] {
        let call = |fields: &Map<String, Value>| ApiCall::put(format!("{scope}/undo"), fields.clone().into());
        for_each_page(client, fields, call, &mut visit)?;
    }
    Ok(())
}

/// Refuses paths that match nothing. That takes a dry run, because each request sees only one page.
fn check_named_paths(run: &Invocation, client: &Client, mut fields: Map<String, Value>) -> Result<(), Failure> {
    let mut credentials = run.parsed.list("include-credentials").to_vec();
    let mut mounts: Vec<&str> = run.parsed.pairs("mount-paths").into_iter().map(|(former, _)| former).collect();
    if credentials.is_empty() && mounts.is_empty() {
        return Ok(());
    }
    fields.insert("dry_run".to_owned(), true.into());
    let previewed = undo_pages(client, run.is("local"), &mut fields, |page| {
        let is_matched = |field: &str, path: &str| texts(page, field).any(|matched| matched == path.trim_matches('/'));
        credentials.retain(|path| !is_matched("matched_credentials", path));
        mounts.retain(|path| !is_matched("matched_mounts", path));
    });
    previewed.map_err(|error| error.during("Error undoing"))?;
    let cause = match (credentials.first(), mounts.first()) {
        (Some(path), _) => format!("-include-credentials names {path}, which has no selected change"),
        (None, Some(path)) => format!("-mount-paths names {path}, which no selected change has left disabled"),
        (None, None) => return Ok(()),
    };
    Err(Failure::remote(format!("Nothing was changed: {cause}. Correct that flag, or omit it.")))
}

fn describe_interruption(report: &Report, fields: &Map<String, Value>) -> String {
    if report.pages == 0 {
        return "Error undoing".to_owned();
    }
    let times = format!("-from={} -to={}", text(fields, "from"), text(fields, "to"));
    format!("The undo was interrupted. Repeat it with {times} to continue, or add -dry-run to list what is left. The cause")
}
