//! `site remove` and `site replace`: revokes a site, and deletes what the others store about it.
//!
//! The operator's list of nodes changes last, so that an interrupted run finds the site's addresses again.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::description::{self, CONFIG};
use super::invite::{Draft, invitation_path, invitations_at};
use super::live_sites::{LiveSite, LiveSites};
use super::texts;
use crate::call::ApiCall;
use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::Invocation;
use crate::set_folder::SetFolder;
use coffer_authority::NodeAddress;

const FAILED: &str = "Error removing the site";
/// Parts of the server's texts.
const TOO_FEW_VOTERS: &str = "Automatic failover needs";
const NOT_REPLACED: &str = "no replaced primary has the address";

/// A removal whose checks have passed.
pub(super) struct Removal<'a> {
    id: &'a str,
    sites: &'a LiveSites,
    primary: &'a LiveSite,
    /// Whether the primary still admits the site.
    is_admitted: bool,
    is_forced: bool,
    /// URLs of the site's cluster ports.
    cluster_urls: BTreeSet<String>,
    pub warnings: Vec<String>,
}

pub(super) fn remove(run: &mut Invocation) -> Outcome {
    run.expect_args(1, 1)?;
    if run.is("compromised") {
        return super::compromised::run(run);
    }
    let sites = LiveSites::find(&run.client()?)?;
    let (id, is_dry_run) = (run.arg(0), run.is("dry-run"));
    let folder = SetFolder::locate()?;
    let removal = Removal::plan(&sites, &folder, id, run.is("force"))?;
    if let Some(warning) = removal.warnings.iter().find(|warning| warning.contains(TOO_FEW_VOTERS)) {
        return Err(Failure::remote(format!("Nothing was changed. Without {id:?}: {warning}\nFor a lost site, use `site create -lost`.")));
    }
    removal.warnings.iter().for_each(|warning| run.warn(&format!("WARNING! {warning}")));
    if !is_dry_run {
        removal.execute(run)?;
        removal.delete_settings()?;
        description::update(removal.primary, id, &[])?;
        folder.update_nodes(|node| node.site == id, &[])?;
    }
    if run.is_structured() {
        run.print_structured(&json!({ "site": id, "dry_run": is_dry_run }));
    } else if is_dry_run {
        run.print(&format!("Nothing was changed: this was a dry run. The site {id:?} can be removed."));
    } else {
        run.print(&format!("Success! The site {id:?} is removed. Its machines still have the data and the keys: stop and erase them."));
    }
    Ok(Ending::Complete)
}

pub(super) fn replace(run: &mut Invocation) -> Outcome {
    let draft = Draft::read(run)?;
    let sites = LiveSites::find(&draft.client)?;
    let id = &draft.site;
    if sites.0.contains_key(id) {
        return Err(Failure::remote(format!(
            "The site {id:?} responds. Nothing was changed. To replace it anyway, stop all its nodes first."
        )));
    }
    let removal = Removal::plan(&sites, &SetFolder::locate()?, id, run.is("force"))?;
    for warning in removal.warnings.iter().filter(|warning| !warning.contains(TOO_FEW_VOTERS)) {
        run.warn(&format!("WARNING! {warning}"));
    }
    for other in texts(&removal.primary.status["known_secondaries"]).iter().filter(|other| *other != id && sites.is_silent(other)) {
        run.warn(&format!(
            "WARNING! The site {other:?} does not respond either. While writes wait for it, the new site gets no data: start or replace \
             it too."
        ));
    }
    if run.is("dry-run") {
        return Ok(draft.show_dry_run(run));
    }
    removal.execute(run)?;
    run.warn(&format!("The former site {id:?} is removed. Erase its machines if they return."));
    description::update(removal.primary, id, &draft.urls())?;
    draft.submit(run, removal.primary)
}

impl<'a> Removal<'a> {
    pub fn plan(sites: &'a LiveSites, folder: &SetFolder, id: &'a str, is_forced: bool) -> Result<Self, Failure> {
        let (primary_id, primary) = sites.primary()?;
        if primary_id == id {
            return Err(Failure::remote(format!("The site {id:?} is the primary. Move that role with `replication switchover` first.")));
        }
        let members = sites.0.values().filter_map(|site| site.member(id));
        let mut cluster_urls = BTreeSet::from_iter(members.flat_map(|member| texts(&member["cluster_addresses"])));
        cluster_urls.extend(folder.urls_of(id)?.iter().filter_map(|url| NodeAddress::parse(url).ok()).map(|node| node.cluster_url()));
        let secondaries = texts(&primary.status["known_secondaries"]);
        let is_admitted = secondaries.iter().any(|secondary| secondary == id);
        // Also proves the permission for invitations, before anything changes.
        let is_invited = invitations_at(primary)?.contains_key(id);
        if !is_admitted && !is_invited && cluster_urls.is_empty() {
            return Err(Failure::remote(format!("The set has no site {id:?}. Its secondaries are: {}", secondaries.join(", "))));
        }
        if primary.member(id).is_some() && !sites.0.contains_key(id) && !is_forced {
            return Err(Failure::remote(format!(
                "The site {id:?} does not respond. If it is only cut off, it could accept writes of its own after the removal. Nothing was \
                 changed. Make sure that it is stopped for good, then use -force."
            )));
        }
        let mut removal = Self { id, sites, primary, is_admitted, is_forced, cluster_urls, warnings: Vec::new() };
        if is_admitted {
            // The first and the last warning only describe the dry run.
            let warnings = texts(&removal.revoke(true)?["warnings"]);
            removal.warnings = warnings.get(1..warnings.len().saturating_sub(1)).unwrap_or_default().to_vec();
        }
        Ok(removal)
    }

    fn revoke(&self, is_dry_run: bool) -> Result<Value, Failure> {
        let request = json!({ "id": self.id, "force": self.is_forced, "dry_run": is_dry_run });
        self.primary.call(FAILED, ApiCall::put("sys/replication/performance/primary/revoke-secondary", request))
    }

    /// Revokes the site and its invitation. If it was a primary, stops the notices that it was replaced.
    pub fn execute(&self, run: &Invocation) -> Result<(), Failure> {
        if self.is_admitted {
            self.revoke(false)?;
        }
        self.primary.call(FAILED, ApiCall::delete(invitation_path(self.id)))?;
        if self.primary.status["generation"] == 1 {
            return Ok(());
        }
        self.forget_at(self.primary)?;
        let is_other = |id: &&str| *id != self.id && self.primary.status["site_id"] != *id;
        for id in texts(&self.primary.status["known_secondaries"]).iter().map(String::as_str).filter(is_other) {
            let unreachable = || Failure::remote("it does not respond");
            if let Err(failure) = self.sites.0.get(id).ok_or_else(unreachable).and_then(|site| self.forget_at(site)) {
                let address = self.cluster_urls.first().map_or("ADDRESS", String::as_str);
                run.warn(&format!(
                    "WARNING! The site {id:?} may still call the removed one: {}\nIf that was a primary, run this at {id:?}: {} write \
                     sys/replication/performance/forget-replaced cluster_addr={address}",
                    failure.text, run.program
                ));
            }
        }
        Ok(())
    }

    fn forget_at(&self, site: &LiveSite) -> Result<(), Failure> {
        for url in &self.cluster_urls {
            match site.call(FAILED, ApiCall::put("sys/replication/performance/forget-replaced", json!({ "cluster_addr": url }))) {
                Err(failure) if !failure.text.contains(NOT_REPLACED) => return Err(failure),
                _ => {}
            }
        }
        Ok(())
    }

    /// Deletes the settings that name the site. A replacement keeps them: above all, it must not get more than the paths filter allows.
    pub fn delete_settings(&self) -> Result<(), Failure> {
        if !self.primary.status["paths_filters"][self.id].is_null() {
            self.primary.call(FAILED, ApiCall::delete(format!("sys/replication/performance/primary/paths-filter/{}", self.id)))?;
        }
        let mut priority = texts(&self.primary.call(FAILED, ApiCall::get(CONFIG))?["failover_priority"]);
        if priority.iter().any(|id| id == self.id) {
            priority.retain(|id| id != self.id);
            self.primary.call(FAILED, ApiCall::put(CONFIG, json!({ "failover_priority": priority })))?;
        }
        Ok(())
    }
}
