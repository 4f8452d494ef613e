//! Interleaved rounds: measure the machine, run Coffer and the peers in turn, measure the machine again. Results are medians over rounds in
//! which the machine's performance was constant.

use std::cell::Cell;

use crate::cluster::System;
use crate::probe::{self, Probe, median};
use crate::result::{CaseRun, Measurement, MetricResult, TableRow};
use crate::stage::BenchContext;

/// Maximum number of additional rounds that replace invalid ones.
const EXTRA_MAX: u32 = 3;

/// Runs of all rounds of a metric.
#[derive(Default)]
pub struct Rounds {
    pub turns: Vec<CaseRun>,
    pub probes: Vec<Probe>,
    pub notes: Vec<String>,
    absent: Vec<(System, String)>,
    /// Whether to include invalid rounds, for quick runs and single rounds.
    forgiving: bool,
    /// Whether another metric with the same rounds has reported the raw numbers.
    told: Cell<bool>,
}

/// Runs `turn` for each of `systems`, by default twice per round. A failed run is recorded as invalid.
///
/// # Errors
/// If the machine cannot be measured.
pub fn interleaved(
    stage: &BenchContext,
    systems: &[System],
    turn: impl FnMut(System) -> anyhow::Result<Vec<CaseRun>>,
) -> anyhow::Result<Rounds> {
    in_rounds(stage, systems, stage.settings.runs as usize, turn)
}

/// Like [`interleaved`], but once per round, for runs that take minutes.
///
/// # Errors
/// If the machine cannot be measured.
pub fn slowly(
    stage: &BenchContext,
    systems: &[System],
    turn: impl FnMut(System) -> anyhow::Result<Vec<CaseRun>>,
) -> anyhow::Result<Rounds> {
    in_rounds(stage, systems, 1, turn)
}

/// Runs `turn` once for each of `systems`, for runs that are too long to repeat. The results count even if the machine's performance changed, and
/// the notes report the change.
///
/// # Errors
/// If the machine cannot be measured.
pub fn once(
    stage: &BenchContext,
    systems: &[System],
    mut turn: impl FnMut(System) -> anyhow::Result<Vec<CaseRun>>,
) -> anyhow::Result<Rounds> {
    let mut rounds = Rounds { forgiving: true, ..Rounds::among(stage, systems) };
    stage.bar.set_length(stage.present(systems).len() as u64);
    rounds.round(stage, systems, 0, 1, &mut turn);
    anyhow::ensure!(!rounds.probes.is_empty(), "{}", rounds.notes.join("; "));
    Ok(rounds)
}

fn in_rounds(
    stage: &BenchContext,
    systems: &[System],
    places: usize,
    mut turn: impl FnMut(System) -> anyhow::Result<Vec<CaseRun>>,
) -> anyhow::Result<Rounds> {
    let wanted = stage.settings.rounds;
    let mut rounds = Rounds::among(stage, systems);
    stage.bar.set_length(u64::from(wanted) * (places * stage.present(systems).len()) as u64);
    let (mut valid, mut round) = (0, 0);
    while valid < wanted && round < wanted + EXTRA_MAX {
        valid += u32::from(rounds.round(stage, systems, round, places, &mut turn));
        round += 1;
        if stage.settings.quick {
            break;
        }
    }
    anyhow::ensure!(!rounds.probes.is_empty(), "{}", rounds.notes.join("; "));
    Ok(rounds)
}

/// Turns a panic of the launcher into an error, so that the other systems are still measured.
///
/// # Errors
/// If `measure` fails or panics.
pub fn catch_panic<T>(measure: impl FnOnce() -> anyhow::Result<T>) -> anyhow::Result<T> {
    std::panic::catch_unwind(std::panic::AssertUnwindSafe(measure)).unwrap_or_else(|payload| {
        let text = payload.downcast_ref::<String>().map(String::as_str).or_else(|| payload.downcast_ref::<&str>().copied());
        anyhow::bail!("{}", text.unwrap_or("panic"))
    })
}

/// Prefix of the reason for runs that are invalid only because the machine's performance changed.
pub const NOISE: &str = "the machine changed";

impl Rounds {
    fn among(stage: &BenchContext, systems: &[System]) -> Self {
        stage.bar.set_position(0);
        let absent = systems.iter().filter_map(|system| Some((*system, stage.absence(*system)?))).collect();
        Self { absent, forgiving: stage.settings.quick, ..Self::default() }
    }

    /// Measures the machine, runs each system `places` times in turn, and measures again. Returns whether the performance was constant. A
    /// failed measurement counts as constant.
    fn round(
        &mut self,
        stage: &BenchContext,
        systems: &[System],
        round: u32,
        places: usize,
        turn: &mut impl FnMut(System) -> anyhow::Result<Vec<CaseRun>>,
    ) -> bool {
        let present = stage.present(systems);
        stage.show_progress("probe");
        let before = match probe::take(&stage.scratch) {
            Ok(before) => before,
            Err(error) => {
                self.notes.push(format!("round {round} was not begun: {error:#}"));
                return false;
            }
        };
        let from = self.turns.len();
        for place in 0..places * present.len() {
            let system = present[place % present.len()];
            let kept = stage.folders.created();
            let made = catch_panic(|| turn(system)).unwrap_or_else(|error| {
                let text = format!("{error:#}");
                self.notes.push(format!("round {round}: {} failed: {text}", system.name()));
                vec![CaseRun { system: system.name().into(), void: Some(text), ..CaseRun::default() }]
            });
            let place = u32::try_from(place).expect("a few");
            self.turns.extend(made.into_iter().map(|turn| CaseRun { round, place, ..turn }));
            if let Err(error) = stage.folders.sweep(kept) {
                self.notes.push(format!("round {round}: what {} stored could not be removed: {error:#}", system.name()));
            }
            stage.bar.inc(1);
        }
        stage.show_progress("probe");
        let after = probe::take(&stage.scratch);
        let differs = match &after {
            Ok(after) => before.differs(after),
            Err(error) => Some(format!("{error:#}")),
        };
        if let Some(what) = &differs {
            self.notes.push(format!("round {round} is void: {what}"));
            for turn in &mut self.turns[from..] {
                turn.void.get_or_insert_with(|| format!("{NOISE}: {what}"));
            }
        }
        self.probes.push(before);
        self.probes.extend(after.ok());
        differs.is_none()
    }

    /// Returns the median of a value over all valid runs, or the reason why it is missing.
    pub fn reading(&self, system: System, case: &str, value: &str) -> Measurement {
        self.reading_by(median, system, case, value)
    }

    /// Like [`Rounds::reading`], with `sum_up` instead of the median.
    pub fn reading_by(&self, sum_up: impl FnOnce(&mut [f64]) -> f64, system: System, case: &str, value: &str) -> Measurement {
        if let Some((_, why)) = self.absent.iter().find(|(absent, _)| *absent == system) {
            return Measurement::Not(format!("missing: {why}"));
        }
        let turns: Vec<&CaseRun> = self.counting(system, case).collect();
        let mut values: Vec<f64> = turns.iter().filter_map(|turn| turn.values.get(value).copied()).collect();
        if values.is_empty() {
            let of_system = self.turns.iter().filter(|turn| turn.system == system.name() && (turn.case == case || turn.case.is_empty()));
            let why = of_system.filter_map(|turn| turn.void.clone()).next_back();
            return Measurement::Not(why.unwrap_or_else(|| "not measured".into()));
        }
        Measurement::Value(sum_up(&mut values))
    }

    /// Returns a table row with the median of `value` for Coffer and each of `peers`.
    pub fn line(&self, case: &str, value: &str, unit: &str, higher_is_better: bool, peers: &[System]) -> TableRow {
        let line = TableRow::new(case, unit, higher_is_better, self.reading(System::Coffer, case, value));
        peers.iter().fold(line, |line, peer| line.peer(peer.name(), self.reading(*peer, case, value)))
    }

    /// Returns raw numbers and notes without rows. If several metrics share the rounds, only the first one contains the numbers.
    pub fn measured(&self) -> MetricResult {
        let notes = self.notes.clone();
        if self.told.replace(true) {
            return MetricResult { notes, ..MetricResult::default() };
        }
        MetricResult { turns: self.turns.clone(), probes: self.probes.clone(), notes, ..MetricResult::default() }
    }

    /// Returns the valid runs of a case.
    pub fn counting(&self, system: System, case: &str) -> impl Iterator<Item = &CaseRun> {
        let counts = |turn: &&CaseRun| turn.void.as_ref().is_none_or(|why| self.forgiving && why.starts_with(NOISE));
        self.turns.iter().filter(move |turn| turn.system == system.name() && turn.case == case).filter(counts)
    }

    /// Returns the median of a number over all measurements of the machine.
    pub fn probed(&self, number: impl Fn(&Probe) -> f64) -> f64 {
        median(&mut self.probes.iter().map(number).collect::<Vec<_>>())
    }
}
