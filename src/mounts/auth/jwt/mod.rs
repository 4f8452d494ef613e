//! `jwt` and `oidc`: logins with tokens of an identity provider.
//!
//! Both names are the same engine: `jwt` suits machines that have a token, `oidc` people who log in with a browser.
//!
//! | Row | Content |
//! | --- | --- |
//! | `config` | provider or keys that verify tokens |
//! | `role/NAME` | role |
//! | `login/…` | login with a browser in progress (see [`oidc`]), local to the cluster |
//!
//! The provider's metadata and keys are cached in memory, with the parsed configuration.

mod claims;
mod config;
mod login;
mod migrate;
mod oidc;
mod page;
mod provider_config;
mod role;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use super::token_fields;
use crate::provider::TokenVerifier;
use crate::roles::{self, role_in};
use coffer_sdk::Handler::{AsyncHandler, SyncHandler};
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::external::{Connector, ExternalError};
use coffer_sdk::toolkit::RevisionCache;
use coffer_sdk::undo::{Exception, HistoryRows, PLAIN_ROLE, Phase, RowKind, restore_settings};
use coffer_sdk::{
    Access, Endpoint, Engine, EngineError, EngineKind, Field, FieldType, Fields, Grant, Mount, MountClass, RenewalRequest, Storage,
    WriteScope, open,
};
use coffer_types::Timestamp;
use config::Config;
use role::Role;

/// Auth method `jwt`.
pub static KIND: EngineKind = EngineKind {
    history: HISTORY,
    local: &[oidc::LOCAL],
    login_role: Some(role_in),
    migrate: Some(migrate::migrate),
    ..EngineKind::new("jwt", MountClass::Auth, opened)
};

const HISTORY: HistoryRows = &[
    (config::ROW, RowKind::Object(Phase::Settings, |undo| restore_settings(undo, &["oidc_client_secret"]))),
    ("role/", PLAIN_ROLE),
    (oidc::LOCAL, RowKind::Exempt(Exception::Issued)),
];

/// Auth method `oidc`.
pub static OIDC: EngineKind = EngineKind {
    history: HISTORY,
    local: &[oidc::LOCAL],
    login_role: Some(role_in),
    page: Some(&page::PAGE),
    migrate: Some(migrate::migrate),
    ..EngineKind::new("oidc", MountClass::Auth, opened)
};

fn opened(mount: Mount) -> Arc<dyn coffer_sdk::Backend> {
    open(Jwt { connector: mount.connector, opened: RevisionCache::default(), exchanged: oidc::CodeExchangeCache::default() }, ENDPOINTS)
}

const LOGIN: &[Field] = &[
    Field::new("role", FieldType::Text, "Name of the role to log in with. Default: default_role of the configuration."),
    Field::new("jwt", FieldType::Text, "Signed token, a JWT. Required."),
    Field::refused("distributed_claim_access_token", FieldType::Text, "Not supported: groups must be in the token."),
];

const CLIENT_NONCE: Field = Field::new(
    "client_nonce",
    FieldType::Text,
    "Random string of the client. If it was set when the login started, the same value is required to complete the login.",
);
const AUTH_URL: &[Field] = &[
    Field::new("role", FieldType::Text, "Name of the role to log in with. Default: default_role of the configuration."),
    Field::new(
        "redirect_uri",
        FieldType::Text,
        "URL that the provider redirects the browser to. Must be allowed by the role. Required, unless the role has callback_mode device.",
    ),
    CLIENT_NONCE,
];
const CALLBACK: &[Field] = &[
    Field::new("state", FieldType::Text, "State parameter that the provider returned. Required."),
    Field::new(
        "code",
        FieldType::Text,
        "Authorization code that the provider returned, or no_code if the browser posted the response to this server.",
    ),
    Field::new("id_token", FieldType::Text, "ID token that the provider returned, if the response type includes one."),
    Field::new("error", FieldType::Text, "Error code that the provider returned."),
    Field::new("error_description", FieldType::Text, "Description of the provider's error."),
    CLIENT_NONCE,
];

const OF_ROLES: Fields = Fields::Typed(&[role::FIELDS, token_fields::ALL, token_fields::OLD, token_fields::OLD_COUNTS]);

static ENDPOINTS: &[Endpoint<Jwt>] = &[
    Endpoint::new(
        "config",
        &[Read],
        "Reads the configuration, without the client secret.",
        SyncHandler(|_, _, storage| config::read(storage)),
    )
    .id("jwt-read-configuration"),
    Endpoint::new(
        "config",
        &[Update],
        "Configures the provider or the keys that verify tokens.",
        AsyncHandler(|_, call, storage| Box::pin(config::write(call, storage))),
    )
    .fields(Fields::Typed(&[config::FIELDS]))
    .id("jwt-configure"),
    Endpoint::new("role", &[List], "Lists roles.", SyncHandler(|_, _, storage| roles::list(storage))).id("jwt-list-roles"),
    Endpoint::new("role/:name", &[Read], "Reads a role.", SyncHandler(|_, call, storage| role::read(call, storage))).id("jwt-read-role"),
    Endpoint::new("role/:name", &[Update], "Creates or updates a role.", SyncHandler(|_, call, storage| role::write(call, storage)))
        .fields(OF_ROLES)
        .exists(|_, call, storage| roles::exists(call, storage))
        .id("jwt-write-role"),
    Endpoint::new("role/:name", &[Delete], "Deletes a role.", SyncHandler(|_, call, storage| roles::delete(call, storage)))
        .id("jwt-delete-role"),
    Endpoint::new(
        "login",
        &[Update],
        "Logs in with a signed token.",
        AsyncHandler(|engine, call, storage| Box::pin(login::login(engine, call, storage))),
    )
    .fields(Fields::Typed(&[LOGIN]))
    .access(Access::Unauthenticated)
    .writes(WriteScope::Local)
    .id("jwt-login"),
    Endpoint::new(
        "oidc/auth_url",
        &[Update],
        "Starts a login with a browser, and returns the provider's URL.",
        AsyncHandler(|engine, call, storage| Box::pin(oidc::auth_url(engine, call, storage))),
    )
    .fields(Fields::Typed(&[AUTH_URL]))
    .access(Access::Unauthenticated)
    .writes(WriteScope::Local)
    .id("jwt-oidc-request-authorization-url"),
    Endpoint::new(
        "oidc/callback",
        &[Read],
        "Completes a login with the provider's callback parameters.",
        AsyncHandler(|engine, call, storage| Box::pin(oidc::log_in(engine, call, storage))),
    )
    .fields(Fields::Typed(&[CALLBACK]))
    .access(Access::Unauthenticated)
    .writes(WriteScope::Local)
    .id("jwt-oidc-callback"),
    Endpoint::new("oidc/callback", &[Update], "Stores a response that the provider returned as a form.", SyncHandler(oidc::keep))
        .fields(Fields::Typed(&[CALLBACK]))
        .access(Access::Unauthenticated)
        .writes(WriteScope::Local)
        .id("jwt-oidc-callback-form-post"),
    Endpoint::new(
        "oidc/poll",
        &[Update],
        "Completes a login on another device. Returns the error authorization_pending until the user has approved the login.",
        AsyncHandler(|engine, call, storage| Box::pin(oidc::poll(engine, call, storage))),
    )
    .fields(Fields::Typed(&[&[Field::new("state", FieldType::Text, "State parameter that auth_url returned. Required."), CLIENT_NONCE]]))
    .access(Access::Unauthenticated)
    .writes(WriteScope::Local)
    .id("jwt-oidc-poll"),
];

struct Jwt {
    connector: Arc<dyn Connector>,
    opened: RevisionCache<LoadedConfig>,
    exchanged: oidc::CodeExchangeCache,
}

/// Parsed configuration.
struct LoadedConfig {
    config: Config,
    provider: TokenVerifier,
    /// Whether the last request that the provider accepted had the client's secret in the form, not in a header.
    uses_post: AtomicBool,
}

impl Jwt {
    /// Returns the current configuration, if there is one.
    fn open(&self, storage: &mut Storage<'_>) -> Result<Option<Arc<LoadedConfig>>, EngineError> {
        let load =
            |config: Config| LoadedConfig { provider: config.provider(self.connector.clone()), config, uses_post: AtomicBool::new(false) };
        Ok(self.opened.get(storage, config::ROW, |storage| Ok(storage.get_json(config::ROW)?.map(load)))?)
    }
}

impl LoadedConfig {
    /// Returns the expected `iss` of tokens, if it is checked.
    async fn issuer(&self, now: Timestamp) -> Result<Option<String>, ExternalError> {
        if !self.config.bound_issuer.is_empty() {
            return Ok(Some(self.config.bound_issuer.clone()));
        }
        Ok(self.provider.document(now).await?.map(|document| document.issuer.clone()))
    }
}

impl Engine for Jwt {
    fn has_case_insensitive_names(&self) -> bool {
        true
    }

    fn check_renewal(&self, holder: &RenewalRequest<'_>, storage: &mut Storage<'_>) -> Result<Option<Grant>, EngineError> {
        let name = holder.meta.get(roles::ROLE).map_or("", String::as_str);
        let missing = || EngineError::AsFailure(format!("role {name:?} does not exist during renewal"));
        Ok(Some(Role::load(storage, name)?.ok_or_else(missing)?.token.grant()))
    }
}
