//! `okta`: logins with a username and password of Okta, and with Okta's second factor.
//!
//! Okta verifies users and returns their groups, which this method maps to policies. Passwords are not stored.
//!
//! | Row | Content |
//! | --- | --- |
//! | `config` | organization and access to Okta |
//! | `user/NAME`, `group/NAME` | policies |

mod api;
mod config;
mod factor;
mod login;
mod migrate;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use async_trait::async_trait;
use quick_cache::sync::Cache;
use serde_json::json;

use super::mapping::{self, GROUPS, OF_GROUPS, OF_USERS, USERS, folded};
use super::token_fields;
use coffer_sdk::Handler::{AsyncHandler, SyncHandler};
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::external::Connector;
use coffer_sdk::undo::{HistoryRows, PLAIN_ROLE, Phase, RowKind, restore_settings};
use coffer_sdk::{
    Access, Call, Endpoint, Engine, EngineError, EngineKind, Field, FieldType, Fields, Grant, LoginRules, MountClass, RenewalRequest,
    Reply, Storage, WriteScope, open,
};
use coffer_types::{RequestId, Timestamp};

const LOGIN: LoginRules = LoginRules { alias: "username", refusal: "okta auth failed: Authentication failed" };
/// Maximum number of logins with a published number. The oldest is evicted first.
const CHALLENGES_MAX: usize = 1000;
/// Maximum number of cached approvals. A request needs its approval for milliseconds.
const APPROVALS_MAX: usize = 1000;

/// Auth method `okta`.
pub static KIND: EngineKind = EngineKind {
    history: HISTORY,
    api_path: |_, row| mapping::api_path(row),
    login: Some(LOGIN),
    migrate: Some(migrate::migrate),
    ..EngineKind::new("okta", MountClass::Auth, |mount| {
        open(
            Okta { connector: mount.connector.clone(), challenges: Cache::new(CHALLENGES_MAX), approvals: Cache::new(APPROVALS_MAX) },
            ENDPOINTS,
        )
    })
};

const HISTORY: HistoryRows = &[
    ("config", RowKind::Object(Phase::Settings, |undo| restore_settings(undo, &["api_token"]))),
    (mapping::USERS, PLAIN_ROLE),
    (mapping::GROUPS, PLAIN_ROLE),
];

const OF_LOGINS: Fields = Fields::Typed(&[&[
    Field::new("password", FieldType::Text, "Password of the user in Okta. Required."),
    Field::new("totp", FieldType::Text, "One-time code of an authenticator app. Default: the user approves the login with Okta Verify."),
    Field::new("provider", FieldType::Text, "Provider of the authenticator app: OKTA or GOOGLE. Default: any."),
    Field::new(
        "nonce",
        FieldType::Text,
        "Random string of the client. With it, the client reads the number that Okta Verify asks for at verify/NONCE.",
    ),
]]);

static ENDPOINTS: &[Endpoint<Okta>] = &[
    Endpoint::new("config", &[Read], "Reads the configuration, without the API token.", SyncHandler(|_, _, storage| config::read(storage)))
        .id("okta-read-configuration"),
    Endpoint::new(
        "config",
        &[Update],
        "Configures the organization and the access to Okta.",
        SyncHandler(|_, call, storage| config::write(call, storage)),
    )
    .fields(Fields::Typed(&[config::FIELDS, token_fields::ALL, token_fields::OLD]))
    .exists(|_, _, storage| Ok(config::Config::load(storage)?.is_some()))
    .id("okta-configure"),
    Endpoint::new(
        "users",
        &[List],
        "Lists users with policies or groups of their own.",
        SyncHandler(|_, call, storage| call.list(storage, USERS)),
    ),
    Endpoint::new(
        "users/*name",
        &[Read],
        "Reads the policies and groups of a user.",
        SyncHandler(|_, call, storage| {
            mapping::read_as(USERS, &folded, call, storage, |user| {
                let user = user.into_spelled();
                json!({ "groups": user.groups, "policies": user.policies })
            })
        }),
    ),
    Endpoint::new(
        "users/*name",
        &[Update],
        "Sets the policies and groups of a user.",
        SyncHandler(|_, call, storage| mapping::write(USERS, &folded, call, storage)),
    )
    .fields(OF_USERS),
    Endpoint::new(
        "users/*name",
        &[Delete],
        "Deletes the policies and groups of a user.",
        SyncHandler(|_, call, storage| mapping::delete(USERS, &folded, call, storage)),
    ),
    Endpoint::new("groups", &[List], "Lists groups with policies.", SyncHandler(|_, call, storage| call.list(storage, GROUPS))),
    Endpoint::new(
        "groups/*name",
        &[Read],
        "Reads the policies of a group.",
        SyncHandler(|_, call, storage| mapping::read(GROUPS, &folded, call, storage)),
    ),
    Endpoint::new(
        "groups/*name",
        &[Update],
        "Sets the policies of a group.",
        SyncHandler(|_, call, storage| mapping::write(GROUPS, &folded, call, storage)),
    )
    .fields(OF_GROUPS),
    Endpoint::new(
        "groups/*name",
        &[Delete],
        "Deletes the policies of a group.",
        SyncHandler(|_, call, storage| mapping::delete(GROUPS, &folded, call, storage)),
    ),
    Endpoint::new(
        "login/:username",
        &[Update],
        "Logs in with a username and password of Okta.",
        AsyncHandler(|okta, call, storage| Box::pin(login::login(okta, call, storage))),
    )
    .fields(OF_LOGINS)
    .access(Access::Unauthenticated)
    .writes(WriteScope::Local)
    .id("okta-login"),
    Endpoint::new("verify/:nonce", &[Read], "Reads the number that Okta Verify asks for during a login.", SyncHandler(Okta::verify))
        .access(Access::Unauthenticated)
        .id("okta-verify"),
];

/// Id and time of a request, and Okta's id of its user.
type ApprovalKey = (RequestId, Timestamp, String);

struct Okta {
    connector: Arc<dyn Connector>,
    /// Numbers that Okta Verify asks for, by nonce of the login.
    challenges: Cache<String, u64>,
    /// Requests whose second factor Okta has accepted. A request that runs again after a conflict must not send another push, and Okta
    /// accepts each code once.
    approvals: Cache<ApprovalKey, ()>,
}

impl Okta {
    fn verify(&self, call: &Call<'_>, _: &mut Storage<'_>) -> Result<Reply, EngineError> {
        let number = self.challenges.get(call.captures.get("nonce"));
        Ok(number.map_or_else(Reply::not_found, |number| Reply::json(json!({ "correct_answer": number }))))
    }
}

#[async_trait]
impl Engine for Okta {
    fn has_case_insensitive_names(&self) -> bool {
        true
    }

    fn check_renewal(&self, _: &RenewalRequest<'_>, storage: &mut Storage<'_>) -> Result<Option<Grant>, EngineError> {
        let config = config::Config::required(storage)?;
        Ok(Some(Grant { is_unchecked: config.api_token.is_empty(), ..config.token.grant() }))
    }

    async fn check_renewal_external(&self, holder: &RenewalRequest<'_>, storage: &mut Storage<'_>) -> Result<(), EngineError> {
        login::ask_renewal(self, holder, storage).await
    }
}
