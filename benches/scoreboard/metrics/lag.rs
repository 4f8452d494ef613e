//! Metric 12: end-to-end replication lag at several write rates and network delays.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use crate::cluster::pair::Pair;
use crate::cluster::{Cluster, System};
use crate::lag::samples::Lags;
use crate::lag::status::{LagReportError, StatusPoller};
use crate::lag::{LagProbe, READS_PER_S};
use crate::load::generator::generate;
use crate::load::latencies::quantile;
use crate::load::plan::{Event, LoadModel, Outcome, Plan, Work};
use crate::metric::Metric;
use crate::probe::Probe;
use crate::result::{CaseRun, Measurement, MetricResult, Plot, Series, TableRow};
use crate::rounds::{Rounds, interleaved};
use crate::stage::BenchContext;
use crate::wan::Counts;

/// Number of clients for the load.
const CLIENTS: u32 = 64;
/// Timeout for the secondary to be in sync after or before a case.
const CATCH_UP: Duration = Duration::from_secs(120);
/// Number of points in a plot of lag over time.
const PLOT_POINTS: usize = 200;

/// Write rate on the primary.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Speed {
    /// Percentage of the maximum for [`CLIENTS`] clients.
    Percent(u32),
    /// Maximum rate.
    Most,
}

/// A network and a write rate.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Case {
    one_way_ms: u64,
    loss: f64,
    speed: Speed,
}

impl Case {
    fn line(&self) -> String {
        let loss = if self.loss > 0.0 { format!(", {} % lost", self.loss * 100.0) } else { String::new() };
        format!("{} ms one way{loss}", self.one_way_ms)
    }
    fn rate(&self) -> String {
        match self.speed {
            Speed::Percent(percent) => format!("{percent} % of maximum"),
            Speed::Most => "maximum".into(),
        }
    }
    fn name(&self) -> String {
        format!("{}, {}", self.line(), self.rate())
    }
}

fn cases(quick: bool) -> Vec<Case> {
    let case = |one_way_ms, loss, speed| Case { one_way_ms, loss, speed };
    let (most, half) = (Speed::Most, Speed::Percent(50));
    if quick {
        return vec![case(0, 0.0, half), case(20, 0.001, half), case(80, 0.0, half), case(80, 0.0, most)];
    }
    let all_rates = [Speed::Percent(10), half, Speed::Percent(80), most];
    let mut cases: Vec<Case> = [0, 20, 80].into_iter().flat_map(|ms| all_rates.map(|speed| case(ms, 0.0, speed))).collect();
    cases.push(case(20, 0.001, half));
    cases
}

pub struct Lag;

impl Metric for Lag {
    fn number(&self) -> u8 {
        12
    }
    fn name(&self) -> &'static str {
        "lag"
    }
    fn title(&self) -> &'static str {
        "Replication lag: from the primary's response until the secondary returns the value"
    }
    fn run(&self, stage: &BenchContext) -> anyhow::Result<MetricResult> {
        let mut bench = Bench { stage, pair: Pair::start(stage)?, series: RefCell::default() };
        bench.fill()?;
        let rounds = interleaved(stage, &[System::Coffer], |_| bench.turn())?;
        let cases = cases(stage.settings.quick);
        let lines = cases.iter().flat_map(|case| lines(&rounds, case)).collect();
        let mut notes = rounds.notes.clone();
        notes.push(format!(
            "lags are too large by up to {} ms and one read; both clusters, the load and the relay share this machine's cores",
            1000.0 / READS_PER_S
        ));
        notes.push(crate::prompt::priority_note());
        notes.extend(cases.iter().filter_map(|case| status_note(&rounds, case)));
        let plots = plots(&rounds, &cases, &bench.series.borrow());
        Ok(MetricResult { lines, plots, notes, turns: rounds.turns, probes: rounds.probes, ..MetricResult::default() })
    }
}

type OverTime = Vec<(String, Vec<(f64, f64)>)>;

struct Bench<'s> {
    stage: &'s BenchContext,
    pair: Pair,
    /// Lag over time in the last run of each case.
    series: RefCell<OverTime>,
}

impl Bench<'_> {
    fn plan(&self, work: Work, pace: LoadModel) -> anyhow::Result<Plan> {
        let settings = &self.stage.settings;
        Ok(Plan {
            targets: vec![self.pair.primary.target()?],
            work,
            pace,
            clients: CLIENTS,
            keys: settings.keys,
            value_bytes: settings.value_bytes,
            warm_up_seconds: settings.warm_up_seconds,
            seconds: settings.seconds / 2.0,
            until_killed: false,
            ledger: None,
        })
    }

    fn fill(&self) -> anyhow::Result<()> {
        self.stage.show_progress(&format!("write {} keys", self.stage.settings.keys));
        let filled = generate(&self.plan(Work::Fill, LoadModel::Closed)?, |_| Ok(()))?;
        anyhow::ensure!(filled.failed.is_empty(), "keys could not be written: {:?}", filled.failed);
        Ok(())
    }

    /// Runs all cases. The maximum rate is measured first, without network delay.
    fn turn(&mut self) -> anyhow::Result<Vec<CaseRun>> {
        self.pair.wan.become_like(Duration::ZERO, 0.0)?;
        self.stage.show_progress("the primary's maximum with a secondary");
        let most = generate(&self.plan(Work::Write, LoadModel::Closed)?, |_| Ok(()))?;
        let most = most.completed as f64 / most.seconds;
        cases(self.stage.settings.quick).into_iter().map(|case| self.case(&case, most)).collect()
    }

    fn case(&mut self, case: &Case, most: f64) -> anyhow::Result<CaseRun> {
        self.stage.show_progress(&case.name());
        self.pair.wan.become_like(Duration::from_millis(case.one_way_ms), case.loss)?;
        self.pair.in_sync(CATCH_UP)?;
        let pace = match case.speed {
            Speed::Percent(percent) => LoadModel::Open { rate: (most * f64::from(percent) / 100.0).max(1.0) },
            Speed::Most => LoadModel::Closed,
        };
        let plan = self.plan(Work::Write, pace)?;
        let secondary = self.pair.secondary.active()?.clone();
        let watched = self.pair.secondary.target()?;
        let mut at_work = None;
        let before = self.pair.wan.count()?;
        let outcome = generate(&plan, |event| {
            if matches!(event, Event::Measuring) {
                let lag_probe = LagProbe::begin(&plan, &watched)?;
                at_work = Some((lag_probe, StatusPoller::begin(secondary.clone())));
            }
            Ok(())
        })?;
        let (lag_probe, status_poller) = at_work.ok_or_else(|| anyhow::anyhow!("the load generator never measured"))?;
        let lags = lag_probe.end()?;
        let report_error = status_poller.end(&lags);
        let counts = self.pair.wan.count()?;
        self.keep(case, &lags);
        Ok(turn(case, &outcome, &lags, &report_error, (&before, &counts)))
    }

    fn keep(&self, case: &Case, lags: &Lags) {
        let mut series = self.series.borrow_mut();
        series.retain(|(name, _)| *name != case.name());
        series.push((case.name(), lags.over_time(PLOT_POINTS)));
    }
}

fn turn(case: &Case, outcome: &Outcome, lags: &Lags, report_error: &LagReportError, (before, counts): (&Counts, &Counts)) -> CaseRun {
    let mut turn = CaseRun { system: System::Coffer.name().into(), case: case.name(), latencies_us: lags.counts(), ..CaseRun::default() };
    let mut put = |name: &str, value: f64| turn.values.insert(name.into(), value);
    for (name, share) in [("p50 ms", 0.5), ("p99 ms", 0.99), ("max ms", 1.0)] {
        if let Some(us) = quantile(&turn.latencies_us, share) {
            put(name, us / 1000.0);
        }
    }
    put("markers", lags.samples.len() as f64);
    put("never seen", lags.unseen as f64);
    put("writes per second", outcome.completed as f64 / outcome.seconds);
    put("failed", outcome.failed.values().sum::<u64>() as f64);
    put("relay late mean us", counts.late_mean_us);
    put("relay late max us", counts.late_max_us);
    put("segments lost", (counts.stalls - before.stalls) as f64);
    put("bytes there", (counts.there - before.there) as f64);
    put("bytes back", (counts.back - before.back) as f64);
    put("status asked", report_error.asked as f64);
    put("status told max ms", report_error.told_max_ms);
    put("status truth max ms", report_error.true_max_ms);
    put("status too low ms", report_error.too_low_ms);
    put("status too high ms", report_error.too_high_ms);
    turn.void = lags.invalid_reason();
    turn
}

/// Returns the minimum lag in milliseconds: the network delay, and one write of the secondary's cluster.
fn floor_ms(rounds: &Rounds, case: &Case) -> f64 {
    let probed = |number: fn(&Probe) -> f64| rounds.probed(number) / 1000.0;
    case.one_way_ms as f64 + probed(|probe| probe.round_trip_us) + probed(|probe| probe.sync_p50_us)
}

fn lines(rounds: &Rounds, case: &Case) -> Vec<TableRow> {
    let reading = |value: &str| rounds.reading(System::Coffer, &case.name(), value);
    let one_way = case.one_way_ms as f64;
    let floor = floor_ms(rounds, case);
    let sync_ms = rounds.probed(|probe| probe.sync_p50_us) / 1000.0;
    let line = |name: &str, value: &str| TableRow::new(format!("{}: {name}", case.name()), "ms", false, reading(value)).limit(Some(floor));
    let (mut half, mut most) = (line("p50", "p50 ms"), line("p99", "p99 ms"));
    // Thresholds apply to half of the maximum rate without packet loss.
    if case.speed == Speed::Percent(50) && case.loss <= 0.0 {
        half = half.bar("moonshot", 1.3 * floor);
        most = most.bar("gate", one_way + 10.0).bar("moonshot", one_way + 2.0 * sync_ms + 5.0);
    }
    vec![half, most, line("max", "max ms")]
}

fn status_note(rounds: &Rounds, case: &Case) -> Option<String> {
    let value = |name: &str| match rounds.reading(System::Coffer, &case.name(), name) {
        Measurement::Value(value) => Some(value),
        Measurement::Not(_) => None,
    };
    let short = crate::table::short;
    Some(format!(
        "{}: lag_seconds told at most {} ms, true at most {} ms; too low by up to {} ms, too high by up to {} ms",
        case.name(),
        short(value("status told max ms")?),
        short(value("status truth max ms")?),
        short(value("status too low ms")?),
        short(value("status too high ms")?),
    ))
}

fn plots(rounds: &Rounds, cases: &[Case], over_time: &OverTime) -> Vec<Plot> {
    let mut lines: Vec<String> = cases.iter().map(Case::line).collect();
    lines.dedup();
    let mut plots = Vec::new();
    for line in lines {
        let of_line: Vec<&Case> = cases.iter().filter(|case| case.line() == line).collect();
        let over = of_line.iter().filter_map(|case| {
            let (_, points) = over_time.iter().find(|(name, _)| *name == case.name())?;
            Some(Series { name: case.rate(), points: points.clone() })
        });
        plots.push(Plot {
            title: format!("Lag over time, {line}: worst of each moment, last turn"),
            x: "seconds".into(),
            y: "ms".into(),
            kind: "lines",
            log_x: false,
            log_y: true,
            series: over.collect(),
        });
        let distribution = of_line.iter().map(|case| {
            let all = Rc::new(rounds.counting(System::Coffer, &case.name()).flat_map(|turn| turn.latencies_us.clone()).collect::<Vec<_>>());
            Series { name: case.rate(), points: crate::page::shares(&all, 1000.0) }
        });
        plots.push(Plot {
            title: format!("Distribution of the lag, {line}: all turns"),
            x: "ms".into(),
            y: "share".into(),
            kind: "distribution",
            log_x: true,
            log_y: false,
            series: distribution.collect(),
        });
    }
    plots
}
