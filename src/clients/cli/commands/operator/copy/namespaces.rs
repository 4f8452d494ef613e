//! Copies the tree of namespaces, if the target has namespaces.

use serde_json::{Value, json};

use super::report::NoteKind;
use super::scope::Scope;
use super::server::{CopyError, Fields, Step, select};
use super::{fields, issued, mounts};
use crate::call::ApiCall;

/// Returns the namespaces whose contents are copied, parents first.
pub(super) fn copy_all(root: Scope<'_>) -> Step<Vec<Scope<'_>>> {
    let is_supported = !matches!(root.target.find(ApiCall::list("sys/namespaces")), Err(CopyError::Unsupported(_)));
    let (mut scopes, mut pending) = (Vec::new(), vec![root]);
    while let Some(scope) = pending.pop() {
        let (source, target) = scope.list_both("sys/namespaces")?;
        for name in target.difference(&source) {
            scope.login_only_in_target(name)?;
            revoke_credentials(&scope, name)?;
        }
        for name in &source {
            scope.object(name, || {
                if is_supported {
                    pending.push(copy(&scope, name, target.contains(name))?);
                } else {
                    scope.note(NoteKind::Loss, name, "not carried: the target has no namespaces, so it lacks everything in this one");
                }
                Ok(())
            })?;
        }
        scopes.push(scope);
    }
    Ok(scopes)
}

/// Revokes the secret IDs and tokens of a namespace that only the target has, and of its descendants.
fn revoke_credentials(parent: &Scope<'_>, name: &str) -> Step {
    parent.revoke_below(name, |parent| {
        let scope = parent.child(name);
        for (mount, entry) in mounts::read_table(&scope.target, "sys/auth")? {
            mounts::revoke_secret_ids(&scope, &format!("auth/{mount}"), &entry)?;
        }
        issued::compare_tokens(&scope)?;
        scope.target.list("sys/namespaces")?.iter().try_for_each(|child| revoke_credentials(&scope, child))
    })
}

fn copy<'p>(parent: &Scope<'p>, name: &str, exists: bool) -> Step<Scope<'p>> {
    let path = format!("sys/namespaces/{}", name.trim_end_matches('/'));
    let source = select(&parent.source.read(&path)?.unwrap_or_default(), &["custom_metadata"]);
    if exists {
        let target = select(&parent.target.read(&path)?.unwrap_or_default(), &["custom_metadata"]);
        if !fields::differences(&source, &target).is_empty() {
            // A merge patch removes the members that are null.
            let members = |fields: &Fields| fields.get("custom_metadata").and_then(Value::as_object).cloned();
            let mut patch = members(&target).unwrap_or_default();
            patch.values_mut().for_each(|value| *value = Value::Null);
            patch.extend(members(&source).unwrap_or_default());
            let call = ApiCall::patch(&path, json!({ "custom_metadata": patch }));
            parent.change(name, Some("different: custom_metadata"), || parent.target.send(call).map(drop))?;
        }
    } else {
        parent.change(name, None, || parent.target.write(&path, fields::body(&source, None)).map(drop))?;
    }
    let scope = parent.child(name);
    Ok(Scope { target: scope.target.absent_if(!exists && !parent.writes()), ..scope })
}
