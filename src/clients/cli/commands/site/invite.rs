//! `site invite`: creates, lists and revokes invitations, and keeps the operator's list of nodes in step.
//!
//! The primary stores the invitation of a new site. An existing site stores the one for its further nodes.

use serde_json::{Map, Value, json};

use super::live_sites::{LiveSite, LiveSites};
use super::names::SiteNames;
use super::texts;
use crate::call::ApiCall;
use crate::client::Client;
use crate::failure::{Ending, Failure, Outcome};
use crate::invitation::Invitation;
use crate::invocation::Invocation;
use crate::output::{table, value::go_text};
use crate::set_folder::{self, ListedNode, SetFolder};
use coffer_authority::{Authority, INVITED_NODES_MAX, NodeAddress, check_site_id};
use coffer_types::{Clock as _, SystemClock, pem};

/// The arguments of an invitation, after the checks that need no server.
pub(super) struct Draft {
    pub site: String,
    /// Verifies servers with the authority that the invitation pins, which proves that the folder belongs to their set.
    pub client: Client,
    nodes: Vec<NodeAddress>,
    names: SiteNames,
    adds_nodes: bool,
    folder: SetFolder,
    root: Option<Authority>,
    ca_pem: Option<String>,
}

pub(super) fn run(run: &mut Invocation) -> Outcome {
    run.expect_args(2, 1 + INVITED_NODES_MAX)?;
    let draft = Draft::read(run)?;
    let sites = LiveSites::find(&draft.client)?;
    let site = &draft.site;
    let issuer = if draft.adds_nodes {
        sites.0.get(site).ok_or_else(|| Failure::remote(format!("No site {site:?} responds. Omit -add to invite a new site.")))?
    } else {
        let (primary_id, primary) = sites.primary()?;
        if primary_id == site || primary.member(site).is_some() {
            return Err(Failure::remote(format!(
                "The name {site:?} is taken by a site of this set. Use -add for more nodes of that site, or `site create -lost` if it is lost."
            )));
        }
        primary
    };
    draft.submit(run, issuer)
}

impl Draft {
    /// Without addresses in the arguments, uses those that the list has for the site.
    pub(super) fn read(run: &mut Invocation) -> Result<Self, Failure> {
        run.expect_args(1, 1 + INVITED_NODES_MAX)?;
        let (site, adds_nodes) = (run.arg(0).to_owned(), run.is("add"));
        if !adds_nodes {
            check_site_id(&site).map_err(Failure::local)?;
        }
        // A list with only the invited nodes would hide all others.
        set_folder::nodes(None)?;
        let folder = SetFolder::locate()?;
        let mut addresses = run.parsed.args[1..].to_vec();
        if addresses.is_empty() {
            addresses.extend(folder.nodes()?.into_iter().filter(|listed| listed.site == site).map(|listed| listed.url));
        }
        if !(1..=INVITED_NODES_MAX).contains(&addresses.len()) {
            return Err(Failure::local(format!("Name the addresses of the nodes of {site:?}, at most {INVITED_NODES_MAX}")));
        }
        let mut nodes = Vec::new();
        for text in &addresses {
            let node = NodeAddress::parse(text).map_err(Failure::local)?;
            if nodes.contains(&node) {
                return Err(Failure::local(format!("{node} is named twice")));
            }
            nodes.push(node);
        }
        if run.parsed.time("ttl").is_some_and(|ttl| !(1..=168 * 3600).contains(&ttl.0)) {
            return Err(Failure::local("-ttl must be between 1s and 168h"));
        }
        let is_other = |listed: &ListedNode| listed.site != site && !(adds_nodes && listed.site.is_empty());
        if let Some(taken) = folder.nodes()?.iter().find(|listed| is_other(listed) && nodes.iter().any(|node| node.api_url() == listed.url))
        {
            return Err(Failure::local(format!(
                "The address {} is taken by a node of another site, in {}",
                taken.url,
                folder.path().display()
            )));
        }
        let names = SiteNames::chosen(run, &folder, &site)?;
        if adds_nodes && names.hosts != SiteNames::stored(&folder, &site)?.hosts {
            return Err(Failure::local("-add keeps the names of the site: change them for all of its nodes with `site create -names`"));
        }
        if !run.is("own-certificates") {
            names.check_overlap(run, &folder, &nodes, &Vec::from_iter(folder.nodes()?.into_iter().filter(is_other)))?;
        } else if run.parsed.has("names") {
            return Err(Failure::local("-names and -own-certificates exclude each other: put the names into your certificates"));
        }
        let client = run.client()?;
        let mut connection = client.connection().clone();
        if connection.skip_verify || !connection.address.starts_with("https://") {
            return Err(Failure::local("An invitation is worth the root key, so it needs an address with TLS, and no -tls-skip-verify"));
        }
        let (root, ca_pem) = if run.is("own-certificates") {
            let authorities = connection.has_own_authorities().then(|| crate::tls::authorities(&connection)).transpose()?;
            (None, authorities.map(|authorities| authorities.iter().map(|der| pem::encode("CERTIFICATE", der)).collect()))
        } else {
            let missing =
                || Failure::local(format!("{} lacks ca.crt or ca.key: put them back, or use -own-certificates", folder.path().display()));
            let root = folder.authority()?.ok_or_else(missing)?;
            let ca_pem = root.certificate().to_owned();
            (Some(root), Some(ca_pem))
        };
        connection.ca_cert_text.clone_from(&ca_pem);
        let client = Client::new(connection, client.token().cloned(), run.explain(), &run.program);
        Ok(Self { site, client, nodes, names, adds_nodes, folder, root, ca_pem })
    }

    pub(super) fn urls(&self) -> Vec<String> {
        self.nodes.iter().map(NodeAddress::api_url).collect()
    }

    /// Stores the invitation at `issuer`, adds its nodes to the list, and prints it.
    pub(super) fn submit(&self, run: &Invocation, issuer: &LiveSite) -> Outcome {
        let site = &self.site;
        let urls = self.urls();
        let mut request = json!({ "addresses": urls, "add_nodes": self.adds_nodes, "dry_run": run.is("dry-run") });
        if let Some(ttl) = run.parsed.time("ttl") {
            request["ttl"] = ttl.0.into();
        }
        if let Some(root) = &self.root {
            let intermediate = self.names.issuer(root).generate_intermediate(site, &self.nodes, SystemClock.now())?;
            request["certificate"] = intermediate.certificate().into();
            request["private_key"] = intermediate.key().expose().as_str().into();
        }
        let abandoned = invitations_at(issuer)?.get(site).map(|earlier| texts(&earlier["unused_addresses"])).unwrap_or_default();
        let created = issuer.call("Error creating the invitation", ApiCall::put(invitation_path(site), request))?;
        if run.is("dry-run") {
            return Ok(self.show_dry_run(run));
        }
        self.names.store(&self.folder)?;
        let listed = Vec::from_iter(urls.iter().map(|url| ListedNode { url: url.clone(), site: site.clone() }));
        self.folder.update_nodes(|node| node.site == *site && (!self.adds_nodes || abandoned.contains(&node.url)), &listed)?;

        // The address that has just worked comes first: the nodes' own ones may be private.
        let mut issuers = texts(&created["api_addresses"]);
        issuers.retain(|url| url != issuer.client.address());
        issuers.insert(0, issuer.client.address().to_owned());
        let invitation = Invitation {
            set: go_text(&created["set"]),
            site: site.clone(),
            secret: go_text(&created["secret"]),
            expire_time: go_text(&created["expire_time"]),
            issuers,
            ca_pem: self.ca_pem.clone(),
            issues_certificates: self.root.is_some(),
            config: self.folder.site_config(site)?,
        };
        run.stdout.expect_one_time_secret();
        if run.is_structured() {
            let expire_time = &invitation.expire_time;
            run.print_structured(
                &json!({ "site": site, "addresses": urls, "expire_time": expire_time, "invitation": invitation.encode() }),
            );
        } else {
            run.print(&invitation.encode());
            run.stdout.check()?;
            run.warn(&format!(
                "This invitation is valid until {}. Protect it like a root token. On each machine of {site:?}, run:\n\n    \
                 sudo {} setup -join=@FILE -address=ADDRESS",
                invitation.expire_time, run.program
            ));
        }
        Ok(Ending::Complete)
    }

    pub(super) fn show_dry_run(&self, run: &Invocation) -> Ending {
        let urls = self.urls();
        if run.is_structured() {
            run.print_structured(&json!({ "dry_run": true, "site": self.site, "addresses": urls }));
        } else {
            run.print(&format!("Nothing was changed: this was a dry run. {} can be invited to the site {:?}.", urls.join(", "), self.site));
        }
        Ending::Complete
    }
}

pub(super) fn invitation_path(site: &str) -> String {
    format!("sys/sites/invitations/{site}")
}

/// Returns the invitations that `issuer` stores, by the id of the invited site.
pub(super) fn invitations_at(issuer: &LiveSite) -> Result<Map<String, Value>, Failure> {
    match issuer.call("Error listing the invitations", ApiCall::list("sys/sites/invitations")) {
        Ok(listing) => Ok(listing["key_info"].as_object().cloned().unwrap_or_default()),
        Err(failure) if failure.status == Some(404) => Ok(Map::new()),
        Err(failure) => Err(failure),
    }
}

/// Returns the invitations of all sites that accept the token, each with its `site` and `issuer`.
fn all_invitations(run: &Invocation, sites: &LiveSites) -> Result<Vec<Value>, Failure> {
    let mut invitations = Vec::new();
    let mut failures = Vec::new();
    for (id, issuer) in &sites.0 {
        match invitations_at(issuer) {
            Err(failure) => failures.push((id, failure)),
            Ok(stored) => invitations.extend(stored.into_iter().filter(|(_, details)| details.is_object()).map(|(site, mut details)| {
                details["site"] = site.into();
                details["issuer"] = id.as_str().into();
                details
            })),
        }
    }
    if let Some((_, failure)) = failures.first().filter(|_| failures.len() == sites.0.len()) {
        return Err(failure.clone());
    }
    for (id, failure) in failures {
        let reason = if failure.status == Some(403) { "your token is not valid there" } else { &failure.text };
        run.warn(&format!("WARNING! The invitations that {id:?} has issued are not included: {reason}"));
    }
    Ok(invitations)
}

pub(super) fn list(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    let sites = LiveSites::find(&run.client()?)?;
    let invitations = all_invitations(run, &sites)?;
    if run.is_structured() {
        run.print_structured(&invitations.into());
    } else if invitations.is_empty() {
        run.print("No invitations.");
    } else {
        let row = |invitation: &Value| {
            let expires = if invitation["expired"] == true { "expired".to_owned() } else { go_text(&invitation["expire_time"]) };
            let unused = Some(texts(&invitation["unused_addresses"]).join(" ")).filter(|unused| !unused.is_empty());
            vec![go_text(&invitation["site"]), go_text(&invitation["issuer"]), expires, unused.unwrap_or_else(|| "none".to_owned())]
        };
        run.print(&table::with_heading(&["Site", "Issued By", "Expires", "Unused Addresses"], invitations.iter().map(row).collect()));
    }
    Ok(Ending::Complete)
}

pub(super) fn revoke(run: &mut Invocation) -> Outcome {
    run.expect_args(1, 1)?;
    let sites = LiveSites::find(&run.client()?)?;
    let site = run.arg(0);
    let mut invitations = all_invitations(run, &sites)?;
    invitations.retain(|invitation| invitation["site"] == site);
    if invitations.is_empty() {
        return Err(Failure::remote(format!("No invitation is for the site {site:?}")));
    }
    for invitation in &invitations {
        let Some(issuer) = sites.0.get(&go_text(&invitation["issuer"])) else { continue };
        // First, because a later run would no longer find these addresses.
        let unused = texts(&invitation["unused_addresses"]);
        SetFolder::locate()?.update_nodes(|node| node.site == site && unused.contains(&node.url), &[])?;
        issuer.call("Error revoking the invitation", ApiCall::delete(invitation_path(site)))?;
    }
    if run.is_structured() {
        run.print_structured(&invitations.into());
    } else {
        run.print(&format!("Success! The invitation for {site:?} is revoked. Nodes that have joined stay in the set."));
    }
    Ok(Ending::Complete)
}
