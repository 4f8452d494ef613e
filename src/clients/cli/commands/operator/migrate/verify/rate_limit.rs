//! Waits while a rate limit rejects the requests of a comparison.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use backon::BlockingRetryable;

use crate::call_error::CallError;
use crate::output::screen;
use coffer_types::Backoff;

pub(super) const DEFAULT_WAIT: Duration = Duration::from_secs(600);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(5));
const NOTICE_AFTER: Duration = Duration::from_secs(3);

pub(super) struct RateLimitWaiter {
    /// How long one request waits.
    wait_max: Duration,
    has_printed_notice: AtomicBool,
}

impl RateLimitWaiter {
    pub(super) fn new(wait_max: Duration) -> Self {
        Self { wait_max, has_printed_notice: AtomicBool::new(false) }
    }

    /// Each mount gets one notice.
    pub(super) fn begin_mount(&self) {
        self.has_printed_notice.store(false, Ordering::Relaxed);
    }

    pub(super) fn retry<T>(&self, request: impl Fn() -> Result<T, CallError>) -> Result<T, CallError> {
        let started = Instant::now();
        let should_wait = |error: &CallError| {
            let waited = started.elapsed();
            if waited >= NOTICE_AFTER && !self.has_printed_notice.swap(true, Ordering::Relaxed) {
                eprintln!("Waiting up to {} s for a rate limit. {}", self.wait_max.as_secs(), screen::err(&error.to_string()));
            }
            waited < self.wait_max
        };
        request.retry(BACKOFF.builder()).sleep(std::thread::sleep).when(|error| error.status() == Some(429) && should_wait(error)).call()
    }
}
