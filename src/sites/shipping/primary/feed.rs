//! Notifies streams of new positions of a log and of role changes on this node.

use std::sync::Arc;

use tokio::sync::watch;

use coffer_raft::ApplyObserver;
use coffer_state_machine::{AppliedEntry, WalLog};
use coffer_storage::StateStore;
use coffer_types::Position;

/// Observes applied entries and wakes the streams.
pub struct Feed {
    store: Arc<dyn StateStore>,
    log: WalLog,
    position: watch::Sender<Position>,
    /// Counter that increases with each change of the role.
    roles: watch::Sender<u64>,
}

impl std::fmt::Debug for Feed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Feed({:?})", *self.position.borrow())
    }
}

impl Feed {
    /// Starts at the current position of `log`.
    pub fn new(store: Arc<dyn StateStore>, log: WalLog) -> Arc<Self> {
        let position = watch::Sender::new(store.positions().of(log));
        Arc::new(Self { store, log, position, roles: watch::Sender::new(0) })
    }

    /// Current position of the log.
    pub fn position(&self) -> watch::Receiver<Position> {
        self.position.subscribe()
    }

    /// Notifies when the role may have changed.
    pub fn roles(&self) -> watch::Receiver<u64> {
        self.roles.subscribe()
    }

    fn moved(&self, to: Position) {
        self.position.send_if_modified(|position| {
            let moved = *position != to;
            *position = to;
            moved
        });
    }
}

impl ApplyObserver for Feed {
    fn applied(&self, applied: &AppliedEntry) {
        // The store has all entries of the batch already, so streams are woken once.
        self.moved(self.store.positions().of(self.log));
        if applied.role.is_some() || applied.dr_role.is_some() {
            self.roles.send_modify(|count| *count += 1);
        }
    }

    fn replaced(&self) {
        self.moved(self.store.positions().of(self.log));
        self.roles.send_modify(|count| *count += 1);
    }
}
