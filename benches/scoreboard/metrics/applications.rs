//! Metric 32: what portable tokens cost, and the pause of an application behind the proxy when its site is lost.

use std::time::{Duration, Instant};

use anyhow::Context;
use serde_json::{Value, json};

use super::sites::wait_until_ready;
use crate::cluster::pair::{Pair, activate, enable_primary};
use crate::cluster::vault::{MOUNT, VaultCluster};
use crate::cluster::{Cluster, ClusterConfig, LONG, System, coffer, proxy, wait_for};
use crate::counters::Counters;
use crate::metric::Metric;
use crate::result::{CaseRun, MetricResult, TableRow};
use crate::rounds::interleaved;
use crate::stage::BenchContext;
use coffer_testkit::cluster::Client;

const COSTS: &str = "costs";
const LOSS: &str = "loss of the primary";
const ROUND_TRIP: Duration = Duration::from_millis(40);
const LOGINS: usize = 41;
/// Both tokens read in turns.
const READ_TURNS: usize = 10;
const READS_PER_TURN: usize = 500;
const ROUNDS_AFTER_LOSS: usize = 20;

pub struct Applications;

impl Metric for Applications {
    fn number(&self) -> u8 {
        32
    }
    fn name(&self) -> &'static str {
        "applications"
    }
    fn title(&self) -> &'static str {
        "Portable tokens: cost of reads and logins, and an application behind the proxy after kill -9 of its site"
    }
    fn run(&self, stage: &BenchContext) -> anyhow::Result<MetricResult> {
        let rounds = interleaved(stage, &[System::Coffer], |_| Ok(vec![measure_costs(stage)?, measure_loss(stage)?]))?;
        let row = |title: &str, unit: &str, case, value| TableRow::new(title, unit, false, rounds.reading(System::Coffer, case, value));
        let lines = vec![
            row("read with a portable token", "times the processor time with a local one", COSTS, "read factor").bar("gate", 1.1),
            row("local login at a secondary, 40 ms round trip", "p50 ms", COSTS, "local login"),
            row("portable login at a secondary, 40 ms round trip", "p50 ms", COSTS, "portable login"),
            row("longest request after the loss of the primary", "ms", LOSS, "pause").bar("gate", 10_000.0),
            row("failed reads, renewals and logins", "", LOSS, "errors").bar("gate", 0.0),
        ];
        Ok(MetricResult { lines, ..rounds.measured() })
    }
}

fn secret() -> String {
    format!("{MOUNT}/data/app")
}

/// Creates the secret and a role. Returns the body of a login.
pub(super) fn prepare(primary: &VaultCluster) -> anyhow::Result<Value> {
    let post = |path: &str, body| primary.active()?.must("POST", path, &primary.root, &body);
    post(&secret(), json!({"data": {"v": "1"}}))?;
    post("sys/auth/apps", json!({"type": "approle"}))?;
    post("auth/apps/role/app", json!({"role_id": "app", "token_policies": "superuser"}))?;
    Ok(json!({"role_id": "app", "secret_id": post("auth/apps/role/app/secret-id", json!({}))?["data"]["secret_id"]}))
}

pub(super) fn configure(primary: &VaultCluster, settings: &Value) -> anyhow::Result<()> {
    wait_for("the settings", LONG, || primary.active().ok()?.must("POST", "sys/replication/config", &primary.root, settings).ok()).map(drop)
}

pub(super) fn log_in(client: &Client, login: &Value) -> anyhow::Result<String> {
    Ok(client.must("POST", "auth/apps/login", "", login)?["auth"]["client_token"].as_str().context("no token")?.to_owned())
}

fn median_login_ms(client: &Client, login: &Value) -> anyhow::Result<f64> {
    let mut durations = Vec::new();
    for _ in 0..LOGINS {
        let began = Instant::now();
        log_in(client, login)?;
        durations.push(began.elapsed());
    }
    durations.sort();
    Ok(durations[LOGINS / 2].as_secs_f64() * 1000.0)
}

fn measure_costs(stage: &BenchContext) -> anyhow::Result<CaseRun> {
    let mut pair = Pair::start(stage)?;
    let login = prepare(&pair.primary)?;
    pair.wan.become_like(ROUND_TRIP / 2, 0.0)?;
    let site = pair.secondary.active()?;
    let mut values = Vec::new();
    let mut tokens = Vec::new();
    for (name, is_portable) in [("local login", false), ("portable login", true)] {
        configure(&pair.primary, &json!({ "portable": is_portable }))?;
        pair.in_sync(LONG)?;
        tokens.push(log_in(site, &login)?);
        values.push((name, median_login_ms(site, &login)?));
    }
    let mut cpu_us = [0.0; 2];
    for at in [0, 1].repeat(READ_TURNS) {
        let before = Counters::of(&pair.secondary.pids(), None);
        (0..READS_PER_TURN).try_for_each(|_| site.must("GET", &secret(), &tokens[at], &Value::Null).map(drop))?;
        cpu_us[at] += Counters::of(&pair.secondary.pids(), None).since(&before).cpu_us;
    }
    values.push(("read factor", cpu_us[1] / cpu_us[0]));
    Ok(CaseRun::of_coffer(COSTS, values))
}

fn measure_loss(stage: &BenchContext) -> anyhow::Result<CaseRun> {
    stage.show_progress(LOSS);
    let start =
        |name: &str| coffer::start(&ClusterConfig { folder: stage.folders.subfolder(name), name: name.into(), ..Default::default() });
    let (mut first, mut second, mut third) = (start("first")?, start("second")?, start("third")?);
    enable_primary(&first, &[]);
    let login = prepare(&first)?;
    activate(&first, &mut second, "second")?;
    activate(&first, &mut third, "third")?;
    configure(&first, &json!({"durability": "sync-strict", "auto_failover": true, "portable": true}))?;
    [&first, &second, &third].into_iter().try_for_each(wait_until_ready)?;
    let proxy = proxy::start(stage, &coffer::binary(), &[&first, &second, &third])?;
    let token = log_in(&proxy, &login)?;
    first.kill();
    let calls =
        [("GET", secret(), json!({})), ("POST", "auth/token/renew-self".into(), json!({})), ("POST", "auth/apps/login".into(), login)];
    let (mut pause, mut errors) = (Duration::ZERO, 0);
    for (method, path, body) in calls.iter().cycle().take(calls.len() * ROUNDS_AFTER_LOSS) {
        let began = Instant::now();
        errors += u32::from(proxy.must(method, path, &token, body).is_err());
        pause = pause.max(began.elapsed());
    }
    Ok(CaseRun::of_coffer(LOSS, [("pause", pause.as_secs_f64() * 1000.0), ("errors", f64::from(errors))]))
}
