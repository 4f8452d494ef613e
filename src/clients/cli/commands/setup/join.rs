//! `setup -join`: a node with an invitation.
//!
//! The first node of a new site initializes with temporary keys, and activates as a secondary. The other nodes start only after its first
//! copy, so that none joins a cluster which may be discarded.

use aws_lc_rs::digest::{SHA256, digest};
use serde_json::{Value, json};

use super::machine::{Machine, Progress, Stage};
use super::server::{LocalServer, pinned_client, probe};
use super::{config_file, show_dry_run};
use crate::call::ApiCall;
use crate::client::Client;
use crate::commands::site::{REPLICATION_STATUS, texts};
use crate::failure::{Ending, Failure, Outcome};
use crate::input;
use crate::invitation::Invitation;
use crate::invocation::Invocation;
use coffer_authority::public_key_of;
use coffer_types::{Clock as _, Secret, SystemClock, Timestamp, object};

pub(super) fn run(run: &Invocation, machine: &Machine, source: &str) -> Outcome {
    let invitation = read_invitation(source)?;
    match (invitation.issues_certificates, machine.has_own_certificate) {
        (true, true) => return Err(Failure::local("the set of this invitation issues the certificates: omit -tls-cert-file")),
        (false, false) => return Err(Failure::local("the invitation is for nodes with their own certificates: use -tls-cert-file")),
        _ => {}
    }
    let ca_pem = invitation.ca_pem.as_deref();
    let mut server = LocalServer::new(run, machine, ca_pem)?;
    let earlier = machine.resume(&invitation.site, Some(&invitation.set))?;
    if let Some(progress) = earlier.as_ref().filter(|progress| progress.stage == Stage::Done) {
        if progress.invitation != Some(invitation.id()) {
            return Err(machine.has_data(&format!("a node of the site {:?} that has joined with another invitation", progress.site)));
        }
        if server.seal_status().is_ok_and(|status| status["sealed"] == false) {
            server.wait_until("the site has copied the data", || check_streaming(&server.client, &invitation))?;
        }
        return show_result(run, &server, &invitation);
    }
    let key = machine.key()?;
    let issuer = Issuer::new(&invitation, machine, &key)?;
    let preview = issuer.redeem(json!({ "dry_run": true }))?;
    let peers = texts(&preview["api_addresses"]);
    let config = config_file::render(machine, &invitation.site, &peers, ca_pem.is_some(), invitation.config.as_deref());
    if run.is("dry-run") {
        return show_dry_run(run, machine, &config);
    }

    let mut progress = Progress {
        site: invitation.site.clone(),
        address: machine.address.api_url(),
        set: Some(invitation.set.clone()),
        invitation: Some(invitation.id()),
        stage: earlier.map_or(Stage::Prepared, |progress| progress.stage),
    };
    machine.record(&progress)?;
    let grant = if machine.has_own_certificate {
        issuer.redeem(json!({}))?
    } else {
        // The key is stored first, because a later run needs the same claim.
        machine.store_key(&key)?;
        let grant = issuer.redeem(json!({ "public_key": public_key_of(&key)? }))?;
        machine.write_private(&machine.cert_file, grant["certificate"].as_str().unwrap_or_default())?;
        grant
    };
    machine.write_config(&config, ca_pem)?;

    match grant["first_node"].as_str() {
        Some(first) if first == progress.address => {
            let is_secondary = probe(&server.client, REPLICATION_STATUS).is_ok_and(|status| is_of_site(&status, &invitation));
            if !is_secondary && grant["activated"] != true {
                activate(run, machine, &mut server, &mut progress, &issuer, &peers)?;
            }
            await_first_copy(machine, &server, &invitation)?;
        }
        _ if progress.stage == Stage::Initializing => return Err(machine.has_data("the cluster of an interrupted activation")),
        first => join_cluster(run, &server, &invitation, first)?,
    }
    server.finish(&mut progress)?;
    show_result(run, &server, &invitation)
}

fn read_invitation(source: &str) -> Result<Invitation, Failure> {
    let text = match source.strip_prefix('@') {
        Some(file) => input::read_file(file),
        None if source == "-" => input::read_text(&mut std::io::stdin()),
        None => Err("-join must be @FILE or -, because other users can read the arguments of a process".to_owned()),
    };
    Invitation::decode(Secret::new(text.map_err(Failure::local)?).expose())
}

/// The cluster that has issued an invitation.
struct Issuer<'a> {
    invitation: &'a Invitation,
    address: String,
    claim: Secret<String>,
    nodes: Vec<Client>,
}

impl<'a> Issuer<'a> {
    fn new(invitation: &'a Invitation, machine: &Machine, key: &Secret<String>) -> Result<Self, Failure> {
        if Timestamp::parse_rfc3339(&invitation.expire_time).is_none_or(|expires| expires <= SystemClock.now()) {
            return Err(Failure::local(format!("the invitation has expired at {}: create another one", invitation.expire_time)));
        }
        let claim = digest(&SHA256, Secret::new(format!("coffer setup claim\n{}", key.expose())).expose().as_bytes());
        let with_tls = invitation.issuers.iter().filter(|url| url.starts_with("https://"));
        let nodes = with_tls.map(|url| pinned_client(url, invitation.ca_pem.as_deref())).collect::<Result<_, _>>()?;
        Ok(Self { invitation, address: machine.address.api_url(), claim: Secret::new(hex::encode(claim)), nodes })
    }

    /// Calls the nodes in turn, until one accepts or rejects the invitation.
    fn redeem(&self, fields: Value) -> Result<Value, Failure> {
        let Invitation { set, site, secret, .. } = self.invitation;
        let mut request = object(json!({ "set": set, "secret": secret, "address": self.address, "claim": self.claim.expose() }));
        request.extend(object(fields));
        let mut reasons = Vec::new();
        for node in &self.nodes {
            match node.data(ApiCall::put(format!("sys/sites/redeem/{site}"), request.clone().into())) {
                Ok(grant) => return Ok(grant),
                Err(error) if error.is_rejection() => return Err(error.during("Error redeeming the invitation")),
                Err(error) if error.to_string().contains("UnknownIssuer") => {
                    reasons.push(format!("{} has a certificate of another authority: the invitation is of another set", node.address()));
                }
                Err(error) => reasons.push(error.to_string()),
            }
        }
        Err(Failure::remote(format!("No node of the cluster that has issued the invitation is available:\n{}", reasons.join("\n"))))
    }
}

fn activate(
    run: &Invocation,
    machine: &Machine,
    server: &mut LocalServer<'_>,
    progress: &mut Progress,
    issuer: &Issuer<'_>,
    peers: &[String],
) -> Result<(), Failure> {
    const FAILED: &str = "Error activating the site";
    server.create_cluster(progress, 1, 1)?;
    run.warn(&format!("Activating {} as the first node of the site {:?}", machine.address, progress.site));
    let generated = server.call(FAILED, ApiCall::put("sys/replication/performance/secondary/generate-public-key", json!({})))?;
    let grant = issuer.redeem(json!({ "secondary_public_key": generated["secondary_public_key"] }))?;
    // An activation keeps this row, and deletes the root token that can write it.
    if let Some((certificate, key)) = grant["authority"]["certificate"].as_str().zip(grant["authority"]["private_key"].as_str()) {
        server.store_authority(peers, certificate, key)?;
    }
    let request = json!({ "token": grant["token"], "skip_snapshot": true });
    let response = server.call(FAILED, ApiCall::put("sys/replication/performance/secondary/enable", request))?;
    server.finish(progress)?;
    // The first warning is Vault's notice that the activation has begun.
    texts(&response["warnings"]).iter().skip(1).for_each(|warning| run.warn(&format!("WARNING! {warning}")));
    Ok(())
}

/// Waits until the activated node streams. After a restart, it may be sealed instead.
fn await_first_copy(machine: &Machine, server: &LocalServer<'_>, invitation: &Invitation) -> Result<(), Failure> {
    let status = server.seal_status().or_else(|_| server.restart())?;
    if status["initialized"] != true {
        return Err(Failure::local(format!(
            "the invitation is spent: it has activated a site, but {} is empty",
            machine.data_folder.display()
        )));
    }
    if status["sealed"] == true && status["recovery_seal"] != true {
        return Ok(());
    }
    server.wait_until("the site has copied the data", || check_streaming(&server.client, invitation))
}

fn join_cluster(run: &Invocation, server: &LocalServer<'_>, invitation: &Invitation, first_node: Option<&str>) -> Result<(), Failure> {
    if server.seal_status().is_ok_and(|status| status["initialized"] == true && status["sealed"] == false) {
        return Ok(());
    }
    if let Some(url) = first_node {
        let first = pinned_client(url, invitation.ca_pem.as_deref())?;
        run.warn(&format!("Joining the first node of the site, {url}"));
        server.wait_until("the first node has copied the data", || check_streaming(&first, invitation))?;
    }
    server.restart()?;
    server.wait_until("the node has found its cluster", || {
        let status = server.seal_status()?;
        let waits_for_shares = status["initialized"] == true && status["recovery_seal"] != true;
        let reason = || texts(&status["warnings"]).into_iter().reduce(|all, next| format!("{all}; {next}"));
        match reason() {
            _ if waits_for_shares || status["sealed"] == false => Ok(Ok(())),
            // Waiting can't repair this.
            Some(reason) if reason.contains("mismatching seal types") => {
                Ok(Err(Failure::local(format!("{reason}\nRun this command again, with the seal of the other nodes in -include."))))
            }
            reason => Err(reason.unwrap_or_else(|| "it is sealed".to_owned())),
        }
    })?
}

fn is_of_site(status: &Value, invitation: &Invitation) -> bool {
    status["cluster_id"] == invitation.set && status["site_id"] == invitation.site
}

fn check_streaming(client: &Client, invitation: &Invitation) -> Result<(), String> {
    let status = probe(client, REPLICATION_STATUS)?;
    if !is_of_site(&status, invitation) {
        return Err(format!("{} is not activated", client.address()));
    }
    if status["mode"] == "primary" || (status["mode"] == "secondary" && status["state"] == "stream-wals") {
        return Ok(());
    }
    let error = status["last_error"].as_str().filter(|error| !error.is_empty());
    Err(error.map_or_else(|| format!("its state is {}", status["state"]), str::to_owned))
}

fn show_result(run: &Invocation, server: &LocalServer<'_>, invitation: &Invitation) -> Outcome {
    let address = server.client.address();
    let status = server.seal_status().map_err(|reason| Failure::remote(format!("{address} is set up, but does not respond: {reason}")))?;
    let is_sealed = status["sealed"] != false;
    if run.is_structured() {
        run.print_structured(&json!({ "site": invitation.site, "address": address, "sealed": is_sealed }));
    } else if is_sealed {
        let unseal = format!("{} operator unseal -all", run.program);
        run.print(&format!("Success! {address} joins the site {:?} once you unseal it: \"{unseal}\".", invitation.site));
    } else {
        run.print(&format!("Success! {address} is a node of the site {:?}.", invitation.site));
    }
    Ok(Ending::Complete)
}
