//! Endpoints of the engine.

use super::connection::{self, ConnectionConfig};
use super::role::Role;
use super::static_role::{self, StaticRole};
use super::{Database, credentials, fields, reset, rotation};
use coffer_sdk::Handler::{AsyncHandler, SyncHandler};
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::toolkit::{FromRequest, PasswordRotation, StoredObject};
use coffer_sdk::{Endpoint, Rotation, WriteScope, root_rotation};

pub(super) static ENDPOINTS: &[Endpoint<Database>] = &[
    Endpoint::new("config", &[List], "Lists connections.", SyncHandler(ConnectionConfig::list)).fields(fields::LIST),
    Endpoint::new("config/:name", &[Read], "Reads a connection, without its password.", SyncHandler(ConnectionConfig::read)),
    Endpoint::new(
        "config/:name",
        &[Update],
        "Creates or updates a connection to a database.",
        AsyncHandler(|engine, call, storage| Box::pin(connection::write(engine, call, storage))),
    )
    .fields(fields::CONNECTION)
    .defers_field_check()
    .exists(ConnectionConfig::exists),
    Endpoint::new("config/:name", &[Delete], "Deletes a connection.", SyncHandler(connection::delete)),
    Endpoint::new(
        "reset/:name",
        &[Update],
        "Closes the open connections of a database and logs in again.",
        AsyncHandler(|engine, call, storage| Box::pin(reset::reset(engine, call, storage))),
    )
    // Not `Nothing`, which a standby would serve: the active node has the connections.
    .writes(WriteScope::Local),
    Endpoint::new(
        "reload/:plugin_name",
        &[Update],
        "Resets all connections that use a plugin.",
        AsyncHandler(|engine, call, storage| Box::pin(reset::reload(engine, call, storage))),
    )
    .writes(WriteScope::Local),
    Endpoint::new(
        "rotate-root/:name",
        &[Update],
        "Rotates the password that Coffer logs in with.",
        SyncHandler(|_, call, storage| rotation::rotate_root(super::name(call)?, call.mount, storage)),
    )
    .fields(root_rotation::ROTATE)
    .rotates(Rotation::Root),
    Endpoint::new("roles", &[List], "Lists roles.", SyncHandler(Role::list)).fields(fields::LIST),
    Endpoint::new("roles/:name", &[Read], "Reads a role.", SyncHandler(Role::read)),
    Endpoint::new("roles/:name", &[Update], "Creates or updates a role.", SyncHandler(Role::write))
        .fields(fields::ROLE)
        .exists(Role::exists),
    Endpoint::new("roles/:name", &[Delete], "Deletes a role.", SyncHandler(Role::delete)),
    Endpoint::new("creds/:name", &[Read], "Creates a user for the lifetime of a lease.", SyncHandler(credentials::create))
        .writes(WriteScope::Local),
    Endpoint::new("static-roles", &[List], "Lists static roles.", SyncHandler(StaticRole::list)).fields(fields::LIST),
    Endpoint::new("static-roles/:name", &[Read], "Reads a static role.", SyncHandler(StaticRole::read)),
    Endpoint::new(
        "static-roles/:name",
        &[Update],
        "Creates or updates a static role, and rotates the password of its user.",
        AsyncHandler(|engine, call, storage| Box::pin(static_role::write(engine, call, storage))),
    )
    .fields(fields::STATIC_ROLE)
    .exists(StaticRole::exists),
    Endpoint::new(
        "static-roles/:name",
        &[Delete],
        "Deletes a static role.",
        SyncHandler(|_, call, storage| static_role::delete(call, storage)),
    ),
    Endpoint::new(
        "static-creds/:name",
        &[Read],
        "Reads the password of a static role.",
        SyncHandler(|_, call, storage| static_role::credentials(call, storage)),
    )
    .present_only(),
    Endpoint::new(
        "rotate-role/:name",
        &[Update],
        "Rotates the password of a static role now.",
        SyncHandler(|_, call, storage| StaticRole::rotate_now(call, storage, |_| "no static role found for role name".to_owned())),
    )
    .fields(root_rotation::ROTATE)
    .rotates(Rotation::Account),
];
