//! Scheduling faults for the simulator: delays in work that takes no simulated time, and disabled row locks.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

/// Returns the delay of a named piece of work.
type DelayFn = Rc<dyn Fn(&'static str) -> Duration>;

thread_local! {
    static DELAY: RefCell<Option<DelayFn>> = const { RefCell::new(None) };
    static ROW_LOCKS_DISABLED: Cell<bool> = const { Cell::new(false) };
}

/// Disables row locks on this thread (`core::base::row_locks`), so that writers conflict in the log instead of queuing.
pub fn set_row_locks_disabled(is_disabled: bool) {
    ROW_LOCKS_DISABLED.set(is_disabled);
}

/// Reports whether row locks are disabled on this thread.
pub fn are_row_locks_disabled() -> bool {
    ROW_LOCKS_DISABLED.get()
}

/// Sets the delays of this thread.
pub fn set_delays(delay_of: impl Fn(&'static str) -> Duration + 'static) {
    DELAY.set(Some(Rc::new(delay_of)));
}

/// Waits for the delay of `work`. Returns immediately if no delays are set.
pub async fn delay(work: &'static str) {
    let duration = DELAY.with_borrow(Clone::clone).map_or(Duration::ZERO, |delay_of| delay_of(work));
    if !duration.is_zero() {
        tokio::time::sleep(duration).await;
    }
}
