//! Cells of a grid: each kills one node at one failpoint. The seed determines their order.

use crate::core::Rng;
use crate::nemesis::fault::Fault;
use crate::nemesis::target::Target;
use crate::world::topo::Topology;

/// A node that is killed at a failpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cell {
    /// Name of the failpoint.
    pub place: String,
    /// Name of the cluster.
    pub cluster: String,
    /// The node.
    pub target: Target,
    /// Number of the hit at which the node is killed.
    pub hit: u32,
}

impl Cell {
    /// Converts the cell to a fault.
    pub fn fault(&self) -> Fault {
        Fault::Failpoint(self.place.clone(), self.target, self.hit)
    }
}

/// Returns all cells for these failpoints, in random order. A cluster of one node has no standby.
pub fn cells(places: &[&str], hits: &[u32], topology: &Topology, rng: &mut Rng) -> Vec<Cell> {
    let mut cells = Vec::new();
    for place in places {
        for target in [Target::Active, Target::Standby] {
            for (cluster, _, _) in topology.clusters.iter().filter(|(_, _, size)| *size > 1 || target == Target::Active) {
                cells.extend(hits.iter().map(|hit| Cell { place: (*place).to_owned(), cluster: cluster.clone(), target, hit: *hit }));
            }
        }
    }
    rng.shuffle(&mut cells);
    cells
}

/// Divides cells into as few batches as possible, with at most `most` cells each. All batches have about the same size, because each one
/// needs a run.
pub fn batches(cells: &[Cell], most: usize) -> Vec<&[Cell]> {
    let count = cells.len().div_ceil(most.max(1));
    (0..count).map(|n| &cells[n * cells.len() / count..(n + 1) * cells.len() / count]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all(topology: &str, places: &[&str], seed: u64) -> Vec<Cell> {
        cells(places, &[1, 3], &topology.parse().unwrap(), &mut Rng::new(seed))
    }

    #[track_caller]
    fn check(count: usize, most: usize, expected: &[usize]) {
        let cell = all("1", &["wipe.begin"], 1)[0].clone();
        let cells: Vec<Cell> = (0..count).map(|n| Cell { hit: n as u32, ..cell.clone() }).collect();
        let batches = batches(&cells, most);
        assert_eq!(batches.iter().map(|batch| batch.len()).collect::<Vec<_>>(), expected);
        assert_eq!(batches.concat(), cells);
    }

    #[test]
    fn batches_are_few_and_equally_long_and_miss_no_cell() {
        check(288, 24, &[24; 12]);
        check(25, 24, &[12, 13]);
        check(24, 24, &[24]);
        check(3, 1, &[1, 1, 1]);
        check(0, 24, &[]);
    }

    #[test]
    fn each_node_is_killed_at_each_place_and_hit_but_for_a_standby_that_is_not_there() {
        assert_eq!(all("P3+S3", &["wipe.begin", "wipe.end"], 1).len(), 2 * 2 * 2 * 2);
        assert_eq!(all("1", &["wipe.begin", "wipe.end"], 1).len(), 2 * 2);
    }

    #[test]
    fn the_seed_decides_the_order_and_nothing_else() {
        let places = ["wipe.begin", "wipe.end", "purge.before"];
        let (one, mut other) = (all("P3+S3", &places, 1), all("P3+S3", &places, 2));
        assert_eq!(one, all("P3+S3", &places, 1));
        assert_ne!(one, other);
        other.retain(|cell| !one.contains(cell));
        assert_eq!(other, []);
    }
}
