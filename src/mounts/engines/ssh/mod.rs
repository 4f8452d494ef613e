//! `ssh`: access to servers without personal keys on them, by short-lived certificates (`sign`) or one-time passwords (`otp`).
//!
//! | Row | What it is |
//! | --- | --- |
//! | `ca` | the key of the certificate authority |
//! | `role/NAME` | a role |
//! | `zero-address` | roles that issue passwords for all addresses |
//! | `otp/HASH` | an unused password; local to its cluster |
//!
//! Signing writes nothing, so each cluster does it alone. The cryptography is that of libraries: see `key`.

mod authority;
mod fields;
mod key;
mod managed;
mod migrate;
mod otp;
mod page;
mod role;
mod rules;
mod sign;
#[cfg(test)]
mod tests;

use arc_swap::ArcSwapOption;
use async_trait::async_trait;
use serde_json::{Map, json};

use authority::Authority;
use coffer_sdk::Handler::{AsyncHandler, SyncHandler};
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::undo::{Exception, HistoryRows, KEY, PLAIN_ROLE, RowKind, SETTINGS};
use coffer_sdk::{
    Access, Endpoint, Engine, EngineError, EngineKind, LeaseSpec, MountClass, PeriodicContext, Reply, Storage, WriteScope, open,
};
use coffer_types::RowKey;

/// The kind `ssh`.
pub static KIND: EngineKind = EngineKind {
    history: HISTORY,
    managed_keys: authority::managed_keys,
    page: Some(&page::PAGE),
    api_path: |_, row| match row.strip_prefix(role::ROLES) {
        Some(name) => format!("roles/{name}"),
        None if row == authority::ROW => "config/ca".to_owned(),
        None if row == otp::ZERO_ADDRESS => "config/zeroaddress".to_owned(),
        None => row.to_owned(),
    },
    local: &[otp::OTPS],
    migrate: Some(migrate::migrate),
    // One-time passwords are not carried, so a lease has nothing to revoke.
    migrate_lease: Some(|_, _| Some(Map::new())),
    is_self_contained: true,
    ..EngineKind::new("ssh", MountClass::Secret, |_| open(Ssh { authority: ArcSwapOption::empty() }, ENDPOINTS))
};

const HISTORY: HistoryRows =
    &[(role::ROLES, PLAIN_ROLE), (authority::ROW, KEY), (otp::ZERO_ADDRESS, SETTINGS), (otp::OTPS, RowKind::Exempt(Exception::Issued))];

struct Ssh {
    authority: ArcSwapOption<Authority>,
}

#[async_trait]
impl Engine for Ssh {
    async fn revoke(&self, lease: &LeaseSpec, _: &PeriodicContext<'_>, storage: &mut Storage<'_>) -> Result<(), EngineError> {
        otp::revoke(lease, storage);
        Ok(())
    }

    fn invalidate(&self, changed: &[RowKey]) {
        if changed.iter().any(|key| key.path.split_once('/').is_some_and(|(_, row)| row == authority::ROW)) {
            self.authority.store(None);
        }
    }
}

static ENDPOINTS: &[Endpoint<Ssh>] = &[
    Endpoint::new(
        "config/ca",
        &[Read],
        "Returns the public key of the certificate authority.",
        SyncHandler(|_, _, storage| authority::read(storage)),
    ),
    Endpoint::new(
        "config/ca",
        &[Update],
        "Generates or imports the key of the certificate authority.",
        AsyncHandler(|_, call, storage| Box::pin(authority::configure(call, storage))),
    )
    .fields(fields::AUTHORITY),
    Endpoint::new(
        "config/ca",
        &[Delete],
        "Deletes the key of the certificate authority.",
        SyncHandler(|_, _, storage| {
            storage.delete(authority::ROW);
            Ok(Reply::empty())
        }),
    ),
    Endpoint::new(
        "public_key",
        &[Read],
        "Returns the public key of the certificate authority as plain text, for sshd's TrustedUserCAKeys.",
        SyncHandler(|_, _, storage| authority::public_key(storage)),
    )
    .access(Access::Unauthenticated),
    Endpoint::new("roles", &[List], "Lists roles.", SyncHandler(|_, _, storage| role::list(storage))),
    Endpoint::new("roles/:role", &[Read], "Returns a role.", SyncHandler(|_, call, storage| role::read(call, storage))),
    Endpoint::new("roles/:role", &[Update], "Creates or replaces a role.", SyncHandler(|_, call, storage| role::write(call, storage)))
        .fields(fields::ROLE),
    Endpoint::new("roles/:role", &[Delete], "Deletes a role.", SyncHandler(|_, call, storage| role::delete(call, storage))),
    Endpoint::new(
        "sign/:role",
        &[Update],
        "Issues a certificate for a public key, as the role allows.",
        AsyncHandler(|engine, call, storage| Box::pin(sign::sign(engine, call, storage))),
    )
    .fields(fields::SIGN)
    .writes(WriteScope::Nothing),
    Endpoint::new(
        "issue/:role",
        &[Update],
        "Generates a key pair and issues a certificate for it, as the role allows.",
        AsyncHandler(|engine, call, storage| Box::pin(sign::issue(engine, call, storage))),
    )
    .fields(fields::ISSUE)
    .writes(WriteScope::Nothing),
    Endpoint::new(
        "creds/:role",
        &[Update],
        "Generates a one-time password for a server.",
        SyncHandler(|_, call, storage| otp::issue(call, storage)),
    )
    .fields(fields::CREDS)
    .writes(WriteScope::Local),
    Endpoint::new(
        "verify",
        &[Update],
        "Verifies a one-time password for the server that received it, and deletes it.",
        SyncHandler(|_, call, storage| otp::verify(call, storage)),
    )
    .fields(fields::VERIFY)
    .access(Access::Unauthenticated)
    .writes(WriteScope::Local),
    Endpoint::new(
        "lookup",
        &[Update],
        "Lists the roles that issue one-time passwords for an address.",
        SyncHandler(|_, call, storage| otp::look_up(call, storage)),
    )
    .fields(fields::LOOKUP)
    .writes(WriteScope::Nothing),
    Endpoint::new(
        "tidy/dynamic-keys",
        &[Delete],
        "Deletes the host keys of Vault's former dynamic keys. Coffer never has any.",
        SyncHandler(|_, _, _| Ok(Reply::json(json!({ "message": "Removed 0 of 0 host keys." })))),
    )
    .id("ssh-tidy-dynamic-host-keys"),
    Endpoint::new(
        "config/zeroaddress",
        &[Read],
        "Lists the roles that are valid for all addresses.",
        SyncHandler(|_, _, storage| otp::show_zero_address(storage)),
    ),
    Endpoint::new(
        "config/zeroaddress",
        &[Update],
        "Sets the roles that are valid for all addresses.",
        SyncHandler(|_, call, storage| otp::set_zero_address(call, storage)),
    )
    .fields(fields::ZERO_ADDRESS),
    Endpoint::new(
        "config/zeroaddress",
        &[Delete],
        "Limits all roles to their own networks.",
        SyncHandler(|_, _, storage| Ok(otp::delete_zero_address(storage))),
    ),
];
