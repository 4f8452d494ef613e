//! Connection pool of a directory. Limits open connections, and reuses those of the account that searches.

use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep};

use coffer_sdk::external::ExternalError;
use coffer_sdk::external::ldap::{Connection, Servers};

/// Maximum number of open connections. Further logins wait.
const OPEN_MAX: usize = 32;
/// Time after which an unused connection is closed.
const UNUSED_MAX: Duration = Duration::from_secs(60);

pub(super) struct Pool {
    pub(super) servers: Servers,
    permits: Semaphore,
    idle: Mutex<Vec<(Instant, Connection)>>,
}

impl Pool {
    /// Does not connect yet.
    pub(super) fn new(servers: Servers) -> Arc<Self> {
        let pool = Arc::new(Self { servers, permits: Semaphore::new(OPEN_MAX), idle: Mutex::default() });
        tokio::spawn(close_unused(Arc::downgrade(&pool)));
        pool
    }

    /// Waits for a permit to open a connection.
    pub(super) async fn permit(&self) -> Result<SemaphorePermit<'_>, ExternalError> {
        self.permits.acquire().await.map_err(ExternalError::new)
    }

    fn idle(&self) -> MutexGuard<'_, Vec<(Instant, Connection)>> {
        self.idle.lock()
    }

    /// Takes a pooled connection.
    pub(super) fn take(&self) -> Option<Connection> {
        self.idle().pop().map(|(_, connection)| connection)
    }

    /// Returns a connection to the pool.
    pub(super) fn keep(&self, connection: Connection) {
        self.idle().push((Instant::now(), connection));
    }

    /// Closes all pooled connections.
    pub(super) fn close_idle(&self) {
        self.idle().clear();
    }
}

/// Closes unused connections, until the pool is dropped.
async fn close_unused(pool: Weak<Pool>) {
    loop {
        sleep(UNUSED_MAX).await;
        let Some(pool) = pool.upgrade() else { return };
        pool.idle().retain(|(since, _)| since.elapsed() < UNUSED_MAX);
    }
}
