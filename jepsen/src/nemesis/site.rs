//! Faults of a whole site. Most are partial: the site keeps running, and small messages still arrive.

use std::thread;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::core::{PartialFault, Rng, Value};
use crate::world::node::{Node, PORT};
use crate::world::rule::Rule;
use crate::world::switch::Pair;
use crate::world::{CLIENTS, World, operator, protection};

use super::context::{Context, Installed, change_preload};
use super::target::Target;

const SYNC_DELAY: Duration = Duration::from_secs(1);
/// 500 kbit/s.
const THIN_LINE_RATE: u64 = 62_500;
/// The backlog takes that line half a minute.
const BACKLOG_SECRETS: usize = 16;
const BACKLOG_SECRET_BYTES: usize = 128 << 10;
const PACKET_BYTES_MAX: usize = 1400;
/// Longer than clients wait before they try another site, so that their first requests arrive as late duplicates.
const STALL: Duration = Duration::from_secs(6);

/// Type of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SiteFault {
    /// Each sync takes a second.
    SlowDisk,
    /// The site has a line of 500 kbit/s, while the primary writes 2 MiB.
    ThinLine,
    /// A firewall drops the site's calls to one other site, but not the calls of that site.
    OneWay,
    /// The site's uplink drops packets above 1,400 bytes.
    LargePackets,
    /// All packets from and to the site take six seconds, also those of clients.
    Stall,
    /// The site loses the other sites, but not its clients.
    Isolate,
}

impl SiteFault {
    /// All faults of a site.
    pub const ALL: [Self; 6] = [Self::SlowDisk, Self::ThinLine, Self::OneWay, Self::LargePackets, Self::Stall, Self::Isolate];

    /// Name on the command line and in histories.
    pub fn name(self) -> &'static str {
        match self {
            Self::SlowDisk => "slow-disk",
            Self::ThinLine => "thin-line",
            Self::OneWay => "one-way",
            Self::LargePackets => "large-packets",
            Self::Stall => "stall",
            Self::Isolate => "isolate",
        }
    }

    /// Injects the fault.
    ///
    /// # Errors
    /// If there is no other site, or the run has no preloaded library.
    pub fn install(self, context: &Context, cluster: &str, dice: u64) -> Result<Installed, String> {
        let (world, nodes) = (&context.world, Vec::from_iter(&context.cluster(cluster)?.nodes));
        let site = world.clusters.iter().take_while(|site| site.name != cluster).count();
        let others = Vec::from_iter((0..world.clusters.len()).filter(|other| *other != site));
        let other = *Rng::new(dice).pick(&others).ok_or("there is no other site")?;
        let mut what = Value::list(nodes.iter().map(|node| node.name.as_str()));
        let rules = match self {
            Self::SlowDisk => {
                return change_preload(&nodes, |preload| preload.delay_syncs(SYNC_DELAY), |preload| preload.delay_syncs(Duration::ZERO));
            }
            Self::ThinLine => network_rules(world, site, PartialFault::ThinLine(THIN_LINE_RATE)),
            Self::OneWay => {
                what = Value::text(format!("{cluster}>{}", world.clusters[other].name));
                network_rules(world, site, PartialFault::OneWay(other))
            }
            Self::LargePackets => network_rules(world, site, PartialFault::LargePackets),
            Self::Stall => {
                [network_rules(world, site, PartialFault::Stall(STALL)), with_clients(&nodes, &Rule::distance(STALL * 2))].concat()
            }
            Self::Isolate => world.lines(&Rule::cut(), |from, to| from == site || to == site),
        };
        let number = context.network.install(rules);
        if self == Self::ThinLine {
            write_backlog(world);
        }
        Ok(Installed::new(what, move |context| {
            context.network.remove(number);
            Ok(Value::Nil)
        }))
    }
}

/// Returns the rules of a partial fault of the site with this number.
pub fn network_rules(world: &World, site: usize, fault: PartialFault) -> Vec<(Pair, Rule)> {
    let open = Rule::default();
    let both_ways = |rule: &Rule| world.lines(rule, |from, to| from == site || to == site);
    match fault {
        PartialFault::SlowDisk(_) | PartialFault::FullDisk | PartialFault::ClockJump(_) => Vec::new(),
        PartialFault::Stall(delay) => both_ways(&Rule::distance(delay * 2)),
        PartialFault::ThinLine(rate) => both_ways(&Rule { rate, ..open }),
        PartialFault::OneWay(other) => {
            let port = world.balancers.get(other).map_or(PORT + 1, |balancer| balancer.address.port());
            world.line(site, other, &Rule { blocked_port: Some(port), ..open })
        }
        PartialFault::LargePackets => world.lines(&Rule { packet_bytes_max: Some(PACKET_BYTES_MAX), ..open }, |from, _| from == site),
    }
}

/// A write that fails, as on the primary's own thin line, occupies the line all the same.
fn write_backlog(world: &World) {
    let Some(primary) = protection::primary(world) else { return };
    let body = json!({ "value": "x".repeat(BACKLOG_SECRET_BYTES) });
    let write = |number| primary.active()?.put(&format!("{}/backlog-{number}", protection::MOUNT), &primary.token(), body.clone());
    thread::scope(|scope| (0..BACKLOG_SECRETS).for_each(|number| drop(scope.spawn(move || write(number)))));
}

fn with_clients(nodes: &[&Node], rule: &Rule) -> Vec<(Pair, Rule)> {
    nodes.iter().flat_map(|node| [(node.link, CLIENTS), (CLIENTS, node.link)]).map(|pair| (pair, rule.clone())).collect()
}

/// Drops all packets from and to `nodes`, and stops their processes with `stop`. Returns the number of the rules.
pub fn power_off(context: &Context, nodes: &[&Node], stop: fn(&Node)) -> u64 {
    let rules = nodes.iter().flat_map(|node| context.world.silence(node)).chain(with_clients(nodes, &Rule::cut()));
    let number = context.network.install(rules.collect());
    nodes.iter().for_each(|node| stop(node));
    number
}

/// Applies [`power_off`] to `target`. At the end, the machines run again.
///
/// # Errors
/// If there is no such cluster.
pub fn silence(context: &Context, cluster: &str, target: Target, dice: u64, stop: fn(&Node)) -> Result<Installed, String> {
    let nodes = target.nodes(context.cluster(cluster)?, dice);
    let number = power_off(context, &nodes, stop);
    let names = Vec::from_iter(nodes.iter().map(|node| node.name.clone()));
    Ok(Installed::new(Value::list(names.iter().map(String::as_str)), move |context| {
        context.network.remove(number);
        names.iter().filter_map(|name| context.world.node(name)).for_each(Node::resume);
        context.revive(&names)
    }))
}

/// Makes `cluster` the primary.
///
/// # Errors
/// If the command fails.
pub fn switch_over(context: &Context, cluster: &str) -> Result<Installed, String> {
    operator::coffer(&context.world, &["replication", "switchover", &format!("-to={cluster}")])?;
    Ok(Installed::new(cluster, |_| Ok(Value::Nil)))
}
