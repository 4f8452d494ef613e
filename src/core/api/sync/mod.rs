//! `sys/sync/`: destinations and associations of secrets sync. Only the primary knows their state, so secondaries forward every request.

mod associations;
mod destinations;

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::access::policy::PolicyStore;
use crate::base::SystemHandler::{self, AsyncHandler, SyncHandler};
use crate::base::{NodeContext, SystemApi, SystemEndpoint, WriteError, enterprise, sync_keys};
use crate::mounts::MountTable;
use crate::sync::{AWS_FIELDS, Config, Destination, KINDS, KUBERNETES_FIELDS, SecretId, SecretsSync, Settings, VAULT_FIELDS};
use coffer_barrier::Txn;
use coffer_sdk::FieldType::{Duration as Time, Flag, Integer, Text};
use coffer_sdk::Operation::{self, Delete, List, Patch, Read, Update};
use coffer_sdk::toolkit::with_fields;
use coffer_sdk::{Call, EngineError, Field, FieldData, Fields, ReadScope, Reply, WriteScope};
use coffer_types::Backoff;

type Endpoint = SystemEndpoint<SyncApi>;

/// Time for which a request waits for the destination.
const WAIT_MAX: Duration = Duration::from_secs(10);
const POLLS: Backoff = Backoff::new(Duration::from_millis(5), Duration::from_millis(100));

const OPTIONS: &[Field] = &[
    Field::new("check_interval", Time, "Time between two checks of all copies; 0 for none. Default: 24h, and none for aws-sm."),
    Field::new("max_delay", Time, "Age of a pending change or check that makes a finding.").with_default("15m"),
    Field::new("verify_connection", Flag, "Whether to log in at the destination before it is stored.").with_default("false"),
];
const DELETE: &[Field] = &[
    Field::new("purge", Flag, "Whether to remove all associations and their copies.").with_default("false"),
    Field::new("force_delete", Flag, "Whether to remove all associations, and leave their copies.").with_default("false"),
];
const SECRET: Fields = Fields::Typed(&[&[
    Field::new("mount", Text, "Path of a shared KV mount of version 2. Required."),
    Field::new("secret_name", Text, "Path of a secret in that mount, or of a folder with its final slash. Required."),
]]);
const CONFIG: &[Field] = &[
    Field::new("disabled", Flag, "Whether to stop all transfers. Changes are sent afterwards.").with_default("false"),
    Field::new("queue_capacity", Integer, "Only stored: the queue has one entry for each secret.").with_default("1000000"),
];

const fn endpoint(
    pattern: &'static str,
    operations: &'static [Operation],
    help: &'static str,
    handler: SystemHandler<SyncApi>,
) -> Endpoint {
    let endpoint = Endpoint::new(pattern, operations, help, handler);
    if matches!(operations, [Read | List]) { endpoint.reads(ReadScope::Primary) } else { endpoint.writes(WriteScope::Shared) }
}

const fn write_endpoint(pattern: &'static str, help: &'static str) -> Endpoint {
    endpoint(pattern, &[Update, Patch], help, AsyncHandler(|api, call, _| Box::pin(destinations::write(api, call))))
        .rejects_unknown_fields()
}

static ENDPOINTS: &[Endpoint] = &[
    endpoint("sync/destinations", &[List], "Lists the destinations of secrets sync.", SyncHandler(destinations::list)),
    endpoint("sync/destinations/:type", &[List], "Lists the destinations of a type.", SyncHandler(destinations::list)),
    write_endpoint("sync/destinations/aws-sm/:name", "Creates or changes a destination in AWS Secrets Manager.")
        .fields(Fields::Typed(&[AWS_FIELDS, OPTIONS])),
    write_endpoint("sync/destinations/kubernetes/:name", "Creates or changes a destination in a namespace of Kubernetes.")
        .fields(Fields::Typed(&[KUBERNETES_FIELDS, OPTIONS])),
    write_endpoint("sync/destinations/vault/:name", "Creates or changes a destination at another Coffer set, Vault or OpenBao.")
        .fields(Fields::Typed(&[VAULT_FIELDS, OPTIONS])),
    endpoint(
        "sync/destinations/:type/:name",
        &[Update, Patch],
        "Rejects other types of destinations.",
        SyncHandler(|_, call, _| kind_of(call).and(Err(EngineError::Unsupported))),
    ),
    endpoint("sync/destinations/:type/:name", &[Read], "Returns a destination and its state.", SyncHandler(destinations::read)),
    endpoint(
        "sync/destinations/:type/:name",
        &[Delete],
        "Deletes a destination.",
        AsyncHandler(|api, call, _| Box::pin(destinations::delete(api, call))),
    )
    .fields(Fields::Typed(&[DELETE])),
    endpoint(
        "sync/destinations/:type/:name/check",
        &[Update],
        "Starts a check of all copies, which repairs those that differ.",
        SyncHandler(destinations::check),
    )
    .rejects_unknown_fields(),
    endpoint(
        "sync/destinations/:type/:name/associations",
        &[Read],
        "Returns the associations of a destination.",
        SyncHandler(associations::read),
    ),
    endpoint(
        "sync/destinations/:type/:name/associations/set",
        &[Update],
        "Copies a secret or a folder to a destination, and keeps the copies up to date.",
        AsyncHandler(|api, call, _| Box::pin(associations::set(api, call))),
    )
    .fields(SECRET),
    endpoint(
        "sync/destinations/:type/:name/associations/remove",
        &[Update],
        "Removes an association and its copies.",
        AsyncHandler(|api, call, _| Box::pin(associations::remove(api, call))),
    )
    .fields(SECRET),
    endpoint("sync/associations", &[List], "Lists the associated secrets and folders.", SyncHandler(associations::list)),
    endpoint("sync/associations/destinations", &[Read], "Returns the destinations of a secret.", SyncHandler(associations::of_fields))
        .fields(SECRET),
    endpoint("sync/associations/*path", &[Read], "Returns the destinations of the secret at a path.", SyncHandler(associations::of_path)),
    endpoint("sync/config", &[Read, Update, Patch, Delete], "Returns or changes the settings of secrets sync.", SyncHandler(config))
        .fields(Fields::Typed(&[CONFIG])),
    Endpoint::new("activation-flags", &[Read], "Returns the features that Vault must activate.", SyncHandler(activation_flags)),
    Endpoint::new(
        "activation-flags/secrets-sync/activate",
        &[Update],
        "Has no effect: secrets sync is active.",
        SyncHandler(activation_flags),
    )
    .writes(WriteScope::Local),
];

/// `sys/sync/`.
pub struct SyncApi {
    pub(crate) context: Arc<NodeContext>,
    pub(crate) mounts: Arc<MountTable>,
    pub(crate) policies: Arc<PolicyStore>,
    pub(crate) sync: Arc<SecretsSync>,
}

impl SystemApi for SyncApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

impl SyncApi {
    fn begin(&self) -> Result<Txn, EngineError> {
        Ok(self.context.begin().map_err(WriteError::from)?)
    }

    /// Checks that the caller may send `secret` elsewhere. A folder includes secrets that don't exist yet.
    fn check_readable(&self, call: &Call<'_>, mount_path: &str, secret: &SecretId) -> Result<(), EngineError> {
        let acl = self.policies.acl_for_caller(call.caller)?;
        let path = format!("{}{mount_path}data/{}", call.mount.namespace.path, secret.path());
        let (name, mount) = (secret.name(), mount_path.trim_end_matches('/'));
        let is_readable =
            if secret.is_folder() { acl.reads_all_below(&path) } else { acl.decide(Read, &path, &FieldData::default(), None).is_allowed };
        if !is_readable {
            return Err(EngineError::Forbidden(format!("permission denied to read the content of the secret {name} in mount {mount}")));
        }
        if secret.is_folder() && !call.has_sudo() {
            return Err(EngineError::Forbidden(format!("permission denied: the folder {name} in mount {mount} needs sudo on this path")));
        }
        Ok(())
    }
}

/// Returns the empty settings of the type in the path of a request.
fn settings_of(call: &Call<'_>) -> Result<Settings, EngineError> {
    let kind = call.path.split('/').nth(2).unwrap_or_default();
    let unknown = || format!("there are no destinations of type {kind:?}: use one of {}", KINDS.join(", "));
    Settings::of(kind).ok_or_else(|| EngineError::Invalid(enterprise::explain_missing_destination_type(kind).unwrap_or_else(unknown)))
}

fn kind_of(call: &Call<'_>) -> Result<&'static str, EngineError> {
    Ok(settings_of(call)?.kind())
}

/// Returns the destination in the path of a request.
fn find(call: &Call<'_>, txn: &mut Txn) -> Result<Option<Destination>, EngineError> {
    Ok(txn.get_json(&sync_keys::destination(&call.mount.namespace.id, kind_of(call)?, call.captures.get("name")))?)
}

fn require(call: &Call<'_>, txn: &mut Txn) -> Result<Destination, EngineError> {
    find(call, txn)?.ok_or_else(|| EngineError::NotFound(format!("there is no destination {:?}", call.captures.get("name"))))
}

fn check_not_deleted(destination: &Destination) -> Result<(), EngineError> {
    match destination.ending {
        Some(_) => Err(EngineError::invalid("the destination is being deleted: wait for that, or delete it with force_delete=true")),
        None => Ok(()),
    }
}

/// Waits for a limited time until `is_done`, and returns its last result.
async fn wait_until(is_done: impl Fn() -> Result<bool, EngineError>) -> Result<bool, EngineError> {
    let (deadline, mut polls) = (Instant::now() + WAIT_MAX, POLLS);
    while Instant::now() < deadline && !is_done()? {
        sleep(polls.next_delay()).await;
    }
    is_done()
}

fn config(_: &SyncApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    if !call.mount.namespace.is_root() {
        return Err(EngineError::invalid("sys/sync/config exists only in the root namespace"));
    }
    match call.operation {
        Read => {}
        Delete => txn.delete(sync_keys::config()),
        _ => {
            let config = with_fields(&Config::read(txn)?, CONFIG, call.data())?;
            txn.put_json(sync_keys::config(), &config);
        }
    }
    Ok(if call.operation == Delete { Reply::empty() } else { Reply::fields(&Config::read(txn)?) })
}

fn activation_flags(_: &SyncApi, _: &Call<'_>, _: &mut Txn) -> Result<Reply, EngineError> {
    Ok(Reply::json(json!({ "activated": ["secrets-sync"], "unactivated": [] })))
}
