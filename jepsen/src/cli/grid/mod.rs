//! `jepsen grid`: kills the active node and a standby at each failpoint of the product, at the first and at later hits.
//!
//! The grid is divided into batches. Each is a run in a process and a folder of its own, with its own verdict: memory grows with the
//! length of a run, and a lost cluster only affects its batch.

mod batch;
mod cells;
mod plan;
mod table;

use std::path::PathBuf;
use std::process::{ExitCode, Stdio};
use std::time::Instant;

use clap::Args;

use super::BAD_INPUT;
use super::child_runs::ChildRuns;
use super::run::{Program, conclude, execute};
use crate::core::Rng;
use crate::nemesis::fault::Fault;
use crate::work::run::RunConfig;
use crate::world::chaos::failpoints;
use crate::world::topo::Topology;
use batch::Batch;
use cells::Cell;

/// Failpoints of the initialization, which cannot be armed before it.
const NOT_WHILE_RUNNING: &[&str] = &["init-commit.before", "init-commit.after"];
/// Maximum number of cells in a batch. `set` lists all of its elements repeatedly, so history and checking time grow with the square of
/// the run's length. Two clusters, one of which is filled again, take five minutes for this number.
const CELLS: usize = 24;

/// Kills nodes at each failpoint under load, and checks what clients see.
#[derive(Debug, Args)]
pub struct Grid {
    /// Uses the failpoints of a test build. Required: there is no other grid.
    #[arg(long)]
    failpoints: bool,
    /// Only these failpoints, separated by commas. Default: all.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Numbers of the hits at which nodes are killed.
    #[arg(long, value_delimiter = ',', default_value = "1,3")]
    hits: Vec<u32>,
    /// Number of nodes, or two clusters (P3+S3).
    #[arg(long, default_value = "3")]
    topo: String,
    /// Concurrent faults that lead to the failpoints: role, forced, revoke, reseed. They need suitable workloads, such as fence,converge
    /// for role changes.
    #[arg(long, value_delimiter = ',')]
    with: Vec<String>,
    /// Workloads, separated by commas.
    #[arg(long, value_delimiter = ',', default_value = "register,set,uses,lease,policy,audit,seal")]
    workload: Vec<String>,
    /// Seed of the order.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Operations per second.
    #[arg(long, default_value_t = 200.0)]
    rate: f64,
    /// Folder for all files, with one folder per batch.
    #[arg(long, default_value = "jepsen-runs/grid")]
    out: PathBuf,
    /// Maximum number of cells in a batch. Memory and checking time grow with its square.
    #[arg(long, default_value_t = CELLS)]
    batch: usize,
    /// Continues an interrupted grid with this batch. All other arguments must be the same.
    #[arg(long, value_name = "K", default_value_t = 1)]
    from: usize,
    /// Runs only this batch, and prints its complete verdict.
    #[arg(long, value_name = "K")]
    alone: Option<usize>,
    #[command(flatten)]
    program: Program,
}

/// The batches of a grid.
struct GridPlan {
    topology: Topology,
    meanwhile: Vec<Fault>,
    cells: Vec<Cell>,
}

impl Grid {
    /// Runs the grid, and prints which failpoints were hit.
    pub fn run(self) -> ExitCode {
        let done = self.ready().and_then(|ready| match self.alone {
            Some(number) => self.one(&ready, number),
            None => self.all(&ready),
        });
        done.unwrap_or_else(|why| {
            eprintln!("{why}");
            ExitCode::from(BAD_INPUT)
        })
    }

    fn ready(&self) -> Result<GridPlan, String> {
        if !self.failpoints {
            return Err("say which grid: --failpoints".to_owned());
        }
        let known = failpoints();
        if let Some(unknown) = self.only.iter().find(|name| !known.contains(&name.as_str())) {
            return Err(format!("no failpoint `{unknown}`: there are {}", known.join(", ")));
        }
        let is_asked =
            |name: &&str| !NOT_WHILE_RUNNING.contains(name) && (self.only.is_empty() || self.only.iter().any(|only| only == name));
        let places: Vec<&str> = known.into_iter().filter(is_asked).collect();
        let topology: Topology = self.topo.parse()?;
        let meanwhile = plan::meanwhile(&self.with, &topology)?;
        let cells = cells::cells(&places, &self.hits, &topology, &mut Rng::new(self.seed).fork("grid"));
        let last = cells::batches(&cells, self.batch).len();
        match [Some(self.from), self.alone].into_iter().flatten().find(|number| !(1..=last).contains(number)) {
            Some(number) => Err(format!("there is no batch {number}: {} cells make {last}", cells.len())),
            None => Ok(GridPlan { topology, meanwhile, cells }),
        }
    }

    /// Runs a batch in this process.
    fn one(&self, ready: &GridPlan, number: usize) -> Result<ExitCode, String> {
        let rng = Rng::new(self.seed).fork(&format!("batch {number}"));
        let cells = cells::batches(&ready.cells, self.batch)[number - 1];
        let plan = plan::plan(cells, &ready.meanwhile, &ready.topology, rng.fork("plan"));
        let seconds = plan.hands[0].last().map_or(0, |act| (act.at_ms + act.for_ms) / 1000 + 1);
        // Each batch has another seed for its clients.
        let seed = rng.fork("run").below(1_000_000_000);
        let config = RunConfig {
            workloads: self.workload.clone(),
            plan: Some(plan),
            seconds,
            rate: self.rate,
            // Causes snapshots and purges, which have failpoints too.
            storage: "  snapshot_threshold = 100\n  trailing_logs = 10\n".to_owned(),
            ..RunConfig::new(self.program.find()?, ready.topology.clone(), seed, self.folder(number))
        };
        execute(&config).map(|verdict| conclude(&verdict))
    }

    fn folder(&self, number: usize) -> PathBuf {
        self.out.join(format!("{number:03}"))
    }

    /// Returns an error if a batch has been run already.
    fn must_be_free(&self, count: usize) -> Result<(), String> {
        let has_verdict = |number: &usize| batch::has_verdict(&self.folder(*number));
        let Some(taken) = (self.from..=count).find(has_verdict) else { return Ok(()) };
        let next = (taken..=count).find(|number| !has_verdict(number));
        let way = next.map(|next| format!("go on with --from {next}, or ")).unwrap_or_default();
        Err(format!("{} has its verdict already: {way}choose another --out", self.folder(taken).display()))
    }

    /// Runs each batch in a process of its own, and prints the result of all.
    fn all(&self, ready: &GridPlan) -> Result<ExitCode, String> {
        self.program.find()?;
        let parts = cells::batches(&ready.cells, self.batch);
        let (count, child_runs) = (parts.len(), ChildRuns::new()?);
        self.must_be_free(count)?;
        println!("seed {}: {} cells in {count} batches in {}", self.seed, ready.cells.len(), self.out.display());
        let before = parts.iter().take(self.from - 1).enumerate();
        let mut batches: Vec<Batch> = before.map(|(n, cells)| Batch::read(n + 1, &self.folder(n + 1), cells)).collect();
        let begin = Instant::now();
        for (number, cells) in (1..).zip(parts).skip(self.from - 1) {
            batch::make_room(&self.folder(number))?;
            let began = Instant::now();
            // The folder has the output. Progress and errors are printed.
            child_runs
                .run(ChildRuns::itself()?.args(std::env::args_os().skip(1)).args(["--alone", &number.to_string()]).stdout(Stdio::null()))?;
            let batch = Batch::read(number, &self.folder(number), cells);
            let left = begin.elapsed().as_secs_f64() / (number + 1 - self.from) as f64 * (count - number) as f64 / 60.0;
            println!("{batch}  {:>4} s, {left:.0} minutes left", began.elapsed().as_secs());
            let has_verdict = batch.valid.is_some();
            batches.push(batch);
            if child_runs.is_interrupted() {
                let next = number + usize::from(has_verdict);
                println!("stopped{}", if next > count { String::new() } else { format!(": --from {next} goes on") });
                break;
            }
            if number == self.from && !has_verdict {
                return Err("the first batch has no verdict: the others would have none either".to_owned());
            }
        }
        print!("{}", table::table(&batches));
        Ok(ExitCode::from(batch::code(&batches)))
    }
}
