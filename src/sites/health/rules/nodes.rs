//! Rules for single nodes, and for the quorum of their cluster.

use std::collections::{BTreeMap, BTreeSet};

use super::{DAY_MS, Findings, SYNCHRONIZE_CLOCKS, Subject, clock_skew, command_at, expiry};
use crate::Severity::{Critical, Notice, Warning};
use crate::{ApiProbe, Kind, Node, NodeState, Process, Set, Site, SiteState};
use coffer_types::limits::DISK_RESERVE_BYTES;

const DISK_LOW_BYTES: u64 = 1 << 30;
const DISK_FULL_BYTES: u64 = 2 * DISK_RESERVE_BYTES;
const CERTIFICATE_MARGIN_MS: u64 = 7 * DAY_MS;

pub(super) fn check(set: &Set, findings: &mut Findings) {
    for (site, node) in set.nodes() {
        check_state(site, node, findings);
        if let Some(process) = &node.process {
            check_process(site, node, process, findings);
        }
    }
    for site in &set.sites {
        check_audit_devices(site, findings);
        let voters = site.voters().count();
        if voters > site.quorum() && site.healthy_voters().count() == site.quorum() {
            let message = format!("{} loses its quorum if another of its {voters} voters fails.", site.id);
            findings.add(
                Kind::NoFailureTolerance,
                Warning,
                Subject::Site(site),
                message,
                "Repair its other nodes, and restart none until then.",
            );
        }
    }
    check_releases(set, findings);
}

fn check_state(site: &Site, node: &Node, findings: &mut Findings) {
    let subject = Subject::Node(site, node);
    let name = format!("{} at {}", node.name, site.id);
    check_api(site, node, findings);
    match node.state {
        // The finding of the site covers its nodes.
        NodeState::Unreachable if site.nodes.iter().all(|other| other.state == NodeState::Unreachable) => {}
        NodeState::Unreachable => {
            if let Some((problem, advice)) = explain_unreachable(site, node) {
                findings.add(Kind::NodeUnreachable, Warning, subject, format!("{name} {problem}."), advice);
            }
        }
        NodeState::Sealed => {
            let (reason, advice) = explain_sealed(node);
            findings.add(Kind::NodeSealed, Warning, subject, format!("{name} is sealed{reason}."), advice);
        }
        // Only the active node measures how far a standby has followed.
        NodeState::Standby if !node.is_caught_up && site.state != SiteState::Unreachable => {
            let message = format!("{name} does not follow the log of its cluster.");
            findings.add(
                Kind::NodeBehind,
                Warning,
                subject,
                message,
                "Wait if it has just started. Otherwise check its log, disk and network.",
            );
        }
        NodeState::Active | NodeState::Standby => {}
    }
    if let Some(skew) = clock_skew(node.clock_skew_ms) {
        findings.add(Kind::ClockSkew, Warning, subject, format!("The clock of {name} is {skew} its active node's."), SYNCHRONIZE_CLOCKS);
    }
}

/// Reports a node that runs, but is of no use to clients.
fn check_api(site: &Site, node: &Node, findings: &mut Findings) {
    let (subject, name) = (Subject::Node(site, node), format!("{} at {}", node.name, site.id));
    let reason = match &node.api_probe {
        Some(ApiProbe::CertificateExpired) => {
            let message = format!("{name} runs, but the certificate of its API has expired.");
            let advice = "Run `coffer site renew -all`. If it is of your own authority, replace the file, and send the node SIGHUP.";
            return findings.add(Kind::CertificateExpires, Critical, subject, message, advice);
        }
        None | Some(ApiProbe::Responds) => return,
        Some(_) if node.state == NodeState::Unreachable => return,
        Some(ApiProbe::Refused) => "the connection is refused",
        Some(ApiProbe::Silent) => "it accepts the connection, and sends nothing",
        Some(ApiProbe::Blocked) => "no packet returns",
        Some(ApiProbe::Failed(error)) => error,
    };
    let message = format!("{name} runs, but this computer can't use its API: {reason}.");
    let advice = format!("Check its listener, and the firewalls in front of {}.", node.api_address);
    findings.add(Kind::NodeUnreachable, Warning, subject, message, advice);
}

/// Returns the problem and the advice; `None` if [`check_api`] has the cause.
fn explain_unreachable(site: &Site, node: &Node) -> Option<(&'static str, String)> {
    let replace = match node.api_probe {
        // A removal needs an active node.
        _ if site.state == SiteState::Unreachable => String::new(),
        Some(_) => format!(" If it is lost: `coffer node replace {} NEW`.", node.api_address),
        None => format!(" If it is lost, remove it: {}.", command_at(site, "operator raft remove-peer", &node.name)),
    };
    Some(match node.api_probe {
        Some(ApiProbe::CertificateExpired) => return None,
        _ if node.is_only_listed => {
            ("does not respond", "It has not joined: run `coffer setup -join` there, or delete its line in the file `nodes`.".to_owned())
        }
        Some(ApiProbe::Responds) => {
            ("responds to clients, but not to its cluster", "Open its cluster port to the other nodes. Don't remove it.".to_owned())
        }
        Some(ApiProbe::Silent) => ("accepts connections, but does not respond: its process is frozen", "Restart it.".to_owned()),
        Some(ApiProbe::Blocked) => {
            ("does not respond: its machine is off or cut off", format!("Start the machine, or repair its network.{replace}"))
        }
        Some(ApiProbe::Refused) => ("does not respond: its server is not running", format!("Start it.{replace}")),
        Some(ApiProbe::Failed(_)) | None => ("does not respond", format!("Start it.{replace}")),
    })
}

/// Returns the node's own reason, and the advice for it.
fn explain_sealed(node: &Node) -> (&'static str, String) {
    let address = &node.api_address;
    match &node.process {
        Some(process) if process.is_removed => {
            (", because its cluster has removed it", "Stop it, erase its data, and let it join again.".into())
        }
        Some(process) if process.awaits_migration => {
            (", and waits for a migration of its seal", format!("Give it the keys: `coffer operator unseal -migrate -address={address}`."))
        }
        Some(process) if process.auto_unseal_error.is_some() => {
            (", because its auto-unseal service fails", "Repair that service. The node then unseals itself.".into())
        }
        _ => ("", format!("Unseal it: `coffer operator unseal -address={address}`.")),
    }
}

/// Reports each device once. Clients are affected only at a node where no device is left.
fn check_audit_devices(site: &Site, findings: &mut Findings) {
    let failing = || site.nodes.iter().filter_map(|node| Some((&node.name, &node.process.as_ref()?.failing_audit_devices)));
    let enabled = site.settings.as_ref().map_or(0, |settings| settings.audit_devices);
    for device in BTreeSet::from_iter(failing().flat_map(|(_, devices)| devices)) {
        let nodes = Vec::from_iter(failing().filter(|(_, devices)| devices.contains(device)));
        let (severity, effect) = match nodes.iter().any(|(_, devices)| devices.len() >= enabled) {
            true => (Critical, "Without a working device, requests are rejected"),
            false => (Warning, "Another device still records requests"),
        };
        let names = Vec::from_iter(nodes.iter().map(|(name, _)| name.as_str())).join(", ");
        let message = format!("The audit device {device} of {names} at {} fails. {effect}.", site.id);
        findings.add(
            Kind::AuditDeviceFailing,
            severity,
            Subject::Site(site),
            message,
            "Repair its file or socket: `coffer audit list` has the error.",
        );
    }
}

fn check_process(site: &Site, node: &Node, process: &Process, findings: &mut Findings) {
    let subject = Subject::Node(site, node);
    let name = format!("{} at {}", node.name, site.id);
    if let Some(free) = process.machine.disk_free_bytes.filter(|free| *free < DISK_LOW_BYTES) {
        let severity = if free < DISK_FULL_BYTES { Critical } else { Warning };
        let message = format!("{name} has {} MiB of disk space left, and rejects writes below 128 MiB.", free >> 20);
        findings.add(
            Kind::DiskFull,
            severity,
            subject,
            message,
            "Enlarge the disk, or delete other files. Delete nothing in the data folder.",
        );
    }
    if let Some(error) = &process.reload_error {
        let message = format!("{name} could not reload its settings, and may not start again: {error}.");
        findings.add(Kind::ReloadFailed, Warning, subject, message, "Correct the file, and send the node SIGHUP.");
    }
    if let Some(error) = &process.renewal_error {
        let message = format!("{name} can't renew the certificate of its API: {error}.");
        findings.add(Kind::CertificateExpires, Warning, subject, message, "Issue one yourself: docs/tasks/setup.md#certificates.");
    }
    if process.lacks_recovery_keys && node.state == NodeState::Active && site.copy_of.is_none() && site.state != SiteState::Streaming {
        let message = format!("{} has no recovery keys, so its data is lost with the key of its seal.", site.id);
        findings.add(Kind::NoRecoveryKeys, Critical, Subject::Site(site), message, "Create them: docs/tasks/self-init.md#recovery-keys.");
    }
    if process.lacks_audit_fallback && node.state == NodeState::Active {
        let message =
            format!("All audit devices of {} have a filter. Other requests fill audit-last-resort.log, and then have no record.", site.id);
        let advice = "Enable a device for them: `coffer audit enable -path=rest file file_path=FILE fallback=true`.";
        findings.add(Kind::AuditIncomplete, Warning, Subject::Site(site), message, advice);
    }
    for device in &process.truncated_audit_devices {
        let message = format!("The disk of the audit device {device} of {name} was full, so its oldest files were deleted early.");
        findings.add(Kind::AuditIncomplete, Warning, subject, message, "Free space on that disk, and send the node SIGHUP.");
    }
    if !process.machine.unknown_keys.is_empty() {
        let message = format!("{name} ignores unknown keys of its configuration: {}.", process.machine.unknown_keys.join(", "));
        findings.add(Kind::UnknownSetting, Warning, subject, message, "Correct or remove them, and restart the node.");
    }
    let is_reported = |name: &str| name != "cluster" && node.api_probe == Some(ApiProbe::CertificateExpired);
    for certificate in process.machine.certificates.iter().filter(|certificate| !is_reported(&certificate.name)) {
        if let Some((severity, when)) = expiry(certificate.expires_ms, process.now_ms, CERTIFICATE_MARGIN_MS) {
            let message = format!("The {} certificate of {name} {when}.", certificate.name);
            let advice = match certificate.name.as_str() {
                "cluster" => "Unseal the node, and let it reach its active node, which renews the certificate.",
                _ => "Replace the file, and send the node SIGHUP. If it is from `coffer setup`: docs/tasks/setup.md#certificates.",
            };
            findings.add(Kind::CertificateExpires, severity, subject, message, advice);
        }
    }
    if let Some(error) = &process.auto_unseal_error {
        let message = format!("{name} can't use its auto-unseal service, and would stay sealed after a restart: {error}.");
        findings.add(
            Kind::AutoUnsealFailing,
            Warning,
            subject,
            message,
            "Repair the service or the credentials before you restart the node.",
        );
    }
}

fn check_releases(set: &Set, findings: &mut Findings) {
    let mut by_release: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (site, node) in set.nodes() {
        if let Some(process) = &node.process {
            by_release.entry(&process.release).or_default().push(format!("{} at {}", node.name, site.id));
        }
    }
    if by_release.len() > 1 {
        let groups: Vec<String> = by_release.iter().map(|(release, nodes)| format!("{release} on {}", nodes.join(", "))).collect();
        let message = format!("Nodes run different releases: {}.", groups.join("; "));
        findings.add(Kind::MixedReleases, Notice, Subject::Set, message, "Upgrade the other nodes: `coffer operator restart -all`.");
    } else if set.sites.iter().any(|site| site.is_upgrade_unfinished) {
        let message = "The upgrade is not finished: nodes of the previous release can still start and join.".to_owned();
        let advice = "Once you no longer need the way back, run `coffer operator finish-upgrade`.";
        findings.add(Kind::UpgradeUnfinished, Warning, Subject::Set, message, advice);
    }
}
