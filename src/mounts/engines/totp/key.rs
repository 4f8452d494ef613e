//! Creation of keys: generation and import.

use std::sync::LazyLock;

use data_encoding::{Encoding, Specification};
use percent_encoding::percent_decode_str;
use serde_json::{Map, json};
use url::Url;

use super::{KEYS, Totp};
use coffer_crypto::entropy::random_secret;
use coffer_sdk::toolkit::name_in_path;
use coffer_sdk::totp::{Algorithm, TotpKey, picture};
use coffer_sdk::{Call, EngineError, FieldData, Reply, Storage, base64};
use coffer_types::Secret;

/// Maximum length of key, issuer and account name, in bytes.
const BYTES_MAX: usize = 512;

/// `POST keys/:name`.
pub(super) fn write(_: &Totp, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let (name, data) = (name_in_path(call, "name")?, call.data());
    let is_made = data.flag("generate")?.unwrap_or(false);
    let (has_key, url) = (data.text("key")?.is_some_and(|key| !key.is_empty()), data.text("url")?.filter(|url| !url.is_empty()));
    if is_made && has_key {
        return refused("a key should not be passed if generate is true");
    }
    if is_made && url.is_some() {
        return refused("a url should not be passed if generate is true");
    }
    let data = &url.map_or_else(|| Ok(data.clone()), |url| with_url(data, &url))?;
    let size = size(data)?;
    let qr_size = qr_size(data)?;
    let mut key = settings(data)?;
    if !is_made {
        key.key = given(data)?;
        storage.put_json(&[KEYS, name].concat(), &key);
        storage.mark_critical();
        return Ok(Reply::empty());
    }
    if key.account_name.is_empty() {
        return refused("the account_name value is required for generated keys");
    }
    if key.issuer.is_empty() {
        return refused("the issuer value is required for generated keys");
    }
    key.key = random_secret(call.mount.entropy.as_ref(), size);
    storage.put_json(&[KEYS, name].concat(), &key);
    storage.mark_critical();
    if !data.flag("exported")?.unwrap_or(true) {
        return Ok(Reply::empty());
    }
    let url = picture::url(&key);
    let mut output = Map::from_iter([("url".to_owned(), json!(url))]);
    if qr_size > 0 {
        output.insert("barcode".to_owned(), json!(base64::encode(&picture::png(&url, qr_size)?)));
    }
    Ok(Reply::data(output))
}

fn refused<T>(text: &str) -> Result<T, EngineError> {
    Err(EngineError::invalid(text))
}

/// Returns the fields of the request, overridden by those in its `url`.
fn with_url(data: &FieldData, url: &str) -> Result<FieldData, EngineError> {
    let url = Url::parse(url).ok().filter(|url| url.scheme() == "otpauth" && url.host_str() == Some("totp"));
    let Some(url) = url else { return refused("the url value must begin with otpauth://totp/") };
    let path = url.path().trim_start_matches('/');
    let decoded = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let label = path.split_once(':').or_else(|| path.split_once("%3A"));
    let (issuer, account_name) = label.map_or((None, path), |(issuer, name)| (Some(decoded(issuer)), name));
    let mut data = data.clone();
    let mut set = |field: &str, value: &str| data.0.insert(field.to_owned(), json!(value));
    set("account_name", decoded(account_name).trim());
    set("key", "");
    issuer.map(|issuer| set("issuer", &issuer));
    for (field, value) in url.query_pairs().filter(|(_, value)| !value.is_empty()) {
        match &*field {
            "secret" => set("key", &value),
            "issuer" | "algorithm" => set(&field, &value),
            "digits" | "period" if value.parse::<u32>().is_err() => {
                return refused(&format!("an error occurred while parsing {field} value in url"));
            }
            "digits" | "period" => set(&field, &value),
            _ => None,
        };
    }
    Ok(data)
}

/// Returns the settings of a key, without the secret.
fn settings(data: &FieldData) -> Result<TotpKey, EngineError> {
    let text = |field| data.text(field).map(Option::unwrap_or_default);
    let digits = match data.integer("digits")? {
        None | Some(6) => 6,
        Some(8) => 8,
        _ => return refused("the digits value can only be 6 or 8"),
    };
    let Some(algorithm) = Algorithm::parse(&text("algorithm")?) else { return refused("the algorithm value is not valid") };
    let period = if data.is_negative("period") { 0 } else { data.ttl("period")?.map_or(30, |period| period.0) };
    if period == 0 {
        return refused("the period value must be greater than zero");
    }
    let skew = match data.integer("skew")? {
        None | Some(1) => 1,
        Some(0) => 0,
        _ => return refused("the skew value must be 0 or 1"),
    };
    let (issuer, account_name) = (text("issuer")?, text("account_name")?);
    if issuer.len().max(account_name.len()) > BYTES_MAX {
        return refused(&format!("the issuer and account_name values have at most {BYTES_MAX} bytes"));
    }
    Ok(TotpKey { key: Secret::default(), issuer, account_name, period, algorithm, digits, skew })
}

/// Returns the length of a generated key, in bytes.
fn size(data: &FieldData) -> Result<usize, EngineError> {
    match data.integer("key_size")?.map(usize::try_from) {
        None => Ok(20),
        Some(Ok(size @ 1..=BYTES_MAX)) => Ok(size),
        Some(Ok(size)) if size > 0 => refused(&format!("the key_size value must be at most {BYTES_MAX}")),
        Some(_) => refused("the key_size value must be greater than zero"),
    }
}

fn qr_size(data: &FieldData) -> Result<usize, EngineError> {
    match data.integer("qr_size")?.map(usize::try_from) {
        None => Ok(200),
        Some(Ok(size @ 0..=picture::SIZE_MAX)) => Ok(size),
        Some(Ok(_)) => refused(&format!("the qr_size value must be at most {}", picture::SIZE_MAX)),
        Some(Err(_)) => refused("the qr_size value must be greater than or equal to zero"),
    }
}

/// Base32 as authenticator apps read it: without padding, and bits that are left over after the last byte are ignored.
static BASE32: LazyLock<Encoding> = LazyLock::new(|| {
    let mut base32 = Specification::new();
    base32.symbols.push_str("ABCDEFGHIJKLMNOPQRSTUVWXYZ234567");
    base32.check_trailing_bits = false;
    base32.encoding().expect("32 different symbols are an encoding")
});

/// Returns the imported key in `key`. Services show keys in groups, in lower case, and with or without padding.
fn given(data: &FieldData) -> Result<Secret<Vec<u8>>, EngineError> {
    let text = Secret::new(data.text("key")?.unwrap_or_default());
    let letters = Secret::new(text.expose().chars().filter(|c| !c.is_whitespace()).collect::<String>().to_ascii_uppercase());
    let digits = letters.expose().trim_end_matches('=');
    if digits.is_empty() {
        return refused("the key value is required");
    }
    if digits.len() > 2 * BYTES_MAX {
        return refused(&format!("the key value has at most {} letters", 2 * BYTES_MAX));
    }
    match BASE32.decode(digits.as_bytes()) {
        Ok(key) => Ok(Secret::new(key)),
        Err(error) => refused(&format!("invalid key value: illegal base32 data at input byte {}", error.position)),
    }
}
