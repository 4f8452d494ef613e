//! The trial of a release: three distant sites with the recommended settings are upgraded under load. Then applications work while
//! machines and sites fail, and an operator undoes an accident, runs a drill and replaces a site.

mod application;
mod evidence;
mod faults;
mod operator;
mod resources;
mod set;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use crate::check::Verdict;
use crate::core::Rng;
use application::{Application, LEASE_TTL};
use evidence::Evidence;
use faults::Fault;
use resources::Samples;
use set::TrialSet;

/// A shorter trial ends before caches, logs and the history have filled, so its resources are not judged.
pub const STEADY_DURATION_MIN: Duration = Duration::from_secs(45 * 60);
/// The earlier release is usually a debug build, so only this many applications work during the upgrade.
const APPLICATIONS_DURING_UPGRADE: usize = 6;
/// Time without a fault, before each sample of the resources.
const CALM: Duration = Duration::from_secs(10);

/// A step that runs once, when this percentage of the time has passed.
const TASKS: [(u32, fn(&TrialSet) -> Result<(), String>); 3] = [(10, operator::undo), (20, operator::drill), (30, operator::replace_site)];

/// Configuration of a trial.
#[derive(Clone, Debug)]
pub struct TrialConfig {
    /// The program with which the set begins.
    pub earlier_program: PathBuf,
    /// The program under test.
    pub program: PathBuf,
    /// Round trip between two sites.
    pub round_trip: Duration,
    /// Time of the faults, after the upgrade.
    pub duration: Duration,
    /// Number of applications.
    pub applications: usize,
    /// Seed of the faults.
    pub seed: u64,
}

/// A trial whose processes have not started.
pub struct Trial {
    config: TrialConfig,
    set: TrialSet,
    evidence: Arc<Evidence>,
}

impl Trial {
    /// Creates the network and the configurations. The process must have left the machine's network before.
    ///
    /// # Errors
    /// If this machine lacks a feature.
    pub fn new(folder: &Path, config: TrialConfig) -> Result<Self, String> {
        Ok(Self { set: TrialSet::new(folder, &config)?, evidence: Arc::new(Evidence::create(folder)?), config })
    }

    /// Runs the trial. After a step that fails, the evidence so far is still judged.
    pub fn run(&self) -> Verdict {
        let mut samples = Samples::new(&self.set.world().folder);
        let steps = match self.run_steps(&mut samples) {
            Ok(faults) => Verdict::valid("steps", format!("an upgrade, an undo, a drill, a replaced site and {faults} faults")),
            Err(reason) => Verdict::invalid("steps", reason, Vec::new()),
        };
        let mut verdicts = vec![steps, self.set.judge_crashes()];
        verdicts.extend(self.evidence.judge());
        if self.config.duration >= STEADY_DURATION_MIN {
            verdicts.extend(samples.judge());
        }
        Verdict::all("trial", verdicts)
    }

    /// Returns the number of faults.
    fn run_steps(&self, samples: &mut Samples) -> Result<usize, String> {
        let set = &self.set;
        set.start()?;
        let login = application::install(set, &self.evidence)?;
        let mut applications = Vec::from_iter((0..self.config.applications).map(|number| Application::new(number, &login, &self.evidence)));

        let early = applications.len().min(APPLICATIONS_DURING_UPGRADE);
        self.under_load(&mut applications[..early], || operator::upgrade(set, &self.config.program))?;
        let faults = self.under_load(&mut applications, || self.inject_faults(samples))?;

        set.report("waiting for the last leases to expire");
        self.evidence.wait_for_revocations(3 * LEASE_TTL);
        set.report("restarting all nodes, and reading everything through each one");
        set.restart_all_at_once()?;
        set.world().clients.run(|| {
            scope(|scope| {
                for application in &mut applications {
                    scope.spawn(|| set.world().nodes().for_each(|node| application.verify(node)));
                }
            });
        });
        Ok(faults)
    }

    /// Runs `steps` while the applications work behind proxies of the installed program.
    fn under_load<T>(&self, applications: &mut [Application<'_>], steps: impl FnOnce() -> Result<T, String>) -> Result<T, String> {
        let _proxies = self.set.start_proxies()?;
        let is_stopped = AtomicBool::new(false);
        scope(|scope| {
            for application in applications {
                scope.spawn(|| self.set.world().clients.run(|| application.work(&is_stopped)));
            }
            sleep(CALM);
            let result = steps();
            is_stopped.store(true, Ordering::Relaxed);
            result
        })
    }

    fn inject_faults(&self, samples: &mut Samples) -> Result<usize, String> {
        let (began, duration) = (Instant::now(), self.config.duration);
        let mut rng = Rng::new(self.config.seed).fork("faults");
        let mut tasks = TASKS.iter().peekable();
        let mut faults = 0;
        while began.elapsed() < duration || tasks.peek().is_some() {
            Fault::draw(&mut rng, &self.set)?.inject(&self.set)?;
            faults += 1;
            if let Some((_, task)) = tasks.next_if(|(percent, _)| began.elapsed() >= duration * *percent / 100) {
                task(&self.set)?;
            }
            sleep(CALM);
            samples.take(&self.set, began.elapsed())?;
        }
        Ok(faults)
    }
}
