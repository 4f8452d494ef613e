//! Metric 37: three sites with the recommended settings beside three with the defaults, and reads through proxies.

use serde_json::{Value, json};

use super::applications::{configure, log_in, prepare};
use super::sites::wait_until_ready;
use crate::cluster::pair::{activate, enable_primary};
use crate::cluster::vault::VaultCluster;
use crate::cluster::{Cluster, ClusterConfig, System, coffer, proxy};
use crate::load::generator::{fill, generate};
use crate::load::plan::{LoadModel, Plan, Target, Work};
use crate::metric::Metric;
use crate::result::{CaseRun, Measurement, MetricResult, TableRow};
use crate::rounds::{Rounds, slowly};
use crate::stage::BenchContext;

const CLIENTS: u32 = 64;
const RATE: &str = "per second";
const DEFAULT: &str = "default";
const RECOMMENDED: &str = "recommended";
const PLACES: [&str; 2] = ["the primary", "a secondary"];
const DIRECT: &str = "reads, direct";
const ONE_SITE: &str = "reads through coffer proxy, one address";
const ALL_SITES: &str = "reads through coffer proxy, three sites";
const VAULT_PROXY: &str = "reads through vault proxy";
const HAPROXY: &str = "reads through HAProxy";

pub struct Recommended;

impl Metric for Recommended {
    fn number(&self) -> u8 {
        37
    }

    fn name(&self) -> &'static str {
        "recommended"
    }

    fn title(&self) -> &'static str {
        "Three sites of one node with the recommended settings, and proxies; 64 connections"
    }

    fn run(&self, stage: &BenchContext) -> anyhow::Result<MetricResult> {
        let rounds = slowly(stage, &[System::Coffer], |_| {
            let mut runs = measure_set(stage, DEFAULT)?;
            runs.extend(measure_set(stage, RECOMMENDED)?);
            Ok(runs)
        })?;
        Ok(MetricResult { lines: rows(&rounds), ..rounds.measured() })
    }
}

fn case(work: &str, place: &str, settings: &str) -> String {
    format!("{work} at {place}, {settings}")
}

fn rows(rounds: &Rounds) -> Vec<TableRow> {
    let reading = |case: &str| rounds.reading(System::Coffer, case, RATE);
    let rate = |case: &str| TableRow::new(case, "requests/s", true, reading(case));
    let share = |case: &str, of: &str, unit: &str| {
        let share = reading(case).value().zip(reading(of).value()).map(|(part, whole)| part / whole * 100.0);
        TableRow::new(case, unit, true, Measurement::from(share))
    };
    let mut rows = Vec::new();
    for place in PLACES {
        let [default, recommended] = [DEFAULT, RECOMMENDED].map(|settings| case("writes", place, settings));
        rows.extend([rate(&default), share(&recommended, &default, "% of the default's rate").bar("gate", 70.0)]);
    }
    let [at_primary, at_secondary] = PLACES.map(|place| case("logins", place, RECOMMENDED));
    rows.extend([rate(&at_primary), share(&at_secondary, &at_primary, "% of the primary's rate").bar("gate", 80.0), rate(DIRECT)]);
    let through = |case| share(case, DIRECT, "% of the direct rate");
    rows.extend([ONE_SITE, ALL_SITES].map(|case| through(case).bar("gate", 50.0)));
    rows.extend([VAULT_PROXY, HAPROXY].map(|case| through(case).context()));
    rows
}

/// Starts three sites of one node, whose configurations have `lines`. Returns them, the primary first, and the body of a login.
pub(super) fn start_sites(stage: &BenchContext, lines: &str) -> anyhow::Result<([VaultCluster; 3], Value)> {
    let start = |name: &str| coffer::start(&ClusterConfig { lines: lines.to_owned(), ..stage.single_node(name) });
    let (first, mut second, mut third) = (start("first")?, start("second")?, start("third")?);
    enable_primary(&first, &[]);
    let login = prepare(&first)?;
    activate(&first, &mut second, "second")?;
    activate(&first, &mut third, "third")?;
    Ok(([first, second, third], login))
}

pub(super) fn apply_recommended_settings(sites: &[VaultCluster; 3]) -> anyhow::Result<()> {
    let primary = &sites[0];
    configure(primary, &json!({"durability": "sync-strict", "auto_failover": true, "portable": true}))?;
    primary.active()?.must("POST", "sys/config/history", &primary.root, &json!({"retention": "72h"}))?;
    sites.iter().try_for_each(wait_until_ready)
}

fn measure_set(stage: &BenchContext, settings: &str) -> anyhow::Result<Vec<CaseRun>> {
    let (sites, login) = start_sites(stage, "")?;
    if settings == RECOMMENDED {
        apply_recommended_settings(&sites)?;
    }
    fill(sites[0].target()?, CLIENTS, stage.settings.keys, stage.settings.value_bytes)?;

    let mut runs = Vec::new();
    for (place, site) in PLACES.into_iter().zip(&sites) {
        runs.push(measure(stage, &case("writes", place, settings), site.target()?, Work::Write)?);
    }
    if settings == RECOMMENDED {
        runs.extend(measure_reads(stage, sites.each_ref(), &login)?);
        for (place, site) in PLACES.into_iter().zip(&sites) {
            runs.push(measure(stage, &case("logins", place, settings), site.target()?, Work::call("POST", "auth/apps/login", &login))?);
        }
    }
    Ok(runs)
}

/// A proxy that is not installed is left out.
fn measure_reads(stage: &BenchContext, sites: [&VaultCluster; 3], login: &Value) -> anyhow::Result<Vec<CaseRun>> {
    let primary = sites[0].active()?;
    let token = log_in(primary, login)?;
    let read = |case, address: &str| {
        measure(stage, case, Target::Vault { address: address.to_owned(), token: token.clone(), tls: None }, Work::Read)
    };
    let mut runs = vec![read(DIRECT, &primary.address)?];
    for (case, system, sites) in
        [(ONE_SITE, System::Coffer, &sites[..1]), (ALL_SITES, System::Coffer, &sites[..]), (VAULT_PROXY, System::Vault, &sites[..1])]
    {
        if let Ok(program) = stage.binary(system) {
            let proxy = proxy::start(stage, program, sites)?;
            runs.push(read(case, &proxy.address)?);
        }
    }
    if let Ok((_haproxy, address)) = proxy::start_haproxy(stage, sites[0]) {
        runs.push(read(HAPROXY, &address)?);
    }
    Ok(runs)
}

fn measure(stage: &BenchContext, case: &str, target: Target, work: Work) -> anyhow::Result<CaseRun> {
    stage.show_progress(case);
    let outcome = generate(&Plan { work, ..stage.write_plan(target, LoadModel::Closed, CLIENTS) }, |_| Ok(()))?;
    let void = (!outcome.failed.is_empty()).then(|| format!("failed requests: {:?}", outcome.failed));
    Ok(CaseRun { void, ..CaseRun::of_coffer(case, [(RATE, outcome.completed as f64 / outcome.seconds)]) })
}
