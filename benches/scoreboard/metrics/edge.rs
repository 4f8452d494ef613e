//! Metric 21: a small site behind a slow line. One node gets one mount of the primary, serves it while the line is down, and catches up.

use std::time::{Duration, Instant};

use serde_json::json;

use crate::cluster::pair::Pair;
use crate::cluster::vault::MOUNT;
use crate::cluster::{Cluster, LONG, System, wait_for};
use crate::load::generator::fill;
use crate::metric::Metric;
use crate::result::{CaseRun, MetricResult, TableRow};
use crate::rounds::interleaved;
use crate::stage::BenchContext;
use coffer_testkit::cluster::performance;

/// The line of the site: 1 Mbit/s, 300 ms for both ways.
const ONE_WAY: Duration = Duration::from_millis(150);
const BYTES_PER_S: u64 = 125_000;
/// Writes during an outage: of the mount that the site gets, and of another one.
const SELECTED: u32 = 1_000;
const OTHERS: u32 = 20_000;
const OTHERS_QUICK: u32 = 2_000;
const CLIENTS: u32 = 16;
const CATCH_UP: Duration = Duration::from_secs(600);
/// The mount that the site gets.
const BRANCH: &str = "branch";
const CASE: &str = "1 Mbit/s, 300 ms";

pub struct Edge;

impl Metric for Edge {
    fn number(&self) -> u8 {
        21
    }
    fn name(&self) -> &'static str {
        "edge"
    }
    fn title(&self) -> &'static str {
        "Filtered secondary with one node, catching up over a slow line"
    }
    fn run(&self, stage: &BenchContext) -> anyhow::Result<MetricResult> {
        let mut bench = Bench { stage, pair: Pair::start_edge(stage)?, round: 0 };
        bench.prepare()?;
        let rounds = interleaved(stage, &[System::Coffer], |_| Ok(vec![bench.turn()?]))?;
        let line = |what: &str, unit: &str, value: &str| TableRow::new(what, unit, false, rounds.reading(System::Coffer, CASE, value));
        let lines = vec![
            line("in sync after", "s", "seconds"),
            line("sent to the site", "KiB", "KiB"),
            line("comparisons of trees", "", "comparisons").bar("gate", 0.0),
            line("failed reads and logins at the site while the line was down", "", "failed").bar("gate", 0.0),
        ];
        let mut measured = MetricResult { lines, ..rounds.measured() };
        let others = others(stage);
        measured.notes.push(format!(
            "{CASE}; {SELECTED} writes of {} bytes to the site's mount and {others} to another one while the line was down",
            stage.settings.value_bytes
        ));
        Ok(measured)
    }
}

fn others(stage: &BenchContext) -> u32 {
    if stage.settings.quick { OTHERS_QUICK } else { OTHERS }
}

struct Bench<'s> {
    stage: &'s BenchContext,
    pair: Pair,
    round: u32,
}

impl Bench<'_> {
    fn prepare(&self) -> anyhow::Result<()> {
        let (primary, root) = (self.pair.primary.active()?, &self.pair.primary.root);
        primary.must("POST", &format!("sys/mounts/{BRANCH}"), root, &json!({"type": "kv"}))?;
        let filter = json!({"mode": "deny", "paths": [MOUNT]});
        primary.must("POST", "sys/replication/performance/primary/paths-filter/bench", root, &filter)?;
        wait_for("a filtered secondary", LONG, || {
            let site = performance::status(self.pair.secondary.active().ok()?);
            (site["paths_filter"] == "deny" && site["state"] == "stream-wals").then_some(())
        })
    }

    fn turn(&mut self) -> anyhow::Result<CaseRun> {
        self.round += 1;
        self.pair.wan.become_slow(ONE_WAY, BYTES_PER_S)?;
        self.pair.in_sync(CATCH_UP)?;
        self.stage.show_progress("cut, and write on the primary");
        let comparisons = self.pair.streams().1;
        self.pair.wan.cut()?;
        let (primary, root) = (self.pair.primary.active()?.clone(), self.pair.primary.root.clone());
        let value = "x".repeat(self.stage.settings.value_bytes);
        for n in 0..SELECTED {
            primary.must("PUT", &format!("{BRANCH}/{n}"), &root, &json!({"value": value, "round": self.round}))?;
        }
        fill(self.pair.primary.target()?, CLIENTS, others(self.stage), self.stage.settings.value_bytes)?;
        let failed = self.failures_at_site()?;
        self.stage.show_progress("mended");
        self.pair.wan.hang_up()?;
        let wire = self.pair.wan.count()?;
        self.pair.wan.mend()?;
        let mended = Instant::now();
        self.pair.in_sync(CATCH_UP)?;
        let (seconds, after) = (mended.elapsed().as_secs_f64(), self.pair.wan.count()?);
        let last =
            self.pair.secondary.active()?.must("GET", &format!("{BRANCH}/{}", SELECTED - 1), &self.pair.secondary.token, &json!({}))?;
        anyhow::ensure!(last["data"]["round"] == self.round, "the site lacks the last write: {last}");
        let values = [
            ("seconds", seconds),
            ("KiB", (after.back - wire.back) as f64 / 1024.0),
            ("comparisons", self.pair.streams().1 - comparisons),
            ("failed", f64::from(failed)),
        ];
        let values = values.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
        Ok(CaseRun { system: System::Coffer.name().into(), case: CASE.into(), values, ..CaseRun::default() })
    }

    /// Reads secrets and logs in at the site. Returns the number of failed requests.
    fn failures_at_site(&self) -> anyhow::Result<u32> {
        let (site, token) = (self.pair.secondary.active()?, &self.pair.secondary.token);
        let mut failed = 0;
        for n in 0..100 {
            // The first round has nothing to read yet.
            let read = self.round == 1 || site.must("GET", &format!("{BRANCH}/{n}"), token, &json!({})).is_ok();
            let login = performance::login(site).is_some();
            failed += u32::from(!read) + u32::from(!login);
        }
        Ok(failed)
    }
}
