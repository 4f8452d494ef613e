//! Issued certificates. Each cluster stores its own, and reads the `portable` copies of the others.
//!
//! Rows: `certs/SERIAL`, the certificate in DER; `expires/SECONDS.SERIAL`, sorted by expiration; and `roots/SERIAL`, which all clusters
//! share, like the issuers.

use super::role;
use super::x509::certificate::ParsedCertificate;
use coffer_sdk::{BarrierError, Call, EngineError, Page, Reply, Storage};
use coffer_types::Secret;

pub(super) const CERTS: &str = "certs/";
pub(super) const EXPIRES: &str = "expires/";
pub(super) const ROOTS: &str = "roots/";

/// Maximum number of serial numbers in a response without `limit`.
const LISTED_MAX: usize = 100_000;

/// Returns a time in names of rows, which sort by it.
pub(super) fn time_name(secs: u64) -> String {
    format!("{secs:012}")
}

/// Returns the seconds of a name that begins with a [`time_name`].
pub(super) fn time_in_name(name: &str) -> Option<u64> {
    name.split_once('.')?.0.parse().ok()
}

/// Stores a certificate that expires at `not_after`, in seconds since 1970.
pub(super) fn store(storage: &mut Storage<'_>, serial: &str, der: &[u8], not_after: u64) {
    storage.put(&[CERTS, serial].concat(), Secret::new(der.to_vec()));
    storage.put(&format!("{EXPIRES}{}.{serial}", time_name(not_after)), Secret::default());
}

/// Stores the certificate of a generated issuer in a shared row.
pub(super) fn store_root(storage: &mut Storage<'_>, serial: &str, der: &[u8]) {
    storage.put(&[ROOTS, serial].concat(), Secret::new(der.to_vec()));
}

/// Returns the certificate with this serial number, in DER.
pub(super) fn load(storage: &mut Storage<'_>, serial: &str) -> Result<Option<Vec<u8>>, BarrierError> {
    for folder in [CERTS, ROOTS] {
        if let Some(der) = storage.get(&[folder, serial].concat())? {
            return Ok(Some(der.expose().clone()));
        }
    }
    Ok(storage.portable().get(&[CERTS, serial].concat())?.map(|der| der.expose().clone()))
}

/// Loads and parses a certificate.
///
/// # Errors
/// If a row is damaged.
pub(super) fn parsed(storage: &mut Storage<'_>, serial: &str) -> Result<Option<ParsedCertificate>, EngineError> {
    Ok(load(storage, serial)?.map(ParsedCertificate::new).transpose()?)
}

/// `LIST certs`.
pub(super) fn list(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let roots = storage.list_all(ROOTS)?;
    serials(call, storage, CERTS, roots)
}

/// Returns the sorted names in `folder` and `others`, paged by `after` and `limit`.
pub(super) fn serials(call: &Call<'_>, storage: &mut Storage<'_>, folder: &str, others: Vec<String>) -> Result<Reply, EngineError> {
    let requested = role::page(call.data())?;
    let most = requested.as_ref().map_or(LISTED_MAX, |page| page.limit);
    let is_paged = requested.is_some();
    let after = requested.and_then(|page| page.after);
    let mut all = others;
    all.retain(|serial| after.as_ref().is_none_or(|after| serial > after));
    all.extend(storage.portable().list(folder, &Page { after: after.clone(), limit: most.saturating_add(1) })?);
    let (mut last, mut result) = (after, 0);
    while result < most {
        let page = Page { after: last.clone(), ..Page::default() };
        let names = storage.list(folder, &page)?;
        result += names.len();
        let is_last = names.len() < page.limit;
        last = names.last().cloned().or(last);
        all.extend(names);
        if is_last {
            break;
        }
    }
    all.sort_unstable();
    all.dedup();
    if all.len() > most && !is_paged {
        return Err(EngineError::Invalid(format!("there are more than {most} certificates: list them with limit=N and after=SERIAL")));
    }
    all.truncate(most);
    Ok(Reply::keys(all))
}
