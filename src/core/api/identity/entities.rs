//! `identity/entity`: entity API.

use serde_json::{Map, Value, json};

use super::{COMMON, ID, IdentityApi, NAME, list_names, list_or_null, metadata_in, name_in, policies_in};
use crate::access::identity::merge::{Merge, merge};
use crate::access::identity::resolve;
use crate::access::identity::rows::{
    EntityRow, aliases_of, aliases_of_page, delete_entities, delete_entity, made_up_name, or_null, page_below, put_entity,
};
use crate::base::SystemHandler::SyncHandler;
use crate::base::{SystemApi, SystemEndpoint, identity_keys as keys};
use coffer_barrier::Txn;
use coffer_crypto::entropy::random_uuid;
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::{Call, EngineError, Field, FieldType, Fields, PAGE_FIELDS, ReadScope, Reply};
use coffer_types::{NamespaceId, Timestamp, object};

type Endpoint = SystemEndpoint<EntityApi>;

/// `identity/entity`.
pub struct EntityApi(pub(super) IdentityApi);

const DISABLED: &[Field] =
    &[Field::new("disabled", FieldType::Flag, "Whether logins and all tokens of the entity are refused.").with_default("false")];
const MERGE: Fields = Fields::Typed(&[&[
    Field::new(
        "from_entity_ids",
        FieldType::List,
        "Ids of the entities to merge. They are deleted, and their ids refer to the remaining entity. Required.",
    ),
    Field::new("to_entity_id", FieldType::Text, "Id of the remaining entity. Required."),
    Field::new(
        "conflicting_alias_ids_to_keep",
        FieldType::List,
        "Ids of the aliases to keep if both entities have one at the same mount. Required in that case.",
    ),
    Field::new("force", FieldType::Flag, "Keeps the TOTP key of to_entity_id if both entities have one for a method."),
]]);

static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new("entity", &[Update], "Creates or updates an entity.", SyncHandler(|api, call, txn| api.write(call, txn, None)))
        .fields(Fields::Typed(&[&[ID, NAME], COMMON, DISABLED]))
        .id("entity-create"),
    Endpoint::new("entity/batch-delete", &[Update], "Deletes entities.", SyncHandler(batch_delete))
        .fields(Fields::Typed(&[&[Field::new("entity_ids", FieldType::List, "Ids of the entities to delete. Required.")]]))
        .id("entity-batch-delete"),
    Endpoint::new("entity/merge", &[Update], "Merges entities into one.", SyncHandler(merge_entities)).fields(MERGE).id("entity-merge"),
    Endpoint::new("entity/id", &[List], "Lists the ids of all entities.", SyncHandler(|api, call, txn| api.list(call, txn)))
        .reads(ReadScope::Transaction)
        .id("entity-list-by-id"),
    Endpoint::new(
        "entity/id/:id",
        &[Read],
        "Reads an entity.",
        SyncHandler(|api, call, txn| api.read(txn, Some(call.captures.get("id").to_owned()))),
    )
    .reads(ReadScope::Transaction)
    .id("entity-read-by-id"),
    Endpoint::new("entity/id/:id", &[Update], "Updates an entity.", SyncHandler(|api, call, txn| api.write(call, txn, by_id(call))))
        .fields(Fields::Typed(&[&[NAME], COMMON, DISABLED]))
        .id("entity-update-by-id"),
    Endpoint::new("entity/id/:id", &[Delete], "Deletes an entity.", SyncHandler(|_, call, txn| delete(txn, by_id(call))))
        .id("entity-delete-by-id"),
    Endpoint::new("entity/name", &[List], "Lists the names of all entities.", SyncHandler(names))
        .reads(ReadScope::Transaction)
        .fields(Fields::Typed(&[PAGE_FIELDS]))
        .id("entity-list-by-name"),
    Endpoint::new(
        "entity/name/*name",
        &[Read],
        "Reads an entity.",
        SyncHandler(|api, call, txn| by_name(call, txn).and_then(|id| api.read(txn, id))),
    )
    .reads(ReadScope::Transaction)
    .id("entity-read-by-name"),
    Endpoint::new("entity/name/*name", &[Update], "Creates or updates an entity.", SyncHandler(write_by_name))
        .fields(Fields::Typed(&[COMMON, DISABLED]))
        .id("entity-update-by-name"),
    Endpoint::new(
        "entity/name/*name",
        &[Delete],
        "Deletes an entity.",
        SyncHandler(|_, call, txn| by_name(call, txn).and_then(|id| delete(txn, id))),
    )
    .id("entity-delete-by-name"),
];

impl SystemApi for EntityApi {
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
    Ok(txn.get_json(&keys::entity_name(&call.mount.namespace.id, call.captures.get("name")))?)
}

fn names(_: &EntityApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    list_names(call, txn, &keys::entity_names(&call.mount.namespace.id), keys::entity)
}

fn write_by_name(api: &EntityApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let id = by_name(call, txn)?;
    api.write_named(call, txn, id, Some(call.captures.get("name").to_owned()))
}

fn delete(txn: &mut Txn, id: Option<String>) -> Result<Reply, EngineError> {
    let Some(id) = id else { return Ok(Reply::empty()) };
    if let Some(row) = txn.get_json::<EntityRow>(&keys::entity(&id))? {
        delete_entity(txn, &row)?;
    }
    Ok(Reply::empty())
}

fn batch_delete(_: &EntityApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let ids = call.data().texts("entity_ids")?.filter(|ids| !ids.is_empty());
    delete_entities(txn, &ids.ok_or_else(|| EngineError::invalid("missing entity ids to delete"))?)?;
    Ok(Reply::empty())
}

fn merge_entities(_: &EntityApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let data = call.data();
    let into =
        data.text("to_entity_id")?.filter(|id| !id.is_empty()).ok_or_else(|| EngineError::invalid("missing entity id to merge to"))?;
    let from = data.texts("from_entity_ids")?.filter(|ids| !ids.is_empty());
    let from = from.ok_or_else(|| EngineError::invalid("missing entity ids to merge from"))?;
    if from.contains(&into) {
        return Err(EngineError::invalid("to_entity_id should not be present in from_entity_ids"));
    }
    let keep = data.texts("conflicting_alias_ids_to_keep")?.unwrap_or_default();
    let force = data.flag("force")?.unwrap_or(false);
    merge(txn, &Merge { into, from, keep, force }, call.now)?;
    Ok(Reply::empty())
}

impl EntityApi {
    /// Writes the entity `id` from the request's path, or the one that the fields name.
    fn write(&self, call: &Call<'_>, txn: &mut Txn, id: Option<String>) -> Result<Reply, EngineError> {
        let name = name_in(call)?;
        let id = id.or(call.data().text("id")?.filter(|id| !id.is_empty()));
        if let Some(id) = &id
            && !txn.exists(&keys::entity(id))?
        {
            return Err(EngineError::invalid("entity not found from id"));
        }
        let id = match (&id, &name) {
            (None, Some(name)) => txn.get_json(&keys::entity_name(&call.mount.namespace.id, name))?,
            _ => id,
        };
        self.write_named(call, txn, id, name)
    }

    fn write_named(&self, call: &Call<'_>, txn: &mut Txn, id: Option<String>, name: Option<String>) -> Result<Reply, EngineError> {
        let existing: Option<EntityRow> = match &id {
            Some(id) => txn.get_json(&keys::entity(id))?,
            None => None,
        };
        let entropy = call.mount.entropy.as_ref();
        let mut row = existing.clone().unwrap_or_else(|| EntityRow {
            id: call.mount.namespace.id.add_suffix(random_uuid(entropy)),
            name: made_up_name("entity", entropy),
            created_ms: call.now.0,
            ..EntityRow::default()
        });
        if let Some(name) = name {
            let taken: Option<String> = txn.get_json(&keys::entity_name(&call.mount.namespace.id, &name))?;
            if taken.is_some_and(|taken| taken != row.id) {
                return Err(EngineError::invalid("entity name is already in use"));
            }
            row.name = name;
        }
        if let Some(metadata) = metadata_in(call, "metadata")? {
            row.metadata = metadata;
        }
        if let Some(policies) = policies_in(call)? {
            row.policies = policies;
        }
        row.disabled = call.data().flag("disabled")?.unwrap_or(row.disabled);
        put_entity(txn, &mut row, existing.as_ref().map(|existing| existing.name.as_str()), call.now);
        if existing.is_some() {
            return Ok(Reply::empty());
        }
        Ok(Reply::json(json!({ "id": row.id, "name": row.name, "aliases": null })))
    }

    fn list(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        let namespace = &call.mount.namespace.id;
        let ids = page_below(txn, &keys::entities(namespace), &call.page()?)?;
        let mut key_info = Map::with_capacity(ids.len());
        let mut aliases = aliases_of_page(txn, namespace, &ids)?;
        for id in ids {
            let Some(name) = self.0.identities.peek_name(txn, &id)? else { continue };
            let mut info = Map::from_iter([("name".to_owned(), name.into())]);
            if let Some(aliases) = aliases.remove(&id) {
                info.insert("aliases".to_owned(), aliases.iter().map(|alias| self.0.alias_info(alias)).collect());
            }
            key_info.insert(id, Value::Object(info));
        }
        Ok(Reply::key_info(key_info))
    }

    fn read(&self, txn: &mut Txn, id: Option<String>) -> Result<Reply, EngineError> {
        let info = match id {
            Some(id) => self.0.entity_info(txn, &id)?,
            None => None,
        };
        Ok(info.map_or_else(Reply::not_found, Reply::data))
    }
}

impl IdentityApi {
    /// Returns the entity `id`, or the one that it was merged into.
    pub(super) fn entity_info(&self, txn: &mut Txn, id: &str) -> Result<Option<Map<String, Value>>, EngineError> {
        let Some(known) = resolve(txn, id)? else { return Ok(None) };
        let Some(row) = txn.get_json::<EntityRow>(&keys::entity(&known.entity.id))? else { return Ok(None) };
        let inherited: Vec<&String> = known.entity.groups.iter().map(|group| &group.id).filter(|id| !known.direct.contains(id)).collect();
        let all: Vec<&String> = known.direct.iter().chain(inherited.iter().copied()).collect();
        let aliases: Vec<_> = aliases_of(txn, &row.id)?.iter().map(|(_, alias)| self.alias_info(alias)).collect();
        Ok(Some(object(json!({
            "id": row.id,
            "name": row.name,
            "metadata": or_null(&row.metadata),
            "policies": row.policies,
            "disabled": row.disabled,
            "aliases": aliases,
            "direct_group_ids": known.direct,
            "inherited_group_ids": inherited,
            "group_ids": all,
            "merged_entity_ids": list_or_null(&row.merged),
            "namespace_id": NamespaceId::in_suffix(&row.id),
            "creation_time": Timestamp(row.created_ms).rfc3339(),
            "last_update_time": Timestamp(row.updated_ms).rfc3339(),
        }))))
    }
}
