//! `operator raft snapshot inspect`: shows the contents of a snapshot file, without a server or keys.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::args::Flag;
use crate::command::{Command, OutputKind};
use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::Invocation;
use crate::named_file::InputFile;
use coffer_snapshot::{SnapshotError, SnapshotMetadata, read};

pub const COMMANDS: &[Command] = &[Command {
    name: "operator raft snapshot inspect",
    summary: "Show the contents of a snapshot file",
    arguments: "FILE",
    examples: &["operator raft snapshot inspect raft.snap", "operator raft snapshot inspect -depth=3 -filter=sys/ -format=json raft.snap"],
    flags: &[
        Flag::switch("details", "Also show number and size of the keys by prefix. Default: true."),
        Flag::number("depth", "Number of path segments in a prefix. 0: all. Default: 2."),
        Flag::text("filter", "Only keys with this prefix."),
    ],
    prints: OutputKind::Format,
    run: inspect,
}];

/// Default number of path segments in a prefix.
const DEPTH: usize = 2;

/// Keys with one prefix.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct PrefixStats {
    keys: u64,
    bytes: u64,
}

/// Number and size of keys by prefix.
#[derive(Default)]
struct Counts(BTreeMap<String, PrefixStats>);

impl Counts {
    fn add(&mut self, path: &str, depth: usize, bytes: usize) {
        let end = if depth == 0 { None } else { path.match_indices('/').nth(depth - 1).map(|(at, _)| at) };
        let name = &path[..end.unwrap_or(path.len())];
        if !self.0.contains_key(name) {
            self.0.insert(name.to_owned(), PrefixStats::default());
        }
        if let Some(stats) = self.0.get_mut(name) {
            stats.keys += 1;
            stats.bytes += bytes as u64;
        }
    }

    /// Returns the prefixes, the largest first.
    fn sorted(&self) -> Vec<(&str, PrefixStats)> {
        let mut all: Vec<(&str, PrefixStats)> = self.0.iter().map(|(name, stats)| (name.as_str(), *stats)).collect();
        all.sort_by_key(|(_, stats)| Reverse((stats.bytes, stats.keys)));
        all
    }

    fn total(&self) -> PrefixStats {
        self.0.values().fold(PrefixStats::default(), |sum, prefix_stats| PrefixStats {
            keys: sum.keys + prefix_stats.keys,
            bytes: sum.bytes + prefix_stats.bytes,
        })
    }
}

fn inspect(run: &mut Invocation) -> Outcome {
    run.expect_args(1, 1)?;
    let path = run.arg(0).trim();
    let failed = |error: &dyn std::error::Error| Failure::local(format!("Error reading snapshot file {path:?}: {error}"));
    let depth = run.parsed.number("depth").map_or(Ok(DEPTH), usize::try_from);
    let depth = depth.map_err(|_| Failure::local("-depth must not be negative"))?;
    let filter = run.text("filter").unwrap_or_default();
    let file = InputFile::open(path.as_ref()).and_then(|file| file.reader()).map_err(|error| failed(&error))?;
    let size = file.metadata().map_err(|error| failed(&error))?.len();
    let mut counts = Counts::default();
    let summary = read(file, |row| {
        if row.key.path.starts_with(filter) {
            counts.add(&row.key.path, depth, row.key.path.len() + row.value.len());
        }
        Ok::<(), SnapshotError>(())
    });
    let meta = summary.map_err(|error| failed(&error))?.meta;
    let counts = (!run.parsed.has("details") || run.is("details")).then_some(counts);
    if run.is_structured() {
        run.print_structured(&structured(&meta, size, counts.as_ref()));
    } else {
        run.print(&text(&meta, size, counts.as_ref()));
    }
    Ok(Ending::Complete)
}

fn structured(meta: &SnapshotMetadata, size: u64, counts: Option<&Counts>) -> Value {
    let mut out = json!({ "Meta": {
        "ID": meta.id,
        "Size": size,
        "Index": meta.index,
        "Term": meta.term,
        "Version": meta.format_version,
        "CofferVersion": meta.coffer_version,
        "ClusterID": meta.cluster_id,
        "ClusterName": meta.cluster_name,
        "Created": meta.created,
    } });
    if let Some(counts) = counts {
        let prefix_stats = |(name, stats): (&str, PrefixStats)| json!({ "Name": name, "Count": stats.keys, "Size": stats.bytes });
        let total = counts.total();
        out["StatsKV"] = counts.sorted().into_iter().map(prefix_stats).collect();
        out["TotalCountKV"] = total.keys.into();
        out["TotalSizeKV"] = total.bytes.into();
    }
    out
}

fn text(meta: &SnapshotMetadata, size: u64, counts: Option<&Counts>) -> String {
    let rows = [
        ("ID", meta.id.clone()),
        ("Size", size.to_string()),
        ("Index", meta.index.to_string()),
        ("Term", meta.term.to_string()),
        ("Version", meta.format_version.to_string()),
        ("Coffer Version", meta.coffer_version.clone()),
        ("Cluster Name", meta.cluster_name.clone()),
        ("Cluster ID", meta.cluster_id.clone()),
        ("Created", meta.created.clone()),
    ];
    let mut out = aligned(&rows.map(|(name, value)| vec![name.to_owned(), value]));
    if let Some(counts) = counts {
        let texts = |texts: [&str; 3]| texts.map(str::to_owned).to_vec();
        let mut rows = vec![texts(["Key Name", "Count", "Size"]), texts(["----", "----", "----"])];
        rows.extend(counts.sorted().into_iter().map(|(name, of)| vec![name.to_owned(), of.keys.to_string(), byte_size(of.bytes)]));
        let total = counts.total();
        rows.push(texts(["----", "----", "----"]));
        rows.push(vec!["Total".to_owned(), total.keys.to_string(), byte_size(total.bytes)]);
        out.push_str("\n\n");
        out.push_str(&aligned(&rows));
    }
    out
}

/// Aligns columns like Vault: a blank before each line, six between columns.
fn aligned(rows: &[Vec<String>]) -> String {
    let width = |column: usize| rows.iter().filter_map(|row| row.get(column)).map(|text| text.chars().count()).max().unwrap_or(0);
    let widths: Vec<usize> = (0..rows.first().map_or(0, Vec::len)).map(width).collect();
    let line = |row: &Vec<String>| {
        let cells: String = row.iter().zip(&widths).map(|(text, width)| format!("{text:width$}      ")).collect();
        format!(" {}", cells.trim_end())
    };
    rows.iter().map(line).collect::<Vec<_>>().join("\n")
}

/// Formats a size like Vault: `0`, `512B`, `1.5KB`.
pub fn byte_size(bytes: u64) -> String {
    let mut unit = ("", 1_u64);
    for next in [("B", 1), ("KB", 1 << 10), ("MB", 1 << 20), ("GB", 1 << 30), ("TB", 1 << 40)] {
        if bytes >= next.1 {
            unit = next;
        }
    }
    // Integer arithmetic with tenths is exact for all sizes.
    let tenths = (u128::from(bytes) * 10 + u128::from(unit.1) / 2) / u128::from(unit.1);
    if tenths % 10 == 0 { format!("{}{}", tenths / 10, unit.0) } else { format!("{}.{}{}", tenths / 10, tenths % 10, unit.0) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_vaults_format() {
        for (bytes, text) in [(0, "0"), (1, "1B"), (1023, "1023B"), (1024, "1KB"), (1536, "1.5KB"), (u64::MAX, "16777216TB")] {
            assert_eq!(byte_size(bytes), text);
        }
    }

    #[test]
    fn keys_are_counted_by_prefix() {
        let mut counts = Counts::default();
        for (path, bytes) in [("sys/policy/acl/a", 10), ("sys/policy/acl/b", 10), ("sys/keyring", 30), ("m", 2000)] {
            counts.add(path, 2, bytes);
        }
        let meta = SnapshotMetadata {
            id: "coffer-3-70-1".to_owned(),
            index: 70,
            term: 3,
            format_version: 1,
            cluster_name: "blue".to_owned(),
            ..SnapshotMetadata::default()
        };
        let output = text(&meta, 4096, Some(&counts));
        assert!(output.starts_with(" ID                  coffer-3-70-1\n Size                4096\n Index               70\n"), "{output}");
        let table = " Key Name         Count      Size\n ----             ----       ----\n m                1          2KB\n sys/keyring      1          30B\n \
                     sys/policy       2          20B\n ----             ----       ----\n Total            4          2KB";
        assert!(output.ends_with(table), "{output}");
        let json = structured(&meta, 4096, Some(&counts));
        assert_eq!((&json["Meta"]["Index"], &json["TotalCountKV"]), (&json!(70), &json!(4)));
        assert_eq!(json["StatsKV"][1], json!({ "Name": "sys/keyring", "Count": 1, "Size": 30 }));
        assert!(structured(&meta, 1, None).get("StatsKV").is_none());
        let mut deep = Counts::default();
        [0, 1, 9].into_iter().for_each(|depth| deep.add("a/b/c", depth, 1));
        assert_eq!(deep.sorted().into_iter().map(|(name, of)| (name, of.keys)).collect::<Vec<_>>(), [("a/b/c", 2), ("a", 1)]);
    }
}
