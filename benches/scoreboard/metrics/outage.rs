//! Metric 14: a secondary catches up after an outage of ten minutes at 500 writes per second, by streaming only, also during a failover of
//! the primary.

use std::time::{Duration, Instant};

use crate::cluster::pair::Pair;
use crate::cluster::{Cluster, System, wait_for};
use crate::load::generator::fill;
use crate::metric::Metric;
use crate::result::{CaseRun, MetricResult, Plot, Series, TableRow};
use crate::rounds::{Rounds, slowly};
use crate::stage::BenchContext;
use coffer_testkit::cluster::performance;

/// Records of ten minutes at 500 writes per second.
const ENTRIES: u32 = 300_000;
const ENTRIES_QUICK: u32 = 5_000;
/// Gate: a third of the outage.
const GATE_S: f64 = 200.0;
/// Timeout for catching up.
const CATCH_UP: Duration = Duration::from_secs(1200);
const CLIENTS: u32 = 64;
const ONE_WAY: Duration = Duration::from_millis(20);

const PLAIN: &str = "streaming";
const CHANGE: &str = "the primary's active node killed meanwhile";

pub struct Outage;

impl Metric for Outage {
    fn number(&self) -> u8 {
        14
    }
    fn name(&self) -> &'static str {
        "outage"
    }
    fn title(&self) -> &'static str {
        "Secondary catching up after ten minutes without a connection"
    }
    fn run(&self, stage: &BenchContext) -> anyhow::Result<MetricResult> {
        let mut bench = Bench { stage, pair: Pair::start(stage)?, entries: if stage.settings.quick { ENTRIES_QUICK } else { ENTRIES } };
        bench.pair.wan.become_like(ONE_WAY, 0.0)?;
        // Points of the last run of each case.
        let mut last = [Vec::new(), Vec::new()];
        let rounds = slowly(stage, &[System::Coffer], |_| {
            let mut turns = Vec::new();
            for (case, of_case) in [PLAIN, CHANGE].into_iter().zip(&mut last) {
                let (turn, points) = bench.turn(case)?;
                turns.push(turn);
                *of_case = points;
            }
            Ok(turns)
        })?;
        let lines = [PLAIN, CHANGE].into_iter().flat_map(|case| lines(&rounds, case, bench.entries)).collect();
        let series = [PLAIN, CHANGE].into_iter().zip(last).map(|(case, points)| Series { name: case.into(), points }).collect();
        let plot = Plot {
            title: "Records still missing after the line was mended, last round".into(),
            x: "seconds".into(),
            y: "records".into(),
            kind: "lines",
            log_x: false,
            log_y: false,
            series,
        };
        let mut measured = MetricResult { lines, plots: vec![plot], ..rounds.measured() };
        measured.notes.push(format!(
            "{} records in one cut, {} ms one way; the gate is a third of ten minutes; both clusters share this machine",
            bench.entries,
            ONE_WAY.as_millis()
        ));
        Ok(measured)
    }
}

struct Bench<'s> {
    stage: &'s BenchContext,
    pair: Pair,
    entries: u32,
}

impl Bench<'_> {
    fn turn(&mut self, case: &str) -> anyhow::Result<(CaseRun, Vec<(f64, f64)>)> {
        self.stage.show_progress(&format!("{case}: cut, and write {} records", self.entries));
        self.pair.in_sync(CATCH_UP)?;
        let before = self.pair.streams();
        self.pair.wan.cut()?;
        let writing = Instant::now();
        self.write()?;
        let writing_s = writing.elapsed().as_secs_f64();
        let (last, has) = self.pair.positions()?;
        let missing = last - has;
        self.stage.show_progress(&format!("{case}: mended, {missing} records to go"));
        // An outage of ten minutes breaks every connection, so the shorter one of the test must do so too.
        self.pair.wan.hang_up()?;
        self.pair.wan.mend()?;
        let mut follow = Follow { mended: Instant::now(), last, points: vec![(0.0, missing as f64)] };
        let mut values = vec![("records missed", missing as f64), ("seconds of writing", writing_s)];
        let mut killed = (0.0, 0.0);
        if case == CHANGE {
            follow.until(&self.pair, missing * 2 / 3)?;
            killed = self.kill_active()?;
            // Data that the killed node had already sent is lost too, as with a machine.
            self.pair.wan.hang_up()?;
            values.extend([("killed after s", follow.mended.elapsed().as_secs_f64()), ("missing then", follow.missing())]);
        }
        follow.until(&self.pair, 0)?;
        let seconds = follow.mended.elapsed().as_secs_f64();
        self.pair.primary.restart()?;
        self.pair.must_be_equal()?;
        let after = self.pair.streams();
        let streams = after.0 + killed.0 - before.0;
        let wanted = if case == CHANGE { 2.0 } else { 1.0 };
        let void = (streams < wanted)
            .then(|| format!("{streams} streams began with records, {wanted} must: the link was not broken as it should be"));
        values.extend([
            ("seconds to be in sync", seconds),
            ("records per second", missing as f64 / seconds),
            ("streams begun with records", streams),
            ("comparisons of trees", after.1 + killed.1 - before.1),
        ]);
        let values = values.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
        let turn = CaseRun { system: System::Coffer.name().into(), case: case.into(), values, void, ..CaseRun::default() };
        Ok((turn, follow.points))
    }

    /// Writes each key once at the maximum rate.
    fn write(&self) -> anyhow::Result<()> {
        fill(self.pair.primary.target()?, CLIENTS, self.entries, self.stage.settings.value_bytes)
    }

    /// Kills the primary's active node with SIGKILL. Returns its stream counters.
    fn kill_active(&mut self) -> anyhow::Result<(f64, f64)> {
        let active = self.pair.primary.active()?.clone();
        let counted = crate::cluster::pair::streams_of(&active);
        let index = self.pair.primary.nodes.iter().position(|node| node.address == active.address).unwrap_or_default();
        self.pair.primary.servers_mut()[index].kill();
        Ok(counted)
    }
}

/// Progress of the secondary.
struct Follow {
    mended: Instant,
    /// Last record of the primary. No writes run at the same time.
    last: u64,
    points: Vec<(f64, f64)>,
}

impl Follow {
    fn missing(&self) -> f64 {
        self.points.last().map_or(0.0, |(_, missing)| *missing)
    }

    fn until(&mut self, pair: &Pair, most: u64) -> anyhow::Result<()> {
        wait_for("the secondary to catch up", CATCH_UP, || {
            let has = performance::status(pair.secondary.active().ok()?)["last_remote_wal"].as_u64()?;
            let missing = self.last.saturating_sub(has);
            self.points.push((self.mended.elapsed().as_secs_f64(), missing as f64));
            (missing <= most).then_some(())
        })
    }
}

fn lines(rounds: &Rounds, case: &str, entries: u32) -> Vec<TableRow> {
    let line = |what: &str, unit: &str, higher: bool, value: &str| {
        TableRow::new(format!("{case}: {what}"), unit, higher, rounds.reading(System::Coffer, case, value))
    };
    let seconds = line("in sync after", "s", false, "seconds to be in sync");
    // The gate applies to the long outage only.
    let seconds = if entries == ENTRIES { seconds.bar("gate", GATE_S) } else { seconds };
    // A comparison in any round fails the gate.
    let most = |values: &mut [f64]| values.iter().copied().fold(0.0, f64::max);
    let worst = rounds.reading_by(most, System::Coffer, case, "comparisons of trees");
    vec![
        seconds,
        TableRow::new(format!("{case}: comparisons of trees, most of all rounds"), "", false, worst).bar("gate", 0.0),
        line("rate", "records/s", true, "records per second"),
    ]
}
