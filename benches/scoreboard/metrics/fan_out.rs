//! Metric 29: what a request costs the primary, by the number of its secondaries, beside PostgreSQL's standbys. Each site has one node.
//!
//! Both primaries wait for one copy of each write. The set has a history and portable tokens. It has no automatic failover, which a hundred
//! sites on one busy machine would set off.

use anyhow::Context;
use serde_json::json;

use super::applications::{configure, prepare};
use crate::cluster::pair::{activate, enable_primary};
use crate::cluster::vault::VaultCluster;
use crate::cluster::{Cluster, LONG, System, coffer, wait_for};
use crate::cost::{self, COST, RATE};
use crate::load::generator::fill;
use crate::load::plan::{LoadModel, Plan, Target, Work};
use crate::load::postgres_client::SCHEMA;
use crate::metric::Metric;
use crate::result::{CaseRun, Measurement, MetricResult, Plot, Series, TableRow};
use crate::rounds::{Rounds, catch_panic, slowly};
use crate::stage::BenchContext;
use coffer_testkit::Postgres;
use coffer_testkit::cluster::performance;

const SYSTEMS: [System; 2] = [System::Coffer, System::Postgres];
const CLIENTS: u32 = 64;
const KEYS: u32 = 256;
const READ: &str = "read at a secondary";
const LOGIN: &str = "login at a secondary";
const FORWARDED_WRITE: &str = "write at a secondary";
/// A standby of PostgreSQL refuses writes.
const WRITE: &str = "write at the primary";
/// Shares its messages with no other write.
const LONE_WRITE: &str = "write of one client at the primary";

pub struct FanOut;

impl Metric for FanOut {
    fn number(&self) -> u8 {
        29
    }
    fn name(&self) -> &'static str {
        "fan-out"
    }
    fn title(&self) -> &'static str {
        "Cost of a request for a primary with many secondaries; 64 connections"
    }
    fn run(&self, stage: &BenchContext) -> anyhow::Result<MetricResult> {
        let counts: &[u32] = if stage.settings.quick { &[1, 32] } else { &[1, 8, 32, 100] };
        let rounds = slowly(stage, &SYSTEMS, |system| {
            let measure = if system == System::Postgres { measure_postgres } else { measure_coffer };
            // A size that fails leaves the results of the others.
            let void = |error| vec![CaseRun { system: system.name().into(), void: Some(format!("{error:#}")), ..CaseRun::default() }];
            Ok(counts.iter().flat_map(|count| catch_panic(|| measure(stage, *count)).unwrap_or_else(void)).collect())
        })?;
        let mut lines = Vec::new();
        for &count in counts {
            for (work, peers) in
                [(READ, &SYSTEMS[1..]), (LOGIN, &[]), (FORWARDED_WRITE, &[]), (WRITE, &SYSTEMS[1..]), (LONE_WRITE, &SYSTEMS[1..])]
            {
                let case = case(work, count);
                lines.extend([rounds.line(&case, COST, COST, false, peers), rounds.line(&case, RATE, RATE, true, peers).context()]);
            }
            let [one, all] = [1, count].map(|count| rounds.reading(System::Coffer, &case(WRITE, count), COST).value());
            let marginal = Measurement::from(one.zip(all).map(|(one, all)| (all - one) / f64::from(count - 1)));
            let unit = "CPU-µs for each further secondary";
            lines.extend((count > 1).then(|| TableRow::new(case(WRITE, count), unit, false, marginal).bar("gate", 30.0)));
        }
        let plot = plot(&rounds, counts);
        Ok(MetricResult { lines, plots: vec![plot.clone()], figures: vec![("cost-by-sites", plot)], ..rounds.measured() })
    }
}

fn case(work: &str, secondaries: u32) -> String {
    format!("{work}, {secondaries} secondaries")
}

fn plot(rounds: &Rounds, counts: &[u32]) -> Plot {
    let series = |(name, system, work): (&str, System, &str)| {
        let point = |count: &u32| Some((f64::from(*count), rounds.reading(system, &case(work, *count), COST).value()?));
        Series { name: name.to_owned(), points: counts.iter().filter_map(point).collect() }
    };
    let lines = [
        ("write", System::Coffer, FORWARDED_WRITE),
        ("login", System::Coffer, LOGIN),
        ("read", System::Coffer, READ),
        ("PostgreSQL", System::Postgres, WRITE),
    ];
    let title = "What a request at a secondary costs the primary".to_owned();
    Plot {
        title,
        x: "secondaries".into(),
        y: "CPU-µs".into(),
        kind: "lines",
        log_x: false,
        log_y: false,
        series: lines.map(series).to_vec(),
    }
}

fn plan(stage: &BenchContext, name: &str, target: Target, work: Work) -> Plan {
    Plan { work, keys: KEYS, ..stage.write_plan(target, LoadModel::Closed, if name == LONE_WRITE { 1 } else { CLIENTS }) }
}

/// Starts a new primary, so that secondaries have no data to copy.
fn measure_coffer(stage: &BenchContext, count: u32) -> anyhow::Result<Vec<CaseRun>> {
    let start = |name: &str| coffer::start(&stage.single_node(name));
    let (primary, mut secondaries) = (start("primary")?, Vec::new());
    enable_primary(&primary, &[]);
    let login = Work::call("POST", "auth/apps/login", prepare(&primary)?);
    for number in 1..=count {
        stage.show_progress(&format!("activate secondary {number} of {count}"));
        let name = format!("secondary-{number}");
        let mut secondary = start(&name)?;
        activate(&primary, &mut secondary, &name)?;
        secondaries.push(secondary);
    }
    configure(&primary, &json!({"durability": "sync-strict", "portable": true}))?;
    let history = || primary.active().ok()?.must("POST", "sys/config/history", &primary.root, &json!({"retention": "72h"})).ok();
    wait_for("the history", LONG, history)?;
    fill(primary.target()?, CLIENTS, KEYS, stage.settings.value_bytes)?;
    // Records that are shipped after the load count too.
    let settle = || wait_until_equal(&primary, &secondaries);
    settle()?;
    let first = &secondaries[0];
    let measure = |(name, site, work): (&str, &VaultCluster, Work)| {
        stage.show_progress(&case(name, count));
        cost::measure(&case(name, count), plan(stage, name, site.target()?, work), primary.pids()[0], settle)
    };
    let cases = [
        (READ, first, Work::Read),
        (LOGIN, first, login),
        (FORWARDED_WRITE, first, Work::Write),
        (WRITE, &primary, Work::Write),
        (LONE_WRITE, &primary, Work::Write),
    ];
    cases.into_iter().map(measure).collect()
}

fn measure_postgres(stage: &BenchContext, count: u32) -> anyhow::Result<Vec<CaseRun>> {
    let primary = Postgres::start_durable();
    let sql = |statement: &str| primary.sql(statement).map_err(anyhow::Error::msg);
    sql(SCHEMA)?;
    stage.show_progress(&format!("start {count} standbys"));
    let standbys = Vec::from_iter(Postgres::start_standbys_of(primary.port).take(count as usize));
    sql("ALTER SYSTEM SET synchronous_standby_names = 'ANY 1 (*)'")?;
    sql("SELECT pg_reload_conf()")?;
    fill(Target::of(&primary), CLIENTS, KEYS, stage.settings.value_bytes)?;
    let settle = || {
        let caught_up = || sql("SELECT count(*) FROM pg_stat_replication WHERE replay_lsn = pg_current_wal_flush_lsn()").ok()?.parse().ok();
        wait_for("all standbys to catch up", LONG, || (caught_up() == Some(count)).then_some(()))
    };
    settle()?;
    let pid = primary.pid().context("PostgreSQL has stopped")?;
    let measure = |(name, server, work): (&str, &Postgres, Work)| {
        let run = cost::measure(&case(name, count), plan(stage, name, Target::of(server), work), pid, settle)?;
        Ok(CaseRun { system: System::Postgres.name().into(), ..run })
    };
    [(READ, &standbys[0], Work::Read), (WRITE, &primary, Work::Write), (LONE_WRITE, &primary, Work::Write)]
        .into_iter()
        .map(measure)
        .collect()
}

fn wait_until_equal(primary: &VaultCluster, secondaries: &[VaultCluster]) -> anyhow::Result<()> {
    let root = |cluster: &VaultCluster| performance::status(&cluster.nodes[0])["merkle_root"].as_str().map(str::to_owned);
    let mut expected = root(primary);
    secondaries.iter().try_for_each(|secondary| {
        wait_for("equal hashes of all shared rows", LONG, || {
            let actual = Some(root(secondary)?);
            if actual != expected {
                expected = root(primary);
            }
            (actual == expected).then_some(())
        })
    })
}
