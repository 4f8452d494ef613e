//! Auto-unseal in snapshots: a cluster whose unsealer has the same key opens the snapshot of another cluster without any shares.

use super::AutoSeal;
use crate::base::{NodeContext, RootKey};
use crate::node::seal::stored::UnsealKey;
use crate::node::seal::unsealer::UnsealerSet;
use coffer_barrier::Txn;

impl UnsealerSet {
    /// Decrypts the root key of a snapshot's `keyring` with its row `keys::auto_seal`.
    pub(crate) async fn open_snapshot(&self, row: &[u8], keyring: &[u8]) -> Result<RootKey, String> {
        let damaged = || "the auto-unseal key of the snapshot is damaged".to_owned();
        let stored: AutoSeal = serde_json::from_slice(row).map_err(|_| damaged())?;
        for seal in std::iter::once(&stored).chain(stored.next.as_deref()) {
            let unsealer = self.keeper(&seal.kept.kind, &seal.kept.name).ok_or("the snapshot has another type of seal")?;
            let key = unsealer.decrypt_upload(&seal.kept.wrapped).await?.and_then(UnsealKey::new).ok_or_else(damaged)?;
            if let Ok((root, _)) = seal.open_root_key(&key).ok_or_else(damaged)?.open_keyring(keyring) {
                return Ok(root);
            }
        }
        Err("the snapshot's keyring belongs to another root key".to_owned())
    }

    /// Writes the rows with which nodes unseal themselves once `root` is their root key.
    pub(crate) async fn write_auto_seal(&self, ctx: &NodeContext, txn: &mut Txn, root: &RootKey) -> Result<(), String> {
        let key = UnsealKey::fresh(ctx.entropy.as_ref());
        let wrapped = self.current.encrypt(key.secret()).await?.ok_or("this node has no auto-unseal")?;
        AutoSeal::new(self.current.as_ref(), wrapped, &key, ctx.entropy.as_ref(), root).write(txn, &key);
        Ok(())
    }
}
