//! Endpoints of the engine.

use super::role::Role;
use super::static_role::{self, StaticRole};
use super::{Aws, config, credentials, rotation};
use coffer_sdk::FieldType::{Duration, Integer, List as Texts, Map, Text};
use coffer_sdk::Handler::{AsyncHandler, SyncHandler};
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::toolkit::{FromRequest, StoredObject};
use coffer_sdk::{Endpoint, Field, Fields, Operation, Rotation, WriteScope, mount_identity, root_rotation};

/// Settings that `config/root` stores.
pub(super) const ROOT_SETTINGS: &[Field] = &[
    Field::new("access_key", Text, "Access key of the user that creates others. Default: the identity of the server."),
    Field::new("secret_key", Text, "Secret key of that user. Never returned. Required with access_key."),
    Field::new("region", Text, "AWS region, such as eu-west-1."),
    Field::new("iam_endpoint", Text, "URL of IAM. Default: that of AWS."),
    Field::new("sts_endpoint", Text, "URL of the Security Token Service. Default: that of AWS."),
    Field::new("sts_region", Text, "Region of the Security Token Service. Default: region."),
    Field::new("sts_fallback_endpoints", Texts, "URLs of the Security Token Service to try in order while it is unreachable."),
    Field::new("sts_fallback_regions", Texts, "Region of each fallback endpoint. Without endpoints: regions whose own URLs are tried."),
    Field::new("max_retries", Integer, "Most retries while AWS is busy; -1 for the default of 3.").with_default("-1"),
    Field::new("username_template", Text, "Template for names of new users and sessions. Default: Vault's."),
];
const ROOT: Fields = Fields::Typed(&[root_rotation::FIELDS, mount_identity::AWS.declared, ROOT_SETTINGS]);
const LEASE: Fields = Fields::Typed(&[&[
    Field::new("lease", Duration, "TTL of a new user's lease. Required."),
    Field::new("lease_max", Duration, "Maximum TTL of the lease. Required."),
]]);
const ROLE: Fields = Fields::Typed(&[&[
    Field::new("credential_type", Text, "Type of credentials: iam_user, assumed_role, federation_token or session_token. Required."),
    Field::new("policy_document", Text, "IAM policy as JSON: the rights of a user, or the limit of a session's."),
    Field::new("policy_arns", Texts, "ARNs of managed policies, in place of or besides policy_document."),
    Field::new("role_arns", Texts, "For assumed_role: ARNs of the AWS roles that may be assumed."),
    Field::new("external_id", Text, "For assumed_role: external ID that those roles require."),
    Field::new("session_tags", Map, "For assumed_role: tags of the session."),
    Field::new("iam_groups", Texts, "Groups of new users, or groups whose policies limit the rights of a session."),
    Field::new("iam_tags", Map, "For iam_user: tags of new users."),
    Field::new("user_path", Text, "For iam_user: path of new users, such as /vault/."),
    Field::new("permissions_boundary_arn", Text, "For iam_user: permissions boundary of new users."),
    Field::new(
        "mfa_serial_number",
        Text,
        "For session_token: serial number of the MFA device. For iam_user it is stored and requires no code, as in Vault.",
    ),
    Field::new("default_sts_ttl", Duration, "Default duration of a session. Default: 1 hour."),
    Field::new("max_sts_ttl", Duration, "Maximum duration of a session."),
    Field::new("policy", Text, "Old name of policy_document. Rejected."),
    Field::new("arn", Text, "Old name of policy_arns and role_arns. Rejected."),
]]);
const OWN_ACCOUNT: &str = "Not supported: the user must be in the account of config/root.";
const STATIC_ROLE: Fields = Fields::Typed(&[&[
    Field::new("username", Text, "Name of an existing IAM user. Required."),
    Field::new("rotation_period", Duration, "Interval between rotations, at least 1 minute. Required."),
    Field::refused("assume_role_arn", Text, OWN_ACCOUNT),
    Field::refused("assume_role_session_name", Text, OWN_ACCOUNT),
    Field::refused("external_id", Text, OWN_ACCOUNT),
]]);
const CREDENTIALS: Fields = Fields::Typed(&[&[
    Field::new("ttl", Duration, "Duration of the session."),
    Field::new("role_arn", Text, "For assumed_role: ARN of the role. Required if the role has several."),
    Field::new("role_session_name", Text, "For assumed_role: name of the session in the logs of AWS."),
    Field::new("mfa_code", Text, "For session_token: code of the MFA device."),
]]);

pub(super) static ENDPOINTS: &[Endpoint<Aws>] = &[
    Endpoint::new(
        "config/root",
        &[Read],
        "Reads the configuration, without the secret key.",
        SyncHandler(|_, _, storage| config::read_root(storage)),
    )
    .id("aws-read-root-iam-credentials-configuration"),
    Endpoint::new(
        "config/root",
        &[Update],
        "Sets the AWS user that creates others.",
        SyncHandler(|_, call, storage| config::write_root(call, storage)),
    )
    .fields(ROOT)
    .id("aws-configure-root-iam-credentials"),
    Endpoint::new(
        "config/rotate-root",
        &[Update],
        "Replaces the access key by one that only Coffer knows.",
        AsyncHandler(|engine, call, storage| Box::pin(rotation::rotate(engine, call.now, storage))),
    )
    .fields(root_rotation::ROTATE)
    .rotates(Rotation::Root)
    .id("aws-rotate-root-iam-credentials"),
    Endpoint::new("config/lease", &[Read], "Reads the TTLs of new users.", SyncHandler(|_, _, storage| config::read_lease(storage)))
        .id("aws-read-lease-configuration"),
    Endpoint::new(
        "config/lease",
        &[Update],
        "Sets the TTLs of new users.",
        SyncHandler(|_, call, storage| config::write_lease(call, storage)),
    )
    .fields(LEASE)
    .id("aws-configure-lease"),
    Endpoint::new("roles", &[List], "Lists roles.", SyncHandler(Role::list)),
    Endpoint::new("roles/:name", &[Read], "Reads a role.", SyncHandler(Role::read)),
    Endpoint::new("roles/:name", &[Update], "Creates or updates a role.", SyncHandler(Role::write)).fields(ROLE),
    Endpoint::new("roles/:name", &[Delete], "Deletes a role.", SyncHandler(Role::delete)),
    Endpoint::new("static-roles", &[List], "Lists static roles.", SyncHandler(StaticRole::list)).id("aws-list-static-roles"),
    Endpoint::new("static-roles/:name", &[Read], "Reads a static role.", SyncHandler(|_, call, storage| static_role::read(call, storage)))
        .id("aws-read-static-roles-name"),
    Endpoint::new(
        "static-roles/:name",
        &[Update],
        "Creates or updates a static role, and creates the key of a new one.",
        AsyncHandler(|engine, call, storage| Box::pin(static_role::write(engine, call, storage))),
    )
    .fields(STATIC_ROLE)
    .id("aws-write-static-roles-name"),
    Endpoint::new(
        "static-roles/:name",
        &[Delete],
        "Deletes a static role and its keys.",
        SyncHandler(|_, call, storage| static_role::delete(call, storage)),
    )
    .id("aws-delete-static-roles-name"),
    Endpoint::new(
        "static-creds/:name",
        &[Read],
        "Reads the access key of a static role.",
        SyncHandler(|_, call, storage| static_role::credentials(call, storage)),
    )
    .present_only()
    .id("aws-read-static-creds-name"),
    credentials_endpoint("creds/:name", Read).id("aws-generate-credentials"),
    credentials_endpoint("creds/:name", Update).id("aws-generate-credentials-with-parameters"),
    credentials_endpoint("sts/:name", Read).id("aws-generate-sts-credentials"),
    credentials_endpoint("sts/:name", Update).id("aws-generate-sts-credentials-with-parameters"),
];

/// Both operations create credentials: some clients send the parameters in a body.
const fn credentials_endpoint(pattern: &'static str, operation: Operation) -> Endpoint<Aws> {
    let operations: &'static [Operation] = if matches!(operation, Read) { &[Read] } else { &[Update] };
    Endpoint::new(
        pattern,
        operations,
        "Creates AWS credentials for the lifetime of a lease.",
        AsyncHandler(|engine, call, storage| Box::pin(credentials::create(engine, call, storage))),
    )
    .fields(CREDENTIALS)
    .writes(WriteScope::Local)
}
