//! Metric 41: the primary's processor time in a protected set of three sites, beside the default settings and one node of OpenBao.
//!
//! The writes are those of the steady state: each secret has ten versions, and its writer has an entity.

use serde_json::{Value, json};

use super::applications::{log_in, prepare};
use super::recommended::{apply_recommended_settings, start_sites};
use crate::cluster::vault::VaultCluster;
use crate::cluster::{Cluster, System, openbao};
use crate::cost::{self, COST, RATE};
use crate::load::generator::fill;
use crate::load::plan::{LoadModel, Plan, Target, Work};
use crate::metric::Metric;
use crate::result::{CaseRun, Measurement, MetricResult, TableRow};
use crate::rounds::slowly;
use crate::stage::BenchContext;

const CLIENTS: u32 = 64;
const KEYS: u32 = 256;
const VERSIONS: usize = 11;
const DEFAULT_WRITE: &str = "write, default settings";
const WRITE: &str = "write";
const LOGIN: &str = "login";
const REMOTE_LOGIN: &str = "login at a secondary";

pub struct Protected;

impl Metric for Protected {
    fn number(&self) -> u8 {
        41
    }
    fn name(&self) -> &'static str {
        "protected"
    }
    fn title(&self) -> &'static str {
        "What a request costs the primary of a protected set; 64 connections"
    }
    fn run(&self, stage: &BenchContext) -> anyhow::Result<MetricResult> {
        let peers = [System::OpenBao];
        let measure = |system| if system == System::Coffer { measure_coffer(stage) } else { measure_openbao(stage) };
        let rounds = slowly(stage, &[System::Coffer, System::OpenBao], measure)?;
        let ratio = |case: &str, of: &str| {
            let [part, whole] = [case, of].map(|case| rounds.reading(System::Coffer, case, COST).value());
            TableRow::new(case, &format!("times the time of: {of}"), false, Measurement::from(part.zip(whole).map(|(a, b)| a / b)))
        };
        let mut lines =
            Vec::from([WRITE, LOGIN].map(|case| rounds.line(case, COST, COST, false, &peers).bar_times("gate", 5.0, "openbao")));
        lines.extend([DEFAULT_WRITE, REMOTE_LOGIN].map(|case| rounds.line(case, COST, COST, false, &[])));
        lines.extend([ratio(WRITE, DEFAULT_WRITE).bar("gate", 1.4), ratio(REMOTE_LOGIN, LOGIN).bar("gate", 0.5)]);
        lines.extend([DEFAULT_WRITE, WRITE, LOGIN, REMOTE_LOGIN].map(|case| rounds.line(case, RATE, RATE, true, &[]).context()));
        Ok(MetricResult { lines, ..rounds.measured() })
    }
}

fn measure_coffer(stage: &BenchContext) -> anyhow::Result<Vec<CaseRun>> {
    let (sites, login) = start_sites(stage, "")?;
    let load = Load { stage, primary: &sites[0], login: &login };
    let default = load.writes(DEFAULT_WRITE)?;
    apply_recommended_settings(&sites)?;
    Ok(vec![default, load.writes(WRITE)?, load.logins(LOGIN, &sites[0])?, load.logins(REMOTE_LOGIN, &sites[1])?])
}

fn measure_openbao(stage: &BenchContext) -> anyhow::Result<Vec<CaseRun>> {
    let cluster = openbao::start(stage.binary(System::OpenBao)?, &stage.single_node("openbao"))?;
    let policy = json!({"policy": r#"path "*" { capabilities = ["create", "update"] }"#});
    cluster.active()?.must("POST", "sys/policies/acl/superuser", &cluster.root, &policy)?;
    let load = Load { stage, primary: &cluster, login: &prepare(&cluster)? };
    let runs = [load.writes(WRITE)?, load.logins(LOGIN, &cluster)?];
    Ok(runs.map(|run| CaseRun { system: System::OpenBao.name().into(), ..run }).into())
}

struct Load<'l> {
    stage: &'l BenchContext,
    primary: &'l VaultCluster,
    login: &'l Value,
}

impl Load<'_> {
    fn writes(&self, case: &str) -> anyhow::Result<CaseRun> {
        let node = self.primary.active()?;
        let target = Target::Vault { address: node.address.clone(), token: log_in(node, self.login)?, tls: None };
        (0..VERSIONS).try_for_each(|_| fill(target.clone(), CLIENTS, KEYS, self.stage.settings.value_bytes))?;
        self.measure(case, target, Work::Write)
    }

    fn logins(&self, case: &str, site: &VaultCluster) -> anyhow::Result<CaseRun> {
        self.measure(case, site.target()?, Work::call("POST", "auth/apps/login", self.login))
    }

    fn measure(&self, case: &str, target: Target, work: Work) -> anyhow::Result<CaseRun> {
        self.stage.show_progress(case);
        let plan = Plan { work, keys: KEYS, ..self.stage.write_plan(target, LoadModel::Closed, CLIENTS) };
        cost::measure(case, plan, self.primary.pids()[0], || Ok(()))
    }
}
