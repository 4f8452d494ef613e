//! `node add`, `move`, `remove` and `replace`: change the machines of a running site. None of them erases data.

use serde_json::{Value, json};

use super::programs::{Set, parse};
use super::{Creation, DRY_RUN, EXEC, FORMAT, KEYS, show_result};
use crate::command::{Command, OutputKind};
use crate::commands::setup::steps::{Grant, Move};
use crate::commands::site::description::{self, CONFIG};
use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::Invocation;
use crate::set_folder::{ListedNode, SetFolder};
use crate::survey::accepts_connections;
use coffer_authority::NodeAddress;
use coffer_types::{Clock, SystemClock};

pub const COMMANDS: &[Command] = &[
    Command {
        name: "node add",
        summary: "Set up further machines of a site through ssh",
        arguments: "SITE ADDRESS...",
        examples: &["node add eu 10.0.1.4 10.0.1.5"],
        flags: &[KEYS, EXEC, DRY_RUN, FORMAT],
        prints: OutputKind::Log,
        run: add,
    },
    Command {
        name: "node move",
        summary: "Give a node another address of its machine through ssh, with its data",
        arguments: "OLD NEW",
        examples: &["node move 10.0.1.1 10.0.9.1"],
        flags: &[KEYS, EXEC, DRY_RUN, FORMAT],
        prints: OutputKind::Log,
        run: move_node,
    },
    Command {
        name: "node remove",
        summary: "Remove a node from its site and from the list of nodes",
        arguments: "ADDRESS",
        examples: &["node remove 10.0.1.4"],
        flags: &[DRY_RUN, FORMAT],
        prints: OutputKind::Log,
        run: remove,
    },
    Command {
        name: "node replace",
        summary: "Set up a machine through ssh, and then remove the node that it replaces",
        arguments: "OLD NEW",
        examples: &["node replace 10.0.1.1 10.0.1.4"],
        flags: &[KEYS, EXEC, DRY_RUN, FORMAT],
        prints: OutputKind::Log,
        run: replace,
    },
];

const SET: Set = Set { token: None };

fn add(run: &mut Invocation) -> Outcome {
    run.expect_args(2, usize::MAX)?;
    add_nodes(run, run.arg(0), &run.parsed.args[1..])?;
    finish(run, run.arg(0), "The nodes have joined.")
}

fn remove(run: &mut Invocation) -> Outcome {
    run.expect_args(1, 1)?;
    let (address, listed) = find(run.arg(0))?;
    remove_node(run, &address, &listed)?;
    finish(run, &listed.site, &format!("{address} is removed. Its machine still has its data: stop the server, and erase that."))
}

fn replace(run: &mut Invocation) -> Outcome {
    run.expect_args(2, 2)?;
    let (old, listed) = find(run.arg(0))?;
    if NodeAddress::parse(run.arg(1)).map_err(Failure::local)? == old {
        return Err(Failure::local("To use the same machine again, run `node remove`, erase its data, and run `node add`"));
    }
    add_nodes(run, &listed.site, &run.parsed.args[1..])?;
    if !run.is("dry-run") {
        remove_node(run, &old, &listed).map_err(|failure| failure.with_advice("The new node has joined. Run this command again."))?;
    }
    finish(run, &listed.site, &format!("{} has replaced {old}, whose machine still has its data: erase that.", run.arg(1)))
}

fn move_node(run: &mut Invocation) -> Outcome {
    run.expect_args(2, 2)?;
    let old = NodeAddress::parse(run.arg(0)).map_err(Failure::local)?;
    // An interrupted run may have changed the list already.
    let site = find(run.arg(0)).or_else(|failure| find(run.arg(1)).map_err(|_| failure))?.1.site;
    let creation = Creation::new(run, &site, &run.parsed.args[1..])?;
    let (new, folder, listed) = (&creation.nodes[0], &creation.folder, creation.folder.nodes()?);
    if [&old, new].iter().all(|address| listed.iter().any(|node| node.url == address.api_url())) {
        return Err(Failure::local(format!("{new} is the address of a listed node")));
    }
    creation.names.check_overlap(run, folder, &creation.nodes, &Vec::from_iter(listed.into_iter().filter(|node| node.site != site)))?;
    let root = creation.root_authority()?;
    creation.check_release(new)?;
    if folder.urls_of(&site)?.len() > 1 && accepts_connections(&old.api_url()) {
        let others = Peers::read(&site, &old)?;
        if others.healthy_voters * 2 <= others.voters + 1 {
            return Err(Failure::remote(format!("While {old} restarts, {site:?} would lack a majority. To accept that, stop it first.")));
        }
    }
    if !run.is("dry-run") {
        let authority = root.generate_intermediate(&site, &creation.nodes, SystemClock.now())?;
        let (certificate, private_key) = (authority.certificate().to_owned(), authority.key().expose().clone());
        let grant = Grant { ca_pem: root.certificate().to_owned(), certificate, private_key, config: None };
        creation.step(new, "move", &[], &json!(Move { former: old.api_url(), grant }).to_string())?;
        folder.update_nodes(|node| node.url == old.api_url(), &[ListedNode { url: new.api_url(), site: site.clone() }])?;
        creation.unseal(&SET, &creation.nodes)?;
        creation.await_active(&creation.nodes)?;
        creation
            .store_authority(&SET, new)
            .map_err(|failure| failure.with_advice("The node can't renew its certificate yet: run this again."))?;
    }
    finish(run, &site, &format!("{old} has moved to {new}. Give clients the new address."))
}

/// Copies the listed nodes of `site` into the description, if the set has one. The token is valid at that site, which forwards the write.
fn describe(site: &str) -> Result<(), Failure> {
    let (at, urls) = (format!("-site={site}"), SetFolder::locate()?.urls_of(site)?);
    let config: Value = parse(&SET.run(&["read", "-format=json", &at, CONFIG], None)?)?;
    if description::has_site(&config["data"], site) {
        SET.run(&["write", &at, CONFIG, "-"], Some(&description::of_site(site, &urls).to_string()))?;
    }
    Ok(())
}

fn finish(run: &Invocation, site: &str, result: &str) -> Outcome {
    if let Some(failure) = (!run.is("dry-run")).then(|| describe(site).err()).flatten() {
        let left = "The description of the set still has the former nodes: `coffer health` has the command that updates it.";
        return Ok(Ending::Partial(format!("{result}\n{}\n{left}", failure.text)));
    }
    let result = if run.is("dry-run") { "Nothing was changed: this was a dry run.".to_owned() } else { format!("Success! {result}") };
    show_result(run, site, &result);
    Ok(Ending::Complete)
}

fn find(address: &str) -> Result<(NodeAddress, ListedNode), Failure> {
    let (address, folder) = (NodeAddress::parse(address).map_err(Failure::local)?, SetFolder::locate()?);
    let listed = folder.nodes()?.into_iter().find(|node| node.url == address.api_url() && !node.site.is_empty());
    let missing = || Failure::local(format!("{} has no line `{} # SITE`", folder.path().join("nodes").display(), address.api_url()));
    let listed = listed.ok_or_else(missing)?;
    Ok((address, listed))
}

fn add_nodes(run: &Invocation, site: &str, addresses: &[String]) -> Result<(), Failure> {
    let creation = Creation::new(run, site, addresses)?;
    if creation.folder.urls_of(site)?.is_empty() {
        return Err(Failure::local(format!("The list of nodes has no site {site:?}: use `site create` for a new site")));
    }
    let states = creation.check().map_err(|failure| failure.with_advice("Nothing was changed."))?;
    if run.is("dry-run") { Ok(()) } else { creation.join(&SET, &creation.nodes, &states, true) }
}

fn remove_node(run: &Invocation, address: &NodeAddress, listed: &ListedNode) -> Result<(), Failure> {
    let (site, others) = (&listed.site, Peers::read(&listed.site, address)?);
    if let Some(id) = &others.own_id {
        if others.healthy_voters * 2 <= others.voters {
            return Err(Failure::remote(format!(
                "Without {address}, {site:?} would lack a majority of healthy voters. It was not removed."
            )));
        }
        if !run.is("dry-run") {
            SET.run(&["operator", "raft", "remove-peer", &others.address_flag, "--", id], None)?;
        }
    }
    SetFolder::locate()?.update_nodes(|node| node.url == listed.url && !run.is("dry-run"), &[])
}

/// The other members of a node's cluster.
struct Peers {
    /// The id of the node itself, if it is a member. A node that has moved keeps its first id.
    own_id: Option<String>,
    voters: usize,
    healthy_voters: usize,
    /// `-address` of one that responds.
    address_flag: String,
}

impl Peers {
    fn read(site: &str, node: &NodeAddress) -> Result<Self, Failure> {
        let mut others =
            SetFolder::locate()?.urls_of(site)?.into_iter().filter(|url| *url != node.api_url()).map(|url| format!("-address={url}"));
        let state_at =
            |at: &str| SET.run(&["read", "-format=json", at, "sys/storage/raft/autopilot/state"], None).and_then(|output| parse(&output));
        let reached: Option<(Value, String)> = others.find_map(|at| Some((state_at(&at).ok()?, at)));
        let (state, address_flag) =
            reached.ok_or_else(|| Failure::remote(format!("No other node of {site:?} responds. Nothing was changed.")))?;
        let servers = state["data"]["servers"].as_object().cloned().unwrap_or_default();
        let is_own = |server: &Value| server["address"].as_str() == node.cluster_url().strip_prefix("https://");
        let voters = Vec::from_iter(servers.values().filter(|server| !is_own(server) && server["status"] != "non-voter"));
        let healthy_voters = voters.iter().filter(|server| server["healthy"] == true).count();
        let own_id = servers.iter().find(|(_, server)| is_own(server)).map(|(id, _)| id.clone());
        Ok(Self { own_id, voters: voters.len(), healthy_voters, address_flag })
    }
}
