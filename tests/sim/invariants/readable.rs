//! An active node can decrypt every stored row, but only at its own path: no key is deleted while values need it, and values can't be
//! swapped on the disk.

use std::collections::HashSet;
use std::time::Duration;

use coffer::barrier::{Keyring, decrypt_value};
use coffer::core::NodeState;
use coffer::core::base::keys;
use coffer::state_machine::COPIED;
use coffer::storage::StateStore;
use coffer::storage::restore::upload_chunks;
use coffer::types::{KeyPrefix, RowKey, Scope};

use super::{Invariant, Node};
use crate::trace;

/// Time between two checks, because each one decrypts all changed rows.
const INTERVAL: Duration = Duration::from_millis(500);
const ENVELOPE: u8 = 1;
/// Rows that protect the keyring, so the keyring can't decrypt them.
const RAW: [fn() -> RowKey; 5] = [keys::seal_config, keys::root_key, keys::keyring, keys::former_keys, keys::root_key_handover];

/// Checks active nodes periodically, and skips rows that were checked before.
pub struct ActiveNodesCanRead {
    step: Duration,
    since_check: Duration,
    /// Hashes of checked rows, by keyring.
    read: Vec<(Keyring, HashSet<blake3::Hash>)>,
    /// After a forced promotion, shared rows may be encrypted with keys that only the replaced primary had.
    has_forced_promotion: bool,
}

impl ActiveNodesCanRead {
    pub fn new(has_forced_promotion: bool, step: Duration) -> Self {
        Self { step, since_check: Duration::ZERO, read: Vec::new(), has_forced_promotion }
    }
}

impl Invariant for ActiveNodesCanRead {
    fn name(&self) -> &'static str {
        "an active node can decrypt every row, at its own path only"
    }
    fn after_step(&mut self, nodes: &[Node]) -> Result<(), String> {
        self.since_check += self.step;
        if self.since_check < INTERVAL {
            return Ok(());
        }
        self.since_check = Duration::ZERO;
        for node in nodes.iter().filter(|node| node.running.core.node_state() == NodeState::Active) {
            let Ok(keys) = node.running.core.context().keys() else { continue };
            let known = match self.read.iter().position(|(keyring, _)| *keyring == *keys.keyring) {
                Some(at) => &mut self.read[at].1,
                None => &mut self.read.push_mut(((*keys.keyring).clone(), HashSet::new())).1,
            };
            let reader = node.store.reader();
            let mut before: Option<RowKey> = None;
            for scope in Scope::ALL {
                for path in reader.list(&KeyPrefix::new(scope, ""), None, usize::MAX).map_err(|error| error.to_string())? {
                    let Some(row) = reader.get(&RowKey::new(scope, path.clone())).map_err(|error| error.to_string())? else { continue };
                    // A DR secondary stores some rows of its primary under other keys, encrypted for their original ones.
                    let key = path.strip_prefix(COPIED).map_or_else(|| RowKey::new(scope, path.clone()), RowKey::node);
                    // A chunk of a snapshot file may begin with any byte.
                    let is_raw = RAW.iter().any(|raw| raw() == key) || upload_chunks().contains(&key);
                    if row.value.first() != Some(&ENVELOPE) || is_raw {
                        continue;
                    }
                    let term = u32::from_be_bytes(row.value[1..5].try_into().map_err(|_| "a value without a term")?);
                    if scope == Scope::Shared && !self.has_forced_promotion && term > keys.keyring.info().term.0 {
                        return Err(format!(
                            "the keyring of {} is outdated: {key:?} is encrypted with the key of term {term}",
                            trace::name(node.host)
                        ));
                    }
                    let other = before.replace(key.clone()).filter(|other| *other != key);
                    if !known.insert(blake3::hash(&[format!("{key:?} {other:?} ").as_bytes(), &row.value].concat())) {
                        continue;
                    }
                    if let Err(error) = decrypt_value(&keys.keyring, &key, &row.value) {
                        return Err(format!("{} cannot decrypt {key:?}: {error}", trace::name(node.host)));
                    }
                    if let Some(other) = other
                        && decrypt_value(&keys.keyring, &other, &row.value).is_ok()
                    {
                        return Err(format!("{} can decrypt the value of {key:?} at the path {other:?}", trace::name(node.host)));
                    }
                }
            }
        }
        Ok(())
    }
}
