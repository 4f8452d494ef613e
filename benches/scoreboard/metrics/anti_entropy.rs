//! Metric 15: anti-entropy. Cost of comparing two clusters and sending the differences when the retained WAL records no longer suffice.
//!
//! Records are retained for seconds only. The test cuts the network, writes rows, and reconnects after the missing records have expired.

use std::time::{Duration, Instant};

use anyhow::Context;
use serde_json::json;

use crate::cluster::pair::Pair;
use crate::cluster::{Cluster, LONG, System, wait_for};
use crate::counters::Counters;
use crate::load::generator::fill;
use crate::metric::Metric;
use crate::result::{CaseRun, MetricResult, TableRow};
use crate::rounds::{Rounds, interleaved};
use crate::stage::BenchContext;

/// Equal rows. Each secret of KV version 2 has two.
const ROWS: u32 = 100_000;
const ROWS_QUICK: u32 = 1_000;
const DIFFERING: [u32; 3] = [0, 1, 1000];

/// Gate for the comparison of equal clusters.
const EQUAL_BYTES_MAX: f64 = 1000.0;

const RETENTION: Duration = Duration::from_secs(3);
/// Delay until the gauge of retained records is updated.
const GAUGE: Duration = Duration::from_secs(2);
const CATCH_UP: Duration = Duration::from_secs(300);
/// Clients that write the equal rows: few, so that the secondary keeps up with the short retention.
const FILLING: u32 = 8;
/// KV store of version 1, where a secret is one row.
const PLAIN: &str = "plain";

pub struct Comparison;

impl Metric for Comparison {
    fn number(&self) -> u8 {
        15
    }
    fn name(&self) -> &'static str {
        "anti-entropy"
    }
    fn title(&self) -> &'static str {
        "Replication: comparing two clusters and repairing differences"
    }
    fn run(&self, stage: &BenchContext) -> anyhow::Result<MetricResult> {
        let pair = Pair::start_with(stage, &format!("replication {{\n  keep = \"{}s\"\n}}\n", RETENTION.as_secs()))?;
        let mut bench = Bench { stage, pair, written: 0 };
        let rows = if stage.settings.quick { ROWS_QUICK } else { ROWS };
        bench.fill(rows)?;
        let rounds = interleaved(stage, &[System::Coffer], |_| DIFFERING.into_iter().map(|count| bench.run_case(count)).collect())?;
        let lines = DIFFERING.into_iter().flat_map(|count| lines(&rounds, count)).collect();
        let mut measured = MetricResult { lines, ..rounds.measured() };
        measured
            .notes
            .push(format!("{rows} rows on each side; CPU time with opening the link, and without what both clusters use when idle"));
        Ok(measured)
    }
}

fn case(differing: u32) -> String {
    format!("{differing} rows differ")
}

fn lines(rounds: &Rounds, differing: u32) -> [TableRow; 5] {
    let line =
        |value: &str, unit: &str| TableRow::new(case(differing), unit, false, rounds.reading(System::Coffer, &case(differing), value));
    let count = f64::from(differing);
    let (most_rounds, most_bytes) = if differing == 0 { (1.0, 64.0) } else { (4.0, 8.0 * 1024.0 + 150.0 * count) };
    let comparison = line("comparison bytes", "bytes more than a new link without a comparison").limit(Some(32.0 * count));
    let comparison = if differing == 0 { comparison.bar("gate", EQUAL_BYTES_MAX) } else { comparison };
    [
        line("rounds", "questions and answers").limit(Some(1.0)).bar("moonshot", most_rounds),
        line("wire bytes", "bytes on the wire, with the TLS handshakes").limit(Some(32.0 * count)).bar("moonshot", most_bytes),
        comparison.bar("moonshot", most_bytes),
        line("cpu ms", "CPU-ms, both clusters").bar("moonshot", 1000.0),
        line("seconds", "s from the mended line to equal clusters"),
    ]
}

struct Bench<'s> {
    stage: &'s BenchContext,
    pair: Pair,
    /// Number of rows that have differed so far, so that each round uses others.
    written: u32,
}

impl Bench<'_> {
    fn fill(&self, rows: u32) -> anyhow::Result<()> {
        self.stage.show_progress(&format!("write {rows} rows"));
        fill(self.pair.primary.target()?, FILLING, rows / 2, self.stage.settings.value_bytes)?;
        self.pair.primary.active()?.must("POST", &format!("sys/mounts/{PLAIN}"), &self.pair.primary.root, &json!({"type": "kv"}))?;
        Ok(())
    }

    fn run_case(&mut self, differing: u32) -> anyhow::Result<CaseRun> {
        self.stage.show_progress(&case(differing));
        self.pair.in_sync(CATCH_UP)?;
        self.pair.wan.cut()?;
        let (active, root) = (self.pair.primary.active()?.clone(), self.pair.primary.root.clone());
        let value = json!({"value": "x".repeat(self.stage.settings.value_bytes)});
        let passing = format!("{PLAIN}/passing");
        active.must("PUT", &passing, &root, &value)?;
        for row in self.written..self.written + differing {
            active.must("PUT", &format!("{PLAIN}/{row}"), &root, &value)?;
        }
        self.written += differing;

        let idle = self.used_in(RETENTION + GAUGE)?;
        // The retention counts back from the newest record. This write makes all others expire, and changes no row.
        active.must("DELETE", &passing, &root, &json!({}))?;
        std::thread::sleep(GAUGE);
        wait_for("the records to be removed", LONG, || {
            active.metric("vault_logshipper_buffer_length").is_some_and(|kept| kept <= 1.0).then_some(())
        })?;

        let asked = || active.metric("coffer_replication_comparison_rounds_total").unwrap_or_default();
        let (rounds, wire, pids) = (asked(), self.wire_bytes()?, self.pids());
        let (started, before) = (Instant::now(), Counters::of(&pids, None));
        self.pair.wan.hang_up()?;
        self.pair.wan.mend()?;
        self.pair.in_sync(CATCH_UP)?;
        let (seconds, used, after) = (started.elapsed().as_secs_f64(), Counters::of(&pids, None).since(&before), self.wire_bytes()?);
        self.pair.must_be_equal()?;

        let mut run_case = CaseRun { system: System::Coffer.name().into(), case: case(differing), ..CaseRun::default() };
        let rounds = asked() - rounds;
        run_case.void = (rounds == 0.0).then(|| "nothing was compared: the records still reached".into());
        for (name, value) in [
            ("rounds", rounds),
            ("wire bytes", after - wire),
            ("comparison bytes", after - wire - self.reconnection_bytes()?),
            ("cpu ms", (used.cpu_us - idle * seconds).max(0.0) / 1000.0),
            ("seconds", seconds),
        ] {
            run_case.values.insert(name.into(), value);
        }
        Ok(run_case)
    }

    fn wire_bytes(&mut self) -> anyhow::Result<f64> {
        self.pair.wan.count().map(|count| (count.there + count.back) as f64)
    }

    /// Returns the bytes of a new link whose stream continues from the retained records.
    fn reconnection_bytes(&mut self) -> anyhow::Result<f64> {
        let ((streams, _), before) = (self.pair.streams(), self.wire_bytes()?);
        self.pair.wan.hang_up()?;
        wait_for("a new stream", LONG, || (self.pair.streams().0 > streams).then_some(()))?;
        Ok(self.wire_bytes()? - before)
    }

    fn pids(&self) -> Vec<u32> {
        [self.pair.primary.pids(), self.pair.secondary.pids()].concat()
    }

    /// Returns the CPU time per second in microseconds that both idle clusters use.
    fn used_in(&self, time: Duration) -> anyhow::Result<f64> {
        let before = Counters::of(&self.pids(), None);
        std::thread::sleep(time);
        let used = Counters::of(&self.pids(), None).since(&before).cpu_us / time.as_secs_f64();
        (used >= 0.0).then_some(used).context("a node ended")
    }
}
