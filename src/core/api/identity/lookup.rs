//! `identity/lookup`: finds an entity or a group by id, name or alias.

use super::{IdentityApi, aliases};
use crate::access::identity::alias_index::{find_entity_alias, find_external_group};
use crate::base::SystemHandler::SyncHandler;
use crate::base::{SystemApi, SystemEndpoint, identity_keys as keys};
use coffer_barrier::Txn;
use coffer_sdk::Operation::Update;
use coffer_sdk::{Call, EngineError, Field, FieldType, Fields, ReadScope, Reply, WriteScope};
use coffer_types::Scope;

type Endpoint = SystemEndpoint<LookupApi>;

/// `identity/lookup`.
pub struct LookupApi(pub(super) IdentityApi);

const BY: Fields = Fields::Typed(&[&[
    Field::new(
        "id",
        FieldType::Text,
        "Id of the entity or group. Send exactly one of id, name, alias_id, or alias_name with alias_mount_accessor.",
    ),
    Field::new("name", FieldType::Text, "Name of the entity or group."),
    Field::new("alias_id", FieldType::Text, "Id of an alias of the entity or group."),
    Field::new("alias_name", FieldType::Text, "Name of the alias. Requires alias_mount_accessor."),
    Field::new("alias_mount_accessor", FieldType::Text, "Accessor of the alias's auth method. Requires alias_name."),
]]);

static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        "lookup/entity",
        &[Update],
        "Looks up an entity by id, name or alias.",
        SyncHandler(|api, call, txn| api.find(call, txn, true)),
    )
    .reads(ReadScope::StoredRows)
    .fields(BY)
    .writes(WriteScope::Nothing)
    .id("entity-look-up"),
    Endpoint::new(
        "lookup/group",
        &[Update],
        "Looks up a group by id, name or alias.",
        SyncHandler(|api, call, txn| api.find(call, txn, false)),
    )
    .reads(ReadScope::StoredRows)
    .fields(BY)
    .writes(WriteScope::Nothing)
    .id("group-look-up"),
];

impl SystemApi for LookupApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

impl LookupApi {
    fn find(&self, call: &Call<'_>, txn: &mut Txn, is_entity: bool) -> Result<Reply, EngineError> {
        let text = |field: &str| Ok::<_, EngineError>(call.data().text(field)?.filter(|text| !text.is_empty()));
        let namespace = &call.mount.namespace.id;
        let (id, name, alias) = (text("id")?, text("name")?, text("alias_id")?);
        let at = (text("alias_mount_accessor")?, text("alias_name")?);
        let ways = [id.is_some(), name.is_some(), alias.is_some(), at.0.is_some() || at.1.is_some()];
        match ways.iter().filter(|is_given| **is_given).count() {
            0 => return Err(EngineError::invalid("query parameter not supplied")),
            1 => {}
            _ => return Err(EngineError::invalid("query parameter conflict; please supply distinct set of query parameters")),
        }
        let id = match (id, name, alias, at) {
            (Some(id), ..) => Some(id),
            (_, Some(name), ..) if is_entity => txn.get_json(&keys::entity_name(namespace, &name))?,
            (_, Some(name), ..) => txn.get_json(&keys::group_name(namespace, &name))?,
            (_, _, Some(alias), _) if is_entity => aliases::find(txn, &alias)?.map(|(_, row)| row.canonical_id),
            (_, _, Some(alias), _) => txn.get_json(&keys::group_alias_id(&alias))?,
            (_, _, _, (Some(accessor), Some(name))) if is_entity => self.entity_at(call, txn, &accessor, &name)?,
            (_, _, _, (Some(accessor), Some(name))) => find_external_group(txn, namespace, &accessor, &name)?,
            _ => return Err(EngineError::invalid("both 'alias_name' and 'alias_mount_accessor' needs to be set")),
        };
        let info = match id {
            Some(id) if is_entity => self.0.entity_info(txn, &id)?,
            Some(id) => self.0.group_info(txn, &id)?,
            None => None,
        };
        Ok(info.map_or_else(Reply::empty, Reply::data))
    }

    fn entity_at(&self, call: &Call<'_>, txn: &mut Txn, accessor: &str, name: &str) -> Result<Option<String>, EngineError> {
        let Ok(mount) = self.0.method(call, accessor) else { return Ok(None) };
        let scope = if mount.is_local { Scope::Local } else { Scope::Shared };
        Ok(find_entity_alias(txn, scope, &call.mount.namespace.id, accessor, name)?.map(|place| place.entity))
    }
}
