//! Follows a DR primary that has the keys of another cluster now, because it became a performance secondary. All of its rows were replaced
//! too, so its DR secondaries begin again with the new keys.

use super::Activation;
use crate::base::RootKey;
use coffer_sdk::EngineError;

impl Activation {
    /// Compares the root key with that of the DR primary, before any rows are fetched that this one can't decrypt.
    ///
    /// # Errors
    /// If the keys differ: this copy was emptied, and the next connection fills it.
    pub async fn follow_keys(&self) -> Result<(), EngineError> {
        let record = self.site.role_record()?;
        let Some(primary) = &record.primary else { return Ok(()) };
        let package = self.member_client.bootstrap(&primary.cluster_addrs, &primary.identity).await.map_err(EngineError::Unavailable)?;
        let barrier_keys = self.ctx.keys().map_err(|sealed| EngineError::Unavailable(sealed.to_string()))?;
        // Another epoch of the same root key keeps all data.
        if RootKey::new(package.root_key.clone()).is_ok_and(|theirs| theirs.common_with(&barrier_keys.root).is_some()) {
            return Ok(());
        }
        tracing::warn!("the DR primary has the keys of another cluster now: this copy is filled again");
        self.prepare_adoption(&package).await?;
        self.adopt(package, &record).await?;
        self.site.refresh();
        Err(EngineError::Unavailable("the DR primary has new keys, so this copy is filled again".to_owned()))
    }
}
