//! Endpoints of the engine.

use super::role::{self, Role};
use super::{Azure, config, credentials, rotation};
use coffer_sdk::FieldType::{Duration, Flag, Json, List as Texts, Text};
use coffer_sdk::Handler::{AsyncHandler, SyncHandler};
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::toolkit::StoredObject;
use coffer_sdk::{Endpoint, Field, Fields, Rotation, WriteScope, mount_identity, root_rotation};

pub(super) const CONFIG: &[Field] = &[
    Field::new("subscription_id", Text, "Id of the subscription whose roles are found by name. Required."),
    Field::new("tenant_id", Text, "Id of the Microsoft Entra tenant. Required."),
    Field::new("client_id", Text, "Client id of the application that Coffer logs in as, or of a managed identity of the server."),
    Field::new("client_secret", Text, "Password of that application. Never returned. Default: the identity of the server."),
    Field::new("environment", Text, "Azure cloud: AzurePublicCloud, AzureUSGovernmentCloud or AzureChinaCloud.")
        .with_default("AzurePublicCloud"),
    Field::new("root_password_ttl", Duration, "Lifetime of the passwords that rotate-root creates.").with_default("4380h"),
];
const RIGHTS: &[Field] = &[
    Field::new("azure_roles", Json, "Roles of new service principals: a list in JSON, each with scope, and role_name or role_id.")
        .cleared_as(Texts),
    Field::new("azure_groups", Json, "Groups of new service principals: a list in JSON, each with group_name or object_id.")
        .cleared_as(Texts),
];
pub(super) const ROLE: &[Field] = &[
    Field::new("application_object_id", Text, "Object id of an existing application, which gets a password for each lease."),
    Field::new("persist_app", Flag, "Creates one service principal for the role, with a password for each lease. Default: false."),
    Field::new("permanently_delete", Flag, "Deletes applications from the recycle bin too. Default: false."),
    Field::new("sign_in_audience", Text, "Accounts that can sign in to new applications, such as AzureADMyOrg. Default: Azure's."),
    Field::new("tags", Texts, "Tags of new applications."),
    Field::new("ttl", Duration, "TTL of a lease. Default: the mount's."),
    Field::new("max_ttl", Duration, "Maximum TTL of a lease, after which the password expires. Default: the mount's."),
    Field::new("explicit_max_ttl", Duration, "Upper limit of ttl and max_ttl. Default: none."),
];

pub(super) static ENDPOINTS: &[Endpoint<Azure>] = &[
    Endpoint::new("config", &[Read], "Reads the configuration, without the password.", SyncHandler(|_, _, storage| config::read(storage)))
        .id("azure-read-configuration"),
    Endpoint::new(
        "config",
        &[Update],
        "Sets the application that Coffer logs in as.",
        SyncHandler(|_, call, storage| config::write(call, storage)),
    )
    .fields(Fields::Typed(&[CONFIG, root_rotation::FIELDS, mount_identity::AZURE.declared]))
    .exists(config::exists)
    .id("azure-configure"),
    Endpoint::new("config", &[Delete], "Deletes the configuration.", SyncHandler(|_, _, storage| config::delete(storage)))
        .id("azure-delete-configuration"),
    Endpoint::new(
        "rotate-root",
        &[Update],
        "Replaces all passwords of Coffer's application by one that only Coffer has.",
        AsyncHandler(|engine, call, storage| Box::pin(rotation::rotate(engine, call.mount, call.now, storage))),
    )
    .fields(root_rotation::ROTATE)
    .rotates(Rotation::Root)
    .id("azure-rotate-root"),
    Endpoint::new("roles", &[List], "Lists roles.", SyncHandler(Role::list)).id("azure-list-roles"),
    Endpoint::new("roles/:name", &[Read], "Reads a role.", SyncHandler(Role::read)).id("azure-read-role"),
    Endpoint::new(
        "roles/:name",
        &[Update],
        "Creates or updates a role.",
        AsyncHandler(|engine, call, storage| Box::pin(role::write(engine, call, storage))),
    )
    .fields(Fields::Typed(&[RIGHTS, ROLE, &[Field::refused("metadata", Json, "Not supported: a role has no metadata.")]]))
    .exists(Role::exists)
    .id("azure-write-role"),
    Endpoint::new(
        "roles/:name",
        &[Delete],
        "Deletes a role, and its application if it has persist_app.",
        SyncHandler(|_, call, storage| role::delete(call, storage)),
    )
    .id("azure-delete-role"),
    Endpoint::new(
        "creds/:role",
        &[Read],
        "Creates credentials for the lifetime of a lease.",
        AsyncHandler(|engine, call, storage| Box::pin(credentials::create(engine, call, storage))),
    )
    .writes(WriteScope::Local)
    .id("azure-request-service-principal-credentials"),
];
