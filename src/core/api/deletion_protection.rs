//! The field `deletion_protection` of mounts and namespaces.

use crate::mounts::{MountConfig, MountEntry};
use coffer_sdk::{Call, EngineError, Field, FieldData, FieldType};
use coffer_types::{Namespace, Scope};

pub(crate) const FIELD: Field =
    Field::new(MountConfig::DELETION_PROTECTION, FieldType::Flag, "Whether deletion is refused. Turning it off requires sudo.")
        .with_default("false");

const NEEDS_SUDO: &str = "turning deletion_protection off requires the sudo capability on this path";
const LOCAL_IN_NAMESPACE: &str =
    "a local mount in a namespace cannot have deletion_protection, because another site can delete the namespace: protect the namespace";

/// Returns the field of a request. A new mount has it at the top level or in `config`.
pub(crate) fn requested(data: &FieldData) -> Result<Option<bool>, EngineError> {
    let config = data.get("config").and_then(|config| config.as_object()).cloned().unwrap_or_default();
    Ok(data.flag(FIELD.name)?.max(FieldData(config).flag(FIELD.name)?))
}

/// Returns the setting after a request for an object that `is_protected`.
pub(super) fn updated(call: &Call<'_>, is_protected: bool) -> Result<bool, EngineError> {
    match requested(call.data())? {
        Some(false) if is_protected && !call.has_sudo() => Err(EngineError::Forbidden(NEEDS_SUDO.to_owned())),
        requested => Ok(requested.unwrap_or(is_protected)),
    }
}

pub(super) fn update_mount(call: &Call<'_>, scope: Scope, row: &mut MountEntry) -> Result<(), EngineError> {
    let is_protected = updated(call, row.config.is_protected())?;
    row.config.set_flag(MountConfig::DELETION_PROTECTION, is_protected);
    check_location(&call.mount.namespace, scope, row)
}

pub(super) fn check_location(namespace: &Namespace, scope: Scope, row: &MountEntry) -> Result<(), EngineError> {
    if row.config.is_protected() && scope == Scope::Local && !namespace.is_root() {
        return Err(EngineError::invalid(LOCAL_IN_NAMESPACE));
    }
    Ok(())
}
