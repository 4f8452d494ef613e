//! CPU-bound work of engines, such as signing: a thread pool with one thread per processor, beside the threads that serve requests.

use std::sync::LazyLock;

use crate::EngineError;
use coffer_pool::{CpuPool, CpuPoolError};

/// Maximum number of requests that wait for the pool. Further ones fail, and the client retries.
const WAITING_MAX: usize = 512;

static POOL: LazyLock<CpuPool> = LazyLock::new(|| CpuPool::new(WAITING_MAX));

/// Runs `work` and returns its result: on the pool if it `is_slow`, else immediately.
///
/// # Errors
/// If too many requests wait for the pool.
pub async fn run_cpu_bound<T: Send + 'static>(is_slow: bool, work: impl FnOnce() -> T + Send + 'static) -> Result<T, EngineError> {
    if !is_slow {
        return Ok(work());
    }
    POOL.run(work).await.map_err(|error| match error {
        CpuPoolError::Busy => EngineError::Unavailable(error.to_string()),
        CpuPoolError::BrokenOff => EngineError::Internal(error.to_string()),
    })
}
