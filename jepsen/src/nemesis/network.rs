//! Network rules of overlapping faults: a connection is cut if one fault cuts it, and otherwise as bad as the worst fault.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use crate::world::World;
use crate::world::rule::{Damage, Rule};
use crate::world::switch::Pair;

/// Network rules, by fault.
pub struct Network {
    world: Arc<World>,
    /// The rules without any fault.
    lines: Vec<(Pair, Rule)>,
    layers: Mutex<BTreeMap<u64, Vec<(Pair, Rule)>>>,
}

impl Network {
    /// Creates the rules. All connections are open.
    pub fn new(world: Arc<World>) -> Self {
        Self { world, lines: Vec::new(), layers: Mutex::default() }
    }

    /// Creates the rules, with `line` between all clusters.
    pub fn with_line(world: Arc<World>, line: &Rule) -> Self {
        let network = Self { lines: world.lines(line, |_, _| true), ..Self::new(world) };
        network.clear();
        network
    }

    /// Adds the rules of a fault. Returns the number for [`Self::remove`].
    pub fn install(&self, rules: Vec<(Pair, Rule)>) -> u64 {
        let mut layers = self.layers.lock().unwrap_or_else(PoisonError::into_inner);
        let number = layers.keys().last().map_or(0, |last| last + 1);
        layers.insert(number, rules);
        self.apply(&layers);
        number
    }

    /// Removes the rules of a fault.
    pub fn remove(&self, number: u64) {
        let mut layers = self.layers.lock().unwrap_or_else(PoisonError::into_inner);
        layers.remove(&number);
        self.apply(&layers);
    }

    /// Removes the rules of all faults.
    pub fn clear(&self) {
        let mut layers = self.layers.lock().unwrap_or_else(PoisonError::into_inner);
        layers.clear();
        self.apply(&layers);
    }

    fn apply(&self, layers: &BTreeMap<u64, Vec<(Pair, Rule)>>) {
        let mut merged: BTreeMap<Pair, Rule> = BTreeMap::new();
        for (pair, rule) in self.lines.iter().chain(layers.values().flatten()) {
            let slot = merged.entry(*pair).or_default();
            *slot = worst(slot, rule);
        }
        let open = self.world.switch.rules().into_iter().map(|(pair, _)| (pair, Rule::default()));
        let rules: BTreeMap<Pair, Rule> = open.chain(merged).collect();
        self.world.switch.set(rules);
    }
}

fn worst(one: &Rule, other: &Rule) -> Rule {
    Rule {
        drop: one.drop || other.drop,
        blocked_port: other.blocked_port.or(one.blocked_port),
        packet_bytes_max: one.packet_bytes_max.into_iter().chain(other.packet_bytes_max).min(),
        delay_us: one.delay_us.max(other.delay_us),
        jitter_us: one.jitter_us.max(other.jitter_us),
        loss: one.loss.max(other.loss),
        duplicate: one.duplicate.max(other.duplicate),
        reorder: one.reorder.max(other.reorder),
        corrupt: one.corrupt.max(other.corrupt),
        damage: if one.damage == Damage::Hidden { Damage::Hidden } else { other.damage },
        rate: match (one.rate, other.rate) {
            (0, rate) | (rate, 0) => rate,
            (one, other) => one.min(other),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_two_faults_on_a_line_the_worse_holds() {
        let slow = Rule { delay_us: 5, rate: 100, ..Rule::default() };
        let lossy = Rule { loss: 7, rate: 50, ..Rule::default() };
        assert_eq!(worst(&slow, &lossy), Rule { delay_us: 5, loss: 7, rate: 50, ..Rule::default() });
        assert!(worst(&slow, &Rule::cut()).drop);
        assert_eq!(worst(&Rule::default(), &slow).rate, 100);
    }
}
