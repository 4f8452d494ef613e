//! `jepsen run`: runs a test. The exit code is its verdict.

use std::io::IsTerminal;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use indicatif::{ProgressBar, ProgressStyle};

use crate::check::{Valid, Verdict};
use crate::nemesis::plan::PARTIAL;
use crate::report;
use crate::work::run::{RunConfig, Setting, Watch, run};
use crate::world::topo::Topology;
use crate::world::{netns, process, stop};

/// Longer than a proxy waits for a failover.
pub const PROXY_DEADLINE: Duration = Duration::from_secs(60);

/// Runs clusters under faults, and checks everything that clients see.
#[derive(Debug, Args)]
#[command(after_help = "\
Exit codes: 0 valid, 1 invalid, 2 unknown, 3 no run. The folder of the run has report.html.

Examples:
  jepsen run --topo 3 --workload register,set --nemesis partition,kill
  jepsen run --topo P3+S3+S3 --protect --round-trip 150 --proxy
  jepsen run --topo P1+S1+S1 --protect --round-trip 150 --proxy --nemesis slow-disk@secondary,one-way,lose-primary --hands 2")]
pub struct Run {
    /// Number of nodes (1, 3 or 5), or clusters with their roles: a primary, secondaries and DR secondaries (P3+S3, P1+S1+D1).
    #[arg(long, default_value = "3")]
    topo: String,
    /// Gives the set the settings of `coffer site protect`: sync-strict, automatic failover, portable tokens and a history.
    #[arg(long)]
    protect: bool,
    /// Round trip between two sites, in milliseconds.
    #[arg(long, value_name = "MS", default_value_t = 0, value_parser = clap::value_parser!(u64).range(..=1000))]
    round_trip: u64,
    /// Sends all requests through `coffer proxy`. Each site has one that prefers it.
    #[arg(long, requires = "protect")]
    proxy: bool,
    /// Workloads, separated by commas. With --protect, the default is `applications`.
    #[arg(long, value_delimiter = ',', default_value = "register,set", default_value_if("protect", "true", "applications"))]
    workload: Vec<String>,
    /// Faults, separated by commas, or `none`. Each occurs at least once. With --protect, the default is `partial,lose-primary`.
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "partition,kill,pause",
        default_value_if("protect", "true", "partial,lose-primary")
    )]
    nemesis: Vec<String>,
    /// Number of faults that may overlap.
    #[arg(long, default_value_t = 1)]
    hands: usize,
    /// Time for all faults, in seconds.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(..=604_800))]
    time: u64,
    /// Seed of all random decisions. Default: random, and printed.
    #[arg(long)]
    seed: Option<u64>,
    /// Folder for all files of the run.
    #[arg(long)]
    out: Option<PathBuf>,
    /// Operations per second, of all processes together.
    #[arg(long, default_value_t = 300.0)]
    rate: f64,
    /// Timeout of a request, in milliseconds. Default: 5000, and 60000 with --proxy.
    #[arg(long)]
    deadline: Option<u64>,
    /// Lines for each node's `storage "raft"`, such as `snapshot_threshold = 100`.
    #[arg(long, default_value = "")]
    storage: String,
    /// Stanzas for each node's configuration, such as `replication { logshipper_buffer_size = "1mb" }`.
    #[arg(long, default_value = "")]
    stanzas: String,
    /// Environment variable of each node's process, as NAME=VALUE. Repeatable.
    #[arg(long)]
    env: Vec<String>,
    /// Number of threads that compete with the nodes for processors.
    #[arg(long, default_value_t = 0)]
    burn: usize,
    /// Writes all packets to network.pcap.
    #[arg(long)]
    pcap: bool,
    #[command(flatten)]
    program: Program,
}

/// Path of the program under test.
#[derive(Debug, Clone, Args)]
pub struct Program {
    /// The program under test.
    #[arg(long = "coffer", env = "COFFER_BIN", value_name = "PATH")]
    path: Option<PathBuf>,
}

impl Program {
    /// Returns the path, or else finds the program in the usual target folders.
    ///
    /// # Errors
    /// If there is no program.
    pub fn find(&self) -> Result<PathBuf, String> {
        if let Some(path) = &self.path {
            return if path.is_file() { Ok(path.clone()) } else { Err(format!("{}: no such program", path.display())) };
        }
        let home = std::env::var_os("HOME").map(PathBuf::from).unwrap_or_default();
        let target = std::env::var_os("CARGO_TARGET_DIR").map(PathBuf::from);
        let folders = target.into_iter().chain([home.join(".cache/coffer/target"), PathBuf::from("../target"), PathBuf::from("target")]);
        let mut known = folders.flat_map(|folder| ["release", "debug"].map(|profile| folder.join(profile).join("coffer")));
        known.find(|path| path.is_file()).ok_or_else(|| "no program to test: build it, or name it with --coffer PATH".to_owned())
    }
}

impl Run {
    /// Runs the test.
    pub fn run(self) -> ExitCode {
        match self.config().and_then(|config| execute(&config)) {
            Ok(verdict) => conclude(&verdict),
            Err(why) => {
                eprintln!("{why}");
                ExitCode::from(super::BAD_INPUT)
            }
        }
    }

    fn config(self) -> Result<RunConfig, String> {
        let topology: Topology = self.topo.parse()?;
        let seed = self.seed.unwrap_or_else(rand_seed);
        let pair = |text: &String| text.split_once('=').map(|(name, value)| (name.to_owned(), value.to_owned()));
        let env = self.env.iter().map(|text| pair(text).ok_or_else(|| format!("{text} is not NAME=VALUE")));
        Ok(RunConfig {
            program: self.program.find()?,
            folder: self.out.unwrap_or_else(|| PathBuf::from("jepsen-runs").join(format!("{topology}-{seed}"))),
            topology,
            setting: Setting { is_protected: self.protect, round_trip: Duration::from_millis(self.round_trip), has_proxies: self.proxy },
            trial: None,
            workloads: self.workload,
            nemesis: self.nemesis.iter().flat_map(|name| kinds(name)).map(str::to_owned).collect(),
            plan: None,
            hands: self.hands.max(1),
            seconds: self.time,
            seed,
            rate: self.rate,
            deadline: self.deadline.map_or(if self.proxy { PROXY_DEADLINE } else { Duration::from_secs(5) }, Duration::from_millis),
            storage: if self.storage.is_empty() { String::new() } else { format!("  {}\n", self.storage) },
            stanzas: if self.stanzas.is_empty() { String::new() } else { format!("{}\n", self.stanzas) },
            env: handed_on().chain(env).collect::<Result<_, _>>()?,
            burn: self.burn,
            is_captured: self.pcap,
        })
    }
}

/// Returns the faults that a name on the command line stands for.
fn kinds(name: &str) -> Vec<&str> {
    match name {
        "none" => Vec::new(),
        "partial" => PARTIAL.to_vec(),
        kind => vec![kind],
    }
}

/// Environment variables for test builds, which are passed on to each node.
fn handed_on() -> impl Iterator<Item = Result<(String, String), String>> {
    let set = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty()).map(|value| Ok((name.to_owned(), value)));
    ["COFFER_BUG", "COFFER_FAILPOINTS"].into_iter().filter_map(set)
}

/// Returns a random seed.
pub fn rand_seed() -> u64 {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    u64::from(now.subsec_nanos()) ^ u64::from(std::process::id()) << 20
}

/// Runs a test and prints its progress. Paths are made absolute, because nodes read their configuration from another folder.
///
/// # Errors
/// If the harness fails.
pub fn execute(config: &RunConfig) -> Result<Verdict, String> {
    let name = |error: std::io::Error| format!("{}: {error}", config.folder.display());
    if config.folder.join("history.jsonl").exists() {
        return Err(format!("{} holds a run already", config.folder.display()));
    }
    std::fs::create_dir_all(&config.folder).map_err(name)?;
    let config = RunConfig { folder: config.folder.canonicalize().map_err(name)?, ..config.clone() };
    netns::leave_the_world()?;
    stop::take_along(&config.folder, i32::from(super::BAD_INPUT))?;
    println!(
        "seed {}: {} under {} with {} in {}",
        config.seed,
        config.topology,
        if config.trial.is_some() { "the steps of the trial".to_owned() } else { words(&config.nemesis) },
        words(&config.workloads),
        config.folder.display()
    );
    let terminal = Terminal::new(config.seconds);
    let verdict = run(&config, &terminal);
    // A request that still hangs keeps the world from being dropped.
    process::kill_listed(&config.folder.join("processes"));
    terminal.bar.finish_and_clear();
    if verdict.is_ok() {
        println!("{}", report::write(&report::Run::load(&config.folder)?, &config.folder)?.display());
    }
    verdict
}

fn words(list: &[String]) -> String {
    if list.is_empty() { "no fault".to_owned() } else { list.join(", ") }
}

/// Prints the tree of verdicts and the summary. Returns the exit code.
pub fn conclude(verdict: &Verdict) -> ExitCode {
    print!("{}", outline(verdict));
    let passed = verdict.children.iter().filter(|child| child.is_valid()).count();
    println!("{passed} passed, {} failed", verdict.children.len() - passed);
    ExitCode::from(match verdict.valid {
        Valid::True => 0,
        Valid::False => 1,
        Valid::Unknown => 2,
    })
}

/// Omits the details of branches that hold. The folder of the run has the complete tree.
fn outline(verdict: &Verdict) -> Verdict {
    let children = if verdict.is_valid() && verdict.children.iter().all(|child| child.children.is_empty()) {
        Vec::new()
    } else {
        verdict.children.clone()
    };
    let shown = children.iter().filter(|child| !verdict.children.is_empty() && (!child.is_valid() || is_branch(verdict)));
    Verdict { children: shown.map(outline).collect(), ..verdict.clone() }
}

/// Reports whether the children have children: the verdict of a run, whose parts are always shown.
fn is_branch(verdict: &Verdict) -> bool {
    verdict.children.iter().any(|child| !child.children.is_empty())
}

/// A progress bar on a terminal, or else one line per phase.
struct Terminal {
    bar: ProgressBar,
    is_seen: bool,
}

impl Terminal {
    fn new(seconds: u64) -> Self {
        let style = ProgressStyle::with_template("{msg:<32} {bar:30} {pos:>4}/{len} s  {prefix}").expect("the template is well formed");
        let bar = ProgressBar::new(seconds).with_style(style);
        Self { bar, is_seen: std::io::stderr().is_terminal() }
    }
}

impl Watch for Terminal {
    fn phase(&self, text: &str) {
        self.bar.set_message(text.to_owned());
        if !self.is_seen {
            eprintln!("  {text}");
        }
    }

    fn progress(&self, seconds: f64, good: u64, bad: u64) {
        self.bar.set_position(seconds as u64);
        self.bar.set_prefix(format!("{good} done, {bad} not"));
    }
}
