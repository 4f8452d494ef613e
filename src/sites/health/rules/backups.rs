//! Rules for automated snapshots.

use super::{Findings, MINUTE_MS, Subject, command_at, roughly};
use crate::Severity::Warning;
use crate::{Backup, Kind, Set, Site};

/// Time for saving and verifying a snapshot, besides one missed interval.
const SLACK_MS: u64 = 10 * MINUTE_MS;
const WRITABLE: &str = "A folder must be writable for the server of each node, as /var/lib/coffer-backups is.";
const SCHEDULES: &str = "sys/storage/raft/snapshot-auto";

pub(super) fn check(set: &Set, findings: &mut Findings) {
    for site in &set.sites {
        let is_primary = set.primary().is_some_and(|primary| primary.id == site.id);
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

fn check_running(set: &Set, site: &Site, backup: &Backup, findings: &mut Findings) {
    let (subject, name) = (Subject::Site(site), &backup.name);
    let advice = format!("Repair its destination. See {}.", command_at(site, "read", &format!("{SCHEDULES}/status/{name}")));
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
