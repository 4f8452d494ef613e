//! `identity/entity-alias`: names of entities at auth methods. `persona` and `alias` are older paths.

use serde_json::{Map, Value, json};

use super::{ALIAS, IdentityApi, metadata_in, name_in};
use crate::access::identity::alias_index::find_entity_alias;
use crate::access::identity::login::alias_at;
use crate::access::identity::rows::{AliasRow, delete_alias, log_alias_case, page_below, put_alias};
use crate::base::SystemHandler::SyncHandler;
use crate::base::{SystemApi, SystemEndpoint, identity_keys as keys};
use coffer_barrier::{BarrierError, Txn};
use coffer_crypto::entropy::random_uuid;
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::{Call, EngineError, Field, FieldType, Fields, ReadScope, Reply, WriteScope};
use coffer_types::{NamespaceId, Scope};

type Endpoint = SystemEndpoint<EntityAliasApi>;

/// `identity/entity-alias`.
pub struct EntityAliasApi(pub(super) IdentityApi);

const MORE: &[Field] = &[
    Field::new("custom_metadata", FieldType::Map, "Custom metadata as key-value pairs, which templates can use."),
    Field::new("entity_id", FieldType::Text, "The older name of canonical_id."),
    super::EXTERNAL_ID,
    Field::refused("issuer", FieldType::Text, super::NO_SCIM),
];
const PERSONA: &[Field] = &[Field::refused("metadata", FieldType::Map, "Not supported: logins set it. Use custom_metadata.")];
const WITH_ID: &[Field] =
    &[Field::new("id", FieldType::Text, "Id of the alias to update. Default: the alias with the given name, or a new one.")];

/// The scope of an alias follows from its auth method: aliases of local methods are local.
static ENDPOINTS: &[Endpoint] = &[
    endpoint("entity-alias", &[Update], "Creates or updates an entity alias.", |api, call, txn| api.write(call, txn, None))
        .fields(Fields::Typed(&[ALIAS, MORE, WITH_ID]))
        .id("entity-create-alias"),
    endpoint("entity-alias/id", &[List], "Lists the ids of all entity aliases.", |api, call, txn| api.list(call, txn))
        .reads(ReadScope::Transaction)
        .id("entity-list-aliases-by-id"),
    endpoint("entity-alias/id/:id", &[Read], "Reads an entity alias.", |api, call, txn| api.read(txn, call.captures.get("id")))
        .reads(ReadScope::Transaction)
        .id("entity-read-alias-by-id"),
    endpoint("entity-alias/id/:id", &[Update], "Updates an entity alias.", |api, call, txn| {
        api.write(call, txn, Some(call.captures.get("id").to_owned()))
    })
    .fields(Fields::Typed(&[ALIAS, MORE]))
    .id("entity-update-alias-by-id"),
    endpoint("entity-alias/id/:id", &[Delete], "Deletes an entity alias.", delete).id("entity-delete-alias-by-id"),
    endpoint("alias", &[Update], "Does the same as entity-alias.", |api, call, txn| api.write(call, txn, None))
        .fields(Fields::Typed(&[ALIAS, MORE, WITH_ID])),
    endpoint("alias/id", &[List], "Does the same as entity-alias/id.", |api, call, txn| api.list(call, txn)),
    endpoint("alias/id/:id", &[Read], "Does the same as entity-alias/id.", |api, call, txn| api.read(txn, call.captures.get("id"))),
    endpoint("alias/id/:id", &[Update], "Does the same as entity-alias/id.", |api, call, txn| {
        api.write(call, txn, Some(call.captures.get("id").to_owned()))
    })
    .fields(Fields::Typed(&[ALIAS, MORE])),
    endpoint("alias/id/:id", &[Delete], "Does the same as entity-alias/id.", delete),
    endpoint("persona", &[Update], "Does the same as entity-alias.", |api, call, txn| api.write(call, txn, None))
        .fields(Fields::Typed(&[ALIAS, MORE, WITH_ID, PERSONA])),
    endpoint("persona/id", &[List], "Does the same as entity-alias/id.", |api, call, txn| api.list(call, txn)),
    endpoint("persona/id/:id", &[Read], "Does the same as entity-alias/id.", |api, call, txn| api.read(txn, call.captures.get("id"))),
    endpoint("persona/id/:id", &[Update], "Does the same as entity-alias/id.", |api, call, txn| {
        api.write(call, txn, Some(call.captures.get("id").to_owned()))
    })
    .fields(Fields::Typed(&[ALIAS, MORE, PERSONA])),
    endpoint("persona/id/:id", &[Delete], "Does the same as entity-alias/id.", delete),
];

const fn endpoint(
    pattern: &'static str,
    operations: &'static [coffer_sdk::Operation],
    help: &'static str,
    handler: fn(&EntityAliasApi, &Call<'_>, &mut Txn) -> Result<Reply, EngineError>,
) -> Endpoint {
    let endpoint = Endpoint::new(pattern, operations, help, SyncHandler(handler));
    if matches!(endpoint.route.writes, WriteScope::Shared) { endpoint.writes(WriteScope::Dynamic) } else { endpoint }
}

impl SystemApi for EntityAliasApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

/// Returns the alias `id` with its scope.
pub(super) fn find(txn: &mut Txn, id: &str) -> Result<Option<(Scope, AliasRow)>, BarrierError> {
    for scope in [Scope::Shared, Scope::Local] {
        if let Some(entity) = txn.get_json::<String>(&keys::alias_id(scope, id))? {
            return Ok(txn.get_json(&keys::alias(scope, &entity, id))?.map(|row| (scope, row)));
        }
    }
    Ok(None)
}

fn delete(_: &EntityAliasApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    if let Some((scope, row)) = find(txn, call.captures.get("id"))? {
        delete_alias(txn, scope, &row);
    }
    Ok(Reply::empty())
}

impl EntityAliasApi {
    fn read(&self, txn: &mut Txn, id: &str) -> Result<Reply, EngineError> {
        let Some((_, row)) = find(txn, id)? else { return Ok(Reply::not_found()) };
        let mut info = self.0.alias_info(&row);
        info.insert("namespace_id".to_owned(), json!(NamespaceId::in_suffix(&row.id)));
        Ok(Reply::data(info))
    }

    fn list(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        let mut key_info = Map::new();
        for scope in [Scope::Shared, Scope::Local] {
            for id in page_below(txn, &keys::alias_ids(scope, &call.mount.namespace.id), &call.page()?)? {
                if let Some((_, row)) = find(txn, &id)? {
                    key_info.insert(id, Value::Object(self.0.alias_info(&row)));
                }
            }
        }
        Ok(Reply::key_info(key_info))
    }

    fn write(&self, call: &Call<'_>, txn: &mut Txn, id: Option<String>) -> Result<Reply, EngineError> {
        let data = call.data();
        let text = |field: &str| Ok::<_, EngineError>(data.text(field)?.filter(|text| !text.is_empty()));
        let (name, accessor) = (name_in(call)?, text("mount_accessor")?);
        let requested = text("canonical_id")?.or(text("entity_id")?);
        let by_id = match id.or(text("id")?) {
            Some(id) => Some(find(txn, &id)?.ok_or_else(|| EngineError::invalid("invalid alias ID provided"))?),
            None => None,
        };
        let is_by_id = by_id.is_some();
        let (accessor, name) = match (&by_id, accessor, name) {
            (Some((_, row)), accessor, name) => {
                (accessor.unwrap_or_else(|| row.mount_accessor.clone()), name.unwrap_or_else(|| row.spelled_name().to_owned()))
            }
            (None, Some(accessor), Some(name)) => (accessor, name),
            _ => return Err(EngineError::invalid("'id' or 'mount_accessor' and 'name' must be provided")),
        };
        let mount = self.0.method(call, &accessor)?;
        let scope = if mount.is_local { Scope::Local } else { Scope::Shared };
        let place = find_entity_alias(txn, scope, &call.mount.namespace.id, &accessor, &name)?;
        let existing = match (by_id, place) {
            (Some((_, row)), Some(place)) if place.alias != row.id => {
                return Err(EngineError::invalid("alias with combination of mount accessor and name already exists"));
            }
            (Some((stored, _)), _) if stored != scope => {
                return Err(EngineError::invalid("an alias cannot move between a local and a shared auth method"));
            }
            (Some((_, row)), _) => Some(row),
            (None, Some(place)) => txn.get_json(&keys::alias(scope, &place.entity, &place.alias))?,
            (None, None) => None,
        };
        let entity = match (requested, &existing) {
            (Some(requested), _) => {
                if !txn.exists(&keys::entity(&requested))? {
                    return Err(EngineError::invalid("given 'canonical_id' is not associated with an entity"));
                }
                requested
            }
            (None, Some(existing)) => existing.canonical_id.clone(),
            (None, None) => self.0.identities.create_anonymous(txn, &call.mount.namespace.id, call.now).id,
        };
        let is_new_there = existing.as_ref().is_none_or(|existing| existing.canonical_id != entity || existing.mount_accessor != accessor);
        if is_new_there && alias_at(txn, &entity, &accessor)?.is_some() {
            return Err(EngineError::invalid("Alias already exists for requested entity and mount accessor"));
        }
        let mut row = existing.clone().unwrap_or_else(|| AliasRow {
            id: call.mount.namespace.id.add_suffix(random_uuid(call.mount.entropy.as_ref())),
            created_ms: call.now.0,
            ..AliasRow::default()
        });
        row.set_name(name);
        (row.canonical_id, row.mount_accessor) = (entity, accessor);
        if let Some(custom) = metadata_in(call, "custom_metadata")? {
            row.custom_metadata = custom;
        }
        if is_by_id && existing.as_ref() == Some(&row) {
            return Ok(Reply::empty());
        }
        if row.spelling.is_some() && existing.as_ref().is_none_or(|existing| existing.spelling != row.spelling) {
            log_alias_case(&row.canonical_id, &row.mount_accessor);
        }
        put_alias(txn, scope, &mut row, existing.as_ref(), call.now);
        Ok(Reply::json(json!({ "id": row.id, "canonical_id": row.canonical_id })))
    }
}
