//! Thread pools for blocking work, such as scans, fsyncs, checkpoints and password hashes, which must not run on the threads of the async
//! runtime; and fair queuing of requests between tenants.
//!
//! The simulator has one thread and runs this work inline, so that the seed determines the order.

mod fair_queue;
mod fair_semaphore;
mod slot;
mod workers;

use std::io;
use std::time::Duration;

use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::{JoinError, block_in_place, spawn_blocking};

pub use fair_queue::Tenant;
pub use fair_semaphore::{FairSemaphore, Permit, SemaphoreLimits, Waiter};
pub use slot::{Slot, holding_slot, holding_slot_for};
pub use workers::{CpuPool, CpuPoolError};

/// Returns the number of processors that this process may use. Constant in simulations, so that a seed runs alike on any machine.
pub fn processors() -> usize {
    if cfg!(feature = "sim") { 2 } else { std::thread::available_parallelism().map_or(1, usize::from) }
}

/// Runs `work` on the blocking pool. The work continues if the caller is canceled.
///
/// # Errors
/// If `work` panics, or the runtime shuts down first.
pub async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, JoinError> {
    #[cfg(feature = "sim")]
    if simulated::runs_inline() {
        return Ok(work());
    }
    spawn_blocking(work).await
}

/// Runs `work`, which may block indefinitely, and blocks for at most `limit`. `None` after the timeout: the work continues, and its result
/// is dropped.
pub fn run_with_timeout<T: Send + 'static>(limit: Duration, work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    #[cfg(feature = "sim")]
    if simulated::runs_inline() {
        return Some(work());
    }
    let (done, waiting) = std::sync::mpsc::channel();
    std::thread::Builder::new().spawn(move || done.send(work())).ok()?;
    waiting.recv_timeout(limit).ok()
}

/// Runs long `work` in a synchronous function on this thread, after moving the other tasks of the thread to another one.
pub fn run_blocking_in_place<T>(work: impl FnOnce() -> T) -> T {
    let has_others = Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread);
    if has_others { block_in_place(work) } else { work() }
}

/// Runs `work`, which blocks occasionally, on a thread of its own. `name` is the thread name, of at most 15 bytes.
///
/// `work` must wait for other tasks only by `await`, because the simulator runs it on their thread.
///
/// # Errors
/// If the thread cannot be created.
pub fn on_own_thread(name: &str, work: impl Future<Output = ()> + Send + 'static) -> io::Result<()> {
    #[cfg(feature = "sim")]
    if simulated::runs_inline() {
        tokio::spawn(work);
        return Ok(());
    }
    std::thread::Builder::new().name(name.to_owned()).spawn(move || futures::executor::block_on(work)).map(|_| ())
}

/// Runs a blocking loop whose effects no task observes, such as the writeback of a file. The simulator doesn't run it.
///
/// # Errors
/// If the thread cannot be created.
pub fn in_background(name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    #[cfg(feature = "sim")]
    if simulated::runs_inline() {
        return Ok(());
    }
    std::thread::Builder::new().name(name.to_owned()).spawn(work).map(|_| ())
}

/// Switch for the simulator.
#[cfg(feature = "sim")]
pub mod simulated {
    use std::sync::atomic::{AtomicBool, Ordering};

    static INLINE: AtomicBool = AtomicBool::new(false);

    /// Runs all later work inline.
    pub fn run_inline() {
        INLINE.store(true, Ordering::Relaxed);
    }

    pub(super) fn runs_inline() -> bool {
        INLINE.load(Ordering::Relaxed)
    }
}
