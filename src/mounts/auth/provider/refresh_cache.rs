//! Cache for a provider's metadata and keys, with single flight: one request fetches the value, the others wait.
//!
//! While a provider is unreachable, the last value stays valid for a while, and requests fail fast instead of waiting for a timeout each.
//!
//! Not here: fetching (`discovery`).

use std::future::Future;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::OnceCell;

use coffer_sdk::external::ExternalError;
use coffer_types::Timestamp;

/// Age in milliseconds after which a value is fetched again. A withdrawn key is accepted for as long.
const FRESH_MS: u64 = 10 * 60 * 1000;
/// Time in milliseconds after a failed fetch, and on average between those that tokens with unknown keys can cause.
const AGAIN_MS: u64 = 10 * 1000;
/// Number of fetches that such tokens can cause without a pause.
const BURST: u64 = 6;
/// Age in milliseconds up to which a value is used while the provider is unreachable.
const KEPT_MS: u64 = 60 * 60 * 1000;

/// Latest value, and the fetch in progress.
pub(crate) struct RefreshCache<T>(Mutex<Option<Arc<RefreshAttempt<T>>>>);

struct RefreshAttempt<T> {
    begun: Timestamp,
    /// Time at which the whole [`BURST`] is available again.
    rested_ms: u64,
    /// Previous value, and when it was fetched.
    before: Option<(Timestamp, Arc<T>)>,
    read: OnceCell<Result<Arc<T>, ExternalError>>,
}

impl<T> Default for RefreshCache<T> {
    fn default() -> Self {
        Self(Mutex::new(None))
    }
}

impl<T> RefreshCache<T> {
    /// Returns the cached value, or fetches it with `read`. `wants_newer` asks for a newer value than the cached one.
    ///
    /// # Errors
    /// If fetching fails, and no cached value is valid.
    pub(crate) async fn get<F: Future<Output = Result<T, ExternalError>>>(
        &self,
        now: Timestamp,
        wants_newer: bool,
        read: impl FnOnce() -> F,
    ) -> Result<Arc<T>, ExternalError> {
        let reading = self.reading(now, wants_newer);
        match reading.read.get_or_init(async || read().await.map(Arc::new)).await {
            Ok(value) => Ok(value.clone()),
            Err(error) => match &reading.before {
                Some((at, value)) if age(*at, now) < KEPT_MS => {
                    tracing::warn!(%error, "failed to reach an identity provider, using cached data");
                    Ok(value.clone())
                }
                _ => Err(error.clone()),
            },
        }
    }

    /// Returns the latest fetch, which may be in progress, or starts a new one if that is due.
    fn reading(&self, now: Timestamp, wants_newer: bool) -> Arc<RefreshAttempt<T>> {
        let mut latest = self.0.lock();
        if let Some(latest) = latest.as_ref().filter(|latest| !latest.is_over(now, wants_newer)) {
            return latest.clone();
        }
        let before = latest.as_ref().and_then(|latest| match latest.read.get() {
            Some(Ok(value)) => Some((latest.begun, value.clone())),
            _ => latest.before.clone(),
        });
        let rested_ms = latest.as_ref().map_or(0, |latest| latest.rested_ms).max(now.0) + if wants_newer { AGAIN_MS } else { 0 };
        let next = Arc::new(RefreshAttempt { begun: now, rested_ms, before, read: OnceCell::new() });
        *latest = Some(next.clone());
        next
    }
}

impl<T> RefreshAttempt<T> {
    fn is_over(&self, now: Timestamp, wants_newer: bool) -> bool {
        let age = age(self.begun, now);
        match self.read.get() {
            None => false,
            Some(Ok(_)) if wants_newer => age > 0 && self.rested_ms <= now.0 + (BURST - 1) * AGAIN_MS,
            Some(Ok(_)) => age >= FRESH_MS,
            Some(Err(_)) => age >= AGAIN_MS,
        }
    }
}

fn age(at: Timestamp, now: Timestamp) -> u64 {
    now.0.saturating_sub(at.0)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    const MINUTE: u64 = 60_000;

    /// Steps: time in milliseconds, whether a newer value is requested, whether the provider is reachable, and the expected value.
    async fn check(steps: &[(u64, bool, bool, Option<u32>)]) {
        let (remembered, reads) = (RefreshCache::default(), AtomicU32::new(0));
        for (at, wants_newer, is_there, expected) in steps {
            let read = async || match is_there {
                true => Ok(reads.fetch_add(1, Ordering::Relaxed) + 1),
                false => Err(ExternalError::new("away")),
            };
            let got = remembered.get(Timestamp(*at), *wants_newer, read).await;
            assert_eq!(got.ok().as_deref(), expected.as_ref(), "at {at}");
        }
    }

    #[tokio::test]
    async fn a_value_is_fetched_again_when_it_expires_or_is_insufficient() {
        check(&[(0, false, true, Some(1)), (10 * MINUTE - 1, false, true, Some(1)), (10 * MINUTE, false, true, Some(2))]).await;
        check(&[(0, false, true, Some(1)), (0, true, true, Some(1)), (1, true, true, Some(2))]).await;
    }

    #[tokio::test]
    async fn unknown_keys_cause_a_burst_of_fetches_and_then_one_every_ten_seconds() {
        let mut steps = Vec::from_iter((0..6).map(|at| (at, true, true, Some(at as u32 + 1))));
        steps.extend([(9_999, true, true, Some(6)), (10_000, true, true, Some(7)), (10_001, true, true, Some(7))]);
        check(&steps).await;
    }

    #[tokio::test]
    async fn a_cached_value_stays_valid_while_the_provider_is_unreachable() {
        check(&[
            (0, false, true, Some(1)),
            (10 * MINUTE, false, false, Some(1)),
            (59 * MINUTE, false, false, Some(1)),
            (60 * MINUTE, false, false, None),
            // The failure is cached as well.
            (60 * MINUTE + 9_999, false, true, None),
            (60 * MINUTE + 10_000, false, true, Some(2)),
        ])
        .await;
    }

    #[tokio::test]
    async fn concurrent_requests_share_one_fetch() {
        let (remembered, reads) = (RefreshCache::default(), AtomicU32::new(0));
        let request = || {
            remembered.get(Timestamp(0), false, async || {
                tokio::task::yield_now().await;
                Ok(reads.fetch_add(1, Ordering::Relaxed))
            })
        };
        let (a, b, c) = tokio::join!(request(), request(), request());
        assert_eq!((*a.unwrap(), *b.unwrap(), *c.unwrap()), (0, 0, 0));
    }
}
