//! Endpoints of the engine.

use super::library::{self, LibrarySet};
use super::role::Role;
use super::static_role::{self, StaticRole};
use super::{Ldap, check_out, config, credentials, fields, rotation};
use coffer_sdk::Handler::{AsyncHandler, SyncHandler};
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::toolkit::{FromRequest, PasswordRotation, StoredObject};
use coffer_sdk::{Endpoint, Fields, Rotation, WriteScope, root_rotation};

pub(super) static ENDPOINTS: &[Endpoint<Ldap>] = &[
    Endpoint::new(
        "config",
        &[Read],
        "Reads the configuration, without passwords and keys.",
        SyncHandler(|_, _, storage| config::read(storage)),
    ),
    Endpoint::new(
        "config",
        &[Update],
        "Sets the directory, and the account that changes passwords.",
        SyncHandler(|_, call, storage| config::write(call, storage)),
    )
    .fields(fields::ALL_OF_CONFIG)
    .exists(|_, _, storage| Ok(storage.exists(config::ROW)?)),
    Endpoint::new("config", &[Delete], "Deletes the configuration.", SyncHandler(|_, _, storage| Ok(config::delete(storage)))),
    Endpoint::new(
        "rotate-root",
        &[Update],
        "Rotates the password that Coffer logs in with.",
        SyncHandler(|_, call, storage| rotation::rotate_root(call.mount, storage)),
    )
    .fields(root_rotation::ROTATE)
    .rotates(Rotation::Root),
    Endpoint::new("static-role/*path", &[List], "Lists the static roles in a folder.", SyncHandler(StaticRole::list_folder)),
    Endpoint::new("static-role/*name", &[Read], "Reads a static role.", SyncHandler(StaticRole::read)),
    Endpoint::new(
        "static-role/*name",
        &[Update],
        "Creates or updates a static role, and rotates the password of a new one.",
        AsyncHandler(|engine, call, storage| Box::pin(static_role::write(engine, call, storage))),
    )
    .fields(fields::STATIC_ROLE)
    .exists(StaticRole::exists),
    Endpoint::new(
        "static-role/*name",
        &[Delete],
        "Deletes a static role.",
        SyncHandler(|_, call, storage| static_role::delete(call, storage)),
    ),
    Endpoint::new(
        "static-cred/*name",
        &[Read],
        "Reads the password of a static role.",
        SyncHandler(|_, call, storage| static_role::credentials(call, storage)),
    )
    .present_only(),
    Endpoint::new(
        "rotate-role/*name",
        &[Update],
        "Rotates the password of a static role now.",
        SyncHandler(|_, call, storage| StaticRole::rotate_now(call, storage, |name| format!("role doesn't exist: {name}"))),
    )
    .fields(fields::ROTATE_ROLE)
    .rotates(Rotation::Account),
    Endpoint::new("library/*path", &[List], "Lists the sets of service accounts in a folder.", SyncHandler(LibrarySet::list_folder)),
    Endpoint::new(
        "library/manage/*name/check-in",
        &[Update],
        "Checks in service accounts of any borrower.",
        SyncHandler(|_, call, storage| check_out::check_in(true, call, storage)),
    )
    .fields(fields::CHECK_IN),
    Endpoint::new(
        "library/*name/check-out",
        &[Update],
        "Checks out a service account.",
        SyncHandler(|_, call, storage| check_out::check_out(call, storage)),
    )
    .fields(fields::CHECK_OUT),
    Endpoint::new(
        "library/*name/check-in",
        &[Update],
        "Checks in service accounts.",
        SyncHandler(|_, call, storage| check_out::check_in(false, call, storage)),
    )
    .fields(fields::CHECK_IN),
    Endpoint::new(
        "library/*name/status",
        &[Read],
        "Reads the borrowers of service accounts.",
        SyncHandler(|_, call, storage| check_out::status(call, storage)),
    ),
    Endpoint::new("library/*name", &[Read], "Reads a set of service accounts.", SyncHandler(LibrarySet::read)),
    Endpoint::new(
        "library/*name",
        &[Update],
        "Creates or updates a set of service accounts.",
        AsyncHandler(|engine, call, storage| Box::pin(library::write(engine, call, storage))),
    )
    .fields(fields::SET)
    .exists(LibrarySet::exists),
    Endpoint::new(
        "library/*name",
        &[Delete],
        "Deletes a set whose accounts are all checked in.",
        SyncHandler(|_, call, storage| library::delete(call, storage)),
    ),
    Endpoint::new("role/*path", &[List], "Lists the roles in a folder.", SyncHandler(Role::list_folder)),
    Endpoint::new("role/*name", &[Read], "Reads a role.", SyncHandler(Role::read)),
    Endpoint::new("role/*name", &[Update], "Creates or updates a role.", SyncHandler(Role::write))
        .fields(Fields::Typed(&[fields::ROLE]))
        .exists(Role::exists),
    Endpoint::new("role/*name", &[Delete], "Deletes a role.", SyncHandler(Role::delete)),
    Endpoint::new(
        "creds/*name",
        &[Read],
        "Creates an account for the lifetime of a lease.",
        SyncHandler(|_, call, storage| credentials::create(call, storage)),
    )
    .writes(WriteScope::Local),
];
