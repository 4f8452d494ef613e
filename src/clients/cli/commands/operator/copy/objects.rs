//! Copies objects that are a set of fields, and reads each write back.

use std::sync::OnceLock;

use super::super::parallel::in_parallel;
use super::fields::{self, is_set};
use super::kinds::{Carry, Kind};
use super::report::NoteKind;
use super::scope::Scope;
use super::server::{CopyError, Fields, Server, Step};
use crate::fields::text;

/// Policies that a server has by itself, and that can't be written or deleted.
const BUILT_IN: [&str; 4] =
    ["sys/policies/acl/root", "sys/policies/acl/default-ceiling", "sys/policies/acl/control-group", "sys/policies/acl/response-wrapping"];
/// Texts that replace a password in the URL of a database.
const MASKS: [&str; 2] = [":xxxxx@", "*****"];

/// Copies the objects below `mount`. Returns whether the target has all credentials and keys that later objects depend on.
pub(super) fn copy_mount(scope: &Scope<'_>, mount: &str, kinds: &[Kind]) -> Step<bool> {
    let lacking = OnceLock::<String>::new();
    for kind in kinds {
        let dependency = lacking.get().filter(|_| kind.is_dependent).cloned();
        let copy = |path: String| scope.object(&path, || Object { scope, kind, path: &path }.copy(dependency.as_deref(), &lacking));
        let path_of = |name: &str| [mount, &kind.path.replace("{}", name)].concat();
        if kind.list.is_empty() {
            copy(path_of(""))?;
            continue;
        }
        let (source, target) = list_nested(scope, &[mount, kind.list].concat())?;
        let is_own = |path: &String| !BUILT_IN.contains(&path.as_str());
        in_parallel(source.iter().map(|name| path_of(name)).filter(is_own), copy)?;
        if kind.path.ends_with("{}") {
            target.iter().map(|name| path_of(name)).filter(is_own).try_for_each(|path| scope.only_in_target(&path))?;
        }
    }
    Ok(lacking.get().is_none())
}

pub(super) fn copy_kinds(scope: &Scope<'_>, mount: &str, kinds: &[Kind]) -> Step {
    copy_mount(scope, mount, kinds).map(drop)
}

/// Returns the names of the cluster, and those of only the target. Names of LDAP roles have folders.
fn list_nested(scope: &Scope<'_>, list: &str) -> Step<(Vec<String>, Vec<String>)> {
    let (mut names, mut others, mut folders) = (Vec::new(), Vec::new(), vec![String::new()]);
    while let Some(folder) = folders.pop() {
        let (source, mut target) = scope.list_both(format!("{list}/{folder}").trim_end_matches('/'))?;
        // Settings are named after headers, which are case-insensitive.
        target.retain(|name| !(source.contains(name) || list.starts_with("sys/config/") && source.contains(&name.to_lowercase())));
        others.extend(target.iter().map(|name| [folder.as_str(), name].concat()));
        for name in source {
            if name.ends_with('/') { &mut folders } else { &mut names }.push([folder.as_str(), &name].concat());
        }
    }
    Ok((names, others))
}

struct Object<'a> {
    scope: &'a Scope<'a>,
    kind: &'a Kind,
    path: &'a str,
}

impl Object<'_> {
    /// `dependency` is the path of an object that this one needs and the target lacks. `lacking` receives such a path.
    fn copy(&self, dependency: Option<&str>, lacking: &OnceLock<String>) -> Step {
        let Self { scope, kind, path } = *self;
        let Some(mut source) = self.read(&scope.source)? else { return Ok(()) };
        let is_unused = kind.list.is_empty() && !source.keys().any(|name| is_set(&source, name));
        let mut target = match self.read(&scope.target) {
            Err(CopyError::Unsupported(_)) if is_unused => return Ok(()),
            result => result?,
        };
        let carry = carry_of(kind, &source);
        if (is_unused && target.is_none() && !matches!(carry, Carry::NeedsSecret(..))) || (kind.is_preliminary && target.is_some()) {
            return Ok(());
        }
        let id = text(&source, kind.id).to_owned();
        source.remove(kind.id);
        self.map_id(&id, target.as_mut());
        // By default, each server is its own issuer.
        if scope.pass.source_addresses.iter().any(|address| !address.is_empty() && text(&source, "issuer") == address) {
            source.remove("issuer");
        }
        let mut source = scope.translate(source);
        let additions = fields::remove_additions(&mut source, target.as_ref());
        if !additions.is_empty()
            && !scope.decide(path, &format!("the target has the object without these settings: {}", additions.join(", ")))
        {
            return Ok(());
        }
        let different = target.as_ref().map(|target| fields::differences(&source, target));
        let has_secret = matches!(carry, Carry::WithoutSecret(..) | Carry::NeedsSecret(..) | Carry::OnlyUpdated(_));
        if has_secret && !is_configured(carry, target.as_ref()) {
            lacking.get_or_init(|| path.to_owned());
        }
        self.note_credential(carry, target.as_ref());
        if different.as_ref().is_some_and(Vec::is_empty) {
            return Ok(());
        }
        if let Some(target) = target.as_ref().filter(|target| scope.verifies() && fields::is_changed_by_target(&source, target)) {
            note_unkept(scope, path, &source, target);
            return Ok(());
        }
        let update = different.map(|names| format!("different: {}", names.join(", ")));
        if !self.may_write(carry, update.as_deref(), dependency) {
            return Ok(());
        }
        scope.change(path, update.as_deref(), || {
            let mut body = fields::body(&source, target.as_ref());
            if carry == Carry::User && target.is_none() {
                body.insert("password".into(), random_password()?.into());
            }
            scope.target.write(path, body)?;
            let mut written = self.read(&scope.target)?.unwrap_or_default();
            self.map_id(&id, Some(&mut written));
            note_unkept(scope, path, &source, &written);
            Ok(())
        })
    }

    fn read(&self, server: &Server) -> Step<Option<Fields>> {
        Ok(server.read(self.path)?.map(|mut fields| {
            fields.retain(|name, _| !self.kind.ignored.contains(&name.as_str()));
            fields::remove_older_names(&mut fields);
            (self.kind.shape)(&mut fields);
            fields
        }))
    }

    fn map_id(&self, id: &str, target: Option<&mut Fields>) {
        if let Some(target) = target {
            self.scope.map_id(id, text(target, self.kind.id));
            target.remove(self.kind.id);
        }
    }

    fn note_credential(&self, carry: Carry, target: Option<&Fields>) {
        let (scope, path) = (self.scope, self.path);
        let note = |path: &str, text: &str| scope.note(NoteKind::Credential, path, text);
        match (carry, is_configured(carry, target)) {
            (Carry::WithoutSecret(name, _) | Carry::NeedsSecret(name, _), true) => {
                note(path, &format!("no API returns {name}: the target keeps its own, which is outdated after a change or rotation"));
            }
            (Carry::WithoutSecret(name, _), false) => note(path, &format!("no API returns {name}: the target has the object without")),
            (Carry::User, true) => {
                let folder = path.rsplit_once('/').map_or(path, |(folder, _)| folder);
                note(&format!("{folder}/"), "no API returns passwords: users that the target has keep the password they had there");
            }
            (Carry::User, false) => note(path, "no API returns the password: the user can't log in until one is set in the target"),
            (Carry::Rotated, true) => {
                note(path, "if the cluster has rotated the credential, the target returns an old one until it rotates")
            }
            (Carry::Regenerated(loss), false) => note(path, loss),
            _ => {}
        }
    }

    /// Reports why an object that differs is not written, or the side effect of writing it.
    fn may_write(&self, carry: Carry, update: Option<&str>, dependency: Option<&str>) -> bool {
        let consequence = match (carry, dependency) {
            (Carry::Never(consequence), _) => consequence.to_owned(),
            (Carry::OnlyUpdated(consequence), _) if update.is_none() => consequence.to_owned(),
            (Carry::NeedsSecret(name, _), _) => format!("no API returns {name}: write the object in the target by hand"),
            (_, Some(dependency)) => format!("it depends on {dependency}: complete that in the target, and run the command again"),
            (Carry::Rotated, None) => {
                let effect = "when this is written, the target rotates the live credential, and the one that clients have stops working";
                return self.scope.decide(self.path, effect);
            }
            _ => return true,
        };
        self.scope.note(NoteKind::Loss, self.path, &format!("not carried ({}): {consequence}", update.unwrap_or("missing")));
        false
    }
}

/// Returns how this object is carried, which depends on whether it has a credential.
fn carry_of(kind: &Kind, source: &Fields) -> Carry {
    match kind.carry {
        Carry::WithoutSecret(name, _) if MASKS.iter().any(|mask| text(source, "connection_url").contains(mask)) => {
            Carry::NeedsSecret(name, "")
        }
        Carry::WithoutSecret(_, field) | Carry::NeedsSecret(_, field) if !field.is_empty() && !is_set(source, field) => Carry::Complete,
        carry => carry,
    }
}

/// Reports whether the target has the object. Some endpoints return defaults until they are written.
fn is_configured(carry: Carry, target: Option<&Fields>) -> bool {
    target.is_some_and(|target| match carry {
        Carry::WithoutSecret(_, field) | Carry::NeedsSecret(_, field) => field.is_empty() || is_set(target, field),
        _ => true,
    })
}

/// Reports the fields that the target has accepted, but returns with other values.
pub(super) fn note_unkept(scope: &Scope<'_>, path: &str, source: &Fields, written: &Fields) {
    let names = fields::differences(source, written);
    if !names.is_empty() {
        scope.note(NoteKind::Loss, path, &format!("the target ignores or changes these settings: {}", names.join(", ")));
    }
}

fn random_password() -> Step<String> {
    let mut bytes = [0; 24];
    getrandom::fill(&mut bytes).map_err(|error| CopyError::Unavailable(format!("generate a password: {error}")))?;
    Ok(hex::encode(bytes))
}
