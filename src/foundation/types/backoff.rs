//! Exponential back-off. Deterministic: a caller that needs jitter draws it from its own source, which the simulator seeds.

use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBuilder};

/// Number of steps after which any delay has reached its maximum. Limits the work of [`Backoff::delay`].
const STEPS_MAX: u32 = 128;

/// Delays that double up to a maximum. Whole seconds are exact, and other delays have the precision of an `f32`.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    builder: ExponentialBuilder,
    step: u32,
}

impl Backoff {
    /// Creates a back-off with the first and the longest delay.
    pub const fn new(first: Duration, max: Duration) -> Self {
        Self { builder: ExponentialBuilder::new().with_min_delay(first).with_max_delay(max).without_max_times(), step: 0 }
    }

    /// Multiplies each delay by `factor` instead of doubling it.
    #[must_use]
    pub const fn with_factor(self, factor: f32) -> Self {
        Self { builder: self.builder.with_factor(factor), ..self }
    }

    /// Returns the delays for the retry loops of `backon`.
    pub const fn builder(self) -> ExponentialBuilder {
        self.builder
    }

    /// Returns the delay that follows `step` earlier ones.
    pub fn delay(self, step: u32) -> Duration {
        self.builder.build().nth(step.min(STEPS_MAX) as usize).expect("the delays have no end")
    }

    /// Returns the next delay without advancing.
    pub fn peek(self) -> Duration {
        self.delay(self.step)
    }

    /// Returns the next delay, and advances.
    pub fn next_delay(&mut self) -> Duration {
        let delay = self.peek();
        self.step = self.step.saturating_add(1);
        delay
    }

    /// Returns to the first delay.
    pub fn reset(&mut self) {
        self.step = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn backoff(first: u64, max: u64) -> Backoff {
        Backoff::new(Duration::from_secs(first), Duration::from_secs(max))
    }

    #[test]
    fn delays_grow_up_to_the_maximum() {
        for (mut backoff, secs) in [
            (backoff(1, 5), [1, 2, 4, 5, 5]),
            (backoff(30, 3600), [30, 60, 120, 240, 480]),
            (backoff(1, 9).with_factor(3.0), [1, 3, 9, 9, 9]),
            (backoff(8, 5), [5; 5]),
            (backoff(0, 5), [0; 5]),
        ] {
            let expected = secs.map(Duration::from_secs);
            assert_eq!([0, 1, 2, 3, 4].map(|step| backoff.delay(step)), expected);
            assert_eq!([(); 5].map(|()| backoff.next_delay()), expected);
            backoff.reset();
            assert_eq!([backoff.peek(), backoff.next_delay()], [expected[0]; 2]);
        }
    }

    #[test]
    fn no_number_of_failures_overflows() {
        assert_eq!(backoff(2, 60).delay(u32::MAX), Duration::from_secs(60));
        assert_eq!(Backoff::new(Duration::from_nanos(1), Duration::MAX).delay(u32::MAX), Duration::MAX);
    }
}
