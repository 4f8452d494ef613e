//! Updates the gauges of replication.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use crate::{ReplicationHandle, metrics};
use coffer_state_machine::{ReplicationRole, WalLog};
use coffer_types::to_f64;

/// Interval of gauge updates. Short, so that a lag is visible early.
const MEASURE_EVERY: Duration = Duration::from_secs(1);

/// Gauges that were set. They are cleared once they no longer apply.
#[derive(Default)]
struct ReportedGauges {
    /// Names of secondaries; an empty name for the link to the primary.
    links: BTreeSet<String>,
    /// This node served secondaries.
    served: bool,
    /// This node followed a primary.
    followed: bool,
}

impl ReplicationHandle {
    pub(crate) async fn keep_measuring(&self, stop: &CancellationToken) {
        let mut tick = tokio::time::interval(MEASURE_EVERY);
        let mut measured = ReportedGauges::default();
        while stop.run_until_cancelled(tick.tick()).await.is_some() {
            self.measure(&mut measured);
        }
    }

    /// Updates the gauges. Those in `measured` that no longer apply are set to NaN.
    fn measure(&self, measured: &mut ReportedGauges) {
        let parts = &self.shared.parts;
        let log = parts.log;
        let (role, wal, now) = (self.shared.role(), self.shared.position().wal, parts.clock.now());
        let labels = |secondary: &str| labels(log, secondary);
        match log {
            WalLog::Performance => self.measure_log(&role),
            WalLog::Dr => {
                ::metrics::gauge!(metrics::IS_DR_PRIMARY).set(truth(role.is_primary()));
                ::metrics::gauge!(metrics::IS_DR_SECONDARY).set(truth(role.is_secondary()));
            }
        }
        if role.is_secondary() {
            ::metrics::gauge!(metrics::LAST_REMOTE_WAL, labels("")).set(to_f64(wal.0));
        }
        let follows = role.is_secondary() && self.running().is_some();
        if follows || measured.followed {
            let state = self.shared.status.state_word(now);
            for word in ["stream-wals", "merkle-diff", "merkle-sync", "idle"] {
                let labels = labels("").into_iter().chain([::metrics::Label::new("state", word)]).collect::<Vec<_>>();
                ::metrics::gauge!(metrics::STATE, labels).set(if follows { truth(word == state) } else { f64::NAN });
            }
        }
        ::metrics::gauge!(metrics::IS_FENCED, labels("")).set(truth(role.is_primary() && !role.is_active_primary()));
        let serves = role.is_primary() && self.running().is_some();
        if serves {
            ::metrics::gauge!(metrics::CONNECTED, labels("")).set(to_f64(self.shared.status.linked(now) as u64));
        } else if measured.served {
            ::metrics::gauge!(metrics::CONNECTED, labels("")).set(f64::NAN);
        }
        let mut links = BTreeSet::new();
        if !self.shared.follows_another() {
            self.shared.status.set_primary_position(wal, now);
        }
        for (secondary, lag_ms, records) in self.shared.status.lags(now) {
            if let Some(lag_ms) = lag_ms {
                ::metrics::gauge!(metrics::LAG_SECONDS, labels(&secondary)).set(to_f64(lag_ms) / 1000.0);
            }
            ::metrics::gauge!(metrics::LAG_RECORDS, labels(&secondary)).set(records.map_or(f64::NAN, to_f64));
            links.insert(secondary);
        }
        for (secondary, failing) in self.shared.status.audit_failing(now) {
            ::metrics::gauge!(metrics::AUDIT_FAILING, labels(&secondary)).set(failing);
        }
        let diverged = self.shared.services().map(|services| services.control.diverged_writes());
        ::metrics::gauge!(metrics::DIVERGED_WRITES, labels("")).set(diverged.map_or(f64::NAN, to_f64));
        for (secondary, writes) in self.shared.status.diverged_writes(now) {
            ::metrics::gauge!(metrics::DIVERGED_WRITES, labels(&secondary)).set(writes);
        }
        for (secondary, seconds) in self.shared.status.clock_skews(now) {
            ::metrics::gauge!(metrics::CLOCK_SKEW, labels(&secondary)).set(seconds);
        }
        for gone in measured.links.difference(&links) {
            ::metrics::gauge!(metrics::CLOCK_SKEW, labels(gone)).set(f64::NAN);
            ::metrics::gauge!(metrics::DIVERGED_WRITES, labels(gone)).set(f64::NAN);
            ::metrics::gauge!(metrics::AUDIT_FAILING, labels(gone)).set(f64::NAN);
            ::metrics::gauge!(metrics::LAG_SECONDS, labels(gone)).set(f64::NAN);
            ::metrics::gauge!(metrics::LAG_RECORDS, labels(gone)).set(f64::NAN);
        }
        *measured = ReportedGauges { links, served: serves, followed: follows };
    }

    /// Updates the gauges of the shared log, and of the positions of both logs.
    fn measure_log(&self, role: &ReplicationRole) {
        let parts = &self.shared.parts;
        let (positions, kept) = (parts.store.positions(), parts.store.records_kept(WalLog::Performance));
        gauge(metrics::LAST_WAL, positions.dr.wal.0);
        gauge(metrics::LAST_DR_WAL, positions.dr.wal.0);
        gauge(metrics::LAST_PERFORMANCE_WAL, positions.performance.wal.0);
        gauge(metrics::BUFFER_LENGTH, if kept.last.0 == 0 { 0 } else { kept.last.0 - kept.first.0 + 1 });
        gauge(metrics::WAL_TOTAL, if kept.last.0 == 0 { 0 } else { kept.last.0 - kept.first.0 + 1 });
        gauge(metrics::COMMIT_INDEX, positions.performance.wal.0);
        gauge(metrics::BUFFER_SIZE, kept.bytes);
        gauge(metrics::BUFFER_MAX_SIZE, parts.keep.bytes);
        ::metrics::gauge!(metrics::IS_PRIMARY).set(truth(role.is_primary()));
        ::metrics::gauge!(metrics::IS_SECONDARY).set(truth(role.is_secondary()));
    }
}

/// Labels of a link: the type of replication, and the secondary's name, if this is not the link to the primary.
fn labels(log: WalLog, secondary: &str) -> Vec<::metrics::Label> {
    let name = match log {
        WalLog::Performance => "performance",
        WalLog::Dr => "dr",
    };
    let of_link = (!secondary.is_empty()).then(|| ::metrics::Label::new("secondary", secondary.to_owned()));
    [::metrics::Label::new("type", name)].into_iter().chain(of_link).collect()
}

fn truth(is: bool) -> f64 {
    if is { 1.0 } else { 0.0 }
}

fn gauge(name: &'static str, value: u64) {
    ::metrics::gauge!(name).set(to_f64(value));
}
