//! Rules for automated snapshots.

use super::{Findings, MINUTE_MS, Subject, command_at, roughly};
use crate::Severity::Warning;
use crate::{Backup, Kind, NodeState, Set, Site};

/// Time for saving and verifying a snapshot, besides one missed interval.
const SLACK_MS: u64 = 10 * MINUTE_MS;
const WRITABLE: &str = "A folder must be writable for the user coffer on each node. Except for /var/lib/coffer-backups, add it to the \
                        unit's `ReadWritePaths`, and restart the node.";
const SCHEDULES: &str = "sys/storage/raft/snapshot-auto";

pub(super) fn check(set: &Set, findings: &mut Findings) {
    for site in &set.sites {
        let is_primary = set.primary().is_some_and(|primary| primary.id == site.id);
        check_standbys(site, findings);
        for backup in &site.backups {
            if is_primary || !backup.follows_primary {
                check_running(set, site, backup, findings);
            } else if let Some(obstacle) = backup.obstacle.as_ref().filter(|_| !site.is_filtered) {
                let message = format!("As the primary, {} could not save the snapshots {:?}: {obstacle}.", site.id, backup.name);
                let credentials = command_at(site, "write", &format!("{SCHEDULES}/credentials/{} …", backup.name));
                let advice = format!("For a bucket, run {credentials}. {WRITABLE}");
                findings.add(Kind::BackupNotReady, Warning, Subject::Site(site), message, advice);
            }
        }
    }
}

/// The obstacles of the active node are those of its site.
fn check_standbys(site: &Site, findings: &mut Findings) {
    let may_save = |name: &String| !site.is_filtered || site.backups.iter().any(|backup| backup.name == *name && !backup.follows_primary);
    for node in site.nodes.iter().filter(|node| node.state == NodeState::Standby) {
        for (name, obstacle) in node.process.iter().flat_map(|process| &process.backup_obstacles).filter(|(name, _)| may_save(name)) {
            let message = format!("As the active node, {} at {} could not save the snapshots {name:?}: {obstacle}.", node.name, site.id);
            findings.add(Kind::BackupNotReady, Warning, Subject::Node(site, node), message, WRITABLE);
        }
    }
}

fn check_running(set: &Set, site: &Site, backup: &Backup, findings: &mut Findings) {
    let (subject, name) = (Subject::Site(site), &backup.name);
    let advice = match backup.obstacle {
        Some(_) if backup.is_local => WRITABLE.to_owned(),
        _ => format!("Repair its destination. See {}.", command_at(site, "read", &format!("{SCHEDULES}/status/{name}"))),
    };
    if let Some(error) = &backup.error {
        findings.add(Kind::BackupFailing, Warning, subject, format!("The snapshot {name:?} fails at {}: {error}.", site.id), &advice);
    }
    let newest = if backup.follows_primary { newest_of_set(set, name) } else { backup.verified_ms };
    let age_max = backup.interval_ms.saturating_mul(2).saturating_add(SLACK_MS);
    if let Some(age) = newest.map(|at| set.now_ms.saturating_sub(at)).filter(|age| *age > age_max) {
        let message = format!("The newest verified snapshot {name:?} of {} is {} old.", site.id, roughly(age));
        findings.add(Kind::BackupOld, Warning, subject, message, advice);
    }
}

fn newest_of_set(set: &Set, name: &str) -> Option<u64> {
    let backups = set.sites.iter().flat_map(|site| &site.backups);
    backups.filter(|backup| backup.follows_primary && backup.name == name).filter_map(|backup| backup.verified_ms).max()
}
