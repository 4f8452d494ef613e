//! The points of the production checklist that a server can check. They are choices, so they fire no alert.

use super::{Findings, Subject};
use crate::Severity::Notice;
use crate::{Kind, Machine, Set, Settings};

pub(super) fn check(set: &Set, findings: &mut Findings) {
    let mut open = |message: &str, advice: &str| findings.add(Kind::Checklist, Notice, Subject::Set, message, advice);
    let small: Vec<&str> = set.sites.iter().filter(|site| matches!(site.voters().count(), 1 | 2)).map(|site| site.id.as_str()).collect();
    if !small.is_empty() {
        open(
            &format!("Fewer than three voters: {}.", small.join(", ")),
            "Add nodes, so that a site survives the loss of one: `coffer node add`.",
        );
    }
    if let Some(nodes) = nodes_where(set, |machine| machine.has_plaintext_listener) {
        open(&format!("A listener has no TLS: {nodes}."), "Set `tls_cert_file` and `tls_key_file`.");
    }
    if let Some(nodes) = nodes_where(set, |machine| machine.can_swap) {
        open(&format!("Keys can be swapped to a disk: {nodes}."), "Turn swap off, encrypt it, or set `MemorySwapMax=0`.");
    }
    if let Some(nodes) = nodes_where(set, |machine| machine.lacks_bbr).filter(|_| set.sites.len() > 1) {
        open(
            &format!("The kernel denies BBR, so lost packets can delay replication by seconds: {nodes}."),
            "Run `modprobe tcp_bbr` on those machines, also at each boot, and restart their nodes.",
        );
    }
    for (site, node) in set.nodes().filter(|(_, node)| node.is_unlisted) {
        let advice = format!("If the node is yours, add the line `{} # {}`: key shares go to listed nodes.", node.api_address, site.id);
        open(&format!("Your list of nodes lacks {} at {}.", node.name, site.id), &advice);
    }
    let Some(settings) = set.settings() else { return };
    let missing = missing_protections(settings);
    if set.sites.len() >= 3 && !missing.is_empty() {
        open(
            &format!("Applications would notice the loss of a site. Off: {}.", missing.join(", ")),
            "Turn them on: `coffer site protect`.",
        );
    }
    if !settings.history {
        open("The history is off, so accidents can't be undone.", "Turn it on: `coffer write sys/config/history retention=72h`.");
    }
    if settings.audit_devices < 2 {
        open("Fewer than two audit devices are enabled.", "Enable them: `coffer audit enable`.");
    }
    let mut backups = set.sites.iter().flat_map(|site| &site.backups).peekable();
    let advice = "Schedule them for the set: `coffer write sys/storage/raft/snapshot-auto/set-config/NAME …`.";
    if backups.peek().is_none() {
        open("No automated snapshots are saved.", advice);
    } else if set.sites.len() > 1 && !backups.any(|backup| backup.follows_primary) {
        open("Automated snapshots stop when their site is lost.", advice);
    }
}

fn missing_protections(settings: &Settings) -> Vec<&'static str> {
    let protections = [
        (settings.is_strict(), "sync-strict"),
        (settings.auto_failover, "automatic failover"),
        (settings.portable_tokens, "portable tokens"),
    ];
    protections.into_iter().filter(|(is_on, _)| !is_on).map(|(_, name)| name).collect()
}

fn nodes_where(set: &Set, is_affected: impl Fn(&Machine) -> bool) -> Option<String> {
    let affected = set.nodes().filter(|(_, node)| node.process.as_ref().is_some_and(|process| is_affected(&process.machine)));
    let names: Vec<String> = affected.map(|(site, node)| format!("{} at {}", node.name, site.id)).collect();
    (!names.is_empty()).then(|| names.join(", "))
}
