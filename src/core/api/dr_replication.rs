//! `sys/replication/dr/`: the paths of the API, and who may call them on a DR secondary, where tokens of clients are not valid.
//!
//! Not here: the effects (`core::set`), generating an operation token (`shares`).

use std::sync::Arc;

use super::replication::{OWN_ADDR, REVOKE, SECONDARY_TOKEN, SWITCHOVER, TO_PRIMARY, enable_primary};
use crate::base::SystemHandler::{AsyncHandler, SyncHandler};
use crate::base::{SystemApi, SystemEndpoint, SystemHandler};
use crate::node::seal::Seal;
use crate::set::dr::operation_token::{self, OperationTokens};
use crate::set::{DRY_RUN, Replication};
use coffer_sdk::Operation::Update;
use coffer_sdk::{Access, Call, CommitFailpoint, EngineError, Field, FieldType, Fields, Reply, WriteScope};
use coffer_state_machine::ReplicationRole;

/// `sys/replication/dr/`.
pub struct DrReplicationApi {
    /// Disaster recovery replication.
    pub replication: Arc<Replication>,
    /// Deletes operation tokens.
    pub seal: Arc<Seal>,
    /// Authorizes operations of a DR secondary.
    pub tokens: Arc<OperationTokens>,
}

type Endpoint = SystemEndpoint<DrReplicationApi>;

const TOKEN: &[Field] =
    &[Field::new(operation_token::FIELD, FieldType::Text, "DR operation token, or a batch or root token of the primary. Required.")];
const OPTIONAL_TOKEN: Field =
    Field::new(operation_token::FIELD, FieldType::Text, "On a DR secondary: a DR operation token. Default: the request's token.");

/// A call that is authorized by policies, as everywhere else.
const fn primary(pattern: &'static str, help: &'static str, handler: SystemHandler<DrReplicationApi>, fields: Fields) -> Endpoint {
    Endpoint::new(pattern, &[Update], help, handler).writes(WriteScope::Cluster).last_resort().fields(fields)
}

/// A call on a DR secondary. The handler authorizes it.
const fn secondary(
    pattern: &'static str,
    help: &'static str,
    handler: SystemHandler<DrReplicationApi>,
    fields: &'static [&'static [Field]],
) -> Endpoint {
    primary(pattern, help, handler, Fields::Typed(fields)).access(Access::Unauthenticated)
}

static ENDPOINTS: &[Endpoint] = &[
    primary(
        "replication/dr/primary/enable",
        "Makes this cluster a DR primary.",
        AsyncHandler(|api, call, _| Box::pin(enable_primary(&api.replication, &api.seal, call))),
        Fields::Typed(&[&[DRY_RUN, OWN_ADDR]]),
    ),
    primary(
        "replication/dr/primary/demote",
        "Makes this DR primary a DR secondary, which serves no clients.",
        AsyncHandler(|api, call, _| Box::pin(api.replication.demote(call))),
        Fields::Typed(&[&[DRY_RUN]]),
    ),
    // On a DR secondary, the pipeline verifies the DR operation token.
    primary(
        "replication/dr/switchover",
        "Makes a DR secondary the DR primary, without losing a write. The former DR primary follows it, and serves no clients.",
        AsyncHandler(|api, call, _| Box::pin(api.replication.switchover(call))),
        Fields::Typed(&[SWITCHOVER, &[OPTIONAL_TOKEN]]),
    ),
    primary(
        "replication/dr/primary/disable",
        "Disables DR replication on this primary.",
        AsyncHandler(|api, call, _| Box::pin(api.replication.disable_primary(call))),
        Fields::Typed(&[&[DRY_RUN]]),
    ),
    Endpoint::new(
        "replication/dr/primary/secondary-token",
        &[Update],
        "Generates an activation token for a DR secondary.",
        SyncHandler(|api, call, txn| api.replication.secondary_token(call, txn)),
    )
    .writes(WriteScope::Local)
    .fields(SECONDARY_TOKEN)
    .access(Access::Sudo),
    primary(
        "replication/dr/primary/revoke-secondary",
        "Revokes a DR secondary.",
        AsyncHandler(|api, call, txn| Box::pin(api.replication.revoke_secondary(call, txn))),
        REVOKE,
    )
    .failpoint(CommitFailpoint::RevokeWrite),
    primary(
        "replication/dr/secondary/enable",
        "Makes this cluster a DR secondary. Deletes all its data. With dry_run=true, only checks that.",
        AsyncHandler(|api, call, _| Box::pin(api.replication.enable_secondary(call))),
        Fields::Typed(&[TO_PRIMARY]),
    ),
    secondary(
        "replication/dr/secondary/promote",
        "Makes this DR secondary the DR primary, in the role of the cluster that it replaces.",
        AsyncHandler(|api, call, _| {
            let allowed = api.authorize(call);
            Box::pin(async move {
                allowed?;
                api.replication.promote(call).await
            })
        }),
        &[
            TOKEN,
            &[
                DRY_RUN,
                OWN_ADDR,
                Field::new(
                    "force",
                    FieldType::Flag,
                    "Whether to promote while the copy is incomplete, or while another member still reaches the primary.",
                )
                .with_default("false"),
            ],
        ],
    ),
    secondary(
        "replication/dr/secondary/disable",
        "Makes this DR secondary a cluster without replication, which serves clients.",
        AsyncHandler(|api, call, _| {
            let allowed = api.authorize(call);
            Box::pin(async move {
                allowed?;
                api.replication.disable_secondary(call).await
            })
        }),
        &[TOKEN, &[DRY_RUN]],
    ),
    secondary(
        "replication/dr/secondary/update-primary",
        "Points this DR secondary to another DR primary.",
        AsyncHandler(|api, call, _| {
            let allowed = api.authorize(call);
            Box::pin(async move {
                allowed?;
                api.replication.update_primary(call).await
            })
        }),
        &[TOKEN, TO_PRIMARY, &[Field::new("update_primary_addrs", FieldType::List, "Addresses of the same primary, instead of a token.")]],
    ),
    secondary(
        "replication/dr/secondary/recover",
        "Reopens the stream from the primary.",
        SyncHandler(|api, call, _| api.authorize(call).map(|()| api.replication.recover())),
        &[TOKEN],
    ),
    secondary(
        "replication/dr/secondary/reindex",
        "Verifies the Merkle trees.",
        AsyncHandler(|api, call, _| {
            let allowed = api.authorize(call);
            Box::pin(async move {
                allowed?;
                api.replication.reindex().await
            })
        }),
        &[
            TOKEN,
            &[
                Field::new("diff", FieldType::Flag, "Accepted for compatibility, without effect."),
                Field::new("force", FieldType::Flag, "Accepted for compatibility, without effect."),
                Field::new("skip_flush", FieldType::Flag, "Accepted for compatibility, without effect."),
            ],
        ],
    ),
    secondary(
        "replication/dr/secondary/merkle-check",
        "Compares the Merkle trees with their rows.",
        AsyncHandler(|api, call, _| {
            let allowed = api.authorize(call);
            Box::pin(async move {
                allowed?;
                api.replication.merkle_check().await
            })
        }),
        &[TOKEN],
    ),
    secondary(
        "replication/dr/secondary/operation-token/delete",
        "Deletes the DR operation token.",
        AsyncHandler(|api, call, _| {
            let allowed = api.authorize(call);
            Box::pin(async move {
                allowed?;
                api.seal.delete_dr_token().await?;
                Ok(Reply::empty())
            })
        }),
        &[TOKEN],
    ),
    // Called before the cluster becomes a DR secondary. On one, the pipeline verifies the DR operation token.
    Endpoint::new(
        "replication/dr/secondary/generate-public-key",
        &[Update],
        "Generates a key pair and returns the public key, for secondary-token on the DR primary.",
        SyncHandler(|api, _, txn| api.replication.activation.generate_public_key(txn)),
    )
    .writes(WriteScope::Local)
    .fields(Fields::Typed(&[TOKEN])),
];

impl SystemApi for DrReplicationApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

impl DrReplicationApi {
    /// Authorizes a call on a DR secondary.
    fn authorize(&self, call: &Call<'_>) -> Result<(), EngineError> {
        match self.replication.site.role() {
            ReplicationRole::Secondary { .. } => {}
            ReplicationRole::Primary { .. } => {
                return Err(EngineError::invalid(
                    "this cluster is a DR primary, not a DR secondary: use sys/replication/dr/primary/demote or \
                     sys/replication/dr/primary/disable",
                ));
            }
            ReplicationRole::Alone => {
                return Err(EngineError::invalid(
                    "DR replication is disabled: use sys/replication/dr/primary/enable or sys/replication/dr/secondary/enable",
                ));
            }
        }
        self.tokens.authorize(call.request, call.now)
    }
}
