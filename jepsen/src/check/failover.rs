//! A set that reports `ready` accepts writes again within its limit after the loss of its primary.
//!
//! Lines of the nemesis: `:f :takeover` with `{:lost :claimed-by :expected-ms :pause-ms :limit-ms}`, where a pause of `nil` means that no
//! site took over. `:f :not-ready` has each site's reason why the primary was spared.

use std::time::Duration;

use super::verdict::Verdict;
use crate::core::{History, Op, Value};

/// The workload of these lines.
pub const WORKLOAD: &str = "failover";
/// The primary was lost while a site reported `ready`.
pub const TAKEOVER: &str = "takeover";
/// No site reported `ready`.
pub const NOT_READY: &str = "not-ready";
/// Time in which the reports of all sites show a new fault.
pub const REPORT_AGE: Duration = Duration::from_secs(7);
/// The time for which sites hold logins.
pub const PAUSE_MAX: Duration = Duration::from_secs(12);

/// Checks all takeovers.
pub fn check(history: &History) -> Verdict {
    let lines = |f: &'static str| history.ops.iter().filter(move |op| op.f == f);
    let millis = |op: &Op, name: &str| op.value.get(name).and_then(Value::as_int);
    let is_late = |op: &&Op| millis(op, "pause-ms").is_none_or(|pause| Some(pause) > millis(op, "limit-ms"));
    let late = Vec::from_iter(lines(TAKEOVER).filter(is_late).cloned());
    let (losses, spared) = (lines(TAKEOVER).count(), lines(NOT_READY).count());
    if !late.is_empty() {
        let text =
            format!("a site reported ready, but writes did not resume in time after {} of {losses} losses of the primary", late.len());
        return Verdict::invalid(WORKLOAD, text, late);
    }
    match lines(TAKEOVER).filter_map(|op| millis(op, "pause-ms")).max() {
        Some(longest) => Verdict::valid(
            WORKLOAD,
            format!("writes resumed within {longest} ms after each of {losses} losses of the primary; {spared} times no site was ready"),
        ),
        None => Verdict { witness: lines(NOT_READY).cloned().collect(), ..Verdict::unknown(WORKLOAD, "no site ever reported ready") },
    }
}
