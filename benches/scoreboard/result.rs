//! Results: all raw numbers, and the table rows derived from them. Written as JSON, which the web page contains too.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::machine::Machine;
use crate::probe::Probe;

/// Results of a run.
#[derive(Serialize)]
pub struct Scoreboard {
    /// Format version of the file.
    pub format: u32,
    /// Start time, UTC.
    pub began: String,
    /// Measured commit, with `+changes` for uncommitted changes.
    pub commit: String,
    /// Build profile: `release`, or `debug` without meaningful numbers.
    pub profile: &'static str,
    /// Variables that changed the profile, as `NAME=value`.
    pub profile_overrides: Vec<String>,
    pub machine: Machine,
    pub settings: Settings,
    /// Version of each system, or the reason why it is missing.
    pub systems: BTreeMap<String, String>,
    /// Results of the metrics.
    pub metrics: Vec<MetricResult>,
}

/// Settings of all metrics.
#[derive(Clone, Debug, Serialize)]
pub struct Settings {
    pub quick: bool,
    pub rounds: u32,
    /// Runs of each system in a round, for metrics whose runs are short.
    pub runs: u32,
    pub seconds: f64,
    pub warm_up_seconds: f64,
    pub keys: u32,
    pub value_bytes: usize,
    pub nodes: u32,
    /// Description of the common conditions.
    pub alike: &'static str,
}

/// Result of a metric.
#[derive(Default, Serialize)]
pub struct MetricResult {
    pub number: u8,
    pub name: String,
    pub title: String,
    /// Reason for missing numbers.
    pub missing: Option<String>,
    pub lines: Vec<TableRow>,
    pub plots: Vec<Plot>,
    /// Plots for the manual, with the names of their files.
    #[serde(skip)]
    pub figures: Vec<(&'static str, Plot)>,
    pub turns: Vec<CaseRun>,
    /// Measurements of the machine in order: two per round, before and after it.
    pub probes: Vec<Probe>,
    pub notes: Vec<String>,
}

/// A number, or the reason why it is missing.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(untagged)]
pub enum Measurement {
    Value(f64),
    Not(String),
}

impl Measurement {
    pub fn value(&self) -> Option<f64> {
        match self {
            Self::Value(value) => Some(*value),
            Self::Not(_) => None,
        }
    }
}

impl From<Option<f64>> for Measurement {
    fn from(value: Option<f64>) -> Self {
        value.map_or_else(|| Self::Not("not measured".into()), Self::Value)
    }
}

/// A row of the table.
#[derive(Clone, Debug, Serialize)]
pub struct TableRow {
    /// The case: `64 clients`.
    pub case: String,
    /// Unit of the values: `writes/s`.
    pub unit: String,
    pub higher_is_better: bool,
    /// Whether the value only explains other rows, so that higher or lower is neither better nor worse.
    pub is_context: bool,
    pub coffer: Measurement,
    /// Values of other systems by name.
    pub peers: BTreeMap<String, Measurement>,
    /// Limit of the machine, computed from its measured performance in the same run.
    pub limit: Option<f64>,
    /// Thresholds: the gate first, then the moonshot.
    pub bars: Vec<Threshold>,
}

/// Threshold for a number.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Threshold {
    /// `gate` or `moonshot`.
    pub name: &'static str,
    /// Description: `≥ 3x openbao`.
    pub text: String,
    /// `None` if a number is missing.
    pub passed: Option<bool>,
}

impl TableRow {
    pub fn new(case: impl Into<String>, unit: &str, higher_is_better: bool, coffer: Measurement) -> Self {
        Self {
            case: case.into(),
            unit: unit.into(),
            higher_is_better,
            is_context: false,
            coffer,
            peers: BTreeMap::new(),
            limit: None,
            bars: Vec::new(),
        }
    }

    #[must_use]
    pub fn peer(mut self, system: &str, reading: Measurement) -> Self {
        self.peers.insert(system.into(), reading);
        self
    }

    #[must_use]
    pub fn limit(mut self, limit: Option<f64>) -> Self {
        self.limit = limit;
        self
    }

    /// Marks the row as context.
    #[must_use]
    pub fn context(mut self) -> Self {
        self.is_context = true;
        self
    }

    /// Returns how many times better Coffer is than `system`. Above 1 is better, whether the unit is a rate or a time.
    pub fn ratio(&self, system: &str) -> Option<f64> {
        let (own_value, peer_value) = (self.coffer.value()?, self.peers.get(system)?.value()?);
        let (above, below) = if self.higher_is_better { (own_value, peer_value) } else { (peer_value, own_value) };
        (below > 0.0 && !self.is_context).then(|| above / below)
    }

    /// Adds a threshold: `times` better than `system`.
    #[must_use]
    pub fn bar_times(mut self, name: &'static str, times: f64, system: &str) -> Self {
        let passed = self.ratio(system).map(|ratio| ratio >= times);
        self.bars.push(Threshold { name, text: format!("≥ {times}x {system}"), passed });
        self
    }

    /// Adds a threshold: `bound` is the minimum if higher is better, and the maximum otherwise.
    #[must_use]
    pub fn bar(mut self, name: &'static str, bound: f64) -> Self {
        let sign = if self.higher_is_better { "≥" } else { "≤" };
        let passed = self.coffer.value().map(|value| if self.higher_is_better { value >= bound } else { value <= bound });
        self.bars.push(Threshold { name, text: format!("{sign} {}", crate::table::short(bound)), passed });
        self
    }
}

/// A plot of the page.
#[derive(Clone, Debug, Serialize)]
pub struct Plot {
    pub title: String,
    pub x: String,
    pub y: String,
    /// `lines`: connected points; `distribution`: points are (value, cumulative share).
    pub kind: &'static str,
    pub log_x: bool,
    pub log_y: bool,
    pub series: Vec<Series>,
}

/// A line in a plot.
#[derive(Clone, Debug, Serialize)]
pub struct Series {
    pub name: String,
    pub points: Vec<(f64, f64)>,
}

/// Raw numbers of one case in one round for one system.
#[derive(Clone, Debug, Default, Serialize)]
pub struct CaseRun {
    pub round: u32,
    /// Position in the round: `coffer, openbao, etcd, coffer, openbao, etcd` are 0 to 5.
    pub place: u32,
    pub system: String,
    pub case: String,
    /// Reason why the run is invalid.
    pub void: Option<String>,
    /// Values by name.
    pub values: BTreeMap<String, f64>,
    /// Latencies: (microseconds, count).
    pub latencies_us: Vec<(u64, u64)>,
    pub remarks: Vec<String>,
}

impl CaseRun {
    pub fn of_coffer<'a>(case: &str, values: impl IntoIterator<Item = (&'a str, f64)>) -> Self {
        let values = values.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
        Self { system: crate::cluster::System::Coffer.name().into(), case: case.into(), values, ..Self::default() }
    }
}
