//! The nine nodes of a trial, their proxies, and the command line of their operator.

use std::io::Write as _;
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Instant;

use serde_json::json;

use super::TrialConfig;
use crate::check::Verdict;
use crate::distance::DistantSet;
use crate::nemesis::network::Network;
use crate::world::cluster::{Cluster, LONG};
use crate::world::node::Node;
use crate::world::process::{self, Process, Start};
use crate::world::replicate::{self, until};
use crate::world::rule::Rule;
use crate::world::topo::{Part, Topology};
use crate::world::{CLIENTS_ADDRESS, Options, World};

const SITES: [(&str, Part); 3] = [("eu", Part::Primary), ("us", Part::Secondary), ("ap", Part::Secondary)];
const NODES_PER_SITE: usize = 3;
/// The processes of this site run from the upgrade to the end, so that a leak can show.
pub const LASTING_SITE: usize = 2;
const FIRST_PROXY_PORT: u16 = 8100;

// Caches, logs and the history have small limits, which they reach within the first half of an hour.
const STANZAS: &str = "memory_limit = \"256MiB\"\nreplication { keep = \"3m\" }\n";
const STORAGE: &str = "  snapshot_threshold = 10000\n  trailing_logs = 10000\n";
const HISTORY_BYTES: u64 = 32 << 20;

pub struct TrialSet {
    sites: DistantSet,
    began: Instant,
}

/// Returns the address of the proxy that an application uses. Each proxy prefers another site.
pub fn proxy_address(application: usize) -> SocketAddr {
    SocketAddr::from((CLIENTS_ADDRESS, FIRST_PROXY_PORT + (application % SITES.len()) as u16))
}

pub fn url_of(node: &Node) -> String {
    format!("http://{}", node.address)
}

impl TrialSet {
    pub fn new(folder: &Path, config: &TrialConfig) -> Result<Self, String> {
        let topology = Topology { clusters: SITES.map(|(name, part)| (name.to_owned(), part, NODES_PER_SITE)).to_vec() };
        let options =
            Options { stanzas: STANZAS.to_owned(), storage: STORAGE.to_owned(), ..Options::new(&config.earlier_program, topology) };
        let line = Rule { delay_us: config.round_trip.as_micros() as u64 / 2, ..Rule::default() };
        Ok(Self { sites: DistantSet::new(folder, &options, line)?, began: Instant::now() })
    }

    pub fn world(&self) -> &Arc<World> {
        &self.sites.world
    }

    pub fn network(&self) -> &Network {
        &self.sites.network
    }

    pub fn report(&self, event: &str) {
        let seconds = self.began.elapsed().as_secs();
        eprintln!("  {:3}:{:02}  {event}", seconds / 60, seconds % 60);
    }

    /// Starts all sites with the settings of `site protect`.
    pub fn start(&self) -> Result<(), String> {
        self.report("starting three sites with the earlier release");
        self.sites.start_strict()?;
        self.world().first().must("sys/config/history", &json!({ "retention": "72h", "max_bytes": HISTORY_BYTES }))?;
        // These tokens are portable.
        self.world().clusters.iter().try_for_each(replicate::log_in)
    }

    /// Returns the number of the site that accepts shared writes.
    pub fn primary(&self) -> Result<usize, String> {
        let is_primary = |node: &Node| node.is_running() && node.get("sys/ready/primary", "").is_some_and(|reply| reply.status == 200);
        let mut primary = None;
        until("a site is the primary", LONG, || {
            primary = self.world().clusters.iter().position(|site| site.nodes.iter().any(is_primary));
            primary.is_some()
        })?;
        primary.ok_or_else(|| "no site is the primary".to_owned())
    }

    pub fn primary_site(&self) -> Result<&Cluster, String> {
        Ok(&self.world().clusters[self.primary()?])
    }

    /// Starts and unseals all nodes, and waits until the set would survive the next loss.
    pub fn heal(&self) -> Result<(), String> {
        let sites = &self.world().clusters;
        sites.iter().try_for_each(|site| site.heal(LONG))?;
        self.sites.wait_until_ready()?;
        let has_healthy_voters = |site: &Cluster| {
            let state = site.active().and_then(|node| node.get("sys/storage/raft/autopilot/state", &site.token()));
            state.is_some_and(|state| state.body["data"]["failure_tolerance"] == 1)
        };
        until("all nodes have caught up", LONG, || sites.iter().all(has_healthy_voters))
    }

    pub fn restart_all_at_once(&self) -> Result<(), String> {
        self.world().nodes().for_each(Node::kill);
        self.heal()
    }

    pub fn judge_crashes(&self) -> Verdict {
        let crashes = self.world().nodes().flat_map(|node| node.crashes().into_iter().map(|status| format!("{}: {status}", node.name)));
        match Vec::from_iter(crashes).join(", ") {
            crashes if crashes.is_empty() => Verdict::valid("crashes", "no process has ended by itself"),
            crashes => Verdict::invalid("crashes", crashes, Vec::new()),
        }
    }

    /// The program that the next start of a node runs.
    pub fn installed_program(&self) -> PathBuf {
        self.world().folder.join("program")
    }

    /// Starts a proxy for each site. They run until they are dropped.
    pub fn start_proxies(&self) -> Result<Vec<Process>, String> {
        (0..SITES.len()).map(|site| self.start_proxy(site)).collect()
    }

    fn start_proxy(&self, preferred_site: usize) -> Result<Process, String> {
        let (world, address) = (self.world(), proxy_address(preferred_site));
        let mut urls = Vec::from_iter(world.nodes().map(url_of));
        urls.rotate_left(preferred_site * NODES_PER_SITE);
        let config = world.folder.join(format!("proxy-{preferred_site}.hcl"));
        let text = format!(
            "vault {{ address = \"{}\" }}\napi_proxy {{}}\nlistener \"tcp\" {{\n  address = \"{address}\"\n  tls_disable = true\n}}\n",
            urls.join(",")
        );
        std::fs::write(&config, text).map_err(|error| format!("{}: {error}", config.display()))?;
        let start = Start {
            program: self.installed_program(),
            args: vec!["proxy".to_owned(), format!("-config={}", config.display())],
            env: Vec::new(),
            log: world.folder.join(format!("logs/proxy-{preferred_site}.log")),
            list: world.folder.join("processes"),
        };
        let process = Process::start(&start, &world.clients)?;
        until("the proxy listens", LONG, || world.clients.run(|| TcpStream::connect(address).is_ok()))?;
        Ok(process)
    }

    /// Runs a command as the operator, who has the list of nodes and the unseal keys. Returns its standard output.
    pub fn coffer(&self, args: &[&str]) -> Result<String, String> {
        let (world, site) = (self.world(), self.primary_site()?);
        let failed = |error: std::io::Error| format!("coffer {}: {error}", args.join(" "));
        let home = world.folder.join("operator");
        let list: String = world.nodes().map(|node| format!("{} # {}\n", url_of(node), node.cluster)).collect();
        std::fs::create_dir_all(&home).and_then(|()| std::fs::write(home.join("nodes"), list)).map_err(failed)?;

        let mut command = Command::new(self.installed_program());
        command.args(args).current_dir(&home).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command.env_clear().env("PATH", "/usr/bin:/bin").env("HOME", &home).env("COFFER_SET", &home).env("VAULT_TOKEN", site.token());
        let mut child = world.clients.run(|| command.spawn()).map_err(failed)?;
        process::write_down(&world.folder.join("processes"), child.id())?;
        if let Some(mut stdin) = child.stdin.take() {
            // A command that needs no keys may have ended.
            let _ = writeln!(stdin, "{}", site.keys().join("\n"));
        }
        let output = child.wait_with_output().map_err(failed)?;
        let [stdout, stderr] = [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).trim().to_owned());
        if !output.status.success() {
            return Err(format!("coffer {}: {}\n{stdout}\n{stderr}", args.join(" "), output.status));
        }
        Ok(stdout)
    }
}
