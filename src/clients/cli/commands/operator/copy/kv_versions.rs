//! Copies a secret of KV version 2: its metadata, and all versions under their numbers and with their states.
//!
//! A server numbers versions itself. A version without a readable value is written as a placeholder, and then destroyed. Each write is a
//! compare-and-set, so a concurrent writer in the target causes an error and no wrong number.

use serde_json::{Value, json};

use super::super::migrate::verify::secret_text::different_names;
use super::kv_history::{History, SETTINGS, State, Version};
use super::report::NoteKind;
use super::scope::Scope;
use super::server::{CopyError, Fields, Server, Step, select};
use super::{fields, kv, kv_undelete, objects};
use crate::call::ApiCall;
use crate::fields::number;

/// Value of a placeholder. The next run recognizes one that an interrupted run has left.
const PLACEHOLDER: &str = r#"{"coffer_placeholder":"this version has no value"}"#;
/// Number of versions that a server keeps by default.
const VERSIONS_DEFAULT: u64 = 10;

/// Changes to the versions that the target has.
#[derive(Default)]
struct Changes {
    undelete: Vec<u64>,
    delete: Vec<u64>,
    destroy: Vec<u64>,
}

struct Secret<'a> {
    scope: &'a Scope<'a>,
    mount: &'a str,
    name: &'a str,
    /// Name in the report.
    subject: String,
    source: History,
}

pub(super) fn copy(scope: &Scope<'_>, mount: &str, name: &str) -> Step {
    let Some(metadata) = scope.source.read(&format!("{mount}metadata/{name}"))? else { return Ok(()) };
    let mut secret = Secret { scope, mount, name, subject: [mount, name].concat(), source: History::new(&metadata) };
    // The values of undeleted versions can be compared only in a second round.
    if secret.copy()? && scope.writes() {
        secret.copy()?;
    }
    Ok(())
}

impl Secret<'_> {
    fn path(&self, endpoint: &str) -> String {
        format!("{}{endpoint}/{}", self.mount, self.name)
    }

    /// Returns whether versions were undeleted, in which case nothing else was written.
    fn copy(&mut self) -> Step<bool> {
        let Some(target) = self.scope.target.read(&self.path("metadata"))?.as_ref().map(History::new) else {
            return self.replace(None).map(|()| false);
        };
        kv_undelete::recover(self.scope, (self.mount, self.name), &mut self.source, &target)?;
        let Self { scope, subject, source, .. } = &*self;
        let changes = match self.compare(&target)? {
            Ok(changes) => changes,
            Err(divergence) => return self.replace(Some(&divergence)).map(|()| false),
        };
        if !changes.undelete.is_empty() {
            self.change_states("undelete", &changes.undelete)?;
            if scope.writes() {
                return Ok(true);
            }
        }
        self.change_states("delete", &changes.delete)?;
        self.change_states("destroy", &changes.destroy)?;
        let different = fields::differences(&source.settings, &target.settings);
        if !different.is_empty() {
            scope.change(subject, Some(&format!("different: {}", different.join(", "))), || self.write_settings(Some(&target.settings)))?;
        }
        if target.current < source.current && self.may_append(target.current) {
            let update = format!("newer versions: {} to {}", target.current + 1, source.current);
            scope.change(subject, Some(&update), || self.append(target.current))?;
        }
        Ok(false)
    }

    /// Compares the versions that the target has. The error tells how the target has diverged.
    fn compare(&self, target: &History) -> Step<Result<Changes, String>> {
        let (scope, mut changes) = (self.scope, Changes::default());
        if target.current > self.source.current {
            return Ok(Err(format!("the target has version {}, which the cluster lacks", target.current)));
        }
        let is_lost = |(number, version): &(&u64, &Version)| version.state == State::Live && !target.versions.contains_key(*number);
        if let Some((number, _)) = self.source.versions.range(..=target.current).find(is_lost) {
            return Ok(Err(format!("the target no longer has version {number}")));
        }
        for (&number, theirs) in &target.versions {
            let ours = self.source.versions.get(&number);
            let value = if theirs.state == State::Live { self.read(&scope.target, number)? } else { Value::Null };
            let is_placeholder = value.get("coffer_placeholder").is_some();
            match (ours.map(|ours| ours.state), theirs.state) {
                // Vault rounds numbers when it returns a version.
                (Some(State::Live), State::Live) if !different_names(&value, &self.read(&scope.source, number)?, true).is_empty() => {
                    return Ok(Err(format!("version {number} has another value in the target")));
                }
                (Some(State::Live), State::Live) => {}
                (Some(State::Live), State::Destroyed) => return Ok(Err(format!("version {number} is destroyed in the target"))),
                (Some(State::Live), State::Deleted) => changes.undelete.push(number),
                (Some(State::Deleted), State::Destroyed) if scope.pass.options.may_undelete => {
                    return Ok(Err(format!("version {number} is destroyed in the target")));
                }
                (Some(State::Deleted), State::Destroyed) => self.note_unreadable(number),
                _ if is_placeholder => changes.destroy.push(number),
                (Some(State::Deleted), State::Live) => changes.delete.push(number),
                (Some(State::Destroyed), State::Live | State::Deleted) => {
                    let is_same_write = ours.is_some_and(|ours| ours.created.is_some() && ours.created == theirs.created);
                    let text = format!("version {number} is destroyed in the cluster, so its value in the target is destroyed unseen");
                    if is_same_write || scope.decide(&self.subject, &text) {
                        changes.destroy.push(number);
                    }
                }
                _ => {}
            }
        }
        Ok(Ok(changes))
    }

    /// Writes the complete secret. With a `divergence`, the one of the target is deleted first.
    fn replace(&self, divergence: Option<&str>) -> Step {
        let scope = self.scope;
        let is_accepted = |why| scope.decide(&self.subject, &format!("diverged: {why}; all its versions in the target are replaced"));
        if !(divergence.is_none_or(is_accepted) & self.may_append(0)) {
            return Ok(());
        }
        scope.change(&self.subject, divergence.map(|_| "all versions are replaced"), || {
            if divergence.is_some() {
                scope.target.send(ApiCall::delete(self.path("metadata")))?;
            }
            let settings = &self.source.settings;
            if self.source.current == 0 || settings.iter().any(|(name, value)| fields::is_set(settings, name) && value != "0s") {
                self.write_settings(None)?;
            }
            self.append(0)
        })
    }

    /// Reports what the versions after `current` lose. Returns whether to write them.
    fn may_append(&self, current: u64) -> bool {
        let mut is_accepted = true;
        for (&number, version) in self.source.versions.range(current + 1..) {
            if version.state == State::Deleted && !self.scope.pass.options.may_undelete {
                is_accepted &= self.scope.decide(&self.subject, &unreadable(number));
            } else if version.state == State::Live && version.expires {
                is_accepted &= self.scope.decide(&self.subject, "the time until its versions are deleted begins again in the target");
            }
        }
        is_accepted
    }

    fn note_unreadable(&self, number: u64) {
        self.scope.note(NoteKind::Loss, &self.subject, &unreadable(number));
    }

    fn append(&self, current: u64) -> Step {
        let (Self { source, .. }, target) = (self, &self.scope.target);
        // After a limit was lowered, a secret has more versions than the target would keep.
        let limit = match number(&source.settings, "max_versions") {
            0 if source.versions.len() > 1 => number(&target.read(&format!("{}config", self.mount))?.unwrap_or_default(), "max_versions"),
            limit => limit,
        };
        let exceeds_limit = source.versions.len() as u64 > if limit == 0 { VERSIONS_DEFAULT } else { limit };
        if exceeds_limit {
            target.write(&self.path("metadata"), json!({ "max_versions": source.versions.len() }))?;
        }
        let mut is_marked = false;
        for number in current + 1..=source.current {
            let state = source.versions.get(&number).map_or(State::Destroyed, |version| version.state);
            let body = match state {
                State::Live => Some(self.read_required(number)?),
                State::Deleted if self.scope.pass.options.may_undelete => {
                    is_marked = true;
                    Some(kv_undelete::while_undeleted(self.scope, (self.mount, self.name), number, || self.read_required(number))?)
                }
                _ => None,
            };
            let value = body.as_deref().map_or(Ok(PLACEHOLDER.as_bytes()), |body| kv::data(kv::data(body)?))?;
            let request = [format!(r#"{{"options":{{"cas":{}}},"data":"#, number - 1).as_bytes(), value, b"}"].concat();
            target.write_raw(&self.path("data"), &request)?;
            if body.is_none() || state == State::Deleted {
                target.write(&self.path(if body.is_none() { "destroy" } else { "delete" }), json!({ "versions": [number] }))?;
            }
        }
        if exceeds_limit || is_marked {
            self.write_settings(Some(&select(&target.read(&self.path("metadata"))?.unwrap_or_default(), &SETTINGS)))?;
        }
        Ok(())
    }

    fn write_settings(&self, old: Option<&Fields>) -> Step {
        let (target, path) = (&self.scope.target, self.path("metadata"));
        target.write(&path, fields::body(&self.source.settings, old))?;
        objects::note_unkept(
            self.scope,
            &self.subject,
            &self.source.settings,
            &select(&target.read(&path)?.unwrap_or_default(), &SETTINGS),
        );
        Ok(())
    }

    fn change_states(&self, endpoint: &str, versions: &[u64]) -> Step {
        if versions.is_empty() {
            return Ok(());
        }
        let write = || self.scope.target.write(&self.path(endpoint), json!({ "versions": versions })).map(drop);
        self.scope.change(&self.subject, Some(&format!("{endpoint} versions {versions:?}")), write)
    }

    fn call(&self, number: u64) -> ApiCall {
        ApiCall::get(self.path("data")).with("version", &number.to_string())
    }

    fn read(&self, server: &Server, number: u64) -> Step<Value> {
        server.find_body(self.call(number))?.map_or(Ok(Value::Null), |body| Ok(server.secret_of(&body)?["data"].clone()))
    }

    fn read_required(&self, number: u64) -> Step<Vec<u8>> {
        let changed = || CopyError::Rejected(format!("version {number} was deleted during the copy: run the command again"));
        self.scope.source.find_body(self.call(number))?.ok_or_else(changed)
    }
}

fn unreadable(number: u64) -> String {
    format!("version {number} is deleted, so its value can't be read without -undelete: the target has it as destroyed")
}
