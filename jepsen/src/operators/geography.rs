//! The locations of the sites of a script: distances, lines, clocks and load balancers.

use std::time::Duration;

use crate::core::Rng;

/// A round trip is twice the sum of two delays: unequal, and at most 400 ms.
const ACCESS_DELAYS_MS: [u64; 6] = [1, 20, 50, 75, 100, 100];
/// 256 kbit/s and 2 Mbit/s.
const THIN_LINES: [u64; 2] = [32_000, 250_000];

/// The place of one site.
#[derive(Clone, Debug, Default)]
pub struct Location {
    /// One-way delay between the site and the backbone.
    pub access_delay: Duration,
    /// The rate of its line in each direction; `None` is unlimited.
    pub bytes_per_second: Option<u64>,
    /// Error of the wall clocks of its nodes.
    pub skew_ms: i64,
    /// Whether other sites reach its cluster port only through a load balancer.
    pub has_balancer: bool,
}

impl Location {
    /// Draws the locations of `sites`. With `shares_times`, clocks differ by less than the second that the oracle allows for an expiry.
    pub(super) fn draw(rng: &mut Rng, sites: usize, shares_times: bool) -> Vec<Self> {
        let skews_ms = if shares_times { [0, 0, -200, 200] } else { [0, 0, -120_000, 120_000] };
        let has_balancer = rng.chance(0.5);
        let draw_one = |_| Self {
            access_delay: Duration::from_millis(*rng.choose(&ACCESS_DELAYS_MS)),
            bytes_per_second: rng.chance(0.25).then(|| *rng.choose(&THIN_LINES)),
            skew_ms: *rng.choose(&skews_ms),
            has_balancer,
        };
        (0..sites).map(draw_one).collect()
    }

    /// One-way delay to `other`.
    pub fn delay_to(&self, other: &Self) -> Duration {
        self.access_delay + other.access_delay
    }

    /// The rate of the line to `other`.
    pub fn rate_to(&self, other: &Self) -> Option<u64> {
        self.bytes_per_second.into_iter().chain(other.bytes_per_second).min()
    }
}
