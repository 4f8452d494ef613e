//! One cached credential. Renewals are single flight, and the credential is used until it expires while they fail.

use parking_lot::Mutex;

use crate::external::ExternalError;
use coffer_types::{Timestamp, Ttl};

/// Credentials are renewed this long before they expire, which covers a request and the skew of clocks.
const RENEWAL_MARGIN: Ttl = Ttl(5 * 60);
/// Maximum time in the cache. Some tokens are valid for a day, and would hide that their source has stopped working.
const CACHED_MAX: Ttl = Ttl(60 * 60);
const RETRY_DELAY: Ttl = Ttl(10);

#[derive(Clone)]
struct Entry<C> {
    credentials: C,
    renew_at: Timestamp,
    expires: Timestamp,
}

pub(crate) struct CredentialSlot<C> {
    entry: Mutex<Option<Entry<C>>>,
    /// Locked during a fetch. Holds its result for the callers that have waited.
    last_fetch: tokio::sync::Mutex<Option<Result<C, ExternalError>>>,
}

impl<C> Default for CredentialSlot<C> {
    fn default() -> Self {
        Self { entry: Mutex::default(), last_fetch: tokio::sync::Mutex::default() }
    }
}

impl<C: Clone> CredentialSlot<C> {
    /// Returns the cached credentials, or those of `fetch`, which returns their expiration too.
    pub async fn get(
        &self,
        now: Timestamp,
        fetch: impl Future<Output = Result<(C, Timestamp), ExternalError>>,
    ) -> Result<C, ExternalError> {
        let valid = self.entry.lock().clone().filter(|entry| now < entry.expires);
        if let Some(entry) = valid.as_ref().filter(|entry| now < entry.renew_at) {
            return Ok(entry.credentials.clone());
        }
        let mut last_fetch = match (self.last_fetch.try_lock(), &valid) {
            (Ok(guard), _) => guard,
            (Err(_), Some(entry)) => return Ok(entry.credentials.clone()),
            (Err(_), None) => {
                let guard = self.last_fetch.lock().await;
                // A fetch that was cancelled has no result.
                if let Some(result) = guard.clone() {
                    return result;
                }
                guard
            }
        };
        *last_fetch = None;
        let entry = match (fetch.await, valid) {
            (Ok((credentials, expiration)), _) => {
                let renew_at = Timestamp::from_secs(expiration.secs().saturating_sub(RENEWAL_MARGIN.0)).min(now.plus(CACHED_MAX));
                Ok(Entry { credentials, renew_at, expires: renew_at.plus(RENEWAL_MARGIN) })
            }
            (Err(error), Some(entry)) => {
                tracing::warn!(%error, "failed to renew cloud credentials, using the cached ones");
                Ok(Entry { renew_at: now.plus(RETRY_DELAY), ..entry })
            }
            (Err(error), None) => Err(error),
        };
        *self.entry.lock() = entry.clone().ok();
        last_fetch.insert(entry.map(|entry| entry.credentials)).clone()
    }

    pub fn clear(&self) {
        *self.entry.lock() = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn concurrent_callers_share_a_fetch_whose_result_outlasts_an_outage() {
        let slot = CredentialSlot::default();
        let fetch = async |credentials| {
            tokio::task::yield_now().await;
            Ok((credentials, Timestamp::from_secs(1000)))
        };
        assert_eq!(tokio::join!(slot.get(Timestamp(0), fetch(1)), slot.get(Timestamp(0), fetch(2))), (Ok(1), Ok(1)));
        for (seconds, expected) in [(760, Some(1)), (999, Some(1)), (1000, None)] {
            assert_eq!(slot.get(Timestamp::from_secs(seconds), async { Err(ExternalError::new("down")) }).await.ok(), expected);
        }
    }
}
