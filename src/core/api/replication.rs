//! `sys/replication/`: API of performance replication. Not here: the operations (`core::set`).

use std::sync::Arc;

use serde_json::{Map, Value, json};

use crate::audit::AuditTable;
use crate::base::SystemHandler::{AsyncHandler, SyncHandler};
use crate::base::{SystemApi, SystemEndpoint, SystemHandler};
use crate::node::seal::Seal;
use crate::set::{DRY_RUN, Replication};
use coffer_sdk::Operation::{Delete, Read, Update};
use coffer_sdk::{Access, Call, CommitFailpoint, EngineError, Field, FieldType, Fields, Reply, WriteScope};

/// `sys/replication/`.
pub struct ReplicationApi {
    /// Runs the operations.
    pub replication: Arc<Replication>,
    /// Disaster recovery replication, for the status.
    pub dr: Arc<Replication>,
    /// Health for the status: clusters share audit devices, so a failing device can affect all clusters of a site.
    pub audit: Arc<AuditTable>,
    /// Knows whether the cluster has key shares.
    pub seal: Arc<Seal>,
}

type Endpoint = SystemEndpoint<ReplicationApi>;

type Handler = SystemHandler<ReplicationApi>;

/// Declares an endpoint that returns the status of replication.
const fn status(pattern: &'static str, help: &'static str, handler: Handler) -> Endpoint {
    Endpoint::new(pattern, &[Read], help, handler).access(Access::Unauthenticated).last_resort()
}

/// Declares an endpoint that changes the role of this cluster, or the members of the replication set.
const fn change(pattern: &'static str, help: &'static str, handler: Handler) -> Endpoint {
    Endpoint::new(pattern, &[Update], help, handler).writes(WriteScope::Cluster).last_resort()
}

/// Declares another endpoint. None of them is forwarded to the primary, because each cluster has its own role.
const fn local(pattern: &'static str, help: &'static str, handler: Handler) -> Endpoint {
    Endpoint::new(pattern, &[Update], help, handler).writes(WriteScope::Local)
}

pub(super) const OWN_ADDR: Field = Field::new(
    "primary_cluster_addr",
    FieldType::List,
    "Addresses of this cluster for secondaries, as HOST:PORT. Default: the cluster_addr of each node.",
);
const ID: Field = Field::new("id", FieldType::Text, "Name of the secondary, unique on its primary. Required.");
pub(super) const TO_PRIMARY: &[Field] = &[
    DRY_RUN,
    Field::new("token", FieldType::Text, "Activation token, which secondary-token on the primary returns. Required."),
    Field::new("primary_api_addr", FieldType::Text, "URL of the primary's API. Default: the one in the token."),
    Field::new("ca_file", FieldType::Text, "File with the CA certificates that verify the primary's API. Default: the system's CAs."),
    Field::new("ca_path", FieldType::Text, "Folder with files as for ca_file."),
    Field::new(
        "skip_snapshot",
        FieldType::Flag,
        "Whether to skip the snapshot of this cluster's data, which is saved before the data is deleted.",
    )
    .with_default("false"),
];
const ENABLE_PRIMARY: Fields = Fields::Typed(&[&[DRY_RUN, OWN_ADDR]]);
const ONLY_DRY_RUN: Fields = Fields::Typed(&[&[DRY_RUN]]);
pub(super) const SECONDARY_TOKEN: Fields = Fields::Typed(&[&[
    ID,
    Field::new("ttl", FieldType::Duration, "TTL of the activation token.").with_default("30m"),
    Field::new(
        "secondary_public_key",
        FieldType::Text,
        "Public key of the new secondary, which its generate-public-key returns. The token is encrypted to it instead of wrapped.",
    ),
]]);
const FORCE_REMOVAL: Field = Field::new(
    "force",
    FieldType::Flag,
    "Whether to proceed although synchronous replication relies on the secondary: it is the last of its type, or does not respond.",
)
.with_default("false");
const COMPROMISED: Fields = Fields::Typed(&[&[
    Field::new("id", FieldType::Text, "Id of the stolen site. Required."),
    Field::new("force", FieldType::Flag, "Whether to accept an id that this primary has not revoked itself.").with_default("false"),
]]);
const REPLACE_BATCH_KEY: Field = Field::new(
    "replace_batch_token_key",
    FieldType::Flag,
    "Whether to end the batch tokens that are valid at all sites. Otherwise the revoked site keeps the key that creates them.",
)
.with_default("false");
pub(super) const REVOKE: Fields = Fields::Typed(&[&[ID, DRY_RUN, FORCE_REMOVAL, REPLACE_BATCH_KEY]]);
const ENABLE_SECONDARY: Fields = Fields::Typed(&[TO_PRIMARY]);
const PROMOTE: Fields = Fields::Typed(&[&[
    DRY_RUN,
    OWN_ADDR,
    Field::new(
        "force",
        FieldType::Flag,
        "Whether to promote although replication is behind, or the primary runs and cannot be notified. Writes that were not replicated are missing then.",
    )
    .with_default("false"),
]]);
pub(super) const SWITCHOVER: &[Field] = &[
    DRY_RUN,
    Field::new("to", FieldType::Text, "Id of the next primary, as in sys/replication/topology. Required."),
    Field::new(
        "primary_cluster_addr",
        FieldType::List,
        "Addresses of the next primary for secondaries, as HOST:PORT. Default: the cluster_addr of each of its nodes.",
    ),
];
const UPDATE_PRIMARY: Fields = Fields::Typed(&[
    TO_PRIMARY,
    &[Field::new("update_primary_addrs", FieldType::List, "New addresses of the same primary, as HOST:PORT. Replaces token.")],
]);
const FORGET: Fields =
    Fields::Typed(&[&[Field::new("cluster_addr", FieldType::Text, "Address of the replaced primary, as HOST:PORT. Required."), DRY_RUN]]);

const CONFIG: Fields = Fields::Typed(&[&[
    DRY_RUN,
    Field::new(
        "durability",
        FieldType::Text,
        "async acknowledges a write once its cluster has it. sync also waits for a secondary, if one is in sync. sync-strict refuses the write otherwise.",
    )
    .with_default("async"),
    Field::new("mount_durability", FieldType::Map, "Stronger levels for shared mounts, such as team/pki/=sync-strict. Replaces all of them."),
    Field::new("max_staleness", FieldType::Duration, "Age of its shared data at which a secondary refuses requests; 0 for no limit.")
        .with_default("0"),
    Field::new("intended", FieldType::Flag, "Stores the resulting protection as the intended one, so that less is a finding. false forgets it."),
    Field::new("intended_nodes", FieldType::Map, "Nodes that sites should have, as SITE=ADDRESS ADDRESS. SITE= forgets one. Other sites stay."),
    Field::new("intended_features", FieldType::List, "Those of audit, backups, history and offsite-backups that should be on."),
    Field::new("outage_unheard", FieldType::Text, "refuse: without automatic failover, a primary that reaches no site after an outage waits for one.")
        .with_default("write"),
    Field::new("portable", FieldType::Flag, "Whether new tokens, leases and certificates of shared mounts outlive their site.")
        .with_default("false"),
    Field::new("mount_portable", FieldType::Map, "Exceptions to portable for shared mounts, such as auth/ops/=false. Replaces all of them."),
    Field::new("portable_max_staleness", FieldType::Duration, "Age of its shared data at which a site refuses portable tokens.")
        .with_default("300"),
    Field::new("auto_failover", FieldType::Flag, "Whether the sites replace a lost primary by themselves. Needs three sites, or two and a witness.")
        .with_default("false"),
    Field::new("witness", FieldType::Text, "Join token of a witness, which votes in automatic failovers; empty to remove it."),
    Field::new("failover_timeout", FieldType::Duration, "Time without a working primary before an automatic failover, from 1s to 10m.")
        .with_default("5s"),
    Field::new("failover_cooldown", FieldType::Duration, "Minimum time between two automatic failovers.").with_default("10s"),
    Field::new("failover_priority", FieldType::List, "Ids of the preferred successors, the best one first. DR secondaries precede the others."),
    Field::new("max_lag", FieldType::Duration, "At async, the replication lag beyond which a secondary is not promoted automatically.")
        .with_default("10s"),
]]);
const LAG: Fields = Fields::Typed(&[&[
    Field::new("rate", FieldType::Integer, "Number of markers, at most 1000.").with_default("10"),
    Field::new("round_trips", FieldType::Flag, "Whether the response also has the round trip to each secondary.").with_default("false"),
]]);
const PATHS_FILTER: &str = "replication/performance/primary/paths-filter/:id";
const FILTER: Fields = Fields::Typed(&[&[
    Field::new(
        "mode",
        FieldType::Text,
        "allow replicates only the paths, deny replicates everything else. Default: the current mode, or allow.",
    ),
    DRY_RUN,
    FORCE_REMOVAL,
    Field::new(
        "paths",
        FieldType::List,
        "Mounts, such as secret/ and auth/ldap/, and namespaces, such as team/, which include everything below them. Default: the current paths.",
    ),
]]);

const PRIMARY_ENABLE: Handler = AsyncHandler(|api, call, _| Box::pin(enable_primary(&api.replication, &api.seal, call)));
const PRIMARY_DEMOTE: Handler = AsyncHandler(|api, call, _| Box::pin(api.replication.demote(call)));
const PRIMARY_DISABLE: Handler = AsyncHandler(|api, call, _| Box::pin(api.replication.disable_primary(call)));
const PRIMARY_TOKEN: Handler = SyncHandler(|api, call, txn| api.replication.secondary_token(call, txn));
const PRIMARY_REVOKE: Handler = AsyncHandler(|api, call, txn| Box::pin(api.replication.revoke_secondary(call, txn)));
const SECONDARY_ENABLE: Handler = AsyncHandler(|api, call, _| Box::pin(api.replication.enable_secondary(call)));
const SECONDARY_DISABLE: Handler = AsyncHandler(|api, call, _| Box::pin(api.replication.disable_secondary(call)));
const SECONDARY_PROMOTE: Handler = AsyncHandler(|api, call, _| Box::pin(api.replication.promote(call)));
const SECONDARY_UPDATE: Handler = AsyncHandler(|api, call, _| Box::pin(api.replication.update_primary(call)));
const REINDEX: Handler = AsyncHandler(|api, _, _| Box::pin(api.replication.reindex()));

static ENDPOINTS: &[Endpoint] = &[
    status("replication/status", "Returns the status of all types of replication.", SyncHandler(|api, _, _| Ok(api.statuses()))),
    status(
        "replication/performance/status",
        "Returns the status of performance replication.",
        SyncHandler(|api, _, _| Ok(Reply::data(api.status()))),
    ),
    status(
        "replication/dr/status",
        "Returns the status of disaster recovery replication.",
        SyncHandler(|api, _, _| Ok(Reply::data(api.dr.status()))),
    ),
    Endpoint::new(
        "replication/topology",
        &[Read],
        "Returns role, state and lag of all members, and the best candidate for a promotion.",
        AsyncHandler(|api, _, _| Box::pin(api.topology())),
    )
    // Only the active node has the state of the links.
    .writes(WriteScope::Local)
    .last_resort(),
    Endpoint::new(
        "replication/config",
        &[Read],
        "Returns the settings of all sites.",
        SyncHandler(|api, _, txn| api.replication.read_config(txn)),
    ),
    Endpoint::new(
        "replication/config",
        &[Update],
        "Sets durability, staleness limits, automatic failover and portable tokens, for all sites.",
        AsyncHandler(|api, call, _| Box::pin(api.replication.write_config(call, &api.dr))),
    )
    .fields(CONFIG)
    .rejects_unknown_fields()
    .last_resort(),
    Endpoint::new(
        "replication/lag",
        &[Update],
        "Writes markers for one second, and returns the milliseconds until each secondary has acknowledged them.",
        AsyncHandler(|api, call, _| Box::pin(api.replication.measure_lag(call, &api.dr))),
    )
    .rejects_unknown_fields()
    .fields(LAG),
    change(
        "replication/performance/switchover",
        "Makes a secondary the primary, without losing a write. All other members follow it.",
        AsyncHandler(|api, call, _| Box::pin(api.replication.switchover(call))),
    )
    .fields(Fields::Typed(&[SWITCHOVER])),
    change("replication/performance/primary/enable", "Enables performance replication and makes this cluster the primary.", PRIMARY_ENABLE)
        .fields(ENABLE_PRIMARY),
    change(
        "replication/performance/primary/demote",
        "Demotes this primary to a secondary, which follows no primary until update-primary.",
        PRIMARY_DEMOTE,
    )
    .fields(ONLY_DRY_RUN),
    change("replication/performance/primary/disable", "Disables performance replication on this primary.", PRIMARY_DISABLE)
        .fields(ONLY_DRY_RUN),
    local("replication/performance/primary/secondary-token", "Returns an activation token for a new secondary.", PRIMARY_TOKEN)
        .fields(SECONDARY_TOKEN)
        .access(Access::Sudo),
    change(
        "replication/performance/primary/revoke-secondary",
        "Revokes a secondary: it receives no more updates. Its paths filter is kept.",
        PRIMARY_REVOKE,
    )
    .fields(REVOKE)
    .failpoint(CommitFailpoint::RevokeWrite),
    local(
        "replication/performance/primary/compromised",
        "Reports a revoked site as stolen: revokes all portable tokens and invitations, and replaces the certificates of all members.",
        AsyncHandler(|api, call, _| Box::pin(api.replication.shut_out(call))),
    )
    .fields(COMPROMISED)
    .rejects_unknown_fields()
    .access(Access::Sudo),
    Endpoint::new(
        "replication/performance/primary/compromised",
        &[Read],
        "Returns the stolen sites that have the root key, and what remains to be replaced.",
        SyncHandler(|api, _, _| api.replication.read_exposure()),
    )
    .access(Access::Sudo),
    local(
        PATHS_FILTER,
        "Sets the paths filter of a secondary: which mounts and namespaces it gets. Shared data that it no longer gets is removed there.",
        AsyncHandler(|api, call, txn| Box::pin(api.replication.write_filter(call, txn))),
    )
    .fields(FILTER),
    Endpoint::new(
        PATHS_FILTER,
        &[Read],
        "Returns the paths filter of a secondary.",
        SyncHandler(|api, call, txn| api.replication.read_filter(call, txn)),
    ),
    Endpoint::new(
        PATHS_FILTER,
        &[Delete],
        "Removes the paths filter of a secondary, which gets everything from then on.",
        SyncHandler(|api, call, txn| api.replication.delete_filter(call, txn)),
    )
    .fields(ONLY_DRY_RUN)
    .writes(WriteScope::Local),
    Endpoint::new(
        "replication/performance/primary/dynamic-filter/:id",
        &[Read],
        "Returns the mounts and namespaces that a secondary does not get.",
        SyncHandler(|api, call, txn| api.replication.read_dynamic_filter(call, txn)),
    )
    // Writes nothing, but a secondary may call only endpoints that can write shared rows.
    .writes(WriteScope::Dynamic),
    Endpoint::new(
        "replication/performance/secondary/dynamic-filter/:id",
        &[Read],
        "Returns the mounts and namespaces that this secondary does not get, as the primary reports them.",
        AsyncHandler(|api, call, _| Box::pin(api.replication.read_own_dynamic_filter(call))),
    ),
    change(
        "replication/performance/secondary/enable",
        "Makes this cluster a secondary. Replaces all of its data by that of the primary.",
        SECONDARY_ENABLE,
    )
    .fields(ENABLE_SECONDARY),
    change(
        "replication/performance/secondary/disable",
        "Disables performance replication on this secondary, which keeps its data.",
        SECONDARY_DISABLE,
    )
    .fields(ONLY_DRY_RUN),
    change("replication/performance/secondary/promote", "Promotes this secondary to the primary.", SECONDARY_PROMOTE).fields(PROMOTE),
    change(
        "replication/performance/secondary/update-primary",
        "Makes this secondary follow another primary, or the same one at new addresses.",
        SECONDARY_UPDATE,
    )
    .fields(UPDATE_PRIMARY),
    change(
        "replication/performance/primary/resume",
        "Accepts shared writes after an outage, although no other site has confirmed that this one is still the primary.",
        AsyncHandler(|api, call, _| Box::pin(async { api.replication.resume(call) })),
    )
    .fields(ONLY_DRY_RUN),
    change(
        "replication/performance/forget-replaced",
        "Stops notifying a replaced primary that no longer exists.",
        AsyncHandler(|api, call, _| Box::pin(api.replication.forget_replaced_primary(call))),
    )
    .fields(FORGET),
    local(
        "replication/performance/secondary/generate-public-key",
        "Generates a key pair and returns the public key, for secondary-token on the primary.",
        SyncHandler(|api, _, txn| api.replication.activation.generate_public_key(txn)),
    )
    .fields(Fields::Any),
    local("replication/performance/reindex", "Verifies the Merkle trees of all rows.", REINDEX).access(Access::Sudo),
    // Older paths, from before there were two types of replication.
    change("replication/primary/enable", "Does the same as performance/primary/enable.", PRIMARY_ENABLE).fields(ENABLE_PRIMARY),
    change("replication/primary/demote", "Does the same as performance/primary/demote.", PRIMARY_DEMOTE).fields(ONLY_DRY_RUN),
    change("replication/primary/disable", "Does the same as performance/primary/disable.", PRIMARY_DISABLE).fields(ONLY_DRY_RUN),
    local("replication/primary/secondary-token", "Does the same as performance/primary/secondary-token.", PRIMARY_TOKEN)
        .fields(SECONDARY_TOKEN)
        .access(Access::Sudo),
    change("replication/primary/revoke-secondary", "Does the same as performance/primary/revoke-secondary.", PRIMARY_REVOKE)
        .fields(REVOKE)
        .failpoint(CommitFailpoint::RevokeWrite),
    change("replication/secondary/enable", "Does the same as performance/secondary/enable.", SECONDARY_ENABLE).fields(ENABLE_SECONDARY),
    change("replication/secondary/disable", "Does the same as performance/secondary/disable.", SECONDARY_DISABLE).fields(ONLY_DRY_RUN),
    change("replication/secondary/promote", "Does the same as performance/secondary/promote.", SECONDARY_PROMOTE).fields(PROMOTE),
    change("replication/secondary/update-primary", "Does the same as performance/secondary/update-primary.", SECONDARY_UPDATE)
        .fields(UPDATE_PRIMARY),
    local("replication/recover", "Reconnects the replication streams.", SyncHandler(|api, _, _| Ok(api.replication.recover()))),
    local("replication/reindex", "Verifies the Merkle trees of all rows.", REINDEX).access(Access::Sudo),
    local(
        "replication/merkle-check",
        "Verifies the Merkle trees of all rows and returns a report.",
        AsyncHandler(|api, _, _| Box::pin(api.replication.merkle_check())),
    ),
];

/// Secondaries take over the key shares of their primary, so a set without any could lose all sites with one seal.
pub(super) async fn enable_primary(replication: &Replication, seal: &Seal, call: &Call<'_>) -> Result<Reply, EngineError> {
    if seal.lacks_shares().map_err(|error| EngineError::Internal(error.to_string()))? {
        return Err(EngineError::invalid("this cluster has no recovery keys: create them with sys/rotate/recovery/init first"));
    }
    replication.enable_primary(call).await
}

impl SystemApi for ReplicationApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

impl ReplicationApi {
    fn statuses(&self) -> Reply {
        Reply::json(json!({ "dr": self.dr.status(), "performance": self.status() }))
    }

    async fn topology(&self) -> Result<Reply, EngineError> {
        let (performance, dr) = tokio::try_join!(self.replication.topology(), self.dr.topology())?;
        Ok(Reply::json(json!({ "performance": performance, "dr": dr })))
    }

    fn status(&self) -> Map<String, Value> {
        let (mut status, audit) = (self.replication.status(), self.audit.health());
        if !audit.failing.is_empty() {
            status.insert("failing_audit_devices".to_owned(), json!(audit.failing));
            status.insert("refuses_requests".to_owned(), json!(audit.is_total));
        }
        status
    }
}
