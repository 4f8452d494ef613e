//! `benches/results` has one run, and `docs/reference/performance.md` has its results. `make docs` writes them.
//!
//! The page places each table with a comment: `<!-- Results of METRIC: PATTERN -->`. The table has the rows whose `CASE, UNIT` matches the
//! pattern, and all rows that miss their target.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use regex::{Captures, Regex};
use serde::Deserialize;
use serde_json::Value;

const RESULTS: &str = "benches/results";
const PAGE: &str = "docs/reference/performance.md";
const PART: &str = r"(?s)(<!-- Results of ([a-z-]+)(?:: (.*?))? -->\n).*?(<!-- End of the part that `make docs` writes\. -->)";
/// In place of a metric: the commit, the machine and the versions.
const ORIGIN: &str = "origin";
const PEERS: [&str; 4] = ["Vault", "OpenBao", "etcd", "PostgreSQL"];

#[derive(Deserialize)]
struct Run {
    commit: String,
    systems: BTreeMap<String, String>,
    machine: Machine,
    settings: Settings,
    metrics: Vec<Metric>,
}

#[derive(Deserialize)]
struct Machine {
    cpu: String,
    cores: u32,
}

#[derive(Deserialize)]
struct Settings {
    rounds: u32,
    seconds: f64,
}

#[derive(Deserialize)]
struct Metric {
    name: String,
    lines: Vec<Row>,
}

#[derive(Deserialize)]
struct Row {
    case: String,
    unit: String,
    /// A number, or the reason why it is missing.
    coffer: Value,
    peers: BTreeMap<String, Value>,
    bars: Vec<Threshold>,
}

#[derive(Deserialize)]
struct Threshold {
    name: String,
    text: String,
    passed: Option<bool>,
}

/// Formats a number with three significant digits, or all digits before the point.
fn number(value: Option<&Value>) -> String {
    let Some(value) = value.and_then(Value::as_f64) else { return String::new() };
    let decimals = if value.fract() == 0.0 { 0.0 } else { (2.0 - value.abs().log10().floor()).clamp(0.0, 4.0) };
    format!("{value:.*}", decimals as usize)
}

fn gates(row: &Row) -> String {
    let text = |bar: &Threshold| match bar.passed {
        Some(true) => bar.text.clone(),
        Some(false) => format!("**not met:** {}", bar.text),
        None => format!("not measured: {}", bar.text),
    };
    row.bars.iter().filter(|bar| bar.name == "gate").map(text).collect::<Vec<_>>().join("; ")
}

/// Returns the names of the other systems that one of `rows` compares.
fn peers(rows: &[&Row]) -> Vec<&'static str> {
    PEERS.into_iter().filter(|peer| rows.iter().any(|row| row.peers.contains_key(&peer.to_lowercase()))).collect()
}

fn table(metric: &Metric, pattern: &Regex) -> String {
    let is_listed = |row: &&Row| pattern.is_match(&format!("{}, {}", row.case, row.unit)) || gates(row).contains("not met");
    let rows: Vec<&Row> = metric.lines.iter().filter(|row| row.coffer.is_number()).filter(is_listed).collect();
    assert!(!rows.is_empty(), "no row of {} matches {pattern}", metric.name);
    let peers = peers(&rows);
    let systems = [&["Coffer"], &peers[..]].concat();
    let mut text = format!("| Case | Unit | {} | Target |\n| --- | --- |{} --- |\n", systems.join(" | "), " --: |".repeat(systems.len()));
    for row in rows {
        let of_peers = peers.iter().map(|peer| row.peers.get(&peer.to_lowercase()));
        let values = Vec::from_iter([Some(&row.coffer)].into_iter().chain(of_peers).map(number));
        text += &format!("| {} | {} | {} | {} |\n", row.case, row.unit, values.join(" | "), gates(row));
    }
    text
}

fn origin(run: &Run, file: &str) -> String {
    let Run { commit, machine: Machine { cpu, cores }, settings: Settings { rounds, seconds }, .. } = run;
    let version_number = Regex::new(r"\d+\.\d+(\.\d+)?").expect("the pattern is valid");
    let versions = PEERS.map(|peer| {
        let version = version_number.find(&run.systems[&peer.to_lowercase()]).expect("the run has the version of each peer");
        format!("{peer} {}", version.as_str())
    });
    format!(
        "All figures are from one run of `make bench ARGS=--publish`: the release build of commit {}, on {cores} virtual cores of an {cpu}, \
         beside {}. They are medians of {rounds} rounds of {seconds} seconds, and the [raw data](../../{RESULTS}/{file}) has more cases.\n",
        &commit[..7],
        versions.join(", "),
    )
}

#[test]
fn the_page_has_the_results_of_one_run() {
    let names = fs::read_dir(RESULTS).expect("the results can be listed").map(|entry| entry.expect("a result can be listed").file_name());
    let files: Vec<String> = names.filter_map(|name| name.into_string().ok()).filter(|name| name.ends_with(".json")).collect();
    let [file] = &files[..] else { panic!("{RESULTS} must have one run, of `make bench ARGS=--publish`: {files:?}") };
    let run: Run = serde_json::from_slice(&fs::read(format!("{RESULTS}/{file}")).expect("the run can be read")).expect(file);

    let page = fs::read_to_string(PAGE).expect("the page can be read");
    let mut unlisted = BTreeSet::from_iter(run.metrics.iter().map(|metric| metric.name.as_str()));
    let generated = Regex::new(PART).expect("the pattern is valid").replace_all(&page, |part: &Captures<'_>| {
        let (name, pattern) = (&part[2], part.get(3).map_or("", |pattern| pattern.as_str()));
        let content = if name == ORIGIN {
            origin(&run, file)
        } else {
            unlisted.remove(name);
            let metric = run.metrics.iter().find(|metric| metric.name == name).unwrap_or_else(|| panic!("the run has no metric {name}"));
            table(metric, &Regex::new(pattern).expect(pattern))
        };
        format!("{}\n{content}\n{}", &part[1], &part[4])
    });
    assert!(unlisted.is_empty(), "{PAGE} has no table of {unlisted:?}");
    if std::env::var_os("DOCS_WRITE").is_some() {
        return fs::write(PAGE, generated.as_bytes()).expect("the page can be written");
    }
    assert!(page == generated, "{PAGE} lacks the newest results: run `make docs`");
}
