//! Wall clock offset, set by tests. `types::SystemClock` adds it; timers don't see it.

use std::sync::atomic::{AtomicI64, Ordering};

static OFFSET_MS: AtomicI64 = AtomicI64::new(0);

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
