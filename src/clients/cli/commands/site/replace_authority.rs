//! `site replace-authority`: replaces the root of a set, so that its clients trust nothing that a stolen site has.
//!
//! Each site gets an authority that both roots have signed, so clients move to the next root whenever they like. `ca.crt` changes last,
//! once every node presents such a certificate. Nothing before that can lock out a node, and a repeated command continues.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::live_sites::{LiveSite, LiveSites};
use super::names::SiteNames;
use super::{items, texts};
use crate::call::ApiCall;
use crate::client::Client;
use crate::config::Connection;
use crate::failure::{Ending, Failure, Outcome};
use crate::fields::text;
use crate::invocation::Invocation;
use crate::set_folder::{self, SetFolder};
use crate::survey::{NodeClient, probe_all};
use coffer_authority::{Authority, INVITED_NODES_MAX, NodeAddress};
use coffer_types::{Clock as _, SystemClock, pem};

/// Time for the nodes of a site to install their certificates.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The listed nodes, by site.
type Nodes = BTreeMap<String, Vec<NodeAddress>>;

pub(super) fn run(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    let folder = SetFolder::locate()?;
    let nodes = listed_nodes(&folder)?;
    let client = run.client()?;
    let is_complete =
        folder.next().authority()?.is_some_and(|next| nodes.values().all(|nodes| without_root(&client, &next, nodes).is_empty()));
    if !is_complete {
        let missing = || Failure::local(format!("{} lacks ca.crt or ca.key, so it has no authority to replace", folder.path().display()));
        let root = folder.authority()?.ok_or_else(missing)?;
        let client = trusting(&client, root.certificate());
        let sites = check_nodes(&client, &nodes)?;
        let mut problems = Vec::new();
        for (id, nodes) in &nodes {
            let site = Site { id, nodes, live: &sites.0[id] };
            problems.extend(site.move_to_next_root(run, &root, &folder.next()).err().map(|failure| format!("{id}: {}", failure.text)));
        }
        if !problems.is_empty() {
            return Err(Failure::remote(format!(
                "The authority is not replaced yet, and all clients work as before. Correct this, and repeat the command:\n  {}",
                problems.join("\n  ")
            )));
        }
    }
    let is_dry_run = run.is("dry-run");
    if let Some(next) = folder.next().authority()?.filter(|_| !is_dry_run) {
        folder.store_authority(next.certificate(), Some(next.key()))?;
        folder.next().delete_authority()?;
    }
    let ca_cert = folder.path().join("ca.crt");
    if run.is_structured() {
        run.print_structured(&json!({ "dry_run": is_dry_run, "ca_cert": ca_cert }));
    } else if is_dry_run {
        run.print("Nothing was changed: this was a dry run. The authority can be replaced.");
    } else {
        run.print(&format!(
            "Success! The set has a new authority. Back up its folder again, and give all of {} to each client in place of the former \
             file.\nUntil then, a client keeps working, but still trusts removed sites, and no node that joins from now on.",
            ca_cert.display()
        ));
    }
    Ok(Ending::Complete)
}

fn refused(reason: &str) -> Failure {
    Failure::remote(format!("Nothing was changed, because the next authority would lock out a node: {reason}"))
}

fn listed_nodes(folder: &SetFolder) -> Result<Nodes, Failure> {
    set_folder::nodes(None)?;
    let mut nodes = Nodes::new();
    for listed in folder.nodes()? {
        if listed.site.is_empty() {
            return Err(refused(&format!("the line of {} lacks `# SITE`", listed.url)));
        }
        let node = NodeAddress::parse(&listed.url).map_err(|reason| refused(&reason))?;
        nodes.entry(listed.site).or_default().push(node);
    }
    Ok(nodes)
}

/// Returns a client that verifies servers with `authorities` only.
fn trusting(client: &Client, authorities: &str) -> Client {
    let connection = Connection { ca_cert_text: Some(authorities.to_owned()), skip_verify: false, ..client.connection().clone() };
    client.clone().with_connection(connection)
}

/// Returns each of `nodes` that is sealed or doesn't respond, with the reason.
fn unavailable(client: &Client, nodes: &[NodeAddress]) -> Vec<String> {
    let clients = match nodes.iter().map(|node| NodeClient::new(client, &node.api_url())).collect::<Result<Vec<_>, _>>() {
        Ok(clients) => clients,
        Err(failure) => return vec![failure.text],
    };
    let problems = clients.iter().zip(probe_all(&clients)).filter_map(|(node, status)| match status {
        Ok(status) => status.is_sealed().then(|| format!("{} is sealed", node.url())),
        Err(reason) => Some(format!("{}: {reason}", node.url())),
    });
    problems.collect()
}

/// As [`unavailable`], for a client that trusts only the `root` itself.
fn without_root(client: &Client, root: &Authority, nodes: &[NodeAddress]) -> Vec<String> {
    let certificates = pem::certificates(root.certificate().as_bytes()).unwrap_or_default();
    let root_pem = String::from_iter(certificates.first().map(|root| pem::encode("CERTIFICATE", root)));
    unavailable(&trusting(client, &root_pem), nodes)
}

/// Checks that all listed nodes can install a certificate, and that the list has all sites.
fn check_nodes(client: &Client, nodes: &Nodes) -> Result<LiveSites, Failure> {
    let problems = unavailable(client, &Vec::from_iter(nodes.values().flatten().cloned()));
    if !problems.is_empty() {
        return Err(refused(&format!("start and unseal it, or delete its line.\n  {}", problems.join("\n  "))));
    }
    let sites = LiveSites::find(client)?;
    let (primary_id, primary) = sites.primary()?;
    let members = [vec![primary_id.to_owned()], texts(&primary.status["known_secondaries"])].concat();
    if let Some(id) = members.iter().find(|id| !nodes.contains_key(*id)) {
        return Err(refused(&format!("the list of nodes lacks the site {id:?}")));
    }
    // A removed site must not get an authority.
    match nodes.keys().find(|id| !members.contains(id) || !sites.0.contains_key(*id)) {
        Some(id) => Err(Failure::remote(format!("Nothing was changed: the listed site {id:?} is not in the set. Delete its lines."))),
        None => Ok(sites),
    }
}

struct Site<'a> {
    id: &'a str,
    nodes: &'a [NodeAddress],
    live: &'a LiveSite,
}

impl Site<'_> {
    fn move_to_next_root(&self, run: &Invocation, root: &Authority, next_folder: &SetFolder) -> Result<(), Failure> {
        let stored = next_folder.authority()?;
        if stored.as_ref().is_some_and(|next| without_root(&self.live.client, next, self.nodes).is_empty()) {
            return Ok(());
        }
        self.check_all_listed()?;
        if run.is("dry-run") {
            return Ok(());
        }
        let next = stored.map_or_else(|| Authority::generate_root(SystemClock.now()), Ok)?;
        let root = SiteNames::stored(&SetFolder::locate()?, self.id)?.issuer(root);
        let mut bundle = next.certificate().to_owned();
        for nodes in self.nodes.chunks(INVITED_NODES_MAX) {
            let (authority, certificate) = root.generate_cross_signed(&next, self.id, nodes, SystemClock.now())?;
            bundle.push_str(&certificate);
            next_folder.store_authority(&bundle, Some(next.key()))?;
            let addresses = Vec::from_iter(nodes.iter().map(NodeAddress::api_url));
            let request =
                json!({ "addresses": addresses, "certificate": authority.certificate(), "private_key": authority.key().expose() });
            self.live.call("Error storing the site's authority", ApiCall::put("sys/sites/authority", request))?;
        }
        self.until_installed(&next)?;
        run.warn(&format!("All nodes of {:?} have certificates of both authorities.", self.id));
        Ok(())
    }

    fn check_all_listed(&self) -> Result<(), Failure> {
        let status = self.live.call("Error listing its nodes", ApiCall::get("sys/ha-status"))?;
        let is_listed =
            |member: &&Value| self.nodes.iter().any(|node| member["hostname"] == node.node_id() || member["api_address"] == node.api_url());
        match items(&status["nodes"]).iter().find(|member| !is_listed(member)).map(|member| text(member, "hostname")) {
            Some(name) => {
                Err(Failure::remote(format!("its node {name} would be locked out: add it to the list of nodes, or remove that peer")))
            }
            None => Ok(()),
        }
    }

    fn until_installed(&self, next: &Authority) -> Result<(), Failure> {
        let deadline = Instant::now() + INSTALL_TIMEOUT;
        loop {
            let waiting = without_root(&self.live.client, next, self.nodes);
            if waiting.is_empty() {
                return Ok(());
            }
            if Instant::now() >= deadline {
                let reason = "a node has installed no new certificate. It needs this release, and the api.crt of its data folder";
                return Err(Failure::remote(format!("{reason}:\n    {}", waiting.join("\n    "))));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}
