//! Command line of the simulator: runs each seed in a process of its own and prints the results.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode, Stdio};
use std::time::{Duration, Instant};

use crate::plan::{Fault, Plan};
use crate::{os_random, run, trace};

/// Text of `--help`.
pub const HELP: &str = "sim --seeds=1..20 [--twice] [--jobs=N]   runs seeds 1 to 20, with --twice also compares the traces of two runs; in parallel on all cores, or N at a time
    [--with=force,rotate]                only the seeds that enable all of these faults (tests/sim/plan.rs)
sim --seed=7 [--trace=FILE] [--debug]    runs one seed in this process
sim --bugs=1..20 [--seeds=1..20]         enables each planted bug and searches for a seed that finds it";

/// Time limit for a seed, in real time.
const SEED_TIMEOUT: Duration = Duration::from_secs(600);

/// Exists only in a source tree with planted bugs.
const PLANTED_BUGS_FILE: &str = "src/chaos/bugs.rs";

/// Parsed arguments.
#[derive(Debug, Default)]
pub struct Args {
    seeds: Vec<u64>,
    is_one: bool,
    is_twice: bool,
    is_debug: bool,
    jobs: usize,
    trace: Option<PathBuf>,
    /// Faults that a seed must enable to be run.
    with: Vec<Fault>,
    /// Planted bugs to search for.
    bugs: Vec<u64>,
}

impl Args {
    /// Reads the command line.
    ///
    /// # Errors
    /// If an argument is unknown or invalid.
    pub fn parse(args: impl Iterator<Item = String>) -> Result<Self, String> {
        let mut parsed = Self { jobs: std::thread::available_parallelism().map_or(1, usize::from), ..Self::default() };
        for arg in args {
            let (name, value) = arg.split_once('=').unwrap_or((&arg, ""));
            let number = |text: &str| text.parse::<u64>().map_err(|_| format!("{arg}: not a number"));
            match name {
                "--seed" => (parsed.seeds, parsed.is_one) = (vec![number(value)?], true),
                "--seeds" | "--bugs" | "--bank" => {
                    let (first, last) = value.split_once("..").unwrap_or((value, value));
                    let numbers: Vec<u64> = (number(first)?..=number(last)?).collect();
                    if numbers.is_empty() {
                        return Err(format!("{arg}: the last number is smaller than the first"));
                    }
                    if name == "--seeds" { parsed.seeds = numbers } else { parsed.bugs = numbers }
                }
                "--jobs" => parsed.jobs = usize::try_from(number(value)?).map_err(|_| "too many jobs")?.max(1),
                "--with" => parsed.with = value.split(',').map(Fault::named).collect::<Result<_, _>>()?,
                "--twice" => parsed.is_twice = true,
                "--debug" => parsed.is_debug = true,
                "--trace" => parsed.trace = Some(PathBuf::from(value)),
                // Arguments that cargo passes to every test.
                "--quiet" | "--nocapture" | "--test-threads" => {}
                _ => return Err(format!("{arg}: unknown")),
            }
        }
        if parsed.seeds.is_empty() {
            parsed.seeds = (1..=3).collect();
        }
        if !parsed.bugs.is_empty() && !Path::new(PLANTED_BUGS_FILE).is_file() {
            return Err("this source tree has no planted bugs: create one with jepsen/plant.sh".to_owned());
        }
        let with = std::mem::take(&mut parsed.with);
        parsed.seeds.retain(|seed| {
            let plan = Plan::of(*seed);
            with.iter().all(|fault| plan.may(*fault))
        });
        if parsed.seeds.is_empty() {
            return Err("none of these seeds enables all faults of --with: try more seeds".to_owned());
        }
        Ok(parsed)
    }
}

/// Runs the seeds, or searches for planted bugs.
pub fn main(args: &Args) -> ExitCode {
    match (args.is_one, args.bugs.is_empty()) {
        (true, _) => run_one(args),
        (false, true) => run_many(args),
        (false, false) => bugs(args),
    }
}

/// Runs one seed in this process.
fn run_one(args: &Args) -> ExitCode {
    let seed = args.seeds[0];
    os_random::seed_with(seed);
    let file = args.trace.as_ref().map(|path| File::create(path).expect("the trace file can be created"));
    let plan = Plan::of(seed);
    trace::begin(file, plan.names(), if args.is_debug { tracing::Level::DEBUG } else { tracing::Level::INFO });
    trace::line(format_args!("{plan:?}"));
    let folder = folder_of(seed);
    let began = cpu();
    let report = run::run(plan, &folder);
    let (hash, lines) = trace::end();
    std::fs::remove_dir_all(&folder).ok();
    let state = if report.failures.is_empty() { "passed" } else { "FAILED" };
    let seconds = report.elapsed.as_secs_f64();
    let cost = cpu() - began;
    println!(
        "seed {seed} {state} trace {hash} ({lines} lines), {seconds:.1} s in {cost:.1} s CPU, {} operations, {}",
        report.operations, report.faults
    );
    if report.failures.is_empty() {
        return ExitCode::SUCCESS;
    }
    for reason in &report.failures {
        println!("  {reason}");
    }
    if args.trace.is_none() {
        trace::last().iter().for_each(|line| print!("    {line}"));
    }
    ExitCode::FAILURE
}

/// Creates a folder for real files, in memory if possible: the simulation must not wait for a real disk.
fn folder_of(seed: u64) -> PathBuf {
    let shm = PathBuf::from("/dev/shm");
    let parent = if shm.is_dir() { shm } else { std::env::temp_dir() };
    let folder = parent.join(format!("coffer-sim-{}-{seed}", std::process::id()));
    // Remove the folder of a killed process with the same number.
    std::fs::remove_dir_all(&folder).ok();
    std::fs::create_dir_all(&folder).expect("the folder can be created");
    folder
}

/// CPU time of this process, in seconds.
fn cpu() -> f64 {
    let usage = nix::sys::resource::getrusage(nix::sys::resource::UsageWho::RUSAGE_SELF).expect("getrusage succeeds for the own process");
    let seconds = |time: nix::sys::time::TimeVal| time.tv_sec() as f64 + time.tv_usec() as f64 / 1e6;
    seconds(usage.user_time()) + seconds(usage.system_time())
}

struct Started {
    seed: u64,
    child: Child,
    at: Instant,
}

/// Result of a seed's process.
struct SeedResult {
    seed: u64,
    has_passed: bool,
    text: String,
    trace: String,
}

fn start(seed: u64, bug: Option<u64>) -> Started {
    let mut command = Command::new(std::env::current_exe().expect("the path of the executable is available"));
    command.arg(format!("--seed={seed}")).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
    if let Some(bug) = bug {
        command.env("COFFER_BUG", bug.to_string());
    }
    Started { seed, child: command.spawn().expect("a process can be started"), at: Instant::now() }
}

impl Started {
    /// Waits until the process exits, and kills it after the time limit.
    fn wait(mut self) -> SeedResult {
        let out = self.child.stdout.take().expect("stdout is piped");
        let reading = std::thread::spawn(move || BufReader::new(out).lines().map_while(Result::ok).collect::<Vec<_>>().join("\n"));
        let has_passed = loop {
            if let Some(status) = self.child.try_wait().expect("a child can be waited for") {
                break status.success();
            }
            if self.at.elapsed() > SEED_TIMEOUT {
                // The process may have exited in the meantime.
                let _ = self.child.kill();
            }
            std::thread::sleep(Duration::from_millis(50));
        };
        let text = reading.join().expect("reading does not panic");
        let trace = text.split("trace ").nth(1).and_then(|rest| rest.split(' ').next()).unwrap_or("none").to_owned();
        SeedResult { seed: self.seed, has_passed, text, trace }
    }
}

/// Runs each seed in a process of its own.
fn run_many(args: &Args) -> ExitCode {
    let (mut passed, mut failed) = (0, Vec::new());
    for batch in args.seeds.chunks(args.jobs.max(1)) {
        let run_all = || -> Vec<SeedResult> {
            let started: Vec<Started> = batch.iter().map(|seed| start(*seed, None)).collect();
            started.into_iter().map(Started::wait).collect()
        };
        let first = run_all();
        let again = if args.is_twice { run_all().into_iter().map(Some).collect() } else { first.iter().map(|_| None).collect::<Vec<_>>() };
        for (first, again) in first.iter().zip(again) {
            let is_same = again.as_ref().is_none_or(|again| again.trace == first.trace);
            let has_passed = first.has_passed && again.as_ref().is_none_or(|again| again.has_passed);
            println!("{}{}", first.text, if again.is_some() && is_same { ", same trace twice" } else { "" });
            if let Some(again) = again.filter(|_| !is_same) {
                println!("  seed {} is not deterministic: the traces of two runs are {} and {}", first.seed, first.trace, again.trace);
            }
            if has_passed && is_same {
                passed += 1;
            } else {
                println!("  repeat: make sim SEED={} ARGS=--trace=/tmp/sim.trace", first.seed);
                failed.push(first.seed);
            }
        }
    }
    println!("{passed} passed, {} failed{}", failed.len(), if failed.is_empty() { String::new() } else { format!(": {failed:?}") });
    if failed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Enables each planted bug in turn, and runs seeds until one fails. Bugs that no seed finds are reported but aren't an error: many are in
/// code that the simulator doesn't run.
fn bugs(args: &Args) -> ExitCode {
    let mut found_count = 0;
    for bug in &args.bugs {
        let began = Instant::now();
        let failing = args.seeds.iter().map(|seed| start(*seed, Some(*bug)).wait()).find(|result| !result.has_passed);
        let seconds = began.elapsed().as_secs();
        match failing {
            Some(result) => {
                found_count += 1;
                let reason = result.text.lines().nth(1).unwrap_or_default().trim();
                println!("bug {bug}: found by seed {} after {seconds} s: {reason}", result.seed);
            }
            None => println!("bug {bug}: not found by {} seeds in {seconds} s", args.seeds.len()),
        }
    }
    println!("{found_count} found, {} not found", args.bugs.len() - found_count);
    ExitCode::SUCCESS
}
