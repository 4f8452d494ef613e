//! Fault injection: failpoints and an adjustable clock, for the simulator and `jepsen/`.
//!
//! Compiled only with the Cargo feature `chaos`, which neither default builds nor releases enable. Without it, `failpoint!` expands to
//! nothing and `clock_offset_ms!` to zero; `tests/tidy` searches the binary for traces. This folder imports nothing of the product. The
//! table `POINTS` in `points.rs` lists all failpoints.

#[cfg(feature = "chaos")]
mod clock;
#[cfg(feature = "chaos")]
mod failpoints;
#[cfg(feature = "chaos")]
mod points;
#[cfg(feature = "sim")]
mod scheduling;
#[cfg(feature = "chaos")]
mod socket;

#[cfg(feature = "chaos")]
pub use clock::{clock_offset_ms, set_clock_offset_ms};
#[cfg(feature = "chaos")]
pub use failpoints::{Action, FailpointOutcome, arm, hit, hits, hook, unhook};
#[cfg(feature = "chaos")]
pub use points::{Failpoint, POINTS};
#[cfg(feature = "sim")]
pub use scheduling::{are_row_locks_disabled, delay, set_delays, set_row_locks_disabled};
#[cfg(feature = "chaos")]
pub use socket::{DumpFn, serve};

/// Startup warning of a binary with this feature. Default binaries must not contain it.
#[cfg(feature = "chaos")]
pub const MARKER: &str = "coffer was built with the feature chaos: fault injection is enabled, for tests only";

/// Failpoint: a place where a test can kill the process, block the thread, or return the given error.
#[cfg(feature = "chaos")]
#[macro_export]
macro_rules! failpoint {
    ($name:literal) => {
        // Without an error value, the action `error` has no effect.
        let _ = $crate::hit($name);
    };
    ($name:literal, if $applies:expr) => {
        if $applies {
            let _ = $crate::hit($name);
        }
    };
    ($name:literal, $error:expr) => {
        if $crate::hit($name) == $crate::FailpointOutcome::Fail {
            return Err($error);
        }
    };
}

/// Failpoint. Expands to nothing in this build.
#[cfg(not(feature = "chaos"))]
#[macro_export]
macro_rules! failpoint {
    ($name:literal) => {};
    ($name:literal, if $applies:expr) => {};
    ($name:literal, $error:expr) => {};
}

/// Offset of the wall clock in milliseconds, set by tests.
#[cfg(feature = "chaos")]
#[macro_export]
macro_rules! clock_offset_ms {
    () => {
        $crate::clock_offset_ms()
    };
}

/// Offset of the wall clock in milliseconds. Always zero in this build.
#[cfg(not(feature = "chaos"))]
#[macro_export]
macro_rules! clock_offset_ms {
    () => {
        0_i64
    };
}
