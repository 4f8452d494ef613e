//! The slot of an admitted request: its share of the processors, the Raft log and the audit devices.
//!
//! A request releases its slot when it first waits for anything else, such as a database or another cluster. So a slow external
//! system can't exhaust the slots, and no holder of a slot waits for a queued request.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::Pin;
use std::time::Duration;

use super::{Permit, Tenant, run_blocking_in_place};

thread_local! {
    /// The owner of the request that this thread is polling.
    static TENANT: Cell<Tenant> = Cell::default();
    /// Whether that request is pending within [`holding_slot`].
    static HOLDS_SLOT: Cell<bool> = const { Cell::new(false) };
}

/// The permission to run one request.
#[derive(Debug)]
pub struct Slot<'s> {
    /// Released when the request completes, at the latest.
    pub permit: Permit<'s>,
    /// Also owns the work that the request submits to a [`CpuPool`](super::CpuPool).
    pub tenant: Tenant,
    /// Whether the request may compute for milliseconds without yielding. The other tasks of its thread move to another one.
    pub is_blocking: bool,
}

impl Slot<'_> {
    /// Runs `request` in this slot.
    pub fn run<F: Future + Unpin>(self, mut request: F) -> impl Future<Output = F::Output> {
        let Self { permit, tenant, is_blocking } = self;
        let mut permit = Some(permit);
        poll_fn(move |cx| {
            TENANT.set(tenant);
            HOLDS_SLOT.set(false);
            let request = Pin::new(&mut request);
            let poll = if is_blocking { run_blocking_in_place(|| request.poll(cx)) } else { request.poll(cx) };
            TENANT.take();
            permit.take_if(|_| poll.is_ready() || !HOLDS_SLOT.get());
            poll
        })
    }
}

/// Awaits `future` without releasing the [`Slot`] of the running request. `future` must not wait for a queued request.
pub fn holding_slot<F: Future + Unpin>(mut future: F) -> impl Future<Output = F::Output> {
    poll_fn(move |cx| {
        let poll = Pin::new(&mut future).poll(cx);
        HOLDS_SLOT.set(poll.is_pending());
        poll
    })
}

/// As [`holding_slot`], for a wait that is usually short: releases the slot after `limit`.
pub async fn holding_slot_for<F: Future + Unpin>(limit: Duration, mut future: F) -> F::Output {
    if let Ok(output) = tokio::time::timeout(limit, holding_slot(&mut future)).await {
        return output;
    }
    HOLDS_SLOT.set(false);
    future.await
}

/// Returns the owner of the running request; the default in background work.
pub(crate) fn current_tenant() -> Tenant {
    TENANT.get()
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::poll;
    use tokio::task::yield_now;

    use super::*;
    use crate::{FairSemaphore, SemaphoreLimits};

    #[tokio::test]
    async fn a_slot_is_released_at_the_first_unmarked_wait() {
        let semaphore = FairSemaphore::new(SemaphoreLimits { permits: 1, permits_per_namespace: 1, waiters: 0 });
        let tenant = Tenant { namespace: 7, ..Tenant::default() };
        let request = pin!(async {
            holding_slot(pin!(yield_now())).await;
            yield_now().await;
            current_tenant()
        });
        let mut running = pin!(Slot { permit: semaphore.try_acquire(tenant).unwrap(), tenant, is_blocking: false }.run(request));
        for is_released in [false, true] {
            assert!(poll!(&mut running).is_pending());
            assert_eq!(semaphore.try_acquire(tenant).is_some(), is_released);
        }
        assert_eq!((running.await, current_tenant()), (tenant, Tenant::default()));
    }

    #[tokio::test]
    async fn a_long_wait_releases_the_slot_at_its_limit() {
        let semaphore = FairSemaphore::new(SemaphoreLimits { permits: 1, permits_per_namespace: 1, waiters: 1 });
        let (tenant, limit) = (Tenant::default(), Duration::from_millis(5));
        let request = pin!(holding_slot_for(limit, std::future::pending::<()>()));
        let mut running = pin!(Slot { permit: semaphore.try_acquire(tenant).unwrap(), tenant, is_blocking: false }.run(request));
        for is_released in [false, true] {
            assert!(poll!(&mut running).is_pending());
            assert_eq!(semaphore.try_acquire(tenant).is_some(), is_released);
            tokio::time::sleep(2 * limit).await;
        }
    }
}
