//! Retries of calls to external services: exponential back-off with jitter, `Retry-After`, and a deadline.

use std::time::Duration;

use ::http::HeaderMap;
use ::http::header::RETRY_AFTER;
use tokio::time::{Instant, sleep};

use coffer_crypto::entropy::{OsEntropy, random};
use coffer_types::Backoff;

/// Time after which no further attempt begins. Below the timeout of an external task.
const DEADLINE: Duration = Duration::from_secs(26);

/// Error of a call that may be retried.
pub trait RetryAfter {
    /// Returns the delay that the service has requested.
    fn retry_after(&self) -> Option<Duration> {
        None
    }
}

/// Retry policy.
#[derive(Clone, Copy, Debug)]
pub struct RetryPolicy {
    /// Maximum number of attempts after the first.
    pub retries: u32,
    /// Delay before the first retry. Doubles for each further one.
    pub first_delay: Duration,
    /// Longest delay, unless the service requests a longer one.
    pub max_delay: Duration,
}

impl RetryPolicy {
    /// Creates a policy with delays from 250 ms to 4 s.
    pub const fn new(retries: u32) -> Self {
        Self { retries, first_delay: Duration::from_millis(250), max_delay: Duration::from_secs(4) }
    }

    /// Repeats `attempt` while its error `is_transient`.
    ///
    /// # Errors
    /// With the error of the last attempt.
    pub async fn retry<T, E: RetryAfter, F: Future<Output = Result<T, E>>>(
        self,
        is_transient: impl Fn(&E) -> bool,
        attempt: impl Fn() -> F,
    ) -> Result<T, E> {
        self.retry_within(DEADLINE, is_transient, attempt).await
    }

    /// Repeats `attempt` as [`Self::retry`] does, but begins no attempt after `deadline`.
    ///
    /// # Errors
    /// With the error of the last attempt.
    pub async fn retry_within<T, E: RetryAfter, F: Future<Output = Result<T, E>>>(
        self,
        deadline: Duration,
        is_transient: impl Fn(&E) -> bool,
        attempt: impl Fn() -> F,
    ) -> Result<T, E> {
        let mut next_delay = self.delays(deadline);
        loop {
            let error = match attempt().await {
                Err(error) if is_transient(&error) => error,
                result => return result,
            };
            sleep(next_delay(error.retry_after()).ok_or(error)?).await;
        }
    }

    /// Returns a function from the delay that the service has requested to the delay before the next attempt; `None` after the last one.
    pub fn delays(mut self, deadline: Duration) -> impl FnMut(Option<Duration>) -> Option<Duration> {
        let (began, mut backoff) = (Instant::now(), Backoff::new(self.first_delay, self.max_delay));
        move |requested| {
            self.retries = self.retries.checked_sub(1)?;
            let wait = requested.unwrap_or_default().max(with_jitter(backoff.next_delay()).min(self.max_delay));
            (wait <= deadline.saturating_sub(began.elapsed())).then_some(wait)
        }
    }
}

impl RetryAfter for HeaderMap {
    fn retry_after(&self) -> Option<Duration> {
        self.get(RETRY_AFTER)?.to_str().ok()?.trim().parse().ok().map(Duration::from_secs)
    }
}

/// Adds up to a quarter, so that nodes which failed together don't retry together.
fn with_jitter(delay: Duration) -> Duration {
    let [share] = random::<1>(&OsEntropy);
    delay.saturating_add(delay / 1024 * u32::from(share))
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    struct Busy(Option<u64>);

    impl RetryAfter for Busy {
        fn retry_after(&self) -> Option<Duration> {
            self.0.map(Duration::from_secs)
        }
    }

    async fn attempts(retries: u32, retry_after: Option<u64>) -> u32 {
        let count = Cell::new(0);
        let attempt = || {
            count.set(count.get() + 1);
            std::future::ready(Err::<(), _>(Busy(retry_after)))
        };
        assert!(RetryPolicy { max_delay: Duration::from_millis(1), ..RetryPolicy::new(retries) }.retry(|_| true, attempt).await.is_err());
        count.get()
    }

    #[test]
    fn jitter_does_not_exceed_the_longest_delay() {
        let [first_delay, max_delay] = [4, 8].map(Duration::from_secs);
        let mut next_delay = RetryPolicy { retries: 20, first_delay, max_delay }.delays(DEADLINE);
        assert_eq!(next_delay(None).map(|delay| delay.as_secs()), Some(4));
        assert_eq!([(); 10].map(|()| next_delay(None)), [Some(max_delay); 10]);
        assert_eq!(next_delay(Some(2 * max_delay)), Some(2 * max_delay), "the service may request a longer delay");
    }

    #[tokio::test]
    async fn retries_end_with_their_number_or_the_deadline() {
        assert_eq!(attempts(0, None).await, 1);
        assert_eq!(attempts(3, None).await, 4);
        assert_eq!(attempts(8, Some(27)).await, 1);
        assert_eq!(attempts(8, Some(u64::MAX)).await, 1);
    }
}
