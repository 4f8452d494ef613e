//! `github`: logins with a personal access token of GitHub, for members of one organization.
//!
//! `map/` assigns policies to teams and users. GitHub is called at each login and renewal, so the personal access token is stored with the issued
//! token.
//!
//! | Row | Content |
//! | --- | --- |
//! | `config` | organization and access to GitHub |
//! | `teams/NAME`, `users/NAME` | policies |

mod api;
mod config;
mod login;
mod map;
mod migrate;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use async_trait::async_trait;

use super::token_fields;
use coffer_sdk::Handler::{AsyncHandler, SyncHandler};
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::external::Connector;
use coffer_sdk::undo::{HistoryRows, PLAIN_ROLE, SETTINGS};
use coffer_sdk::{
    Access, Endpoint, Engine, EngineError, EngineKind, Field, FieldType, Fields, Grant, MountClass, RenewalRequest, Storage, WriteScope,
    open,
};

/// Auth method `github`.
pub static KIND: EngineKind = EngineKind {
    history: HISTORY,
    api_path: |_, row| if row == "config" { row.to_owned() } else { format!("map/{row}") },
    migrate: Some(migrate::migrate),
    ..EngineKind::new("github", MountClass::Auth, |mount| open(GitHub { connector: mount.connector.clone() }, ENDPOINTS))
};

const HISTORY: HistoryRows = &[("config", SETTINGS), (map::TEAMS, PLAIN_ROLE), (map::USERS, PLAIN_ROLE)];

const OF_CONFIG: &[Field] = &[
    Field::new("organization", FieldType::Text, "Name of the organization whose members can log in. Required."),
    Field::new("organization_id", FieldType::Integer, "Numeric id of the organization. Default: requested from GitHub."),
    Field::new("base_url", FieldType::Text, "URL of the API. Default: https://api.github.com/."),
];
const VALUE: &[Field] = &[Field::new("value", FieldType::Text, "Policies, separated by commas.")];

static ENDPOINTS: &[Endpoint<GitHub>] = &[
    Endpoint::new(
        "login",
        &[Update],
        "Logs in with a personal access token.",
        AsyncHandler(|github, call, storage| Box::pin(login::login(github, call, storage))),
    )
    .fields(Fields::Typed(&[&[Field::new("token", FieldType::Text, "Personal access token that can read the organization. Required.")]]))
    .access(Access::Unauthenticated)
    .writes(WriteScope::Local)
    .id("github-login"),
    Endpoint::new("config", &[Read], "Reads the configuration.", SyncHandler(|_, _, storage| config::read(storage)))
        .id("github-read-configuration"),
    Endpoint::new(
        "config",
        &[Update],
        "Configures the organization and the access to GitHub.",
        AsyncHandler(|github, call, storage| Box::pin(config::write(github, call, storage))),
    )
    .fields(Fields::Typed(&[OF_CONFIG, token_fields::ALL, token_fields::OLD]))
    .id("github-configure"),
    Endpoint::new("map/teams", &[List, Read], "Lists teams with policies.", SyncHandler(|_, _, storage| map::list(map::TEAMS, storage))),
    Endpoint::new(
        "map/teams/:key",
        &[Read],
        "Reads the policies of a team.",
        SyncHandler(|_, call, storage| map::read(map::TEAMS, call, storage)),
    )
    .id("github-read-team-mapping"),
    Endpoint::new(
        "map/teams/:key",
        &[Update],
        "Sets the policies of a team.",
        SyncHandler(|_, call, storage| map::write(map::TEAMS, call, storage)),
    )
    .fields(Fields::Typed(&[VALUE]))
    .id("github-write-team-mapping"),
    Endpoint::new(
        "map/teams/:key",
        &[Delete],
        "Deletes the policies of a team.",
        SyncHandler(|_, call, storage| map::delete(map::TEAMS, call, storage)),
    )
    .id("github-delete-team-mapping"),
    Endpoint::new(
        "map/users",
        &[List, Read],
        "Lists users with policies of their own.",
        SyncHandler(|_, _, storage| map::list(map::USERS, storage)),
    ),
    Endpoint::new(
        "map/users/:key",
        &[Read],
        "Reads the policies of a user.",
        SyncHandler(|_, call, storage| map::read(map::USERS, call, storage)),
    )
    .id("github-read-user-mapping"),
    Endpoint::new(
        "map/users/:key",
        &[Update],
        "Sets the policies of a user.",
        SyncHandler(|_, call, storage| map::write(map::USERS, call, storage)),
    )
    .fields(Fields::Typed(&[VALUE]))
    .id("github-write-user-mapping"),
    Endpoint::new(
        "map/users/:key",
        &[Delete],
        "Deletes the policies of a user.",
        SyncHandler(|_, call, storage| map::delete(map::USERS, call, storage)),
    )
    .id("github-delete-user-mapping"),
];

struct GitHub {
    connector: Arc<dyn Connector>,
}

#[async_trait]
impl Engine for GitHub {
    fn has_case_insensitive_names(&self) -> bool {
        true
    }

    fn check_renewal(&self, _: &RenewalRequest<'_>, storage: &mut Storage<'_>) -> Result<Option<Grant>, EngineError> {
        Ok(Some(config::Config::required(storage)?.token.grant()))
    }

    async fn check_renewal_external(&self, holder: &RenewalRequest<'_>, storage: &mut Storage<'_>) -> Result<(), EngineError> {
        login::ask_renewal(self, holder, storage).await
    }
}
