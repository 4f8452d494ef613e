//! Context of all workloads.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};
use std::time::Duration;

use crate::core::Recorder;
use crate::world::process::Process;
use crate::world::{World, proxy};

/// Shared by all actors of a run.
pub struct WorkloadContext {
    /// Clusters and network.
    pub world: Arc<World>,
    /// The history.
    pub recorder: Arc<Recorder>,
    /// Timeout of a request.
    pub deadline: Duration,
    /// Whether the set is protected, so that any site may be the primary.
    pub is_protected: bool,
    has_proxies: AtomicBool,
    clients: RwLock<Clients>,
    next_process: AtomicU64,
}

/// Changes only between the steps of all processes.
pub struct Clients {
    proxies: Vec<Process>,
    /// Processes of a workload with this or a higher number rest.
    pub slot_limit: usize,
}

impl WorkloadContext {
    /// Creates the context of a run.
    pub fn new(world: Arc<World>, recorder: Arc<Recorder>, deadline: Duration, is_protected: bool) -> Self {
        let clients = RwLock::new(Clients { proxies: Vec::new(), slot_limit: usize::MAX });
        Self { world, recorder, deadline, is_protected, has_proxies: AtomicBool::new(false), clients, next_process: AtomicU64::new(0) }
    }

    /// Starts the proxies with the installed program, or replaces them. New actors use them.
    ///
    /// # Errors
    /// If a proxy doesn't start.
    pub fn start_proxies(&self, slot_limit: usize) -> Result<(), String> {
        let mut clients = self.clients.write().unwrap_or_else(PoisonError::into_inner);
        clients.proxies.clear();
        *clients = Clients { proxies: proxy::start_all(&self.world)?, slot_limit };
        self.has_proxies.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Stops the proxies. New actors use their nodes.
    pub fn stop_proxies(&self) {
        self.clients.write().unwrap_or_else(PoisonError::into_inner).proxies.clear();
        self.has_proxies.store(false, Ordering::Relaxed);
    }

    /// Reports whether actors use the proxies.
    pub fn has_proxies(&self) -> bool {
        self.has_proxies.load(Ordering::Relaxed)
    }

    /// Returns the guard that a process holds during a step.
    pub fn clients(&self) -> RwLockReadGuard<'_, Clients> {
        self.clients.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a new process number.
    pub fn process(&self) -> u64 {
        self.next_process.fetch_add(1, Ordering::Relaxed)
    }
}
