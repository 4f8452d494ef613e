//! Metric 34: replication lag beside PostgreSQL's streaming replication and `etcdctl make-mirror`, with one node at each site.
//!
//! The rates are measured without a relay, which would add to the lag. The distances have a second pair of sites, with one.

use std::net::SocketAddr;
use std::thread;
use std::time::Duration;

use anyhow::Context;
use coffer_testkit::Postgres;
use serde_json::json;

use super::operator::{concurrently, operator};
use crate::cluster::{Cluster, System, coffer, etcd, pair};
use crate::lag::samples::Lags;
use crate::lag::{LagProbe, MARKERS_PER_S, READS_PER_S, now_ns};
use crate::load::generator::generate;
use crate::load::latencies::quantile;
use crate::load::plan::{Event, LoadModel, Outcome, Target};
use crate::load::postgres_client::SCHEMA;
use crate::machine::block_device;
use crate::metric::Metric;
use crate::result::{CaseRun, MetricResult, Plot, Series, TableRow};
use crate::rounds::{Rounds, slowly};
use crate::stage::BenchContext;
use crate::wan::Wan;

const SYSTEMS: [System; 3] = [System::Coffer, System::Postgres, System::Etcd];
const RATES: [u32; 3] = [100, 1000, 3000];
const ROUND_TRIPS_MS: [u32; 3] = [40, 150, 300];
/// A rate at which all systems keep up.
const DISTANT_RATE: u32 = 100;
const CLIENTS: u32 = 32;
const QUANTILES: [(&str, f64); 2] = [("p50", 0.5), ("p99", 0.99)];
const DURING_JOB: &str = "1000 writes/s, while a job revokes leases";

pub struct PeerLag;

impl Metric for PeerLag {
    fn number(&self) -> u8 {
        34
    }
    fn name(&self) -> &'static str {
        "peer-lag"
    }
    fn title(&self) -> &'static str {
        "Replication lag beside PostgreSQL and etcd, with one node at each site"
    }
    fn run(&self, stage: &BenchContext) -> anyhow::Result<MetricResult> {
        let rounds = slowly(stage, &SYSTEMS, |system| {
            let measure = match system {
                System::Postgres => measure_postgres,
                System::Etcd => measure_etcd,
                _ => measure_coffer,
            };
            Ok([measure(stage, Sweep::Rates)?, measure(stage, Sweep::Distances)?].concat())
        })?;
        let row = |case: &str, value: &str, peers: &[System]| TableRow {
            case: format!("{case}: {value}"),
            ..rounds.line(case, value, "ms", false, peers)
        };
        let mut result = rounds.measured();
        for case in RATES.map(case_name) {
            result.lines.extend(QUANTILES.map(|(name, _)| row(&case, name, &SYSTEMS[1..]).bar_times("gate", 1.0, System::Postgres.name())));
            result.lines.push(row(&case, "p99 of a write", &SYSTEMS[1..]).context());
        }
        result.lines.extend(QUANTILES.map(|(name, _)| row(DURING_JOB, name, &[])));
        for case in ROUND_TRIPS_MS.map(distant_case_name) {
            result.lines.extend(QUANTILES.map(|(name, _)| row(&case, name, &SYSTEMS[1..])));
        }
        let by_rate = RATES.map(|rate| (rate, case_name(rate)));
        let by_distance = [(0, case_name(DISTANT_RATE))].into_iter().chain(ROUND_TRIPS_MS.map(|ms| (ms, distant_case_name(ms))));
        let by_rate = Plot { log_x: true, log_y: true, ..plot(&rounds, "on one machine", "writes per second", &by_rate) };
        let by_distance = plot(&rounds, &format!("at {DISTANT_RATE} writes per second"), "round trip in ms", &Vec::from_iter(by_distance));
        result.plots = vec![by_rate.clone(), by_distance.clone()];
        result.figures = vec![("lag-by-rate", by_rate), ("lag-by-distance", by_distance)];
        result.notes.push(format!("each system also gets up to {MARKERS_PER_S} markers and {READS_PER_S} reads per second"));
        result.notes.push("a primary whose writes take seconds has not reached the rate".to_owned());
        if block_device(&std::env::temp_dir()) != stage.device {
            result.notes.push("PostgreSQL has used another disk: set TMPDIR to a folder on the measured one".to_owned());
        }
        Ok(result)
    }
}

fn case_name(rate: u32) -> String {
    format!("{rate} writes/s")
}

fn distant_case_name(round_trip_ms: u32) -> String {
    format!("{DISTANT_RATE} writes/s, round trip of {round_trip_ms} ms")
}

fn plot(rounds: &Rounds, condition: &str, x: &str, cases: &[(u32, String)]) -> Plot {
    let series = |system: System| {
        let point = |(x, case): &(u32, String)| Some((f64::from(*x), rounds.reading(system, case, "p99").value()?));
        Series { name: system.name().into(), points: cases.iter().filter_map(point).collect() }
    };
    let (title, series) = (format!("Replication lag {condition}, p99"), SYSTEMS.map(series).to_vec());
    Plot { title, x: x.into(), y: "ms".into(), kind: "lines", log_x: false, log_y: false, series }
}

/// The variable of a series of cases.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Sweep {
    Rates,
    Distances,
}

impl Sweep {
    /// Returns the relay, if the sweep needs one, and the address at which the secondary reaches `primary`.
    fn connect(self, primary: &str) -> anyhow::Result<(Option<Wan>, String)> {
        if self == Self::Rates {
            return Ok((None, primary.to_owned()));
        }
        let wan = Wan::start(&[primary.to_owned()])?;
        let door = wan.doors[0].clone();
        Ok((Some(wan), door))
    }
}

fn measure_coffer(stage: &BenchContext, sweep: Sweep) -> anyhow::Result<Vec<CaseRun>> {
    let primary = coffer::start(&stage.single_node("primary"))?;
    let mut secondary = coffer::start(&stage.single_node("secondary"))?;
    let (mut wan, _) = sweep.connect(&primary.cluster_addresses()[0])?;
    pair::enable_primary(&primary, wan.as_ref().map_or(&[], |wan| &wan.doors));
    pair::activate(&primary, &mut secondary, "bench")?;
    let link = Link { stage, system: System::Coffer, primary: primary.target()?, secondary: secondary.target()? };
    let mut runs = link.sweep(wan.as_mut())?;
    if sweep == Sweep::Rates {
        runs.push(link.measure_during_job(&primary)?);
    }
    Ok(runs)
}

fn measure_postgres(stage: &BenchContext, sweep: Sweep) -> anyhow::Result<Vec<CaseRun>> {
    let primary = Postgres::start_durable();
    primary.sql(SCHEMA).map_err(anyhow::Error::msg)?;
    let (mut wan, address) = sweep.connect(Target::of(&primary).address())?;
    let standby = Postgres::start_standby_of(address.parse::<SocketAddr>()?.port());
    Link { stage, system: System::Postgres, primary: Target::of(&primary), secondary: Target::of(&standby) }.sweep(wan.as_mut())
}

/// The mirror runs at the destination, because it waits for each of its writes.
fn measure_etcd(stage: &BenchContext, sweep: Sweep) -> anyhow::Result<Vec<CaseRun>> {
    let binary = stage.binary(System::Etcd)?;
    let source = etcd::start(binary, &stage.single_node("source"))?;
    let destination = etcd::start(binary, &stage.single_node("destination"))?;
    let link = Link { stage, system: System::Etcd, primary: source.target()?, secondary: destination.target()? };
    let (mut wan, address) = sweep.connect(link.primary.address())?;
    let _mirror = etcd::mirror(&address, &link.secondary, stage.folders.subfolder("mirror"))?;
    link.sweep(wan.as_mut())
}

/// Two sites of one system.
struct Link<'s> {
    stage: &'s BenchContext,
    system: System,
    primary: Target,
    secondary: Target,
}

impl Link<'_> {
    /// Measures the distances if there is a relay, and else the rates.
    fn sweep(&self, wan: Option<&mut Wan>) -> anyhow::Result<Vec<CaseRun>> {
        let run = |case: String, rate: u32| self.measure(rate).map(|(outcome, lags)| self.summarize(case, &outcome, &lags));
        let Some(wan) = wan else { return RATES.into_iter().map(|rate| run(case_name(rate), rate)).collect() };
        let run_distant = |round_trip_ms: u32| {
            wan.become_like(Duration::from_millis(round_trip_ms.into()) / 2, 0.0)?;
            run(distant_case_name(round_trip_ms), DISTANT_RATE)
        };
        ROUND_TRIPS_MS.into_iter().map(run_distant).collect()
    }

    /// Counts only the markers before the end of the job.
    fn measure_during_job(&self, primary: &dyn Cluster) -> anyhow::Result<CaseRun> {
        let leases = if self.stage.settings.quick { 5000 } else { 100_000 };
        self.stage.show_progress(&format!("create {leases} leases"));
        let operator = operator(primary)?;
        operator.call("POST", "auth/token/roles/job", json!({"orphan": true}))?;
        let request = json!({"policies": ["default"], "ttl": "1h"});
        concurrently(primary, 0..leases, |operator, _| operator.call("POST", "auth/token/create/job", request.clone()))?;
        let revocation = thread::spawn(move || {
            let result = operator.call("POST", "sys/leases/revoke-prefix/auth/token/create/job", json!({}));
            (result, now_ns())
        });
        let (outcome, mut lags) = self.measure(1000)?;
        let measured_at = now_ns();
        let (result, returned_at) = revocation.join().ok().context("the revocation panicked")?;
        // A long job outlives its request.
        if returned_at < measured_at {
            result?;
        }
        lags.samples.retain(|(at, _)| *at < returned_at);
        Ok(self.summarize(DURING_JOB.to_owned(), &outcome, &lags))
    }

    fn measure(&self, rate: u32) -> anyhow::Result<(Outcome, Lags)> {
        self.stage.show_progress(&format!("{}: {}", self.system.name(), case_name(rate)));
        let plan = self.stage.write_plan(self.primary.clone(), LoadModel::Open { rate: rate.into() }, CLIENTS);
        let mut probe = None;
        let outcome = generate(&plan, |event| {
            if matches!(event, Event::Measuring) {
                probe = Some(LagProbe::begin(&plan, &self.secondary)?);
            }
            Ok(())
        })?;
        Ok((outcome, probe.context("the load generator never measured")?.end()?))
    }

    fn summarize(&self, case: String, outcome: &Outcome, lags: &Lags) -> CaseRun {
        let mut run = CaseRun { system: self.system.name().into(), case, latencies_us: lags.counts(), ..CaseRun::default() };
        let of_lags = QUANTILES.map(|(name, share)| (name, quantile(&run.latencies_us, share)));
        for (name, us) in of_lags.into_iter().chain([("p99 of a write", quantile(&outcome.latencies_us, 0.99))]) {
            run.values.extend(us.map(|us| (name.to_owned(), us / 1000.0)));
        }
        run.void = if outcome.failed.is_empty() { lags.invalid_reason() } else { Some(format!("writes failed: {:?}", outcome.failed)) };
        run
    }
}
