//! The managed keys of one mount: those of its namespace that allow any mount, or that the mount lists.

use std::collections::BTreeSet;
use std::sync::Arc;

use async_trait::async_trait;
use parking_lot::Mutex;

use super::{KeyRegistry, entries};
use crate::base::keys;
use crate::mounts::MountEntry;
use coffer_sdk::EngineError;
use coffer_sdk::kms::{KeyEntry, Usage};
use coffer_sdk::managed_key::{KeyOperation, KeySelector, ManagedKey, ManagedKeyProvider, ManagedKeys};
use coffer_types::{Namespace, Secret};

struct MountKeys {
    registry: Arc<KeyRegistry>,
    namespace: Arc<Namespace>,
    allowed: Vec<String>,
    unavailable: Mutex<BTreeSet<String>>,
}

impl KeyRegistry {
    pub(in crate::mounts) fn for_mount(self: &Arc<Self>, namespace: &Arc<Namespace>, row: &MountEntry) -> ManagedKeys {
        let allowed = row.config.list("allowed_managed_keys").iter().map(|name| name.to_lowercase()).collect();
        ManagedKeys(Some(Arc::new(MountKeys {
            registry: self.clone(),
            namespace: namespace.clone(),
            allowed,
            unavailable: Mutex::default(),
        })))
    }
}

impl MountKeys {
    fn entry(&self, selector: &KeySelector) -> Result<KeyEntry, EngineError> {
        let mut txn = self.registry.begin()?;
        let (text, entry) = match selector {
            KeySelector::Name(name) => (name, txn.get_json(&keys::managed_key(&self.namespace.id, name))?),
            KeySelector::Id(id) => (id, entries(&mut txn, &self.namespace.id)?.into_iter().find(|entry| entry.id == *id)),
        };
        let missing = || {
            EngineError::Invalid(format!(
                "managed key {text:?} does not exist in this namespace, or is not in the mount's allowed_managed_keys"
            ))
        };
        entry.filter(|entry| entry.flag("any_mount") || self.allowed.contains(&entry.name)).ok_or_else(missing)
    }

    fn permitted(&self, key: &ManagedKey, usage: Usage) -> Result<KeyEntry, EngineError> {
        let entry = self.entry(&KeySelector::Name(key.name.clone()))?;
        entry.permit(usage).map(|()| entry)
    }
}

#[async_trait]
impl ManagedKeyProvider for MountKeys {
    async fn bind(&self, selector: &KeySelector) -> Result<ManagedKey, EngineError> {
        self.registry.pinned_key(&self.namespace, &self.entry(selector)?).await
    }

    fn permit(&self, key: &ManagedKey, usage: Usage) -> Result<(), EngineError> {
        self.permitted(key, usage).map(drop)
    }

    async fn run(&self, key: &ManagedKey, operation: KeyOperation) -> Result<Secret<Vec<u8>>, EngineError> {
        let usage = match operation {
            KeyOperation::Sign(_) => Usage::Sign,
            KeyOperation::Encrypt { .. } => Usage::Encrypt,
            KeyOperation::Decrypt { .. } => Usage::Decrypt,
        };
        let client = self.registry.client(&self.namespace, &self.permitted(key, usage)?)?;
        let outcome = self.registry.guarded(&self.namespace, &client, client.run(key, operation)).await;
        let mut unavailable = self.unavailable.lock();
        match outcome {
            Err(EngineError::Unavailable(_)) => unavailable.insert(key.name.clone()),
            _ => unavailable.remove(&key.name),
        };
        outcome
    }

    fn unavailable(&self) -> Vec<String> {
        self.unavailable.lock().iter().cloned().collect()
    }
}
