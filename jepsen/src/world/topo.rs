//! Topology of a run, such as `3`, `P3+S3` or `P1+S1+D1`: its clusters and their sizes.

use std::fmt;
use std::str::FromStr;

/// Maximum number of nodes. Two cores do not run more.
const NODES_MAX: usize = 9;

/// Role of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// No replication.
    Alone,
    /// Performance primary.
    Primary,
    /// Performance secondary.
    Secondary,
    /// DR secondary of the primary.
    DrSecondary,
}

/// The clusters of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topology {
    /// Name, part and number of nodes.
    pub clusters: Vec<(String, Part, usize)>,
}

impl FromStr for Topology {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || format!("`{text}` is no topology: use a number of nodes, or P, S and D with numbers, as P3+S3");
        let mut clusters: Vec<(String, Part, usize)> = Vec::new();
        for (n, word) in text.split('+').enumerate() {
            let (part, letter, size) = match (word.chars().next(), n) {
                (Some('P'), 0) => (Part::Primary, 'p', &word[1..]),
                (Some('S'), 1..) => (Part::Secondary, 's', &word[1..]),
                (Some('D'), 1..) => (Part::DrSecondary, 'd', &word[1..]),
                (_, 0) => (Part::Alone, 'a', word),
                _ => return Err(wrong()),
            };
            let size: usize = size.parse().map_err(|_| wrong())?;
            let earlier = clusters.iter().filter(|(_, other, _)| *other == part).count();
            let name = (letter..='z').nth(earlier).ok_or_else(wrong)?.to_string();
            clusters.push((name, part, size));
        }
        let is_pair = clusters[0].1 == Part::Primary;
        // Clusters that serve clients come first.
        let are_in_order = clusters.is_sorted_by_key(|(_, part, _)| *part == Part::DrSecondary);
        let total: usize = clusters.iter().map(|(_, _, size)| size).sum();
        if clusters.iter().any(|(_, _, size)| *size == 0) || total > NODES_MAX || is_pair != (clusters.len() > 1) || !are_in_order {
            return Err(wrong());
        }
        Ok(Self { clusters })
    }
}

impl Topology {
    /// Reports whether there is more than one cluster.
    pub fn is_replicated(&self) -> bool {
        self.clusters.len() > 1
    }

    /// Reports whether a cluster has this role.
    pub fn has(&self, part: Part) -> bool {
        self.clusters.iter().any(|(_, other, _)| *other == part)
    }
}

impl fmt::Display for Topology {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words = self.clusters.iter().map(|(_, part, size)| match part {
            Part::Alone => size.to_string(),
            Part::Primary => format!("P{size}"),
            Part::Secondary => format!("S{size}"),
            Part::DrSecondary => format!("D{size}"),
        });
        f.write_str(&words.collect::<Vec<_>>().join("+"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topologies_are_read_and_written_alike() {
        for text in ["1", "3", "5", "P3+S3", "P1+S1+S3", "P1+D1", "P1+S1+D3"] {
            assert_eq!(text.parse::<Topology>().unwrap().to_string(), text);
        }
        for text in ["", "0", "P3", "S3", "3+3", "D3", "P1+D1+S1", "P3+P3", "P9+S9", "x"] {
            assert!(text.parse::<Topology>().is_err(), "{text}");
        }
    }
}
