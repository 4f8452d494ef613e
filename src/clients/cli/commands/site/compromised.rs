//! `site remove -compromised`: removes a stolen site, ends its access, and lists what the operator must still replace.
//!
//! The stolen site never receives the token, and each other site confirms its new certificate through its own API.

use serde_json::{Value, json};

use super::live_sites::LiveSites;
use super::remove::Removal;
use super::{items, texts};
use crate::call::ApiCall;
use crate::failure::{Failure, Outcome};
use crate::invocation::Invocation;
use crate::set_folder::SetFolder;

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
    let report = if run.is("dry-run") {
        before
    } else {
        if let Some(removal) = &removal {
            removal.execute(run)?;
            removal.delete_settings()?;
        }
        // This call revokes a portable token of the operator, so it comes last.
        let report = primary.call(FAILED, ApiCall::put(COMPROMISED, json!({ "id": id, "force": is_member || run.is("force") })))?;
        folder.update_nodes(|node| node.site == id, &[])?;
        report
    };
    let problems = if run.is("dry-run") { Vec::new() } else { unconfirmed_members(&report, &find_survivors()?) };
    if run.is_structured() {
        run.print_structured(&json!({ "site": id, "dry_run": run.is("dry-run"), "report": report, "problems": problems }));
    } else {
        print_report(run, &report, problems.is_empty());
    }
    if problems.is_empty() {
        return Ok(0);
    }
    Err(Failure::remote(format!(
        "The site {id:?} is removed, but other sites are still exposed:\n  {}\nStart or remove them, log in again, and repeat this command.",
        problems.join("\n  ")
    )))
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
