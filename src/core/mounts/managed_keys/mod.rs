//! Managed keys of a node: a client for each entry, and the rule that a cluster tries a wrong PIN once.
//!
//! The active node stores whether the device has accepted the current version of an entry. Standbys call the device only after that.

mod provider;

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Instant;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::{CachedTable, MountedEngine};
use crate::base::{NodeContext, keys};
use coffer_barrier::Txn;
use coffer_crypto::entropy::random;
use coffer_crypto::hash::Hash;
use coffer_sdk::EngineError;
use coffer_sdk::kms::{DeviceContext, KeyClient, KeyEntry, KeyError, KeySpec, SignInput};
use coffer_sdk::managed_key::{ManagedKey, fingerprint};
use coffer_types::{Namespace, NamespaceId, Scope};

/// Maximum number of entries in a namespace.
pub const ENTRIES_MAX: usize = 1000;

#[derive(PartialEq, Serialize, Deserialize)]
struct LoginResult {
    version: String,
    rejection: Option<String>,
}

/// Request of `test/sign`.
#[derive(Clone, Debug)]
pub struct KeyTest {
    /// Path of the namespace.
    pub namespace: String,
    /// Name of the entry.
    pub name: String,
    /// Empty for the default of the key.
    pub hash_algorithm: String,
    /// Whether an RSA key signs with PSS.
    pub use_pss: bool,
}

impl KeyTest {
    pub(crate) fn hash(&self) -> Result<Option<Hash>, EngineError> {
        let invalid = || EngineError::invalid("hash_algorithm must be sha2-256, sha2-384 or sha2-512");
        (!self.hash_algorithm.is_empty()).then(|| Hash::parse(&self.hash_algorithm).ok_or_else(invalid)).transpose()
    }
}

/// Clients by namespace and name.
pub struct KeyRegistry {
    context: Arc<NodeContext>,
    table: Weak<CachedTable>,
    clients: Mutex<HashMap<(NamespaceId, String), Arc<KeyClient>>>,
}

pub(crate) fn entries(txn: &mut Txn, namespace: &NamespaceId) -> Result<Vec<KeyEntry>, EngineError> {
    let names = txn.children(&keys::managed_keys(namespace), None, usize::MAX)?;
    Ok(names.iter().filter_map(|name| txn.get_json(&keys::managed_key(namespace, name)).transpose()).collect::<Result<_, _>>()?)
}

impl KeyRegistry {
    pub(super) fn new(context: Arc<NodeContext>, table: Weak<CachedTable>) -> Self {
        Self { context, table, clients: Mutex::default() }
    }

    /// Drops all credentials.
    pub(super) fn clear(&self) {
        self.clients.lock().clear();
    }

    pub(crate) fn evict(&self, namespace: &Namespace, name: &str) {
        self.clients.lock().remove(&(namespace.id.clone(), name.to_owned()));
    }

    fn begin(&self) -> Result<Txn, EngineError> {
        self.context.begin().map_err(|sealed| EngineError::Unavailable(sealed.to_string()))
    }

    /// Validates an entry.
    pub(crate) fn open(&self, namespace: &Namespace, entry: &KeyEntry) -> Result<KeyClient, String> {
        let (connector, NodeContext { clock, host_access, .. }) = (self.context.connector_for(namespace), &*self.context);
        let (identity, libraries) = (host_access.identity_for(namespace), host_access.libraries_for(namespace));
        KeyClient::new(entry.clone(), &DeviceContext { connector, clock: clock.clone(), identity, libraries, is_root: namespace.is_root() })
    }

    fn client(&self, namespace: &Namespace, entry: &KeyEntry) -> Result<Arc<KeyClient>, EngineError> {
        let (mut clients, key) = (self.clients.lock(), (namespace.id.clone(), entry.name.clone()));
        if let Some(client) = clients.get(&key).filter(|client| client.entry.version == entry.version) {
            return Ok(client.clone());
        }
        let client = Arc::new(self.open(namespace, entry).map_err(|text| KeyError::Unavailable(text).for_key(&entry.name))?);
        clients.insert(key, client.clone());
        Ok(client)
    }

    fn login_result(&self, namespace: &Namespace, entry: &KeyEntry) -> Result<Option<LoginResult>, EngineError> {
        let stored: Option<LoginResult> = self.begin()?.get_json(&keys::managed_key_login(&namespace.id, &entry.name))?;
        Ok(stored.filter(|stored| stored.version == entry.version))
    }

    /// Allows one more login after a rejected PIN.
    pub(crate) async fn reset_login(&self, namespace: &Namespace, entry: &KeyEntry) -> Result<(), EngineError> {
        if self.login_result(namespace, entry)?.is_some_and(|login| login.rejection.is_some()) {
            self.client(namespace, entry)?.allow_login();
            let deleted = self.context.write(|txn| {
                txn.delete(keys::managed_key_login(&namespace.id, &entry.name));
                Ok(())
            });
            deleted.await?;
        }
        Ok(())
    }

    /// Runs `call` of `client`, unless that could repeat a rejected login.
    async fn guarded<T>(
        &self,
        namespace: &Namespace,
        client: &KeyClient,
        call: impl Future<Output = Result<T, KeyError>>,
    ) -> Result<T, EngineError> {
        let (entry, is_active) = (&client.entry, self.context.raft.leading_term().is_some());
        let wrong_pin = |text: &str| KeyError::WrongPin(format!("{text}: correct the entry, or call test/sign")).for_key(&entry.name);
        let stored = self.login_result(namespace, entry)?;
        match &stored {
            Some(LoginResult { rejection: Some(text), .. }) => return Err(wrong_pin(text)),
            None if !is_active => return Err(EngineError::Unavailable("the active node has not used the managed key yet".to_owned())),
            _ => {}
        }
        let outcome = measured(namespace, client, call).await;
        let rejection = match &outcome {
            Ok(_) => None,
            Err(KeyError::WrongPin(text)) => Some(text.clone()),
            Err(error) => return Err(error.for_key(&entry.name)),
        };
        let login = LoginResult { version: entry.version.clone(), rejection };
        if is_active && stored.as_ref() != Some(&login) {
            let written = self.context.write(|txn| {
                txn.put_json(keys::managed_key_login(&namespace.id, &entry.name), &login);
                Ok(())
            });
            if let Err(error) = written.await {
                tracing::warn!(%error, key = entry.name, "failed to store the result of a managed key's login");
            }
        }
        outcome.map_err(|error| wrong_pin(&error.to_string()))
    }

    /// Returns the mounts of this cluster whose rows refer to the entry `name`, with the keys that they have pinned.
    pub(crate) fn users(&self, namespace: &Namespace, name: &str) -> Result<Vec<(Arc<MountedEngine>, ManagedKey)>, EngineError> {
        let (router, mut txn, mut users) =
            (self.table.upgrade().map(|table| table.router.load_full()).unwrap_or_default(), self.begin()?, Vec::new());
        for mounted in router.in_namespace(&namespace.id) {
            let Some((kind, _)) = mounted.engine() else { continue };
            let keys = (kind.managed_keys)(&mut txn.storage(&mounted.mount.id, mounted.mount.scope, kind.local))?;
            users.extend(keys.into_iter().find(|key| key.name == name).map(|key| (mounted.clone(), key)));
        }
        Ok(users)
    }

    /// Returns the key that mounts have pinned. Otherwise pins the device's key, which only the active node of a primary generates.
    async fn pinned_key(&self, namespace: &Namespace, entry: &KeyEntry) -> Result<ManagedKey, EngineError> {
        if let Some((_, key)) = self.users(namespace, &entry.name)?.pop() {
            return Ok(ManagedKey { id: entry.id.clone(), ..key });
        }
        let may_generate = entry.flag("allow_generate_key")
            && self.context.permit_external_change(Scope::Shared).await.is_ok()
            && self.context.raft.read_barrier().await.is_ok();
        let client = self.client(namespace, entry)?;
        self.guarded(namespace, &client, client.bind(may_generate)).await
    }

    /// Uses the key on this node, and returns it.
    pub(crate) async fn test(
        &self,
        namespace: &Namespace,
        entry: &KeyEntry,
        hash: Option<Hash>,
        use_pss: bool,
    ) -> Result<ManagedKey, EngineError> {
        let (key, client) = (self.pinned_key(namespace, entry).await?, self.client(namespace, entry)?);
        let hash = hash.or_else(|| KeySpec::of(key.public_key()).map(|spec| spec.hash())).unwrap_or(Hash::Sha2_256);
        let input = SignInput::of_message(hash, use_pss, &random::<32>(self.context.entropy.as_ref()));
        self.guarded(namespace, &client, client.test(&key, input)).await.map(|()| key)
    }

    /// Tests a key on a standby, after the active node has. Returns its fingerprint.
    pub(crate) async fn test_for_active(&self, test: &KeyTest) -> Result<String, EngineError> {
        let KeyTest { namespace, name, use_pss, .. } = test;
        self.context.raft.read_index().await.map_err(|error| EngineError::Unavailable(error.to_string()))?;
        let namespace = self.context.namespaces()?.of_path(namespace).clone();
        let entry =
            self.begin()?.get_json(&keys::managed_key(&namespace.id, name))?.ok_or_else(|| EngineError::invalid("the entry is gone"))?;
        self.client(&namespace, &entry)?.allow_login();
        Ok(fingerprint(self.test(&namespace, &entry, test.hash()?, *use_pss).await?.public_key()))
    }

    /// Tests the keys that mounts use, and returns the errors.
    pub(crate) async fn test_used(&self) -> Result<Vec<String>, EngineError> {
        let router = self.table.upgrade().map(|table| table.router.load_full()).unwrap_or_default();
        let (mut txn, mut tests) = (self.begin()?, Vec::new());
        let namespaces: HashMap<_, _> = router.all().map(|mounted| (&mounted.mount.namespace.id, &mounted.mount.namespace)).collect();
        for namespace in namespaces.into_values() {
            for entry in entries(&mut txn, &namespace.id)? {
                if !self.users(namespace, &entry.name)?.is_empty() {
                    tests.push(async move { self.test(namespace, &entry, None, false).await.err().map(|error| error.to_string()) });
                }
            }
        }
        Ok(futures::future::join_all(tests).await.into_iter().flatten().collect())
    }
}

async fn measured<T>(namespace: &Namespace, client: &KeyClient, call: impl Future<Output = Result<T, KeyError>>) -> Result<T, KeyError> {
    let (labels, began) = ([("key", format!("{}{}", namespace.path, client.entry.name))], Instant::now());
    let queue_length = metrics::gauge!("coffer_managed_key_queue_length", &labels);
    queue_length.set(coffer_types::to_f64(client.queue_length() as u64 + 1));
    let outcome = call.await;
    queue_length.set(coffer_types::to_f64(client.queue_length() as u64));
    metrics::counter!("coffer_managed_key_calls_total", &labels).increment(1);
    metrics::counter!("coffer_managed_key_errors_total", &labels).increment(outcome.is_err().into());
    metrics::histogram!("coffer_managed_key_call_ms", &labels).record(coffer_telemetry::millis(began.elapsed()));
    outcome
}
