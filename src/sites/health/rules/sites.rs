//! Rules for replication between sites, and for the work of each site.

use super::{DAY_MS, Findings, MINUTE_MS, SYNCHRONIZE_CLOCKS, Subject, clock_skew, command_at, expiry, roughly, wall_time};
use crate::ISSUER_MARGIN_MS;
use crate::Severity::{Critical, Notice, Warning};
use crate::{Kind, NodeState, Set, Site, SiteState, Takeover, TakeoverCause};
use coffer_types::limits::{DISK_RESERVE_BYTES, FAILOVER_VOTERS_MIN};

const LAG_MAX_MS: u64 = MINUTE_MS;
/// Time for which a failover is shown after the former primary has returned.
const FAILOVER_SHOWN_MS: u64 = 7 * DAY_MS;
const DR_TOKEN_MARGIN_MS: u64 = 14 * DAY_MS;
const REPAIR_NETWORK: &str = "Repair the network between the cluster ports of the sites.";

pub(super) fn check(set: &Set, findings: &mut Findings) {
    if let Some(site) = set.site(&set.observer).filter(|site| site.is_revoked) {
        let advice = "Don't promote it: the primary still runs. Connect it with a new activation token, or erase its machines.";
        let message = format!("This site was revoked: {} receives no updates, and its data is out of date.", site.id);
        return findings.add(Kind::SecondaryDisconnected, Critical, Subject::Site(site), message, advice);
    }
    match set.primary() {
        Some(primary) => check_primary(set, primary, findings),
        None => {
            let advice = if set.sites.iter().any(is_cut_off) {
                "Other sites run, but this one can't reach them: run `coffer health` at one of them, and repair the network."
            } else if set.settings().is_some_and(|settings| settings.auto_failover) {
                "Start a majority of the sites: they elect a primary. If most are lost: docs/runbooks/replace-site.md#most-sites-are-lost."
            } else {
                "Start and unseal the primary. If it is lost, promote the secondary that `coffer replication topology` names."
            };
            findings.add(Kind::NoPrimary, Critical, Subject::Set, "No site that responds accepts writes.", advice);
        }
    }
    for site in &set.sites {
        check_link(set, site, findings);
        check_work(site, set.now_ms, findings);
    }
    if let Some(obstacle) = set.sites.iter().find_map(|site| site.failover_obstacle.as_ref()) {
        let message = format!("The loss of the primary would not be repaired automatically: {obstacle}.");
        findings.add(Kind::FailoverNotReady, Warning, Subject::Set, message, advice_for_failover(set));
    }
}

fn advice_for_failover(set: &Set) -> String {
    let voters = set.sites.iter().map(|site| site.failover_voters.len()).max().unwrap_or(0);
    if (1..FAILOVER_VOTERS_MIN).contains(&voters) {
        return format!(
            "The set has {voters} voters, and needs {FAILOVER_VOTERS_MIN}: add a site with `coffer site create`, or a witness."
        );
    }
    // A site that has just lost a node streams again before it votes again.
    if set.nodes().any(|(_, node)| !node.is_healthy()) {
        return "Resolve the findings of the nodes first.".to_owned();
    }
    if set.primary().is_some_and(|primary| has_replaced_voters(set, primary)) {
        return "Most voters were replaced. Start the group again: `coffer write sys/replication/config auto_failover=false`, then \
                `coffer site protect`."
            .to_owned();
    }
    for site in &set.sites {
        let runs = |id: &str| set.site(id).is_some_and(|other| other.state != SiteState::Unreachable);
        if let Some((other, _)) = site.failover_voters.iter().find(|(id, is_reached)| !**is_reached && runs(id)) {
            return format!("{} can't reach {other}. {REPAIR_NETWORK}", site.id);
        }
    }
    let has_witness = set.sites.iter().flat_map(|site| site.failover_voters.keys()).any(|voter| set.site(voter).is_none());
    format!("Resolve the findings of the other sites{}.", if has_witness { ", and start all witnesses" } else { "" })
}

/// Reports whether a majority of the voters is unreachable for the primary, although sites with their names stream from it.
fn has_replaced_voters(set: &Set, primary: &Site) -> bool {
    let streams = |id: &str| set.site(id).is_some_and(|site| site.state == SiteState::Streaming);
    let replaced = primary.failover_voters.iter().filter(|(id, is_reached)| !**is_reached && streams(id)).count();
    replaced > 0 && replaced * 2 >= primary.failover_voters.len()
}

fn replace_command(id: &str) -> String {
    format!("`coffer site create -lost={id} {id} ADDRESS…`")
}

fn can_write(site: &Site) -> bool {
    site.active_node().and_then(|node| node.process.as_ref()?.machine.disk_free_bytes).is_none_or(|free| free >= DISK_RESERVE_BYTES)
}

fn count_nodes(site: &Site, state: NodeState) -> usize {
    site.nodes.iter().filter(|node| node.state == state).count()
}

/// Reports whether the operator's client reaches the active node of a site that the observer doesn't.
fn is_cut_off(site: &Site) -> bool {
    site.state == SiteState::Unreachable && site.active_node().is_some()
}

/// Returns the message and the advice for a site that the observer doesn't reach.
fn describe_unreachable(set: &Set, site: &Site) -> (String, String) {
    let id = &site.id;
    if is_cut_off(site) {
        let cause = site.error.as_ref().map(|error| format!(": {error}")).unwrap_or_default();
        let advice = "Unless it is in a drill, repair that cause, or the network between the cluster ports of the sites.";
        return (format!("{id} runs, but {} gets no report from it{cause}.", set.observer), advice.to_owned());
    }
    let unsealed = count_nodes(site, NodeState::Standby);
    if unsealed > 0 {
        let message = format!("{id} has no quorum. Unsealed nodes: {unsealed} of {}.", site.nodes.len());
        let advice = "Start and unseal the others, and check the network between them. If they are lost: docs/runbooks/quorum.md.";
        return (message, advice.to_owned());
    }
    let message =
        if count_nodes(site, NodeState::Sealed) > 0 { format!("{id} is sealed.") } else { format!("No active node of {id} responds.") };
    let advice = format!(
        "Start its nodes, and unseal them: `coffer operator unseal -all`. If they run, check the network and their disks, or wait for \
         the end of a drill. If it is lost: {}.",
        replace_command(id)
    );
    (message, advice)
}

fn check_primary(set: &Set, primary: &Site, findings: &mut Findings) {
    let subject = Subject::Site(primary);
    if let Some(takeover) = &primary.takeover {
        check_takeover(set, primary, takeover, findings);
    }
    let accepts_writes = |site: &&Site| site.is_probed_primary || site.state == SiteState::Primary && can_write(site);
    for other in set.sites.iter().filter(|other| other.id != primary.id).filter(accepts_writes) {
        let (former, successor) = if other.generation > primary.generation { (primary, other) } else { (other, primary) };
        let message = format!("{} still accepts writes, although {} has replaced it.", former.id, successor.id);
        let demote = command_at(former, "write -f", "sys/replication/performance/primary/demote");
        findings.add(Kind::TwoPrimaries, Critical, Subject::Site(former), message, format!("Stop its clients, and demote it: {demote}."));
    }
    if !primary.awaited_sites.is_empty() {
        let (id, awaited) = (&primary.id, primary.awaited_sites.join(", "));
        let message = format!("{id} has returned from an outage, and refuses shared writes: {awaited} may have replaced it.");
        let advice = format!("Start one of these sites. If you know that none was promoted: `coffer site resume {id}`.");
        findings.add(Kind::NoPrimary, Critical, subject, message, advice);
    }
    if primary.lacks_in_sync_secondary {
        let is_strict = set.settings().is_some_and(crate::Settings::is_strict);
        let effect = if is_strict { "so it refuses them" } else { "so a failover would lose them" };
        let message = format!("No secondary confirms the writes of {}, {effect}.", primary.id);
        findings.add(Kind::NoSecondaryInSync, Critical, subject, message, "Start a secondary, or repair its link.");
    }
    if primary.unfenced_primaries > 0 {
        let message = format!("A former primary has not acknowledged that {} has replaced it.", primary.id);
        let former = primary.takeover.as_ref().and_then(|takeover| takeover.from.as_deref()).unwrap_or("SITE");
        let advice = format!("Start that site. If it is lost: {}.", replace_command(former));
        findings.add(Kind::UnfencedPrimary, Warning, subject, message, advice);
    }
}

fn check_takeover(set: &Set, primary: &Site, takeover: &Takeover, findings: &mut Findings) {
    let former = takeover.from.as_deref().and_then(|id| set.site(id));
    let is_former_lost = former.is_some_and(|former| former.state == SiteState::Unreachable);
    let is_recent = set.now_ms.saturating_sub(takeover.at_ms) < FAILOVER_SHOWN_MS;
    if takeover.cause == TakeoverCause::Switchover || !is_recent {
        return;
    }
    let from = takeover.from.as_deref().unwrap_or("the former primary");
    let cause = match takeover.cause {
        TakeoverCause::Election => format!(", because {from} had stopped responding"),
        TakeoverCause::Operator => ", promoted by an operator".to_owned(),
        TakeoverCause::Switchover | TakeoverCause::Unknown => String::new(),
    };
    let loss = match takeover.lag_ms {
        _ if takeover.is_lossless => "No acknowledged write was lost.".to_owned(),
        Some(lag) => format!("Writes of up to {} before that may be missing.", roughly(lag)),
        None => "The last writes before that may be missing.".to_owned(),
    };
    let message = format!("{} took over from {from} at {}{cause}. {loss}", primary.id, wall_time(takeover.at_ms));
    let (severity, advice) = match former {
        Some(former) if is_cut_off(former) => (Critical, format!("{from} runs: see its finding.")),
        Some(_) if is_former_lost => (Critical, format!("Start and unseal {from}, or replace it: {}.", replace_command(from))),
        Some(_) => (Notice, format!("To switch back: `coffer replication switchover -to={from}`.")),
        None => (Notice, "Nothing needs to be done.".to_owned()),
    };
    findings.add(Kind::Failover, severity, Subject::Site(primary), message, advice);
}

fn check_link(set: &Set, site: &Site, findings: &mut Findings) {
    let (subject, id) = (Subject::Site(site), &site.id);
    match site.state {
        SiteState::Unreachable => {
            let (message, advice) = describe_unreachable(set, site);
            findings.add(Kind::SiteUnreachable, Critical, subject, message, advice);
        }
        SiteState::Fenced => {
            let message = format!("{id} was replaced as the primary, and does not follow its successor.");
            findings.add(
                Kind::SecondaryDisconnected,
                Warning,
                subject,
                message,
                format!("{} shows the next step of docs/runbooks/site.md#a-lost-site-returns.", command_at(site, "replication status", "")),
            );
        }
        // Without a primary, this is no finding of its own.
        SiteState::Disconnected if set.primary().is_some() => {
            let message = format!("{id} does not stream from the primary.");
            findings.add(
                Kind::SecondaryDisconnected,
                Warning,
                subject,
                message,
                format!("{} shows the error.", command_at(site, "replication status", "")),
            );
        }
        _ if site.nodes.is_empty() => {
            let message = format!("The nodes of {id} are unknown: {}.", site.error.as_deref().unwrap_or("it has not reported them"));
            findings.add(Kind::NodeUnreachable, Warning, subject, message, "Check the log of its active node.");
        }
        _ => {}
    }
    if let Some(until) = site.drill_until_ms {
        findings.add(
            Kind::Drill,
            Warning,
            subject,
            format!("{id} is in a drill until {}.", wall_time(until)),
            "Wait: the drill ends by itself.",
        );
    }
    if let Some(reason) = &site.closed_reason {
        findings.add(Kind::SiteClosed, Critical, subject, format!("{id} refuses requests: {reason}."), "Repair its link to the primary.");
    }
    if let Some(lag) = site.lag_ms.filter(|lag| *lag > LAG_MAX_MS) {
        let message = format!("The data of {id} is {} old.", roughly(lag));
        findings.add(Kind::ReplicationLag, Warning, subject, message, "Check its link and its disks: `coffer replication lag`.");
    }
    if !site.compromised_sites.is_empty() {
        let message = format!("A compromised site has the root key: {}.", site.compromised_sites.join(", "));
        findings.add(
            Kind::RootKeyExposed,
            Critical,
            subject,
            message,
            format!("Replace it: {}.", command_at(site, "operator rekey", "-init -verify")),
        );
    }
    if site.diverged_writes > 0 {
        let message = format!("{id} has writes that the primary lacks: {}.", site.diverged_writes);
        let list = command_at(site, "list", "sys/replication/performance/divergence");
        let hand_over = command_at(site, "write", "sys/replication/performance/divergence/hand-over all=true");
        let advice = if site.copy_of.is_some() {
            "Hand them over or discard them, as the runbook shows.".to_owned()
        } else {
            format!("Look at them: {list}. To keep them all: {hand_over}.")
        };
        findings.add(Kind::DivergedWrites, Warning, subject, message, advice);
    }
    if let Some(skew) = clock_skew(site.clock_skew_ms) {
        findings.add(
            Kind::ClockSkew,
            Warning,
            subject,
            format!("The clock of {id} is {skew} that of {}.", set.observer),
            SYNCHRONIZE_CLOCKS,
        );
    }
}

fn check_work(site: &Site, now_ms: u64, findings: &mut Findings) {
    let (subject, id) = (Subject::Site(site), &site.id);
    if site.work.failing_jobs > 0 {
        let message = format!("Jobs fail at {id}: {}.", site.work.failing_jobs);
        let advice = format!("{} shows their errors. Repair the cause, and retry a job that has ended.", command_at(site, "jobs", ""));
        findings.add(Kind::JobFailing, Warning, subject, message, advice);
    }
    if !site.work.failing_rotations.is_empty() {
        let error = site.work.rotation_error.as_ref().map(|error| format!(" The first fails with {error:?}.")).unwrap_or_default();
        let message = format!("{id} fails to rotate {}.{error}", site.work.failing_rotations.join(", "));
        findings.add(Kind::RotationFailing, Warning, subject, message, "Repair the external system. The rotation is retried.");
    }
    if site.work.irrevocable_leases > 0 {
        let message = format!("Leases at {id} can't be revoked, so their credentials may still work: {}.", site.work.irrevocable_leases);
        let list = command_at(site, "read", "sys/leases type=irrevocable include_child_namespaces=true");
        let advice =
            format!("List them: {list}. Repair the external system, and revoke each: {}.", command_at(site, "lease revoke", "-sync ID"));
        findings.add(Kind::IrrevocableLeases, Warning, subject, message, advice);
    }
    if site.work.holds_expiry {
        let message = format!("The leases that {id} has restored from another cluster don't expire, so their secrets stay valid.");
        let advice = format!("Once that cluster is gone, run {}.", command_at(site, "delete", "sys/hold"));
        findings.add(Kind::RotationsHeld, Critical, subject, message, advice);
    } else if site.work.is_held {
        let message = format!("{id} rotates and revokes no credentials since a restore or a move.");
        findings.add(Kind::RotationsHeld, Warning, subject, message, format!("{} shows how to resume.", command_at(site, "status", "")));
    }
    if let Some((_, when)) = site.dr_token_expires_ms.and_then(|at| expiry(at, now_ms, DR_TOKEN_MARGIN_MS)) {
        let message = format!("The token that promotes the DR secondary of {id} {when}.");
        let advice = format!("Create a new one, and store it outside Coffer: {}.", command_at(site, "replication dr-token", ""));
        findings.add(Kind::DrTokenExpires, Warning, subject, message, advice);
    }
    if site.expiring_tenant_issuers > 0 {
        let message = format!("Default issuers in namespaces at {id} that expire soon: {}.", site.expiring_tenant_issuers);
        findings.add(Kind::IssuerExpires, Notice, subject, message, "The owners of these namespaces must replace them.");
    }
    for issuer in &site.issuers {
        if let Some((_, when)) = expiry(issuer.expires_ms, now_ms, ISSUER_MARGIN_MS) {
            let message = format!("The default issuer of {:?} at {id} {when}.", issuer.name);
            findings.add(Kind::IssuerExpires, Warning, subject, message, "Create or import a new issuer, and make it the default.");
        }
    }
}
