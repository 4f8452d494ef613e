//! `kerberos`: logins with a Kerberos ticket in SPNEGO (RFC 4559), and groups from an LDAP directory. Coffer never calls the key
//! distribution center: its keytab decrypts the tickets.
//!
//! | Row | Content |
//! | --- | --- |
//! | `config` | keytab and service account |
//! | `config/ldap` | connection to the directory, and settings of the issued tokens |
//! | `group/NAME` | policies |
//! | `replay/TIME.HASH` | authenticator that has logged in; stays in its cluster |

mod config;
mod login;
mod replay;
#[cfg(test)]
mod tests;
mod ticket;

use std::time::Duration;

use super::directory::{self, DirectoryCache};
use super::mapping::{self, GROUPS, OF_GROUPS};
use super::token_fields;
use coffer_sdk::Handler::{AsyncHandler, SyncHandler};
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::external::ldap;
use coffer_sdk::migrate::MountImport;
use coffer_sdk::undo::{Exception, HistoryRows, PLAIN_ROLE, Phase, RowKind, restore_settings};
use coffer_sdk::{Access, Endpoint, Engine, EngineError, EngineKind, Fields, MountClass, PeriodicContext, Storage, WriteScope, open};
use coffer_types::RowKey;
use coffer_vault_backup::BackupError;

/// Row of the directory's configuration.
const DIRECTORY: &str = "config/ldap";

/// Auth method `kerberos`.
pub static KIND: EngineKind = EngineKind {
    history: HISTORY,
    local: &[replay::FOLDER],
    api_path: |_, row| mapping::api_path(row),
    interval: Some(Duration::from_secs(300)),
    migrate: Some(migrate),
    ..EngineKind::new("kerberos", MountClass::Auth, |mount| open(Kerberos { directory: DirectoryCache::new(&mount, DIRECTORY) }, ENDPOINTS))
};

const HISTORY: HistoryRows = &[
    (DIRECTORY, RowKind::Object(Phase::Settings, |undo| restore_settings(undo, &["bindpass"]))),
    (config::ROW, RowKind::Object(Phase::Settings, |undo| restore_settings(undo, &["keytab"]))),
    (GROUPS, PLAIN_ROLE),
    (replay::FOLDER, RowKind::Exempt(Exception::Issued)),
];

static ENDPOINTS: &[Endpoint<Kerberos>] = &[
    Endpoint::new("config", &[Read], "Reads the configuration, without the keytab.", SyncHandler(|_, _, storage| config::read(storage)))
        .id("kerberos-read-configuration"),
    Endpoint::new(
        "config",
        &[Update],
        "Sets the keytab and the service account.",
        SyncHandler(|_, call, storage| config::write(call, storage)),
    )
    .fields(Fields::Typed(&[config::FIELDS]))
    .id("kerberos-configure"),
    Endpoint::new(
        "config/ldap",
        &[Read],
        "Reads the configuration of the directory, without passwords and keys.",
        SyncHandler(|_, _, storage| directory::config::read(storage, DIRECTORY, &[])),
    )
    .id("kerberos-read-ldap-configuration"),
    Endpoint::new(
        "config/ldap",
        &[Update],
        "Configures the directory that has the groups of users, and the issued tokens.",
        SyncHandler(|kerberos: &Kerberos, call, storage| directory::config::write(&kerberos.directory, &[], call, storage)),
    )
    .fields(Fields::Typed(&[ldap::FIELDS, directory::config::FIELDS, token_fields::ALL, token_fields::OLD]))
    .id("kerberos-configure-ldap"),
    Endpoint::new("groups", &[List], "Lists the mapped groups.", SyncHandler(|_, call, storage| call.list(storage, GROUPS))),
    Endpoint::new(
        "groups/*name",
        &[Read],
        "Reads the policies of a group of the directory.",
        SyncHandler(|kerberos: &Kerberos, call, storage| kerberos.directory.mapped(mapping::read, GROUPS, call, storage)),
    ),
    Endpoint::new(
        "groups/*name",
        &[Update],
        "Sets the policies of a group of the directory.",
        SyncHandler(|kerberos: &Kerberos, call, storage| kerberos.directory.mapped(mapping::write, GROUPS, call, storage)),
    )
    .fields(OF_GROUPS),
    Endpoint::new(
        "groups/*name",
        &[Delete],
        "Deletes the policies of a group of the directory.",
        SyncHandler(|kerberos: &Kerberos, call, storage| kerberos.directory.mapped(mapping::delete, GROUPS, call, storage)),
    ),
    Endpoint::new("login", &[Read], "Requests a ticket from the client, with status 401.", SyncHandler(|_, _, _| Ok(login::challenge())))
        .access(Access::Unauthenticated),
    Endpoint::new(
        "login",
        &[Update],
        "Logs in with a ticket in the header Authorization.",
        AsyncHandler(|kerberos, call, storage| Box::pin(login::login(kerberos, call, storage))),
    )
    .fields(Fields::Typed(&[&[login::AUTHORIZATION]]))
    .access(Access::Unauthenticated)
    .writes(WriteScope::Local)
    .id("kerberos-login"),
];

struct Kerberos {
    directory: DirectoryCache,
}

impl Engine for Kerberos {
    fn has_case_insensitive_names(&self) -> bool {
        true
    }

    fn periodic(&self, due: &PeriodicContext<'_>, storage: &mut Storage<'_>) -> Result<bool, EngineError> {
        Ok(replay::delete_expired(storage, &due.clock)?)
    }

    fn invalidate(&self, changed: &[RowKey]) {
        self.directory.invalidate(changed);
    }
}

/// Moves in the keytab, the directory and the policies of groups from Vault and OpenBao.
fn migrate(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    import.configure(config::ROW, |_| {})?;
    directory::migrate(import, DIRECTORY)
}
