//! Differences between a set and what its operator has intended.

use std::collections::BTreeSet;

use super::{Findings, Subject};
use crate::Severity::{Notice, Warning};
use crate::{Kind, Set, Settings, Site, SiteState};

const CONFIG: &str = "coffer write sys/replication/config";

pub(super) fn check(set: &Set, findings: &mut Findings) {
    let Some(settings) = set.settings().filter(|_| !set.is_observer_revoked()) else { return };
    if !settings.unmet_intent.is_empty() {
        let unmet = settings.unmet_intent.join(" ");
        let advice = format!("Restore it: `{CONFIG} {unmet}`. To accept less, write `intended=true` there.");
        findings.add(
            Kind::ProtectionLowered,
            Warning,
            Subject::Set,
            format!("The set has less protection than intended: {unmet}."),
            advice,
        );
    }
    // Only a primary knows all sites, and runs the backups.
    if set.primary().is_none() {
        return;
    }
    check_features(set, settings, findings);
    for (id, urls) in &settings.description.nodes {
        match set.site(id) {
            Some(site) => check_nodes(site, urls, findings),
            None => {
                let advice = format!("Create it again with `coffer site create`. To accept that: `{CONFIG} intended_nodes={id}=`.");
                findings.add(Kind::ProtectionLowered, Warning, Subject::Set, format!("The intended site {id} is not in the set."), advice);
            }
        }
    }
}

fn check_features(set: &Set, settings: &Settings, findings: &mut Findings) {
    let intended = &settings.description.features;
    let mut backups = set.sites.iter().flat_map(|site| &site.backups).peekable();
    let has_backups = backups.peek().is_some();
    let schedule = "Restore it: `coffer write sys/storage/raft/snapshot-auto/set-config/NAME …`";
    let bucket = "Send them to a bucket too: docs/tasks/backup.md#snapshots-that-follow-the-primary";
    for (feature, is_on, remedy) in [
        ("audit", settings.audit_devices > 0, "Restore it: `coffer audit enable file file_path=FILE`"),
        ("backups", has_backups, schedule),
        ("history", settings.history, "Restore it: `coffer write sys/config/history retention=72h`"),
        ("offsite-backups", !has_backups || backups.any(|backup| !backup.is_local), bucket),
    ] {
        if intended.contains(feature) && !is_on {
            let (message, choice) = match feature {
                "offsite-backups" => ("All snapshots are lost with their machines.".to_owned(), "If you copy the folder yourself"),
                _ => (format!("An intended feature is off: {feature}."), "To accept that"),
            };
            let others = Vec::from_iter(intended.iter().map(String::as_str).filter(|other| *other != feature)).join(",");
            let advice = format!("{remedy}. {choice}: `{CONFIG} intended_features={others}`.");
            findings.add(Kind::ProtectionLowered, Warning, Subject::Set, message, advice);
        }
    }
}

/// Compares only the numbers, because the operator may know a node by another address than its own.
fn check_nodes(site: &Site, intended: &BTreeSet<String>, findings: &mut Findings) {
    let members = Vec::from_iter(site.nodes.iter().filter(|node| !node.is_only_listed).map(|node| node.api_address.as_str()));
    // The pods of a site are one address.
    let is_one_address = intended.len() == 1 && members.iter().all(|url| intended.contains(*url));
    if site.state == SiteState::Unreachable || members.is_empty() || members.len() == intended.len() || is_one_address {
        return;
    }
    let (id, has, should) = (&site.id, members.len(), intended.len());
    let accept = format!("To accept that: `{CONFIG} 'intended_nodes={id}={}'`.", members.join(" ").replace('\'', ""));
    if has < should {
        let missing = Vec::from_iter(intended.iter().map(String::as_str).filter(|url| !members.contains(url))).join(", ");
        let message = format!("{id} has {has} of its {should} intended nodes. Missing: {missing}.");
        findings.add(
            Kind::ProtectionLowered,
            Warning,
            Subject::Site(site),
            message,
            format!("Add one: `coffer node add {id} ADDRESS`. {accept}"),
        );
    } else {
        let message = format!("{id} has {has} nodes, and {should} are intended.");
        findings.add(Kind::Checklist, Notice, Subject::Site(site), message, format!("Remove a node that you don't know. {accept}"));
    }
}
