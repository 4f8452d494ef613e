//! `totp`: time-based one-time passwords (RFC 6238). Generates codes of imported keys, and verifies codes of generated ones.
//!
//! | Row | What it is |
//! | --- | --- |
//! | `key/NAME` | a key; shared |
//! | `used/END.NAME` | the code that was used in a period, until it expires; stays in its cluster |
//!
//! A code is valid once in a cluster: its use is stored before the response.

mod key;
mod migrate;
mod page;
#[cfg(test)]
mod tests;

use std::time::Duration;

use serde_json::json;

use coffer_sdk::FieldType::{Duration as Period, Flag, Integer, Text};
use coffer_sdk::Handler::SyncHandler;
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::toolkit::name_in_path;
use coffer_sdk::totp::TotpKey;
use coffer_sdk::undo::{Exception, HistoryRows, KEY, RowKind};
use coffer_sdk::{
    Call, Endpoint, Engine, EngineError, EngineKind, Field, Fields, MountClass, Page, PeriodicContext, Reply, Storage, WriteScope, open,
};
use coffer_types::{Timestamp, Ttl};

const KEYS: &str = "key/";
const USED: &str = "used/";

/// How often expired rows of used codes are deleted.
const INTERVAL: Duration = Duration::from_secs(60);
/// Maximum number of rows that one transaction deletes.
const PART: usize = 500;

/// The kind `totp`.
pub static KIND: EngineKind = EngineKind {
    history: HISTORY,
    page: Some(&page::PAGE),
    api_path: |_, row| row.strip_prefix(KEYS).map_or_else(|| row.to_owned(), |name| format!("keys/{name}")),
    local: &[USED],
    interval: Some(INTERVAL),
    migrate: Some(migrate::migrate),
    is_self_contained: true,
    ..EngineKind::new("totp", MountClass::Secret, |_| open(Totp, ENDPOINTS))
};

const HISTORY: HistoryRows = &[(KEYS, KEY), (USED, RowKind::Exempt(Exception::Issued))];

const OF_KEYS: Fields = Fields::Typed(&[&[
    Field::new("generate", Flag, "Generates a key, instead of importing one.").with_default("false"),
    Field::new("exported", Flag, "Returns a generated key, once, as a URL and a QR code.").with_default("true"),
    Field::new("key_size", Integer, "The length of a generated key, in bytes.").with_default("20"),
    Field::new("key", Text, "The key to import, in base32. This or url is required, unless generate is set."),
    Field::new("url", Text, "The key to import with its settings, as otpauth://totp/…."),
    Field::new("issuer", Text, "The service that verifies the codes. Required with generate."),
    Field::new("account_name", Text, "The account at the service. Required with generate."),
    Field::new("period", Period, "How long a code is valid.").with_default("30s"),
    Field::new("algorithm", Text, "The hash algorithm: SHA1, SHA256 or SHA512.").with_default("SHA1"),
    Field::new("digits", Integer, "The length of a code: 6 or 8.").with_default("6"),
    Field::new("skew", Integer, "The number of periods before and after the current one whose codes are valid too: 0 or 1.")
        .with_default("1"),
    Field::new("qr_size", Integer, "The width and height of the QR code in pixels; 0 for none.").with_default("200"),
]]);
const CODE: Fields = Fields::Typed(&[&[Field::new("code", Text, "Required. The code to verify.")]]);

static ENDPOINTS: &[Endpoint<Totp>] = &[
    Endpoint::new("keys", &[List], "Lists keys.", SyncHandler(|_, call, storage| call.list(storage, KEYS))),
    Endpoint::new("keys/:name", &[Read], "Returns the settings of a key, without the secret.", SyncHandler(describe)),
    Endpoint::new("keys/:name", &[Update], "Generates or imports a key.", SyncHandler(key::write)).fields(OF_KEYS),
    Endpoint::new("keys/:name", &[Delete], "Deletes a key.", SyncHandler(delete)),
    Endpoint::new("code/:name", &[Read], "Returns the current code of a key.", SyncHandler(show_code)).present_only(),
    Endpoint::new("code/:name", &[Update], "Verifies a code, which is valid once.", SyncHandler(check_code))
        .fields(CODE)
        .writes(WriteScope::Local),
];

struct Totp;

impl Engine for Totp {
    fn periodic(&self, due: &PeriodicContext<'_>, storage: &mut Storage<'_>) -> Result<bool, EngineError> {
        let mut names = storage.list(USED, &Page { after: None, limit: PART })?;
        names.retain(|name| end_of(name).is_none_or(|end| due.clock.has_reached(Timestamp::from_secs(end))));
        names.iter().for_each(|name| storage.delete(&[USED, name].concat()));
        Ok(names.len() == PART)
    }
}

/// Names of rows sort by time.
fn used_row(end: u64, name: &str) -> String {
    format!("{USED}{end:016x}.{name}")
}

fn end_of(row: &str) -> Option<u64> {
    u64::from_str_radix(row.split_once('.')?.0, 16).ok()
}

fn load(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Option<TotpKey>, EngineError> {
    Ok(storage.get_json(&[KEYS, name_in_path(call, "name")?].concat())?)
}

fn required(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<TotpKey, EngineError> {
    load(call, storage)?.ok_or_else(|| EngineError::Invalid(format!("unknown key: {}", call.captures.get("name"))))
}

fn describe(_: &Totp, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    Ok(load(call, storage)?.map_or_else(Reply::not_found, |key| Reply::json(key.to_response_data())))
}

fn delete(_: &Totp, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    storage.delete(&[KEYS, name_in_path(call, "name")?].concat());
    Ok(Reply::empty())
}

fn show_code(_: &Totp, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let key = required(call, storage)?;
    let now = call.now.secs();
    Ok(Reply::json(json!({
        "code": key.code(now / key.period),
        "generated": now,
        "expire_time": (now / key.period + 1) * key.period,
        "period": Ttl(key.period).go_string(),
    })))
}

fn check_code(_: &Totp, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let sent = call.data().text("code")?.unwrap_or_default();
    let sent = sent.trim();
    if sent.is_empty() {
        return Err(EngineError::invalid("the code value is required"));
    }
    let key = required(call, storage)?;
    if sent.len() != key.digits as usize {
        return Ok(Reply::json(json!({ "valid": false })));
    }
    let Some(period) = key.period_of(sent, call.now.secs()) else { return Ok(Reply::json(json!({ "valid": false }))) };
    let row = used_row((period + key.skew + 1) * key.period, call.captures.get("name"));
    // A key that was deleted may have had the same name.
    if storage.get_json::<String>(&row)?.is_some_and(|used| used == sent) {
        return Err(EngineError::invalid("code already used; wait until the next time period"));
    }
    storage.put_json(&row, &sent);
    Ok(Reply::json(json!({ "valid": true })))
}
