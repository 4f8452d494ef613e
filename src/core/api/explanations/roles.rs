//! The policies that roles, users, groups and configurations of auth methods assign, as their own endpoints return them.

use serde_json::Value;

use super::ExplanationsApi;
use crate::access::policy::builtin::DEFAULT;
use crate::mounts::{MountedEngine, all_paths};
use coffer_barrier::Txn;
use coffer_sdk::undo::{Phase, RowKind};
use coffer_sdk::{Body, Call, EngineError, FieldData, MountClass, Operation, Request, WriteScope};
use coffer_types::KeyPrefix;

/// Reports whether a response field has policies. GitHub's mappings call theirs `value`.
fn has_policies(field: &str) -> bool {
    field.ends_with("policies") || field == "value"
}

/// Returns the paths below an auth method of all objects that may assign policies.
pub(super) fn paths(mounted: &MountedEngine, txn: &Txn) -> Result<Vec<String>, EngineError> {
    let Some((kind, _)) = mounted.engine() else { return Ok(Vec::new()) };
    let mount = &mounted.mount;
    let folder = format!("{}/", mount.id);
    let mut paths = Vec::new();
    for (prefix, _) in kind.history.iter().filter(|(_, kind)| matches!(kind, RowKind::Object(Phase::Access | Phase::Settings, _))) {
        let rows = all_paths(txn, &KeyPrefix::new(mount.scope, [&folder, *prefix].concat()))?;
        paths.extend(rows.iter().map(|row| (kind.api_path)(mount, &row.path[folder.len()..])));
    }
    paths.sort_unstable();
    paths.dedup();
    Ok(paths)
}

/// Returns the policies that the object at `path` below an auth method assigns; `None` if it is missing, or of another kind.
pub(super) async fn policies(mounted: &MountedEngine, call: &Call<'_>, txn: &Txn, path: &str) -> Result<Option<Vec<String>>, EngineError> {
    let Some((kind, engine)) = mounted.engine() else { return Ok(None) };
    let endpoint = engine.find(Operation::Read, path).ok().filter(|(route, _)| route.writes == WriteScope::Nothing);
    let Some((route, captures)) = endpoint else { return Ok(None) };
    let mount = &mounted.mount;
    let request = &Request { operation: Operation::Read, data: FieldData::default(), ..call.request.clone() };
    let read = Call { request, operation: Operation::Read, path, route, captures, mount, ..*call };
    let mut reads = txn.fork();
    let Body::Data(data) = engine.handle(&read, &mut reads.storage(&mount.id, mount.scope, kind.local)).await?.body else {
        return Ok(None);
    };
    let data = FieldData(data);
    let fields = Vec::from_iter(data.0.keys().filter(|field| has_policies(field)));
    if fields.is_empty() {
        return Ok(None);
    }
    let mut policies = Vec::new();
    for field in fields {
        policies.extend(data.texts(field)?.unwrap_or_default());
    }
    if data.get("token_no_default_policy") != Some(&Value::Bool(true)) {
        policies.push(DEFAULT.to_owned());
    }
    policies.sort_unstable();
    policies.dedup();
    Ok(Some(policies))
}

/// As [`policies`], for a path in the namespace of the request.
pub(super) async fn policies_at(api: &ExplanationsApi, call: &Call<'_>, txn: &Txn, path: &str) -> Result<Vec<String>, EngineError> {
    let router = api.mounts.router()?;
    let assigned = match router.find(&call.mount.namespace.id, path.trim_matches('/')) {
        Some((mounted, below)) if mounted.class == MountClass::Auth => policies(mounted, call, txn, below).await?,
        _ => None,
    };
    assigned
        .ok_or_else(|| EngineError::Invalid(format!("{path} is no role, user or group of an auth method, such as auth/approle/role/app")))
}
