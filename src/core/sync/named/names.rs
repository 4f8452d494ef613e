//! The stored names of the copies of a secret. A name belongs to one copy of one secret.

use serde::{Deserialize, Serialize};

use super::naming::{NamingRule, Origin};
use crate::base::sync_keys;
use crate::mounts::all_paths;
use crate::sync::SecretsSync;
use crate::sync::rows::{Association, Destination, SecretId};
use crate::sync::source::Source;
use crate::sync::worker::Worker;
use coffer_barrier::{BarrierError, Txn};
use coffer_sdk::{CurrentSecret, EngineError};
use coffer_types::{KeyPrefix, Scope};

/// Maximum number of copies of one secret.
const COPIES_MAX: usize = 1000;

/// The field that a copy holds; `None` for the whole secret.
pub(super) type Part = Option<String>;

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct CopyName {
    pub part: Part,
    pub name: String,
    /// A template may yield another name each time, so it runs only once.
    pub template: String,
}

/// The names of one secret at one destination.
pub(super) struct StoredNames<'n> {
    destination: &'n Destination,
    secret: &'n SecretId,
    /// The oldest first.
    pub copies: Vec<CopyName>,
}

impl NamingRule {
    /// Returns the parts of `secret`.
    pub(super) fn parts_of(&self, secret: &CurrentSecret) -> Result<Vec<Part>, EngineError> {
        let fields = || secret.fields().map_err(|_| EngineError::Internal("a secret is no JSON object".to_owned()));
        Ok(if self.is_per_key { fields()?.into_keys().map(Some).collect() } else { vec![None] })
    }
}

impl<'n> StoredNames<'n> {
    pub fn read(txn: &mut Txn, destination: &'n Destination, secret: &'n SecretId) -> Result<Self, BarrierError> {
        Ok(Self { destination, secret, copies: txn.get_json(&sync_keys::copy(&destination.id, secret.as_str()))?.unwrap_or_default() })
    }

    /// Returns the newest name of `part`.
    pub fn of(&self, part: &Part) -> Option<&CopyName> {
        self.copies.iter().rfind(|copy| copy.part == *part)
    }

    /// Stores a name for each of `parts` that lacks one by `naming`. Returns why a part could get none.
    pub fn claim(&mut self, source: &Source, txn: &mut Txn, naming: &NamingRule, parts: &[Part]) -> Result<Option<String>, EngineError> {
        let (destination, secret, before) = (self.destination, self.secret, self.copies.clone());
        if parts.len() > COPIES_MAX {
            return Ok(Some(format!("with the granularity secret-key, a secret can have {COPIES_MAX} keys")));
        }
        let Some(mounted) = source.mounted(destination, secret.mount_id())? else { return Ok(Some("the mount is disabled".to_owned())) };
        let origin = Origin { destination, mount_path: mounted.mount.local_path(), accessor: &mounted.mount.accessor, path: secret.path() };
        let mut refusal = None;
        for part in parts {
            if self.of(part).is_some_and(|copy| copy.template == naming.template) {
                continue;
            }
            let name = match naming.render(&source.ctx, origin, part.as_deref()) {
                Ok(name) => name,
                Err(reason) => {
                    refusal = Some(reason);
                    continue;
                }
            };
            let owner = sync_keys::name(&destination.id, &name);
            let is_in_use = |copy: &CopyName| copy.part != *part && copy.template == naming.template && parts.contains(&copy.part);
            if txn.get_json::<String>(&owner)?.is_some_and(|owner| owner != secret.as_str())
                || self.copies.iter().any(|copy| copy.name == name && is_in_use(copy))
            {
                refusal = Some("another copy has the same name: change secret_name_template".to_owned());
                continue;
            }
            txn.put_json(owner, &secret.as_str());
            self.copies.retain(|copy| copy.name != name);
            self.copies.push(CopyName { part: part.clone(), name, template: naming.template.clone() });
        }
        if self.copies != before {
            self.store(txn);
        }
        Ok(refusal)
    }

    /// Frees names whose copies are deleted.
    pub fn release(&mut self, txn: &mut Txn, names: &[&str]) {
        names.iter().for_each(|name| txn.delete(sync_keys::name(&self.destination.id, name)));
        self.copies.retain(|copy| !names.contains(&copy.name.as_str()));
        self.store(txn);
    }

    fn store(&self, txn: &mut Txn) {
        let key = sync_keys::copy(&self.destination.id, self.secret.as_str());
        if self.copies.is_empty() { txn.delete(key) } else { txn.put_json(key, &self.copies) }
    }
}

impl Worker {
    /// Returns the secrets below `folder` that have names.
    pub(in crate::sync) fn named_secrets_in(&self, folder: &SecretId) -> Result<Vec<SecretId>, EngineError> {
        let rows = sync_keys::copies(&self.destination.id);
        let keys = all_paths(&self.source.begin()?, &KeyPrefix::new(Scope::Shared, [&rows.path, folder.as_str()].concat()))?;
        Ok(keys.iter().filter_map(|key| SecretId::of_row(&rows, &key.path)).collect())
    }
}

impl SecretsSync {
    /// Checks that the copies of a new association of one secret can get names.
    pub fn check_names(&self, destination: &Destination, secret: &SecretId, association: &Association) -> Result<(), EngineError> {
        let Some((naming, current)) = association.naming.as_ref().zip(self.source.read(destination, secret)?) else { return Ok(()) };
        let mut txn = self.source.begin()?;
        let refusal =
            StoredNames::read(&mut txn, destination, secret)?.claim(&self.source, &mut txn, naming, &naming.parts_of(&current)?)?;
        refusal.map_or(Ok(()), |reason| Err(EngineError::Invalid(reason)))
    }

    /// Returns each copy of an associated secret: the field that it holds, if it holds only one, and its name.
    pub fn copies(
        &self,
        destination: &Destination,
        secret: &SecretId,
        association: &Association,
    ) -> Result<Vec<(Part, String)>, EngineError> {
        let Some(naming) = association.naming.as_ref().filter(|_| !secret.is_folder()) else { return Ok(Vec::new()) };
        let Some(current) = self.source.read(destination, secret)? else { return Ok(Vec::new()) };
        let names = StoredNames::read(&mut self.source.begin()?, destination, secret)?;
        Ok(naming.parts_of(&current)?.iter().filter_map(|part| Some((part.clone(), names.of(part)?.name.clone()))).collect())
    }
}
