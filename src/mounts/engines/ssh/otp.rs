//! One-time passwords: a client gets one for an address, and the server there verifies it once.
//!
//! Only the hash is stored, in the cluster that generated the password. It expires with its lease.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::role::{OtpRole, ROLES, Role, parts};
use coffer_crypto::entropy::random_uuid;
use coffer_crypto::mac::sha256;
use coffer_sdk::toolkit::name_in_path;
use coffer_sdk::{Body, Call, EngineError, LeaseSpec, Reply, Storage};
use coffer_types::Cidr;

/// Prefix of the rows of passwords, which are local to their cluster.
pub(super) const OTPS: &str = "otp/";
/// Row with the roles that are valid for all addresses.
pub(super) const ZERO_ADDRESS: &str = "zero-address";
/// The field of a lease with the name of the row.
const ROW: &str = "row";

/// The request with which vault-ssh-helper tests the connection, and its response.
const ECHO: (&str, &str) = ("verify-echo-request", "verify-echo-response");

#[derive(Serialize, Deserialize)]
struct Otp {
    username: String,
    ip: String,
    role_name: String,
}

/// Hashes a password. It is random and long enough for a hash without a key.
fn row(otp: &str) -> String {
    format!("{OTPS}{}", hex::encode(sha256(otp.as_bytes())))
}

fn refused<T>(text: impl Into<String>) -> Result<T, EngineError> {
    Err(EngineError::Invalid(text.into()))
}

fn address(call: &Call<'_>) -> Result<IpAddr, EngineError> {
    let text = call.data().text("ip")?.unwrap_or_default();
    match text.trim() {
        "" => refused("Missing ip"),
        text => text.parse::<IpAddr>().map(|ip| ip.to_canonical()).or_else(|_| refused(format!("Invalid IP {text:?}"))),
    }
}

impl OtpRole {
    fn is_for(&self, ip: IpAddr) -> bool {
        let is_in = |networks: &str| parts(networks).any(|network| network.parse().is_ok_and(|network: Cidr| network.contains(ip)));
        is_in(&self.cidr_list) && !is_in(&self.exclude_cidr_list)
    }

    /// Returns the requested user, or the role's `default_user`.
    fn user(&self, requested: Option<String>) -> Result<String, EngineError> {
        match requested.filter(|requested| !requested.is_empty() && *requested != self.default_user) {
            None => Ok(self.default_user.clone()),
            Some(requested) if parts(&self.allowed_users).any(|user| user == requested || user == "*") => Ok(requested),
            Some(_) if self.allowed_users.is_empty() => {
                refused("Username has to be either in allowed users list or has to be a default username")
            }
            Some(_) => refused("Username is not present is allowed users list"),
        }
    }
}

/// `POST creds/:role`.
pub(super) fn issue(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let (role_name, ip) = (name_in_path(call, "role")?, address(call)?);
    let role = match Role::load(storage, role_name)? {
        Some(Role::Otp(role)) => role,
        Some(Role::Ca(_)) => return refused(format!("Role {role_name:?} is for certificates: use sign/{role_name}")),
        None => return refused(format!("Role {role_name:?} not found")),
    };
    let username = role.user(call.data().text("username")?)?;
    if !role.is_for(ip) && !zero_address(storage)?.iter().any(|name| name == role_name) {
        return refused("Error validating IP: IP does not belong to role");
    }
    let otp = random_uuid(call.mount.entropy.as_ref());
    let row = row(&otp);
    storage.put_json(&row, &Otp { username: username.clone(), ip: ip.to_string(), role_name: role_name.to_owned() });
    let output =
        [("key", json!(otp)), ("key_type", json!("otp")), ("username", json!(username)), ("ip", json!(ip)), ("port", json!(role.port))];
    let output = output.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
    let internal = Map::from_iter([(ROW.to_owned(), Value::String(row))]);
    Ok(Body::Leased(output, LeaseSpec { internal, ..LeaseSpec::default() }).into())
}

/// Deletes a password when its lease expires.
pub(super) fn revoke(lease: &LeaseSpec, storage: &mut Storage<'_>) {
    if let Some(row) = lease.internal.get(ROW).and_then(Value::as_str).filter(|row| row.starts_with(OTPS)) {
        storage.delete(row);
    }
}

/// `POST verify`, which is unauthenticated: vault-ssh-helper has no token.
pub(super) fn verify(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let otp = call.data().text("otp")?.unwrap_or_default();
    if otp == ECHO.0 {
        return Ok(Reply::json(json!({ "message": ECHO.1 })));
    }
    let row = row(&otp);
    let Some(result) = storage.get_json::<Otp>(&row)? else { return refused("OTP not found") };
    storage.delete(&row);
    storage.mark_critical();
    Ok(Reply::json(json!(result)))
}

/// `POST lookup`: the roles that issue passwords for an address.
pub(super) fn look_up(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let (ip, for_all) = (address(call)?, zero_address(storage)?);
    let mut roles = Vec::new();
    for name in storage.list_all(ROLES)? {
        // The list may have roles for certificates, which issue no passwords.
        if matches!(Role::load(storage, &name)?, Some(Role::Otp(role)) if for_all.contains(&name) || role.is_for(ip)) {
            roles.push(name);
        }
    }
    Ok(Reply::json(json!({ "roles": roles })))
}

fn zero_address(storage: &mut Storage<'_>) -> Result<Vec<String>, EngineError> {
    Ok(storage.get_json(ZERO_ADDRESS)?.unwrap_or_default())
}

/// `GET config/zeroaddress`.
pub(super) fn show_zero_address(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let roles = zero_address(storage)?;
    Ok(if roles.is_empty() { Reply::not_found() } else { Reply::json(json!({ "roles": roles })) })
}

/// `POST config/zeroaddress`.
pub(super) fn set_zero_address(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let mut roles = call.data().texts("roles")?.unwrap_or_default();
    roles.sort_unstable();
    roles.dedup();
    if roles.is_empty() {
        return refused("Missing roles");
    }
    for name in &roles {
        if Role::load(storage, name)?.is_none() {
            return refused(format!("Role {name:?} does not exist"));
        }
    }
    storage.put_json(ZERO_ADDRESS, &roles);
    Ok(Reply::empty())
}

/// Removes a deleted role from the list, so that a new role of the same name is not valid for all addresses.
pub(super) fn leave_zero_address(storage: &mut Storage<'_>, role: &str) -> Result<(), EngineError> {
    let mut roles = zero_address(storage)?;
    let before = roles.len();
    roles.retain(|name| name != role);
    if roles.len() < before {
        storage.put_json(ZERO_ADDRESS, &roles);
    }
    Ok(())
}

/// `DELETE config/zeroaddress`.
pub(super) fn delete_zero_address(storage: &mut Storage<'_>) -> Reply {
    storage.delete(ZERO_ADDRESS);
    Reply::empty()
}
