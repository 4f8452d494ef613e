//! `radius`: logins with a username and password that a RADIUS server verifies. Passwords are not stored.
//!
//! | Row | Content |
//! | --- | --- |
//! | `config` | server, and settings of the issued tokens |
//! | `user/NAME` | policies |

mod config;
mod login;
mod migrate;
mod packet;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use async_trait::async_trait;
use serde_json::json;

use super::mapping::{self, OF_GROUPS, USERS, folded};
use super::token_fields;
use coffer_sdk::Handler::{AsyncHandler, SyncHandler};
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::external::Connector;
use coffer_sdk::undo::{HistoryRows, PLAIN_ROLE, Phase, RowKind, restore_settings};
use coffer_sdk::{
    Access, Endpoint, Engine, EngineError, EngineKind, Field, FieldType, Fields, Grant, LoginRules, MountClass, RenewalRequest, Storage,
    WriteScope, open,
};

const LOGIN: LoginRules = LoginRules { alias: "username", refusal: "access denied by the authentication server" };

/// Auth method `radius`.
pub static KIND: EngineKind = EngineKind {
    history: HISTORY,
    api_path: |_, row| mapping::api_path(row),
    login: Some(LOGIN),
    migrate: Some(migrate::migrate),
    ..EngineKind::new("radius", MountClass::Auth, |mount| open(Radius { connector: mount.connector }, ENDPOINTS))
};

const HISTORY: HistoryRows =
    &[("config", RowKind::Object(Phase::Settings, |undo| restore_settings(undo, &["secret"]))), (USERS, PLAIN_ROLE)];

const USERNAME: Field = Field::new("username", FieldType::Text, "Name of the user. Required.");
const PASSWORD: Field = Field::new("password", FieldType::Text, "Password of the user. Required.");

static ENDPOINTS: &[Endpoint<Radius>] = &[
    Endpoint::new("config", &[Read], "Reads the configuration, without the secret.", SyncHandler(|_, _, storage| config::read(storage)))
        .id("radius-read-configuration"),
    Endpoint::new("config", &[Update], "Configures the RADIUS server.", SyncHandler(|_, call, storage| config::write(call, storage)))
        .fields(Fields::Typed(&[config::FIELDS, token_fields::ALL, token_fields::OLD]))
        .exists(|_, _, storage| Ok(config::Config::load(storage)?.is_some()))
        .id("radius-configure"),
    Endpoint::new("users", &[List], "Lists users with policies of their own.", SyncHandler(|_, call, storage| call.list(storage, USERS))),
    Endpoint::new(
        "users/*name",
        &[Read],
        "Reads the policies of a user.",
        SyncHandler(|_, call, storage| mapping::read_as(USERS, &folded, call, storage, |user| json!({ "policies": user.policies }))),
    ),
    Endpoint::new(
        "users/*name",
        &[Update],
        "Sets the policies of a user.",
        SyncHandler(|_, call, storage| mapping::write(USERS, &folded, call, storage)),
    )
    .fields(OF_GROUPS),
    Endpoint::new(
        "users/*name",
        &[Delete],
        "Deletes the policies of a user.",
        SyncHandler(|_, call, storage| mapping::delete(USERS, &folded, call, storage)),
    ),
    Endpoint::new(
        "login/:username",
        &[Update],
        "Logs in with a username and password.",
        AsyncHandler(|radius, call, storage| Box::pin(login::login(radius, call, storage))),
    )
    .fields(Fields::Typed(&[&[PASSWORD]]))
    .access(Access::Unauthenticated)
    .writes(WriteScope::Local)
    .id("radius-login-with-username"),
    Endpoint::new(
        "login",
        &[Update],
        "Logs in with a username and password, which are both in the body.",
        AsyncHandler(|radius, call, storage| Box::pin(login::login(radius, call, storage))),
    )
    .fields(Fields::Typed(&[&[USERNAME, PASSWORD]]))
    .access(Access::Unauthenticated)
    .writes(WriteScope::Local)
    .id("radius-login"),
];

struct Radius {
    connector: Arc<dyn Connector>,
}

#[async_trait]
impl Engine for Radius {
    fn has_case_insensitive_names(&self) -> bool {
        true
    }

    fn check_renewal(&self, holder: &RenewalRequest<'_>, storage: &mut Storage<'_>) -> Result<Option<Grant>, EngineError> {
        login::renew(holder, storage).map(Some)
    }
}
