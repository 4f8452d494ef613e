//! Runs blocking requests on several threads.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use parking_lot::Mutex;

use crate::client::CONCURRENT_CALLS;

/// Runs `work` for all items, several at a time. Stops at the first error.
pub(super) fn in_parallel<T, E: Send>(items: impl Iterator<Item = T> + Send, work: impl Fn(T) -> Result<(), E> + Sync) -> Result<(), E> {
    let count = items.size_hint().1.map_or(CONCURRENT_CALLS, |most| most.min(CONCURRENT_CALLS));
    let (items, has_failed) = (Mutex::new(items.fuse()), AtomicBool::new(false));
    let next = || if has_failed.load(Ordering::Relaxed) { None } else { items.lock().next() };
    let worker = || std::iter::from_fn(next).try_for_each(&work).inspect_err(|_| has_failed.store(true, Ordering::Relaxed));
    thread::scope(|threads| {
        let workers: Vec<_> = (0..count).map(|_| threads.spawn(worker)).collect();
        workers.into_iter().try_for_each(|worker| worker.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })
}
