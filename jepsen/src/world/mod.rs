//! Test environment of a run: processes, network, disks and clocks, and the faults that this machine supports.
//!
//! A run has a network namespace without a connection to the machine's network. In it, each node has a namespace of its own, whose only
//! device leads to the switch. Clients are a node of that network too. Control connections do not use it.

pub mod balancer;
pub mod broker;
pub mod chaos;
pub mod clean;
pub mod cluster;
pub mod disk;
pub mod divergence;
pub mod dr;
pub mod faultfs;
pub mod link;
pub mod netns;
pub mod node;
pub mod operator;
pub mod packet;
pub mod pcap;
pub mod preload;
pub mod probe;
pub mod process;
pub mod protection;
pub mod proxy;
pub mod replicate;
pub mod rule;
pub mod stop;
pub mod switch;
pub mod topo;

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use crate::core::Rng;
use balancer::Balancer;
use cluster::Cluster;
use link::Link;
use netns::Namespace;
use node::{Node, Settings};
use rule::Rule;
use switch::{Pair, Switch};
use topo::{Part, Topology};

/// Configuration of the environment.
#[derive(Clone, Debug)]
pub struct Options {
    /// The program under test. A copy is run, so that a new build does not replace it.
    pub program: PathBuf,
    /// The clusters.
    pub topology: Topology,
    /// Size of each node's disk in MiB, if the disks are small file systems of their own.
    pub disk_mib: Option<u64>,
    /// Whether the nodes' disks can fail.
    pub has_bad_disks: bool,
    /// Whether the nodes' clocks and syncs can be changed.
    pub has_preload: bool,
    /// Lines for `storage "raft"`, such as `snapshot_threshold = 100`.
    pub storage: String,
    /// Stanzas for each node's configuration.
    pub stanzas: String,
    /// Environment variables of each process.
    pub env: Vec<(String, String)>,
    /// Whether each cluster has a load balancer as its outer address.
    pub has_balancers: bool,
}

impl Options {
    /// Returns the options for ordinary disks and clocks, without load balancers and further settings.
    pub fn new(program: &Path, topology: Topology) -> Self {
        Self {
            program: program.to_owned(),
            topology,
            disk_mib: None,
            has_bad_disks: false,
            has_preload: false,
            storage: String::new(),
            stanzas: String::new(),
            env: Vec::new(),
            has_balancers: false,
        }
    }
}

/// Link number of the clients.
pub const CLIENTS: usize = 0;
/// Address of the clients.
pub const CLIENTS_ADDRESS: Ipv4Addr = Ipv4Addr::new(198, 18, 0, 1);

/// All clusters of a run, and the network between them.
pub struct World {
    /// In the order of the topology: the primary first.
    pub clusters: Vec<Cluster>,
    /// By cluster, or empty.
    pub balancers: Vec<Balancer>,
    /// The network between all nodes.
    pub switch: Switch,
    /// Namespace of the clients.
    pub clients: Namespace,
    /// Folder of the run.
    pub folder: PathBuf,
}

impl World {
    /// Creates namespaces, links and configurations. Starts no node. The process must have left the machine's network before.
    ///
    /// # Errors
    /// If this machine lacks a feature.
    pub fn new(folder: &Path, options: &Options, rng: &Rng) -> Result<Self, String> {
        let settings = settings(folder, options)?;
        let clients = Namespace::new()?;
        let mut links = vec![Link::new(&clients, CLIENTS_ADDRESS)?];
        let mut clusters = Vec::new();
        let mut balancers = Vec::new();
        for (number, (cluster, part, size)) in options.topology.clusters.iter().enumerate() {
            let subnet = u8::try_from(number + 1).map_err(|_| "too many clusters")?;
            let addresses: Vec<Ipv4Addr> =
                (1..=*size).filter_map(|n| u8::try_from(n).ok()).map(|n| Ipv4Addr::new(198, 18, subnet, n)).collect();
            let mut settings = settings.clone();
            if options.has_balancers {
                let (namespace, address) = (Namespace::new()?, Ipv4Addr::new(198, 18, subnet, 100));
                links.push(Link::new(&namespace, address)?);
                let balancer = Balancer::start(folder, links.len() - 1, address, &namespace, &addresses)?;
                settings.stanzas += &format!("site_addr = \"{}\"\n", balancer.address);
                balancers.push(balancer);
            }
            let mut nodes = Vec::new();
            for (n, address) in addresses.iter().enumerate() {
                let name = format!("{cluster}{}", n + 1);
                let namespace = Namespace::new()?;
                links.push(Link::new(&namespace, *address)?);
                if let Some(mib) = options.disk_mib {
                    disk::small(&folder.join("nodes").join(&name).join("data"), mib)?;
                }
                let disk =
                    options.has_bad_disks.then(|| faultfs::Disk::mount(&folder.join("nodes").join(&name).join("data"))).transpose()?;
                let others: Vec<Ipv4Addr> = addresses.iter().copied().filter(|other| other != address).collect();
                nodes.push(Node::new(folder, (cluster, &name, links.len() - 1), *address, &others, namespace, &settings, disk)?);
            }
            clusters.push(Cluster::new(cluster, *part, nodes));
        }
        Ok(Self { clusters, balancers, switch: Switch::start(links, rng), clients, folder: folder.to_owned() })
    }

    /// Starts the clusters one after the other, then replication between them.
    ///
    /// # Errors
    /// If that takes too long.
    pub fn bring_up(&self) -> Result<(), String> {
        self.clusters.iter().try_for_each(Cluster::bring_up)?;
        let [primary, others @ ..] = &self.clusters[..] else { return Ok(()) };
        if !others.is_empty() {
            replicate::enable(primary)?;
        }
        others.iter().try_for_each(|other| match other.part {
            Part::DrSecondary => dr::copy(primary, other),
            _ => replicate::activate(primary, other, &other.name),
        })
    }

    /// The links of the nodes of the cluster with this number, and that of its load balancer.
    pub fn site_links(&self, site: usize) -> Vec<usize> {
        self.clusters[site].nodes.iter().map(|node| node.link).chain(self.balancers.get(site).map(|balancer| balancer.link)).collect()
    }

    /// Returns `rule` for each connection from one cluster to another. Where there is a load balancer, the cluster ports are closed.
    pub fn line(&self, from: usize, to: usize, rule: &Rule) -> Vec<(Pair, Rule)> {
        let rule = Rule { blocked_port: rule.blocked_port.or(self.balancers.get(to).map(|_| node::PORT + 1)), ..rule.clone() };
        let pairs = self.site_links(from).into_iter().flat_map(|from| self.site_links(to).into_iter().map(move |to| (from, to)));
        pairs.map(|pair| (pair, rule.clone())).collect()
    }

    /// Returns `rule` for all connections between clusters that `includes` selects by the numbers of sender and receiver.
    pub fn lines(&self, rule: &Rule, includes: impl Fn(usize, usize) -> bool) -> Vec<(Pair, Rule)> {
        let sites = 0..self.clusters.len();
        let pairs = sites.clone().flat_map(|from| sites.clone().map(move |to| (from, to)));
        pairs.filter(|(from, to)| from != to && includes(*from, *to)).flat_map(|(from, to)| self.line(from, to, rule)).collect()
    }

    /// The program that the next start of a node runs.
    pub fn program(&self) -> PathBuf {
        self.folder.join("program")
    }

    /// Returns the rules that drop all packets from and to `node`.
    pub fn silence(&self, node: &Node) -> Vec<(Pair, Rule)> {
        let others = (0..self.clusters.len()).flat_map(|site| self.site_links(site)).filter(|link| *link != node.link);
        others.flat_map(|other| [(node.link, other), (other, node.link)]).map(|pair| (pair, Rule::cut())).collect()
    }

    /// All nodes of all clusters.
    pub fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.clusters.iter().flat_map(|cluster| &cluster.nodes)
    }

    /// Finds a node by name.
    pub fn node(&self, name: &str) -> Option<&Node> {
        self.nodes().find(|node| node.name == name)
    }

    /// Finds a cluster by name.
    pub fn cluster(&self, name: &str) -> Option<&Cluster> {
        self.clusters.iter().find(|cluster| cluster.name == name)
    }

    /// Clusters that serve clients at the start of the run: all but DR secondaries.
    pub fn serving(&self) -> &[Cluster] {
        let end = self.clusters.iter().position(|cluster| cluster.part == Part::DrSecondary);
        &self.clusters[..end.unwrap_or(self.clusters.len())]
    }

    /// The last cluster that serves clients: a performance secondary, if there is one.
    pub fn last_serving(&self) -> &Cluster {
        self.serving().last().unwrap_or(self.first())
    }

    /// The DR secondary of the primary.
    pub fn dr_secondary(&self) -> Option<&Cluster> {
        self.clusters.iter().find(|cluster| cluster.part == Part::DrSecondary)
    }

    /// Returns a node for a slot. Consecutive slots belong to different clusters.
    pub fn across(&self, slot: usize) -> &Node {
        let clusters = self.serving();
        let cluster = &clusters[slot % clusters.len()];
        &cluster.nodes[slot / clusters.len() % cluster.nodes.len()]
    }

    /// The first cluster: the only one, or the primary.
    pub fn first(&self) -> &Cluster {
        &self.clusters[0]
    }
}

/// Copies the program into the folder of the run, and returns the settings that all nodes share.
fn settings(folder: &Path, options: &Options) -> Result<Settings, String> {
    let program = folder.join("program");
    let name = |error: std::io::Error| format!("copy {}: {error}", options.program.display());
    std::fs::create_dir_all(folder).map_err(name)?;
    // A copy instead of a link, because a build may write to the file.
    std::fs::copy(&options.program, &program).map_err(name)?;
    let preload_library = options.has_preload.then(|| preload::build_library(folder)).transpose()?;
    Ok(Settings { program, preload_library, storage: options.storage.clone(), stanzas: options.stanzas.clone(), env: options.env.clone() })
}
