//! Login with a role ID and a secret ID. Reads a fixed number of rows, and writes one only if the secret ID has a limited number of uses.

use std::net::IpAddr;

use super::LOGIN;
use super::hashes::{self, Hashes};
use super::role::{Role, id_row};
use super::secret_id::SecretIds;
use crate::{cidr, roles};
use coffer_sdk::toolkit::RevisionCache;
use coffer_sdk::{Body, Call, EngineError, FieldData, Grant, Reply, Storage};
use coffer_types::Cidr;

/// Key of the role's name in a token's metadata.
pub(super) const ROLE_NAME: &str = "role_name";

/// The rows that all logins with a role read.
#[derive(Default)]
pub(super) struct LoginCache {
    hashes: RevisionCache<Hashes>,
    role_names: RevisionCache<String>,
    roles: RevisionCache<Role>,
}

/// Returns the name of the role whose ID a login contains.
pub(super) fn role_name(data: &FieldData, storage: &mut Storage<'_>) -> Result<Option<String>, EngineError> {
    let (Ok(Some(role_id)), Some(hashes)) = (data.text("role_id"), Hashes::load(storage)?) else { return Ok(None) };
    Ok(storage.get_json(&id_row(&hashes, role_id.trim()))?)
}

pub(super) fn login(cache: &LoginCache, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let error = |is_known| EngineError::BadLogin { is_known, refusal: LOGIN.refusal };
    let remote = call.request.connection.remote.map(|remote| remote.ip());
    let role_id = call.data().required_text("role_id")?;
    let hashes = cache.hashes.get(storage, hashes::ROW, Hashes::load)?.ok_or_else(|| error(false))?;
    let id_row = id_row(&hashes, role_id.trim());
    let name = cache.role_names.get(storage, &id_row, |storage| storage.get_json(&id_row))?.ok_or_else(|| error(false))?;
    let role = cache.roles.get(storage, &roles::row(&name), |storage| Role::load(storage, &name))?.ok_or_else(|| error(false))?;
    let mut grant = role.token.grant();
    let mut spends_credentials = false;
    if role.bind_secret_id {
        let id = call.data().required_text("secret_id")?;
        let secret_ids = SecretIds::of(&role);
        let (accessor, secret_id) = secret_ids.find(storage, &hashes, id.trim(), call.now)?.ok_or_else(|| error(true))?;
        if !cidr::hold(&role.secret_id_bound_cidrs, &secret_id.cidr_list) {
            return Err(EngineError::invalid(
                "the CIDR blocks of the role have changed since this secret ID was created: create a new one",
            ));
        }
        check_address(&secret_id.cidr_list, remote, "secret ID")?;
        secret_ids.take_use(storage, &accessor, &secret_id, call.now);
        spends_credentials = secret_id.num_uses == 1;
        grant.metadata = secret_id.metadata;
        if !secret_id.token_bound_cidrs.is_empty() {
            grant.bound_cidrs = secret_id.token_bound_cidrs;
        }
    }
    check_address(&role.secret_id_bound_cidrs, remote, "role")?;
    grant.metadata.insert(ROLE_NAME.to_owned(), String::clone(&name));
    let display_name = call.mount.path.trim_end_matches('/').trim_start_matches("auth/").replace('/', "-");
    let grant = Grant { display_name, alias: role.role_id.clone(), alias_metadata: grant.metadata.clone(), ..grant };
    Ok(Reply { spends_credentials, ..Body::Login(Box::new(grant)).into() })
}

fn check_address(cidrs: &[String], remote: Option<IpAddr>, of: &str) -> Result<(), EngineError> {
    if Cidr::is_address_allowed(cidrs, remote) {
        return Ok(());
    }
    let remote = remote.map(|remote| remote.to_string()).unwrap_or_default();
    Err(EngineError::Invalid(format!("source address {remote:?} unauthorized through CIDR restrictions on the {of}")))
}
