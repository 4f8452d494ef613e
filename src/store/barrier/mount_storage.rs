//! Storage of a mount: accesses rows with the prefix and scope of the mount, in a transaction.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::history_notes::FORMER_VALUES;
use super::{BarrierError, Placement, Txn};
use coffer_types::limits::PAGE_NAMES_MAX;
use coffer_types::release::upgraded_row;
use coffer_types::{KeyPrefix, MountId, Revision, RowKey, Scope, Secret};

/// Path prefix of the rows in [`Storage::portable`], followed by the id of their mount.
pub const PORTABLE_ROWS: &str = "sys/portable/";

/// Page of a listing.
#[derive(Clone, Debug)]
pub struct Page {
    /// Start after this name.
    pub after: Option<String>,
    /// Maximum number of names.
    pub limit: usize,
}

impl Page {
    /// Reports whether the page selects all names.
    pub fn is_all(&self) -> bool {
        self.after.is_none() && self.limit == usize::MAX
    }
}

impl Default for Page {
    fn default() -> Self {
        Self { after: None, limit: PAGE_NAMES_MAX }
    }
}

/// Storage of an engine. Keys outside its mount are not accessible, and the engine cannot choose a scope.
pub struct Storage<'t> {
    txn: &'t mut Txn,
    mount: &'t MountId,
    scope: Scope,
    local: &'static [&'static str],
    /// Scope and path prefix that replace those of shared rows.
    relocation: Option<(Scope, &'static str)>,
    placement: Placement,
    has_portable_local_rows: bool,
}

impl<'t> Storage<'t> {
    pub(super) fn new(txn: &'t mut Txn, mount: &'t MountId, scope: Scope, local: &'static [&'static str]) -> Self {
        Self { txn, mount, scope, local, relocation: None, placement: Placement::Local, has_portable_local_rows: false }
    }

    /// Replaces the shared rows of the mount by their local copies, whose paths begin with `prefix`.
    #[must_use]
    pub fn with_local_copies(self, prefix: Option<&'static str>) -> Self {
        Self { relocation: prefix.map(|prefix| (Scope::Local, prefix)), ..self }
    }

    /// Replaces the local rows of the mount by portable ones, if they belong to a lease that `is_portable`.
    #[must_use]
    pub fn for_lease(self, is_portable: bool) -> Self {
        Self { has_portable_local_rows: is_portable, ..self }
    }

    /// Sets [`Self::placement`].
    #[must_use]
    pub fn with_placement(self, placement: Placement) -> Self {
        Self { placement, ..self }
    }

    /// Returns where the engine stores what it issues. If that is portable, a copy belongs in [`Self::portable`].
    pub fn placement(&self) -> Placement {
        self.placement
    }

    /// Returns the portable rows of the mount, which every site reads and writes.
    pub fn portable(&mut self) -> Storage<'_> {
        Storage { relocation: Some((Scope::Shared, PORTABLE_ROWS)), ..Storage::new(self.txn, self.mount, Scope::Shared, &[]) }
    }

    fn scope_of(&self, name: &str) -> Scope {
        if self.local.iter().any(|sub_path| name.starts_with(sub_path)) { Scope::Local } else { self.scope }
    }

    fn key(&self, name: &str) -> RowKey {
        match (self.scope_of(name), self.relocation) {
            (Scope::Shared, Some((scope, prefix))) => RowKey::of_parts(scope, &[prefix, self.mount.as_str(), "/", name]),
            (Scope::Local, _) if self.has_portable_local_rows => {
                RowKey::of_parts(Scope::Shared, &[PORTABLE_ROWS, self.mount.as_str(), "/", name])
            }
            (scope, _) => RowKey::of_parts(scope, &[self.mount.as_str(), "/", name]),
        }
    }

    /// Returns the value called `name`.
    ///
    /// # Errors
    /// If the store cannot be read or the value cannot be decrypted.
    pub fn get(&mut self, name: &str) -> Result<Option<Secret<Vec<u8>>>, BarrierError> {
        let key = self.key(name);
        self.txn.get(&key)
    }

    /// Reports whether there is a value called `name`.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub fn exists(&mut self, name: &str) -> Result<bool, BarrierError> {
        let key = self.key(name);
        self.txn.exists(&key)
    }

    /// Returns the revision of the value called `name`: data that is derived from the value stays valid until the revision changes. `None`
    /// without a value, or if this transaction writes it.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub fn revision(&mut self, name: &str) -> Result<Option<Revision>, BarrierError> {
        let key = self.key(name);
        self.txn.revision(&key)
    }

    /// Returns the JSON value called `name`.
    ///
    /// # Errors
    /// Also if the value is not the JSON of a `T`.
    pub fn get_json<T: DeserializeOwned>(&mut self, name: &str) -> Result<Option<T>, BarrierError> {
        let key = self.key(name);
        self.txn.get_json(&key)
    }

    /// Returns the value called `name`, as `decode` reads it.
    ///
    /// # Errors
    /// Also if `decode` fails.
    pub fn get_decoded<T>(&mut self, name: &str, decode: impl FnOnce(&[u8]) -> Option<T>) -> Result<Option<T>, BarrierError> {
        let key = self.key(name);
        let Some(bytes) = self.txn.get(&key)? else { return Ok(None) };
        decode(bytes.expose()).map(Some).ok_or(BarrierError::Damaged(key))
    }

    /// Reports whether the upgrade to this release is known to be finished, so that all nodes read its new forms of rows.
    pub fn is_upgraded(&self) -> bool {
        matches!(self.txn.reader().get(&upgraded_row()), Ok(Some(_)))
    }

    /// Like [`Self::get_json`], but a concurrent change of the row is no conflict.
    ///
    /// # Errors
    /// Those of [`Self::get_json`].
    pub fn peek_json<T: DeserializeOwned>(&mut self, name: &str) -> Result<Option<T>, BarrierError> {
        let key = self.key(name);
        self.txn.peek_json(&key)
    }

    /// Writes `value` at `name`.
    pub fn put(&mut self, name: &str, value: Secret<Vec<u8>>) {
        let key = self.key(name);
        self.txn.put(key, value);
    }

    /// Writes `value` at `name`, as JSON.
    pub fn put_json<T: Serialize>(&mut self, name: &str, value: &T) {
        let key = self.key(name);
        self.txn.put_json(key, value);
    }

    /// Deletes the value called `name`.
    pub fn delete(&mut self, name: &str) {
        let key = self.key(name);
        self.txn.delete(key);
    }

    /// Removes the former values of `name` from the history, so that its deletion is final.
    pub fn purge(&mut self, name: &str) {
        let key = self.key(name);
        self.txn.history_notes().purged.insert(key);
    }

    /// Reports whether the history has a change of `name`.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub fn is_in_history(&self, name: &str) -> Result<bool, BarrierError> {
        let key = self.key(name);
        let former_values = KeyPrefix::new(key.scope, format!("{FORMER_VALUES}{}\0", key.path));
        Ok(!self.txn.stored_paths(&former_values, None, 1)?.is_empty())
    }

    /// Marks the writes of the request as new key material or a revocation: see [`Txn::mark_critical`].
    pub fn mark_critical(&mut self) {
        self.txn.mark_critical();
    }

    /// Lists names directly below `under` (empty, or ending in `/`): `a` for a value, `b/` for a folder.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub fn list(&mut self, under: &str, page: &Page) -> Result<Vec<String>, BarrierError> {
        let folder = self.key(under);
        let prefix = KeyPrefix::new(folder.scope, &*folder.path);
        self.txn.children(&prefix, page.after.as_deref(), page.limit)
    }

    /// Lists all names directly below `under`, for API responses without pages.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub fn list_all(&mut self, under: &str) -> Result<Vec<String>, BarrierError> {
        let mut all: Vec<String> = Vec::new();
        loop {
            let page = Page { after: all.last().cloned(), ..Page::default() };
            let names = self.list(under, &page)?;
            let is_last = names.len() < page.limit;
            all.extend(names);
            if is_last {
                return Ok(all);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::Keyring;
    use coffer_crypto::Entropy;
    use coffer_crypto::entropy::SeededEntropy;
    use coffer_state_machine::{Command, StateOverlay};
    use coffer_storage::{MemStore, StateStore as _, StoreStateReader};
    use coffer_types::{Index, Timestamp};

    #[test]
    fn a_value_has_another_revision_after_each_write() {
        let entropy: Arc<dyn Entropy> = Arc::new(SeededEntropy::new(1));
        let keyring = Arc::new(Keyring::first(entropy.as_ref(), Timestamp(0)));
        let (store, mount) = (MemStore::new(), MountId::new("m"));
        let mut seen = Vec::new();
        for index in 1..=2 {
            let mut txn = Txn::new(store.reader(), keyring.clone(), entropy.clone());
            let mut view = txn.storage(&mount, Scope::Shared, &[]);
            seen.push(view.revision("a").unwrap());
            view.put_json("a", &index);
            assert_eq!(view.revision("a").unwrap(), None, "what is written here is not stored yet");
            let command = Command::Write(txn.into_batch(Timestamp(0)));
            let physical = StoreStateReader(&store);
            let mut stage = StateOverlay::new(&physical);
            stage.apply(Index(index), &command).unwrap();
            let applied = stage.into_applied();
            store.commit(&applied, &Vec::new()).unwrap();
        }
        let mut txn = Txn::new(store.reader(), keyring, entropy);
        seen.push(txn.storage(&mount, Scope::Shared, &[]).revision("a").unwrap());
        assert!(seen[0].is_none() && seen[1].is_some() && seen[2] > seen[1], "{seen:?}");
    }

    #[test]
    fn list_all_returns_every_page() {
        let entropy: Arc<dyn Entropy> = Arc::new(SeededEntropy::new(1));
        let keyring = Arc::new(Keyring::first(entropy.as_ref(), Timestamp(0)));
        let mut txn = Txn::new(MemStore::new().reader(), keyring, entropy);
        let mount = MountId::new("m");
        let mut view = txn.storage(&mount, Scope::Shared, &[]);
        for n in 1..=PAGE_NAMES_MAX {
            view.put_json(&format!("a/{n}"), &n);
        }
        assert_eq!(view.list_all("a/").unwrap().len(), PAGE_NAMES_MAX);
        view.put_json("a/one-more", &1);
        assert_eq!(view.list_all("a/").unwrap().len(), PAGE_NAMES_MAX + 1);
    }
}
