//! Passes a new root key between members. A secondary fetches it before it applies the keyring that it encrypts.

use futures::future::select_ok;

use crate::base::{RootKey, WriteError};
use crate::set::Replication;
use crate::set::protocol::GetRootKey;
use crate::set::record::{Site, members};
use coffer_sdk::EngineError;
use coffer_state_machine::SyncState;
use coffer_types::limits::QUORUM_SITES_MAX;

impl Replication {
    /// Returns the root key for a member.
    pub(super) fn serve_root_key(&self) -> Result<Vec<u8>, EngineError> {
        // A repair copies the keyring before the directory, which may still have a stolen site.
        if self.site.role().sync().is_some_and(|sync| sync != SyncState::Streaming) {
            return Err(EngineError::Unavailable("its copy is being repaired".to_owned()));
        }
        Ok(self.ctx.keys().map_err(WriteError::from)?.root.encode_for_transfer(self.ctx.entropy.as_ref()))
    }

    /// Prepares all nodes of this cluster for the primary's row `keyring`.
    pub(super) async fn prepare_keyring(&self, keyring: &[u8]) -> Result<(), String> {
        let held = self.ctx.keys().map_err(|sealed| sealed.to_string())?;
        let opened = std::iter::once(&held.root).chain(&held.next_root).find_map(|root| root.open_keyring(keyring).ok());
        let root = match opened {
            Some((root, _)) if root == held.root => return Ok(()),
            Some((root, _)) => root,
            None => self.fetch_root_key(&held.root, keyring).await?,
        };
        tracing::warn!(epoch = root.epoch(), "the primary has another root key");
        self.activation.seal.prepare_root_key(&root).await.map_err(|error| error.to_string())
    }

    /// Queries other members too, because the records may come from a secondary that has outlived the primary. All sites need the key at
    /// the same time, so each queries only a few at once.
    async fn fetch_root_key(&self, own: &RootKey, keyring: &[u8]) -> Result<RootKey, String> {
        let sites = self.root_key_sources().map_err(|error| error.to_string())?;
        let fetch = async |site: &Site| {
            let encoded = self.peers.call(site, GetRootKey).await.map_err(|error| error.to_string())?;
            let opened = own.decode_transfer(&encoded).and_then(|theirs| theirs.open_keyring(keyring).ok());
            opened.map(|(root, _)| root).ok_or_else(|| "no member that responds has it".to_owned())
        };
        let mut error = "this cluster knows no other member".to_owned();
        for sites in sites.chunks(QUORUM_SITES_MAX) {
            match select_ok(Vec::from_iter(sites.iter().map(|site| Box::pin(fetch(site))))).await {
                Ok((root, _)) => return Ok(root),
                Err(last) => error = last,
            }
        }
        Err(error)
    }

    /// The primary is first. The directory of a secondary that was away may lack it.
    fn root_key_sources(&self) -> Result<Vec<Site>, EngineError> {
        let mut sites = Vec::from_iter(members(&mut self.site.begin()?, self.log)?.into_values().map(|member| member.site));
        if let Some(primary) = self.site.role_record()?.primary {
            sites.insert(0, Site { cluster_addrs: primary.cluster_addrs, ca_pem: primary.identity.ca_pem, ..Site::default() });
        }
        Ok(sites)
    }
}
