//! The results in `docs/reference/performance.md` and `benches/README.md` are those of the newest run of each metric in `benches/results`.
//! `make docs` writes them.

use std::collections::BTreeMap;
use std::fs;

use serde::Deserialize;
use serde_json::Value;

const RESULTS: &str = "benches/results";
const BEGIN: &str = "<!-- Written by `make docs`, from benches/results. -->\n";
const END: &str = "<!-- End of the part that `make docs` writes. -->";

/// Of other metrics, `benches/README.md` has only the rows with a gate.
const WITH_ALL_ROWS: &[&str] =
    &["durability", "headline", "fan-out", "applications", "history", "peer-lag", "recommended", "distant-write", "steady-sites"];

/// Rows of `docs/reference/performance.md`: metric, beginning of the case, unit, and label.
const LAG: &[[&str; 4]] = &[
    ["lag", "0 ms one way, 50 % of maximum: p50", "ms", "same machine, median"],
    ["lag", "0 ms one way, 50 % of maximum: p99", "ms", "same machine, p99"],
    ["lag", "20 ms one way, 50 % of maximum: p99", "ms", "20 ms one way, p99"],
    ["lag", "80 ms one way, 50 % of maximum: p99", "ms", "80 ms one way, p99"],
    ["lag", "20 ms one way, 0.1 % lost, 50 % of maximum: p99", "ms", "20 ms one way, 0.1 % of packets lost, p99"],
];
const HEADLINE: &[[&str; 4]] = &[
    ["headline", "KV reads", "requests/s", "KV v2 reads"],
    ["headline", "KV writes", "requests/s", "KV v2 writes"],
    ["headline", "writes of one", "requests/s", "writes of one KV v2 secret"],
    ["headline", "transit", "requests/s", "transit encryptions"],
    ["headline", "AppRole", "requests/s", "AppRole logins"],
    ["headline", "certificates", "requests/s", "P-256 certificates"],
    ["headline", "lists", "requests/s", "lists of 2,000 names, 4 connections"],
];
const LATENCY: &[[&str; 4]] = &[
    ["kv-latency", "1 client", "p50 µs", "latency of a write, one client"],
    ["failover", "kill -9 of the active node, p50", "ms", "failover: `kill -9` of the active node to the next write, median"],
];

#[derive(Deserialize)]
struct Run {
    #[serde(skip)]
    file: String,
    commit: String,
    #[serde(default)]
    profile_overrides: Vec<String>,
    /// Versions, with the path of a binary that `make bench` has not built.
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

/// Returns the names of the other systems that one of `rows` compares.
fn peers(rows: &[&Row]) -> Vec<&'static str> {
    ["Vault", "OpenBao", "etcd", "PostgreSQL"]
        .into_iter()
        .filter(|peer| rows.iter().any(|row| row.peers.contains_key(&peer.to_lowercase())))
        .collect()
}

/// Returns the two lines of a table's header.
fn header(peers: &[&str]) -> [String; 2] {
    [
        format!("| Case | Unit | {} |", [&["Coffer"], peers].concat().join(" | ")),
        format!("| --- | --- |{}", " --: |".repeat(1 + peers.len())),
    ]
}

/// Returns the values of Coffer and `peers` as cells of a table.
fn values(row: &Row, peers: &[&str]) -> String {
    let is_noise = |value: Option<&Value>| row.unit.ends_with("added") && value.and_then(Value::as_f64).is_some_and(|cost| cost < 0.0);
    let cell = |value| if is_noise(value) { "noise".to_owned() } else { number(value) };
    peers.iter().fold(cell(Some(&row.coffer)), |cells, peer| format!("{cells} | {}", cell(row.peers.get(&peer.to_lowercase()))))
}

fn is_profile_guided(run: &Run) -> bool {
    run.systems["coffer"].ends_with("pgo/coffer")
}

/// Returns the command, machine and commit of a run, for a page in a top-level folder.
fn origin(run: &Run, metrics: &str) -> String {
    let Run { file, commit, machine: Machine { cpu, cores }, settings: Settings { quick, rounds, seconds }, .. } = run;
    let length = if *quick { "--quick".to_owned() } else { format!("--rounds {rounds}") };
    let commit = commit.get(..7).unwrap_or(commit);
    let make = format!("make bench ARGS=\"--only {metrics} {length} --seconds {seconds}\"");
    let pgo = is_profile_guided(run).then(|| "COFFER_BENCH_COFFER=$(scripts/pgo.sh)".to_owned());
    let command = [&run.profile_overrides[..], pgo.as_slice(), &[make]].concat().join(" ");
    format!("`{command}`, {cores} cores of {cpu}, commit [{commit}](../{RESULTS}/{file})")
}

fn section(run: &Run, metric: &Metric, title: &str) -> String {
    let lists_all = WITH_ALL_ROWS.contains(&metric.name.as_str());
    let is_listed = |row: &&Row| (lists_all || !row.bars.is_empty() || row.unit == "GiB on disk") && row.coffer.is_number();
    let rows: Vec<&Row> = metric.lines.iter().filter(is_listed).collect();
    let peers = peers(&rows);
    let ((initial, rest), [names, rule], origin) = (title.split_at(1), header(&peers), origin(run, &metric.name));
    let head = format!("\n### {}\n\n**{}{rest}**\n\n{origin}\n\n{names} Gate |\n{rule} --- |\n", metric.name, initial.to_uppercase());
    rows.iter().fold(head, |text, row| format!("{text}| {} | {} | {} | {} |\n", row.case, row.unit, values(row, &peers), gates(row)))
}

/// The newest run of each metric, by its name.
type Newest<'a> = BTreeMap<&'a str, (&'a Run, &'a Metric)>;

fn newest_of<'a>(runs: impl Iterator<Item = &'a Run>) -> Newest<'a> {
    let metrics = runs.flat_map(|run| run.metrics.iter().map(move |metric| (run, metric)));
    let mut newest = Newest::new();
    newest.extend(metrics.filter(|(_, metric)| !metric.lines.is_empty()).map(|(run, metric)| (metric.name.as_str(), (run, metric))));
    newest
}

/// Returns a table of selected rows, followed by their runs.
fn summary(newest: &Newest<'_>, heading: &str, rows: &[[&str; 4]], peers: &[&str]) -> String {
    let (mut text, mut runs) = (format!("\n{heading}\n\n{}\n", header(peers).join("\n")), BTreeMap::<&str, (&Run, Vec<&str>)>::new());
    for [name, case, unit, label] in rows {
        let (run, metric) = newest[name];
        let row = metric.lines.iter().find(|row| row.case.starts_with(case) && row.unit == *unit).expect(label);
        text += &format!("| {label} | {unit} | {} |\n", values(row, peers));
        let (_, names) = runs.entry(&run.file).or_insert((run, Vec::new()));
        if !names.contains(name) {
            names.push(name);
        }
    }
    runs.values().fold(text, |text, (run, names)| format!("{text}\n{}\n", origin(run, &names.join(","))))
}

/// Checks the generated part of a page, or writes it.
fn check(path: &str, results: &str) {
    let page = fs::read_to_string(path).expect("the page can be read");
    let (before, rest) = page.split_once(BEGIN).expect("the page marks where its results begin");
    let (_, after) = rest.split_once(END).expect("the page marks where its results end");
    let generated = format!("{before}{BEGIN}{results}\n{END}{after}");
    if std::env::var_os("DOCS_WRITE").is_some() {
        return fs::write(path, generated).expect("the page can be written");
    }
    assert!(page == generated, "{path} lacks the newest results: run `make docs`");
}

#[test]
fn the_pages_have_the_newest_results() {
    let names = fs::read_dir(RESULTS).expect("the results can be listed").map(|entry| entry.expect("a result can be listed").file_name());
    let mut files: Vec<String> = names.filter_map(|name| name.into_string().ok()).filter(|name| name.ends_with(".json")).collect();
    // Names begin with the time of the run.
    files.sort();
    let read = |file: String| {
        let run: Run = serde_json::from_slice(&fs::read(format!("{RESULTS}/{file}")).expect("a result can be read")).expect(&file);
        Run { file, ..run }
    };
    let runs: Vec<Run> = files.into_iter().map(read).collect();
    let newest = newest_of(runs.iter());

    let (mut all, titles) = (newest.values().collect::<Vec<_>>(), titles());
    all.sort_by_key(|(_, metric)| metric.number);
    check("benches/README.md", &all.iter().map(|(run, metric)| section(run, metric, &titles[&metric.name])).collect::<String>());

    let newest = newest_of(runs.iter().filter(|run| !is_profile_guided(run)));
    let guided = newest_of(runs.iter().filter(|run| is_profile_guided(run)));
    let training = "## A profile-guided build\n\n`make package PROFILE=pgo` trains the compiler on this same benchmark, so other workloads \
                    may gain less:";
    let lag = "## Replication lag\n\nFrom the primary's response to a write until a client of the secondary reads the value, at half of \
               the maximum write rate:";
    let tables = [
        summary(&newest, lag, LAG, &[]),
        summary(
            &newest,
            "## Throughput\n\nWith TLS, an audit file, a token with a policy, and 64 connections:",
            HEADLINE,
            &["Vault", "OpenBao"],
        ),
        summary(&newest, "## Latency and failover\n\nWithout TLS to clients and without audit:", LATENCY, &["OpenBao", "etcd"]),
        summary(&guided, training, HEADLINE, &["Vault", "OpenBao"]),
    ];
    // This page is one folder deeper than that of the benchmarks.
    check("docs/reference/performance.md", &tables.concat().replace("](../", "](../../"));
}
