//! Makes this cluster a secondary in one entry: stores the primary's keys, and this cluster's own rows encrypted with them.
//!
//! All shared and local rows are deleted with the old keys. The cluster's own rows (identity, authority, addresses) are encrypted again
//! with the primary's keyring. The primary's root key is encrypted with the old one, so that unsealed standbys can switch to it.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Activation;
use crate::base::{RootKey, UnsealedKeys, keys};
use crate::node::seal::{auto_seal_for, root_key_handover_row};
use crate::set::protocol::BootstrapPackage;
use crate::set::record::RoleRecord;
use coffer_barrier::{BarrierError, Keyring, Txn, decrypt_value, encrypt_value};
use coffer_crypto::aead::KEY_BYTES;
use coffer_crypto::entropy::random_secret;
use coffer_sdk::EngineError;
use coffer_state_machine::{ApplyOutcome, COPIED, Command, DrCommand, KeyUse, Op, ReplicationRole, SyncState, WalLog, copied_role};
use coffer_storage::restore::upload_chunks;
use coffer_storage::{MemStore, StateStore as _};
use coffer_types::{KeyPrefix, RowKey, Scope, Secret};

/// Keys of the raw rows that open the primary's data, with their names in the bootstrap package.
pub fn raw_rows() -> [(&'static str, RowKey); 3] {
    [("seal-config", keys::seal_config()), ("root-key", keys::root_key()), ("keyring", keys::keyring())]
}

/// Reports whether a cluster that becomes a secondary in `log` deletes one of its own rows.
fn is_deleted(log: WalLog, key: &RowKey) -> bool {
    // A DR primary keeps its role and its DR secondaries when it becomes a performance secondary.
    let is_of_other_type = match log {
        WalLog::Performance => false,
        WalLog::Dr => {
            [keys::replication_role(WalLog::Performance), keys::member_credentials(log)].contains(key)
                || keys::secondaries(log).contains(key)
        }
    };
    let activation_keys = [WalLog::Performance, WalLog::Dr].map(keys::activation_key);
    // No value is left that a former key has encrypted.
    let is_void = [keys::former_keys(), keys::dr_operation_token(), keys::member_credentials(WalLog::Performance), copied_role()]
        .contains(key)
        || activation_keys.contains(key);
    let is_of_secondaries = [
        keys::secondaries(WalLog::Performance),
        keys::paths_filters(),
        keys::revoked_members(),
        keys::journal(),
        KeyPrefix::new(Scope::Node, COPIED),
    ]
    .iter()
    .any(|rows| rows.contains(key));
    is_of_other_type || is_void || is_of_secondaries
}

impl Activation {
    /// Prepares a cluster that returns to its set for the root key of `package`. That writes rows, so it precedes the safety snapshot.
    pub async fn prepare_adoption(&self, package: &BootstrapPackage) -> Result<(), EngineError> {
        let old = self.ctx.keys().map_err(|error| EngineError::Unavailable(error.to_string()))?;
        match RootKey::new(package.root_key.clone()) {
            Ok(root) if root.common_with(&old.root).is_some() => {
                self.seal.prepare_root_key(&root).await.map_err(|error| EngineError::Unavailable(error.to_string()))
            }
            _ => Ok(()),
        }
    }

    /// Deletes this cluster's rows and stores those of `package`, after [`Self::prepare_adoption`].
    pub async fn adopt(&self, package: BootstrapPackage, record: &RoleRecord) -> Result<(), EngineError> {
        let old = self.ctx.keys().map_err(|error| EngineError::Unavailable(error.to_string()))?;
        let broken = |what: &str| EngineError::Invalid(format!("the primary's bootstrap package is not usable: {what}"));
        let rows: BTreeMap<&str, &bytes::Bytes> = package.raw_rows.iter().map(|(name, row)| (name.as_str(), row)).collect();
        let root = RootKey::new(package.root_key.clone()).map_err(|_| broken("its root key"))?;
        let keyring = rows.get("keyring").ok_or_else(|| broken("no keyring"))?;
        let keyring = Arc::new(Keyring::decrypt(&root.cipher, keyring).map_err(|error| broken(&error.to_string()))?);

        // A stolen site may have the root key of a cluster that returns to its set, so that key must not encrypt the new one.
        let is_returning = root.common_with(&old.root).is_some();

        let mut ops = Vec::new();
        for (name, key) in raw_rows() {
            let row = rows.get(name).ok_or_else(|| broken(name))?;
            ops.push(Op::Put { key, value: (*row).clone() });
        }
        let raw = ops.len();
        self.own_rows(&old, &keyring, &mut ops)?;
        let encrypt = |key: &RowKey, plain: &[u8]| encrypt_value(&keyring, self.ctx.entropy.as_ref(), key, plain);
        let role_key = keys::replication_role(self.log);
        ops.push(Op::Put { value: encrypt(&role_key, record.row().expose()), key: role_key });
        ops.extend(self.divergence.reencrypt(&old.keyring, &keyring)?);
        if !self.site.is_dr() {
            ops.extend(self.first_local_rows(&old, &keyring, package.dev_root_token.as_ref())?);
        }
        let values = ops[raw..].iter().filter(|op| op.value().is_some()).count() as u64;
        let encrypted = KeyUse { term: keyring.active_key().0, values };
        if !is_returning {
            let handover = root_key_handover_row(self.ctx.entropy.as_ref(), &old.root, &root);
            ops.push(Op::Put { key: keys::root_key_handover(), value: handover });
            // The cluster keeps its auto-unseal. Key shares are the primary's from now on.
            ops.extend(auto_seal_for(&self.ctx, &root)?);
        }

        let role = ReplicationRole::Secondary { set: package.set, generation: package.generation, sync: SyncState::Initial };
        tracing::warn!(set = ?role.set(), "this cluster becomes a secondary, deleting all its rows");
        let adopt = match self.log {
            WalLog::Performance => Command::Adopt { role, ops, encrypted },
            WalLog::Dr => Command::Dr(DrCommand::Adopt { role, ops, encrypted }),
        };
        match self.ctx.raft.propose(&adopt).await {
            Ok(ApplyOutcome::Committed(_)) => Ok(()),
            Ok(ApplyOutcome::Refused(refusal)) => Err(EngineError::Internal(refusal.to_string())),
            Ok(ApplyOutcome::Conflict(_)) => Err(EngineError::Unavailable("the cluster changed meanwhile, try again".to_owned())),
            Err(error) => Err(EngineError::Unavailable(error.to_string())),
        }
    }

    /// This cluster's own rows, encrypted with the new keyring. The rows about its role are written again, those about its secondaries are
    /// deleted.
    fn own_rows(&self, old: &UnsealedKeys, new: &Keyring, ops: &mut Vec<Op>) -> Result<(), EngineError> {
        let reader = self.ctx.store.reader();
        let replaced = [keys::replication_role(self.log), keys::root_key_handover(), keys::auto_seal()];
        let paths = reader.list(&KeyPrefix::new(Scope::Node, ""), None, usize::MAX).map_err(BarrierError::from)?;
        for path in paths {
            let key = RowKey::node(path);
            if is_deleted(self.log, &key) {
                ops.push(Op::Delete { key });
                continue;
            }
            // Chunks of an uploaded snapshot are dropped: they are incomplete or encrypted already. Diverged writes are encrypted again
            // separately.
            if replaced.contains(&key) || upload_chunks().contains(&key) || keys::diverged().contains(&key) {
                continue;
            }
            let Some(stored) = reader.get(&key).map_err(BarrierError::from)? else { continue };
            let plain = decrypt_value(&old.keyring, &key, &stored.value)?;
            let value = encrypt_value(new, self.ctx.entropy.as_ref(), &key, plain.expose());
            ops.push(Op::Put { key, value });
        }
        Ok(())
    }

    /// The local rows of a new cluster: the mount of cubbyholes and the token settings; in dev mode also the primary's root token.
    fn first_local_rows(
        &self,
        old: &UnsealedKeys,
        keyring: &Arc<Keyring>,
        root_token: Option<&Secret<String>>,
    ) -> Result<Vec<Op>, EngineError> {
        // Create the rows as in an empty cluster.
        let nothing = MemStore::new().reader();
        let mut txn = Txn::new(nothing, keyring.clone(), self.ctx.entropy.clone());
        let now = self.ctx.now();
        self.first_rows.mounts(&mut txn, now)?;
        // Keep the salt of token hashes, so that none must be written while the cluster accepts no writes. Replace the key of batch tokens,
        // or old tokens would stay valid.
        let salt = keys::token_salt();
        if let Some(stored) = self.ctx.store.get(&salt).map_err(BarrierError::from)? {
            let plain = decrypt_value(&old.keyring, &salt, &stored.value)?;
            txn.put(salt, plain);
        }
        txn.put(keys::batch_token_key(), random_secret(self.ctx.entropy.as_ref(), KEY_BYTES));
        if let Some(token) = root_token {
            self.first_rows.root_token(&mut txn, now, Some(token))?;
        }
        let ops = txn.into_batch(now).ops;
        Ok(ops.into_iter().filter(|op| op.key().scope == Scope::Local).collect())
    }
}
