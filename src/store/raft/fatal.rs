//! Fail-stop: exits after a failed write or a panic, because the state of the node would be wrong without an error.

use std::fmt::Display;

/// Makes any panic abort the process, in any thread: openraft reports no error after a panic. For servers.
pub fn install_panic_abort() {
    let before = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        before(panic);
        #[cfg(feature = "sim")]
        if panic.payload().is::<simulated::HostStopped>() || simulated::ends_host("continue after a panic", panic) {
            return;
        }
        std::process::abort();
    }));
}

/// Aborts the process after a failure that cannot be undone.
pub fn stop_process(attempted: &'static str, why: &dyn Display) -> ! {
    tracing::error!(attempted, error = %why, "raft cannot continue, exiting");
    #[cfg(feature = "sim")]
    if simulated::ends_host(attempted, why) {
        std::panic::panic_any(simulated::HostStopped);
    }
    // The log subscriber may be missing, or may not write any more.
    eprintln!("raft cannot continue, exiting: {attempted}: {why}");
    std::process::abort();
}

/// Simulator: many hosts share a process, and only the failed host stops.
#[cfg(feature = "sim")]
pub mod simulated {
    use std::fmt::Display;
    use std::sync::OnceLock;

    static STOP: OnceLock<fn(&'static str, String)> = OnceLock::new();

    /// Payload of the panic that stops a host. Not a failure of the simulation.
    #[derive(Clone, Copy, Debug)]
    pub struct HostStopped;

    /// Sets the function that crashes the current host instead of the process. Can be called once.
    pub fn stop_hosts_with(stop: fn(&'static str, String)) {
        // Later calls have no effect.
        let _ = STOP.set(stop);
    }

    /// Stops the current host, if there is one. Returns whether there is one.
    pub(super) fn ends_host(attempted: &'static str, why: &dyn Display) -> bool {
        let Some(stop) = STOP.get() else { return false };
        stop(attempted, why.to_string());
        true
    }
}
