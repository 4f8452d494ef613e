//! State of a pass, and its view of one namespace on both servers.

use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;

use serde_json::Value;

use super::report::{Mode, Note, NoteKind, Report};
use super::server::{Fields, Server, Step, Stop};

/// Number of objects that are copied at the same time.
const WORKERS: usize = 8;

pub(super) struct Options {
    pub(super) accepted: Vec<String>,
    pub(super) skipped: Vec<String>,
    pub(super) may_undelete: bool,
}

pub(super) struct Pass<'o> {
    mode: Mode,
    pub(super) options: &'o Options,
    pub(super) source_addresses: [String; 2],
    objects: AtomicU64,
    report: Mutex<Report>,
    /// Ids and accessors of the target by those of the cluster, where they differ.
    ids: Mutex<HashMap<String, String>>,
}

impl<'o> Pass<'o> {
    pub(super) fn new(mode: Mode, options: &'o Options, source_addresses: [String; 2]) -> Self {
        Self { mode, options, source_addresses, objects: AtomicU64::new(0), report: Mutex::new(Report::new(mode)), ids: Mutex::default() }
    }

    pub(super) fn objects(&self) -> u64 {
        self.objects.load(Ordering::Relaxed)
    }

    pub(super) fn into_report(self) -> Report {
        let mut report = self.report.into_inner().unwrap_or_else(PoisonError::into_inner);
        report.objects = self.objects.into_inner();
        report
    }
}

#[derive(Clone)]
pub(super) struct Scope<'p> {
    pub(super) pass: &'p Pass<'p>,
    pub(super) source: Server,
    pub(super) target: Server,
    /// Path with the final slash. Empty for root.
    pub(super) namespace: String,
}

impl<'p> Scope<'p> {
    pub(super) fn root(pass: &'p Pass<'p>, source: &Server, target: &Server) -> Self {
        Self { pass, source: source.clone(), target: target.clone(), namespace: String::new() }
    }

    pub(super) fn writes(&self) -> bool {
        self.pass.mode == Mode::Write
    }

    /// Runs `work` unless `path` is skipped. Reports a rejected request, after which other objects are still copied.
    pub(super) fn attempt<T>(&self, path: &str, work: impl FnOnce() -> Step<T>) -> Step<Option<T>> {
        let subject = [&self.namespace, path].concat();
        if let Some(skipped) = self.pass.options.skipped.iter().find(|skipped| covers(skipped, &subject)) {
            let note = Note { subject: skipped.clone(), text: "neither read nor written".into(), is_accepted: false };
            lock(&self.pass.report).add(NoteKind::Skipped, note);
            return Ok(None);
        }
        match work() {
            Ok(result) => return Ok(Some(result)),
            Err(Stop::Rejected(text)) => self.note(NoteKind::Error, path, &text),
            Err(Stop::Unsupported(text)) => self.note(NoteKind::Loss, path, &format!("not carried: {text}")),
            Err(stop) => return Err(stop),
        }
        Ok(None)
    }

    /// Like [`Self::attempt`], and counts an object.
    pub(super) fn object(&self, path: &str, work: impl FnOnce() -> Step) -> Step {
        let counted = || {
            self.pass.objects.fetch_add(1, Ordering::Relaxed);
            work()
        };
        self.attempt(path, counted).map(drop)
    }

    pub(super) fn note(&self, kind: NoteKind, path: &str, text: &str) {
        let can_be_accepted = matches!(kind, NoteKind::Loss | NoteKind::Credential | NoteKind::OnlyInTarget);
        let is_accepted = can_be_accepted && self.is_accepted(path);
        lock(&self.pass.report).add(kind, Note { subject: [&self.namespace, path].concat(), text: text.to_owned(), is_accepted });
    }

    fn is_accepted(&self, path: &str) -> bool {
        let subject = [&self.namespace, path].concat();
        self.pass.options.accepted.iter().any(|accepted| accepted == "all" || covers(accepted, &subject))
    }

    /// Reports a write that destroys data or has a side effect. Returns whether to continue with the object.
    pub(super) fn decide(&self, path: &str, text: &str) -> bool {
        self.note(NoteKind::Loss, path, text);
        !self.writes() || self.is_accepted(path)
    }

    /// Runs `write` if this pass writes, and reports the object as created, or with the text of `update`.
    pub(super) fn change(&self, path: &str, update: Option<&str>, write: impl FnOnce() -> Step) -> Step {
        if self.writes() {
            write()?;
        }
        self.note(if update.is_some() { NoteKind::Updated } else { NoteKind::Created }, path, update.unwrap_or("missing"));
        Ok(())
    }

    pub(super) fn only_in_target(&self, path: &str) -> Step {
        let note = || {
            self.note(NoteKind::OnlyInTarget, path, "deleted in the cluster, or created in the target");
            Ok(())
        };
        self.attempt(path, note).map(drop)
    }

    /// Lists a folder in the cluster and in the target. Both lists are empty after an error, which is reported.
    pub(super) fn list_both(&self, path: &str) -> Step<(BTreeSet<String>, BTreeSet<String>)> {
        let lists = || Ok((self.source.list(path)?, self.target.list(path)?));
        Ok(self.attempt(&format!("{}/", path.trim_end_matches('/')), lists)?.unwrap_or_default())
    }

    pub(super) fn map_id(&self, source: &str, target: &str) {
        if source != target && !source.is_empty() && !target.is_empty() {
            lock(&self.pass.ids).insert(source.to_owned(), target.to_owned());
        }
    }

    /// Replaces the ids and accessors of the cluster with those of the target, also inside texts such as templated policies.
    pub(super) fn translate(&self, mut fields: Fields) -> Fields {
        let ids = lock(&self.pass.ids);
        fields.values_mut().for_each(|value| translate(&ids, value));
        fields
    }
}

/// Runs `work` for all items, several at a time. Stops at the first error.
pub(super) fn in_parallel<T>(items: impl Iterator<Item = T> + Send, work: impl Fn(T) -> Step + Sync) -> Step {
    let (items, has_failed) = (Mutex::new(items.fuse()), AtomicBool::new(false));
    let next = || if has_failed.load(Ordering::Relaxed) { None } else { lock(&items).next() };
    let worker = || std::iter::from_fn(next).try_for_each(&work).inspect_err(|_| has_failed.store(true, Ordering::Relaxed));
    thread::scope(|threads| {
        let workers: Vec<_> = (0..WORKERS).map(|_| threads.spawn(worker)).collect();
        workers.into_iter().try_for_each(|worker| worker.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })
}

/// Reports whether `pattern` is `subject` or one of its folders.
fn covers(pattern: &str, subject: &str) -> bool {
    pattern == subject || pattern.ends_with('/') && subject.starts_with(pattern)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn translate(ids: &HashMap<String, String>, value: &mut Value) {
    let is_separator = |c: char| !c.is_ascii_alphanumeric() && c != '-' && c != '_';
    match value {
        Value::String(text) => {
            let parts = text.split_inclusive(is_separator).map(|part| part.split_at(part.trim_end_matches(is_separator).len()));
            *text = parts.flat_map(|(word, separator)| [ids.get(word).map_or(word, String::as_str), separator]).collect();
        }
        Value::Array(items) => items.iter_mut().for_each(|item| translate(ids, item)),
        Value::Object(fields) => fields.values_mut().for_each(|field| translate(ids, field)),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_complete_ids_are_translated() {
        let ids = HashMap::from([("auth_a_1".to_owned(), "auth_a_2".to_owned()), ("auth_a_2".to_owned(), "auth_a_3".to_owned())]);
        let mut value = json!(["é/{{identity.entity.aliases.auth_a_1.name}}", { "a": "auth_a_2" }, "auth_a_11", 1]);
        translate(&ids, &mut value);
        assert_eq!(value, json!(["é/{{identity.entity.aliases.auth_a_2.name}}", { "a": "auth_a_3" }, "auth_a_11", 1]));
    }
}
