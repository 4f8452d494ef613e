//! Wall clock offset, set by tests. `types::SystemClock` adds it; timers don't see it.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicI64, Ordering};

/// The offset with which a process starts. Unlike a later one, it is no jump.
const VARIABLE: &str = "COFFER_CLOCK_OFFSET_MS";

static OFFSET_MS: LazyLock<AtomicI64> =
    LazyLock::new(|| AtomicI64::new(std::env::var(VARIABLE).map_or(0, |offset| offset.parse().expect("the clock offset is a number"))));

/// Largest offset in either direction: ten years.
pub const OFFSET_MS_MAX: i64 = 10 * 366 * 24 * 3_600_000;

/// Returns the offset.
pub fn clock_offset_ms() -> i64 {
    OFFSET_MS.load(Ordering::Relaxed)
}

/// Sets the offset, limited to `OFFSET_MS_MAX` in either direction.
pub fn set_clock_offset_ms(offset: i64) {
    OFFSET_MS.store(offset.clamp(-OFFSET_MS_MAX, OFFSET_MS_MAX), Ordering::Relaxed);
}
