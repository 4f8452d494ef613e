//! Rows that are not carried: each kind is named in the report with its number.

use super::mounts::mount_paths;
use coffer_vault_backup::{BackupError, MigrationReport, Namespace, UnsealedBackup};

/// Restrictions that are lost, as (rows, subject, consequence).
const RESTRICTIONS: &[(&str, &str, &str)] = &[
    ("sys/policy-rgp/", "sys/policies/rgp/", "Coffer has no Sentinel policies, so what they forbid is allowed"),
    ("sys/policy-egp/", "sys/policies/egp/", "Coffer has no Sentinel policies, so what they forbid is allowed"),
];

/// Settings that have to be made again.
const SETTINGS: &[(&str, &str, &str)] = &[
    ("core/login/lockedUsers/", "locked users", "they can log in again"),
    ("core/plugin-runtime-catalog/", "sys/plugins/runtimes/catalog/", "Coffer runs no plugins in containers, so it needs no runtimes"),
    (
        "core/raft/autopilot/configuration",
        "sys/storage/raft/autopilot/configuration",
        "the new cluster has the default settings, and removes no dead nodes: write the settings again",
    ),
    ("sys/activation-flags", "sys/activation-flags", "the flags have no effect in Coffer"),
    ("sys/counters/activity/log/", "sys/internal/counters/activity", "client counts begin again at zero"),
];

/// Rows that a new cluster doesn't need: keys, which the snapshot replaces, indexes, and the state of the old servers.
const BOOKKEEPING: &[&str] = &[
    "core/autoloaded-license",
    "core/canary-keyring",
    "core/cluster/",
    "core/hsm/",
    "core/initialize-lock",
    "core/keyring",
    "core/leader/",
    "core/local-",
    "core/lock",
    "core/master",
    "core/migration",
    "core/raft/",
    "core/recovery-",
    "core/root-key",
    "core/seal-",
    "core/shamir-kek",
    "core/unseal-keys-backup",
    "core/upgrade/",
    "core/versions/",
    "core/wrapping/",
    "pki-certificate-counts/",
    "sys/billing/",
    "sys/counters/",
    "sys/expire/",
    "sys/quotas/default_rate_limit_exempt_paths_toggle",
    "sys/token/",
    "sys/uiconfig_plaintext",
];

/// Prefix of the rows in namespaces other than root.
const NAMESPACES: &str = "namespaces/";
/// Part of a mount with work that was not completed.
const TASKS: &str = "wal/";

pub(super) fn report(backup: &UnsealedBackup, namespaces: &[Namespace], report: &mut MigrationReport) -> Result<(), BackupError> {
    for namespace in namespaces {
        for (rows, subject, text) in RESTRICTIONS {
            (0..backup.count(&namespace.row(rows))?).for_each(|_| report.lose_restriction(namespace.complete(subject), text));
        }
        for (rows, subject, text) in SETTINGS {
            (0..backup.count(&namespace.row(rows))?).for_each(|_| report.change(namespace.complete(subject), *text));
        }
        BOOKKEEPING.iter().for_each(|prefix| backup.skip(&namespace.row(prefix)));
    }
    for (row, reason) in backup.damaged() {
        report.change(row, format!("the damaged row is left out: {reason}"));
    }
    report.change("batch tokens", "they stop working: their holders log in again");
    report_unread(backup, namespaces, report)
}

/// Names the rows that no other part has read, so that data of newer servers isn't lost without a note.
fn report_unread(backup: &UnsealedBackup, namespaces: &[Namespace], report: &mut MigrationReport) -> Result<(), BackupError> {
    let mounts = mount_paths(backup, namespaces)?;
    for key in backup.unread() {
        let key = key?;
        // Namespaces that are not carried are in the report.
        if key.starts_with(NAMESPACES) && !namespaces.iter().any(|namespace| !namespace.is_root() && key.starts_with(&namespace.rows)) {
            continue;
        }
        let mount = mounts.range(..=key.clone()).next_back().and_then(|(rows, path)| Some((path, key.strip_prefix(rows.as_str())?)));
        match mount {
            Some((path, rest)) if rest.starts_with(TASKS) => {
                report.change(path, "tasks that the old server had not completed are not carried")
            }
            Some((path, rest)) => {
                let folder = rest.split_inclusive('/').next().unwrap_or_default();
                report.lose(path, format!("the rows at {folder:?} are unknown to this version of Coffer, so their content is lost"));
            }
            None => report.lose(key, "the row is unknown to this version of Coffer, so its content is lost"),
        }
    }
    Ok(())
}
