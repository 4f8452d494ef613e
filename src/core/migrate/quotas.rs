//! Rate limits with their settings.

use serde::Deserialize;

use super::snapshot_sink::SnapshotSink;
use crate::access::quota::rules::{GroupBy, QuotaConfig, QuotaTarget, RateLimit};
use crate::base::keys;
use coffer_types::limits::QUOTAS_MAX;
use coffer_vault_backup::{BackupError, MigrationReport, UnsealedBackup, seconds};

const RATE_LIMITS: &str = "sys/quotas/rate-limit/";

#[derive(Default, Deserialize)]
#[serde(default)]
struct SourceRateLimit {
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
        let source: SourceRateLimit = row?.json()?;
        let quota = RateLimit {
            place: QuotaTarget { mount: source.namespace_path + &source.mount_path, suffix: source.path_suffix, role: source.role },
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
