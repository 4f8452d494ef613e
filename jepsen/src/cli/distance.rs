//! `jepsen distance`: measurements between distant sites.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, ValueEnum};

use super::run::Program;
use crate::distance::{DistantSet, Transfer};
use crate::world::rule::{CERTAIN, Rule};
use crate::world::{Options, process};

const SECRETS_DEFAULT: usize = 150;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Scenario {
    /// Time from the loss of the primary to the next acknowledged write.
    Failover,
    /// A failover with one machine of each secondary turned off.
    SilentFailover,
    /// Traffic between three idle sites.
    Idle,
    /// The first copy of a new secondary.
    Copy,
    /// A secondary that returns.
    CatchUp,
    /// The lag of a secondary at 250 secrets per second.
    Lag,
    /// More writes than the lines carry. No site may take over.
    Saturate,
}

/// Measures real sites that are far apart. Fails if a site does not take over, does not catch up, or loses a write.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  jepsen distance silent-failover --balancers\n  jepsen distance catch-up --kbit 512 --secrets 150")]
pub struct Distance {
    scenario: Scenario,
    /// Round trip between two sites, in milliseconds.
    #[arg(long, default_value_t = 300, value_parser = clap::value_parser!(u64).range(..=5000))]
    round_trip: u64,
    /// Rate of each connection between two machines, in kbit/s. Default: unlimited.
    #[arg(long, value_parser = clap::value_parser!(u64).range(16..=10_000_000))]
    kbit: Option<u64>,
    /// Packets per thousand that are lost.
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u32).range(..=500))]
    loss: u32,
    /// Puts HAProxy before each site, and closes the cluster ports of its nodes to other sites.
    #[arg(long)]
    balancers: bool,
    /// Number of secrets of 10 kB that copy, catch-up, lag and saturate transfer. Default: 150.
    #[arg(long, value_parser = clap::builder::RangedU64ValueParser::<usize>::new().range(1..))]
    secrets: Option<usize>,
    /// Folder for the logs and data of the nodes.
    #[arg(long, default_value = "jepsen-runs/distance")]
    out: PathBuf,
    #[command(flatten)]
    program: Program,
}

impl Distance {
    /// Runs the scenario.
    pub fn run(self) -> ExitCode {
        let set = match self.create() {
            Ok(set) => set,
            Err(reason) => {
                eprintln!("{reason}");
                return ExitCode::from(super::BAD_INPUT);
            }
        };
        let result = self.measure(&set);
        process::end_all(&self.out.join("processes"));
        match result {
            Ok(figure) => {
                println!("{figure}\n1 passed, 0 failed");
                ExitCode::SUCCESS
            }
            Err(reason) => {
                println!("  {reason}\n0 passed, 1 failed");
                ExitCode::FAILURE
            }
        }
    }

    fn bytes_per_second(&self) -> u64 {
        self.kbit.unwrap_or(0) * 125
    }

    fn create(&self) -> Result<DistantSet, String> {
        let transfers_secrets = matches!(self.scenario, Scenario::Copy | Scenario::CatchUp | Scenario::Lag | Scenario::Saturate);
        if self.secrets.is_some() && !transfers_secrets {
            return Err("--secrets applies only to copy, catch-up, lag and saturate".to_owned());
        }
        let program = self.program.find()?;
        let folder = super::enter_folder(&self.out)?;
        let topology = match self.scenario {
            Scenario::Failover | Scenario::SilentFailover | Scenario::Idle => "P3+S3+S3",
            Scenario::Saturate => "P1+S1+S1",
            Scenario::Copy | Scenario::CatchUp | Scenario::Lag => "P1+S1",
        };
        let line =
            Rule { delay_us: self.round_trip * 500, loss: self.loss * (CERTAIN / 1000), rate: self.bytes_per_second(), ..Rule::default() };
        DistantSet::new(&folder, &Options { has_balancers: self.balancers, ..Options::new(&program, topology.parse()?) }, line)
    }

    fn measure(&self, set: &DistantSet) -> Result<String, String> {
        let secrets = self.secrets.unwrap_or(SECRETS_DEFAULT);
        Ok(match self.scenario {
            Scenario::Failover => format!("writes resumed after {:.1?}", set.fail_over(false)?),
            Scenario::SilentFailover => format!("writes resumed after {:.1?}", set.fail_over(true)?),
            Scenario::Idle => format!("{} bytes per second between the sites", set.idle_traffic()?),
            Scenario::Copy => self.describe(set.copy(secrets)?),
            Scenario::CatchUp => self.describe(set.catch_up(secrets)?),
            Scenario::Lag => {
                let lags = set.lag(secrets)?;
                let [p50, p99, max] = [50, 99, 100].map(|percent| lags[(lags.len() - 1) * percent / 100]);
                format!("lag: p50 {p50:.0?}, p99 {p99:.0?}, at most {max:.0?}")
            }
            Scenario::Saturate => format!("no failover in {:.1?}", set.saturate(secrets)?),
        })
    }

    fn describe(&self, Transfer { payload_bytes, line_bytes, time }: Transfer) -> String {
        let figures = format!("{payload_bytes} bytes of secrets in {time:.1?}, as {line_bytes} bytes of packets");
        let capacity = u128::from(self.bytes_per_second()) * time.as_millis() / 1000;
        match (u128::from(payload_bytes) * 100).checked_div(capacity) {
            Some(percent) => format!("{figures}: secrets fill {percent} % of the line"),
            None => figures,
        }
    }
}
