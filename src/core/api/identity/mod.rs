//! `identity/`: API of entities, aliases, groups, MFA and OpenID Connect. One file for each type of object.
//!
//! Not here: entities of logins, templated policies (`access::identity`, `access::policy`).

mod aliases;
mod entities;
mod group_aliases;
mod groups;
mod lookup;
mod mfa_enforcements;
mod mfa_methods;
mod mfa_providers;
#[cfg(test)]
mod mfa_tests;
mod mfa_totp;
pub mod oidc;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::access::MountDirectory;
use crate::access::MountInfo;
use crate::access::identity::IdentityStore;
use crate::access::identity::rows::{AliasRow, or_null, page_below};
use crate::access::mfa::Mfa;
use crate::base::SystemBackend;
use crate::mounts::MountTable;
use coffer_barrier::Txn;
use coffer_sdk::entity::{Metadata, check_metadata};
use coffer_sdk::{Call, EngineError, Field, FieldType, Operation, Reply};
use coffer_types::{KeyPrefix, NamespaceId, RowKey, Timestamp, object};

/// Maximum length of a name.
const NAME_BYTES_MAX: usize = 1024;

const ID: Field = Field::new("id", FieldType::Text, "Id of the object to update. Default: the object with the given name, or a new one.");
const NAME: Field = Field::new("name", FieldType::Text, "Name, which is case-insensitive. Default: a generated name.");
const COMMON: &[Field] = &[
    Field::new("metadata", FieldType::Map, "Custom metadata as key-value pairs, which templates can use."),
    Field::new("policies", FieldType::List, "Policies that are added to those of the tokens."),
    Field::refused("scim_client_id", FieldType::Text, NO_SCIM),
    EXTERNAL_ID,
];
const NO_SCIM: &str = "Not supported: Coffer has no SCIM provisioning. Use metadata.";
const EXTERNAL_ID: Field = Field::refused("external_id", FieldType::Text, NO_SCIM);
const ALIAS: &[Field] = &[
    Field::new("name", FieldType::Text, "Name of the user or group at the auth method. Required to create an alias."),
    Field::new("mount_accessor", FieldType::Text, "Accessor of the auth method, which sys/auth returns. Required to create an alias."),
    Field::new("canonical_id", FieldType::Text, "Id of the entity or group that the alias belongs to. Default: a new one."),
];

/// Returns all APIs at `identity/`.
pub fn areas(oidc: oidc::OidcApi, mounts: &Arc<MountTable>, mfa: &Arc<Mfa>) -> Vec<Arc<dyn SystemBackend>> {
    let api = IdentityApi { identities: oidc.identities.clone(), mounts: mounts.clone(), mfa: mfa.clone() };
    let mut areas: Vec<Arc<dyn SystemBackend>> = vec![
        Arc::new(entities::EntityApi(api.clone())),
        Arc::new(aliases::EntityAliasApi(api.clone())),
        Arc::new(groups::GroupApi(api.clone())),
        Arc::new(group_aliases::GroupAliasApi(api.clone())),
        Arc::new(lookup::LookupApi(api.clone())),
        Arc::new(mfa_totp::TotpMethodApi(api.clone())),
        Arc::new(mfa_providers::ProviderMethodApi(api.clone())),
        Arc::new(mfa_methods::MfaMethodApi(api.clone())),
        Arc::new(mfa_enforcements::LoginEnforcementApi(api)),
    ];
    areas.extend(oidc::areas(oidc, mounts.clone()));
    areas
}

/// Dependencies of the APIs at `identity/`.
#[derive(Clone)]
pub struct IdentityApi {
    identities: Arc<IdentityStore>,
    mounts: Arc<MountTable>,
    mfa: Arc<Mfa>,
}

impl IdentityApi {
    /// Returns the auth method with this accessor in the namespace of the request.
    fn method(&self, call: &Call<'_>, accessor: &str) -> Result<MountInfo, EngineError> {
        let is_method = |mount: &MountInfo| {
            mount.accessor == accessor && mount.path.starts_with("auth/") && mount.namespace.id == call.mount.namespace.id
        };
        let mount = self.mounts.facts(accessor).filter(is_method);
        mount.ok_or_else(|| EngineError::Invalid(format!("invalid mount accessor {accessor:?}")))
    }

    /// Returns the properties of an alias.
    fn alias_info(&self, alias: &AliasRow) -> Map<String, Value> {
        // The auth method may have moved to another namespace, and aliases stay behind.
        let mount = self.mounts.facts(&alias.mount_accessor).filter(|mount| mount.namespace.id == NamespaceId::in_suffix(&alias.id));
        object(json!({
            "id": alias.id,
            "canonical_id": alias.canonical_id,
            "name": alias.spelled_name(),
            "mount_accessor": alias.mount_accessor,
            "mount_path": mount.as_ref().map_or("", |mount| &mount.path),
            "mount_type": mount.as_ref().map_or("", |mount| &mount.kind),
            "local": mount.as_ref().is_some_and(|mount| mount.is_local),
            "metadata": or_null(&alias.metadata),
            "custom_metadata": or_null(&alias.custom_metadata),
            "merged_from_canonical_ids": list_or_null(&alias.merged_from),
            "creation_time": Timestamp(alias.created_ms).rfc3339(),
            "last_update_time": Timestamp(alias.updated_ms).rfc3339(),
        }))
    }
}

/// Intercepts requests with ids of other namespaces, which have another suffix: every endpoint serves the objects of its own namespace
/// only. Lookups and deletions get the reply for an object that doesn't exist.
///
/// # Errors
/// For the first such id in the path or the fields of any other request.
pub fn check_ids(call: &Call<'_>) -> Result<Option<Reply>, EngineError> {
    const FIELDS: [&str; 8] =
        ["id", "alias_id", "canonical_id", "entity_id", "to_entity_id", "from_entity_ids", "entity_ids", "conflicting_alias_ids_to_keep"];
    // Assignments may name entities of other namespaces, and never read them.
    if call.path.starts_with("oidc/") {
        return Ok(None);
    }
    let mut ids = vec![call.captures.get("id").to_owned()];
    for field in FIELDS {
        ids.extend(call.data().texts(field)?.unwrap_or_default());
    }
    let namespace = &call.mount.namespace.id;
    match ids.iter().find(|id| !id.is_empty() && NamespaceId::in_suffix(id) != *namespace) {
        Some(_) if call.operation == Operation::Delete || call.path.starts_with("lookup/") => Ok(Some(Reply::empty())),
        Some(id) if call.operation.is_write() => Err(EngineError::Invalid(format!("{id:?} is no id of this namespace"))),
        Some(_) => Err(EngineError::NotFound(String::new())),
        None => Ok(None),
    }
}

/// Returns a list, or `null` if it is empty and clients expect that.
fn list_or_null(list: &[String]) -> Value {
    if list.is_empty() { Value::Null } else { json!(list) }
}

/// Lists the names of entities or groups. Pages are in the order of `index`, which ignores case.
fn list_names(call: &Call<'_>, txn: &mut Txn, index: &KeyPrefix, row_of: fn(&str) -> RowKey) -> Result<Reply, EngineError> {
    #[derive(Deserialize)]
    struct NamedRow {
        name: String,
    }
    let mut page = call.page()?;
    page.after = page.after.map(|name| name.to_lowercase());
    let mut names = Vec::new();
    for lowercase in page_below(txn, index, &page)? {
        let Some(id) = txn.get_json::<String>(&RowKey::of_parts(index.scope, &[&index.path, &lowercase]))? else { continue };
        names.extend(txn.get_json::<NamedRow>(&row_of(&id))?.map(|row| row.name));
    }
    if page.is_all() {
        names.sort_unstable();
    }
    Ok(Reply::keys(names))
}

/// Reads the `name` field.
fn name_in(call: &Call<'_>) -> Result<Option<String>, EngineError> {
    let name = call.data().text("name")?.filter(|name| !name.is_empty());
    if name.as_ref().is_some_and(|name| name.len() > NAME_BYTES_MAX || name.chars().any(char::is_control)) {
        return Err(EngineError::Invalid(format!("name is longer than {NAME_BYTES_MAX} bytes or contains control characters")));
    }
    Ok(name)
}

fn policies_in(call: &Call<'_>) -> Result<Option<Vec<String>>, EngineError> {
    let Some(names) = call.data().texts("policies")? else { return Ok(None) };
    // The names keep their case, or Terraform would plan the same change again. They are normalized when an entity is resolved.
    let names: BTreeSet<&str> = names.iter().map(|name| name.trim()).filter(|name| !name.is_empty()).collect();
    if names.iter().any(|name| name.to_lowercase() == "root") {
        return Err(EngineError::invalid("policies cannot contain root"));
    }
    Ok(Some(names.into_iter().map(str::to_owned).collect()))
}

fn metadata_in(call: &Call<'_>, field: &str) -> Result<Option<Metadata>, EngineError> {
    let Some(metadata) = call.data().text_map(field)? else { return Ok(None) };
    check_metadata(field, &metadata)?;
    Ok(Some(metadata))
}
