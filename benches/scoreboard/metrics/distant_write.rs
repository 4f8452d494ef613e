//! Metric 38: the time of a durable write at each of three distant sites, beside three etcd members at the same distances.

use std::time::Duration;

use serde_json::json;

use super::applications::configure;
use crate::cluster::pair::{activate, enable_primary};
use crate::cluster::{Cluster, ClusterConfig, System, coffer, etcd};
use crate::load::generator::generate;
use crate::load::latencies::quantile;
use crate::load::plan::{LoadModel, Target};
use crate::metric::Metric;
use crate::result::{CaseRun, MetricResult};
use crate::rounds::slowly;
use crate::stage::BenchContext;
use crate::wan::Wan;

const ROUND_TRIP: Duration = Duration::from_millis(300);
const AT_LEADER: &str = "at the primary, or the leader";
const AT_FOLLOWER: &str = "at a secondary, or a follower";
const MEDIAN: &str = "p50 ms";

pub struct DistantWrite;

impl Metric for DistantWrite {
    fn number(&self) -> u8 {
        38
    }

    fn name(&self) -> &'static str {
        "distant-write"
    }

    fn title(&self) -> &'static str {
        "A write of one client at sync-strict, beside etcd: three sites with a round trip of 300 ms"
    }

    fn run(&self, stage: &BenchContext) -> anyhow::Result<MetricResult> {
        let turn = |system| if system == System::Etcd { measure_etcd(stage) } else { measure_coffer(stage) };
        let rounds = slowly(stage, &[System::Coffer, System::Etcd], turn)?;
        let row = |case| rounds.line(case, MEDIAN, MEDIAN, false, &[System::Etcd]);
        let lines = vec![row(AT_LEADER), row(AT_FOLLOWER).bar_times("gate", 1.67, "etcd")];
        Ok(MetricResult { lines, ..rounds.measured() })
    }
}

fn measure_coffer(stage: &BenchContext) -> anyhow::Result<Vec<CaseRun>> {
    let start = |name: &str| coffer::start(&stage.single_node(name));
    let (first, mut second, mut third) = (start("first")?, start("second")?, start("third")?);
    let mut wan = Wan::start(&first.cluster_addresses())?;
    enable_primary(&first, &wan.doors);
    activate(&first, &mut second, "second")?;
    activate(&first, &mut third, "third")?;
    configure(&first, &json!({"durability": "sync-strict"}))?;
    wan.become_like(ROUND_TRIP / 2, 0.0)?;
    measure(stage, System::Coffer, [first.target()?, second.target()?])
}

fn measure_etcd(stage: &BenchContext) -> anyhow::Result<Vec<CaseRun>> {
    let config = ClusterConfig { folder: stage.folders.subfolder("etcd"), name: "etcd".into(), ..ClusterConfig::default() };
    let (cluster, _wan) = etcd::start_distant(stage.binary(System::Etcd)?, &config, ROUND_TRIP)?;
    let leader = cluster.active_index()?;
    let members = cluster.targets();
    measure(stage, System::Etcd, [leader, (leader + 1) % members.len()].map(|index| members[index].clone()))
}

fn measure(stage: &BenchContext, system: System, targets: [Target; 2]) -> anyhow::Result<Vec<CaseRun>> {
    let run = |(case, target): (&str, Target)| {
        stage.show_progress(&format!("{}: {case}", system.name()));
        let outcome = generate(&stage.write_plan(target, LoadModel::Closed, 1), |_| Ok(()))?;
        let median = quantile(&outcome.latencies_us, 0.5).map(|us| (MEDIAN, us / 1000.0));
        let void = (!outcome.failed.is_empty()).then(|| format!("failed writes: {:?}", outcome.failed));
        Ok(CaseRun { system: system.name().into(), void, ..CaseRun::of_coffer(case, median) })
    };
    [AT_LEADER, AT_FOLLOWER].into_iter().zip(targets).map(run).collect()
}
