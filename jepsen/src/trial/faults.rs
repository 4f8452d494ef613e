//! The faults of a trial. Each one is within the promise of three sites, and ends before the next begins.

use std::thread::sleep;
use std::time::Duration;

use super::set::{LASTING_SITE, TrialSet};
use crate::core::Rng;
use crate::world::node::Node;
use crate::world::rule::Rule;
use crate::world::switch::Pair;
use crate::world::{CLIENTS, World};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// The process of the active node is killed, and its machine refuses connections.
    KillActiveNode,
    PauseActiveNode,
    /// The machine of the active node, or of any node, drops all packets.
    PowerOffActiveNode,
    PowerOffAnyNode,
    PowerOffSite,
    /// The site loses the other sites, but not its clients.
    IsolateSite,
    Switchover,
}

const KINDS: [Kind; 7] = [
    Kind::KillActiveNode,
    Kind::PauseActiveNode,
    Kind::PowerOffActiveNode,
    Kind::PowerOffAnyNode,
    Kind::PowerOffSite,
    Kind::IsolateSite,
    Kind::Switchover,
];

pub struct Fault {
    kind: Kind,
    site: usize,
    node: usize,
    duration: Duration,
}

impl Fault {
    /// Half of the faults hit the primary.
    pub fn draw(rng: &mut Rng, set: &TrialSet) -> Result<Self, String> {
        let (sites, primary) = (&set.world().clusters, set.primary()?);
        let secondary = (primary + 1 + rng.index(sites.len() - 1)) % sites.len();
        let kind = *rng.choose(&KINDS);
        let site = if rng.chance(0.5) && kind != Kind::Switchover { primary } else { secondary };
        let kind = if kind == Kind::KillActiveNode && site == LASTING_SITE { Kind::PauseActiveNode } else { kind };
        Ok(Self { kind, site, node: rng.index(sites[site].nodes.len()), duration: Duration::from_secs(rng.between(3, 40)) })
    }

    /// Returns when the set has healed.
    pub fn inject(&self, set: &TrialSet) -> Result<(), String> {
        let site = &set.world().clusters[self.site];
        let role = if set.primary()? == self.site { "primary" } else { "secondary" };
        set.report(&format!("{:?}: {} ({role})", self.kind, site.name));
        let ends_processes = self.site != LASTING_SITE;
        let mut rules = None;
        match self.kind {
            Kind::KillActiveNode => site.await_active()?.kill(),
            Kind::PauseActiveNode => site.await_active()?.pause(),
            Kind::PowerOffActiveNode => rules = Some(power_off(set, [site.await_active()?], ends_processes)),
            Kind::PowerOffAnyNode => rules = Some(power_off(set, [&site.nodes[self.node]], ends_processes)),
            Kind::PowerOffSite => rules = Some(power_off(set, &site.nodes, ends_processes)),
            Kind::IsolateSite => rules = Some(set.network().install(isolation(set.world(), self.site))),
            Kind::Switchover => {
                set.coffer(&["replication", "switchover", &format!("-to={}", site.name)])?;
                return set.heal();
            }
        }
        sleep(self.duration);
        rules.into_iter().for_each(|rules| set.network().remove(rules));
        set.heal()
    }
}

/// Drops all packets from and to `nodes`, and kills or pauses their processes. Returns the number of the rules.
pub fn power_off<'a>(set: &TrialSet, nodes: impl IntoIterator<Item = &'a Node>, ends_processes: bool) -> u64 {
    let nodes = Vec::from_iter(nodes);
    let to_clients = nodes.iter().flat_map(|node| [(node.link, CLIENTS), (CLIENTS, node.link)]).map(|pair| (pair, Rule::cut()));
    let rules = set.network().install(nodes.iter().flat_map(|node| set.world().silence(node)).chain(to_clients).collect());
    nodes.into_iter().for_each(if ends_processes { Node::kill } else { Node::pause });
    rules
}

fn isolation(world: &World, site: usize) -> Vec<(Pair, Rule)> {
    let others = (0..world.clusters.len()).filter(|other| *other != site);
    others.flat_map(|other| [(site, other), (other, site)]).flat_map(|(from, to)| world.line(from, to, &Rule::cut())).collect()
}
