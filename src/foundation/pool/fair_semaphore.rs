//! A semaphore that grants permits fairly between tenants, with a bounded queue.

use std::collections::BTreeMap;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::oneshot;

use super::fair_queue::{FairQueue, Tenant};

/// Limits of a [`FairSemaphore`].
#[derive(Clone, Copy, Debug)]
pub struct SemaphoreLimits {
    /// Permits of all tenants together.
    pub permits: usize,
    /// Permits of a namespace that [has neighbors](Tenant::has_neighbors). A namespace always gets one.
    pub permits_per_namespace: usize,
    /// Waiters of all tenants together.
    pub waiters: usize,
}

/// Grants permits in round robin. If the queue overflows, the tenant with the most waiters loses one.
#[derive(Debug)]
pub struct FairSemaphore {
    limits: SemaphoreLimits,
    state: Mutex<State>,
}

/// Invariant: no waiter is queued that could have a permit.
#[derive(Debug)]
struct State {
    held: HeldPermits,
    has_neighbors: bool,
    waiters: FairQueue<oneshot::Sender<()>>,
}

#[derive(Debug, Default)]
struct HeldPermits {
    total: usize,
    by_namespace: BTreeMap<u64, usize>,
}

impl HeldPermits {
    fn add(&mut self, namespace: u64) {
        self.total += 1;
        *self.by_namespace.entry(namespace).or_default() += 1;
    }

    fn remove(&mut self, namespace: u64) {
        self.total -= 1;
        if let Some(count) = self.by_namespace.remove(&namespace).filter(|count| *count > 1) {
            self.by_namespace.insert(namespace, count - 1);
        }
    }
}

impl FairSemaphore {
    /// Creates a semaphore whose permits are all available.
    pub fn new(limits: SemaphoreLimits) -> Self {
        Self { limits, state: Mutex::new(State { held: HeldPermits::default(), has_neighbors: false, waiters: FairQueue::new() }) }
    }

    /// Reports whether another waiter would overflow the queue.
    pub fn is_full(&self) -> bool {
        self.state().waiters.len() >= self.limits.waiters
    }

    /// Returns a permit if one is available to the tenant's namespace.
    pub fn try_acquire(&self, tenant: Tenant) -> Option<Permit<'_>> {
        let mut state = self.state();
        state.has_neighbors = tenant.has_neighbors;
        self.dispatch(&mut state);
        self.has_capacity(&state.held, state.has_neighbors, tenant.namespace).then(|| {
            state.held.add(tenant.namespace);
            Permit { semaphore: self, namespace: tenant.namespace }
        })
    }

    /// Queues for a permit.
    pub fn enqueue(&self, tenant: Tenant) -> Waiter<'_> {
        let (sender, grant) = oneshot::channel();
        let mut state = self.state();
        state.has_neighbors = tenant.has_neighbors;
        let backlog = state.waiters.push(tenant, sender);
        self.dispatch(&mut state);
        if state.waiters.len() > self.limits.waiters {
            state.waiters.shed();
        }
        Waiter { semaphore: self, tenant, grant, backlog }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    fn has_capacity(&self, held: &HeldPermits, has_neighbors: bool, namespace: u64) -> bool {
        let is_below_share = || held.by_namespace.get(&namespace).is_none_or(|count| *count < self.limits.permits_per_namespace);
        held.total < self.limits.permits && (!has_neighbors || is_below_share())
    }

    fn dispatch(&self, State { held, has_neighbors, waiters }: &mut State) {
        while let Some((namespace, waiter)) = waiters.pop(|namespace| self.has_capacity(held, *has_neighbors, namespace)) {
            if waiter.send(()).is_ok() {
                held.add(namespace);
            }
        }
    }

    fn release(&self, namespace: u64) {
        let mut state = self.state();
        state.held.remove(namespace);
        self.dispatch(&mut state);
    }
}

/// A permit of a [`FairSemaphore`], released when dropped.
#[derive(Debug)]
pub struct Permit<'s> {
    semaphore: &'s FairSemaphore,
    namespace: u64,
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        self.semaphore.release(self.namespace);
    }
}

/// A position in the queue of a [`FairSemaphore`], abandoned when dropped.
#[derive(Debug)]
pub struct Waiter<'s> {
    semaphore: &'s FairSemaphore,
    tenant: Tenant,
    grant: oneshot::Receiver<()>,
    /// Number of waiters that the namespace had before this one.
    pub backlog: usize,
}

impl<'s> Waiter<'s> {
    /// Waits for the permit. Returns `None` if the waiter was shed from a full queue. Cancel-safe.
    pub async fn acquire(mut self) -> Option<Permit<'s>> {
        (&mut self.grant).await.ok()?;
        Some(Permit { semaphore: self.semaphore, namespace: self.tenant.namespace })
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        if self.grant.is_terminated() {
            return;
        }
        self.grant.close();
        if self.grant.try_recv().is_ok() {
            self.semaphore.release(self.tenant.namespace);
        } else {
            self.semaphore.state().waiters.remove(self.tenant, oneshot::Sender::is_closed);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    const NOISY: Tenant = Tenant { namespace: 1, descendant: 1, caller: 1, has_neighbors: true };
    const QUIET: Tenant = Tenant { namespace: 2, descendant: 2, caller: 2, has_neighbors: true };

    fn semaphore(permits: usize) -> FairSemaphore {
        FairSemaphore::new(SemaphoreLimits { permits, permits_per_namespace: 1, waiters: 2 })
    }

    #[test]
    fn permits_are_reserved_only_for_existing_neighbors() {
        let semaphore = semaphore(2);
        let _held = semaphore.try_acquire(NOISY).unwrap();
        assert!(semaphore.try_acquire(NOISY).is_none());
        assert!(semaphore.try_acquire(QUIET).is_some());
        assert!(semaphore.try_acquire(Tenant { has_neighbors: false, ..NOISY }).is_some());
    }

    #[test]
    fn a_full_queue_sheds_the_noisy_tenant() {
        let semaphore = semaphore(1);
        let held = semaphore.try_acquire(NOISY).unwrap();
        let [first, second, quiet] = [NOISY, NOISY, QUIET].map(|tenant| semaphore.enqueue(tenant));
        drop(held);
        let granted = [first, second, quiet].map(|waiter| waiter.acquire().now_or_never().unwrap().is_some());
        assert_eq!(granted, [true, false, true]);
    }

    #[test]
    fn a_cancelled_waiter_leaks_neither_its_position_nor_its_permit() {
        let semaphore = semaphore(1);
        let held = semaphore.try_acquire(NOISY).unwrap();
        let (granted, queued) = (semaphore.enqueue(NOISY), semaphore.enqueue(NOISY));
        assert!(semaphore.is_full());
        drop(queued);
        assert!(!semaphore.is_full());
        drop(held);
        assert!(semaphore.try_acquire(QUIET).is_none());
        drop(granted);
        assert!(semaphore.try_acquire(QUIET).is_some());
        assert!(semaphore.state().held.by_namespace.is_empty());
    }
}
