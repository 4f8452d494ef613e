//! Whether memory, disk, files and tasks level off. `resources.csv` has each node's samples.
//!
//! Roles change, and logs are compacted in steps. So the verdict compares peaks: that of the last quarter with that of the middle half.

use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::LASTING_SITE;
use crate::check::Verdict;
use crate::world::World;
use crate::world::node::Node;

const RESOURCES: [&str; 4] = ["memory_mib", "disk_mib", "files", "tasks"];
/// A resource that grows steadily from zero has 1.33.
const GROWTH_MAX: f64 = 1.1;
const SAMPLES_MIN: usize = 20;
const MIB: f64 = (1 << 20) as f64;

type Usage = [f64; RESOURCES.len()];

pub struct Samples {
    file: PathBuf,
    /// The sum of the nodes of [`LASTING_SITE`].
    lasting_site: Vec<Usage>,
    all_nodes: Vec<Usage>,
}

impl Samples {
    pub fn new(folder: &Path) -> Self {
        Self { file: folder.join("resources.csv"), lasting_site: Vec::new(), all_nodes: Vec::new() }
    }

    pub fn take(&mut self, world: &World, elapsed: Duration) -> Result<(), String> {
        let mut lines = if self.all_nodes.is_empty() { format!("seconds,node,{}\n", RESOURCES.join(",")) } else { String::new() };
        let (mut lasting_site, mut all_nodes) = (Usage::default(), Usage::default());
        for node in world.nodes() {
            let usage = usage(node).ok_or_else(|| format!("{} reports no metrics", node.name))?;
            lines += &format!("{},{},{}\n", elapsed.as_secs(), node.name, usage.map(|value| format!("{value:.0}")).join(","));
            add(&mut all_nodes, usage);
            if node.cluster == LASTING_SITE {
                add(&mut lasting_site, usage);
            }
        }
        self.lasting_site.push(lasting_site);
        self.all_nodes.push(all_nodes);
        let file = OpenOptions::new().create(true).append(true).open(&self.file);
        file.and_then(|mut file| file.write_all(lines.as_bytes())).map_err(|error| format!("{}: {error}", self.file.display()))
    }

    pub fn judge(&self) -> Vec<Verdict> {
        let scopes = [("the site that never restarts", &self.lasting_site), ("all nodes", &self.all_nodes)];
        let judge_scope = |(scope, samples): (&'static str, &Vec<Usage>)| {
            let series = |index: usize| Vec::from_iter(samples.iter().map(|usage| usage[index]));
            Vec::from_iter(RESOURCES.iter().enumerate().map(|(index, name)| levels_off(&format!("{name} of {scope}"), &series(index))))
        };
        scopes.into_iter().flat_map(judge_scope).collect()
    }
}

fn add(sum: &mut Usage, usage: Usage) {
    sum.iter_mut().zip(usage).for_each(|(sum, value)| *sum += value);
}

fn usage(node: &Node) -> Option<Usage> {
    let text = String::from_utf8(node.get("sys/metrics?format=prometheus", "")?.other_body).ok()?;
    let metric = |name: &str| text.lines().find(|line| line.starts_with(name))?.rsplit(' ').next()?.parse::<f64>().ok();
    Some([
        metric("process_resident_memory_bytes")? / MIB,
        disk_bytes(&node.data) / MIB,
        metric("process_open_fds")?,
        metric("coffer_runtime_tasks")? + metric("process_threads")?,
    ])
}

/// Checkpoints consist of hard links, so each link has a share of its file.
fn disk_bytes(folder: &Path) -> f64 {
    let size = |entry: fs::DirEntry| {
        let metadata = entry.metadata().ok()?;
        Some(if metadata.is_dir() { disk_bytes(&entry.path()) } else { metadata.blocks() as f64 * 512.0 / metadata.nlink().max(1) as f64 })
    };
    fs::read_dir(folder).into_iter().flatten().flatten().filter_map(size).sum()
}

fn levels_off(name: &str, series: &[f64]) -> Verdict {
    if series.len() < SAMPLES_MIN {
        return Verdict::unknown(name, format!("{} samples are too few", series.len()));
    }
    let quarter = series.len() / 4;
    let (middle, last) = series[quarter..].split_at(series.len() - 2 * quarter);
    let [before, after] = [middle, last].map(|samples| samples.iter().copied().fold(0.0, f64::max));
    let text = format!("at most {before:.0} in the middle half, and {after:.0} in the last quarter");
    if after <= before * GROWTH_MAX { Verdict::valid(name, text) } else { Verdict::invalid(name, text, Vec::new()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sawtooth_levels_off_and_a_leak_does_not() {
        let judge = |value: fn(u32) -> u32| levels_off("x", &Vec::from_iter((0..80).map(|sample| f64::from(value(sample))))).is_valid();
        assert!(judge(|sample| 100 + sample % 25 * 10));
        assert!(judge(|sample| sample.min(30)));
        assert!(!judge(|sample| 100 + sample % 25 + sample * 2));
        assert!(!levels_off("x", &[1.0; 5]).is_valid());
    }
}
