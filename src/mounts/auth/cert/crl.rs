//! Certificate revocation lists, which an operator uploads or the server fetches from a URL.
//!
//! A certificate is revoked if a list of its issuer contains its serial number. Uploaded lists are trusted. Fetched lists can be modified on the way,
//! so they must be signed by their issuer, if a role trusts an authority of that name, and must not be older than the stored list.
//!
//! A list that was moved in has only serial numbers. They apply to all issuers, as in Vault, until the list is uploaded or fetched again.

use std::collections::HashSet;
use std::sync::Arc;

use quick_cache::sync::Cache;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use x509_parser::num_bigint::BigUint;
use x509_parser::prelude::{CertificateRevocationList, FromDer, X509Certificate};
use x509_parser::x509::X509Name;

use super::{Cert, role};
use coffer_sdk::external::{ExternalRequest, TlsTrust, call as send};
use coffer_sdk::undo::{Undo, UndoOutcome};
use coffer_sdk::{Call, EngineError, ExternalTask, PeriodicContext, Reply, Storage, base64};
use coffer_types::{Revision, Secret, Timestamp, pem};

pub(super) const ROWS: &str = "crl/";

/// Maximum size of a list in bytes, because a list is written in one row. Forty thousand certificates fit.
const LIST_BYTES_MAX: usize = 1536 * 1024;
/// Maximum number of parsed lists in memory.
const OPEN_MAX: usize = 1024;
/// Seconds until a list is fetched again, because authorities publish revocations before a list expires.
const FETCH_EVERY: u64 = 3600;
/// Seconds until the next attempt after a failure.
const FETCH_AGAIN: u64 = 300;
/// Maximum number of roles to search for the issuer of a list, because hundreds can trust the same authority.
const ROLES_SEARCHED_MAX: usize = 16;
/// Key of the list's name in an external task.
const FETCH: &str = "fetch_crl";

/// Origin of a list.
#[derive(Default, Serialize, Deserialize)]
struct Source {
    /// Empty for uploaded lists.
    url: String,
    /// Time of the next fetch, in seconds since 1970.
    fetch_at: u64,
    /// Expiration of the list, in seconds since 1970. 0 if the list has none.
    valid_until: u64,
}

fn source_row(name: &str) -> String {
    [ROWS, name].concat()
}

fn list_row(name: &str) -> String {
    format!("list/{name}")
}

/// Cache of parsed lists. An entry is valid while the revision of its row is unchanged.
pub(super) struct CrlCache(Cache<String, Arc<CachedCrl>>);

impl Default for CrlCache {
    fn default() -> Self {
        Self(Cache::new(OPEN_MAX))
    }
}

/// Parsed list.
pub(super) struct CachedCrl {
    revision: Option<Revision>,
    /// `None` for a list that was moved in.
    issuer: Option<String>,
    serials: HashSet<Vec<u8>>,
}

/// Normalizes a name for comparison, because authorities don't always encode their name in the same way.
fn written(name: &X509Name<'_>) -> String {
    name.to_string().to_lowercase()
}

impl CrlCache {
    /// Returns all lists.
    pub(super) fn open(&self, storage: &mut Storage<'_>) -> Result<Vec<Arc<CachedCrl>>, EngineError> {
        let names = storage.list_all(ROWS)?;
        names.into_iter().filter_map(|name| self.open_one(storage, name).transpose()).collect()
    }

    fn open_one(&self, storage: &mut Storage<'_>, name: String) -> Result<Option<Arc<CachedCrl>>, EngineError> {
        let row = list_row(&name);
        let revision = storage.revision(&row)?;
        if let Some(cached) = self.0.get(&name).filter(|cached| cached.revision == revision && revision.is_some()) {
            return Ok(Some(cached));
        }
        let Some(der) = storage.get(&row)? else { return Ok(None) };
        let (issuer, serials) = if let Some(serials) = moved_serials(der.expose()) {
            (None, serials)
        } else {
            let list = parse(der.expose())?;
            (Some(written(list.issuer())), list.iter_revoked_certificates().map(|revoked| revoked.serial().to_bytes_be()).collect())
        };
        let opened = Arc::new(CachedCrl { revision, issuer, serials });
        if revision.is_some() {
            self.0.insert(name, opened.clone());
        }
        Ok(Some(opened))
    }
}

impl CachedCrl {
    /// Reports whether the list contains a DER certificate.
    pub(super) fn has(&self, certificate: &[u8]) -> bool {
        let Ok((_, read)) = X509Certificate::from_der(certificate) else { return true };
        self.serials.contains(&read.tbs_certificate.serial.to_bytes_be())
            && self.issuer.as_ref().is_none_or(|issuer| *issuer == written(read.issuer()))
    }
}

fn parse(der: &[u8]) -> Result<CertificateRevocationList<'_>, EngineError> {
    match CertificateRevocationList::from_der(der) {
        Ok(([], list)) => Ok(list),
        Ok(_) => Err(EngineError::invalid("failed to parse CRL: unexpected data after the list")),
        Err(error) => Err(EngineError::Invalid(format!("failed to parse CRL: {error}"))),
    }
}

/// Converts PEM, base64 or DER to DER.
fn der(given: &[u8]) -> Vec<u8> {
    let text = std::str::from_utf8(given).unwrap_or_default().trim();
    let from_pem = || pem::first_block(text.as_bytes()).ok().map(|block| block.der);
    let from_base64 = || base64::decode(text).ok().filter(|der| !der.is_empty());
    from_pem().or_else(from_base64).unwrap_or_else(|| given.to_vec())
}

pub(super) fn read(engine: &Cert, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let name = super::name(call)?;
    let source = required(storage, &name)?;
    let until = Timestamp::from_secs(source.valid_until).rfc3339();
    let place = (!source.url.is_empty()).then(|| json!({ "url": source.url, "valid_until": until }));
    let list = engine.lists.open_one(storage, name)?;
    let serials = list.iter().flat_map(|list| &list.serials).map(|serial| (decimal(serial), json!({}))).collect::<Map<_, _>>();
    Ok(Reply::json(json!({ "cdp": place, "serials": serials })))
}

fn decimal(serial: &[u8]) -> String {
    BigUint::from_bytes_be(serial).to_string()
}

fn required(storage: &mut Storage<'_>, name: &str) -> Result<Source, EngineError> {
    storage.get_json(&source_row(name))?.ok_or_else(|| EngineError::Invalid(format!("no such CRL {name}")))
}

/// Restores a deleted list. A list that exists stays, because an undo lifts no revocation.
pub(super) fn undo(undo: &mut Undo<'_>) -> Result<UndoOutcome, EngineError> {
    let row = list_row(undo.name);
    let former = undo.former.get(&row)?;
    if let Some(current) = undo.current.get_json::<Source>(undo.row)? {
        let is_refreshed =
            undo.former.get_json::<Source>(undo.row)?.is_some_and(|former| !former.url.is_empty() && former.url == current.url);
        let is_same = UndoOutcome::of_values(former.as_ref(), undo.current.get(&row)?.as_ref()) == UndoOutcome::Unchanged;
        let advice = "an undo lifts no revocation: write or delete this list yourself";
        return Ok(if is_same || is_refreshed { UndoOutcome::Unchanged } else { UndoOutcome::Kept(advice.to_owned()) });
    }
    let source: Option<Source> = undo.former.get_json(undo.row)?;
    let Some((source, former)) = source.zip(former) else { return Ok(UndoOutcome::Unchanged) };
    let latest: Option<Source> = undo.latest.get_json(undo.row)?;
    let refreshed =
        if latest.is_some_and(|latest| !latest.url.is_empty() && latest.url == source.url) { undo.latest.get(&row)? } else { None };
    undo.current.put_json(undo.row, &source);
    undo.current.put(&row, refreshed.unwrap_or(former));
    Ok(UndoOutcome::Restored)
}

pub(super) async fn write(engine: &Cert, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let name = super::name(call)?;
    let (given, url) = (call.data().text("crl")?, call.data().text("url")?);
    match (given, url) {
        (Some(given), _) => save(storage, &name, String::new(), &der(given.as_bytes()), call.now)?,
        (None, Some(url)) if url.is_empty() => return Err(EngineError::invalid("empty CRL url")),
        (None, Some(url)) => {
            let fetched = fetch(engine, &url).await.map_err(|why| EngineError::Invalid(format!("error fetching CRL: {why}")))?;
            check_signer(storage, &fetched)?;
            save(storage, &name, url, &fetched, call.now)?;
        }
        (None, None) => return Err(EngineError::invalid("one of 'crl' or 'url' must be provided")),
    }
    Ok(Reply::empty())
}

pub(super) fn delete(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let name = super::name(call)?;
    required(storage, &name)?;
    storage.delete(&source_row(&name));
    storage.delete(&list_row(&name));
    Ok(Reply::empty())
}

fn save(storage: &mut Storage<'_>, name: &str, url: String, der: &[u8], now: Timestamp) -> Result<(), EngineError> {
    let list = parse(der)?;
    if der.len() > LIST_BYTES_MAX {
        let length = der.len();
        return Err(EngineError::Invalid(format!("the CRL has {length} bytes, the limit is {LIST_BYTES_MAX}: use OCSP instead")));
    }
    let valid_until = list.next_update().and_then(|time| u64::try_from(time.timestamp()).ok()).unwrap_or(0);
    let soon = now.secs() + FETCH_AGAIN;
    let fetch_at = (now.secs() + FETCH_EVERY).min(if valid_until == 0 { u64::MAX } else { valid_until }).max(soon);
    storage.put_json(&source_row(name), &Source { url, fetch_at, valid_until });
    // Don't write an unchanged list.
    if storage.get(&list_row(name))?.is_none_or(|stored| stored.expose().as_slice() != der) {
        storage.put(&list_row(name), Secret::new(der.to_vec()));
    }
    Ok(())
}

/// Stores a list that is moved in. With a URL, the list is fetched as soon as possible.
pub(super) fn put_moved(storage: &mut Storage<'_>, name: &str, (url, valid_until): (String, u64), serials: &[BigUint]) {
    storage.put_json(&source_row(name), &Source { url, fetch_at: 0, valid_until });
    storage.put_json(&list_row(name), &serials.iter().map(|serial| base64::encode(&serial.to_bytes_be())).collect::<Vec<_>>());
}

/// Parses the row of a list that was moved in: a JSON array instead of DER.
fn moved_serials(row: &[u8]) -> Option<HashSet<Vec<u8>>> {
    serde_json::from_slice::<Vec<String>>(row).ok()?.iter().map(|serial| base64::decode(serial).ok()).collect()
}

async fn fetch(engine: &Cert, url: &str) -> Result<Vec<u8>, String> {
    let request = ExternalRequest { url: url.to_owned(), ..ExternalRequest::default() };
    let response = send(engine.connector.as_ref(), request, &TlsTrust::default()).await.map_err(|error| error.to_string())?;
    match response.status {
        200 => Ok(der(&response.body)),
        status => Err(format!("the server returned status {status}")),
    }
}

/// Verifies the signature of a list with the roles' authorities of the issuer's name, if there are any.
fn check_signer(storage: &mut Storage<'_>, der: &[u8]) -> Result<(), EngineError> {
    let list = parse(der)?;
    let authorities = role::authorities(storage, list.issuer().as_raw(), ROLES_SEARCHED_MAX)?;
    let has_signed = |der: &[u8]| X509Certificate::from_der(der).is_ok_and(|(_, by)| list.verify_signature(by.public_key()).is_ok());
    if authorities.is_empty() || authorities.iter().any(|authority| has_signed(authority)) {
        return Ok(());
    }
    Err(EngineError::Invalid(format!("the CRL is not signed by {}, which a role trusts", list.issuer())))
}

/// Returns the next list that is due to be fetched.
pub(super) fn next_due(due: &PeriodicContext<'_>, storage: &mut Storage<'_>) -> Result<Option<ExternalTask>, EngineError> {
    if due.is_copy {
        return Ok(None);
    }
    for name in storage.list_all(ROWS)? {
        let Some(source) = storage.get_json::<Source>(&source_row(&name))? else { continue };
        if !source.url.is_empty() && due.clock.has_reached(Timestamp::from_secs(source.fetch_at)) {
            storage.put_json(&source_row(&name), &Source { fetch_at: due.clock.now().secs() + FETCH_AGAIN, ..source });
            return Ok(Some(ExternalTask([(FETCH.to_owned(), Value::from(name))].into_iter().collect())));
        }
    }
    Ok(None)
}

/// Fetches a list again. After a failure, the stored list stays in use until the next attempt.
pub(super) async fn refresh(engine: &Cert, intent: &ExternalTask, now: Timestamp, storage: &mut Storage<'_>) -> Result<(), EngineError> {
    let name = intent.0.get(FETCH).and_then(Value::as_str).unwrap_or_default();
    let Some(source) = storage.get_json::<Source>(&source_row(name))?.filter(|source| !source.url.is_empty()) else { return Ok(()) };
    let replaced = match fetch(engine, &source.url).await {
        Ok(fetched) => replace(storage, name, source.url, &fetched, now),
        Err(why) => Err(EngineError::Invalid(why)),
    };
    match replaced {
        Err(EngineError::Invalid(reason)) => {
            tracing::warn!(name, reason, "failed to fetch a revocation list, using the stored one");
            Ok(())
        }
        other => other,
    }
}

fn replace(storage: &mut Storage<'_>, name: &str, url: String, der: &[u8], now: Timestamp) -> Result<(), EngineError> {
    let new = parse(der)?;
    if let Some(stored) = storage.get(&list_row(name))?.filter(|stored| moved_serials(stored.expose()).is_none()) {
        let old = parse(stored.expose())?;
        if written(old.issuer()) != written(new.issuer()) || old.last_update() > new.last_update() {
            return Err(EngineError::invalid("the fetched list is older, or has another issuer"));
        }
    }
    check_signer(storage, der)?;
    save(storage, name, url, der, now)
}
