//! HAProxy before the cluster ports of a site: plain TCP and round robin, without health checks. So it also connects to standbys, and to
//! machines that are off.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use super::netns::Namespace;
use super::node::PORT;
use super::process::{Process, Start};

/// Not the port of the nodes, so that a rule can block that one.
pub const BALANCER_PORT: u16 = 9201;

/// A running load balancer.
pub struct Balancer {
    /// Number of its link.
    pub link: usize,
    /// The outer address of its site.
    pub address: SocketAddr,
    _process: Process,
}

impl Balancer {
    /// Starts `haproxy` from the `PATH` in `namespace`.
    ///
    /// # Errors
    /// If it is not installed.
    pub fn start(folder: &Path, link: usize, address: Ipv4Addr, namespace: &Namespace, nodes: &[Ipv4Addr]) -> Result<Self, String> {
        let servers: String = nodes.iter().map(|node| format!("  server {node} {node}:{}\n", PORT + 1)).collect();
        let text = format!(
            "global\n  maxconn 500\n  nbthread 1\n\
             listen cluster\n  mode tcp\n  bind {address}:{BALANCER_PORT}\n  balance roundrobin\n  \
             timeout connect 5s\n  timeout client 90s\n  timeout server 90s\n{servers}"
        );
        let config = folder.join(format!("haproxy-{address}.cfg"));
        let logs = folder.join("logs");
        let written = std::fs::create_dir_all(&logs).and_then(|()| std::fs::write(&config, text));
        written.map_err(|error| format!("{}: {error}", config.display()))?;
        let start = Start {
            program: "haproxy".into(),
            args: vec!["-f".to_owned(), config.display().to_string()],
            env: Vec::from_iter(std::env::var("PATH").map(|path| ("PATH".to_owned(), path))),
            log: logs.join(format!("haproxy-{address}.log")),
            list: folder.join("processes"),
        };
        let process = Process::start(&start, namespace).map_err(|error| format!("{error}: install it with scripts/servers.sh haproxy"))?;
        Ok(Self { link, address: SocketAddr::from((address, BALANCER_PORT)), _process: process })
    }
}
