//! One `coffer proxy` for each site, among the clients. Each has the addresses of all nodes, and prefers its own site.

use std::net::{SocketAddr, TcpStream};

use super::cluster::LONG;
use super::node::Node;
use super::process::{Process, Start};
use super::replicate::until;
use super::{CLIENTS_ADDRESS, World};

const FIRST_PORT: u16 = 8100;

/// Returns the address of the proxy that prefers the site `name`.
pub fn address(world: &World, name: &str) -> SocketAddr {
    let earlier = world.clusters.iter().take_while(|site| site.name != name).count();
    SocketAddr::from((CLIENTS_ADDRESS, FIRST_PORT + earlier as u16))
}

/// Starts all proxies. They run until they are dropped.
///
/// # Errors
/// If one doesn't listen in time.
pub fn start_all(world: &World) -> Result<Vec<Process>, String> {
    world.serving().iter().map(|site| start(world, &site.name)).collect()
}

fn start(world: &World, name: &str) -> Result<Process, String> {
    let address = address(world, name);
    let mut urls = Vec::from_iter(world.nodes().map(Node::url));
    urls.rotate_left(world.nodes().take_while(|node| node.cluster != name).count());
    let config = world.folder.join(format!("proxy-{name}.hcl"));
    let text = format!(
        "vault {{ address = \"{}\" }}\napi_proxy {{}}\nlistener \"tcp\" {{\n  address = \"{address}\"\n  tls_disable = true\n}}\n",
        urls.join(",")
    );
    std::fs::write(&config, text).map_err(|error| format!("{}: {error}", config.display()))?;
    let start = Start {
        program: world.program(),
        args: vec!["proxy".to_owned(), format!("-config={}", config.display())],
        env: Vec::new(),
        log: world.folder.join(format!("logs/proxy-{name}.log")),
        list: world.folder.join("processes"),
    };
    let process = Process::start(&start, &world.clients)?;
    until("the proxy listens", LONG, || world.clients.run(|| TcpStream::connect(address).is_ok()))?;
    Ok(process)
}
