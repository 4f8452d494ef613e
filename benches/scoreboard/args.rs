//! Command line arguments.

use std::path::PathBuf;

use clap::{Parser, Subcommand};

const EXAMPLES: &str = "\
Examples:
  make bench                                        everything: some hours
  make bench ARGS=\"--only kv-write --quick\"         one metric, one short round: is it working?
  make bench ARGS=\"--only transit,restart --rounds 7\"
  make bench ARGS=--list
  make bench ARGS=--publish                         the run of a release, about half an hour; then `make docs`";

/// The metrics by which a user chooses or sizes Coffer.
const PUBLISHED_METRICS: [&str; 11] =
    ["kv-write", "kv-latency", "kv-disk", "lag", "failover", "growth", "headline", "peer-lag", "recommended", "distant-write", "fan-out"];
const PUBLISHED_FOLDER: &str = "benches/results";

/// Compares Coffer with Vault, OpenBao and etcd. Prints the scoreboard and saves it.
#[derive(Parser, Debug)]
#[command(name = "scoreboard", after_help = EXAMPLES)]
pub struct Args {
    /// Print the available metrics and exit.
    #[arg(long)]
    pub list: bool,
    /// Measure only these metrics, by name or number.
    #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
    pub only: Vec<String>,
    /// One round, two seconds per case, and fewer keys: checks that everything works, without meaningful numbers.
    #[arg(long)]
    pub quick: bool,
    /// Measure the published metrics, and replace the results in benches/results. Needs a commit without changes, and all peers.
    #[arg(long, conflicts_with_all = ["only", "quick", "rounds", "runs", "seconds", "without", "out"])]
    pub publish: bool,
    /// Runs of each system in a round, for metrics whose runs are short. Default: 2.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=10))]
    pub runs: Option<u32>,
    /// Number of valid rounds.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=100))]
    pub rounds: Option<u32>,
    /// Seconds to measure each case, after a warm-up of a sixth of that.
    #[arg(long, value_name = "N", value_parser = seconds)]
    pub seconds: Option<f64>,
    /// Systems to leave out.
    #[arg(long, value_name = "NAME,…", value_delimiter = ',', value_parser = ["vault", "openbao", "etcd", "postgresql"])]
    pub without: Vec<String>,
    /// Folder for results.
    #[arg(long, value_name = "DIR", default_value = "bench-runs")]
    pub out: PathBuf,
    /// Folder for the clusters' data. Its disk is measured.
    #[arg(long, value_name = "DIR")]
    pub scratch: Option<PathBuf>,
    /// Passed by cargo.
    #[arg(long, hide = true)]
    pub bench: bool,
    #[command(subcommand)]
    pub part: Option<Part>,
}

impl Args {
    /// Replaces `--publish` with the arguments that it stands for.
    pub fn expanded(self) -> Self {
        if !self.publish {
            return self;
        }
        let only = PUBLISHED_METRICS.map(str::to_owned).to_vec();
        Self { only, rounds: Some(3), runs: Some(1), seconds: Some(2.0), out: PUBLISHED_FOLDER.into(), ..self }
    }
}

/// Parts that the scoreboard starts as separate processes.
#[derive(Subcommand, Debug)]
pub enum Part {
    /// Load generator. Reads a plan from standard input and writes events to standard output.
    #[command(hide = true)]
    Load,
    /// Measures the current performance of the machine.
    Probe {
        /// Folder on the disk to measure.
        folder: PathBuf,
    },
    /// One of three processes that sync at the same time.
    #[command(hide = true)]
    Syncs {
        /// Folder on the disk to measure.
        folder: PathBuf,
        /// Duration.
        seconds: f64,
    },
    /// Simulates a wide-area network to these addresses. Reads commands from standard input.
    #[command(hide = true)]
    Wan {
        /// Target address of each listener.
        far: Vec<String>,
    },
    /// Writes markers on the primary.
    #[command(hide = true)]
    Marker,
    /// Reads the markers on a secondary.
    #[command(hide = true)]
    Watcher,
}

fn seconds(text: &str) -> Result<f64, String> {
    let seconds: f64 = text.parse().map_err(|_| "not a number of seconds".to_owned())?;
    if (0.1..=3600.0).contains(&seconds) { Ok(seconds) } else { Err("from 0.1 to 3600".to_owned()) }
}
