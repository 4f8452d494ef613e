//! `site remove -compromised`: removes a stolen site, ends its access, and lists what the operator must still replace.
//!
//! The stolen site never receives the token, and each other site confirms its new certificate through its own API.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::live_sites::{LiveSite, LiveSites};
use super::remove::Removal;
use super::{items, texts};
use crate::call::ApiCall;
use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::Invocation;
use crate::set_folder::SetFolder;
use coffer_authority::{Authority, NodeAddress, RemovalNote};
use coffer_types::{Clock as _, SystemClock, pem};

const FAILED: &str = "Error shutting out the site";
const DR_STATUS: &str = "sys/replication/dr/status";
const COMPROMISED: &str = "sys/replication/performance/primary/compromised";

pub(super) fn run(run: &mut Invocation) -> Outcome {
    let client = run.client()?;
    let (id, folder) = (run.arg(0), SetFolder::locate()?);
    let stolen_nodes = folder.urls_of(id)?;
    let find_survivors = || LiveSites::find_without(&client, Some(id));
    let sites = find_survivors()?;
    check_no_dr_secondary(&sites, id)?;
    let (_, primary) = sites.primary()?;
    // Also proves the permission, before anything changes.
    let before = primary.call(FAILED, ApiCall::get(COMPROMISED))?;
    let is_member = !stolen_nodes.is_empty() || !before["members"][id].is_null();
    let removal = is_member.then(|| Removal::plan(&sites, &folder, id, true)).transpose()?;
    removal.iter().flat_map(|removal| &removal.warnings).for_each(|warning| run.warn(&format!("WARNING! {warning}")));
    let root = folder.authority()?;
    if root.is_none() {
        run.warn(&format!(
            "WARNING! Without ca.key, clients still trust {id:?}. Revoke the certificates of its nodes at your authority, and take \
             these addresses out of all clients: {}",
            addresses_of(id, &stolen_nodes, primary)
        ));
    }
    let mut problems = Vec::new();
    let report = if run.is("dry-run") {
        before
    } else {
        if let Some(removal) = &removal {
            removal.execute(run)?;
            removal.delete_settings()?;
            // This must not delay the steps that shut the site out.
            problems.extend(super::description::update(primary, id, &[]).err().map(|failure| failure.text));
        }
        let force = is_member || run.is("force");
        let void = || root.as_ref().map_or(Ok(None), |root| void_authorities(root, &folder, id, primary));
        // A note is final, so a name that may be mistyped gets one only after the primary has accepted it.
        let is_known = force || texts(&before["sites"]).iter().any(|site| site == id);
        if is_known {
            problems.extend(void()?);
        }
        // This call revokes a portable token of the operator.
        let report = primary.call(FAILED, ApiCall::put(COMPROMISED, json!({ "id": id, "force": force })))?;
        if !is_known {
            problems.extend(void()?);
        }
        folder.update_nodes(|node| node.site == id, &[])?;
        report
    };
    if !run.is("dry-run") {
        problems.extend(unconfirmed_members(&report, &find_survivors()?));
    }
    if run.is_structured() {
        run.print_structured(&json!({ "site": id, "dry_run": run.is("dry-run"), "report": report, "problems": problems }));
    } else {
        print_report(run, &report, problems.is_empty());
        if root.is_some() && !run.is("dry-run") {
            run.print(&format!(
                "Coffer's command line, agent and proxy now reject its certificates. Other clients trust it until you run `{} site \
                 replace-authority`. Until then, take these addresses out of them: {}",
                run.program,
                addresses_of(id, &stolen_nodes, primary)
            ));
        }
    }
    if problems.is_empty() {
        return Ok(Ending::Complete);
    }
    Err(Failure::remote(format!(
        "The site {id:?} is removed, but other sites are still exposed:\n  {}\nStart or remove them, log in again, and repeat this command.",
        problems.join("\n  ")
    )))
}

fn addresses_of(id: &str, listed: &[String], primary: &LiveSite) -> String {
    let advertised = primary.member(id).and_then(|member| member["api_address"].as_str());
    let addresses = BTreeSet::from_iter(listed.iter().map(String::as_str).chain(advertised));
    if addresses.is_empty() { "those of its nodes".to_owned() } else { Vec::from_iter(addresses).join(" ") }
}

/// Signs the note of the removal, and stores all notes here and in the set. Returns a problem if other clients can't learn of it.
fn void_authorities(root: &Authority, folder: &SetFolder, id: &str, primary: &LiveSite) -> Result<Option<String>, Failure> {
    // An unfinished replacement may have given the stolen site an authority of the next root.
    folder.next().delete_authority()?;
    let listed = Vec::from_iter(folder.nodes()?.into_iter().filter_map(|node| Some((NodeAddress::parse(&node.url).ok()?, node.site))));
    let is_own = |host: &&str| listed.iter().all(|(node, site)| node.host() != *host || site == id);
    let hosts = Vec::from_iter(listed.iter().map(|(node, _)| node.host()).filter(is_own));

    let removals = &primary.client.connection().removals;
    let roots = pem::certificates(root.certificate().as_bytes()).unwrap_or_default();
    // The stolen site may have written notes of its own.
    let stored = primary.client.clone().with_token(None).data(ApiCall::get("sys/sites/removals")).unwrap_or_default();
    for note in texts(&stored["notes"]).iter().filter_map(|text| RemovalNote::parse(text).ok()) {
        if note.is_signed_by(&roots) && !removals.all().contains(&note) {
            removals.add(&note)?;
        }
    }
    let is_listed = listed.iter().any(|(_, site)| site == id);
    let signed_notes = || removals.all().into_iter().filter(|note| note.is_signed_by(&roots));
    if is_listed || primary.member(id).is_some() || !signed_notes().any(|note| note.site() == id) {
        removals.add(&root.sign_removal(id, &hosts, SystemClock.now())?)?;
    }
    let notes = Vec::from_iter(signed_notes().map(|note| note.pem()));
    let published =
        primary.call("the note of the removal is not stored", ApiCall::put("sys/sites/removal-notes", json!({ "notes": notes })));
    Ok(published.err().map(|failure| failure.text))
}

/// A DR secondary can act as a node of the site that it copies, whatever is revoked there.
fn check_no_dr_secondary(sites: &LiveSites, id: &str) -> Result<(), Failure> {
    for (copied, site) in &sites.0 {
        let status = site.client.clone().with_token(None).data(ApiCall::get(DR_STATUS)).map_err(|error| error.during(FAILED))?;
        let is_member = site.member(id).is_some();
        if !is_member && texts(&status["known_secondaries"]).iter().any(|secondary| secondary == id) {
            return Err(Failure::remote(format!(
                "Nothing was changed. {id:?} is a DR secondary, and has the certificate authority of {copied:?}. Move the primary to \
                 another site if it is there, and remove {copied:?} as compromised."
            )));
        }
    }
    Ok(())
}

/// Describes each member whose certificate is exposed, or is not the one that the site itself reports.
fn unconfirmed_members(report: &Value, sites: &LiveSites) -> Vec<String> {
    let problem = |id: &str, member: &Value| {
        if member["exposed"] == true {
            return Some(format!("{id} has its old certificate: {}", member["error"].as_str().unwrap_or("it has not connected again")));
        }
        match sites.0.get(id) {
            None => Some(format!("{id} can't confirm its certificate, because its API does not respond")),
            Some(site) if site.status["site_fingerprint"] == member["fingerprint"] => None,
            Some(_) => Some(format!("{id} has another certificate than the primary admits: remove it as compromised too")),
        }
    };
    report["members"].as_object().into_iter().flatten().filter_map(|(id, member)| problem(id, member)).collect()
}

fn print_report(run: &Invocation, report: &Value, is_complete: bool) {
    let (id, program) = (run.arg(0), &run.program);
    if run.is("dry-run") {
        run.print("Nothing was changed: this was a dry run. All portable tokens would be revoked, with their leases.");
    } else {
        let state = if report["revoking_portable_tokens"] == true { "are rejected, and are being revoked" } else { "are revoked" };
        run.print(&format!("The site {id:?} is shut out. All portable tokens {state}: log in again."));
    }
    if is_complete && !texts(&report["sites"]).is_empty() {
        run.print(&format!(
            "It can still decrypt new disks and backups. End its access to the auto-unseal service, then replace the root key:\n  \
             {program} operator rekey -init -verify"
        ));
    }
    run.print("Then replace what it could read:");
    let mounts = items(&report["mounts"]);
    for mount in mounts {
        run.print(&format!("  {}: {}", mount["path"].as_str().unwrap_or_default(), mount["replace"].as_str().unwrap_or_default()));
    }
    if let Some(unlisted) = report["mount_count"].as_u64().map(|count| count.saturating_sub(mounts.len() as u64)).filter(|count| *count > 0)
    {
        run.print(&format!("  and {unlisted} more mounts"));
    }
    run.print(&format!("It could also write in the name of any caller. Review the changes since the theft: {program} history -from=TIME"));
}
