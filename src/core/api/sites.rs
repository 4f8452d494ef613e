//! `sys/sites/`: invitations, and the authorities of API certificates. Not here: the operations (`core::set`).

use std::sync::Arc;

use crate::base::SystemHandler::SyncHandler;
use crate::base::{SystemApi, SystemEndpoint};
use crate::set::{DRY_RUN, Replication};
use coffer_sdk::Operation::{Delete, List, Update};
use coffer_sdk::{Access, Field, FieldType, Fields, Reply, WriteScope};

/// `sys/sites/`.
pub struct SitesApi(pub Arc<Replication>);

type Endpoint = SystemEndpoint<SitesApi>;

const INVITATION: &str = "sites/invitations/:site";

const AUTHORITY: &[Field] = &[
    Field::new("addresses", FieldType::List, "API addresses of the nodes, as HOST or HOST:PORT. Required."),
    Field::new("certificate", FieldType::Text, "Intermediate authority for the API certificates of the nodes, in PEM."),
    Field::new("private_key", FieldType::Text, "Key of the intermediate authority, in PEM. Required with certificate."),
];
const INVITE: &[Field] = &[
    DRY_RUN,
    Field::new("add_nodes", FieldType::Flag, "Whether the nodes join this cluster, instead of forming a new secondary.")
        .with_default("false"),
    Field::new("ttl", FieldType::Duration, "TTL of the invitation, at most 168h.").with_default("1h"),
];
const REDEEM: &[Field] = &[
    DRY_RUN,
    Field::new("set", FieldType::Text, "Id of the replication set. Required."),
    Field::new("secret", FieldType::Text, "Secret of the invitation. Required."),
    Field::new("address", FieldType::Text, "API address of the node. Required."),
    Field::new("claim", FieldType::Text, "Secret of the node. Further calls for the address need the same one. Required."),
    Field::new("public_key", FieldType::Text, "Public key for the node's API certificate, in PEM."),
    Field::new("secondary_public_key", FieldType::Text, "Public key that the activation token is encrypted to. Only for the first node."),
];

static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        "sites/invitations",
        &[List],
        "Lists the invitations that this cluster has issued.",
        SyncHandler(|api, call, txn| api.0.list_invitations(call, txn)),
    )
    .access(Access::Sudo),
    Endpoint::new(
        INVITATION,
        &[Update],
        "Invites the nodes of a site, and returns the secret. Replaces an earlier invitation of that site.",
        SyncHandler(|api, call, txn| api.0.create_invitation(call, txn)),
    )
    .fields(Fields::Typed(&[AUTHORITY, INVITE]))
    .access(Access::Sudo)
    .writes(WriteScope::Local)
    .rejects_unknown_fields(),
    Endpoint::new(
        INVITATION,
        &[Delete],
        "Revokes the invitation of a site. Nodes that have joined stay in the set.",
        SyncHandler(|api, call, txn| api.0.withdraw_invitation(txn, call.captures.get("site")).map(|()| Reply::empty())),
    )
    .access(Access::Sudo)
    .writes(WriteScope::Local),
    Endpoint::new(
        "sites/redeem/:site",
        &[Update],
        "Redeems an invitation for a node's API certificate, or for the activation token of a new site.",
        SyncHandler(|api, call, txn| api.0.redeem_invitation(call, txn)),
    )
    .fields(Fields::Typed(&[REDEEM]))
    .access(Access::Unauthenticated)
    .writes(WriteScope::Local)
    .rejects_unknown_fields(),
    Endpoint::new(
        "sites/authority",
        &[Update],
        "Stores the authority with which nodes of this cluster renew their API certificates.",
        SyncHandler(|_, call, txn| Replication::store_api_authority(call, txn)),
    )
    .fields(Fields::Typed(&[AUTHORITY]))
    .access(Access::Sudo)
    .writes(WriteScope::Local)
    .rejects_unknown_fields(),
    Endpoint::new(
        "sites/removal-notes",
        &[Update],
        "Replaces the notes of removed sites that sys/sites/removals returns.",
        SyncHandler(|_, call, txn| Replication::store_removal_notes(call, txn)),
    )
    .fields(Fields::Typed(&[&[Field::new(
        "notes",
        FieldType::List,
        "All notes in PEM, as `site remove -compromised` signs them. Required.",
    )]]))
    .access(Access::Sudo)
    .rejects_unknown_fields(),
];

impl SystemApi for SitesApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}
