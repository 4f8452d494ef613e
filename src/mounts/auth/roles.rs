//! Storage and API of roles, for auth methods whose logins name a role.
//!
//! Not here: the fields of a role other than those of its tokens, which each method defines.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use super::token_fields::TokenFields;
use coffer_sdk::Handler::SyncHandler;
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::migrate::MountImport;
use coffer_sdk::{BarrierError, Call, Endpoint, EngineError, Field, FieldData, FieldType, Fields, Handler, RenewalRequest, Reply, Storage};
use coffer_types::text::is_name;
use coffer_vault_backup::BackupError;

/// Key of the role's name in a token's internal data, and in the metadata of most methods.
pub(super) const ROLE: &str = "role";

/// Field of a role with its id, in rows of Vault and of Coffer.
const ROLE_ID: &str = "role_id";

/// Request field of a login that names a role.
pub(super) const LOGIN_ROLE: Field = Field::new(ROLE, FieldType::Text, "Name of the role to log in with. Required.");

/// Endpoint that lists roles, with its operation id.
pub(super) const fn list_endpoint<E>(pattern: &'static str, id: &'static str) -> Endpoint<E> {
    Endpoint::new(pattern, &[List], "Lists roles.", SyncHandler(|_, _, storage| list(storage))).id(id)
}

/// Endpoint that reads a role, with its operation id.
pub(super) const fn read_endpoint<E, R: StoredRole>(id: &'static str) -> Endpoint<E> {
    Endpoint::new("role/:name", &[Read], "Reads a role.", SyncHandler(|_, call, storage| read::<R>(call, storage))).id(id)
}

/// Endpoint that creates or updates a role, with its operation id.
pub(super) const fn write_endpoint<E, R: StoredRole>(fields: Fields, id: &'static str) -> Endpoint<E> {
    write_endpoint_with(SyncHandler(|_, call: &Call<'_>, storage: &mut Storage<'_>| write::<R>(call, storage)), fields, id)
}

/// Endpoint that creates or updates a role with the method's own handler.
pub(super) const fn write_endpoint_with<E>(handler: Handler<E>, fields: Fields, id: &'static str) -> Endpoint<E> {
    Endpoint::new("role/:name", &[Update], "Creates or updates a role.", handler)
        .fields(fields)
        .exists(|_, call, storage| exists(call, storage))
        .id(id)
}

/// Endpoint that deletes a role, with its operation id.
pub(super) const fn delete_endpoint<E>(id: &'static str) -> Endpoint<E> {
    Endpoint::new("role/:name", &[Delete], "Deletes a role.", SyncHandler(|_, call, storage| delete(call, storage))).id(id)
}

/// Returns the role that a login names, for quotas by role.
pub(super) fn role_in(data: &FieldData, _: &mut Storage<'_>) -> Result<Option<String>, EngineError> {
    Ok(data.text("role")?.filter(|role| !role.is_empty()))
}

/// Returns the name in the path at `placeholder`, in lower case. The error names it `called`.
///
/// # Errors
/// If the name is invalid.
pub(super) fn name_in_path(call: &Call<'_>, placeholder: &str, called: &str) -> Result<String, EngineError> {
    let name = call.captures.get(placeholder).to_lowercase();
    match is_name(&name, "-.") {
        true => Ok(name),
        false => Err(EngineError::Invalid(format!("invalid {called}: use letters, digits, _ and, inside, - and ."))),
    }
}

/// Returns the row of a role.
pub(super) fn row(name: &str) -> String {
    format!("role/{name}")
}

/// Role of an auth method.
pub(super) trait StoredRole: Default + Serialize + DeserializeOwned {
    /// Updates the fields that the request contains.
    ///
    /// # Errors
    /// If a field is invalid.
    fn update(&mut self, call: &Call<'_>) -> Result<(), EngineError>;
    /// Settings of the issued tokens.
    fn token(&self) -> &TokenFields;
    /// Returns the other fields for a response.
    fn show(&self) -> Map<String, Value>;
}

/// Moves in roles from Vault. They keep their ids, which are the names of entity aliases. `adapt` changes the stored settings to those of the
/// API, given the path of the role, and returns fields of the row that a request cannot set.
pub(super) fn migrate(
    import: &mut MountImport<'_>,
    objects: &'static str,
    adapt: impl Fn(&mut MountImport<'_>, &str, &mut Map<String, Value>) -> Map<String, Value>,
) -> Result<(), BackupError> {
    let (backup, folder) = (import.backup, format!("{}role/", import.entry.rows));
    for stored in backup.scan(&folder) {
        let stored = stored?;
        let path = row(&stored.key[folder.len()..].to_lowercase());
        let mut settings: Map<String, Value> = stored.json()?;
        let id = settings.remove(ROLE_ID).filter(Value::is_string).unwrap_or_else(|| "".into());
        let row_fields = adapt(import, &path, &mut settings);
        let keep_id = |storage: &mut Storage<'_>| {
            if let Ok(Some(mut role)) = storage.get_json::<Map<String, Value>>(&path) {
                role.insert(ROLE_ID.to_owned(), id);
                role.extend(row_fields);
                storage.put_json(&path, &role);
            }
        };
        if import.create_then(&path, settings, keep_id)? {
            import.report.carry(objects);
        }
    }
    Ok(())
}

/// Returns the name of the role in the path.
///
/// # Errors
/// If the name is invalid.
pub(super) fn name(call: &Call<'_>) -> Result<String, EngineError> {
    name_in_path(call, "name", "role name")
}

/// Loads a role by name.
pub(super) fn load<R: StoredRole>(storage: &mut Storage<'_>, name: &str) -> Result<Option<R>, BarrierError> {
    storage.get_json(&row(name))
}

/// Loads a role for a login, and checks the client's address.
///
/// # Errors
/// If the role does not exist, or does not allow the address.
pub(super) fn load_for_login<R: StoredRole>(call: &Call<'_>, storage: &mut Storage<'_>, name: &str) -> Result<R, EngineError> {
    let role: R = load(storage, name)?.ok_or_else(|| EngineError::Invalid(format!("invalid role name {name:?}")))?;
    match role.token().is_address_allowed(call.request.connection.remote.map(|remote| remote.ip())) {
        true => Ok(role),
        false => Err(EngineError::Denied),
    }
}

/// Loads the role that a login names.
///
/// # Errors
/// Those of [`load_for_login`], and if the request names no role.
pub(super) fn load_from_login_request<R: StoredRole>(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<(String, R), EngineError> {
    let name = call.data().required_text("role")?.to_lowercase();
    load_for_login(call, storage, &name).map(|role| (name, role))
}

/// Loads the role of a token for a renewal.
///
/// # Errors
/// If the role was deleted.
pub(super) fn load_for_renewal<R: StoredRole>(holder: &RenewalRequest<'_>, storage: &mut Storage<'_>) -> Result<R, EngineError> {
    let name = holder.internal.get(ROLE).and_then(Value::as_str).unwrap_or_default();
    load(storage, name)?.ok_or_else(|| EngineError::AsFailure(format!("role {name:?} does not exist during renewal")))
}

pub(super) fn exists(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<bool, EngineError> {
    Ok(storage.exists(&row(&name(call)?))?)
}

pub(super) fn list(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    Ok(Reply::keys(storage.list_all("role/")?))
}

pub(super) fn read<R: StoredRole>(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let Some(role) = load::<R>(storage, &name(call)?)? else { return Ok(Reply::not_found()) };
    let mut fields = role.token().to_response_data();
    fields.extend(role.show());
    Ok(Reply::data(fields))
}

pub(super) fn write<R: StoredRole>(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let name = name(call)?;
    let mut role: R = load(storage, &name)?.unwrap_or_default();
    role.update(call)?;
    store(call, storage, &name, &role)
}

/// Applies `change` to an existing role.
pub(super) fn change<R: StoredRole>(
    call: &Call<'_>,
    storage: &mut Storage<'_>,
    change: impl FnOnce(&mut R) -> Result<(), EngineError>,
) -> Result<Reply, EngineError> {
    let name = name(call)?;
    let mut role: R = load(storage, &name)?.ok_or_else(|| EngineError::NotFound(format!("role {name:?} not found")))?;
    change(&mut role)?;
    store(call, storage, &name, &role)
}

/// Stores a role.
///
/// # Errors
/// If its period exceeds the mount's maximum TTL.
pub(super) fn store<R: StoredRole>(call: &Call<'_>, storage: &mut Storage<'_>, name: &str, role: &R) -> Result<Reply, EngineError> {
    let (grant, most) = (role.token().grant(), call.mount.max_ttl);
    if grant.period > most {
        let period = grant.period;
        return Err(EngineError::Invalid(format!(
            "token period of \"{period}\" is greater than the backend's maximum lease TTL of \"{most}\""
        )));
    }
    storage.put_json(&row(name), role);
    if grant.max_ttl > most {
        let cut = "max_ttl is greater than the system or backend mount's maximum TTL value; issued tokens' max TTL value will be truncated";
        return Ok(Reply::empty().warn(cut));
    }
    Ok(Reply::empty())
}

pub(super) fn delete(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    storage.delete(&row(&name(call)?));
    Ok(Reply::empty())
}
