//! `kubernetes`: logins of pods, with the token of their service account.
//!
//! | Row | Content |
//! | --- | --- |
//! | `config` | access to the Kubernetes API |
//! | `role/NAME` | role |
//!
//! The Kubernetes API reviews the service account's token at each login and renewal, so a deleted pod or account loses access.

mod account;
mod api;
mod config;
mod login;
mod migrate;
mod page;
mod role;
#[cfg(test)]
mod tests;

use async_trait::async_trait;

use super::{roles, token_fields};
use crate::roles::{LOGIN_ROLE, ROLE, role_in};
use coffer_sdk::Handler::{AsyncHandler, SyncHandler};
use coffer_sdk::Operation::{Read, Update};
use coffer_sdk::undo::{HistoryRows, PLAIN_ROLE, Phase, RowKind, restore_settings};
use coffer_sdk::{
    Access, Endpoint, Engine, EngineError, EngineKind, Field, FieldType, Fields, Grant, Mount, MountClass, RenewalRequest, Storage,
    WriteScope, open,
};
use role::Role;

/// Auth method `kubernetes`.
pub static KIND: EngineKind = EngineKind {
    history: HISTORY,
    page: Some(&page::PAGE),
    login_role: Some(role_in),
    migrate: Some(migrate::migrate),
    ..EngineKind::new("kubernetes", MountClass::Auth, |mount| open(Kubernetes::new(&mount), ENDPOINTS))
};

const HISTORY: HistoryRows =
    &[(config::ROW, RowKind::Object(Phase::Settings, |undo| restore_settings(undo, &["reviewer"]))), ("role/", PLAIN_ROLE)];

const LOGIN: &[Field] = &[LOGIN_ROLE, Field::new("jwt", FieldType::Text, "Token of the service account, a JWT. Required.")];

const OF_ROLES: Fields = Fields::Typed(&[role::FIELDS, token_fields::ALL, token_fields::OLD, token_fields::OLD_COUNTS]);

static ENDPOINTS: &[Endpoint<Kubernetes>] = &[
    Endpoint::new("config", &[Read], "Reads the configuration, without the token.", SyncHandler(|_, _, storage| config::read(storage)))
        .id("kubernetes-read-auth-configuration"),
    Endpoint::new(
        "config",
        &[Update],
        "Configures the access to the Kubernetes API.",
        SyncHandler(|_, call, storage| config::write(call, storage)),
    )
    .fields(Fields::Typed(&[config::FIELDS]))
    .id("kubernetes-configure-auth"),
    roles::list_endpoint("role", "kubernetes-list-auth-roles"),
    roles::read_endpoint::<_, Role>("kubernetes-read-auth-role"),
    roles::write_endpoint::<_, Role>(OF_ROLES, "kubernetes-write-auth-role"),
    roles::delete_endpoint("kubernetes-delete-auth-role"),
    Endpoint::new(
        "login",
        &[Update],
        "Logs in with the token of a service account.",
        AsyncHandler(|_, call, storage| Box::pin(login::login(call, storage))),
    )
    .fields(Fields::Typed(&[LOGIN]))
    .access(Access::Unauthenticated)
    .writes(WriteScope::Local)
    .id("kubernetes-login"),
];

struct Kubernetes {
    mount: Mount,
}

impl Kubernetes {
    fn new(mount: &Mount) -> Self {
        Self { mount: mount.clone() }
    }
}

#[async_trait]
impl Engine for Kubernetes {
    fn has_case_insensitive_names(&self) -> bool {
        true
    }

    fn check_renewal(&self, holder: &RenewalRequest<'_>, storage: &mut Storage<'_>) -> Result<Option<Grant>, EngineError> {
        let name = holder.meta.get(ROLE).map_or("", String::as_str);
        let missing = || EngineError::AsFailure(format!("role {name:?} does not exist during renewal"));
        Ok(Some(roles::load::<Role>(storage, name)?.ok_or_else(missing)?.token.grant()))
    }

    async fn check_renewal_external(&self, holder: &RenewalRequest<'_>, storage: &mut Storage<'_>) -> Result<(), EngineError> {
        login::check_renewal(&self.mount, holder, storage).await
    }
}
