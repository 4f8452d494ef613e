//! The results in `docs/performance.md` are those of the newest run of each metric in `benches/results`. `make docs` writes them.

use std::collections::BTreeMap;
use std::fs;

use serde::Deserialize;
use serde_json::Value;

const PAGE: &str = "docs/performance.md";
const RESULTS: &str = "benches/results";
const BEGIN: &str = "<!-- Written by `make docs`, from benches/results. -->\n";
const END: &str = "<!-- End of the part that `make docs` writes. -->";

#[derive(Deserialize)]
struct Run {
    commit: String,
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
    quick: bool,
    rounds: u32,
    seconds: f64,
}

#[derive(Deserialize)]
struct Metric {
    number: u8,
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

/// Returns the titles of the metrics by name. Results have the title of their time, which may be outdated.
fn titles() -> BTreeMap<String, String> {
    let title_of = |source: super::Source| {
        let mut literals = source.text.split_once("fn name(&self) -> &'static str")?.1.split('"').skip(1).step_by(2);
        Some((literals.next()?.to_owned(), literals.next()?.to_owned()))
    };
    super::sources("benches/scoreboard/metrics").into_iter().filter_map(title_of).collect()
}

fn section(file: &str, run: &Run, metric: &Metric, title: &str) -> String {
    let Run { commit, machine: Machine { cpu, cores }, settings: Settings { quick, rounds, seconds }, .. } = run;
    let length = if *quick { "--quick".to_owned() } else { format!("--rounds {rounds}") };
    let (initial, rest) = title.split_at(1);
    let mut text = format!(
        "\n### {}{}\n\n`make bench ARGS=\"--only {} {length} --seconds {seconds}\"`, {cores} cores of {cpu}, \
         commit [{}](../{RESULTS}/{file})\n\n| Case | Unit | Coffer | OpenBao | etcd | Gate |\n| --- | --- | --: | --: | --: | --- |\n",
        initial.to_uppercase(),
        rest,
        metric.name,
        commit.get(..7).unwrap_or(commit),
    );
    for row in metric.lines.iter().filter(|row| !row.bars.is_empty() && row.coffer.is_number()) {
        let values = [Some(&row.coffer), row.peers.get("openbao"), row.peers.get("etcd")].map(number).join(" | ");
        text += &format!("| {} | {} | {values} | {} |\n", row.case, row.unit, gates(row));
    }
    text
}

#[test]
fn the_performance_page_has_the_newest_results() {
    let names = fs::read_dir(RESULTS).expect("the results can be listed").map(|entry| entry.expect("a result can be listed").file_name());
    let mut files: Vec<String> = names.filter_map(|name| name.into_string().ok()).filter(|name| name.ends_with(".json")).collect();
    // Names begin with the time of the run.
    files.sort();
    let (mut sections, titles) = (BTreeMap::new(), titles());
    for file in &files {
        let run: Run = serde_json::from_slice(&fs::read(format!("{RESULTS}/{file}")).expect("a result can be read")).expect(file);
        let measured = run.metrics.iter().filter(|metric| !metric.lines.is_empty());
        sections.extend(measured.map(|metric| ((metric.number, metric.name.clone()), section(file, &run, metric, &titles[&metric.name]))));
    }
    let page = fs::read_to_string(PAGE).expect("the page can be read");
    let (before, rest) = page.split_once(BEGIN).expect("the page marks where its results begin");
    let (_, after) = rest.split_once(END).expect("the page marks where its results end");
    let generated = format!("{before}{BEGIN}{}\n{END}{after}", sections.into_values().collect::<String>());
    if std::env::var_os("DOCS_WRITE").is_some() {
        return fs::write(PAGE, generated).expect("the page can be written");
    }
    assert!(page == generated, "{PAGE} lacks the newest results: run `make docs`");
}
