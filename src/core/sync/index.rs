//! Finds the associations of a secret, and marks its changes in their transactions.

use std::iter::once;
use std::sync::Arc;

use arc_swap::Guard;
use rpds::HashTrieMapSync;

use super::rows::SecretId;
use crate::base::{ChangeRecorder, NodeContext, RowValue, VersionedValue, sync_keys};
use coffer_barrier::{BarrierError, Txn};
use coffer_sdk::{EngineError, SECRET_ROWS};
use coffer_types::{RowKey, Scope};

/// The ids of destinations, by the id of a mount and the path of a secret or folder. Has only what the keys of rows tell.
#[derive(Clone, Default)]
pub(super) struct Associations(HashTrieMapSync<String, HashTrieMapSync<String, Vec<String>>>);

impl Associations {
    pub fn has_mount(&self, mount_id: &str) -> bool {
        self.0.contains_key(mount_id)
    }

    /// Returns the destination and the path of each association that covers a secret. Allocates nothing.
    fn covering<'a>(&'a self, mount_id: &str, path: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
        let by_path = self.0.get(mount_id);
        let paths = once("").chain(path.match_indices('/').map(|(slash, _)| &path[..=slash])).chain(once(path));
        let destinations = paths.filter_map(move |path| Some((by_path?.get(path)?, path)));
        destinations.flat_map(|(destinations, path)| destinations.iter().map(move |destination| (destination.as_str(), path)))
    }

    fn update(&mut self, row: &str, exists: bool) {
        let Some((destination, secret)) = split_association(row) else { return };
        let mut by_path = self.0.get(secret.mount_id()).cloned().unwrap_or_default();
        let mut destinations = by_path.get(secret.path()).cloned().unwrap_or_default();
        destinations.retain(|other| other != destination);
        destinations.extend(exists.then(|| destination.to_owned()));
        if destinations.is_empty() {
            by_path.remove_mut(secret.path());
        } else {
            by_path.insert_mut(secret.path().to_owned(), destinations);
        }
        if by_path.is_empty() {
            self.0.remove_mut(secret.mount_id());
        } else {
            self.0.insert_mut(secret.mount_id().to_owned(), by_path);
        }
    }
}

/// Returns the id of the destination and the secret in the path of an association's row.
pub(super) fn split_association(row: &str) -> Option<(&str, SecretId)> {
    let (destination, secret) = sync_keys::split(&sync_keys::all_associations(), row)?.split_once('/')?;
    let (mount_id, path) = secret.split_once('/')?;
    Some((destination, SecretId::new(mount_id, path)))
}

/// The associations of all destinations.
pub(super) struct AssociationIndex {
    ctx: Arc<NodeContext>,
    associations: RowValue<Associations>,
}

impl AssociationIndex {
    pub fn new(ctx: Arc<NodeContext>) -> Self {
        Self { associations: RowValue::new(&ctx.caches, "associations", [sync_keys::all_associations().into()]), ctx }
    }

    /// Fails instead of returning an earlier state, with which a change would get no mark.
    pub fn get(&self) -> Result<Guard<Arc<VersionedValue<Associations>>>, EngineError> {
        let mut failure = None;
        let associations =
            self.associations.get_or_update(|old, changed| self.load(old, changed).map_err(|error| failure = Some(error)).ok());
        failure.map_or(Ok(associations), |error| Err(error.into()))
    }

    fn load(&self, old: &Associations, changed: Option<Vec<RowKey>>) -> Result<Associations, BarrierError> {
        let view = self.ctx.store.reader();
        let mut associations = if changed.is_some() { old.clone() } else { Associations::default() };
        match changed {
            Some(keys) => {
                for key in keys {
                    associations.update(&key.path, view.get(&key)?.is_some());
                }
            }
            None => view.list(&sync_keys::all_associations(), None, usize::MAX)?.iter().for_each(|row| associations.update(row, true)),
        }
        Ok(associations)
    }

    /// Returns the id of the destination and the secret or folder of each association that covers `secret`.
    pub fn associations_of(&self, secret: &SecretId) -> Result<Vec<(String, SecretId)>, EngineError> {
        let associations = self.get()?;
        let covering = associations.covering(secret.mount_id(), secret.path());
        Ok(covering.map(|(destination, path)| (destination.to_owned(), SecretId::new(secret.mount_id(), path))).collect())
    }
}

impl ChangeRecorder for AssociationIndex {
    fn record(&self, txn: &mut Txn) -> Result<Vec<Txn>, EngineError> {
        let associations = self.get()?;
        let mark_of = |row: &RowKey| {
            let (mount_id, name) = row.path.split_once('/').filter(|(id, _)| row.scope == Scope::Shared && associations.has_mount(id))?;
            let path = SECRET_ROWS.iter().find_map(|rows| name.strip_prefix(rows))?;
            associations.covering(mount_id, path).next().map(|_| sync_keys::mark(SecretId::new(mount_id, path).as_str()))
        };
        for mark in Vec::from_iter(txn.written_rows().filter_map(|(row, _)| mark_of(row))) {
            txn.put_json(mark, &self.ctx.now().0);
        }
        Ok(Vec::new())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestNode;
    use coffer_state_machine::Command;

    #[test]
    fn only_the_change_of_an_associated_secret_gets_a_mark() {
        let node = TestNode::new();
        let index = AssociationIndex::new(node.context.clone());
        let associate = |secret: &str, exists: bool| {
            let (mut txn, key) = (node.context.begin().unwrap(), sync_keys::association("d", secret));
            if exists {
                txn.put_json(key, &true)
            } else {
                txn.delete(key)
            }
            node.raft.apply(&Command::Write(txn.into_batch(node.context.now())));
        };
        let is_marked = |row: &str| {
            let mut txn = node.context.begin().unwrap();
            txn.delete(RowKey::shared(row));
            index.record(&mut txn).unwrap();
            txn.written_rows().count() == 2
        };
        assert!(!is_marked("m/metadata/a/b"));
        ["m/a/", "m/c", "all/"].into_iter().for_each(|secret| associate(secret, true));
        for row in ["m/metadata/a/b", "m/plain/a/b/c", "m/metadata/c", "all/metadata/x"] {
            assert!(is_marked(row), "{row}");
        }
        for row in ["m/metadata/a", "m/metadata/ab", "m/metadata/c/d", "m/version/c/1", "n/metadata/c", "all/config"] {
            assert!(!is_marked(row), "{row}");
        }
        associate("m/a/", false);
        assert!(!is_marked("m/metadata/a/b") && is_marked("m/metadata/c"));
    }
}
