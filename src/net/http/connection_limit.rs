//! Limits the connections of one listener. If all slots are taken, the connection that has been idle longest is closed, or else the one
//! that has waited longest for a body, so that no client can block others by holding connections open.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

use super::metrics;
use super::timeout_stream::Activity;

/// Interval of the checks for idle connections while all slots are taken.
const LOOK_AGAIN: Duration = Duration::from_millis(100);

/// All connections of a listener.
#[derive(Debug)]
pub struct ConnectionLimit {
    slots: Arc<Semaphore>,
    members: Mutex<HashMap<u64, Arc<Connection>>>,
    next: AtomicU64,
}

/// One connection.
#[derive(Debug)]
pub struct Connection {
    /// The activity on the connection.
    pub activity: Arc<Activity>,
    leave: Notify,
}

/// The slot, released on drop.
#[derive(Debug)]
pub struct Slot {
    connection_limit: Arc<ConnectionLimit>,
    number: u64,
    /// The connection's id.
    pub member: Arc<Connection>,
    _permit: OwnedSemaphorePermit,
}

impl ConnectionLimit {
    /// Slots for `max` connections.
    pub fn new(max: usize) -> Arc<Self> {
        Arc::new(Self { slots: Arc::new(Semaphore::new(max)), members: Mutex::default(), next: AtomicU64::new(0) })
    }

    fn members(&self) -> MutexGuard<'_, HashMap<u64, Arc<Connection>>> {
        self.members.lock()
    }

    /// A slot for a new connection. `None` if the listener is closed.
    pub async fn enter(self: &Arc<Self>) -> Option<Slot> {
        let permit = loop {
            if let Ok(permit) = self.slots.clone().try_acquire_owned() {
                break permit;
            }
            self.make_way();
            match tokio::time::timeout(LOOK_AGAIN, self.slots.clone().acquire_owned()).await {
                Ok(acquired) => break acquired.ok()?,
                Err(_) => continue,
            }
        };
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let member = Arc::new(Connection { activity: Activity::start(), leave: Notify::new() });
        self.members().insert(number, member.clone());
        Some(Slot { connection_limit: self.clone(), number, member, _permit: permit })
    }

    fn make_way(&self) {
        let spare =
            self.members().values().filter_map(|member| Some((member.activity.eviction_rank()?, member.clone()))).min_by_key(|of| of.0);
        if let Some((_, member)) = spare {
            metrics::gave_way();
            member.leave.notify_one();
        }
    }
}

impl Connection {
    /// Returns when this connection must close because another one needs the slot.
    pub async fn evicted(&self) {
        loop {
            self.leave.notified().await;
            // A request may have arrived since the decision.
            if self.activity.eviction_rank().is_some() {
                return;
            }
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.connection_limit.members().remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_one_that_is_idle_longest_gives_way() {
        let connection_limit = ConnectionLimit::new(3);
        let busy = connection_limit.enter().await.unwrap();
        let _request = busy.member.activity.serve();
        let old = connection_limit.enter().await.unwrap();
        tokio::time::sleep(Duration::from_millis(5)).await;
        let _new = connection_limit.enter().await.unwrap();
        let (another, ()) = tokio::join!(connection_limit.enter(), async {
            old.member.evicted().await;
            drop(old);
        });
        drop(another);
        assert_eq!(connection_limit.members().len(), 2);
    }

    #[tokio::test]
    async fn those_that_are_busy_stay() {
        let connection_limit = ConnectionLimit::new(1);
        let busy = connection_limit.enter().await.unwrap();
        let mut request = busy.member.activity.serve();
        request.arrived();
        assert!(tokio::time::timeout(LOOK_AGAIN * 3, connection_limit.enter()).await.is_err());
        drop(request);
        let (another, ()) = tokio::join!(connection_limit.enter(), async {
            busy.member.evicted().await;
            drop(busy);
        });
        assert!(another.is_some());
    }

    #[tokio::test]
    async fn one_that_does_not_send_its_body_gives_way() {
        let connection_limit = ConnectionLimit::new(1);
        let slow = connection_limit.enter().await.unwrap();
        let _request = slow.member.activity.serve();
        let another = tokio::time::timeout(LOOK_AGAIN * 10, async {
            let leaves = async {
                slow.member.evicted().await;
                drop(slow);
            };
            tokio::join!(connection_limit.enter(), leaves).0
        });
        assert!(another.await.is_ok_and(|slot| slot.is_some()));
    }
}
