//! Revocation of certificates that another cluster of the set has issued (`cross_cluster_revocation`): the request is a shared row, and the
//! cluster that has the certificate revokes it at its next interval.
//!
//! Rows: `revocation-queue/MILLISECONDS.SERIAL`, which the primary writes, and `cluster/queue`, the time of the last request that this
//! cluster has read.

use std::collections::BTreeMap;

use serde_json::json;

use super::revoke;
use coffer_sdk::{BarrierError, EngineError, Page, PeriodicContext, Reply, Storage};
use coffer_types::{Secret, Timestamp};

pub(super) const QUEUE: &str = "revocation-queue/";
const READ_UP_TO: &str = "cluster/queue";

/// Maximum number of requests that one transaction handles or deletes.
const PART: usize = 200;

/// Maximum difference between the clocks of two primaries: requests of that time are read again, which is idempotent.
const CLOCKS_MS: u64 = 3_600_000;

const PENDING: &str = "This cluster does not have the certificate. The cluster that has it revokes it within seconds; if there is none, \
                       nothing is revoked.";

/// Returns a time in names of rows, which sort by it.
fn time_name(ms: u64) -> String {
    format!("{ms:015}")
}

/// Requests the revocation of a certificate from all clusters.
pub(super) fn ask(storage: &mut Storage<'_>, serial: &str, now: Timestamp) -> Reply {
    storage.put(&format!("{QUEUE}{}.{serial}", time_name(now.0)), Secret::default());
    storage.mark_critical();
    Reply::json(json!({ "state": "pending" })).warn(PENDING)
}

/// `LIST certs/revocation-queue`: requested revocations with their times.
pub(super) fn list(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let mut requested = BTreeMap::new();
    for name in storage.list_all(QUEUE)? {
        if let Some((Ok(ms), serial)) = name.split_once('.').map(|(ms, serial)| (ms.parse(), serial)) {
            requested.insert(serial.to_owned(), json!({ "requested": Timestamp(ms).rfc3339() }));
        }
    }
    let serials: Vec<&String> = requested.keys().collect();
    Ok(if requested.is_empty() { Reply::not_found() } else { Reply::json(json!({ "keys": serials, "key_info": requested })) })
}

/// Revokes the certificates of this cluster that were requested since the last run. Returns whether there are more.
pub(super) fn work(due: &PeriodicContext<'_>, storage: &mut Storage<'_>) -> Result<bool, EngineError> {
    let before: u64 = storage.get_json(READ_UP_TO)?.unwrap_or(0);
    let (mut after, mut latest, mut revoked) = (Some(time_name(before.saturating_sub(CLOCKS_MS))), before, 0);
    let mut is_postponed = false;
    loop {
        let page = Page { after: after.take(), ..Page::default() };
        let names = storage.list(QUEUE, &page)?;
        for (ms, serial) in names.iter().filter_map(|name| name.split_once('.')) {
            match revoke::revoke_if_stored(storage, serial, due.clock.now()) {
                // A full list must not stop the revocations of other issuers, or the tidy that shortens it.
                Err(EngineError::AsFailure(_)) => is_postponed = true,
                result => revoked += usize::from(result?),
            }
            if !is_postponed {
                latest = latest.max(ms.parse().unwrap_or(0));
            }
            if revoked == PART {
                return Ok(true);
            }
        }
        if names.len() < page.limit {
            break;
        }
        after = names.last().cloned();
    }
    if latest > before {
        storage.put_json(READ_UP_TO, &latest);
    }
    Ok(false)
}

/// Deletes a part of the requests from before `end`. Returns their number.
pub(super) fn forget(storage: &mut Storage<'_>, end: Timestamp) -> Result<usize, BarrierError> {
    let mut names = storage.list(QUEUE, &Page { after: None, limit: PART })?;
    names.retain(|name| *name < time_name(end.0));
    names.iter().for_each(|name| storage.delete(&[QUEUE, name].concat()));
    Ok(names.len())
}
