//! State of a pass, and its view of one namespace on both servers.

use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use serde_json::Value;

use super::interrupt;
use super::report::{Mode, Note, NoteKind, Report};
use super::server::{CopyError, Fields, Server, Step};

pub(super) struct Options {
    pub(super) accepted: Vec<String>,
    pub(super) skipped: Vec<String>,
    pub(super) may_undelete: bool,
    pub(super) may_revoke: bool,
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

    pub(super) fn leave_credentials(&self) {
        self.report.lock().leaves_credentials = true;
    }

    pub(super) fn into_report(self) -> Report {
        let mut report = self.report.into_inner();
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

    pub(super) fn child(&self, name: &str) -> Self {
        let namespace = [&self.namespace, name].concat();
        Self { pass: self.pass, source: self.source.in_namespace(&namespace), target: self.target.in_namespace(&namespace), namespace }
    }

    pub(super) fn verifies(&self) -> bool {
        self.pass.mode == Mode::Verify
    }

    pub(super) fn writes(&self) -> bool {
        self.pass.mode == Mode::Write
    }

    /// Runs `work` unless `path` is skipped. Reports a rejected request, after which other objects are still copied.
    pub(super) fn attempt<T>(&self, path: &str, work: impl FnOnce() -> Step<T>) -> Step<Option<T>> {
        interrupt::check()?;
        let subject = [&self.namespace, path].concat();
        if let Some(skipped) = self.pass.options.skipped.iter().find(|skipped| covers(skipped, &subject)) {
            let note = Note { subject: skipped.clone(), text: "neither read nor written".into(), is_accepted: false };
            self.pass.report.lock().add(NoteKind::Skipped, note);
            return Ok(None);
        }
        match work() {
            Ok(result) => return Ok(Some(result)),
            Err(CopyError::Rejected(text)) => self.note(NoteKind::Error, path, &text),
            Err(CopyError::Unsupported(text)) => self.note(NoteKind::Loss, path, &format!("not carried: {text}")),
            Err(error) => return Err(error),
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
        self.pass.report.lock().add(kind, Note { subject: [&self.namespace, path].concat(), text: text.to_owned(), is_accepted });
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

    /// Reports a user, a role, an auth method or a namespace that only the target has. `-revoke` promises that the access which the
    /// cluster has withdrawn ends there too, so it then needs a decision that names the object or its folder.
    pub(super) fn login_only_in_target(&self, path: &str) -> Step {
        if !self.pass.options.may_revoke {
            return self.only_in_target(path);
        }
        let subject = [&self.namespace, path].concat();
        let folder = subject.rfind('/').map_or(&*subject, |end| &subject[..=end]);
        let is_accepted = self.pass.options.accepted.iter().any(|accepted| *accepted == subject || accepted == folder);
        let text = "only in the target, where its logins still work: delete it there, or accept this path by name".to_owned();
        let note = || {
            self.pass.report.lock().add(NoteKind::Loss, Note { subject: subject.clone(), text, is_accepted });
            Ok(())
        };
        self.attempt(path, note).map(drop)
    }

    pub(super) fn only_in_target(&self, path: &str) -> Step {
        if path.starts_with("auth/") && self.pass.options.may_revoke {
            return self.login_only_in_target(path);
        }
        let note = || {
            self.note(NoteKind::OnlyInTarget, path, "deleted in the cluster, or created in the target");
            Ok(())
        };
        self.attempt(path, note).map(drop)
    }

    /// With `-revoke`, calls `revoke` for a mount or namespace that only the target has. All its credentials are missing in the cluster.
    pub(super) fn revoke_below(&self, path: &str, revoke: impl FnOnce(Self) -> Step) -> Step {
        if !self.pass.options.may_revoke {
            return Ok(());
        }
        let scope = Self { source: self.source.clone().absent_if(true), ..self.clone() };
        self.attempt(path, || revoke(scope)).map(drop)
    }

    /// Lists a folder in the cluster and in the target. Both lists are empty after an error, which is reported.
    pub(super) fn list_both(&self, path: &str) -> Step<(BTreeSet<String>, BTreeSet<String>)> {
        let lists = || Ok((self.source.list(path)?, self.target.list(path)?));
        Ok(self.attempt(&format!("{}/", path.trim_end_matches('/')), lists)?.unwrap_or_default())
    }

    pub(super) fn map_id(&self, source: &str, target: &str) {
        if source != target && !source.is_empty() && !target.is_empty() {
            self.pass.ids.lock().insert(source.to_owned(), target.to_owned());
        }
    }

    /// Replaces the ids and accessors of the cluster with those of the target, also inside texts such as templated policies.
    pub(super) fn translate(&self, mut fields: Fields) -> Fields {
        let ids = self.pass.ids.lock();
        fields.values_mut().for_each(|value| translate(&ids, value));
        fields
    }
}

/// Reports whether `pattern` is `subject` or one of its folders.
fn covers(pattern: &str, subject: &str) -> bool {
    pattern == subject || pattern.ends_with('/') && subject.starts_with(pattern)
}

fn translate(ids: &HashMap<String, String>, value: &mut Value) {
    match value {
        Value::String(text) => *text = translate_text(ids, text),
        Value::Array(items) => items.iter_mut().for_each(|item| translate(ids, item)),
        Value::Object(fields) => fields.values_mut().for_each(|field| translate(ids, field)),
        _ => {}
    }
}

fn translate_text(ids: &HashMap<String, String>, mut rest: &str) -> String {
    let word_len = |text: &str| text.find(|c: char| !c.is_ascii_alphanumeric() && c != '-' && c != '_').unwrap_or(text.len());
    let mut translated = String::new();
    while let Some(first) = rest.chars().next() {
        let word = word_len(rest).max(first.len_utf8());
        // An id in a namespace ends with a dot and the id of the namespace.
        let qualified = rest[word..].strip_prefix('.').map(|suffix| word + 1 + word_len(suffix));
        let (id, after) = rest.split_at(qualified.filter(|end| ids.contains_key(&rest[..*end])).unwrap_or(word));
        translated.push_str(ids.get(id).map_or(id, String::as_str));
        rest = after;
    }
    translated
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
        let ids = HashMap::from([("a-1.ns".to_owned(), "b-2.other".to_owned())]);
        assert_eq!(translate_text(&ids, "groups.ids.a-1.ns.name a-1.ns a-1.nsx a-1."), "groups.ids.b-2.other.name b-2.other a-1.nsx a-1.");
    }
}
