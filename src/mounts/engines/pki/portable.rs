//! Copies of certificates and revocations that all sites read, so that both outlive the site that stored them.
//!
//! The copies have the names of the local rows, in [`Storage::portable`]. The periodic function copies what a request could not:
//! `cluster/backfill` is its position among the certificates from before the setting, and `cluster/unshared/SERIAL` lists later ones.

use serde::{Deserialize, Serialize};

use super::certs::{self, CERTS, EXPIRES, time_name};
use super::crl;
use super::revoke::{self, REVOKED, RevocationEntry};
use coffer_sdk::{AlarmClock, BarrierError, EngineError, Page, PeriodicContext, Placement, Storage};
use coffer_types::{Secret, Timestamp};

const BACKFILL: &str = "cluster/backfill";
pub(super) const UNSHARED: &str = "cluster/unshared/";
const CERTIFICATES_PER_STEP: usize = 32;
/// Time after its expiry for which a copy is kept, in seconds. The issuing site keeps its own rows until a tidy.
const RETENTION_SECS: u64 = 3600;

#[derive(Default, Serialize, Deserialize)]
struct Backfill {
    after: Option<String>,
    is_complete: bool,
}

/// Copies a stored certificate with its revocation, or queues it if the mount has been portable and is not now. A certificate that has a
/// copy stays portable after the setting is turned off.
pub(super) fn share(storage: &mut Storage<'_>, serial: &str) -> Result<(), EngineError> {
    let is_shared = match storage.placement() {
        Placement::Portable => true,
        Placement::Fallback => false,
        Placement::Local => storage.portable().exists(&[CERTS, serial].concat())?,
    };
    if is_shared {
        return copy(storage, serial);
    }
    if storage.exists(BACKFILL)? {
        storage.put(&[UNSHARED, serial].concat(), Secret::default());
    }
    Ok(())
}

fn copy(storage: &mut Storage<'_>, serial: &str) -> Result<(), EngineError> {
    let Some(certificate) = certs::parsed(storage, serial)? else { return Ok(()) };
    let revocation_row = [REVOKED, serial].concat();
    let revocation: Option<RevocationEntry> = storage.get_json(&revocation_row)?;
    let copies = &mut storage.portable();
    if !copies.exists(&[CERTS, serial].concat())? {
        certs::store(copies, serial, &certificate.der, certificate.not_after());
    }
    if let Some(revocation) = revocation
        && !copies.exists(&revocation_row)?
    {
        revoke::put(copies, serial, &revocation);
        // The revocation may be older than a site's last complete list, so no delta list would have it.
        copies.put_json(crl::CHANGED, &revocation.at_ms);
    }
    Ok(())
}

/// Runs one step. Reports whether another one should follow.
pub(super) fn periodic(due: &PeriodicContext<'_>, storage: &mut Storage<'_>) -> Result<bool, EngineError> {
    if storage.placement() != Placement::Local || !next_page(&mut storage.portable(), CERTS, None)?.is_empty() {
        // Neither the return of the primary nor a copy from another site is a write to the mount's own rows.
        due.clock.poll_again();
    }
    if storage.placement() == Placement::Portable && (copy_queued(storage)? || backfill(storage, due.clock.now())?) {
        return Ok(true);
    }
    Ok(!due.is_copy && delete_expired(&mut storage.portable(), &due.clock)?)
}

fn next_page(storage: &mut Storage<'_>, folder: &str, after: Option<String>) -> Result<Vec<String>, BarrierError> {
    storage.list(folder, &Page { after, limit: CERTIFICATES_PER_STEP })
}

fn copy_queued(storage: &mut Storage<'_>) -> Result<bool, EngineError> {
    let serials = next_page(storage, UNSHARED, None)?;
    for serial in &serials {
        copy(storage, serial)?;
        storage.delete(&[UNSHARED, serial].concat());
    }
    Ok(!serials.is_empty())
}

fn backfill(storage: &mut Storage<'_>, now: Timestamp) -> Result<bool, EngineError> {
    // The first step only stores the row, so each request has either committed before the first listing, or queues its certificate.
    let Some(Backfill { after, is_complete }) = storage.get_json(BACKFILL)? else {
        storage.put_json(BACKFILL, &Backfill { after: Some(time_name(now.secs())), is_complete: false });
        return Ok(true);
    };
    if is_complete {
        return Ok(false);
    }
    let names = next_page(storage, EXPIRES, after)?;
    for (_, serial) in names.iter().filter_map(|name| name.split_once('.')) {
        copy(storage, serial)?;
    }
    storage.put_json(BACKFILL, &Backfill { after: names.last().cloned(), is_complete: names.is_empty() });
    Ok(true)
}

fn delete_expired(copies: &mut Storage<'_>, clock: &AlarmClock) -> Result<bool, BarrierError> {
    let mut names = next_page(copies, EXPIRES, None)?;
    names.retain(|name| certs::time_in_name(name).is_some_and(|end| clock.is_after_second(end.saturating_add(RETENTION_SECS))));
    for name in &names {
        let serial = name.rsplit('.').next().unwrap_or(name);
        revoke::forget(copies, serial)?;
        copies.delete(&[CERTS, serial].concat());
        copies.delete(&[EXPIRES, name].concat());
    }
    Ok(!names.is_empty())
}
