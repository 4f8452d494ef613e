//! Counts the portable tokens that a restore keeps in vain: the snapshot lacks their entity or their auth method.

use std::collections::{BTreeMap, BTreeSet};

use super::Snapshots;
use crate::access::token::TokenEntry;
use crate::base::{WriteError, identity_keys, keys};
use crate::jobs::PagedScan;
use coffer_sdk::EngineError;
use coffer_types::{RowKey, Scope};

impl Snapshots {
    /// `mounts` are the ids of the snapshot's mounts.
    pub(super) async fn warn_of_ended_tokens(&self, upload: &str, mounts: &BTreeSet<String>) -> Result<Option<String>, EngineError> {
        let mut ended = 0_u64;
        let mut tokens_by_entity = BTreeMap::<RowKey, u64>::new();
        let tokens = keys::tokens(Scope::Shared);
        let mut scan = PagedScan::new(&self.ctx, &tokens);
        while let Some(page) = scan.next_page().await? {
            let mut txn = self.ctx.begin().map_err(WriteError::from)?;
            for key in page {
                let Some(token) = txn.get_json::<TokenEntry>(&key)?.filter(|token| token.is_live(self.ctx.now())) else { continue };
                if !token.mount_id.is_empty() && !mounts.contains(&token.mount_id) {
                    ended += 1;
                } else if !token.entity_id.is_empty() {
                    *tokens_by_entity.entry(identity_keys::entity(&token.entity_id)).or_default() += 1;
                }
            }
        }
        let restored = self.read_rows(upload, tokens_by_entity.keys().cloned().collect()).await?;
        ended += tokens_by_entity.iter().filter(|(entity, _)| !restored.contains_key(entity)).map(|(_, count)| count).sum::<u64>();
        Ok((ended > 0).then(|| {
            format!("The snapshot lacks the entity or the auth method of {ended} portable token(s). Their holders must log in again.")
        }))
    }
}
