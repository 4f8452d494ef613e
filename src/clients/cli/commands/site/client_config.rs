//! `site config`: prints the configuration of a program in front of the set, from the list of nodes.

use std::net::IpAddr;

use serde_json::json;

use super::names::SiteNames;
use crate::args::Flag;
use crate::command::{Command, OutputKind};
use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::Invocation;
use crate::set_folder::{self, ListedNode, SetFolder};
use crate::sites::SITES_MAX;
use coffer_authority::NodeAddress;

const HAPROXY: &str = include_str!("../../../../../deploy/haproxy.cfg");

pub const COMMAND: Command = Command {
    name: "site config",
    summary: "Print a configuration with all nodes, for the PROGRAM proxy, haproxy or prometheus",
    arguments: "PROGRAM",
    examples: &["site config proxy", "site config -ca-file=/etc/haproxy/ca.crt -prefer=us haproxy", "site config prometheus"],
    flags: &[
        Flag::text("ca-file", "Path of ca.crt where the program runs. Default: the one in the folder of the set."),
        Flag::text("prefer", "The site to list first, which gets the requests while it is healthy. Default: that of the first node."),
    ],
    prints: OutputKind::Log,
    run,
};

fn run(run: &mut Invocation) -> Outcome {
    run.expect_args(1, 1)?;
    let render = match run.arg(0) {
        "proxy" => proxy,
        "haproxy" => haproxy,
        "prometheus" => prometheus,
        other => return Err(Failure::local(format!("PROGRAM must be proxy, haproxy or prometheus, not {other:?}"))),
    };
    set_folder::nodes(run.text("prefer"))?;
    let folder = SetFolder::locate()?;
    let mut nodes = folder.nodes()?;
    nodes.sort_by_key(|node| run.text("prefer") != Some(&node.site));
    let own = || std::path::absolute(folder.ca_cert()?).ok().map(|file| file.display().to_string());
    let missing = || Failure::local(format!("{} has no ca.crt: name your authority with -ca-file", folder.path().display()));
    let ca_file = run.text("ca-file").map(str::to_owned).or_else(own).ok_or_else(missing)?;
    run.print(render(&nodes, &ca_file)?.trim_end());
    Ok(Ending::Complete)
}

fn socket_of(node: &ListedNode) -> Result<String, Failure> {
    NodeAddress::parse(&node.url).map(|address| address.to_string()).map_err(Failure::local)
}

fn proxy(nodes: &[ListedNode], ca_file: &str) -> Result<String, Failure> {
    if nodes.len() > SITES_MAX {
        return Err(Failure::local(format!("The list has {} nodes, and a proxy takes {SITES_MAX} addresses", nodes.len())));
    }
    let (addresses, ca_file) = (json!(Vec::from_iter(nodes.iter().map(|node| node.url.as_str())).join(",")), json!(ca_file));
    Ok(format!(
        r#"vault {{
  address = {addresses}
  ca_cert = {ca_file}
}}

api_proxy {{}}

listener "tcp" {{
  address     = "127.0.0.1:8100"
  tls_disable = true
}}"#
    ))
}

/// Replaces the example sites of the shipped file. HAProxy's `verifyhost` reads no IP addresses.
fn haproxy(nodes: &[ListedNode], ca_file: &str) -> Result<String, Failure> {
    if ca_file.contains(['\'', '\n']) {
        return Err(Failure::local("The path of ca.crt must have neither quotes nor line ends"));
    }
    let mut lines = vec!["# HAProxy in front of all nodes. Put its own certificate and key into /etc/haproxy/coffer.pem.".to_owned()];
    let folder = SetFolder::locate()?;
    for line in HAPROXY.lines().skip(1).filter(|line| !line.contains("server second") && !line.contains("server third")) {
        if !line.contains("server first") {
            lines.push(line.replace("/etc/haproxy/coffer-ca.pem", &format!("'{ca_file}'")));
            continue;
        }
        for (number, node) in (1..).zip(nodes) {
            let address = NodeAddress::parse(&node.url).map_err(Failure::local)?;
            let names = SiteNames::stored(&folder, &node.site)?.hosts;
            let name = [&address].into_iter().chain(&names).map(NodeAddress::host).find(|host| host.parse::<IpAddr>().is_err());
            let check = name.map(|name| format!(" verifyhost {name}")).unwrap_or_default();
            let line = line.replace("first.example.com:8200 verifyhost first.example.com", "{address}");
            lines.push(line.replace("first", &format!("node-{number}")).replace("{address}", &format!("{address}{check}")));
        }
    }
    Ok(lines.join("\n"))
}

/// The alerts need one job for each cluster.
fn prometheus(nodes: &[ListedNode], ca_file: &str) -> Result<String, Failure> {
    let mut text = "rule_files: [alerts.yaml]\nscrape_configs:\n".to_owned();
    for (at, first) in nodes.iter().enumerate() {
        if nodes[..at].iter().all(|earlier| earlier.site != first.site) {
            let targets = nodes.iter().filter(|node| node.site == first.site).map(socket_of).collect::<Result<Vec<_>, _>>()?;
            let (job, ca_file, targets) = (json!(format!("coffer-{}", first.site)), json!(ca_file), json!(targets));
            text.push_str(&format!(
                "  - job_name: {job}
    scheme: https
    tls_config: {{ ca_file: {ca_file} }}
    metrics_path: /v1/sys/metrics
    params: {{ format: [prometheus] }}
    authorization: {{ credentials_file: /etc/prometheus/coffer-token }}
    static_configs:
      - targets: {targets}
"
            ));
        }
    }
    Ok(text)
}
