//! `setup -join`: a node with an invitation.
//!
//! The first node of a new site initializes with temporary keys, and activates as a secondary. The other nodes start only after its first
//! copy, so that none joins a cluster which may be discarded.

use serde_json::{Value, json};

use super::issuer::{Issuer, check_copied};
use super::machine::{Machine, Progress, Stage};
use super::server::{LocalServer, pinned_client, probe};
use super::{config_file, show_dry_run};
use crate::client::Client;
use crate::commands::site::{REPLICATION_STATUS, texts};
use crate::failure::{Ending, Failure, Outcome};
use crate::input;
use crate::invitation::Invitation;
use crate::invocation::Invocation;
use coffer_authority::public_key_of;
use coffer_types::Secret;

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
    let issuer = Issuer::new(&invitation, &machine.address, &key)?;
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

fn activate(
    run: &Invocation,
    machine: &Machine,
    server: &mut LocalServer<'_>,
    progress: &mut Progress,
    issuer: &Issuer<'_>,
    peers: &[String],
) -> Result<(), Failure> {
    server.create_cluster(progress, 1, 1)?;
    run.warn(&format!("Activating {} as the first node of the site {:?}", machine.address, progress.site));
    let warnings = issuer.activate(&server.client, peers)?;
    server.finish(progress)?;
    warnings.iter().for_each(|warning| run.warn(&format!("WARNING! {warning}")));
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
    check_copied(&status)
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
