//! Transaction of a request: reads from one read view, collects writes, and records a precondition for each row that it reads.
//!
//! Nothing has an effect until the batch of [`Txn::into_batch`] is committed. Optimistic concurrency: if a row that was read has changed at
//! commit, the handler runs again in a new transaction.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{HistoryNotes, Keyring, Storage, decrypt_value, encrypt_value};
use coffer_crypto::Entropy;
use coffer_state_machine::{Batch, Ciphertext, KeyTerm, KeyUse, Op, Precondition, StoredRow};
use coffer_storage::{ReadView, StorageError};
use coffer_types::limits::BATCH_BYTES_MAX;
use coffer_types::{KeyPrefix, MountId, Revision, RowKey, Scope, Secret, Timestamp};

/// Error of reading a value.
#[derive(Debug, thiserror::Error)]
pub enum BarrierError {
    /// The state store cannot be read.
    #[error("read storage")]
    Storage(#[from] StorageError),
    /// The value was modified, or moved from another key.
    #[error("the value of {0:?} is damaged")]
    Damaged(RowKey),
    /// This node does not have the key of the value yet.
    #[error("encryption key of term {} is missing", .0.0)]
    UnknownTerm(KeyTerm),
}

/// Write of a row.
#[derive(Clone, Debug)]
pub enum Write {
    /// Plaintext, encrypted in [`Txn::into_batch`].
    Put(Secret<Vec<u8>>),
    /// Ciphertext of another key than the barrier's: keyring and root key.
    PutRaw(Ciphertext),
    /// A deletion.
    Delete,
}

/// Transaction of a request.
pub struct Txn {
    reader: Arc<dyn ReadView>,
    keyring: Arc<Keyring>,
    entropy: Arc<dyn Entropy>,
    read: BTreeMap<RowKey, Option<Revision>>,
    written: BTreeMap<RowKey, Write>,
    bytes_written: usize,
    /// Hides local rows.
    is_shared_only: bool,
    /// Hides revisions.
    is_uncached: bool,
    is_critical: bool,
    needs_confirmation: bool,
    allows_portable: bool,
    history_notes: Option<Box<HistoryNotes>>,
}

/// The shared rows that a transaction has read and written.
pub struct SharedPart {
    /// Rows that were read or found absent.
    pub read: Vec<RowKey>,
    /// The writes.
    pub written: Vec<(RowKey, Write)>,
}

impl Txn {
    /// Starts a transaction on a read view.
    pub fn new(reader: Arc<dyn ReadView>, keyring: Arc<Keyring>, entropy: Arc<dyn Entropy>) -> Self {
        Self {
            reader,
            keyring,
            entropy,
            read: BTreeMap::new(),
            written: BTreeMap::new(),
            bytes_written: 0,
            is_shared_only: false,
            is_uncached: false,
            is_critical: false,
            needs_confirmation: false,
            allows_portable: false,
            history_notes: None,
        }
    }

    /// Returns the value at `key`, including writes of this transaction.
    ///
    /// # Errors
    /// If the store cannot be read or the value cannot be decrypted.
    pub fn get(&mut self, key: &RowKey) -> Result<Option<Secret<Vec<u8>>>, BarrierError> {
        match self.written.get(key) {
            Some(Write::Put(value)) => return Ok(Some(value.clone())),
            Some(Write::PutRaw(_)) => return Err(BarrierError::Damaged(key.clone())),
            Some(Write::Delete) => return Ok(None),
            None => {}
        }
        match self.stored(key)? {
            None => Ok(None),
            Some(stored) => decrypt_value(&self.keyring, key, &stored.value).map(Some),
        }
    }

    /// Returns the revision of the value at `key`: data that is derived from the value stays valid until the revision changes. `None`
    /// without a value, or if this transaction writes it.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub fn revision(&mut self, key: &RowKey) -> Result<Option<Revision>, BarrierError> {
        if self.is_uncached || self.written.contains_key(key) {
            return Ok(None);
        }
        Ok(self.stored(key)?.map(|stored| stored.revision))
    }

    /// Returns the stored bytes at `key` without decrypting them, for rows that the barrier's keyring does not encrypt.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub fn get_raw(&mut self, key: &RowKey) -> Result<Option<Ciphertext>, BarrierError> {
        match self.written.get(key) {
            Some(Write::PutRaw(value)) => Ok(Some(value.clone())),
            Some(Write::Put(_)) => Err(BarrierError::Damaged(key.clone())),
            Some(Write::Delete) => Ok(None),
            None => Ok(self.stored(key)?.map(|stored| stored.value)),
        }
    }

    /// Reports whether `key` has a value, without decrypting it.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub fn exists(&mut self, key: &RowKey) -> Result<bool, BarrierError> {
        match self.written.get(key) {
            Some(Write::Delete) => Ok(false),
            Some(_) => Ok(true),
            None => Ok(self.stored(key)?.is_some()),
        }
    }

    /// Hides local rows, for requests of other clusters, which have their own.
    pub fn hide_local_rows(&mut self) {
        self.is_shared_only = true;
    }

    fn hides(&self, scope: Scope) -> bool {
        self.is_shared_only && scope == Scope::Local
    }

    /// Returns the row at `key` without the writes of this transaction, and makes it a precondition.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub fn stored(&mut self, key: &RowKey) -> Result<Option<StoredRow>, BarrierError> {
        if self.hides(key.scope) {
            return Ok(None);
        }
        let stored = self.reader.get(key)?;
        self.read.entry(key.clone()).or_insert_with(|| stored.as_ref().map(|stored| stored.revision));
        Ok(stored)
    }

    /// Returns the JSON value at `key`.
    ///
    /// # Errors
    /// Also if the value is not the JSON of a `T`.
    pub fn get_json<T: DeserializeOwned>(&mut self, key: &RowKey) -> Result<Option<T>, BarrierError> {
        let Some(bytes) = self.get(key)? else { return Ok(None) };
        serde_json::from_slice(bytes.expose()).map(Some).map_err(|_| BarrierError::Damaged(key.clone()))
    }

    /// As [`Self::get_json`], without a precondition: a concurrent change of the row causes no conflict.
    ///
    /// # Errors
    /// As [`Self::get_json`].
    pub fn peek_json<T: DeserializeOwned>(&mut self, key: &RowKey) -> Result<Option<T>, BarrierError> {
        self.peek(key, |txn| txn.get_json(key))
    }

    /// Runs `read`, whose read of `key` is no precondition.
    pub fn peek<T>(&mut self, key: &RowKey, read: impl FnOnce(&mut Self) -> T) -> T {
        let had_precondition = self.read.contains_key(key);
        let value = read(self);
        if !had_precondition {
            self.read.remove(key);
        }
        value
    }

    /// Writes `value` at `key`, as JSON.
    pub fn put_json<T: Serialize>(&mut self, key: RowKey, value: &T) {
        let bytes = serde_json::to_vec(value).expect("stored types have string keys and infallible serializers");
        self.put(key, Secret::new(bytes));
    }

    /// Writes `value` at `key`.
    pub fn put(&mut self, key: RowKey, value: Secret<Vec<u8>>) {
        self.bytes_written += key.path.len() + value.expose().len();
        self.written.insert(key, Write::Put(value));
    }

    /// Writes ciphertext at `key`.
    pub fn put_raw(&mut self, key: RowKey, value: Ciphertext) {
        self.bytes_written += key.path.len() + value.len();
        self.written.insert(key, Write::PutRaw(value));
    }

    /// Deletes the value at `key`.
    pub fn delete(&mut self, key: RowKey) {
        self.bytes_written += key.path.len();
        self.written.insert(key, Write::Delete);
    }

    /// Lists names directly below `under`, including writes of this transaction: `a` for a value, `b/` for a folder.
    ///
    /// Listings have no precondition: a concurrently created name causes no conflict.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub fn children(&self, under: &KeyPrefix, after: Option<&str>, limit: usize) -> Result<Vec<String>, BarrierError> {
        if self.hides(under.scope) {
            return Ok(Vec::new());
        }
        let touched: Vec<(&RowKey, &Write)> = self.written.iter().filter(|(key, _)| under.contains(key)).collect();
        if touched.is_empty() {
            return Ok(self.reader.children(under, after, limit)?);
        }
        let mut names: BTreeSet<String> = self.reader.children(under, after, limit.saturating_add(touched.len()))?.into_iter().collect();
        for (key, write) in touched {
            let rest = &key.path[under.path.len()..];
            match (rest.split_once('/'), write) {
                (None, Write::Delete) => {
                    names.remove(rest);
                }
                (None, _) => {
                    names.insert(rest.to_owned());
                }
                (Some((folder, _)), Write::Delete) => {
                    let folder_path = KeyPrefix::new(under.scope, format!("{}{folder}/", under.path));
                    if !self.is_inhabited(&folder_path)? {
                        names.remove(&format!("{folder}/"));
                    }
                }
                (Some((folder, _)), _) => {
                    names.insert(format!("{folder}/"));
                }
            }
        }
        Ok(names.into_iter().filter(|name| after.is_none_or(|after| name.as_str() > after)).take(limit).collect())
    }

    /// As [`Self::children`], for the union of several folders.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub fn merged_children(&self, folders: &[KeyPrefix], after: Option<&str>, limit: usize) -> Result<Vec<String>, BarrierError> {
        let mut names = BTreeSet::new();
        for folder in folders {
            names.extend(self.children(folder, after, limit)?);
        }
        Ok(names.into_iter().take(limit).collect())
    }

    fn is_inhabited(&self, folder: &KeyPrefix) -> Result<bool, BarrierError> {
        if self.written.iter().any(|(key, write)| folder.contains(key) && !matches!(write, Write::Delete)) {
            return Ok(true);
        }
        let deleted = self.written.keys().filter(|key| folder.contains(key)).count();
        let stored = self.reader.list(folder, None, deleted + 1)?;
        Ok(stored.iter().any(|path| !self.written.contains_key(&RowKey::new(folder.scope, path.clone()))))
    }

    /// Lists stored paths below `under`, without writes of this transaction, for deletions page by page.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub fn stored_paths(&self, under: &KeyPrefix, after: Option<&str>, limit: usize) -> Result<Vec<Arc<str>>, BarrierError> {
        Ok(self.reader.list(under, after, limit)?)
    }

    /// Returns the storage of a mount in this transaction.
    pub fn storage<'t>(&'t mut self, mount: &'t MountId, scope: Scope, local: &'static [&'static str]) -> Storage<'t> {
        Storage::new(self, mount, scope, local)
    }

    /// Marks the writes as new key material or a revocation: the response waits for a secondary, even with asynchronous replication.
    pub fn mark_critical(&mut self) {
        self.is_critical = true;
    }

    /// Reports whether [`Self::mark_critical`] was called.
    pub fn is_critical(&self) -> bool {
        self.is_critical
    }

    /// Makes the commit of portable rows fail unless another site confirms it, at any level of durability.
    pub fn require_confirmation(&mut self) {
        self.needs_confirmation = true;
    }

    /// Reports whether [`Self::require_confirmation`] was called.
    pub fn needs_confirmation(&self) -> bool {
        self.needs_confirmation
    }

    /// Sets whether new tokens, leases and certificates may be portable. By default they are local.
    pub fn set_allows_portable(&mut self, allows_portable: bool) {
        self.allows_portable = allows_portable;
    }

    /// See [`Self::set_allows_portable`].
    pub fn allows_portable(&self) -> bool {
        self.allows_portable
    }

    /// Returns the notes for the history of changes.
    pub fn history_notes(&mut self) -> &mut HistoryNotes {
        self.history_notes.get_or_insert_default()
    }

    /// Reports whether there are such notes.
    pub fn has_history_notes(&self) -> bool {
        self.history_notes.is_some()
    }

    /// Removes those notes.
    pub fn take_history_notes(&mut self) -> Option<Box<HistoryNotes>> {
        self.history_notes.take()
    }

    /// Starts an empty transaction on the same read view.
    #[must_use]
    pub fn fork(&self) -> Self {
        self.fork_on(self.reader.clone())
    }

    /// As [`Self::fork`]. It has no [revisions](Self::revision), so a handler reads the same rows whatever it has cached.
    #[must_use]
    pub fn fork_uncached(&self) -> Self {
        Self { is_uncached: true, ..self.fork() }
    }

    /// Starts an empty transaction with the same keys on `reader`.
    #[must_use]
    pub fn fork_on(&self, reader: Arc<dyn ReadView>) -> Self {
        Self {
            is_shared_only: self.is_shared_only,
            is_uncached: self.is_uncached,
            ..Self::new(reader, self.keyring.clone(), self.entropy.clone())
        }
    }

    /// Reports whether `fork` has read a row that this transaction writes.
    pub fn invalidates(&self, fork: &Self) -> bool {
        fork.read.keys().any(|key| self.written.contains_key(key))
    }

    /// Adds the reads and writes of a [fork](Self::fork).
    pub fn merge(&mut self, fork: Self) {
        self.read.extend(fork.read);
        self.written.extend(fork.written);
        self.bytes_written += fork.bytes_written;
        self.is_critical |= fork.is_critical;
    }

    /// Removes the shared reads and writes, which another cluster commits.
    pub fn take_shared(&mut self) -> SharedPart {
        SharedPart {
            read: self.read.extract_if(.., |key, _| key.scope == Scope::Shared).map(|(key, _)| key).collect(),
            written: self.written.extract_if(.., |key, _| key.scope == Scope::Shared).collect(),
        }
    }

    /// Reports whether all rows that were read are unchanged in `view`.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub fn is_current_in(&self, view: &dyn ReadView) -> Result<bool, BarrierError> {
        for (key, revision) in &self.read {
            if view.get(key)?.map(|stored| stored.revision) != *revision {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Reports whether the transaction has no writes.
    pub fn is_read_only(&self) -> bool {
        self.written.is_empty()
    }

    /// Returns the bytes written so far, overwritten values included: at least the size of keys and plaintext in the batch.
    pub fn bytes_written(&self) -> usize {
        self.bytes_written
    }

    /// Reports whether the writes exceed half of [`BATCH_BYTES_MAX`], so that the caller continues in another transaction.
    pub fn is_half_full(&self) -> bool {
        self.bytes_written > BATCH_BYTES_MAX / 2
    }

    /// Reports whether the transaction writes rows of `scope`.
    pub fn writes(&self, scope: Scope) -> bool {
        self.written.keys().any(|key| key.scope == scope)
    }

    /// Returns rows below `under` that the transaction creates: written rows that it has not read as existing.
    pub fn created_rows(&self, under: &KeyPrefix) -> Vec<RowKey> {
        let is_new = |key: &RowKey| !matches!(self.read.get(key), Some(Some(_)));
        let made = self.written.iter().filter(|(key, write)| !matches!(write, Write::Delete) && under.contains(key) && is_new(key));
        made.map(|(key, _)| key.clone()).collect()
    }

    /// The rows written so far, in order, each with whether it was read too: then another writer of it would cause a conflict.
    pub fn written_rows(&self) -> impl Iterator<Item = (&RowKey, bool)> {
        self.written.keys().map(|key| (key, self.read.contains_key(key)))
    }

    /// The rows that were read or found absent so far, in order.
    pub fn read_rows(&self) -> impl Iterator<Item = &RowKey> {
        self.read.keys()
    }

    /// Returns the read view.
    pub fn reader(&self) -> &Arc<dyn ReadView> {
        &self.reader
    }

    /// Encrypts the writes and adds the preconditions: the batch of one log entry.
    pub fn into_batch(self, at: Timestamp) -> Batch {
        let Self { keyring, entropy, read, written, .. } = self;
        let guards = read.into_iter().map(|(key, since)| Precondition::Unchanged { key, since }).collect();
        let mut encrypted = KeyUse { term: keyring.active_key().0, values: 0 };
        let ops = written
            .into_iter()
            .map(|(key, write)| match write {
                Write::Put(value) => {
                    encrypted.values += 1;
                    let value = encrypt_value(&keyring, entropy.as_ref(), &key, value.expose());
                    Op::Put { key, value }
                }
                Write::PutRaw(value) => Op::Put { key, value },
                Write::Delete => Op::Delete { key },
            })
            .collect();
        Batch { preconditions: guards, ops, at, encrypted }
    }
}
