//! Metric 6: linearizable reads at the active node and through standbys, and the active node's share of the work. Coffer's standbys wait
//! for the leader's read index. OpenBao's standbys respond at once, possibly with older data.

use super::kv_write::clients;
use crate::cluster::{Cluster, System};
use crate::load::plan::{LoadModel, Target, Work};
use crate::metric::Metric;
use crate::result::{CaseRun, MetricResult, TableRow};
use crate::rounds::interleaved;
use crate::session::{Case, Session};
use crate::stage::BenchContext;

const SYSTEMS: [System; 3] = [System::Coffer, System::OpenBao, System::Etcd];
const PEERS: [System; 2] = [System::OpenBao, System::Etcd];

const ACTIVE: &str = "at the active node";
const SERIALIZABLE: &str = "serializable";
const STANDBY: &str = "through a standby";
const SPREAD: &str = "spread over all nodes";

pub struct Reads;

impl Metric for Reads {
    fn number(&self) -> u8 {
        6
    }
    fn name(&self) -> &'static str {
        "standby-read"
    }
    fn title(&self) -> &'static str {
        "linearizable reads at the active node and on standbys"
    }
    fn run(&self, stage: &BenchContext) -> anyhow::Result<MetricResult> {
        let rounds = interleaved(stage, &SYSTEMS, |system| turn(stage, system))?;
        let line = |case: &str, value: &str, unit: &str, up: bool| rounds.line(case, value, unit, up, &PEERS);
        let beside_serializable = |count: u32, value: &str, unit: &str, up: bool| {
            let ours = rounds.reading(System::Coffer, &case(ACTIVE, count), value);
            let theirs = rounds.reading(System::Etcd, &case(SERIALIZABLE, count), value);
            TableRow::new(format!("{}, etcd's serializable", case(ACTIVE, count)), unit, up, ours).peer(System::Etcd.name(), theirs)
        };
        let round_trip = Some(rounds.probed(|probe| probe.round_trip_us));
        let lines = vec![
            line(&case(ACTIVE, 1), "p50 us", "p50 µs", false).limit(round_trip),
            beside_serializable(1, "p50 us", "p50 µs", false),
            line(&case(ACTIVE, 64), "per second", "reads/s", true),
            beside_serializable(64, "per second", "reads/s", true),
            line(&case(STANDBY, 1), "p50 us", "p50 µs", false).limit(round_trip.map(|us| 2.0 * us)),
            line(&case(STANDBY, 64), "per second", "reads/s", true),
            line(&case(STANDBY, 64), "cpu us", "CPU-µs, all nodes", false),
            line(&case(STANDBY, 64), "active cpu %", "% of that at the active node", false),
            line(&case(SPREAD, 64), "per second", "reads/s", true),
            line(&case(SPREAD, 64), "active cpu %", "% of processor time at the active node", false).bar("moonshot", 36.0),
        ];
        Ok(MetricResult { lines, ..rounds.measured() })
    }
}

fn case(place: &str, count: u32) -> String {
    format!("{place}, {}", clients(count))
}

fn turn(stage: &BenchContext, system: System) -> anyhow::Result<Vec<CaseRun>> {
    let mut session = Session::begin(stage, system, false)?;
    let all = session.cluster.targets();
    let standby = standby(session.cluster.as_ref())?;
    let reads = |place: &str, count: u32, work: Work| Case { name: case(place, count), work, clients: count, pace: LoadModel::Closed };
    for count in [1, 64] {
        session.targets.clear();
        session.measure(&reads(ACTIVE, count, Work::Read))?;
        if system == System::Etcd {
            session.measure(&reads(SERIALIZABLE, count, Work::ReadSerializable))?;
        }
        session.targets = vec![standby.clone()];
        session.measure(&reads(STANDBY, count, Work::Read))?;
    }
    session.targets = all;
    session.measure(&reads(SPREAD, 64, Work::Read))?;
    Ok(session.end())
}

/// Returns the address of a standby.
fn standby(cluster: &dyn Cluster) -> anyhow::Result<Target> {
    let mut targets = cluster.targets();
    let place = (cluster.active_index()? + 1) % targets.len();
    Ok(targets.swap_remove(place))
}
