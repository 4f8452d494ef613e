//! Context of the metrics: settings, available systems, scratch folder and progress display.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use anyhow::Context;
use coffer_testkit::Postgres;
use indicatif::{ProgressBar, ProgressStyle};

use crate::args::Args;
use crate::cluster::vault::{Program, VaultCluster};
use crate::cluster::{Cluster, ClusterConfig, System, coffer, etcd, openbao, programs};
use crate::load::plan::{LoadModel, Plan, Target, Work};
use crate::machine::block_device;
use crate::result::Settings;
use crate::rounds::Rounds;
use crate::scratch::Scratch;

/// Context that all metrics share.
pub struct BenchContext {
    pub settings: Settings,
    /// Folder on the measured disk. Removed at the end.
    pub scratch: PathBuf,
    /// Folder of this disk below `/sys`.
    pub device: Option<PathBuf>,
    programs: BTreeMap<System, Result<PathBuf, String>>,
    pub bar: ProgressBar,
    is_watched: bool,
    /// Data folders of the clusters.
    pub folders: Scratch,
    /// Rounds that several metrics share.
    pub kv_writes: RefCell<Option<Rc<Rounds>>>,
}

const COMMON_SETTINGS: &str = "all on loopback: plain to clients, TLS between nodes, no audit unless said, a service token";

impl BenchContext {
    pub fn new(args: &Args, scratch: &Path) -> Self {
        let seconds = args.seconds.unwrap_or(if args.quick { 2.0 } else { 5.0 });
        let find = |system: System, found: anyhow::Result<PathBuf>| {
            let is_out = args.without.iter().any(|name| name == system.name());
            let found = if is_out { Err("left out by --without".into()) } else { found.map_err(|error| format!("{error:#}")) };
            (system, found)
        };
        let bar = ProgressBar::new(1);
        bar.set_style(
            ProgressStyle::with_template("{prefix:>14} [{bar:30}] {pos:>3}/{len} {msg} ({elapsed})").expect("the template is valid"),
        );
        bar.enable_steady_tick(Duration::from_millis(500));
        Self {
            settings: Settings {
                quick: args.quick,
                rounds: args.rounds.unwrap_or(if args.quick { 1 } else { 5 }),
                runs: args.runs.unwrap_or(if args.quick { 1 } else { 2 }),
                seconds,
                warm_up_seconds: seconds / 6.0,
                keys: if args.quick { 1000 } else { 10_000 },
                value_bytes: 256,
                nodes: crate::cluster::NODES,
                alike: COMMON_SETTINGS,
            },
            scratch: scratch.into(),
            device: block_device(scratch),
            programs: BTreeMap::from([
                (System::Coffer, Ok(coffer::binary())),
                find(System::OpenBao, openbao::binary()),
                find(System::Etcd, etcd::binary()),
                find(System::Vault, programs::program("COFFER_BENCH_VAULT", "vault")),
                find(System::Postgres, Postgres::find("postgres").context("no `postgres` found; scripts/peers.sh installs it")),
            ]),
            is_watched: !bar.is_hidden(),
            bar,
            folders: Scratch::new(scratch),
            kv_writes: RefCell::new(None),
        }
    }

    /// Returns the available systems among `wanted`.
    pub fn present(&self, wanted: &[System]) -> Vec<System> {
        wanted.iter().copied().filter(|system| self.programs[system].is_ok()).collect()
    }

    /// Returns the path of a system's binary.
    ///
    /// # Errors
    /// If the system is not available.
    pub fn binary(&self, system: System) -> anyhow::Result<&Path> {
        self.programs[&system].as_deref().map_err(|why| anyhow::anyhow!("{why}"))
    }

    /// Returns the reason why a system is missing. `None` if it is available.
    pub fn absence(&self, system: System) -> Option<String> {
        self.programs[&system].as_ref().err().cloned()
    }

    /// Returns the version of each system, or the reason why it is missing.
    pub fn versions(&self) -> BTreeMap<String, String> {
        let version = |(system, found): (&System, &Result<PathBuf, String>)| {
            let said = match (system, found) {
                (_, Err(why)) => return (system.name().to_owned(), format!("missing: {why}")),
                (System::Coffer, _) => coffer::version(),
                (System::OpenBao | System::Vault, Ok(binary)) => openbao::version(binary),
                (System::Etcd, Ok(binary)) => etcd::version(binary),
                (System::Postgres, Ok(binary)) => programs::first_line_of(binary, &["--version"]),
            };
            (system.name().to_owned(), said.unwrap_or_else(|error| format!("{error:#}")))
        };
        self.programs.iter().map(version).collect()
    }

    /// Starts a cluster in a new folder.
    ///
    /// # Errors
    /// If the system is not available, or does not start.
    pub fn start(&self, system: System, audit: bool) -> anyhow::Result<Box<dyn Cluster>> {
        let binary = self.binary(system)?;
        let wanted = ClusterConfig {
            folder: self.folders.subfolder(system.name()),
            name: system.name().into(),
            audit,
            lines: String::new(),
            nodes: None,
        };
        self.show_progress(&format!("{}: start three nodes", system.name()));
        Ok(match system {
            System::Coffer => Box::new(coffer::start(&wanted)?),
            System::OpenBao => Box::new(openbao::start(binary, &wanted)?),
            System::Etcd => Box::new(etcd::start(binary, &wanted)?),
            System::Vault => Box::new(VaultCluster::start(&Program::vault(binary), &wanted)?),
            System::Postgres => anyhow::bail!("PostgreSQL forms no cluster"),
        })
    }

    /// Returns the configuration of a cluster of one node, in a new folder.
    pub fn single_node(&self, name: &str) -> ClusterConfig {
        ClusterConfig { folder: self.folders.subfolder(name), name: name.into(), nodes: Some(1), ..ClusterConfig::default() }
    }

    /// Returns the plan of a write load with the settings of this run.
    pub fn write_plan(&self, target: Target, pace: LoadModel, clients: u32) -> Plan {
        let Settings { keys, value_bytes, warm_up_seconds, seconds, .. } = self.settings;
        Plan {
            targets: vec![target],
            work: Work::Write,
            pace,
            clients,
            keys,
            value_bytes,
            warm_up_seconds,
            seconds,
            until_killed: false,
            ledger: None,
        }
    }

    /// Displays the current step.
    pub fn show_progress(&self, text: &str) {
        self.bar.set_message(text.to_owned());
        if !self.is_watched {
            eprintln!("{}: {text}", self.bar.prefix());
        }
    }
}
