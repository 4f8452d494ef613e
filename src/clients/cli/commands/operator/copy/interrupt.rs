//! Graceful shutdown of a copy: after SIGINT or SIGTERM, the objects in progress are completed, and no further one is begun.

use std::sync::atomic::{AtomicBool, Ordering};
use std::{io, process, thread};

use tokio::signal::unix::{SignalKind, signal};

use super::server::{CopyError, Step};

static IS_INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// Handles both signals until the process exits. A second signal exits at once.
pub(super) fn handle_signals() -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (mut interrupt, mut terminate) =
        runtime.block_on(async { io::Result::Ok((signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?)) })?;
    let receive = async move {
        loop {
            tokio::select! {
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
            }
            if IS_INTERRUPTED.swap(true, Ordering::Relaxed) {
                process::exit(1);
            }
        }
    };
    thread::Builder::new().name("signals".to_owned()).spawn(move || runtime.block_on(receive)).map(drop)
}

/// Fails once a signal was received.
pub(super) fn check() -> Step {
    if IS_INTERRUPTED.load(Ordering::Relaxed) { Err(CopyError::Unavailable("interrupted by a signal".to_owned())) } else { Ok(()) }
}
