//! Runs the asynchronous parts of a client for callers that block.

use std::sync::LazyLock;

use tokio::runtime::{Builder, Runtime};

/// The worker thread runs between calls too, to detect closed connections and to probe sites.
static RUNTIME: LazyLock<Runtime> =
    LazyLock::new(|| Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("a command can start a thread"));

/// Runs `future` on this thread. Unlike [`Runtime::block_on`], it also works on a thread of another runtime.
pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    let _context = RUNTIME.enter();
    futures::executor::block_on(tokio::task::unconstrained(future))
}
