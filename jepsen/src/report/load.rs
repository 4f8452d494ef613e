//! Loads the folder of a run. Files may be missing: a killed run has no verdict, and an old one no samples.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use serde_json::Value as Json;

use crate::core::{History, Kind, Op, Process};

/// Samples of all nodes, one per line.
const SAMPLES: &str = "samples.jsonl";

/// Outcome of a client's operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    /// The operation happened.
    Ok,
    /// The operation did not happen.
    Fail,
    /// The outcome is unknown.
    Info,
}

/// All outcomes in drawing order: rare ones are on top.
pub const OUTCOMES: [Outcome; 3] = [Outcome::Ok, Outcome::Fail, Outcome::Info];

impl Outcome {
    /// Name in histories, and style class.
    pub fn name(self) -> &'static str {
        match self {
            Outcome::Ok => "ok",
            Outcome::Fail => "fail",
            Outcome::Info => "info",
        }
    }
}

/// An operation of a client. Unlike the calls of checkers, it also represents malformed histories.
#[derive(Debug, Clone)]
pub struct Call {
    /// Time of the first line in seconds.
    pub began: f64,
    /// Time of the last line in seconds; `None` without a response.
    pub ended: Option<f64>,
    /// The outcome.
    pub outcome: Outcome,
    /// Number of the process.
    pub process: u64,
    /// Text of the tooltip.
    pub text: String,
    /// Name of the workload.
    pub workload: String,
    /// Name of the node that received the request.
    pub node: Option<String>,
}

/// State of a node at a point in time.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Sample {
    /// Time in seconds.
    pub at: f64,
    /// Role: `active`, `standby`, `sealed`, `down`, `paused`, …
    pub role: String,
    /// Raft term, if known.
    pub term: Option<u64>,
    /// Index of the last applied entry.
    pub applied: Option<u64>,
    /// Index of the last committed entry.
    pub committed: Option<u64>,
    /// Number of the last replicated record.
    pub record: Option<u64>,
    /// Root of the Merkle tree over replicated rows.
    pub root: Option<String>,
    /// Replication mode of the cluster.
    pub mode: Option<String>,
    /// Replication state of a secondary.
    pub state: Option<String>,
    /// Whether the cluster is a primary that was replaced.
    pub is_fenced: bool,
    /// Whether the site reports that the set would survive the loss of its primary.
    pub is_ready: Option<bool>,
    /// The reason why it would not.
    pub reason: Option<String>,
    /// The pause in seconds that the site expects after that loss.
    pub pause: Option<f64>,
}

/// A node with its samples, ordered by time.
#[derive(Debug, Clone, Default)]
pub struct Track {
    /// Name of the cluster.
    pub cluster: String,
    /// Name of the node.
    pub node: String,
    /// The samples.
    pub samples: Vec<Sample>,
}

/// The data of a report.
#[derive(Debug, Clone, Default)]
pub struct Run {
    /// Name of the folder.
    pub name: String,
    /// The complete history.
    pub history: History,
    /// Operations of clients, ordered by their start.
    pub calls: Vec<Call>,
    /// The nodes.
    pub tracks: Vec<Track>,
    /// The tree of verdicts as text.
    pub verdict: Option<String>,
    /// `plan.json`.
    pub plan: Json,
    /// `summary.json`.
    pub summary: Json,
    /// Relative paths of files that the page links to.
    pub files: Vec<String>,
    /// Length of the time axis in seconds.
    pub span: f64,
}

/// Converts nanoseconds to seconds.
pub fn seconds(ns: u64) -> f64 {
    ns as f64 / 1e9
}

impl Run {
    /// Reads the folder.
    ///
    /// # Errors
    /// If it has no readable history.
    pub fn load(folder: &Path) -> Result<Self, String> {
        let history = History::read(folder).map_err(|error| error.to_string())?;
        let text = |name: &str| fs::read_to_string(folder.join(name)).ok();
        let json = |name: &str| text(name).and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default();
        let name = folder.canonicalize().ok().and_then(|path| path.file_name().map(|name| name.to_string_lossy().into_owned()));
        Ok(Self {
            name: name.unwrap_or_default(),
            tracks: tracks(&text(SAMPLES).unwrap_or_default()),
            verdict: text("verdict"),
            plan: json("plan.json"),
            summary: json("summary.json"),
            files: files(folder),
            ..Self::of(history)
        })
    }

    /// Creates a run from a history only.
    pub fn of(history: History) -> Self {
        let span = history.ops.iter().map(|op| seconds(op.time)).fold(1.0, f64::max);
        Self { calls: calls(&history), history, span, ..Self::default() }
    }

    /// Names of sampled clusters, in the order of the file.
    pub fn clusters(&self) -> Vec<&str> {
        let mut seen = BTreeSet::new();
        self.tracks.iter().map(|track| track.cluster.as_str()).filter(|name| seen.insert(*name)).collect()
    }
}

fn calls(history: &History) -> Vec<Call> {
    let mut calls: Vec<Call> = Vec::new();
    let mut open: BTreeMap<u64, (usize, &Op)> = BTreeMap::new();
    for op in &history.ops {
        let Process::Client(process) = op.process else { continue };
        if op.kind == Kind::Invoke {
            let workload = op.extra.get("workload").and_then(|value| value.as_str()).unwrap_or_default().to_owned();
            let text = format!("{} without a response", describe(op));
            open.insert(process, (calls.len(), op));
            let node = op.node.clone();
            calls.push(Call { began: seconds(op.time), ended: None, outcome: Outcome::Info, process, text, workload, node });
        } else if let Some((place, begun)) = open.remove(&process) {
            let call = &mut calls[place];
            call.ended = Some(seconds(op.time));
            call.outcome = match op.kind {
                Kind::Ok => Outcome::Ok,
                Kind::Fail => Outcome::Fail,
                Kind::Info | Kind::Invoke => Outcome::Info,
            };
            let took = op.time.saturating_sub(begun.time) as f64 / 1e6;
            let error = op.error.as_ref().map(|error| format!(" ({error})")).unwrap_or_default();
            call.text =
                format!("{} {}{error} after {took:.2} ms", describe(&Op { value: op.value.clone(), ..begun.clone() }), op.kind.name());
        }
    }
    calls
}

/// Formats line number, process, function, value and node. Long values are truncated.
fn describe(op: &Op) -> String {
    let mut value = op.value.to_string();
    if let Some((cut, _)) = value.char_indices().nth(80) {
        value.truncate(cut);
        value.push('…');
    }
    let node = op.node.as_ref().map(|node| format!(" at {node}")).unwrap_or_default();
    format!("line {} · {:.3} s · process {}{node}: {} {value}", op.index, seconds(op.time), op.process, op.f)
}

fn tracks(text: &str) -> Vec<Track> {
    let mut tracks: Vec<Track> = Vec::new();
    // Skips incomplete and other invalid lines.
    for line in text.lines().filter_map(|line| serde_json::from_str::<Json>(line).ok()) {
        let word = |name: &str| line[name].as_str().map(str::to_owned);
        let (Some(cluster), Some(node), Some(time), Some(role)) = (word("cluster"), word("node"), line["t"].as_u64(), word("role")) else {
            continue;
        };
        let number = |name: &str| line[name].as_u64();
        let sample = Sample {
            at: seconds(time),
            role,
            term: number("term"),
            applied: number("applied"),
            committed: number("committed"),
            record: number("record"),
            root: word("root"),
            mode: word("mode"),
            state: word("state"),
            is_fenced: !line["fenced"].is_null(),
            is_ready: line["ready"].as_bool(),
            reason: word("reason"),
            pause: line["pause"].as_f64(),
        };
        match tracks.iter_mut().find(|track| track.node == node) {
            Some(track) => track.samples.push(sample),
            None => tracks.push(Track { cluster, node, samples: vec![sample] }),
        }
    }
    tracks.sort_by(|a, b| (&a.cluster, &a.node).cmp(&(&b.cluster, &b.node)));
    tracks
}

/// Finds the files of the run itself. Files of nodes are excluded.
fn files(folder: &Path) -> Vec<String> {
    let names = |folder: &Path| -> BTreeSet<String> {
        let entries = fs::read_dir(folder).into_iter().flatten().flatten().filter(|entry| entry.path().is_file());
        entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect()
    };
    let known = |name: &String| {
        let is_kind = [".edn", ".json", ".jsonl", ".log", ".pcap"].iter().any(|end| name.ends_with(end));
        is_kind || name == "verdict"
    };
    let logs = names(&folder.join("logs")).into_iter().map(|name| format!("logs/{name}"));
    names(folder).into_iter().filter(known).chain(logs).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::Value;

    #[test]
    fn operations_are_made_of_any_history() {
        let lines = [
            Op::invoke(0, "read", Value::Nil).at(1_000_000_000),
            Op::invoke(1, "write", 5).at(1_500_000_000),
            Op::invoke(0, "read", 7).complete(Kind::Ok, 7).at(2_000_000_000),
            // An end without a beginning.
            Op::invoke(9, "read", 7).complete(Kind::Ok, 7).at(3_000_000_000),
        ];
        let run = Run::of(History::from_ops(lines));
        assert_eq!(run.calls.len(), 2);
        assert_eq!((run.calls[0].began, run.calls[0].ended, run.calls[0].outcome), (1.0, Some(2.0), Outcome::Ok));
        assert_eq!((run.calls[1].ended, run.calls[1].outcome), (None, Outcome::Info));
        assert!(run.calls[0].text.contains("read 7 ok after 1000.00 ms"), "{}", run.calls[0].text);
        assert!(run.calls[1].text.ends_with("without a response"));
    }

    #[test]
    fn samples_are_sorted_by_node_and_broken_lines_left_out() {
        let text = r#"{"t":1000000000,"node":"a2","cluster":"a","role":"standby","applied":7}
{"t":1000000000,"node":"a1","cluster":"a","role":"active","term":3,"applied":8}
{"t":1250000000,"node":"a1","cluster":"a","role":"down"}
{"t":1250000000,"no"#;
        let tracks = tracks(text);
        assert_eq!(tracks.iter().map(|track| track.node.as_str()).collect::<Vec<_>>(), ["a1", "a2"]);
        assert_eq!((tracks[0].samples.len(), tracks[0].samples[0].term, tracks[1].samples[0].applied), (2, Some(3), Some(7)));
    }
}
