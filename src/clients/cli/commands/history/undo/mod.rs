//! `undo`: takes back selected changes, and prints the result for each object.

mod pages;

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

use super::{ACCESSOR, ENTITY, FROM, PATH, TO, path_of, selection};
use crate::args::Flag;
use crate::command::{Command, OutputKind};
use crate::failure::{Ending, Failure, Outcome};
use crate::fields::{items, number, text, texts};
use crate::invocation::Invocation;
use pages::JobEnd;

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
        "undo -job=undo-5c1d7f0a93be44e1a2c8",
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
        Flag::text("job", "Id of an undo that your token has started: wait for it, and print its result."),
    ],
    prints: OutputKind::Format,
    run: undo,
}];

#[derive(Default)]
struct Report {
    objects: Vec<Value>,
    /// A job repeats its pages after a failover.
    lines: BTreeSet<String>,
    unchanged: u64,
    hidden: u64,
    gaps: BTreeSet<String>,
}

impl Report {
    /// Returns the lines that are new.
    fn add(&mut self, page: &Value) -> Vec<String> {
        let objects: Vec<&Value> = items(page, "objects").iter().filter(|object| self.lines.insert(line(object))).collect();
        self.objects.extend(objects.iter().copied().cloned());
        self.unchanged += number(page, "unchanged");
        self.hidden += number(page, "hidden");
        self.gaps.extend(texts(page, "gaps").map(str::to_owned));
        objects.into_iter().map(line).collect()
    }

    fn count(&self, action: &str) -> usize {
        self.objects.iter().filter(|object| object["action"] == action).count()
    }

    /// Returns the paths of which a selected change stays.
    fn remaining_paths(&self) -> Vec<&str> {
        self.objects.iter().filter(|object| object["complete"] != true).map(path_of).collect()
    }

    fn summary(&self) -> String {
        let counts = ["restored", "deleted", "dependent", "kept", "failed"].map(|action| (self.count(action), action));
        let mut parts: Vec<String> =
            counts.iter().filter(|(count, _)| *count > 0).map(|(count, action)| format!("{count} {action}")).collect();
        parts.extend((self.hidden > 0).then(|| format!("{} left alone, which you may not read or which need sudo", self.hidden)));
        match (&parts[..], self.unchanged) {
            ([], 0) => "no change matches these flags".to_owned(),
            ([], _) => "all selected objects have their former state".to_owned(),
            (_, 0) => parts.join(", "),
            (_, unchanged) => format!("{}. Already in their former state: {unchanged}", parts.join(", ")),
        }
    }
}

fn line(object: &Value) -> String {
    let notes = texts(object, "notes").collect::<Vec<_>>().join("; ");
    format!("{:<10}{}{}{notes}", text(object, "action"), path_of(object), if notes.is_empty() { "" } else { ": " })
}

fn request_fields(run: &Invocation) -> Result<Map<String, Value>, Failure> {
    if !run.parsed.has("from") {
        return Err(Failure::local("-from is required: find the first change with the command history"));
    }
    let mut fields = selection(run)?;
    let mount_paths: Map<_, _> = run.parsed.pairs("mount-paths").into_iter().map(|(former, new)| (former.to_owned(), new.into())).collect();
    fields.extend(coffer_types::object(json!({
        "dry_run": run.is("dry-run"),
        "force": run.is("force"),
        "include_credentials": run.parsed.list("include-credentials"),
        "mount_paths": mount_paths,
    })));
    // A policy's allowed_parameters may lack this field.
    fields.extend(run.is("include-undos").then(|| ("include_undos".to_owned(), true.into())));
    Ok(fields)
}

fn undo(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    let client = run.client()?;
    let mut report = Report::default();
    let mut visit = |page: &Value| report.add(page).iter().for_each(|line| run.print_message(line));
    let is_dry_run = if let Some(id) = run.text("job") {
        if let Some(other) = COMMANDS[0].flags.iter().find(|flag| flag.name != "job" && run.parsed.has(flag.name)) {
            return Err(Failure::local(format!("-job cannot be combined with -{}: the job has its own options", other.name)));
        }
        match pages::follow_job(&client, id, &mut visit)? {
            JobEnd::Complete { is_dry_run } => is_dry_run,
            JobEnd::ChangedNothing(failure) => return Err(failure),
        }
    } else {
        pages::undo(&client, request_fields(run)?, run.is("local"), &mut visit)?;
        run.is("dry-run")
    };
    report.gaps.iter().for_each(|gap| run.warn(gap));
    let remaining = report.remaining_paths();
    let is_complete = remaining.is_empty() && report.hidden == 0 && report.gaps.is_empty();
    if run.is_structured() {
        let Report { objects, unchanged, hidden, gaps, .. } = &report;
        run.print_structured(
            &json!({ "complete": is_complete, "objects": objects, "unchanged": unchanged, "hidden": hidden, "gaps": gaps }),
        );
    }
    let heading = match (is_dry_run, is_complete) {
        (true, _) => "Dry run",
        (false, true) => "Done",
        (false, false) => "Done in part",
    };
    run.print_message(&format!("{heading}: {}.", report.summary()));
    let mut left = Vec::new();
    if !remaining.is_empty() {
        let (named, others) = remaining.split_at(remaining.len().min(NAMED_MAX));
        let more = if others.is_empty() { String::new() } else { format!(", and {} more", others.len()) };
        left.push(format!("Not undone completely, for the reasons above: {}{more}.", named.join(", ")));
    }
    if !report.gaps.is_empty() {
        left.push("The undo may be incomplete: changes in the gaps above are not in the history, and stay.".to_owned());
    }
    if report.hidden > 0 {
        left.push(format!("You may not read {} changed object(s), which stay as they are.", report.hidden));
    }
    Ok(if is_complete { Ending::Complete } else { Ending::Partial(left.join("\n")) })
}
