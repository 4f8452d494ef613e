//! Command line of the simulator: runs each seed in a process of its own and prints the results.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use nix::sys::resource::{Resource, setrlimit};

use crate::plan::{Fault, Plan};
use crate::{os_random, run, trace};
use jepsen::operators::script::Script;
use jepsen::operators::search::{self, ACTIONS_LINE, Coverage};

/// Text of `--help`.
pub const HELP: &str = "sim --seeds=1..20 [--twice] [--jobs=N]   runs seeds 1 to 20, with --twice also compares the traces of two runs; in parallel on all cores, or N at a time
    [--with=force,rotate]                only the seeds that enable all of these faults (tests/sim/plan.rs)
sim --seed=7 [--trace=FILE] [--debug]    runs one seed in this process
sim --operators --seeds=1..20            random operators instead of the scripted scenario; also with --seed and --bugs
    [--seed=7 --shrink[=TEXT]]           finds the shortest script that breaks the first promise of a seed, or the one with this text
    [--seed=7 --steps=3,10,11]           runs only these steps of a seed
sim --round-trips --seeds=1..2           compares the round trips of operations with the manual; odd seeds have the recommended settings
sim --bugs=1..20 [--seeds=1..20]         enables each planted bug and searches for a seed that finds it";

/// Limit of processor time for a seed. Real time depends on the machine's load.
const SEED_CPU_SECS_MAX: u64 = 600;
/// Limit of real time, for a seed that is blocked and so uses no processor.
const SEED_TIMEOUT: Duration = Duration::from_secs(3600);

/// Exists only in a source tree with planted bugs.
const PLANTED_BUGS_FILE: &str = "src/foundation/chaos/bugs.rs";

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
    /// Whether random operators replace the scripted scenario.
    has_operators: bool,
    /// Whether the gate on round trips replaces it.
    counts_round_trips: bool,
    /// The steps of the operators' script that run; all by default.
    steps: Option<Vec<usize>>,
    /// Part of the text of the promise for which the script is shrunk.
    shrink: Option<String>,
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
                "--operators" => parsed.has_operators = true,
                "--round-trips" => parsed.counts_round_trips = true,
                "--shrink" => parsed.shrink = Some(value.to_owned()),
                "--steps" => {
                    let steps = value.split_terminator(',').map(|step| step.parse().map_err(|_| format!("{arg}: not a number")));
                    parsed.steps = Some(steps.collect::<Result<_, _>>()?);
                }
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
        if (parsed.steps.is_some() || parsed.shrink.is_some()) && !(parsed.has_operators && parsed.is_one) {
            return Err("--steps and --shrink need --operators and --seed".to_owned());
        }
        if parsed.has_operators && !parsed.with.is_empty() {
            return Err("--with selects seeds of the scripted scenario, not of --operators".to_owned());
        }
        if parsed.counts_round_trips && (parsed.has_operators || !parsed.with.is_empty()) {
            return Err("--round-trips takes neither --operators nor --with".to_owned());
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
        (true, _) if args.shrink.is_some() => shrink(args),
        (true, _) => run_one(args),
        (false, true) => run_many(args),
        (false, false) => bugs(args),
    }
}

/// Runs one seed in this process.
fn run_one(args: &Args) -> ExitCode {
    let seed = args.seeds[0];
    // Fails only if the limit is already lower.
    setrlimit(Resource::RLIMIT_CPU, SEED_CPU_SECS_MAX, SEED_CPU_SECS_MAX).ok();
    os_random::seed_with(seed);
    let file = args.trace.as_ref().map(|path| File::create(path).expect("the trace file can be created"));
    let plan = if args.has_operators {
        let mut script = Script::of(seed);
        script.steps.retain(|step| args.steps.as_ref().is_none_or(|steps| steps.contains(&step.number)));
        Plan::of_operators(seed, script)
    } else if args.counts_round_trips {
        Plan::of_round_trips(seed)
    } else {
        Plan::of(seed)
    };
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
    if args.has_operators {
        println!("{ACTIONS_LINE} {}", report.actions.iter().map(|action| format!("{action:?}")).collect::<Vec<_>>().join(" "));
    }
    if report.failures.is_empty() {
        return ExitCode::SUCCESS;
    }
    for reason in &report.failures {
        println!("  {reason}");
    }
    if args.trace.is_none() && !args.has_operators && !args.counts_round_trips {
        trace::last().iter().for_each(|line| print!("    {line}"));
    }
    ExitCode::FAILURE
}

/// Creates a folder for real files, in memory if possible: the simulation must not wait for a real disk.
fn folder_of(seed: u64) -> PathBuf {
    let shm = PathBuf::from("/dev/shm");
    let parent = if shm.is_dir() { shm } else { std::env::temp_dir() };
    let folder = parent.join(format!("coffer-sim-{:07}-{seed}", std::process::id()));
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

fn start(args: &Args, seed: u64, bug: Option<u64>, steps: Option<&[usize]>) -> Started {
    let mut command = Command::new(std::env::current_exe().expect("the path of the executable is available"));
    command.arg(format!("--seed={seed}")).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
    command.args(args.has_operators.then_some("--operators")).args(steps.map(steps_flag));
    command.args(args.counts_round_trips.then_some("--round-trips"));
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
                if status.code().is_none() {
                    println!("seed {} has exceeded a time limit or crashed: {status}", self.seed);
                }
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
    let (next, results) = (AtomicUsize::new(0), Mutex::new((Vec::new(), Coverage::default())));
    let work = || {
        while let Some(seed) = args.seeds.get(next.fetch_add(1, Ordering::Relaxed)) {
            let first = start(args, *seed, None, None).wait();
            let again = args.is_twice.then(|| start(args, *seed, None, None).wait());
            let (failed, coverage) = &mut *results.lock().expect("no holder of this lock panics");
            coverage.add(&first.text);
            if !report(args, &first, again.as_ref()) {
                failed.push(*seed);
            }
        }
    };
    std::thread::scope(|scope| (0..args.jobs).for_each(|_| drop(scope.spawn(work))));
    let (mut failed, coverage) = results.into_inner().expect("no holder of this lock panics");
    failed.sort_unstable();
    if args.has_operators {
        println!("{}", coverage.summary());
    }
    let passed = args.seeds.len() - failed.len();
    println!("{passed} passed, {} failed{}", failed.len(), if failed.is_empty() { String::new() } else { format!(": {failed:?}") });
    if failed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Prints the result of a seed. Returns whether it has passed, with the same trace if it ran `again`.
fn report(args: &Args, first: &SeedResult, again: Option<&SeedResult>) -> bool {
    let is_same = again.is_none_or(|again| again.trace == first.trace);
    let has_passed = first.has_passed && again.is_none_or(|again| again.has_passed) && is_same;
    let text = if has_passed { first.text.lines().next().unwrap_or_default() } else { &first.text };
    println!("{text}{}", if again.is_some() && is_same { ", same trace twice" } else { "" });
    if let Some(again) = again.filter(|_| !is_same) {
        println!("  seed {} is not deterministic: the traces of two runs are {} and {}", first.seed, first.trace, again.trace);
    }
    if !has_passed {
        let flags = match (args.has_operators, args.counts_round_trips) {
            (true, _) => "'--operators --shrink'",
            (_, true) => "'--round-trips --trace=/tmp/sim.trace'",
            _ => "--trace=/tmp/sim.trace",
        };
        println!("  repeat: make sim SEED={} ARGS={flags}", first.seed);
    }
    has_passed
}

fn steps_flag(steps: &[usize]) -> String {
    format!("--steps={}", steps.iter().map(usize::to_string).collect::<Vec<_>>().join(","))
}

/// Prints the shortest script of a seed that breaks one of its promises.
fn shrink(args: &Args) -> ExitCode {
    let (seed, text) = (args.seeds[0], args.shrink.as_deref().unwrap_or_default());
    let complete = start(args, seed, None, None).wait();
    let Some(promise) = search::broken_promises(&complete.text).find(|promise| promise.contains(text)) else {
        println!("{}\nnothing to shrink: the seed breaks no such promise", complete.text);
        return ExitCode::SUCCESS;
    };
    println!("shrinking seed {seed} for {promise}");
    let mut shortest = complete.text.clone();
    let steps = search::shrink(|steps| {
        let result = start(args, seed, None, Some(steps)).wait();
        let fails = search::broken_promises(&result.text).any(|other| other == promise);
        if fails {
            println!("  {} steps", steps.len());
            shortest = result.text;
        }
        fails
    });
    println!("sites: {:?}\n{shortest}", Script::of(seed).sites);
    println!("  repeat: make sim SEED={seed} ARGS='--operators {} --trace=/tmp/sim.trace'", steps_flag(&steps));
    ExitCode::FAILURE
}

/// Enables each planted bug in turn, and runs seeds until one fails. Bugs that no seed finds are reported but aren't an error: many are in
/// code that the simulator doesn't run.
fn bugs(args: &Args) -> ExitCode {
    let mut found_count = 0;
    for bug in &args.bugs {
        let began = Instant::now();
        let failing = args.seeds.iter().map(|seed| start(args, *seed, Some(*bug), None).wait()).find(|result| !result.has_passed);
        let seconds = began.elapsed().as_secs();
        match failing {
            Some(result) => {
                found_count += 1;
                let reason = result.text.lines().nth(1 + usize::from(args.has_operators)).unwrap_or_default().trim();
                println!("bug {bug}: found by seed {} after {seconds} s: {reason}", result.seed);
            }
            None => println!("bug {bug}: not found by {} seeds in {seconds} s", args.seeds.len()),
        }
    }
    println!("{found_count} found, {} not found", args.bugs.len() - found_count);
    ExitCode::SUCCESS
}
