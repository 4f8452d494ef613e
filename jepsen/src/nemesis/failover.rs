//! Tests the word `ready`: the primary is lost while a site reports it, with all other faults in force.

use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::check::failover::{NOT_READY, PAUSE_MAX, REPORT_AGE, TAKEOVER, WORKLOAD};
use crate::core::Value;
use crate::world::cluster::Cluster;
use crate::world::protection;
use crate::world::replicate::until;

use super::context::Context;

/// How long the primary's loss waits for a site that reports `ready`.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(10);
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(40);

/// A site's report that the set is ready.
pub struct Claim<'w> {
    site: &'w Cluster,
    expected_pause: Option<f64>,
}

/// Waits until the reports are newer than all faults, and a site reports `ready`. Records the reasons if none does.
pub fn await_claim(context: &Context) -> Option<Claim<'_>> {
    sleep(REPORT_AGE);
    let mut reports = Vec::new();
    let waited = until("a site reports ready", CLAIM_TIMEOUT, || {
        reports = Vec::from_iter(context.world.clusters.iter().map(|site| (site, site.replication()["auto_failover"].take())));
        reports.iter().any(|(_, report)| report["ready"] == true)
    });
    if waited.is_err() {
        context.note(WORKLOAD, NOT_READY, Value::map(reports.iter().map(|(site, report)| (&*site.name, report["reason"].as_str()))));
    }
    let (site, report) = reports.into_iter().find(|(_, report)| report["ready"] == true)?;
    Some(Claim { site, expected_pause: report["expected_pause_seconds"].as_f64() })
}

/// Records the time until a site other than `lost` acknowledges a write.
pub fn measure_takeover(context: &Context, claim: &Claim<'_>, lost: &Cluster, lost_at: Instant) {
    let successor = protection::await_write(&context.world, lost, TAKEOVER_TIMEOUT);
    let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let takeover = [
        ("lost", Value::from(&*lost.name)),
        ("claimed-by", Value::from(&*claim.site.name)),
        ("expected-ms", Value::from(claim.expected_pause.map(|seconds| (seconds * 1000.0) as u64))),
        ("pause-ms", Value::from(successor.map(|_| millis(lost_at.elapsed())))),
        ("limit-ms", Value::from(millis(PAUSE_MAX))),
    ];
    context.note(WORKLOAD, TAKEOVER, Value::map(takeover));
}
