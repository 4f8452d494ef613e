//! Proxies between an application and its sites.

use std::fs;
use std::path::Path;

use coffer_testkit::cluster::{Node, Process};
use coffer_testkit::free_ports;

use super::vault::VaultCluster;
use super::{LONG, programs, wait_for};
use crate::stage::BenchContext;

/// Starts `program proxy` without a cache, for the first node of each site.
pub fn start(stage: &BenchContext, program: &Path, sites: &[&VaultCluster]) -> anyhow::Result<Node> {
    let mut proxy = Node::new(&stage.folders.subfolder("proxy"), "proxy", "proxy", free_ports(), &[]);
    let addresses = Vec::from_iter(sites.iter().map(|site| format!("http://{}", site.nodes[0].address))).join(",");
    let listener = format!("listener \"tcp\" {{\naddress = {:?}\ntls_disable = true\n}}", proxy.address);
    fs::write(proxy.config(), format!("log_level = \"warn\"\nvault {{ address = {addresses:?} }}\napi_proxy {{}}\n{listener}\n"))?;
    proxy.program = program.into();
    proxy.spawn_as("proxy");
    wait_for("the proxy", LONG, || proxy.get("sys/health", ""))?;
    Ok(proxy)
}

/// Starts HAProxy in HTTP mode. Returns it with its address.
pub fn start_haproxy(stage: &BenchContext, site: &VaultCluster) -> anyhow::Result<(Process, String)> {
    let program = programs::program("COFFER_BENCH_HAPROXY", "haproxy")?;
    let folder = stage.folders.subfolder("haproxy");
    let address = format!("127.0.0.1:{}", free_ports());
    let timeouts = "timeout connect 5s\ntimeout client 30s\ntimeout server 30s";
    let config = folder.join("haproxy.cfg");
    fs::create_dir_all(&folder)?;
    fs::write(&config, format!("listen api\nmode http\n{timeouts}\nbind {address}\nserver site {}\n", site.nodes[0].address))?;
    let mut process = Process::new(folder.join("haproxy.log"));
    let mut command = process.command(&program);
    process.start(command.arg("-f").arg(config));
    wait_for("HAProxy", LONG, || std::net::TcpStream::connect(&address).ok())?;
    Ok((process, address))
}
