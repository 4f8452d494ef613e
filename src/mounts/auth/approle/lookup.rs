//! Reads and deletes secret IDs, by value or by accessor.

use serde_json::Map;

use super::hashes::Hashes;
use super::role::{self, Role};
use super::secret_id::{SecretId, SecretIds};
use coffer_sdk::{Body, Call, EngineError, Reply, Storage};

/// Secret ID with its location.
type LocatedSecretId = (SecretIds, String, SecretId);

/// Lists the accessors of a role's secret IDs.
pub(super) fn list(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let name = role::name(call)?;
    let role = Role::load(storage, &name)?.ok_or_else(|| EngineError::Invalid(format!("role {name:?} does not exist")))?;
    Ok(Reply::keys(SecretIds::of(&role).list(storage, &call.page()?)?))
}

pub(super) fn look_up(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    Ok(by_itself(call, storage)?.map_or_else(Reply::empty, show))
}

pub(super) fn destroy(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    if let Some(result) = by_itself(call, storage)? {
        end(storage, &result);
    }
    Ok(Reply::empty())
}

pub(super) fn look_up_named(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    Ok(match by_accessor(call, storage)? {
        Ok(result) => show(result),
        Err(missing) => missing,
    })
}

pub(super) fn destroy_named(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    Ok(match by_accessor(call, storage)? {
        Ok(result) => {
            end(storage, &result);
            Reply::empty()
        }
        Err(missing) => missing,
    })
}

fn show((_, accessor, secret_id): LocatedSecretId) -> Reply {
    Reply::data(secret_id.show(&accessor))
}

fn end(storage: &mut Storage<'_>, (secret_ids, accessor, secret_id): &LocatedSecretId) {
    secret_ids.remove(storage, accessor, secret_id);
}

/// Loads the role. Vault returns a server error if the role does not exist, and clients expect that.
fn role(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Role, EngineError> {
    let name = role::name(call)?;
    Role::load(storage, &name)?.ok_or_else(|| EngineError::AsFailure(format!("role {name:?} does not exist")))
}

fn by_itself(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Option<LocatedSecretId>, EngineError> {
    let id = call.data().required_text("secret_id")?;
    let secret_ids = SecretIds::of(&role(call, storage)?);
    let Some(hashes) = Hashes::load(storage)? else { return Ok(None) };
    let result = secret_ids.find(storage, &hashes, &id, call.now)?;
    Ok(result.map(|(accessor, secret_id)| (secret_ids, accessor, secret_id)))
}

/// Returns the secret ID of an accessor, or a response with the error in `data`, where clients look for it.
fn by_accessor(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Result<LocatedSecretId, Reply>, EngineError> {
    let accessor = call.data().required_text("secret_id_accessor")?;
    let secret_ids = SecretIds::of(&role(call, storage)?);
    Ok(match secret_ids.named(storage, &accessor, call.now)? {
        Some(secret_id) => Ok((secret_ids, accessor, secret_id)),
        None => {
            let text = format!("failed to find accessor entry for secret_id_accessor: {accessor:?}");
            Err(Body::Missing(Some(Map::from_iter([("error".to_owned(), text.into())]))).into())
        }
    })
}
