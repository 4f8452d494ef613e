//! Copies entities, groups and aliases. An object of the target is the same if it has the same id, as after a move, or else the same name.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use serde_json::{Value, json};

use super::super::parallel::in_parallel;
use super::fields;
use super::objects::note_unkept;
use super::report::NoteKind;
use super::scope::Scope;
use super::server::{Fields, Step, select};
use crate::call::ApiCall;
use crate::fields::text;

const SETTINGS: [&str; 5] = ["name", "type", "metadata", "policies", "disabled"];
const MEMBERS: [&str; 2] = ["member_entity_ids", "member_group_ids"];
const ALIAS: [&str; 4] = ["name", "mount_accessor", "canonical_id", "custom_metadata"];

pub(super) fn copy_entities_and_groups(scope: &Scope<'_>) -> Step {
    for kind in ["entity", "group"] {
        let (source, target) = scope.list_both(&format!("identity/{kind}/id"))?;
        let unmatched = Mutex::new(target.difference(&source).cloned().collect::<BTreeSet<_>>());
        let claim = |id: &str| unmatched.lock().remove(id);
        // Renamed objects first, because others may have their old names.
        in_parallel(source.intersection(&target), |id| copy_named(scope, kind, id, None))?;
        in_parallel(source.difference(&target), |id| copy_named(scope, kind, id, Some(&claim)))?;
        for id in unmatched.into_inner() {
            let path = format!("identity/{kind}/id/{id}");
            if let Some(Some(object)) = scope.attempt(&path, || scope.target.read(&path))? {
                scope.only_in_target(&subject(kind, &object))?;
            }
        }
    }
    Ok(())
}

fn subject(kind: &str, object: &Fields) -> String {
    format!("identity/{kind}/name/{}", text(object, "name"))
}

/// Reads an object of the cluster by its id, and runs `work` under its name.
fn with_source(scope: &Scope<'_>, kind: &str, id: &str, work: impl FnOnce(&str, Fields) -> Step) -> Step {
    let path = format!("identity/{kind}/id/{id}");
    let Some(Some(source)) = scope.attempt(&path, || scope.source.read(&path))? else { return Ok(()) };
    let subject = match kind {
        "entity" | "group" => subject(kind, &source),
        _ => format!("identity/{kind}/{}{}", text(&source, "mount_path"), text(&source, "name")),
    };
    scope.object(&subject, || work(&subject, source))
}

/// Without `claim`, the target has the id. `claim` reports whether an id of the target belongs to no other object of the cluster.
fn copy_named(scope: &Scope<'_>, kind: &str, id: &str, claim: Option<&(dyn Fn(&str) -> bool + Sync)>) -> Step {
    with_source(scope, kind, id, |subject, source| {
        let target = match claim {
            None => scope.target.read(&format!("identity/{kind}/id/{id}"))?,
            Some(claim) => scope.target.read(subject)?.filter(|target| claim(text(target, "id"))),
        };
        if target.is_none() {
            let text = "new objects get other ids in the target: paths of secrets and applications that contain an id must be changed";
            scope.note(NoteKind::Loss, &format!("identity/{kind}/"), text);
        }
        if let Some(target_id) = write(scope, kind, subject, &select(&source, &SETTINGS), target.as_ref())? {
            scope.map_id(id, &target_id);
        }
        Ok(())
    })
}

/// Creates or updates an object, and returns its id in the target if it has one.
fn write(scope: &Scope<'_>, kind: &str, subject: &str, wanted: &Fields, target: Option<&Fields>) -> Step<Option<String>> {
    let names: Vec<&str> = wanted.keys().map(String::as_str).collect();
    let mut id = target.map(|target| text(target, "id").to_owned());
    let target = target.map(|target| select(target, &names));
    let different = target.as_ref().map(|target| fields::differences(wanted, target));
    if different.as_ref().is_some_and(Vec::is_empty) {
        return Ok(id);
    }
    scope.change(subject, different.map(|names| format!("different: {}", names.join(", "))).as_deref(), || {
        let path = id.as_ref().map_or_else(|| format!("identity/{kind}"), |id| format!("identity/{kind}/id/{id}"));
        let response = scope.target.write(&path, fields::body(wanted, target.as_ref()))?;
        let id = id.get_or_insert_with(|| text(&response, "id").to_owned());
        note_unkept(scope, subject, wanted, &select(&scope.target.read(&format!("identity/{kind}/id/{id}"))?.unwrap_or_default(), &names));
        Ok(())
    })?;
    Ok(id)
}

/// Copies the members of internal groups. Those of external groups are determined at each login.
pub(super) fn copy_members(scope: &Scope<'_>) -> Step {
    let (ids, _) = scope.list_both("identity/group/id")?;
    ids.iter().try_for_each(|id| {
        with_source(scope, "group", id, |subject, source| {
            let source = scope.translate(source);
            let target = scope.target.read(&format!("identity/group/id/{}", text(&source, "id")))?;
            if target.is_some() && text(&source, "type") != "external" {
                write(scope, "group", subject, &select(&source, &MEMBERS), target.as_ref())?;
            }
            Ok(())
        })
    })
}

pub(super) fn copy_aliases(scope: &Scope<'_>) -> Step {
    for (owner, kind) in [("entity", "entity-alias"), ("group", "group-alias")] {
        let (source, target) = scope.list_both(&format!("identity/{kind}/id"))?;
        let unmatched = Mutex::new(target.difference(&source).cloned().collect::<BTreeSet<_>>());
        in_parallel(source.iter(), |id| {
            with_source(scope, kind, id, |subject, alias| {
                let wanted = scope.translate(select(&alias, &ALIAS));
                let existing = if target.contains(id) {
                    scope.target.read(&format!("identity/{kind}/id/{id}"))?
                } else {
                    find_alias(scope, owner, &wanted)?
                };
                if let Some(existing) = &existing {
                    unmatched.lock().remove(text(existing, "id"));
                    let moved = format!("the alias belongs to another {owner} in the target, which loses it");
                    if text(existing, "canonical_id") != text(&wanted, "canonical_id") && !scope.decide(subject, &moved) {
                        return Ok(());
                    }
                }
                if text(&alias, "mount_path").is_empty() {
                    scope.note(NoteKind::Loss, subject, "not carried: its auth method is disabled, so no login uses it");
                    return Ok(());
                }
                write(scope, kind, subject, &wanted, existing.as_ref()).map(drop)
            })
        })?;
        for id in unmatched.into_inner() {
            scope.only_in_target(&format!("identity/{kind}/id/{id}"))?;
        }
    }
    Ok(())
}

/// Returns the alias of the target with the name and mount of `wanted`.
fn find_alias(scope: &Scope<'_>, owner: &str, wanted: &Fields) -> Step<Option<Fields>> {
    let (name, accessor) = (text(wanted, "name"), text(wanted, "mount_accessor"));
    let lookup = ApiCall::post(format!("identity/lookup/{owner}"), json!({ "alias_name": name, "alias_mount_accessor": accessor }));
    let Some(found) = scope.target.find(lookup)? else { return Ok(None) };
    let aliases = found.get("aliases").and_then(Value::as_array).into_iter().flatten().chain(found.get("alias"));
    let mut aliases = aliases.filter_map(Value::as_object).filter(|&alias| text(alias, "mount_accessor") == accessor);
    Ok(aliases.find(|&alias| text(alias, "name").to_lowercase() == name.to_lowercase()).cloned())
}
