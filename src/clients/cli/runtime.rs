//! Runs the asynchronous parts of a client for callers that block.

use std::sync::LazyLock;

use tokio::runtime::{Builder, Runtime};

/// Its thread keeps running between calls: it notices closed connections, and probes sites.
static RUNTIME: LazyLock<Runtime> =
    LazyLock::new(|| Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("a command can start a thread"));

/// Runs `future` on this thread. Unlike [`Runtime::block_on`], it also works on a thread of another runtime.
pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    let _context = RUNTIME.enter();
    futures::executor::block_on(tokio::task::unconstrained(future))
}
