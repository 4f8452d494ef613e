//! Connection pool for one database: reuses idle connections and closes them when they are not needed.
//!
//! Not here: the protocols, which are in the folders of the products.

use std::ops::{Deref, DerefMut};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep};

use super::plugin::DatabaseError;
use coffer_sdk::FieldData;
use coffer_sdk::external::Connector;

/// Default of `max_open_connections`.
const OPEN_DEFAULT: usize = 4;
/// Most connections that a node opens to one database, whatever `max_open_connections` is.
const OPEN_MAX: usize = 1000;
/// Idle timeout of a connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// An open connection. Dropping it closes the connection.
pub(super) trait Session: Sized + Send + 'static {
    /// Address and credentials.
    type Settings: Send + Sync + 'static;
    /// Connects and logs in.
    fn open(settings: &Self::Settings, connector: &Arc<dyn Connector>) -> impl Future<Output = Result<Self, DatabaseError>> + Send;
    /// Begins a transaction. Also detects that an idle connection has been closed.
    fn begin(&mut self) -> impl Future<Output = Result<(), DatabaseError>> + Send;
    /// Commits the transaction.
    fn commit(&mut self) -> impl Future<Output = Result<(), DatabaseError>> + Send;
}

/// Limits of a pool.
pub(super) struct Limits {
    open: usize,
    idle: usize,
    /// How long a connection is reused. `None`: no limit.
    life: Option<Duration>,
}

impl Limits {
    /// Reads the limits from a connection's settings.
    pub(super) fn read(details: &FieldData) -> Result<Self, DatabaseError> {
        let count = |field: &str| details.integer(field).map(|count| count.filter(|count| *count != 0));
        // As in Vault: 0 is the default, and a negative number is no limit, or no idle connection.
        let open = count("max_open_connections")?.map_or(OPEN_DEFAULT, |count| usize::try_from(count).unwrap_or(OPEN_MAX).min(OPEN_MAX));
        let idle = count("max_idle_connections")?.map_or(open, |count| usize::try_from(count).unwrap_or(0).min(open));
        let life = details.ttl("max_connection_lifetime")?.filter(|life| life.0 > 0).map(|life| life.duration());
        Ok(Self { open, idle, life })
    }
}

struct Idle<S> {
    session: S,
    opened: Instant,
    used: Instant,
}

/// Idle connections.
struct IdleConnections<S> {
    idle: Vec<Idle<S>>,
    /// Whether the task that closes idle connections is running.
    is_watched: bool,
}

fn locked<S>(shelf: &Mutex<IdleConnections<S>>) -> MutexGuard<'_, IdleConnections<S>> {
    shelf.lock()
}

pub(super) struct Pool<S: Session> {
    pub(super) settings: S::Settings,
    limits: Limits,
    connector: Arc<dyn Connector>,
    places: Semaphore,
    shelf: Arc<Mutex<IdleConnections<S>>>,
}

/// A transaction. Dropping it before the commit closes the connection, so the server rolls back.
pub(super) struct Transaction<'p, S: Session> {
    pool: &'p Pool<S>,
    session: S,
    opened: Instant,
    _place: SemaphorePermit<'p>,
}

impl<S: Session> Pool<S> {
    pub(super) fn new(settings: S::Settings, limits: Limits, connector: Arc<dyn Connector>) -> Self {
        let shelf = IdleConnections { idle: Vec::new(), is_watched: false };
        Self { places: Semaphore::new(limits.open), settings, limits, connector, shelf: Arc::new(Mutex::new(shelf)) }
    }

    fn take_idle(&self) -> Option<Idle<S>> {
        let mut shelf = locked(&self.shelf);
        shelf.idle.retain(|idle| self.limits.life.is_none_or(|life| idle.opened.elapsed() < life));
        shelf.idle.pop()
    }

    fn keep(&self, session: S, opened: Instant) {
        let mut shelf = locked(&self.shelf);
        if shelf.idle.len() < self.limits.idle {
            shelf.idle.push(Idle { session, opened, used: Instant::now() });
            if !std::mem::replace(&mut shelf.is_watched, true) {
                tokio::spawn(close_unused(Arc::downgrade(&self.shelf)));
            }
        }
    }

    /// Begins a transaction. Waits while `max_open_connections` are in use.
    pub(super) async fn begin(&self) -> Result<Transaction<'_, S>, DatabaseError> {
        let place = self.places.acquire().await.map_err(|_| DatabaseError::Unreachable("the pool is being closed".to_owned()))?;
        // The server may have closed an idle connection. No statement has run yet, so another connection can be used.
        while let Some(Idle { mut session, opened, .. }) = self.take_idle() {
            if session.begin().await.is_ok() {
                return Ok(Transaction { pool: self, session, opened, _place: place });
            }
        }
        let mut session = S::open(&self.settings, &self.connector).await?;
        session.begin().await?;
        Ok(Transaction { pool: self, session, opened: Instant::now(), _place: place })
    }
}

impl<S: Session> Pool<S> {
    /// Opens a connection with other settings. The pool neither counts nor keeps it.
    pub(super) async fn open_unpooled(&self, settings: &S::Settings) -> Result<S, DatabaseError> {
        S::open(settings, &self.connector).await
    }
}

/// Closes connections at their idle timeout, until none is left.
async fn close_unused<S>(shelf: Weak<Mutex<IdleConnections<S>>>) {
    loop {
        sleep(IDLE_TIMEOUT / 4).await;
        let Some(shelf) = shelf.upgrade() else { return };
        let mut shelf = locked(&shelf);
        shelf.idle.retain(|idle| idle.used.elapsed() < IDLE_TIMEOUT);
        if shelf.idle.is_empty() {
            shelf.is_watched = false;
            return;
        }
    }
}

impl<S: Session> Transaction<'_, S> {
    /// Commits, and returns the connection to the pool.
    pub(super) async fn commit(mut self) -> Result<(), DatabaseError> {
        self.session.commit().await?;
        self.pool.keep(self.session, self.opened);
        Ok(())
    }
}

impl<S: Session> Deref for Transaction<'_, S> {
    type Target = S;
    fn deref(&self) -> &S {
        &self.session
    }
}

impl<S: Session> DerefMut for Transaction<'_, S> {
    fn deref_mut(&mut self) -> &mut S {
        &mut self.session
    }
}
