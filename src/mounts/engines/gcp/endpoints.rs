//! Endpoints of the engine.

use super::impersonation::{self, ImpersonatedAccount};
use super::{Gcp, account, config, credentials};
use coffer_sdk::FieldType::{Duration, List as Texts, Text};
use coffer_sdk::Handler::{AsyncHandler, SyncHandler};
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::toolkit::StoredObject;
use coffer_sdk::{Endpoint, Field, Fields, Rotation, WriteScope, mount_identity, root_rotation};

const CONFIG: &[Field] = &[
    Field::new(
        "credentials",
        Text,
        "JSON key file of the service account that Coffer logs in as. Never returned. Default: the identity of the server.",
    ),
    Field::new("ttl", Duration, "TTL of the lease of a key. Default: the mount's."),
    Field::new("max_ttl", Duration, "Maximum TTL of the lease of a key, and of a token of an impersonated account. Default: the mount's."),
];
const PROJECT: Field = Field::new("project", Text, "Id of the project of the roleset's service account. Required, and cannot change.");
const EMAIL: Field = Field::new("service_account_email", Text, "Email address of the service account. Required, and cannot change.");
const SCOPES: Field = Field::new("token_scopes", Texts, "OAuth scopes of access tokens. Required for access tokens.");
const ACCOUNT: &[Field] = &[
    Field::new("secret_type", Text, "access_token or service_account_key. Cannot change.").with_default("access_token"),
    Field::new("bindings", Text, "IAM roles by resource, in HCL or JSON, also in base64. Required for a roleset."),
    SCOPES,
];
const IMPERSONATED: &[Field] =
    &[EMAIL, SCOPES, Field::new("ttl", Duration, "Lifetime of tokens. Default: that of config, at most an hour.")];
const KEY: &[Field] = &[
    Field::new("key_algorithm", Text, "KEY_ALG_RSA_2048 or KEY_ALG_RSA_1024.").with_default("KEY_ALG_RSA_2048"),
    Field::new("key_type", Text, "TYPE_GOOGLE_CREDENTIALS_FILE or TYPE_PKCS12_FILE.").with_default("TYPE_GOOGLE_CREDENTIALS_FILE"),
    Field::new("ttl", Duration, "TTL of the lease. Default: that of config."),
];

pub(super) static ENDPOINTS: &[Endpoint<Gcp>] = &[
    Endpoint::new("config", &[Read], "Reads the configuration, without the key.", SyncHandler(|_, _, storage| config::read(storage)))
        .id("google-cloud-read-configuration"),
    Endpoint::new(
        "config",
        &[Update],
        "Sets the service account that Coffer logs in as, and TTLs.",
        SyncHandler(|_, call, storage| config::write(call, storage)),
    )
    .fields(Fields::Typed(&[CONFIG, root_rotation::FIELDS, mount_identity::GOOGLE.declared]))
    .id("google-cloud-configure"),
    Endpoint::new(
        "config/rotate-root",
        &[Update],
        "Replaces Coffer's key by one that only Coffer has.",
        AsyncHandler(|engine, call, storage| Box::pin(config::rotate(engine, call.now, storage))),
    )
    .fields(root_rotation::ROTATE)
    .rotates(Rotation::Root)
    .id("google-cloud-rotate-root-credentials"),
    Endpoint::new("rolesets", &[List], "Lists rolesets.", SyncHandler(account::list)).id("google-cloud-list-rolesets"),
    Endpoint::new("roleset", &[List], "Lists rolesets.", SyncHandler(account::list)),
    Endpoint::new("roleset/:name", &[Read], "Reads a roleset.", SyncHandler(account::read)).id("google-cloud-read-roleset"),
    write_account("roleset/:name", "Creates or updates a roleset. With other bindings, it gets a new service account.")
        .fields(Fields::Typed(&[&[PROJECT], ACCOUNT]))
        .id("google-cloud-write-roleset"),
    Endpoint::new("roleset/:name", &[Delete], "Deletes a roleset and its service account.", SyncHandler(account::delete))
        .id("google-cloud-delete-roleset"),
    Endpoint::new(
        "roleset/:name/rotate",
        &[Update],
        "Replaces the service account of a roleset.",
        AsyncHandler(|engine, call, storage| Box::pin(account::rotate(engine, call, storage))),
    )
    .fields(root_rotation::ROTATE)
    .rotates(Rotation::Account)
    .id("google-cloud-rotate-roleset"),
    rotate_key("roleset/:name/rotate-key").fields(root_rotation::ROTATE).rotates(Rotation::Account).id("google-cloud-rotate-roleset-key"),
    token("roleset/:name/token"),
    key("roleset/:name/key"),
    token("token/:name"),
    key("key/:name"),
    Endpoint::new("static-accounts", &[List], "Lists static accounts.", SyncHandler(account::list)).id("google-cloud-list-static-accounts"),
    Endpoint::new("static-account", &[List], "Lists static accounts.", SyncHandler(account::list)),
    Endpoint::new("static-account/:name", &[Read], "Reads a static account.", SyncHandler(account::read))
        .id("google-cloud-read-static-account"),
    write_account("static-account/:name", "Creates or updates a static account.")
        .fields(Fields::Typed(&[&[EMAIL], ACCOUNT]))
        .id("google-cloud-write-static-account"),
    Endpoint::new(
        "static-account/:name",
        &[Delete],
        "Deletes a static account and its bindings. The service account stays.",
        SyncHandler(account::delete),
    )
    .id("google-cloud-delete-static-account"),
    rotate_key("static-account/:name/rotate-key")
        .fields(root_rotation::ROTATE)
        .rotates(Rotation::Account)
        .id("google-cloud-rotate-static-account-key"),
    token("static-account/:name/token"),
    key("static-account/:name/key"),
    Endpoint::new("impersonated-accounts", &[List], "Lists impersonated accounts.", SyncHandler(ImpersonatedAccount::list))
        .id("google-cloud-list-impersonated-accounts"),
    Endpoint::new("impersonated-account", &[List], "Lists impersonated accounts.", SyncHandler(ImpersonatedAccount::list)),
    Endpoint::new("impersonated-account/:name", &[Read], "Reads an impersonated account.", SyncHandler(ImpersonatedAccount::read))
        .id("google-cloud-read-impersonated-account"),
    Endpoint::new(
        "impersonated-account/:name",
        &[Update],
        "Creates or updates an impersonated account.",
        AsyncHandler(|engine, call, storage| Box::pin(impersonation::write(engine, call, storage))),
    )
    .fields(Fields::Typed(&[IMPERSONATED]))
    .exists(ImpersonatedAccount::exists)
    .id("google-cloud-write-impersonated-account"),
    Endpoint::new("impersonated-account/:name", &[Delete], "Deletes an impersonated account.", SyncHandler(ImpersonatedAccount::delete))
        .id("google-cloud-delete-impersonated-account"),
    Endpoint::new(
        "impersonated-account/:name/token",
        &[Read, Update],
        "Generates an access token.",
        AsyncHandler(|engine, call, storage| Box::pin(impersonation::token(engine, call, storage))),
    )
    .writes(WriteScope::Nothing)
    .present_only(),
];

const fn write_account(pattern: &'static str, help: &'static str) -> Endpoint<Gcp> {
    Endpoint::new(pattern, &[Update], help, AsyncHandler(|engine, call, storage| Box::pin(account::write(engine, call, storage))))
        .exists(account::exists)
}

const fn rotate_key(pattern: &'static str) -> Endpoint<Gcp> {
    Endpoint::new(
        pattern,
        &[Update],
        "Replaces the key that Coffer requests access tokens with.",
        AsyncHandler(|engine, call, storage| Box::pin(account::rotate_key(engine, call, storage))),
    )
}

const fn token(pattern: &'static str) -> Endpoint<Gcp> {
    Endpoint::new(
        pattern,
        &[Read, Update],
        "Generates an access token.",
        AsyncHandler(|engine, call, storage| Box::pin(credentials::token(engine, call, storage))),
    )
    .writes(WriteScope::Nothing)
    .present_only()
}

const fn key(pattern: &'static str) -> Endpoint<Gcp> {
    Endpoint::new(pattern, &[Read, Update], "Creates a key for the lifetime of a lease.", SyncHandler(credentials::key))
        .fields(Fields::Typed(&[KEY]))
        .writes(WriteScope::Local)
}
