//! Metric 29: the primary's processor time for a write, by the number of its secondaries. Each cluster has one node.

use crate::cluster::pair::{activate, enable_primary};
use crate::cluster::vault::VaultCluster;
use crate::cluster::{Cluster, LONG, System, coffer, wait_for};
use crate::counters::Counters;
use crate::load::generator::generate;
use crate::load::plan::{LoadModel, Plan};
use crate::metric::Metric;
use crate::result::{CaseRun, MetricResult};
use crate::rounds::slowly;
use crate::stage::BenchContext;
use coffer_testkit::cluster::performance;

const CLIENTS: [u32; 2] = [1, 64];
const TOTAL: &str = "CPU-µs of the primary";
const MARGINAL: &str = "CPU-µs for each further secondary";
const RATE: &str = "writes/s";

pub struct FanOut;

impl Metric for FanOut {
    fn number(&self) -> u8 {
        29
    }
    fn name(&self) -> &'static str {
        "fan-out"
    }
    fn title(&self) -> &'static str {
        "cost of a write for a primary with many secondaries"
    }
    fn run(&self, stage: &BenchContext) -> anyhow::Result<MetricResult> {
        let counts: &[u32] = if stage.settings.quick { &[1, 32] } else { &[1, 32, 100] };
        let rounds = slowly(stage, &[System::Coffer], |_| measure(stage, counts))?;
        let mut lines = Vec::new();
        for (secondaries, clients) in counts.iter().flat_map(|count| CLIENTS.map(|clients| (*count, clients))) {
            let row = |unit: &str| rounds.line(&case(secondaries, clients), unit, unit, false, &[]);
            lines.extend([row(TOTAL), row(RATE).context()]);
            lines.extend((secondaries > 1).then(|| row(MARGINAL).bar("gate", 30.0)));
        }
        Ok(MetricResult { lines, ..rounds.measured() })
    }
}

fn case(secondaries: u32, clients: u32) -> String {
    format!("secondaries: {secondaries}, clients: {clients}")
}

fn measure(stage: &BenchContext, counts: &[u32]) -> anyhow::Result<Vec<CaseRun>> {
    let start = |name: &str| coffer::start(&stage.single_node(name));
    let mut runs = Vec::<CaseRun>::new();
    for &count in counts {
        // A new primary, so that secondaries have no data to copy.
        let (primary, mut secondaries) = (start("primary")?, Vec::new());
        enable_primary(&primary, &[]);
        for number in 1..=count {
            stage.show_progress(&format!("activate secondary {number} of {count}"));
            let name = format!("secondary-{number}");
            let mut secondary = start(&name)?;
            activate(&primary, &mut secondary, &name)?;
            secondaries.push(secondary);
        }
        for (index, clients) in CLIENTS.into_iter().enumerate() {
            let plan = Plan { warm_up_seconds: 0.0, ..stage.write_plan(primary.target()?, LoadModel::Closed, clients) };
            let before = Counters::of(&primary.pids(), None);
            let outcome = generate(&plan, |_| Ok(()))?;
            anyhow::ensure!(outcome.failed.is_empty(), "writes failed: {:?}", outcome.failed);
            // Records that are shipped after the load count too.
            wait_until_equal(&primary, &secondaries)?;
            let writes = outcome.completed as f64;
            let total = Counters::of(&primary.pids(), None).since(&before).cpu_us / writes;
            let marginal = runs.get(index).map(|one| (MARGINAL, (total - one.values[TOTAL]) / f64::from(count - 1)));
            let values = [(TOTAL, total), (RATE, writes / outcome.seconds)].into_iter().chain(marginal);
            runs.push(CaseRun::of_coffer(&case(count, clients), values));
        }
    }
    Ok(runs)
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
