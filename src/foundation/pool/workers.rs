//! Thread pool for CPU-bound work of requests: limits it, so that the rest of the node keeps its share of the processors.

use super::slot::current_tenant;
use super::{FairSemaphore, SemaphoreLimits, processors, run_blocking};

/// Error of CPU-bound work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CpuPoolError {
    /// The queue is full.
    #[error("too many CPU-bound requests are queued, try again later")]
    Busy,
    /// The work panicked, or the process shuts down.
    #[error("the task was interrupted")]
    BrokenOff,
}

/// Runs as many tasks at the same time as there are processors, and queues a limited number, fairly between tenants.
#[derive(Debug)]
pub struct CpuPool {
    processors: FairSemaphore,
}

impl CpuPool {
    /// Creates a pool with a queue of `waiting_max` tasks.
    pub fn new(waiting_max: usize) -> Self {
        Self::of(processors(), waiting_max)
    }

    /// Creates a pool for a given number of processors.
    pub fn of(processors: usize, waiting_max: usize) -> Self {
        let limits = SemaphoreLimits { permits: processors, permits_per_namespace: processors.saturating_sub(1), waiters: waiting_max };
        Self { processors: FairSemaphore::new(limits) }
    }

    /// Reports whether the queue is full.
    pub fn is_full(&self) -> bool {
        self.processors.is_full()
    }

    /// Queues `work` and runs it on the blocking pool.
    ///
    /// # Errors
    /// See [`CpuPoolError`].
    pub async fn run<T: Send + 'static>(&'static self, work: impl FnOnce() -> T + Send + 'static) -> Result<T, CpuPoolError> {
        let processor = self.processors.enqueue(current_tenant()).acquire().await.ok_or(CpuPoolError::Busy)?;
        // The thread owns the permit: the work continues if the client disconnects.
        let done = run_blocking(move || {
            let _processor = processor;
            work()
        });
        done.await.map_err(|_| CpuPoolError::BrokenOff)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Barrier};

    use super::*;

    #[tokio::test]
    async fn work_is_rejected_when_the_queue_is_full() {
        let workers: &'static CpuPool = Box::leak(Box::new(CpuPool::new(1)));
        let running = processors();
        let gate = Arc::new(Barrier::new(running + 1));
        let works: Vec<_> = (0..running)
            .map(|_| {
                let gate = gate.clone();
                tokio::spawn(workers.run(move || gate.wait().is_leader()))
            })
            .collect();
        let waiting = tokio::spawn(workers.run(|| 7));
        while !workers.is_full() {
            tokio::task::yield_now().await;
        }
        assert_eq!(workers.run(|| 8).await, Err(CpuPoolError::Busy));
        tokio::task::spawn_blocking(move || gate.wait().is_leader()).await.unwrap();
        for work in works {
            work.await.unwrap().unwrap();
        }
        assert_eq!(waiting.await.unwrap(), Ok(7));
    }
}
