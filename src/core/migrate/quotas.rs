//! Rate limits with their settings, and lease count quotas.

use serde::Deserialize;

use super::snapshot_sink::SnapshotSink;
use crate::access::quota::leases::folder;
use crate::access::quota::rules::{GroupBy, LeaseCount, QuotaConfig, QuotaTarget, RateLimit};
use crate::base::keys;
use coffer_types::limits::QUOTAS_MAX;
use coffer_vault_backup::{BackupError, MigrationReport, UnsealedBackup, seconds};

const RATE_LIMITS: &str = "sys/quotas/rate-limit/";
const LEASE_COUNTS: &str = "sys/quotas/lease-count/";

#[derive(Default, Deserialize)]
#[serde(default)]
struct SourceQuota {
    name: String,
    namespace_path: String,
    mount_path: String,
    path_suffix: String,
    role: String,
    rate: f64,
    /// In nanoseconds.
    interval: u64,
    block_interval: u64,
    inheritable: bool,
    group_by: String,
    secondary_rate: f64,
    max_leases: u64,
}

impl SourceQuota {
    fn target(&self) -> QuotaTarget {
        QuotaTarget { mount: [&*self.namespace_path, &self.mount_path].concat(), suffix: self.path_suffix.clone(), role: self.role.clone() }
    }
}

#[derive(Deserialize)]
struct SourceConfig {
    enable_rate_limit_audit_logging: bool,
    enable_rate_limit_response_headers: bool,
    rate_limit_exempt_paths: Option<Vec<String>>,
    absolute_rate_limit_exempt_paths: Option<Vec<String>>,
}

pub(super) fn migrate(backup: &UnsealedBackup, sink: &mut SnapshotSink<'_>, report: &mut MigrationReport) -> Result<(), BackupError> {
    for (number, row) in backup.scan(RATE_LIMITS).enumerate() {
        if number == QUOTAS_MAX {
            report.change(RATE_LIMITS, format!("all rate limits are carried, but none can be added while there are {QUOTAS_MAX} or more"));
        }
        let source: SourceQuota = row?.json()?;
        let quota = RateLimit {
            place: source.target(),
            rate: source.rate,
            interval_secs: seconds(source.interval).max(1),
            block_secs: seconds(source.block_interval),
            inheritable: source.inheritable,
            group_by: GroupBy::NAMES.iter().find(|(name, _)| *name == source.group_by).map(|(_, group_by)| *group_by).unwrap_or_default(),
            secondary_rate: source.secondary_rate,
        };
        sink.write(|txn| txn.put_json(keys::rate_limit(&source.name), &quota))?;
        report.carry("rate limits");
    }
    for row in backup.scan(LEASE_COUNTS) {
        let source: SourceQuota = row?.json()?;
        let quota = LeaseCount { place: source.target(), max_leases: source.max_leases, inheritable: source.inheritable };
        if quota.max_leases == 0 || folder(&quota.place).is_err() {
            report.lose_restriction([LEASE_COUNTS, &source.name].concat(), "Coffer can't count the leases of this quota");
            continue;
        }
        sink.write(|txn| txn.put_json(keys::lease_count_quota(&source.name), &quota))?;
        report.carry("lease count quotas");
    }
    if let Some(source) = backup.json::<SourceConfig>("sys/quotas/config")? {
        let config = QuotaConfig {
            audits: source.enable_rate_limit_audit_logging,
            tells: source.enable_rate_limit_response_headers,
            exempt_paths: source.rate_limit_exempt_paths.unwrap_or_default(),
            absolute_exempt_paths: source.absolute_rate_limit_exempt_paths.unwrap_or_default(),
        };
        sink.write(|txn| txn.put_json(keys::quota_config(), &config))?;
    }
    Ok(())
}
