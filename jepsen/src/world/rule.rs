//! Network rules: decide what happens to the packets from one node to another. Pure.
//!
//! Each direction has a random generator of its own, so that a change for one pair does not affect another. Not here: delays and deliveries
//! (`switch`).

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::packet;
use crate::core::Rng;

/// Type of corruption.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Damage {
    /// A flipped bit, which the checksums of TCP and IP detect.
    #[default]
    Plain,
    /// A flipped bit in the payload, with a valid checksum: only the layers above TCP can detect it.
    Hidden,
}

/// Rule for the packets from one node to another. Probabilities are per million.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Rule {
    /// All packets are lost.
    pub drop: bool,
    /// Packets to this TCP port are lost.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blocked_port: Option<u16>,
    /// Packets of more bytes are lost.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub packet_bytes_max: Option<usize>,
    /// Minimum delay, in microseconds.
    pub delay_us: u64,
    /// Additional random delay, in microseconds. The order of packets changes only with `reorder`.
    pub jitter_us: u64,
    /// Probability of a loss.
    pub loss: u32,
    /// Probability of a duplicate.
    pub duplicate: u32,
    /// Probability that a packet is delivered immediately, before earlier ones.
    pub reorder: u32,
    /// Probability of a flipped bit.
    pub corrupt: u32,
    /// Type of corruption.
    pub damage: Damage,
    /// Bandwidth in bytes per second; 0 is unlimited.
    pub rate: u64,
}

/// Probability of 100 %.
pub const CERTAIN: u32 = 1_000_000;
/// Maximum queueing time on a link with limited bandwidth. Further packets are lost.
const QUEUE: Duration = Duration::from_millis(500);

impl Rule {
    /// The rule of a cut connection.
    pub fn cut() -> Self {
        Self { drop: true, ..Self::default() }
    }

    /// The rule of each direction of a line with this round trip.
    pub fn distance(round_trip: Duration) -> Self {
        Self { delay_us: u64::try_from(round_trip.as_micros() / 2).unwrap_or(u64::MAX), ..Self::default() }
    }

    /// Reports whether the rule has no effect.
    pub fn is_clear(&self) -> bool {
        *self == Self { damage: self.damage, ..Self::default() }
    }
}

/// One direction between two nodes, with its rule, its random generator and the time when the link is free again.
pub struct Direction {
    /// The current rule.
    pub rule: Rule,
    rng: Rng,
    last_due: Duration,
    free_at: Duration,
}

/// A packet with its delivery time.
pub struct PacketInFlight {
    /// Delivery time, on the switch's clock.
    pub due: Duration,
    /// The packet.
    pub packet: Vec<u8>,
}

impl Direction {
    /// Creates a direction without a rule.
    pub fn new(rng: Rng) -> Self {
        Self { rule: Rule::default(), rng, last_due: Duration::ZERO, free_at: Duration::ZERO }
    }

    /// Applies the rule to a packet that is sent at `now`. Returns zero, one or two deliveries.
    pub fn pass(&mut self, now: Duration, packet: &[u8]) -> Vec<PacketInFlight> {
        let is_blocked = self.rule.blocked_port.is_some_and(|port| packet::destination_port(packet) == Some(port));
        let is_too_large = self.rule.packet_bytes_max.is_some_and(|max| packet.len() > max);
        if self.rule.drop || is_blocked || is_too_large || self.happens(self.rule.loss) {
            return Vec::new();
        }
        let mut packet = packet.to_vec();
        if self.happens(self.rule.corrupt) {
            packet::corrupt(&mut packet, self.rng.next_u64(), self.rule.damage == Damage::Hidden);
        }
        let Some(sent) = self.transmit(now, packet.len()) else { return Vec::new() };
        let due = if self.happens(self.rule.reorder) { sent } else { self.in_order(sent) };
        let mut flights = vec![PacketInFlight { due, packet }];
        if self.happens(self.rule.duplicate) {
            flights.push(PacketInFlight { due, packet: flights[0].packet.clone() });
        }
        flights
    }

    fn happens(&mut self, chance: u32) -> bool {
        chance > 0 && self.rng.below(u64::from(CERTAIN)) < u64::from(chance)
    }

    /// Time when the last byte has been sent at the limited bandwidth; `None` if the queue is full.
    fn transmit(&mut self, now: Duration, bytes: usize) -> Option<Duration> {
        if self.rule.rate == 0 {
            return Some(now);
        }
        let begin = self.free_at.max(now);
        if begin - now > QUEUE {
            return None;
        }
        let nanos = u64::try_from(bytes).unwrap_or(u64::MAX).saturating_mul(1_000_000_000) / self.rule.rate;
        self.free_at = begin + Duration::from_nanos(nanos);
        Some(self.free_at)
    }

    fn in_order(&mut self, sent: Duration) -> Duration {
        let jitter = self.rng.below(self.rule.jitter_us);
        let due = (sent + Duration::from_micros(self.rule.delay_us + jitter)).max(self.last_due);
        self.last_due = due;
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(rule: Rule) -> Direction {
        Direction { rule, ..Direction::new(Rng::new(7)) }
    }

    /// Sends a thousand packets, one per millisecond. Returns the delivery times of each.
    fn thousand(rule: Rule) -> Vec<Vec<Duration>> {
        let mut line = line(rule);
        (0..1000).map(|n| line.pass(Duration::from_millis(n), &[0x45; 100]).iter().map(|flight| flight.due).collect()).collect()
    }

    #[test]
    fn an_open_line_delivers_at_once_and_a_cut_one_never() {
        assert!(thousand(Rule::default()).iter().enumerate().all(|(n, dues)| *dues == [Duration::from_millis(n as u64)]));
        assert!(thousand(Rule::cut()).iter().all(Vec::is_empty));
    }

    #[test]
    fn only_packets_above_the_limit_are_lost() {
        let delivered = |max| thousand(Rule { packet_bytes_max: Some(max), ..Rule::default() }).concat().len();
        assert_eq!((delivered(99), delivered(100)), (0, 1000));
    }

    #[test]
    fn a_tenth_is_a_tenth() {
        let lost = thousand(Rule { loss: 100_000, ..Rule::default() }).iter().filter(|dues| dues.is_empty()).count();
        let twice = thousand(Rule { duplicate: 100_000, ..Rule::default() }).iter().filter(|dues| dues.len() == 2).count();
        assert!((60..140).contains(&lost) && (60..140).contains(&twice), "{lost} {twice}");
    }

    #[test]
    fn jitter_keeps_the_order_and_reordering_does_not() {
        let rule = Rule { delay_us: 20_000, jitter_us: 30_000, ..Rule::default() };
        let dues: Vec<Duration> = thousand(rule.clone()).concat();
        assert!(dues.is_sorted() && dues[0] >= Duration::from_millis(20));
        assert!(!thousand(Rule { reorder: 100_000, ..rule }).concat().is_sorted());
    }

    #[test]
    fn a_slow_line_passes_its_rate_and_loses_what_waits_too_long() {
        let dues = thousand(Rule { rate: 10_000, ..Rule::default() }).concat();
        let last = dues.last().unwrap().as_secs_f64();
        let rate = dues.len() as f64 * 100.0 / last;
        assert!((9_000.0..10_100.0).contains(&rate), "{rate} bytes per second");
        assert!(dues.len() < 1000);
    }

    #[test]
    fn equal_seeds_give_equal_fates() {
        let rule = Rule { loss: 300_000, jitter_us: 5000, duplicate: 50_000, ..Rule::default() };
        assert_eq!(thousand(rule.clone()), thousand(rule));
    }
}
