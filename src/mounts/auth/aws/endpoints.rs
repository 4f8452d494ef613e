//! Endpoints of the method.

use super::accounts::{self, AccountAccess};
use super::keys::{self, Certificate};
use super::role::{self, Role};
use super::{Aws, access_list, config, deny_list, document, iam_login, identity, instance, login, principals, role_tag, rotation, tidy};
use crate::{roles, token_fields};
use coffer_sdk::Handler::{AsyncHandler, SyncHandler};
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::toolkit::{FromRequest, StoredObject};
use coffer_sdk::{Access, Endpoint, Field, FieldType, Fields, Rotation, WriteScope, mount_identity, root_rotation};

const OF_ROLES: Fields =
    Fields::Typed(&[role::FIELDS, principals::FIELDS, instance::FIELDS, token_fields::ALL, token_fields::OLD, token_fields::OLD_COUNTS]);
const LOGIN_ROLE: Field = Field::new(
    "role",
    FieldType::Text,
    "Name of the role to log in with. Default: the name of the IAM user or role, or the id of the AMI.",
);

pub(super) static ENDPOINTS: &[Endpoint<Aws>] = &[
    Endpoint::new(
        "config/client",
        &[Read],
        "Reads the configuration of the AWS client.",
        SyncHandler(|_, _, storage| config::read(storage)),
    )
    .id("aws-read-client-configuration"),
    Endpoint::new("config/client", &[Update], "Configures the AWS client.", SyncHandler(|_, call, storage| config::write(call, storage)))
        .fields(Fields::Typed(&[config::FIELDS, root_rotation::FIELDS, mount_identity::AWS.declared]))
        .id("aws-configure-client"),
    Endpoint::new(
        "config/client",
        &[Delete],
        "Deletes the configuration of the AWS client.",
        SyncHandler(|_, _, storage| config::delete(storage)),
    )
    .id("aws-delete-client-configuration"),
    Endpoint::new(
        "config/rotate-root",
        &[Update],
        "Replaces Coffer's access key with one that only Coffer knows.",
        AsyncHandler(|aws, call, storage| Box::pin(rotation::rotate(aws, call.now, storage))),
    )
    .fields(root_rotation::ROTATE)
    .rotates(Rotation::Root)
    .id("aws-rotate-root-credentials"),
    Endpoint::new(
        "config/identity",
        &[Read],
        "Reads the configuration of entity aliases and metadata.",
        SyncHandler(|_, _, storage| identity::read(storage)),
    )
    .id("aws-read-identity-integration-configuration"),
    Endpoint::new(
        "config/identity",
        &[Update],
        "Configures entity aliases and metadata.",
        SyncHandler(|_, call, storage| identity::write(call, storage)),
    )
    .fields(Fields::Typed(&[identity::FIELDS]))
    .id("aws-configure-identity-integration"),
    Endpoint::new("config/certificates", &[List], "Lists the certificates that were added.", SyncHandler(Certificate::list))
        .id("aws-list-certificate-configurations"),
    Endpoint::new("config/certificate/:name", &[Read], "Reads a certificate.", SyncHandler(Certificate::read))
        .id("aws-read-certificate-configuration"),
    Endpoint::new(
        "config/certificate/:name",
        &[Update],
        "Adds a certificate that verifies identity documents.",
        SyncHandler(Certificate::write),
    )
    .fields(Fields::Typed(&[keys::FIELDS]))
    .exists(Certificate::exists)
    .id("aws-configure-certificate"),
    Endpoint::new("config/certificate/:name", &[Delete], "Deletes a certificate.", SyncHandler(Certificate::delete))
        .id("aws-delete-certificate-configuration"),
    Endpoint::new("config/sts", &[List], "Lists the accounts in which Coffer assumes an IAM role.", SyncHandler(AccountAccess::list))
        .id("aws-list-sts-role-relationships"),
    Endpoint::new("config/sts/:account_id", &[Read], "Reads the IAM role for an account.", SyncHandler(AccountAccess::read))
        .id("aws-read-sts-role"),
    Endpoint::new("config/sts/:account_id", &[Update], "Sets the IAM role for lookups in an account.", SyncHandler(AccountAccess::write))
        .fields(Fields::Typed(&[accounts::FIELDS]))
        .exists(AccountAccess::exists)
        .id("aws-write-sts-role"),
    Endpoint::new("config/sts/:account_id", &[Delete], "Deletes the IAM role for an account.", SyncHandler(AccountAccess::delete))
        .id("aws-delete-sts-role"),
    read_tidy("config/tidy/identity-accesslist"),
    write_tidy("config/tidy/identity-accesslist").fields(Fields::Typed(&[tidy::OF_INSTANCES])),
    delete_tidy("config/tidy/identity-accesslist"),
    list_entries("identity-accesslist"),
    read_entry("identity-accesslist/:instance_id"),
    delete_entry("identity-accesslist/:instance_id"),
    run_tidy("tidy/identity-accesslist").writes(WriteScope::Local),
    read_tidy("config/tidy/roletag-denylist"),
    write_tidy("config/tidy/roletag-denylist").fields(Fields::Typed(&[tidy::OF_TAGS])),
    delete_tidy("config/tidy/roletag-denylist"),
    list_denied_tags("roletag-denylist"),
    read_denied_tag("roletag-denylist/*role_tag"),
    deny_tag("roletag-denylist/*role_tag"),
    delete_denied_tag("roletag-denylist/*role_tag"),
    run_tidy("tidy/roletag-denylist"),
    // Former names, which hvac and Terraform use.
    read_tidy("config/tidy/identity-whitelist"),
    write_tidy("config/tidy/identity-whitelist").fields(Fields::Typed(&[tidy::OF_INSTANCES])),
    delete_tidy("config/tidy/identity-whitelist"),
    list_entries("identity-whitelist"),
    read_entry("identity-whitelist/:instance_id"),
    delete_entry("identity-whitelist/:instance_id"),
    run_tidy("tidy/identity-whitelist").writes(WriteScope::Local),
    read_tidy("config/tidy/roletag-blacklist"),
    write_tidy("config/tidy/roletag-blacklist").fields(Fields::Typed(&[tidy::OF_TAGS])),
    delete_tidy("config/tidy/roletag-blacklist"),
    list_denied_tags("roletag-blacklist"),
    read_denied_tag("roletag-blacklist/*role_tag"),
    deny_tag("roletag-blacklist/*role_tag"),
    delete_denied_tag("roletag-blacklist/*role_tag"),
    run_tidy("tidy/roletag-blacklist"),
    roles::list_endpoint("role", "aws-list-auth-roles"),
    roles::list_endpoint("roles", "aws-list-auth-roles2"),
    roles::read_endpoint::<_, Role>("aws-read-auth-role"),
    roles::write_endpoint_with(
        AsyncHandler(|aws, call, storage| Box::pin(role::write(aws, call, storage))),
        OF_ROLES,
        "aws-write-auth-role",
    ),
    roles::delete_endpoint("aws-delete-auth-role"),
    Endpoint::new(
        "role/:name/tag",
        &[Update],
        "Creates a role tag for instances.",
        SyncHandler(|_, call, storage| role_tag::create(call, storage)),
    )
    .fields(Fields::Typed(&[role_tag::FIELDS]))
    .writes(WriteScope::Nothing)
    .id("aws-write-role-tag"),
    Endpoint::new(
        "login",
        &[Update],
        "Logs in with a signed request, or with the identity document of an instance.",
        AsyncHandler(|aws, call, storage| Box::pin(login(aws, call, storage))),
    )
    .fields(Fields::Typed(&[&[LOGIN_ROLE], iam_login::FIELDS, document::FIELDS, &[access_list::NONCE]]))
    .access(Access::Unauthenticated)
    .writes(WriteScope::Local)
    .id("aws-login"),
];

const fn read_tidy(pattern: &'static str) -> Endpoint<Aws> {
    let help = "Reads the settings for expired entries of the list.";
    Endpoint::new(pattern, &[Read], help, SyncHandler(|_, call, storage| tidy::read(call, storage)))
}

const fn write_tidy(pattern: &'static str) -> Endpoint<Aws> {
    let help = "Configures when expired entries of the list are deleted.";
    Endpoint::new(pattern, &[Update], help, SyncHandler(|_, call, storage| tidy::write(call, storage)))
}

const fn delete_tidy(pattern: &'static str) -> Endpoint<Aws> {
    let help = "Resets the settings for expired entries of the list.";
    Endpoint::new(pattern, &[Delete], help, SyncHandler(|_, call, storage| tidy::delete(call, storage)))
}

const fn list_entries(pattern: &'static str) -> Endpoint<Aws> {
    let help = "Lists the instances that have logged in to this cluster.";
    Endpoint::new(pattern, &[List], help, SyncHandler(|_, call, storage| call.list(storage, access_list::ENTRIES)))
}

const fn read_entry(pattern: &'static str) -> Endpoint<Aws> {
    let help = "Reads the nonce and the login times of an instance.";
    Endpoint::new(pattern, &[Read], help, SyncHandler(|_, call, storage| access_list::read(call, storage)))
}

const fn delete_entry(pattern: &'static str) -> Endpoint<Aws> {
    let help = "Deletes the entry of an instance, which can then log in with a new nonce.";
    Endpoint::new(pattern, &[Delete], help, SyncHandler(|_, call, storage| access_list::delete(call, storage))).writes(WriteScope::Local)
}

const fn run_tidy(pattern: &'static str) -> Endpoint<Aws> {
    let help = "Deletes up to 500 expired entries of the list.";
    Endpoint::new(pattern, &[Update], help, SyncHandler(|_, call, storage| tidy::run(call, storage)))
        .fields(Fields::Typed(&[tidy::OF_REQUESTS]))
}

const fn list_denied_tags(pattern: &'static str) -> Endpoint<Aws> {
    let help = "Lists the denied role tags.";
    Endpoint::new(pattern, &[List], help, SyncHandler(|_, _, storage| deny_list::list(storage)))
}

const fn read_denied_tag(pattern: &'static str) -> Endpoint<Aws> {
    let help = "Reads when a role tag was denied, and when the entry expires.";
    Endpoint::new(pattern, &[Read], help, SyncHandler(|_, call, storage| deny_list::read(call, storage)))
}

const fn deny_tag(pattern: &'static str) -> Endpoint<Aws> {
    let help = "Denies logins and renewals with a role tag, which may be in base64.";
    Endpoint::new(pattern, &[Update], help, SyncHandler(|_, call, storage| deny_list::write(call, storage)))
}

const fn delete_denied_tag(pattern: &'static str) -> Endpoint<Aws> {
    let help = "Allows a denied role tag again.";
    Endpoint::new(pattern, &[Delete], help, SyncHandler(|_, call, storage| deny_list::delete(call, storage)))
}
