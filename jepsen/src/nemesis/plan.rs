//! Fault plan: determines all faults and their times from a seed, before a run.

use serde::{Deserialize, Serialize};

use crate::core::Rng;
use crate::world::topo::{Part, Topology};

use super::context::{PRIMARY, SECONDARY};
use super::fault::Fault;
use super::packet::{IMPAIRMENTS, LinkImpairment};
use super::partition::{BETWEEN, INSIDE};
use super::site::SiteFault;
use super::storage::{DISK_FAULTS, DiskFault};
use super::target::Target;

/// A fault with its time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduledFault {
    /// Start in milliseconds, relative to the start of the workloads.
    pub at_ms: u64,
    /// Duration in milliseconds.
    pub for_ms: u64,
    /// Name of the cluster, or its role.
    pub cluster: String,
    /// The fault.
    pub fault: Fault,
    /// Selects one of several possible targets.
    pub dice: u64,
    /// Whether the fault is skipped after the end of the first sequence, because it only accompanies that one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_spare: bool,
}

/// Sequences of faults. The faults of a sequence do not overlap; those of different sequences may.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// The sequences.
    pub hands: Vec<Vec<ScheduledFault>>,
}

/// Requirements for a plan.
#[derive(Clone, Debug)]
pub struct Demand {
    /// Names of the faults.
    pub kinds: Vec<String>,
    /// The clusters.
    pub topology: Topology,
    /// Time for all faults, in seconds.
    pub seconds: u64,
    /// Number of sequences.
    pub hands: usize,
}

/// Names of all faults.
pub const KINDS: &[&str] = &[
    "partition",
    "kill",
    "pause",
    "freeze",
    "packet",
    "clock",
    "step-down",
    "member",
    "role",
    "forced",
    "dr",
    "rewind",
    "recover",
    "replace",
    "revoke",
    "reseed",
    "disk",
    "power",
    "bad-disk",
    "gray",
    "power-off",
    "slow-disk",
    "thin-line",
    "one-way",
    "large-packets",
    "stall",
    "clock-jump",
    "isolate",
    "switchover",
    "lose-primary",
];

/// The faults that the name `partial` stands for.
pub const PARTIAL: [&str; 6] = ["slow-disk", "thin-line", "one-way", "large-packets", "stall", "clock-jump"];

/// Reports whether a fault may discard acknowledged writes, because it promotes or restores a cluster that lacks them.
pub fn discards_writes(kind: &str) -> bool {
    matches!(kind, "forced" | "dr" | "rewind" | "recover" | "replace")
}

/// Duration of a gray failure in milliseconds: long enough to observe its consequences.
const GRAY_MS: (u64, u64) = (25_000, 35_000);

/// Duration of a fault of a site in milliseconds: longer than the reports of the sites need.
const SITE_FAULT_MS: (u64, u64) = (15_000, 25_000);
/// Time in milliseconds that a plan leaves for the reports before the primary's loss, and for the takeover.
const TAKEOVER_MS: u64 = 20_000;

/// A type of fault in a plan.
struct Kind {
    modes: Vec<Fault>,
    /// Duration in milliseconds, if it differs from the default.
    held_ms: Option<(u64, u64)>,
    /// The role of the site, if the command line has one.
    role: Option<String>,
}

/// Returns the modes of a fault. The most important ones are first, because a short run only has a few.
///
/// # Errors
/// For an unknown name.
pub fn modes(kind: &str, topology: &Topology) -> Result<Vec<Fault>, String> {
    use Target::{Active, All, Majority, Minority, One, Standby};
    let inside = topology.clusters.iter().any(|(_, _, size)| *size > 1);
    let between = topology.has(Part::Secondary);
    if let Some(fault) = SiteFault::ALL.into_iter().find(|fault| fault.name() == kind) {
        return if between { Ok(vec![Fault::Site(fault)]) } else { Err(format!("`{kind}` needs a primary and a secondary")) };
    }
    Ok(match kind {
        "partition" if !inside && !between => return Err("`partition` needs several nodes: --topo 3".to_owned()),
        "partition" => {
            let inside = INSIDE.iter().filter(|_| inside);
            let between = BETWEEN.iter().filter(|_| between);
            between.chain(inside).map(|shape| Fault::Partition(*shape)).collect()
        }
        "kill" => [Active, All, Majority, Standby, Minority, One].map(Fault::Kill).to_vec(),
        "pause" => [Active, Majority, Standby, One].map(Fault::Pause).to_vec(),
        "freeze" => vec![Fault::Freeze(Active)],
        "packet" => {
            IMPAIRMENTS.iter().flat_map(|impairment| [Fault::Packet(Active, *impairment), Fault::Packet(All, *impairment)]).collect()
        }
        "clock" => [(Active, 3600), (Standby, -3600), (Active, -60), (All, 600)].map(|(target, by)| Fault::Clock(target, by)).to_vec(),
        "clock-jump" => vec![Fault::Clock(All, 7200)],
        "power-off" => vec![Fault::PowerOff(All), Fault::PowerOff(Active), Fault::Hang(All), Fault::PowerOff(One)],
        "switchover" if between => vec![Fault::Switchover],
        "lose-primary" if between => vec![Fault::LosePrimary],
        "step-down" => vec![Fault::StepDown],
        "member" => [Standby, Active].map(Fault::Member).to_vec(),
        "role" if between => vec![Fault::Role],
        "forced" if between => vec![Fault::Forced],
        "dr" if topology.has(Part::DrSecondary) => vec![Fault::Dr],
        "dr" => return Err("`dr` needs a DR secondary: --topo P1+S1+D1".to_owned()),
        "rewind" if between => vec![Fault::Rewind],
        "recover" if between => vec![Fault::Recover],
        "replace" if between => vec![Fault::Replace],
        "revoke" if between => vec![Fault::Revoke],
        "reseed" if between => vec![Fault::Reseed],
        "role" | "forced" | "rewind" | "recover" | "replace" | "revoke" | "reseed" | "switchover" | "lose-primary" => {
            return Err(format!("`{kind}` needs a primary and a secondary"));
        }
        "disk" => [Active, Minority, Majority].map(Fault::Disk).to_vec(),
        "power" => [All, Active, Majority, One].map(Fault::Power).to_vec(),
        "gray" => [Active, Standby]
            .into_iter()
            .flat_map(|target| {
                [
                    Fault::Packet(target, LinkImpairment::Slow),
                    Fault::Packet(target, LinkImpairment::Lossy),
                    Fault::BadDisk(target, DiskFault::Slow),
                ]
            })
            .collect(),
        "bad-disk" => DISK_FAULTS
            .iter()
            .map(|disk_fault| Fault::BadDisk(if disk_fault.is_fatal() { Minority } else { Active }, *disk_fault))
            .collect(),
        _ => return Err(format!("no nemesis `{kind}`: there are partial, {}", KINDS.join(", "))),
    })
}

impl Plan {
    /// Plans these faults in turn, each with its modes in turn. Each occurs at least once, even if that takes more than the time.
    ///
    /// # Errors
    /// For an unknown name, and for a fault that the topology doesn't allow.
    pub fn new(demand: &Demand, rng: &Rng) -> Result<Self, String> {
        let mut kinds = Vec::new();
        for name in &demand.kinds {
            let (kind, role) = name.split_once('@').map_or((&**name, None), |(kind, role)| (kind, Some(role.to_owned())));
            if role.as_ref().is_some_and(|role| ![PRIMARY, SECONDARY].contains(&&**role) || !is_of_any_site(kind, &demand.topology)) {
                return Err(format!(
                    "`{name}`: a partial fault, `isolate` or `power-off` of several sites may end in @primary or @secondary"
                ));
            }
            let held_ms = (kind == "gray").then_some(GRAY_MS).or(PARTIAL.contains(&kind).then_some(SITE_FAULT_MS));
            kinds.push(Kind { modes: modes(kind, &demand.topology)?, held_ms, role });
        }
        let (losses, others): (Vec<&Kind>, Vec<&Kind>) = kinds.iter().partition(|kind| kind.modes == [Fault::LosePrimary]);
        let count = demand.hands.min(others.len());
        // Each sequence has different types, so that a fault never overlaps with one of the same type.
        let kinds_of = |hand| Vec::from_iter(others.iter().copied().skip(hand).step_by(count));
        let rng_of = |hand| rng.fork(&format!("hand {hand}"));
        let mut hands = Vec::from_iter((0..count).map(|hand| schedule(&kinds_of(hand), demand, &mut rng_of(hand))));
        // The primary is lost in the middle of the other faults, for as long as they last.
        let seconds = hands.iter().flatten().map(|act| (act.at_ms + act.for_ms) / 1000).fold(demand.seconds, u64::max);
        hands.extend(losses.first().map(|loss| schedule(&[*loss], &Demand { seconds, ..demand.clone() }, &mut rng_of(count))));
        Ok(Self { hands })
    }

    /// All faults in the plan.
    pub fn faults(&self) -> impl Iterator<Item = &Fault> {
        self.hands.iter().flatten().map(|act| &act.fault)
    }

    /// Names of all modes in the plan.
    pub fn modes(&self) -> Vec<String> {
        let mut modes: Vec<String> = self.faults().map(Fault::mode).collect();
        modes.sort();
        modes.dedup();
        modes
    }
}

fn is_of_any_site(kind: &str, topology: &Topology) -> bool {
    topology.has(Part::Secondary) && (PARTIAL.contains(&kind) || matches!(kind, "isolate" | "power-off"))
}

fn schedule(kinds: &[&Kind], demand: &Demand, rng: &mut Rng) -> Vec<ScheduledFault> {
    let mut acts = Vec::new();
    let mut turns: Vec<usize> = kinds.iter().map(|kind| if demand.seconds < 120 { 0 } else { rng.index(kind.modes.len()) }).collect();
    let mut order: Vec<usize> = Vec::new();
    let mut now = rng.between(1500, 4000);
    loop {
        if order.is_empty() {
            order = (0..kinds.len()).collect();
            rng.shuffle(&mut order);
        }
        let Some(number) = order.pop() else { return acts };
        let Kind { modes, held_ms, role } = kinds[number];
        let fault = modes[turns[number] % modes.len()].clone();
        turns[number] += 1;
        let for_ms = match (held_ms, &fault) {
            (Some((least, most)), _) => rng.between(*least, *most),
            (None, Fault::StepDown | Fault::Switchover) => 0,
            (None, fault) if fault.is_across() => rng.between(6000, 10_000),
            (None, _) => rng.between(2500, 8000),
        };
        let takeover_ms = if fault == Fault::LosePrimary { TAKEOVER_MS } else { 0 };
        if acts.len() >= kinds.len() && now + takeover_ms + for_ms > demand.seconds * 1000 {
            return acts;
        }
        let cluster = role.clone().unwrap_or_else(|| cluster(&fault, &demand.topology, rng));
        acts.push(ScheduledFault { at_ms: now + takeover_ms / 4, for_ms, cluster, fault, dice: rng.next_u64() >> 1, is_spare: false });
        now += takeover_ms + for_ms + rng.between(3000, 7000);
    }
}

/// Selects a cluster that is suitable for the fault.
fn cluster(fault: &Fault, topology: &Topology, rng: &mut Rng) -> String {
    let roles: &[&str] = match fault {
        Fault::LosePrimary => &[PRIMARY],
        Fault::Switchover => &[SECONDARY],
        Fault::Site(SiteFault::LargePackets) => &[PRIMARY, PRIMARY, SECONDARY],
        Fault::Site(_) => &[PRIMARY, SECONDARY, SECONDARY],
        _ => &[],
    };
    if !roles.is_empty() {
        return (*rng.choose(roles)).to_owned();
    }
    let needs_many = matches!(fault, Fault::Member(_) | Fault::StepDown | Fault::Partition(_));
    let fit = topology
        .clusters
        .iter()
        .filter(|(_, part, size)| (*size > 1 || !needs_many) && (*part != Part::Alone || topology.clusters.len() == 1));
    let fit: Vec<&String> = fit.map(|(name, _, _)| name).collect();
    rng.pick(&fit).map_or_else(|| topology.clusters[0].0.clone(), |name| (*name).clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn demand(topology: &str, kinds: &[&str], seconds: u64, hands: usize) -> Demand {
        let kinds = kinds.iter().map(|kind| (*kind).to_owned()).collect();
        Demand { kinds, topology: topology.parse().unwrap(), seconds, hands }
    }

    #[test]
    fn a_seed_is_a_plan_and_a_plan_survives_being_written() {
        let demand = demand("P3+S3+D3", KINDS, 300, 2);
        let plan = Plan::new(&demand, &Rng::new(7)).unwrap();
        assert_eq!(plan, Plan::new(&demand, &Rng::new(7)).unwrap());
        assert_ne!(plan, Plan::new(&demand, &Rng::new(8)).unwrap());
        assert_eq!(plan, serde_json::from_str(&serde_json::to_string(&plan).unwrap()).unwrap());
    }

    #[test]
    fn acts_of_one_hand_do_not_overlap_and_end_in_time() {
        let plan = Plan::new(&demand("3", &["partition", "kill", "clock"], 200, 1), &Rng::new(1)).unwrap();
        let acts = &plan.hands[0];
        assert!(acts.len() > 10 && acts.windows(2).all(|pair| pair[0].at_ms + pair[0].for_ms < pair[1].at_ms));
        assert!(acts.iter().all(|act| act.at_ms + act.for_ms <= 200_000));
    }

    #[test]
    fn the_shortest_run_has_every_kind_that_is_asked_for() {
        for seed in 0..100 {
            let plan = Plan::new(&demand("3", &["partition", "kill", "pause"], 1, 1), &Rng::new(seed)).unwrap();
            for kind in ["partition", "kill", "pause"] {
                assert!(plan.hands[0].iter().any(|act| act.fault.kind() == kind), "seed {seed} has no {kind}");
            }
        }
    }

    #[test]
    fn the_primary_is_lost_during_another_fault() {
        let plan = Plan::new(&demand("P1+S1+S1", &["lose-primary", "slow-disk@secondary"], 1, 1), &Rng::new(1)).unwrap();
        let (slow, loss) = (&plan.hands[0][0], &plan.hands[1][0]);
        assert_eq!((&*slow.cluster, &*loss.cluster), (SECONDARY, PRIMARY));
        assert!(loss.fault == Fault::LosePrimary && (slow.at_ms..slow.at_ms + slow.for_ms).contains(&loss.at_ms), "{plan:?}");
    }

    #[test]
    fn a_fault_that_the_topology_lacks_is_refused() {
        for kind in ["partition", "one-way", "lose-primary"] {
            assert!(Plan::new(&demand("1", &[kind], 60, 1), &Rng::new(1)).unwrap_err().contains("needs"), "{kind}");
        }
    }

    #[test]
    fn modes_have_names() {
        let topology = "P3+S3+D3".parse().unwrap();
        let modes: Vec<String> = KINDS.iter().flat_map(|kind| modes(kind, &topology).unwrap()).map(|fault| fault.mode()).collect();
        for mode in ["partition-active-in-minority", "kill-all", "packet-active-forged", "clock-active--60", "step-down", "role"] {
            assert!(modes.iter().any(|known| known == mode), "{mode} is not in {modes:?}");
        }
    }
}
