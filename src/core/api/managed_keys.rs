//! `sys/managed-keys/`: entries for keys in hardware security modules and cloud key services.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use serde_json::{Map, json};
use tokio::time::timeout;

use crate::base::SystemHandler::{AsyncHandler, SyncHandler};
use crate::base::{NodeContext, SystemApi, SystemEndpoint, keys};
use crate::mounts::MountTable;
use crate::mounts::managed_keys::{ENTRIES_MAX, KeyTest, entries};
use crate::set::Upstream;
use coffer_barrier::Txn;
use coffer_crypto::entropy::random_uuid;
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::kms::{COMMON_FIELDS, KeyEntry, KeyType, aws, azure, gcp, pkcs11};
use coffer_sdk::managed_key::fingerprint;
use coffer_sdk::{Call, EngineError, Field, FieldType, Fields, Reply, WriteScope};
use coffer_types::text::is_name;

type Endpoint = SystemEndpoint<ManagedKeysApi>;

const NODE_TIMEOUT: Duration = Duration::from_secs(10);
const TEST_FIELDS: &[Field] = &[
    Field::new("use_pss", FieldType::Flag, "Whether an RSA key signs with PSS.").with_default("false"),
    Field::new("hash_algorithm", FieldType::Text, "sha2-256, sha2-384 or sha2-512. Default: that of the curve, or sha2-256."),
];

static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        "managed-keys/pkcs11/:name",
        &[Update],
        "Creates or updates the entry of a key in a PKCS #11 module.",
        SyncHandler(write),
    )
    .fields(Fields::Typed(&[pkcs11::TYPE.fields, COMMON_FIELDS])),
    Endpoint::new("managed-keys/awskms/:name", &[Update], "Creates or updates the entry of a key in AWS KMS.", SyncHandler(write))
        .fields(Fields::Typed(&[aws::TYPE.fields, COMMON_FIELDS])),
    Endpoint::new(
        "managed-keys/azurekeyvault/:name",
        &[Update],
        "Creates or updates the entry of a key in Azure Key Vault.",
        SyncHandler(write),
    )
    .fields(Fields::Typed(&[azure::TYPE.fields, COMMON_FIELDS])),
    Endpoint::new(
        "managed-keys/gcpckms/:name",
        &[Update],
        "Creates or updates the entry of a key in Google Cloud KMS.",
        SyncHandler(write),
    )
    .fields(Fields::Typed(&[gcp::TYPE.fields, COMMON_FIELDS])),
    Endpoint::new("managed-keys/:type", &[List], "Lists the managed keys of a type.", SyncHandler(list)),
    Endpoint::new("managed-keys/:type/:name", &[Read], "Returns the entry of a managed key, without credentials.", SyncHandler(read)),
    Endpoint::new("managed-keys/:type/:name", &[Update], "Rejects other types of managed keys.", SyncHandler(write)),
    Endpoint::new("managed-keys/:type/:name", &[Delete], "Deletes an unused entry. The key stays on its device.", SyncHandler(delete)),
    Endpoint::new(
        "managed-keys/:type/:name/test/sign",
        &[Update],
        "Tests a managed key on each node of this cluster.",
        AsyncHandler(|api, call, txn| Box::pin(test(api, call, txn))),
    )
    .fields(Fields::Typed(&[TEST_FIELDS]))
    .writes(WriteScope::Local),
];

/// `sys/managed-keys/`.
pub struct ManagedKeysApi {
    pub(crate) context: Arc<NodeContext>,
    pub(crate) mounts: Arc<MountTable>,
    pub(crate) upstream: Arc<dyn Upstream>,
}

impl SystemApi for ManagedKeysApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
    fn has_case_insensitive_names(&self) -> bool {
        true
    }
}

impl ManagedKeysApi {
    fn using_mounts(&self, call: &Call<'_>, name: &str) -> Result<BTreeSet<String>, EngineError> {
        Ok(self
            .mounts
            .managed_keys
            .users(&call.mount.namespace, name)?
            .iter()
            .map(|(mounted, _)| mounted.mount.local_path().to_owned())
            .collect())
    }
}

fn key_type(call: &Call<'_>) -> Result<&'static str, EngineError> {
    Ok(KeyType::named(call.path.split('/').nth(1).unwrap_or_default())?.name)
}

fn find(call: &Call<'_>, txn: &mut Txn) -> Result<Option<KeyEntry>, EngineError> {
    let (kind, row) = (key_type(call)?, keys::managed_key(&call.mount.namespace.id, &call.captures.get("name").to_lowercase()));
    Ok(txn.get_json::<KeyEntry>(&row)?.filter(|entry| entry.kind == kind))
}

fn list(_: &ManagedKeysApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let kind = key_type(call)?;
    Ok(Reply::keys(
        entries(txn, &call.mount.namespace.id)?.into_iter().filter(|entry| entry.kind == kind).map(|entry| entry.name).collect(),
    ))
}

fn read(_: &ManagedKeysApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    Ok(find(call, txn)?.map_or_else(Reply::not_found, |entry| Reply::data(entry.to_response_data())))
}

fn write(api: &ManagedKeysApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let (namespace, kind, name) = (&call.mount.namespace, key_type(call)?.to_owned(), call.captures.get("name").to_lowercase());
    if !is_name(&name, "-.") {
        return Err(EngineError::invalid("the name may only have letters, digits, hyphens, underscores and periods"));
    }
    let (row, uuid) = (keys::managed_key(&namespace.id, &name), || random_uuid(api.context.entropy.as_ref()));
    let existing: Option<KeyEntry> = txn.get_json(&row)?;
    let mut entry = match existing.clone() {
        Some(other) if other.kind != kind => {
            return Err(EngineError::Invalid(format!("managed key {name:?} exists with the type {}", other.kind)));
        }
        Some(entry) => KeyEntry { version: uuid(), ..entry },
        None if txn.children(&keys::managed_keys(&namespace.id), None, ENTRIES_MAX)?.len() == ENTRIES_MAX => {
            return Err(EngineError::Invalid(format!("a namespace can have {ENTRIES_MAX} managed keys")));
        }
        None => KeyEntry { id: uuid(), name, kind, version: uuid(), settings: Map::new() },
    };
    entry.update(call.data())?;
    api.mounts.managed_keys.open(namespace, &entry).map_err(EngineError::Invalid)?;
    if let Some(field) = existing.as_ref().and_then(|existing| existing.changed_location(&entry))
        && let mounts = api.using_mounts(call, &entry.name)?
        && !mounts.is_empty()
    {
        return Err(EngineError::Invalid(format!("{field} cannot change while the key is used by {}", Vec::from_iter(mounts).join(", "))));
    }
    // A new version would allow another login with a rejected PIN.
    if existing.is_none_or(|existing| existing.settings != entry.settings) {
        txn.put_json(row, &entry);
    }
    Ok(Reply::empty())
}

fn delete(api: &ManagedKeysApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let (namespace, Some(KeyEntry { name, .. })) = (&call.mount.namespace, find(call, txn)?) else { return Ok(Reply::empty()) };
    let router = api.mounts.router().map_err(|error| EngineError::Unavailable(error.to_string()))?;
    let mut mounts = api.using_mounts(call, &name)?;
    for mounted in router.in_namespace(&namespace.id) {
        if mounted.row.config.list("allowed_managed_keys").iter().any(|allowed| allowed.eq_ignore_ascii_case(&name)) {
            mounts.insert(mounted.mount.local_path().to_owned());
        }
    }
    if !mounts.is_empty() {
        return Err(EngineError::Invalid(format!("managed key {name:?} is used or allowed by {}", Vec::from_iter(mounts).join(", "))));
    }
    txn.delete(keys::managed_key(&namespace.id, &name));
    api.mounts.managed_keys.evict(namespace, &name);
    Ok(Reply::empty())
}

async fn test(api: &ManagedKeysApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let (namespace, registry) = (&call.mount.namespace, &api.mounts.managed_keys);
    let entry = find(call, txn)?.ok_or_else(|| EngineError::invalid("the managed key does not exist"))?;
    let test = KeyTest {
        namespace: namespace.path.clone(),
        name: entry.name.clone(),
        hash_algorithm: call.data().text("hash_algorithm")?.unwrap_or_default(),
        use_pss: call.data().flag("use_pss")?.unwrap_or(false),
    };
    let hash = test.hash()?;
    registry.reset_login(namespace, &entry).await?;
    let expected = fingerprint(registry.test(namespace, &entry, hash, test.use_pss).await?.public_key());
    let raft = api.context.raft.status().borrow().clone();
    let tests = raft.peers.into_iter().filter(|peer| peer.id != raft.id).map(async |peer| {
        let outcome = match timeout(NODE_TIMEOUT, api.upstream.test_managed_key(&peer.member, test.clone())).await {
            Ok(Ok(actual)) if actual == expected => "ok".to_owned(),
            Ok(Ok(actual)) => format!("the device has the key with fingerprint {actual}"),
            Ok(Err(error)) => error,
            Err(_) => "no response in time".to_owned(),
        };
        (peer.member.name, outcome.into())
    });
    let nodes: Map<_, _> = join_all(tests).await.into_iter().chain([(api.context.own_name(), "ok".into())]).collect();
    let warnings = nodes.iter().filter(|(_, outcome)| *outcome != "ok").map(|(node, _)| format!("Node {node} cannot use the key."));
    Ok(warnings.fold(Reply::json(json!({ "fingerprint": expected, "nodes": nodes })), Reply::warn))
}
