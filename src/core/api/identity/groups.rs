//! `identity/group`: group API.

use serde_json::{Map, Value, json};

use super::{COMMON, ID, IdentityApi, NAME, list_names, list_or_null, metadata_in, name_in, policies_in};
use crate::access::identity::groups::{delete_group, set_member_groups};
use crate::access::identity::members::{members, set_members};
use crate::access::identity::rows::{GroupRow, made_up_name, or_null, page_below, put_group};
use crate::base::SystemHandler::SyncHandler;
use crate::base::{SystemApi, SystemEndpoint, identity_keys as keys};
use coffer_barrier::Txn;
use coffer_crypto::entropy::random_uuid;
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::{Call, EngineError, Field, FieldType, Fields, PAGE_FIELDS, ReadScope, Reply};
use coffer_types::{NamespaceId, Timestamp, object};

type Endpoint = SystemEndpoint<GroupApi>;

/// `identity/group`.
pub struct GroupApi(pub(super) IdentityApi);

const MEMBERS: &[Field] = &[
    Field::new(
        "type",
        FieldType::Text,
        "Type of the group: internal, or external if an auth method manages its members. It can't be changed.",
    )
    .with_default("internal"),
    Field::new("member_entity_ids", FieldType::List, "Ids of the member entities. Internal groups only."),
    Field::new(
        "member_group_ids",
        FieldType::List,
        "Ids of the member groups, whose members belong to this group too. Internal groups only.",
    ),
];

static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new("group", &[Update], "Creates or updates a group.", SyncHandler(write_by_fields))
        .fields(Fields::Typed(&[&[ID, NAME], COMMON, MEMBERS]))
        .id("group-create"),
    Endpoint::new("group/id", &[List], "Lists the ids of all groups.", SyncHandler(|api, call, txn| api.list(call, txn)))
        .reads(ReadScope::Transaction)
        .id("group-list-by-id"),
    Endpoint::new("group/id/:id", &[Read], "Reads a group.", SyncHandler(|api, call, txn| api.read(txn, by_id(call))))
        .reads(ReadScope::Transaction)
        .id("group-read-by-id"),
    Endpoint::new("group/id/:id", &[Update], "Updates a group.", SyncHandler(write_by_id))
        .fields(Fields::Typed(&[&[NAME], COMMON, MEMBERS]))
        .id("group-update-by-id"),
    Endpoint::new("group/id/:id", &[Delete], "Deletes a group.", SyncHandler(|_, call, txn| delete(call, txn, by_id(call))))
        .id("group-delete-by-id"),
    Endpoint::new("group/name", &[List], "Lists the names of all groups.", SyncHandler(names))
        .reads(ReadScope::Transaction)
        .fields(Fields::Typed(&[PAGE_FIELDS]))
        .id("group-list-by-name"),
    Endpoint::new(
        "group/name/*name",
        &[Read],
        "Reads a group.",
        SyncHandler(|api, call, txn| by_name(call, txn).and_then(|id| api.read(txn, id))),
    )
    .reads(ReadScope::Transaction)
    .id("group-read-by-name"),
    Endpoint::new("group/name/*name", &[Update], "Creates or updates a group.", SyncHandler(write_by_name))
        .fields(Fields::Typed(&[COMMON, MEMBERS]))
        .id("group-update-by-name"),
    Endpoint::new(
        "group/name/*name",
        &[Delete],
        "Deletes a group.",
        SyncHandler(|_, call, txn| by_name(call, txn).and_then(|id| delete(call, txn, id))),
    )
    .id("group-delete-by-name"),
];

impl SystemApi for GroupApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
    fn has_case_insensitive_names(&self) -> bool {
        true
    }
}

fn by_id(call: &Call<'_>) -> Option<String> {
    Some(call.captures.get("id").to_owned())
}

fn by_name(call: &Call<'_>, txn: &mut Txn) -> Result<Option<String>, EngineError> {
    Ok(txn.get_json(&keys::group_name(&call.mount.namespace.id, call.captures.get("name")))?)
}

fn names(_: &GroupApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    list_names(call, txn, &keys::group_names(&call.mount.namespace.id), keys::group)
}

fn write_by_fields(api: &GroupApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let id = call.data().text("id")?.filter(|id| !id.is_empty());
    write(api, call, txn, id, name_in(call)?)
}

fn write_by_id(api: &GroupApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    write(api, call, txn, by_id(call), name_in(call)?)
}

/// The path alone selects the group, because policies grant access by path.
fn write_by_name(api: &GroupApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    write(api, call, txn, None, Some(call.captures.get("name").to_owned()))
}

fn delete(call: &Call<'_>, txn: &mut Txn, id: Option<String>) -> Result<Reply, EngineError> {
    let Some(id) = id else { return Ok(Reply::empty()) };
    if let Some(row) = txn.get_json::<GroupRow>(&keys::group(&id))? {
        delete_group(txn, &row, call.now)?;
    }
    Ok(Reply::empty())
}

/// Updates the group `id`. Without an id, creates or updates the group `name`.
fn write(api: &GroupApi, call: &Call<'_>, txn: &mut Txn, id: Option<String>, name: Option<String>) -> Result<Reply, EngineError> {
    let data = call.data();
    let existing: Option<GroupRow> = match (&id, &name) {
        (Some(id), _) => Some(txn.get_json(&keys::group(id))?.ok_or_else(|| EngineError::invalid("invalid group ID"))?),
        (None, Some(name)) => match txn.get_json::<String>(&keys::group_name(&call.mount.namespace.id, name))? {
            Some(id) => txn.get_json(&keys::group(&id))?,
            None => None,
        },
        (None, None) => None,
    };
    let is_external = match data.text("type")?.as_deref() {
        None | Some("") => None,
        Some("internal") => Some(false),
        Some("external") => Some(true),
        Some(other) => return Err(EngineError::Invalid(format!("invalid group type {other:?}"))),
    };
    if let (Some(existing), Some(requested)) = (&existing, is_external)
        && existing.is_external != requested
    {
        return Err(EngineError::invalid("group type cannot be changed"));
    }
    let entropy = call.mount.entropy.as_ref();
    let mut row = existing.clone().unwrap_or_else(|| GroupRow {
        id: call.mount.namespace.id.add_suffix(random_uuid(entropy)),
        name: made_up_name("group", entropy),
        is_external: is_external.unwrap_or(false),
        created_ms: call.now.0,
        ..GroupRow::default()
    });
    let (entities, groups) = (data.texts("member_entity_ids")?, data.texts("member_group_ids")?);
    if row.is_external && entities.as_ref().is_some_and(|entities| !entities.is_empty()) {
        return Err(EngineError::invalid("member entities can't be set manually for external groups"));
    }
    if row.is_external && groups.as_ref().is_some_and(|groups| !groups.is_empty()) {
        return Err(EngineError::invalid("member groups can't be set for external groups"));
    }
    if let Some(name) = name {
        let taken: Option<String> = txn.get_json(&keys::group_name(&call.mount.namespace.id, &name))?;
        if taken.is_some_and(|taken| taken != row.id) {
            return Err(EngineError::invalid("group name is already in use"));
        }
        row.name = name;
    }
    if let Some(metadata) = metadata_in(call, "metadata")? {
        row.metadata = metadata;
    }
    if let Some(policies) = policies_in(call)? {
        row.policies = policies;
    }
    if let Some(entities) = entities.filter(|_| !row.is_external) {
        api.check_foreign(call, "entity", &entities)?;
        set_members(txn, &row.id, &entities)?;
    }
    if let Some(groups) = groups.filter(|_| !row.is_external) {
        api.check_foreign(call, "group", &groups)?;
        set_member_groups(txn, &mut row, groups, call.now)?;
    }
    put_group(txn, &mut row, existing.as_ref(), call.now);
    Ok(if existing.is_some() { Reply::empty() } else { Reply::json(json!({ "id": row.id, "name": row.name })) })
}

impl GroupApi {
    /// Rejects members of other namespaces that the caller may not read there.
    fn check_foreign(&self, call: &Call<'_>, kind: &str, members: &[String]) -> Result<(), EngineError> {
        for id in members {
            let namespace = NamespaceId::in_suffix(id);
            let namespaces = self.0.mounts.namespaces()?;
            let path = namespaces.by_id(&namespace).map(|namespace| format!("{}identity/{kind}/id/{id}", namespace.path));
            if namespace != call.mount.namespace.id && !path.is_some_and(|path| call.permissions.allow(Read, &path)) {
                return Err(EngineError::Invalid(format!("invalid {kind} ID {id:?}")));
            }
        }
        Ok(())
    }

    fn list(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        let mut key_info = Map::new();
        for id in page_below(txn, &keys::groups(&call.mount.namespace.id), &call.page()?)? {
            let Some(row) = txn.get_json::<GroupRow>(&keys::group(&id))? else { continue };
            let mut info = object(json!({
                "name": row.name,
                "num_member_entities": members(txn, &id)?.len(),
                "num_parent_groups": row.parents.len(),
            }));
            if let Some(alias) = &row.alias {
                let alias = self.0.alias_info(alias);
                let short = ["id", "name", "mount_accessor", "mount_path", "mount_type"].map(|name| (name.to_owned(), alias[name].clone()));
                info.insert("alias".to_owned(), Value::Object(short.into_iter().collect()));
            }
            key_info.insert(id, Value::Object(info));
        }
        Ok(Reply::key_info(key_info))
    }

    fn read(&self, txn: &mut Txn, id: Option<String>) -> Result<Reply, EngineError> {
        let info = match id {
            Some(id) => self.0.group_info(txn, &id)?,
            None => None,
        };
        Ok(info.map_or_else(Reply::not_found, Reply::data))
    }
}

impl IdentityApi {
    /// Returns the group `id`.
    pub(super) fn group_info(&self, txn: &mut Txn, id: &str) -> Result<Option<Map<String, Value>>, EngineError> {
        let Some(row) = txn.get_json::<GroupRow>(&keys::group(id))? else { return Ok(None) };
        let mut alias = row.alias.as_ref().map(|alias| self.alias_info(alias)).unwrap_or_default();
        alias.remove("local");
        Ok(Some(object(json!({
            "id": row.id,
            "name": row.name,
            "type": if row.is_external { "external" } else { "internal" },
            "metadata": or_null(&row.metadata),
            "policies": list_or_null(&row.policies),
            "member_entity_ids": list_or_null(&members(txn, id)?),
            "member_group_ids": list_or_null(&row.member_groups),
            "parent_group_ids": list_or_null(&row.parents),
            "alias": alias,
            "modify_index": row.writes,
            "namespace_id": NamespaceId::in_suffix(&row.id),
            "creation_time": Timestamp(row.created_ms).rfc3339(),
            "last_update_time": Timestamp(row.updated_ms).rfc3339(),
        }))))
    }
}
