//! `identity/group-alias`: names of external groups at auth methods, whose logins update the members.

use serde_json::{Map, Value, json};

use super::{ALIAS, IdentityApi, name_in};
use crate::access::identity::rows::{AliasRow, GroupRow, page_below, put_group};
use crate::base::SystemHandler::SyncHandler;
use crate::base::{SystemApi, SystemEndpoint, identity_keys as keys};
use coffer_barrier::{BarrierError, Txn};
use coffer_crypto::entropy::random_uuid;
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::{Call, EngineError, Field, FieldType, Fields, ReadScope, Reply};

type Endpoint = SystemEndpoint<GroupAliasApi>;

/// `identity/group-alias`.
pub struct GroupAliasApi(pub(super) IdentityApi);

const WITH_ID: &[Field] =
    &[Field::new("id", FieldType::Text, "Id of the alias to update. Default: the alias with the given name, or a new one.")];

static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new("group-alias", &[Update], "Creates or updates a group alias.", SyncHandler(|api, call, txn| api.write(call, txn, None)))
        .fields(Fields::Typed(&[ALIAS, WITH_ID]))
        .id("group-create-alias"),
    Endpoint::new("group-alias/id", &[List], "Lists the ids of all group aliases.", SyncHandler(|api, call, txn| api.list(call, txn)))
        .reads(ReadScope::Transaction)
        .id("group-list-aliases-by-id"),
    Endpoint::new("group-alias/id/:id", &[Read], "Reads a group alias.", SyncHandler(read))
        .reads(ReadScope::Transaction)
        .id("group-read-alias-by-id"),
    Endpoint::new(
        "group-alias/id/:id",
        &[Update],
        "Updates a group alias.",
        SyncHandler(|api, call, txn| api.write(call, txn, Some(call.captures.get("id").to_owned()))),
    )
    .fields(Fields::Typed(&[ALIAS]))
    .id("group-update-alias-by-id"),
    Endpoint::new("group-alias/id/:id", &[Delete], "Deletes a group alias.", SyncHandler(delete)).id("group-delete-alias-by-id"),
];

impl SystemApi for GroupAliasApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

/// Returns the alias `id` with its group.
fn find(txn: &mut Txn, id: &str) -> Result<Option<(GroupRow, AliasRow)>, BarrierError> {
    let Some(group) = txn.get_json::<String>(&keys::group_alias_id(id))? else { return Ok(None) };
    let group: Option<GroupRow> = txn.get_json(&keys::group(&group))?;
    Ok(group.and_then(|group| group.alias.clone().map(|alias| (group, alias))))
}

fn read(api: &GroupAliasApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let Some((_, alias)) = find(txn, call.captures.get("id"))? else { return Ok(Reply::not_found()) };
    let mut info = api.0.alias_info(&alias);
    info.insert("namespace_id".to_owned(), json!(call.mount.namespace.id));
    Ok(Reply::data(info))
}

fn delete(_: &GroupAliasApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    if let Some((former, _)) = find(txn, call.captures.get("id"))? {
        put_group(txn, &mut GroupRow { alias: None, ..former.clone() }, Some(&former), call.now);
    }
    Ok(Reply::empty())
}

impl GroupAliasApi {
    fn list(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        let mut key_info = Map::new();
        for id in page_below(txn, &keys::group_alias_ids(&call.mount.namespace.id), &call.page()?)? {
            if let Some((_, alias)) = find(txn, &id)? {
                key_info.insert(id, Value::Object(self.0.alias_info(&alias)));
            }
        }
        Ok(Reply::key_info(key_info))
    }

    fn write(&self, call: &Call<'_>, txn: &mut Txn, id: Option<String>) -> Result<Reply, EngineError> {
        let data = call.data();
        let text = |field: &str| Ok::<_, EngineError>(data.text(field)?.filter(|text| !text.is_empty()));
        let existing = match id.or(text("id")?) {
            Some(id) => Some(find(txn, &id)?.ok_or_else(|| EngineError::invalid("invalid group alias ID"))?),
            None => None,
        };
        let alias = existing.as_ref().map(|(_, alias)| alias);
        let name = name_in(call)?.or_else(|| alias.map(|alias| alias.spelled_name().to_owned()));
        let name = name.ok_or_else(|| EngineError::invalid("missing alias name"))?;
        let accessor = text("mount_accessor")?.or_else(|| alias.map(|alias| alias.mount_accessor.clone()));
        let accessor = accessor.ok_or_else(|| EngineError::invalid("missing mount_accessor"))?;
        if self.0.method(call, &accessor)?.is_local {
            return Err(EngineError::Invalid(format!("mount_accessor {accessor:?} is of a local mount")));
        }
        let mut owner_of = |name: &str| txn.get_json::<String>(&keys::group_alias_name(&call.mount.namespace.id, &accessor, name));
        let taken = owner_of(&name.to_lowercase())?.or(owner_of(&name)?);
        let group_id = text("canonical_id")?.or_else(|| alias.map(|alias| alias.canonical_id.clone())).or_else(|| taken.clone());
        let group: Option<GroupRow> = match &group_id {
            Some(group_id) => {
                let found = txn.get_json(&keys::group(group_id))?;
                Some(found.ok_or_else(|| EngineError::invalid("invalid group ID given in 'canonical_id'"))?)
            }
            None => None,
        };
        if group.as_ref().is_some_and(|group| !group.is_external) {
            return Err(EngineError::invalid("alias can't be set on an internal group"));
        }
        if taken.is_some() && taken != group_id {
            return Err(EngineError::invalid("combination of mount and group alias name is already in use"));
        }
        let entropy = call.mount.entropy.as_ref();
        let mut row = group.clone().unwrap_or_else(|| GroupRow {
            id: call.mount.namespace.id.add_suffix(random_uuid(entropy)),
            name: crate::access::identity::rows::made_up_name("group", entropy),
            is_external: true,
            created_ms: call.now.0,
            ..GroupRow::default()
        });
        if let Some((former, _)) = existing.as_ref().filter(|(former, _)| former.id != row.id) {
            put_group(txn, &mut GroupRow { alias: None, ..former.clone() }, Some(former), call.now);
        }
        // Another name replaces the group's alias under a new id, so that a later deletion of the former id leaves it.
        let updated = alias.cloned().or_else(|| row.alias.clone().filter(|_| taken.is_some()));
        let mut alias = updated.unwrap_or_else(|| AliasRow {
            id: call.mount.namespace.id.add_suffix(random_uuid(entropy)),
            created_ms: call.now.0,
            ..AliasRow::default()
        });
        alias.set_name(name);
        alias.ignores_case = true;
        (alias.canonical_id, alias.mount_accessor, alias.updated_ms) = (row.id.clone(), accessor, call.now.0);
        let response = json!({ "id": alias.id, "canonical_id": row.id });
        row.alias = Some(alias);
        put_group(txn, &mut row, group.as_ref(), call.now);
        Ok(Reply::json(response))
    }
}
